"""Mines blocks one after another, and leaves their spreading to the run's own network components.

This serves every network in which the blocks cannot be spread many at a time. No replica runs: an arrival is only noted
in the table of arrival times.
"""

import sys
from functools import partial

import numpy as np

from quorbit.consensus.messages import GENESIS
from quorbit.network.arrays import FAR_NS
from quorbit.node.wire import Envelope
from quorbit.virtual.assemble import Machine
from quorbit.virtual.batched_mining.arrival_table import ArrivalTable, NeedsEventsError
from quorbit.virtual.batched_mining.cpu_times import find_parent
from quorbit.virtual.batched_mining.fixed_point import ReportProgress
from quorbit.virtual.batched_mining.mined_blocks import MinedBlock, Timers, make_block


class KnownArrivals:
    """Fills the table of arrival times in a network that knows them when a block is sent."""

    def __init__(self, machine: Machine) -> None:
        config = machine.setup.config
        self.known = ArrivalTable(config.delta_ns, config.duration_ns)
        self._clock = machine.clock

    def add(self, mined_block: MinedBlock, parent: int, mined_ns: int) -> None:
        """Note a block that has just been broadcast. `parent` is the row of its parent."""
        me, others_ns = mined_block.envelope.sender, np.where(mined_block.due_ns < 0, FAR_NS, mined_block.due_ns)
        came_ns = np.concatenate((others_ns[:me], (mined_ns,), others_ns[me:]))
        turns = np.full(len(came_ns), 2 * len(self.known.blocks) + 1)
        turns[me] -= 1  # a block leaves before it arrives, even with zero delay
        self.known.add(mined_block.block, parent, came_ns, turns)

    def advance(self, until_ns: int) -> int:
        """Complete the table up to `until_ns`, and return the time reached, which is `until_ns`."""
        self._clock.pass_over(until_ns)  # frees the scheduled deliveries, which nobody needs
        return until_ns


class SimulatedArrivals:
    """Fills the table of arrival times by running the network's events. It takes the place of the hosts."""

    def __init__(self, machine: Machine) -> None:
        config, n = machine.setup.config, len(machine.hosts)
        self.known = ArrivalTable(config.delta_ns, 0)
        self._clock = machine.clock
        self._verify_ns = config.cpu.verify_ns
        self._busy_until_ns = [0] * n
        self._rows: dict[int, int] = {}
        """The row of each block, by the `id` of its envelope."""
        self._turn = 0
        self._first_open = 0
        """The first row that has had an arrival since the table was last updated, or that waits for an ancestor."""
        self._clock.pass_over(0)  # the hosts never start
        machine.messaging.receivers[:] = [partial(self._receive, me) for me in range(n)]

    def add(self, mined_block: MinedBlock, parent: int, mined_ns: int) -> None:
        """Note a block that has just been broadcast. `parent` is the row of its parent."""
        me, n = mined_block.envelope.sender, len(self._busy_until_ns)
        came_ns, turns = np.full(n, FAR_NS), np.zeros(n, np.int64)
        self._turn += 1
        came_ns[me], turns[me] = mined_ns, self._turn
        self._busy_until_ns[me] = mined_block.sent_ns
        self._rows[id(mined_block.envelope)] = len(self.known.blocks)
        self.known.until_ns = mined_ns
        self.known.add(mined_block.block, parent, came_ns, turns)

    def advance(self, until_ns: int) -> int:
        """Complete the table up to `until_ns`, and return the time reached, which is earlier after Ctrl-C."""
        known = self.known
        self._clock.run(until_ns, sys.maxsize)
        known.until_ns = max(known.until_ns, self._clock.now_ns)
        known.update_from(self._first_open)
        rows = range(self._first_open, len(known.blocks))
        waiting = (row for row in rows if ((known.came_ns[row] < FAR_NS) & (known.joined_ns[row] == FAR_NS)).any())
        self._first_open = next(waiting, len(known.blocks))
        return known.until_ns

    def _receive(self, me: int, envelope: Envelope, due_ns: int) -> int:
        """Note that a block reaches the miner `me`, and return when the miner has verified it."""
        row = self._rows[id(envelope)]
        self._turn += 1
        self.known.came_ns[row][me], self.known.turns[row][me] = due_ns, self._turn
        if row < self._first_open:
            self._first_open = row
        verified_ns = self._busy_until_ns[me] = max(self._busy_until_ns[me], due_ns) + self._verify_ns
        return verified_ns


def mine_in_order(
    machine: Machine, timers: Timers, report_progress: ReportProgress
) -> tuple[ArrivalTable, list[MinedBlock], int]:
    """Mine one block at a time, and return the table of arrival times, the blocks, and the time when the run ended."""
    config, mined_blocks = machine.setup.config, list[MinedBlock]()
    arrivals = KnownArrivals(machine) if machine.setup.messaging.arrivals_known else SimulatedArrivals(machine)
    known, last_sent_ns = arrivals.known, dict[int, int]()
    while (timer := timers.next).due_ns <= config.duration_ns:
        due_ns, me = timer.due_ns, timer.miner
        reached_ns = arrivals.advance(due_ns - 1)
        if machine.clock.stopped:
            return known, mined_blocks, reached_ns
        # A timer that waited for the miner's previous block is not random, so it can tie with that block's messages.
        if due_ns == last_sent_ns.get(me) == machine.clock.next_ns:
            raise NeedsEventsError("a miner finds its next block while its CPU is busy")
        tip, now_ns = find_parent(config.cpu, known, timer)
        mined_block = make_block(machine, known.blocks[tip] if tip >= 0 else GENESIS, timer, now_ns)
        mined_block.due_ns = machine.messaging.bus.broadcast(
            me, mined_block.envelope.size_bytes, mined_block.envelope, mined_block.sent_ns
        )
        arrivals.add(mined_block, tip, due_ns)
        mined_blocks.append(mined_block)
        last_sent_ns[me] = mined_block.sent_ns
        timers.go_on(now_ns)
        report_progress(due_ns, len(mined_blocks))
    return known, mined_blocks, arrivals.advance(config.duration_ns)
