"""Finds each mined block's parent and arrival times under gossip or flooding, by fixed-point iteration.

The two depend on each other. A block's parent is chosen from the blocks that have reached its miner. The parent
determines the block's size, and the size determines the block's travel time.

The chain is first mined as if blocks arrived instantly. The blocks are then spread over the network, and the chain is
mined again with the new arrival times. Blocks whose size changed are spread again, together with the blocks that
compete with them for links. This repeats until nothing changes. Blocks before the first changed block are not
recomputed.
"""

from collections.abc import Callable
from typing import Final

import numpy as np

from quorbit.consensus.messages import GENESIS
from quorbit.network.arrays import BoolArray
from quorbit.virtual.assemble import Machine
from quorbit.virtual.batched_mining.arrival_table import ArrivalTable, NeedsEventsError
from quorbit.virtual.batched_mining.batch import BlockBatch, Spreading
from quorbit.virtual.batched_mining.cpu_times import find_parent
from quorbit.virtual.batched_mining.mined_blocks import MinedBlock, MiningTimer, make_block

ReportProgress = Callable[[int, int], None]
"""Progress callback. Its arguments are the virtual time reached in ns, and the number of blocks mined by then."""
MAX_BATCH_ARRIVALS: Final = 400_000
"""Maximum number of arrivals in one batch. Larger batches do not fit the processor's cache."""
ROUND_COST: Final = 20
"""Cost of one round of batched spreading, as the number of arrivals that the event engine handles in the same time."""
_MAX_ITERATIONS: Final = 40
"""Maximum number of iterations before the run falls back to the event engine."""


