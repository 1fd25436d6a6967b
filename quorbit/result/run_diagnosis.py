"""Finds out what went wrong in a finished run, and lists its caveats and warnings in the order of printing."""

from collections.abc import Iterator, Sequence
from copy import replace
from dataclasses import dataclass

from quorbit.checks.catching_up import catching_up_verdict
from quorbit.checks.invariants import (
    Verdict,
)
from quorbit.checks.observers import Watch
from quorbit.diagnosis.caveats import RunCaveat, as_notes, find_run_caveats
from quorbit.diagnosis.client_warnings import warn_of_clients
from quorbit.diagnosis.coverage_gaps import coverage_warning
from quorbit.diagnosis.forked_groups import find_forked_group
from quorbit.diagnosis.idle_faults import earlier_fault_warning, idle_fault_warnings, missed_leader_warnings
from quorbit.diagnosis.resend_warning import resend_warning
from quorbit.diagnosis.run_length import (
    MISSED_EVENTS,
    find_few_blocks,
    find_missed_events,
    find_needed_blocks,
    find_stalled_lead_in,
    repeats_unused_key,
)
from quorbit.diagnosis.setup_warnings import setup_warnings
from quorbit.diagnosis.silent_connections import silence_caveats
from quorbit.diagnosis.stall_warnings import cause_warnings, find_timeout_advice, short_run_warning
from quorbit.diagnosis.stop_causes import Stop, find_stop, goes_on_without_quorum, is_idle, lost_quorum_warning
from quorbit.diagnosis.timeout_advice import TimeoutAdvice
from quorbit.diagnosis.undeclared import find_undeclared_parts
from quorbit.measure.application import NO_TRANSACTIONS, refusal_warnings
from quorbit.measure.metrics import BlockMetrics
from quorbit.network.arrays import NEVER_NS
from quorbit.node.transactions.mempool import Pool
from quorbit.result.engine_report import EngineReport
from quorbit.result.measurements import Measurements
from quorbit.result.model import Result
from quorbit.result.outcome import STOPPED
from quorbit.result.run_stalls import kept_up_until_last_stall, stalls_of
from quorbit.run_warnings import Kind, RunWarning, without
from quorbit.world.run_settings import Setup


@dataclass(frozen=True, kw_only=True)
class RunDiagnosis:
    """The troubles of a run."""

    stop: Stop | None
    """When and why the chain stopped. None if it went on to the end."""
    advised_blocks: int | None
    """The `duration_blocks` to advise, if the run was too short and may count blocks."""
    timeouts: TimeoutAdvice
    catching_up: Verdict
    """Whether hosts that fell behind have caught up. A run does not fail by this."""
    caveats: Sequence[RunCaveat]
    """Those that are also warnings. The one on timeouts is not, because `timeouts` has a fuller sentence."""


def diagnose(setup: Setup, watch: Watch, mempool: Pool, report: EngineReport, measured: Measurements) -> RunDiagnosis:
    """Look for the troubles of a run."""
    whole = measured.whole
    silences = report.silences(setup)

    advised_blocks = None
    if not report.partial and not measured.engine.in_real_time:
        advised_blocks = find_needed_blocks(setup, measured.counted)
    stop = None if setup.facts.chainless else _find_stop(setup, mempool, measured, advised_blocks)

    caveats = [
        *find_forked_group(watch.group_forks.first_heights),
        *_undeclared_parts(setup, watch, measured.counted),
        *find_run_caveats(setup, measured.counted, report.carried),
        *silence_caveats(setup, whole, silences),
    ]
    # If the chain stopped, or the run was stopped, the outcome says why the run has so little.
    if stop is None and not report.partial and not setup.facts.chainless:
        caveats += _length_caveats(setup, measured.counted, report)

    return RunDiagnosis(
        stop=stop,
        advised_blocks=advised_blocks,
        timeouts=find_timeout_advice(setup, whole, measured.network),
        catching_up=catching_up_verdict(setup, watch, whole, report.work, measured.network, silences),
        caveats=caveats,
    )


def _find_stop(setup: Setup, mempool: Pool, measured: Measurements, advised_blocks: int | None) -> Stop | None:
    utilisation = measured.compute.utilisation
    return find_stop(
        setup,
        measured.whole,
        may_idle=is_idle(setup, measured.whole, mempool),
        busy_share=0.0 if utilisation is None else utilisation.p50,
        needed_blocks=advised_blocks,
    )


