"""Details of how broadcasts spread: `[network.gossip]` and the like, made from what each way declares, and
`[network.compact]`."""

from typing import Annotated, Final

from quorbit.network.menu import keys_of
from quorbit.network.spreading import DISSEMINATIONS
from quorbit.scenario.base import Table, key_fields, with_fields
from quorbit.scenario.labels import Label
from quorbit.scenario.quantities import Flag, Name, Share, Shares, WholeOrZero

WHOLE: Final = "whole"
"""The `receiver` of committees that have no part in compact blocks."""


RULES_TABLES: Final = {
    name: with_fields(
        Table,
        key_fields({name: keys_of(way.rules)}),
        f"{name.title()}Table",
        __name__,
        f'The keys of dissemination = "{name}": {way.does}.',
    )
    for name, way in DISSEMINATIONS.items()
    if way.rules is not None
}
"""The tables of `[network]` that are made from what ways to spread declare, by the key under which they stand."""


def __getattr__(name: str) -> object:
    """The class of a table that was made here, by its name, as pickle asks for it."""
    for table in RULES_TABLES.values():
        if table.__name__ == name:
            return table
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


class Receiver(Table):
    """A kind of replica that lacks more or less of a compact block than others."""

    name: Annotated[Name, Label("Receiver type")]
    """Name by which committees choose this kind."""
    misses: Annotated[Share, Label("Blocks with missing transactions", "%")] = 0.0
    """Share of compact blocks of which such a replica lacks some transactions."""
    missing: Annotated[Shares, Label("Missing share of a block", "%")] = (0.1,)
    """Share of the block's bytes that it then lacks. Out of a list, one share is drawn each time."""


class CompactTable(Table):
    """Blocks carry references in place of transactions, and receivers request the transactions that they lack."""

    enabled: Annotated[Flag, Label("Compact blocks")] = False
    """If true, blocks travel compactly; this needs dissemination = "unicast" or "gossip"."""
    reference_bytes: Annotated[WholeOrZero, Label("Reference size")] = 6
    """Size in bytes of the reference to one transaction."""
    misses: Annotated[Share, Label("Receivers with missing transactions", "%")] = 0.0
    """Share of receivers that lack some transactions of a block."""
    missing: Annotated[Shares, Label("Missing share of a block", "%")] = (0.1,)
    """Share of the block's bytes that such a receiver lacks. Out of a list, one share is drawn each time."""
    request_bytes: Annotated[WholeOrZero, Label("Request size")] = 64
    """Size in bytes of a request for missing transactions."""
    receiver: tuple[Receiver, ...] = ()
    """Kinds of replicas that have a `misses` and a `missing` of their own."""
