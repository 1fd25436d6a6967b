"""What the miners of a longest chain know at any time, looked up in the times at which blocks reach them."""

from __future__ import annotations

import numpy as np

from quorbit.consensus.messages import GENESIS, Block
from quorbit.network.arrays import FAR_NS, IntArray


class NeedsEventsError(Exception):
    """Something happens in a run that only events can show, so it has to be repeated with them. Says what."""


class ArrivalTable:
    """All blocks in the order in which they are mined, and when each reaches each miner.

    What happens at a miner is ordered by when it is due and, within one nanosecond, by `turns`.
    """

    def __init__(self, delta_ns: int, end_ns: int) -> None:
        self.blocks: list[Block] = []
        self.parents: list[int] = []
        """The row of each block's parent; -1 for genesis."""
        self.came_ns: list[IntArray] = []
        """For each block when it reaches each miner, int64[miners], or `FAR_NS`; for its own, when it is mined."""
        self.turns: list[IntArray] = []
        self.joined_ns: list[IntArray] = []
        """When each miner has it and all its ancestors: an orphan joins them when the last one comes."""
        self.by: list[IntArray] = []
        """The row of the block whose arrival that was, int64[miners]."""
        self.last_ns: list[int] = []
        """When the last arrival of all blocks up to each row was."""
        self._highest: list[int] = []
        """The greatest height up to each row."""
        self._delta_ns = delta_ns
        self._end_ns = end_ns

    def add(self, block: Block, parent: int, came_ns: IntArray, turns: IntArray) -> None:
        """Add the block that is mined next. Raises `NeedsEventsError` if somebody asks for its parent, as miners do
        when they have waited for it for Δ."""
        row = len(self.blocks)
        joined_ns, by = came_ns, np.full(len(came_ns), row)
        if parent >= 0:
            ready_ns = self.joined_ns[parent]
            early = came_ns < ready_ns
            if early.any():
                asks_ns = came_ns + self._delta_ns
                if (early & (asks_ns <= ready_ns) & (asks_ns <= self._end_ns)).any():
                    raise NeedsEventsError("a miner asks for a block that it lacks")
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

    def forget_from(self, row: int) -> None:
        """Forget this block and all later ones."""
        for column in (self.blocks, self.parents, self.came_ns, self.turns, self.joined_ns, self.by, self.last_ns):
            del column[row:]
        del self._highest[row:]

    def tip(self, miner: int, now_ns: int) -> int:
        """The row of the block that a miner builds on: the highest, and of several the one it has had for longest."""
        best, height = -1, GENESIS.height
        for row in range(len(self.blocks) - 1, -1, -1):
            if self._highest[row] < height:
                break
            higher = self.blocks[row].height - height
            if higher < 0 or self.joined_ns[row][miner] > now_ns:
                continue
            if higher or (best >= 0 and self.order(row, miner) < self.order(best, miner)):
                best, height = row, self.blocks[row].height
        return best

    def order(self, row: int, miner: int) -> tuple[int, ...]:
        """What decides which of two blocks of one height joins a miner's others first: when it or the last ancestor
        came; and of orphans, which wait side by side for their parents, what decided for these, and then when they
        came."""
        came = int(self.came_ns[row][miner]), int(self.turns[row][miner])
        return came if self.by[row][miner] == row else (*self.order(self.parents[row], miner), *came)
