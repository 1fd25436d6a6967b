"""Gives the result of an algorithm without a chain its outcome, checks and warnings, none of which is about blocks."""

from collections.abc import Iterator, Sequence
from copy import replace

from quorbit.checks.finishing import PROGRESS, FinishLog, name_replicas
from quorbit.consensus.groups import Within
from quorbit.diagnosis.idle_faults import idle_fault_warnings
from quorbit.measure.stalls import Stalls
from quorbit.measure.statistics import MS
from quorbit.network.arrays import SECOND_NS
from quorbit.result.outcome import FINISHED, PARTLY_FINISHED, UNFINISHED, UNSAFE, Outcome
from quorbit.run_warnings import Kind, RunWarning
from quorbit.scenario.merge.default_length import has_default_length
from quorbit.scenario.quantities import seconds
from quorbit.scenario.unused.used_parts import UsedParts
from quorbit.world.fault_effects import FaultEffect
from quorbit.world.run_settings import Setup
lazy from quorbit.result.model import Result


def without_chain(
    result: Result, setup: Setup, finishes: FinishLog, begun: Sequence[FaultEffect], opening: Sequence[RunWarning]
) -> Result:
    """Complete a `result` that has its measurements, but no diagnosis.

    `begun` are the faults that began in the run, and `opening` the warnings about the scenario, engine and model.
    """
    # The checks of blocks stay only where they saw some, as in the groups that such an algorithm may run.
    checks = [each for each in result.safety.checks if each.applies or each.name == PROGRESS]
    outcome = result.outcome if result.outcome.kind == UNSAFE else _decide_outcome(result, finishes)
    warnings = [*opening, *_load_warning(setup), *idle_fault_warnings(setup, begun)]
    if outcome.kind == FINISHED:
        warnings += _late_fault_warnings(result, setup)
    return replace(
        result,
        outcome=outcome,
        safety=replace(result.safety, checks=checks),
        consensus=replace(result.consensus, by_committee=None),
        stalls=Stalls(longest_ms=0.0, periods_s=[], unfinished=False, unusual=False),
        faults=[replace(each, recovery=None) for each in result.faults],
        warnings=warnings,
    )


def _decide_outcome(result: Result, finishes: FinishLog) -> Outcome:
    until_ns = seconds(result.engine.virtual_s)
    times_ns, awaited = finishes.times_ns(until_ns), finishes.awaited(until_ns)
    if times_ns and not awaited:
        crashed = finishes.unfinished(until_ns)
        detail = f"{name_replicas(crashed)} crashed without finishing" if crashed else ""
        return Outcome(kind=FINISHED, done_ms=max(times_ns) / MS, replicas=crashed, detail=detail)
    at_s = None if finishes.last_sent_ns is None else min(finishes.last_sent_ns, until_ns) / SECOND_NS
    remedy = "set duration_s" if has_default_length(result.scenario) and not result.partial else ""
    if not times_ns:
        return Outcome(kind=UNFINISHED, at_s=at_s, remedy=remedy)
    detail = f"{name_replicas(awaited)} did not finish"
    return Outcome(kind=PARTLY_FINISHED, at_s=at_s, replicas=awaited, detail=detail, remedy=remedy)


def _load_warning(setup: Setup) -> Iterator[RunWarning]:
    runs_groups = any(issubclass(each, Within) for each in setup.protocol.messages)  # the load fills their blocks
    if UsedParts(setup.scenario).load and not runs_groups:
        yield RunWarning(
            Kind.NOT_MEASURED,
            "workload",
            f"nothing is measured of the load, because {setup.facts.name} has no chain; remove [workload]",
        )


def _late_fault_warnings(result: Result, setup: Setup) -> Iterator[RunWarning]:
    for number, (report, fault) in enumerate(zip(result.faults, setup.scenario.fault, strict=False)):
        is_late = report.target and report.window_s[0] >= result.engine.virtual_s
        if is_late and not report.effect.count and not fault.of_dish:
            yield RunWarning(
                Kind.IDLE_FAULT,
                f"fault[{number}]",
                f"fault[{number}] changed nothing: the replicas had finished before it began; move its window_s",
            )
