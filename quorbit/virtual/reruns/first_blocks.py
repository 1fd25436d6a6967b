"""Repeats the first blocks of a run with something changed, to measure what that change does."""

from collections.abc import Callable, Collection
from copy import replace
from math import ceil, inf
from typing import Final, NamedTuple

import numpy as np

from quorbit.diagnosis.compared_times import FINALITY, PROPAGATION_TO_50, PROPAGATION_TO_90
from quorbit.measure.block_log import NOT_YET, BlockLog
from quorbit.network.arrays import FloatArray
from quorbit.node.isolated_calls import isolated
from quorbit.node.log_handlers import muting_handlers
from quorbit.node.watchdog import HANDLER_TIMEOUT_S
from quorbit.result.engine_report import EngineReport
from quorbit.scenario.checks.protocol import load_scenario_protocol
from quorbit.scenario.files.code_files import CodeFiles
from quorbit.scenario.models import Fault, Scenario
from quorbit.virtual.assemble import Machine, assemble
from quorbit.virtual.event_loop import free_earlier_runs, run_events
from quorbit.virtual.leader_search import find_leaders
from quorbit.virtual.unasked_runs import only_reading
from quorbit.world.build import World

EVENTS_PER_CHECK: Final = 250
"""A rerun goes on for up to this many events after it has enough. The usual number would double a small one."""
REPLICA_SHARES: Final = {FINALITY: (0.5, True), PROPAGATION_TO_50: (0.5, False), PROPAGATION_TO_90: (0.9, False)}
"""For each time of a block, the share of the replicas that it waits for, and whether they must have committed it."""


class FirstBlocks(NamedTuple):
    """A run that was ended early."""

    machine: Machine

    @property
    def block_log(self) -> BlockLog:
        return self.machine.watch.block_log

    @property
    def events(self) -> int:
        """The number of events that were scheduled: a cost that, unlike CPU time, is the same on every machine."""
        return self.machine.clock.scheduled


def rerun_blocks(world: World, enough: Callable[[BlockLog], bool], most_events: float = inf) -> FirstBlocks:
    """Run a world's scenario until `enough(block_log)`, for `most_events`, or to its end."""

    def is_over(machine: Machine) -> bool:
        return machine.clock.scheduled > most_events or enough(machine.watch.block_log)

    machine, _ = rerun_until(world, is_over)
    return FirstBlocks(machine)


def rerun_until(world: World, is_over: Callable[[Machine], bool], draw: int = 0) -> tuple[Machine, EngineReport]:
    """Run a world's scenario until `is_over(machine)`, or to its end. `draw` is that of `assemble`.

    Raises what `simulate` raises, and `RefusedWriteError` or `SecondImportError` if the user's code allows no rerun.
    """
    free_earlier_runs(len(world.hosts))
    with only_reading(CodeFiles.of(world.scenario)), muting_handlers(), isolated():
        machine = assemble(find_leaders(world, draw=draw), draw=draw)
        return machine, run_events(machine, None, lambda: is_over(machine), HANDLER_TIMEOUT_S, None, EVENTS_PER_CHECK)


def held_steady(scenario: Scenario, duration_s: float, lasting: Collection[int]) -> Scenario:
    """Return a scenario of `duration_s` whose satellites stand still, and whose faults neither begin nor end.

    Only faults that repeat, or whose numbers are in `lasting`, are active.
    """
    faults = (_steady(fault, duration_s, is_lasting=number in lasting) for number, fault in enumerate(scenario.fault))
    return replace(
        scenario,
        duration_s=duration_s,
        duration_blocks=None,
        network=replace(scenario.network, update_interval_s=inf, reconfiguration_interval_s=inf),
        fault=tuple(faults),
    )


def _steady(fault: Fault, duration_s: float, *, is_lasting: bool) -> Fault:
    """Move a fault to the start of the rerun, or behind its end. It keeps its number, which seeds its draws."""
    if fault.every_s is not None:
        return fault
    return replace(fault, window_s=(0.0,) if is_lasting else (2 * duration_s,))


def find_long_faults(scenario: Scenario, run_s: float) -> list[int]:
    """Return the numbers of the faults whose window covers most of the first `run_s`."""
    lengths_s = (min(fault.end_s or run_s, run_s) - fault.begin_s for fault in scenario.fault)
    return [number for number, length_s in enumerate(lengths_s) if length_s > run_s / 2]


def block_metric_of(scenario: Scenario) -> str:
    """Return the key of the time that reruns compare."""
    if not load_scenario_protocol(scenario).facts.forks:
        return FINALITY
    return PROPAGATION_TO_90 if scenario.real_chain is None else PROPAGATION_TO_50


def block_times_ns(block_log: BlockLog, metric: str) -> FloatArray:
    """Return the finality or propagation time of each block that has one so far, in the order of their proposals."""
    share, is_final = REPLICA_SHARES[metric]
    times_ns = block_log.committed_ns if is_final else block_log.held_ns
    done = times_ns != NOT_YET
    live = 2 * done.sum(axis=0) >= done.sum(axis=0).max(initial=1)  # a miner that is cut off still has its own blocks
    has_left_proposer = done.sum(axis=1) > min(1, block_log.n - 1)
    if not has_left_proposer.any():  # the proposers alone would count as live, with a time of 0
        return np.empty(0)
    taken_ns = np.where(done, times_ns - block_log.proposed_ns[:, None], np.inf)[:, live]
    reached_ns: FloatArray = np.sort(taken_ns)[:, ceil(share * live.sum()) - 1]
    return reached_ns[np.isfinite(reached_ns)]
