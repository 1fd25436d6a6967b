"""The limits that only a running simulation can check. `world.resource_estimate` has those that are known before."""

import os
from collections.abc import Mapping
from typing import Final

from quorbit.network.arrays import SECOND_NS
from quorbit.node.capacity import LIFT_LIMIT_HINT, LIMITS_VARIABLE
from quorbit.scenario.mistakes import ABSENT, Mistake
from quorbit.time_units import format_duration, three_digits
lazy from quorbit.measure.block_log import BlockLog
lazy from quorbit.node.external.replica import ProgramReplica
lazy from quorbit.virtual.assemble import Machine
lazy from quorbit.world.run_settings import Setup

MAX_BLOCKS: Final = 100_000
"""Maximum number of blocks in a run with one replica. Simulating them takes about a minute."""
MIN_BLOCKS_TO_EXTRAPOLATE: Final = 1_000
"""Number of blocks after which the total is extrapolated from the rate so far."""
MAX_SHORT_TIMERS: Final = 10_000_000
"""Maximum number of times that a replica program's timers below 0.1 ms fire in a run. They take about five minutes."""
MIN_TIMERS_TO_EXTRAPOLATE: Final = 20_000


def check_pace(setup: Setup, block_log: BlockLog, environment: Mapping[str, str] = os.environ) -> None:
    """Raise `ScenarioError` if a run with one replica would make more than `MAX_BLOCKS` blocks at its rate so far.

    The check is skipped if the scenario sets a block interval, or if an environment variable switches resource limits
    off.
    """
    if (
        setup.committee.n > 1
        or len(block_log.blocks) < MIN_BLOCKS_TO_EXTRAPOLATE
        or environment.get(LIMITS_VARIABLE) == "off"
    ):
        return
    if setup.pace.interval_s:
        return
    scenario, duration_ns = setup.scenario, setup.config.duration_ns
    blocks = duration_ns * len(block_log.blocks) / max(1, int(block_log.proposed_ns.max()))
    if min(blocks, scenario.duration_blocks or blocks) <= MAX_BLOCKS:
        return
    interval = f", or set consensus.parameters.{setup.pace.key}" if setup.pace.key else ""
    text = (
        f"a single replica has no network delay, and would make {three_digits(blocks)} blocks in "
        f"{format_duration(duration_ns / SECOND_NS)}; use 4 or more replicas{interval}; "
        f"{LIFT_LIMIT_HINT}"
    )
    count = scenario.committee[0].count
    path = ("committee", 0) if count is None else ("committee", 0, "count")
    raise scenario.error([Mistake(path, text, ABSENT if count is None else count)])


def check_short_timers(machine: Machine, environment: Mapping[str, str] = os.environ) -> None:
    """Raise `ScenarioError` if a replica program's short timers, at their rate so far, exceed `MAX_SHORT_TIMERS`."""
    if machine.setup.config.command is None or environment.get(LIMITS_VARIABLE) == "off":
        return
    replicas = [host.replica for host in machine.hosts if isinstance(host.replica, ProgramReplica)]
    fired = sum(replica.short_timers for replica in replicas)
    if fired < MIN_TIMERS_TO_EXTRAPOLATE:
        return
    first_ns = min(replica.first_short_timer_ns for replica in replicas)
    end_ns = machine.setup.config.duration_ns if machine.counter is None else machine.counter.expected_end_ns()
    expected = fired * (end_ns - first_ns) / max(1, machine.clock.now_ns - first_ns)
    if expected > MAX_SHORT_TIMERS:
        text = (
            f"the program's timers below 0.1 ms would fire {three_digits(expected)} times, and {MAX_SHORT_TIMERS:,} are"
            f" allowed; after_ns is in nanoseconds; {LIFT_LIMIT_HINT}"
        )
        raise machine.setup.scenario.error([Mistake(("consensus", "command"), text)])
