"""Collects the verdicts of a finished run's checks, and compares them with what its scenario expects."""

from collections.abc import Sequence

from quorbit.bounds.compare import BoundComparison
from quorbit.checks.invariants import (
    Confirmations,
    Verdict,
    bound_verdict,
    conservation_verdict,
    progress_verdict,
    recovery_verdict,
    reversals_verdict,
    something_happened_verdict,
)
from quorbit.checks.observers import Watch
from quorbit.measure.metrics import BlockMetrics
from quorbit.result.engine_report import EngineReport
from quorbit.result.measurements import Measurements
from quorbit.result.model import CheckOutcome, SafetyReport
from quorbit.scenario.quantities import seconds
from quorbit.world.run_settings import Setup


def build_safety_report(
    setup: Setup, watch: Watch, report: EngineReport, measured: Measurements, *, advisory: Verdict
) -> SafetyReport:
    """Judge a run. It is ok if it is safe or unsafe as expected, and passes all other checks but the `advisory` one."""
    expects_safety = setup.scenario.expect.safety
    of_safety = _check_safety(setup, watch, measured.whole)
    others = _check_liveness_and_model(setup, watch, report, measured.bound)
    is_safe = all(verdict.ok for verdict in of_safety)

    verdicts = [*of_safety, *others]
    failed = [verdict for verdict in verdicts if not verdict.ok]
    # Violations of safety are named first, although some of the watch's checks are about liveness.
    failed.sort(key=lambda verdict: verdict.kind != "safety")
    violations = [f"{verdict.name}: {sentence}" for verdict in failed for sentence in verdict.violations]
    if is_safe and not expects_safety:
        violations.append("the scenario expects a safety violation, but there was none")

    return SafetyReport(
        ok=is_safe == expects_safety and all(verdict.ok for verdict in others),
        checks=[
            CheckOutcome(name=each.name, kind=each.kind, ok=each.ok, applies=each.applies, detail=each.detail)
            for each in (*verdicts, advisory)
        ],
        violations=violations,
        first_violation=next((verdict.first for verdict in failed if verdict.first is not None), None),
    )


def _check_safety(setup: Setup, watch: Watch, metrics: BlockMetrics) -> list[Verdict]:
    verdicts = [check.verdict() for check in watch.checks]
    if setup.facts.reverts:
        (first,) = (check.first_reversal for check in watch.checks if isinstance(check, Confirmations))
        allowed = setup.scenario.expect.reversals_at_most
        verdicts.append(reversals_verdict(metrics.chain.reversed, metrics.chain.committed, allowed, first))
    return verdicts


def _check_liveness_and_model(
    setup: Setup, watch: Watch, report: EngineReport, bound: BoundComparison
) -> list[Verdict]:
    """Check that the run made progress, and that the engine kept to its model, such as the lower bound of delays."""
    # A run that counts blocks ends as soon as its chain has provably stopped. Replicas may finish at once.
    may_be_short = report.partial or setup.scenario.duration_blocks is not None or watch.has_finished
    faults = [(fault.name, fault.mistake) for fault in report.begun]
    verdicts = [
        _check_progress(setup, watch, report),
        something_happened_verdict(watch.block_log.n, report.deliveries, faults, stopped_early=may_be_short),
        bound_verdict(bound.ok, bound.check),
        *report.verdicts,
    ]
    if report.carried.copies is not None:
        verdicts.append(conservation_verdict(report.carried.copies))
    if (after_s := setup.scenario.expect.progress_after_s) is not None:
        verdicts.append(_check_recovery(setup, watch, after_ns=seconds(after_s), until_ns=report.reached_ns))
    return verdicts


def _check_progress(setup: Setup, watch: Watch, report: EngineReport) -> Verdict:
    expected = setup.scenario.expect.progress
    if watch.finishes is not None:  # a protocol without a chain
        return watch.finishes.verdict(report.reached_ns, expected=expected, stopped_early=report.partial)
    return progress_verdict(
        watch.block_log.commits,
        expected,
        sorted(setup.honest),
        stopped_early=report.partial,
        in_groups=watch.block_log.groups_settled,
    )


def _check_recovery(setup: Setup, watch: Watch, *, after_ns: int, until_ns: int) -> Verdict:
    """Check that the chain resumed: every honest host must have committed a block after `after_ns`.

    Only the last committee and the non-voting followers are checked. Hosts that are down at the end are exempt.
    """
    membership = setup.config.membership
    voters: Sequence[int] = range(watch.block_log.n)
    if watch.router is not None and membership is not None:
        voters = membership.committees[watch.router.current]
    last_ns = watch.block_log.last_commits_ns(voters, until_ns)
    if watch.followers is not None and membership is not None:
        last_ns |= watch.followers.block_log.last_commits_ns(membership.followers, until_ns)
    of_honest = {host: at_ns for host, at_ns in last_ns.items() if host in setup.honest}
    return recovery_verdict(of_honest, after_ns, until_ns)
