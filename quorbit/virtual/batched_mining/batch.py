"""The interface for spreading a batch of mined blocks to all miners without an event per message.

`gossip.py` and `flood.py` implement it.
"""

from collections.abc import Sequence
from typing import NamedTuple, Protocol

from quorbit.network.arrays import BoolArray, IntArray
from quorbit.node.wire import Envelope
from quorbit.virtual.batched_mining.arrival_table import ArrivalTable
from quorbit.virtual.batched_mining.mined_blocks import MinedBlock


class BlockBatch(NamedTuple):
    """A batch of mined blocks to send to all miners. Each field is an integer array with one entry per block."""

    row: IntArray
    """Each block's index among all blocks of the run."""
    miner: IntArray
    mined_ns: IntArray
    """Time at which each block's mining timer is due. The miner's CPU may delay the block further."""
    at_ns: IntArray
    """When each block leaves its miner."""
    full_bytes: IntArray
    left_out_bytes: IntArray
    """Bytes that the compact form of each block omits."""
    group: IntArray
    """Ascending group numbers. Blocks that spread at overlapping times compete for links, and are in the same group."""


class BatchArrivals(NamedTuple):
    """The arrival times of a batch of blocks at all miners."""

    came_ns: IntArray
    """Arrival time of each block at each miner, int64[blocks, miners], or `FAR_NS`."""
    turns: IntArray
    """Tie-breakers that order arrivals within one nanosecond, int64[blocks, miners]."""
    over_ns: IntArray
    """Time after which each block can no longer delay another block, int64[blocks]."""


class Spreading(Protocol):
    """A method of spreading batches of blocks (gossip or flooding), which also records the traffic that it causes."""

    @property
    def least_ns(self) -> int:
        """A lower bound on the delay of any message."""

    def sizes(self, envelope: Envelope) -> tuple[int, int]:
        """Return the full size of the block in `envelope`, and the bytes saved by sending it as a compact block."""

    def spread(self, mined: BlockBatch) -> BatchArrivals:
        """Spread a batch of blocks to all miners and return the arrival times."""

    def forget(self, rows: BoolArray) -> None:
        """Discard the recorded network traffic of the blocks that the mask `rows` selects.

        Call this before simulating those blocks again, or if the run stops before they are mined.
        """

    def account(self, known: ArrivalTable, mined_blocks: Sequence[MinedBlock], end_ns: int) -> None:
        """Add the traffic that spreading the blocks caused up to `end_ns` to the run's traffic counters."""
