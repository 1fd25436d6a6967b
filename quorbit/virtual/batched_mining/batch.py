"""Waves: blocks that spread from member to member, many of them at once and without an event for each message.

How they do is up to a `Spreading`: by gossip (`gossip.py`) or over links (`flood.py`).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple, Protocol

from quorbit.network.arrays import BoolArray, IntArray
from quorbit.node.wire import Envelope
from quorbit.virtual.batched_mining.arrival_table import ArrivalTable
from quorbit.virtual.batched_mining.mined_blocks import MinedBlock


class ToSpread(NamedTuple):
    """Blocks that spread, each int64[blocks]."""

    row: IntArray
    """The place of each block among all of the run."""
    miner: IntArray
    mined_ns: IntArray
    """When each block's miner is due to find it: its CPU may be busy then."""
    at_ns: IntArray
    """When each block leaves its miner."""
    whole_bytes: IntArray
    left_out_bytes: IntArray
    """What a compact copy leaves out."""
    group: IntArray
    """A number that waves which share uplinks or links have in common, ascending."""


class Reached(NamedTuple):
    """When blocks have reached their receivers."""

    came_ns: IntArray
    """When each member has each block, int64[blocks, members], or `FAR_NS`."""
    turns: IntArray
    """The order of what comes to members in one nanosecond, int64[blocks, members]."""
    over_ns: IntArray
    """When each block keeps no other waiting any more, int64[blocks]."""


class Spreading(Protocol):
    """A way in which blocks spread, with an account of all that was sent."""

    @property
    def least_ns(self) -> int:
        """Less than any message takes."""

    def sizes(self, envelope: Envelope) -> tuple[int, int]:
        """The size of a whole block in bytes, and what a compact copy of it leaves out."""

    def spread(self, mined: ToSpread) -> Reached:
        """Spread some blocks to everybody."""

    def forget(self, rows: BoolArray) -> None:
        """Forget what was sent of some of the run's blocks: they will spread anew, or are not mined."""

    def account(self, known: ArrivalTable, mined_blocks: Sequence[MinedBlock], end_ns: int) -> None:
        """Enter everything that was sent by the end in the books of the run."""