class FixedPoint:
    """Computes the parent and the arrival times of every block in a run, which depend on each other.

    It alternates between choosing the parents and simulating the blocks' propagation, until neither changes.
    """

    def __init__(self, machine: Machine, spreading: Spreading, timers: list[MiningTimer], end_ns: int) -> None:
        # The due times assume that the miners' CPUs are idle.
        self._machine = machine
        self._spreading = spreading
        self._timers = timers
        self.end_ns = end_ns
        """End time of the run. It moves earlier if the run is interrupted."""
        count, n = len(timers), machine.setup.committee.n
        self._at_ns = np.array([timer.due_ns for timer in timers], np.int64)
        self._miner = np.array([timer.miner for timer in timers], np.int64)
        # The first guess: every block reaches every miner instantly.
        self._came_ns = np.repeat(self._at_ns[:, None], n, axis=1)
        self._turns = np.zeros((count, n), np.int64)
        self._over_ns = self._at_ns.copy()
        """Time after which each block can no longer delay another block."""
        self._left = np.zeros((count, 3), np.int64)
        """(send time, full size, bytes omitted by the compact form) with which each block was last spread."""
        self._group = np.full(count, -1)
        self._settled = 0
        """Number of leading blocks that are settled and need no further iteration."""
        self._reached = 0
        """Row of the latest block that has been spread at least once."""
        self.mined_blocks: list[MinedBlock] = []
        self.known = ArrivalTable(machine.setup.config.delta_ns, end_ns)

    def settle(self, report_progress: ReportProgress) -> None:
        """Recompute the blocks' parents and arrival times until they stop changing, then add up the network traffic.

        Raises `NeedsEventsError` if they do not converge.
        """
        for _ in range(_MAX_ITERATIONS):
            self._mine()
            if not self.mined_blocks:
                return
            again = self._to_spread()
            if not again.any():
                self._check_timers()
                self._spreading.account(self.known, self.mined_blocks, self.end_ns)
                return
            self._settled = int(again.argmax())
            self._spread(again, report_progress)
        raise NeedsEventsError("too many blocks depend on when others arrive")

    def _mine(self) -> None:
        """Mine the blocks again, choosing each block's parent from the latest estimate of arrival times.

        Blocks that can no longer change are kept.
        """
        before, self.mined_blocks = self.mined_blocks, self.mined_blocks[: self._settled]
        if self._settled:
            self.known.truncate_from(self._settled)
        else:
            self.known = ArrivalTable(self._machine.setup.config.delta_ns, self.end_ns)
        cpu = self._machine.setup.config.cpu
        for row, timer in enumerate(self._timers[self._settled :], self._settled):
            tip, now_ns = find_parent(cpu, self.known, timer)
            parent = self.known.blocks[tip] if tip >= 0 else GENESIS
            mined_block = before[row] if row < len(before) else None
            if mined_block is None or mined_block.block.parent != parent.id or mined_block.proposed_ns != now_ns:
                mined_block = make_block(self._machine, parent, timer, now_ns)
            self.mined_blocks.append(mined_block)
            self.known.add(mined_block.block, tip, self._came_ns[row], self._turns[row])

    def _to_spread(self) -> BoolArray:
        """Return a boolean mask of the blocks whose propagation must be simulated again.

        These are the blocks whose send time or size changed, and the blocks that compete with them for the network.
        """
        # Blocks that are in flight at overlapping times form a group. A whole group is selected if one of its blocks
        # changed, or if it gained a block.
        news = [
            (mined_block.sent_ns, *self._spreading.sizes(mined_block.envelope))
            for mined_block in self.mined_blocks[self._settled :]
        ]
        left = np.concatenate([self._left[: self._settled], np.array(news, np.int64).reshape(-1, 3)])
        over_ns = np.maximum.accumulate(self._over_ns)
        alone = np.append(True, self._at_ns[1:] > over_ns[:-1])[: len(left)]
        group = np.maximum.accumulate(np.where(alone, np.arange(len(left)), 0))
        changed = (group != self._group) | (left != self._left).any(axis=1)
        lengths_ns = np.array([0, *np.maximum.reduceat(over_ns, np.flatnonzero(alone)) - self._at_ns[alone]])
        if lengths_ns.max() // self._spreading.least_ns * ROUND_COST > self._came_ns.size:
            raise NeedsEventsError("blocks overlap too much to batch their arrivals")
        self._group, self._left = group, left
        return np.isin(group, group[changed])

    def _spread(self, again: BoolArray, report_progress: ReportProgress) -> None:
        """Simulate the propagation of the blocks in the mask `again`, and store their new arrival times.

        The work is done in batches of about `MAX_BATCH_ARRIVALS` arrivals.
        """
        self._spreading.forget(again)
        heads = np.unique(self._group[again])
        parts = -(-int(again.sum()) * self._came_ns.shape[1] // MAX_BATCH_ARRIVALS)
        for some in np.array_split(heads, min(parts, len(heads))):
            rows = np.flatnonzero(again & np.isin(self._group, some))
            if self._machine.clock.stopped and self.end_ns == self._machine.setup.config.duration_ns:
                self._truncate(int(rows[0]))
                return
            group = np.searchsorted(some, self._group[rows])
            sent_ns, full_bytes, left_out_bytes = self._left[rows].T
            mined = BlockBatch(rows, self._miner[rows], self._at_ns[rows], sent_ns, full_bytes, left_out_bytes, group)
            reached = self._spreading.spread(mined)
            self._came_ns[rows], self._turns[rows], self._over_ns[rows] = reached
            self._came_ns[rows, self._miner[rows]] = self._at_ns[rows]
            self._reached = max(self._reached, int(rows[-1]))
            report_progress(int(self._at_ns[self._reached]), self._reached + 1)

    def _truncate(self, count: int) -> None:
        self.end_ns, self._settled, self._reached = int(self._at_ns[count]) - 1, 0, 0
        self._spreading.forget(np.arange(len(self._timers)) >= count)
        self._timers = self._timers[:count]
        self._at_ns, self._miner, self._over_ns = self._at_ns[:count], self._miner[:count], self._over_ns[:count]
        self._came_ns, self._turns = self._came_ns[:count], self._turns[:count]
        self._left, self._group = self._left[:count], self._group[:count]

    def _check_timers(self) -> None:
        """Raise `NeedsEventsError` if a miner's CPU is still busy with one block when the miner finds its next block.

        This fast simulation draws all mining times in advance and assumes idle CPUs, so it cannot handle that case.
        """
        sign_ns, reached_ns = self._machine.setup.config.cpu.sign_ns, dict[int, int]()
        for (at_ns, me, _, _), mined_block in zip(self._timers, self.mined_blocks, strict=True):
            if reached_ns.get(me, at_ns - sign_ns) > at_ns - sign_ns:
                raise NeedsEventsError("a miner finds its next block while its CPU is busy")
            reached_ns[me] = mined_block.proposed_ns
