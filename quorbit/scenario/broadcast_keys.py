"""Scenario tables for broadcasts: `[network.compact]`, and one generated table per dissemination method, such as
`[network.gossip]`."""

from typing import Annotated, Final

from quorbit.consensus.key_roles import Needs
from quorbit.network.key_declarations import keys_of
from quorbit.network.spreading import DISSEMINATIONS
from quorbit.scenario.base import Table, key_fields, with_fields, with_needs
from quorbit.scenario.labels import Label
from quorbit.scenario.quantities import Flag, Name, NonNegativeInteger, Share, Shares
from quorbit.scenario.unused import needs

FULL_BLOCKS_ONLY: Final = "whole"
"""The value of `committee.receiver` for replicas that send and receive only full blocks."""

_COMPACT: Final = Needs(lambda _, used: used.scenario.network.compact.enabled, "without network.compact.enabled = true")
_MISSES: Final = Needs(lambda table, _: table.misses, "while no receiver lacks a transaction; set misses above 0")
_REQUESTS: Final = Needs(
    lambda table, _: table.misses or any(kind.misses for kind in table.receiver), _MISSES.otherwise
)
_CHOSEN: Final = Needs(
    lambda kind, used: any(table.receiver == kind.name for table in used.scenario.committee),
    "unless a committee.receiver names it",
)
_ANNOUNCED: Final = Needs(lambda gossip, _: gossip.lazy, "without announcements; set network.gossip.lazy above 0")
_RULE_NEEDS: Final = {
    "gossip": {
        "peers": Needs(lambda gossip, _: gossip.peers_file is None, "with network.gossip.peers_file; give one"),
        "round_ms": Needs(lambda gossip, _: gossip.rounds > 1, "with one round; set network.gossip.rounds above 1"),
        **dict.fromkeys(("announcement_bytes", "request_bytes", "heartbeat_ms", "retry_ms"), _ANNOUNCED),
    }
}
"""The conditions of the keys that `quorbit.network` declares, since that package knows nothing of scenarios."""

RULES_TABLES: Final = {
    name: with_fields(
        Table,
        with_needs(key_fields({name: keys_of(method.rules)}), _RULE_NEEDS.get(name, {})),
        f"{name.title()}Table",
        __name__,
        f'The keys of dissemination = "{name}": {method.does}.',
    )
    for name, method in DISSEMINATIONS.items()
    if method.rules is not None
}
"""The generated table class of each dissemination method that has settings, by its key in `[network]`."""


def __getattr__(name: str) -> object:
    """Look up a generated table class by name, so that pickle can find it."""
    for table in RULES_TABLES.values():
        if table.__name__ == name:
            return table
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


class Receiver(Table):
    """A type of replica with its own probability of lacking transactions of a compact block."""

    name: Annotated[Name, Label("Receiver type")]
    """Name by which `committee.receiver` selects this type."""
    misses: Annotated[Share, Label("Blocks with missing transactions", "%")] = 0.0
    """Share of compact blocks of which such a replica lacks some transactions. The default is that of
    `network.compact.misses`."""
    missing: Annotated[Shares, Label("Missing share of a block", "%"), _MISSES] = (0.1,)
    """Share of the block's bytes that the replica then lacks. Given a list, one entry is drawn at random each time."""


class CompactTable(Table):
    """Blocks carry references in place of transactions, and receivers request the transactions that they lack."""

    enabled: Annotated[Flag, Label("Compact blocks"), needs.TRANSACTIONS] = False
    """If true, blocks are sent as compact blocks. This needs dissemination = "unicast" or "gossip"."""
    reference_bytes: Annotated[NonNegativeInteger, Label("Reference size"), _COMPACT] = 6
    """Size in bytes of the reference to one transaction."""
    misses: Annotated[Share, Label("Receivers with missing transactions", "%"), _COMPACT] = 0.0
    """Share of receivers that lack some transactions of a block. It is drawn once for each block and receiver, so a
    replica with several senders lacks the same transactions in every copy. If the replicas do not share their clients'
    transactions, as with `workload.share = "none"` or in a DAG, the default is 1, and so is that of `missing`."""
    missing: Annotated[Shares, Label("Missing share of a block", "%"), _COMPACT, _MISSES] = (0.1,)
    """Share of the block's bytes that such a receiver lacks. Given a list, one entry is drawn at random each time."""
    request_bytes: Annotated[NonNegativeInteger, Label("Request size"), _COMPACT, _REQUESTS] = 64
    """Size in bytes of a request for missing transactions."""
    receiver: Annotated[tuple[Receiver, ...], _COMPACT, _CHOSEN] = ()
    """Types of replicas that have their own values of `misses` and `missing`."""
