"""Computes the delays that miners' CPUs add in the array-based simulation of mining.

A busy CPU postpones the mining of a block, and signing or verifying a block takes time.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import numpy as np

from quorbit.consensus.types import ReplicaId
from quorbit.network.arrays import IntArray
from quorbit.node.cpu import Cpu
from quorbit.virtual.assemble import Machine
from quorbit.virtual.batched_mining.arrival_table import ArrivalTable, NeedsEventsError
from quorbit.virtual.batched_mining.mined_blocks import MinedBlock

_QUEUE: Final = 64
"""Assumed maximum length of a CPU's queue. A longer queue is detected later, and the run falls back to events."""


def free_ns(cpu: Cpu, known: ArrivalTable, me: ReplicaId, due_ns: int) -> int:
    """Return the first time at or after `due_ns` at which the CPU of miner `me` is free to mine a block.

    Raises `NeedsEventsError` if another miner's block is mined or arrives exactly at `due_ns`. Only an event-by-event
    simulation can break that tie.
    """
    # The CPU first signs or verifies the blocks that arrived earlier.
    busy_ns = 0
    if not cpu.takes_time:
        return due_ns
    since_ns = due_ns - _QUEUE * (cpu.verify_ns + cpu.sign_ns)
    jobs = []
    for row in range(len(known.blocks) - 1, -1, -1):
        if known.last_ns[row] < since_ns:
            break
        came_ns, miner = int(known.came_ns[row][me]), known.blocks[row].proposer
        if miner != me and due_ns in (came_ns, known.came_ns[row][miner]):
            raise NeedsEventsError("two jobs reach a busy CPU in the same instant")
        if since_ns <= came_ns <= due_ns:
            jobs.append((came_ns, row, cpu.sign_ns if miner == me else cpu.verify_ns))
    for came_ns, _, takes_ns in sorted(jobs):
        busy_ns = max(busy_ns, came_ns) + takes_ns
    return max(due_ns, busy_ns)


def charge_cpus(machine: Machine, known: ArrivalTable, mined_blocks: Sequence[MinedBlock], end_ns: int) -> IntArray:
    """Add the time for signing and verifying blocks to each miner's simulated CPU.

    Return the time at which each miner finishes processing each block, indexed [block, miner].
    """
    done_ns, cpu = np.stack(known.came_ns), machine.setup.config.cpu
    if not cpu.takes_time:
        return done_ns
    turns, miner = np.stack(known.turns), np.array([mined_block.envelope.sender for mined_block in mined_blocks])
    for host in machine.hosts:
        me, processor = host.me, host.processor
        come = np.flatnonzero(done_ns[:, me] <= end_ns)
        come = come[np.lexsort((turns[come, me], done_ns[come, me]))]
        for some in np.split(come, np.flatnonzero(miner[come] == me)):
            if len(some) and miner[some[0]] == me:
                row, some = int(some[0]), some[1:]
                now_ns = max(processor.busy_until_ns, int(done_ns[row, me]))
                if now_ns != mined_blocks[row].proposed_ns:
                    raise NeedsEventsError("a miner's CPU queue is longer than batched mining assumes")
                done_ns[row, me] = processor.seal(mined_blocks[row].envelope, now_ns)
            if len(some):
                nothing = np.zeros(len(some), np.int64)
                done_ns[some, me] = processor.check_many(done_ns[some, me], nothing + cpu.verify_ns, nothing)
    return done_ns
