"""Stores when each block reaches each miner, and looks up which block a miner is extending at any time."""

from collections.abc import Container
from typing import Final

import numpy as np

from quorbit.consensus.messages import GENESIS, Block
from quorbit.network.arrays import FAR_NS, BoolArray, IntArray

MISSING_BLOCK: Final = "a miner requests a missing block"


class NeedsEventsError(Exception):
    """Raised when the fast array-based simulation of mining cannot reproduce a run exactly.

    The run must then be repeated event by event. The error's message gives the reason.
    """


class ArrivalTable:
    """A table of the time at which each block reaches each miner, with one row per block in mining order.

    Each arrival also has a tie-breaker, stored in `turns`, which orders arrivals within the same nanosecond.
    """

    def __init__(self, delta_ns: int, until_ns: int) -> None:
        self.blocks: list[Block] = []
        self.parents: list[int] = []
        """The row of each block's parent; -1 for genesis."""
        self.came_ns: list[IntArray] = []
        """For each block, its arrival time at each miner, int64[miners], or `FAR_NS`. Its own miner has the mining
        time."""
        self.turns: list[IntArray] = []
        self.joined_ns: list[IntArray] = []
        """For each block, the time at which each miner has both the block and all its ancestors."""
        self.by: list[IntArray] = []
        """For each block and miner, the row of the last of the block and its ancestors to arrive, int64[miners]."""
        self.last_ns: list[int] = []
        """For each row, the latest arrival time of any block up to that row."""
        self._highest: list[int] = []
        """For each row, the greatest height of any block up to that row."""
        self.until_ns = until_ns
        """The time up to which the table has all arrivals."""
        self._delta_ns = delta_ns

    def add(self, block: Block, parent: int, came_ns: IntArray, turns: IntArray) -> None:
        """Add a newly mined block to the table. `parent` is the row of its parent block.

        `came_ns` has the block's arrival time at each miner, and `turns` breaks ties between equal times. Raises
        `NeedsEventsError` if a miner gets the block so long before its parent that it would request the parent.
        """
        # A miner requests the parent once it has waited for it for Δ (the delay bound). This table cannot simulate
        # that.
        row = len(self.blocks)
        joined_ns, by = came_ns, np.full(len(came_ns), row)
        if parent >= 0:
            ready_ns = self.joined_ns[parent]
            early = self._arrives_before_ancestor(parent, came_ns, turns)
            if early.any():
                asks_ns = came_ns + self._delta_ns
                if (early & (asks_ns <= ready_ns) & (asks_ns <= self.until_ns)).any():
                    raise NeedsEventsError(MISSING_BLOCK)
                joined_ns, by = np.maximum(came_ns, ready_ns), np.where(early, self.by[parent], by)
        self.blocks.append(block)
        self.parents.append(parent)
        self.came_ns.append(came_ns)
        self.turns.append(turns)
        self.joined_ns.append(joined_ns)
        self.by.append(by)
        last_ns = int(came_ns.max(initial=0, where=came_ns < FAR_NS))
        self.last_ns.append(max(last_ns, self.last_ns[-1] if row else 0))
        self._highest.append(max(block.height, self._highest[-1] if row else 0))

    def _arrives_before_ancestor(self, parent: int, came_ns: IntArray, turns: IntArray) -> BoolArray:
        """Return for each miner whether a child of the block in row `parent` arrives before one of its ancestors."""
        ready_ns = self.joined_ns[parent]
        early = came_ns < ready_ns
        # A connection can deliver several blocks in the same nanosecond, in any order of heights.
        for miner in np.flatnonzero((came_ns == ready_ns) & (came_ns < FAR_NS)).tolist():
            early[miner] = turns[miner] < self.turns[self.by[parent][miner]][miner]
        return early

    def truncate_from(self, row: int) -> None:
        """Delete the block in `row` and all later blocks."""
        for column in (self.blocks, self.parents, self.came_ns, self.turns, self.joined_ns, self.by, self.last_ns):
            del column[row:]
        del self._highest[row:]

    def update_from(self, row: int) -> None:
        """Add the blocks from `row` on again, because arrivals have been written into their `came_ns` and `turns`."""
        again = list(zip(self.blocks[row:], self.parents[row:], self.came_ns[row:], self.turns[row:], strict=True))
        self.truncate_from(row)
        for each in again:
            self.add(*each)

    def tip(self, miner: int, now_ns: int, unchecked: Container[int] = ()) -> int:
        """Return the table row of the block on which `miner` is mining at `now_ns`, or -1 for the genesis block.

        A miner mines on the longest chain that it has received in full, without the rows that are still `unchecked`.
        In a tie its own block wins, and otherwise the first one received.
        """
        best, height = -1, GENESIS.height
        for row in range(len(self.blocks) - 1, -1, -1):
            if self._highest[row] < height:
                break
            higher = self.blocks[row].height - height
            if higher < 0 or self.joined_ns[row][miner] > now_ns or self.by[row][miner] in unchecked:
                continue
            if higher or (best >= 0 and self._rank(row, miner) < self._rank(best, miner)):
                best, height = row, self.blocks[row].height
        return best

    def _rank(self, row: int, miner: int) -> tuple[int, ...]:
        return self.blocks[row].proposer != miner, *self.order(row, miner)

    def order(self, row: int, miner: int) -> tuple[int, ...]:
        """Return a key that sorts blocks of equal height by when `miner` accepts them. `row` selects the block."""
        # The key is (arrival time, tie-breaker). If the block had to wait for an ancestor, the parent's key is
        # prepended.
        came = int(self.came_ns[row][miner]), int(self.turns[row][miner])
        return came if self.by[row][miner] == row else (*self.order(self.parents[row], miner), *came)
