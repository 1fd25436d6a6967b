"""Scenario tables for broadcasts: `[network.compact]`, and one generated table per dissemination method, such as
`[network.gossip]`."""

from typing import Annotated, Final

from quorbit.network.key_declarations import keys_of
from quorbit.network.spreading import DISSEMINATIONS
from quorbit.scenario.base import Table, key_fields, with_fields
from quorbit.scenario.labels import Label
from quorbit.scenario.quantities import Flag, Name, NonNegativeInteger, Share, Shares

FULL_BLOCKS_ONLY: Final = "whole"
"""The value of `committee.receiver` for replicas that send and receive only full blocks."""


RULES_TABLES: Final = {
    name: with_fields(
        Table,
        key_fields({name: keys_of(method.rules)}),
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
    """Share of compact blocks of which such a replica lacks some transactions."""
    missing: Annotated[Shares, Label("Missing share of a block", "%")] = (0.1,)
    """Share of the block's bytes that the replica then lacks. Given a list, one entry is drawn at random each time."""


class CompactTable(Table):
    """Blocks carry references in place of transactions, and receivers request the transactions that they lack."""

    enabled: Annotated[Flag, Label("Compact blocks")] = False
    """If true, blocks are sent as compact blocks. This needs dissemination = "unicast" or "gossip"."""
    reference_bytes: Annotated[NonNegativeInteger, Label("Reference size")] = 6
    """Size in bytes of the reference to one transaction."""
    misses: Annotated[Share, Label("Receivers with missing transactions", "%")] = 0.0
    """Share of receivers that lack some transactions of a block."""
    missing: Annotated[Shares, Label("Missing share of a block", "%")] = (0.1,)
    """Share of the block's bytes that such a receiver lacks. Given a list, one entry is drawn at random each time."""
    request_bytes: Annotated[NonNegativeInteger, Label("Request size")] = 64
    """Size in bytes of a request for missing transactions."""
    receiver: tuple[Receiver, ...] = ()
    """Types of replicas that have their own values of `misses` and `missing`."""