def _undeclared_parts(setup: Setup, watch: Watch, metrics: BlockMetrics) -> Iterator[RunCaveat]:
    if watch.undeclared is not None:
        yield from find_undeclared_parts(watch.undeclared.with_free_blocks(metrics, setup.committee.n))


def _length_caveats(setup: Setup, metrics: BlockMetrics, report: EngineReport) -> Iterator[RunCaveat]:
    yield from find_few_blocks(setup, metrics, report.counted_blocks)
    yield from find_missed_events(setup, metrics, report.missed_events)
    yield from find_stalled_lead_in(setup, metrics)


def opening_warnings(
    setup: Setup, watch: Watch, report: EngineReport, measured: Measurements, diagnosis: RunDiagnosis
) -> Iterator[RunWarning]:
    """Yield the warnings about the scenario, the engine and the model, which come before those about the chain."""
    superseded = []
    if diagnosis.stop is not None and diagnosis.stop.cause.lacks_isls:  # the outcome names that cause
        superseded.append(Kind.MISSING_ISLS)
    if diagnosis.timeouts.raises_delta:  # the run advises a Δ from its own blocks
        superseded.append(Kind.SHORT_DELTA)
    yield from without(setup_warnings(setup), *superseded)

    yield from coverage_warning(setup, report.reached_ns)
    yield from report.warnings
    if watch.signatures is not None:
        yield from watch.signatures.warnings(measured.counted.chain.rows)
    untold = [each for each in diagnosis.caveats if not repeats_unused_key(setup, each)]
    yield from (note.warning for note in as_notes(untold))
    yield from earlier_fault_warning(setup, watch.block_log)


def with_chain_warnings(
    result: Result,
    opening: Sequence[RunWarning],
    *,
    setup: Setup,
    mempool: Pool,
    report: EngineReport,
    measured: Measurements,
    diagnosis: RunDiagnosis,
) -> Result:
    """Add all warnings to a `result` that has its stalls: the `opening` ones, those on events, and those on causes."""
    clients = warn_of_clients(setup, mempool, report.effects, report.reached_ns)
    warnings = without(opening, *clients.replaced)
    warnings += _event_warnings(setup, report, measured, diagnosis)

    has_estimate = result.consensus.stale_rate.estimated is not None
    is_stop_explained = result.outcome.kind == STOPPED and bool(result.outcome.detail)
    if not has_estimate and not is_stop_explained:  # otherwise a longer run is not needed, or would not help
        warnings += short_run_warning(setup, measured.whole)

    warnings += cause_warnings(
        setup,
        measured.counted,
        mempool,
        workload=measured.workload,
        of_clients=clients.warnings,
        timeouts=diagnosis.timeouts,
        stalls=stalls_of(result),
        stopped=diagnosis.stop is not None,
        kept_up=kept_up_until_last_stall(result),
    )
    return replace(result, warnings=warnings)


def _event_warnings(
    setup: Setup, report: EngineReport, measured: Measurements, diagnosis: RunDiagnosis
) -> Iterator[RunWarning]:
    """Yield the warnings about what faults, transactions and hosts did in the run, or failed to do."""
    yield from missed_leader_warnings(setup, measured.blocks, report.reached_ns)
    has_missed_events = any(each.kind == MISSED_EVENTS for each in diagnosis.caveats)
    yield from idle_fault_warnings(setup, report.begun, too_short=has_missed_events)

    workload = measured.workload
    yield from refusal_warnings(workload.dropped, workload.submitted)
    if setup.scenario.application and not setup.scenario.client and not workload.submitted:
        yield NO_TRANSACTIONS

    catching_up = diagnosis.catching_up
    for sentence in catching_up.violations:
        yield RunWarning(Kind.CATCHING_UP, "hosts", f"{catching_up.name}: {sentence}")
    yield from resend_warning(setup, measured.whole, report.effects, report.carried)

    outcome_names_lost_quorum = diagnosis.stop is not None and diagnosis.stop.lacks_votes
    if not outcome_names_lost_quorum and not goes_on_without_quorum(setup, measured.whole):
        # A run that was stopped has not met its later faults.
        yield from lost_quorum_warning(setup, until_ns=report.reached_ns if report.partial else NEVER_NS)
