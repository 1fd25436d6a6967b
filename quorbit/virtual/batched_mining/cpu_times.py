"""Computes the delays that miners' CPUs add in the array-based simulation of mining.

A busy CPU postpones the signing of a block, and a miner builds only on blocks that it has verified.
"""

from collections.abc import Sequence
from typing import Final

import numpy as np

from quorbit.network.arrays import IntArray
from quorbit.node.cpu import Cpu
from quorbit.virtual.assemble import Machine
from quorbit.virtual.batched_mining.arrival_table import ArrivalTable, NeedsEventsError
from quorbit.virtual.batched_mining.mined_blocks import MinedBlock, MiningTimer

_QUEUE: Final = 64
"""Assumed maximum length of a CPU's queue. A longer queue is detected later, and the run falls back to events."""


def find_parent(cpu: Cpu, known: ArrivalTable, timer: MiningTimer) -> tuple[int, int]:
    """Return the row of the parent of the block of `timer`, and the time at which the CPU is free to sign the block."""
    busy_ns, unchecked = 0, set()
    for came_ns, _, row in _recent_jobs(cpu, known, timer.miner, timer.due_ns):
        is_own = known.blocks[row].proposer == timer.miner
        busy_ns = max(busy_ns, came_ns) + (cpu.sign_ns if is_own else cpu.verify_ns)
        if busy_ns > timer.found_ns and not is_own:
            unchecked.add(row)
    return known.tip(timer.miner, timer.due_ns, unchecked), max(timer.due_ns, busy_ns)


def _recent_jobs(cpu: Cpu, known: ArrivalTable, me: int, due_ns: int) -> list[tuple[int, int, int]]:
    """List the blocks that may occupy the CPU of miner `me` at `due_ns`, in order, as (arrival, tie-breaker, row).

    Raises `NeedsEventsError` if another miner's block is mined or arrives exactly at `due_ns`. Only an event-by-event
    simulation can break that tie.
    """
    if not cpu.takes_time:
        return []
    since_ns = due_ns - _QUEUE * (cpu.verify_ns + cpu.sign_ns)
    jobs = []
    for row in range(len(known.blocks) - 1, -1, -1):
        if known.last_ns[row] < since_ns:
            break
        came_ns, miner = int(known.came_ns[row][me]), known.blocks[row].proposer
        if miner != me and due_ns in (came_ns, known.came_ns[row][miner]):
            raise NeedsEventsError("two jobs reach a busy CPU in the same instant")
        if since_ns <= came_ns <= due_ns:
            jobs.append((came_ns, int(known.turns[row][me]), row))
    return sorted(jobs)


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
