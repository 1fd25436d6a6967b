"""Chooses the runs of a study that get a cross-check, and has them checked."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import cache
from typing import NamedTuple

import msgspec

from quorbit.consensus.float_sums import sum_in_order
from quorbit.diagnosis.caveats import NETWORK_KINDS
from quorbit.diagnosis.cross_check import CrossCheck, Rerun
from quorbit.diagnosis.timeout_advice import has_short_timeouts
from quorbit.node.user_files.file_use import RefusedWriteError
from quorbit.result.outcome import HEALTHY, UNEVEN
from quorbit.scenario.assumptions.alternatives import has_hosts_on_stations
from quorbit.scenario.mistakes import key_text
from quorbit.study.design.scenario_diff import differing_values
from quorbit.study.runs.row import Job, Row
from quorbit.study.runs.run_key import digest_of
from quorbit.virtual.reruns.cross_check_plan import (
    CrossCheckPlan,
    allowed_events,
    block_metric_of,
    is_suspect,
    plan_cross_check,
    restarts_often,
    spent_events,
    too_costly,
)
from quorbit.virtual.unasked_runs import explain_skipped_reruns

CrossChecks = Mapping[str, CrossCheck]
"""The cross-check of each variant that has one."""


class _Candidate(NamedTuple):
    job: Job
    plan: CrossCheckPlan
    restarts_often: bool
    suspicion: tuple[int, float] = (0, 0.0)
    """The number of rules of thumb that suspect the run, and then the time in which a link sends a block's messages."""


def check_variants(
    jobs_of: Callable[[int], Sequence[Job]],
    rows: Sequence[Row],
    run: Callable[[Sequence[Job]], Sequence[Row]],
    *,
    forced: bool,
) -> tuple[dict[str, CrossCheck], list[str]]:
    """Cross-check each variant among `rows`. `jobs_of` returns a repetition's jobs, and `run` executes jobs.

    Also returns a warning if the user's code has ruled out the reruns of some variants, which then have no check.

    The slowest run has the longest routes, over which a transport costs most. If that clears a suspect variant, its
    fastest run is checked too: a connection with a short round trip is the first to restart after idling.
    """
    checker = _Checker(jobs_of, rows, run, forced=forced)
    firsts, runs = checker.jobs_of(1), {}
    for job in firsts:
        metric = block_metric_of(job.scenario)
        sound = [row for row in rows if row.variant == job.variant and is_sound(row) and row.numbers.get(metric)]
        suspects = [row for row in sound if is_suspect(row.caveats) or restarts_often(job.scenario, row.numbers)]
        runs[job.variant] = sorted(suspects or sound, key=lambda row: row.numbers[metric])
    found = checker.check(some[-1] for some in runs.values() if some)
    cleared = (runs[name] for name, check in found.items() if check.full and not check.full.moves)
    again = checker.check(some[0] for some in cleared if some[1:] and is_suspect(some[0].caveats))
    found |= {name: check for name, check in again.items() if check.full and check.full.moves}
    for job in firsts:
        if not runs[job.variant] and (plan := plan_cross_check(job.scenario, {}, 0)):
            found[job.variant] = plan.without_reruns()
    checked = [job for job in firsts if job.variant in found]
    varied = {key_text(path) for path in differing_values(job.scenario for job in checked)} if checked else set()
    return {job.variant: _for_all(found[job.variant], varied) for job in checked}, checker.refusals[:1]


def is_sound(row: Row) -> bool:
    """Return True if a few blocks can stand for a run."""
    return row.ok and row.outcome in (HEALTHY, UNEVEN)


class _Checker:
    """Has runs cross-checked. The suspect ones share one limit on cost, and the others a smaller one."""

    def __init__(
        self,
        jobs_of: Callable[[int], Sequence[Job]],
        rows: Sequence[Row],
        run: Callable[[Sequence[Job]], Sequence[Row]],
        *,
        forced: bool,
    ) -> None:
        self.jobs_of, self._run = cache(jobs_of), run
        spent = sum_in_order(spent_events(row.numbers.get("engine.deliveries", 0), batched=row.batched) for row in rows)
        self._allowed = {each: math.inf if forced else allowed_events(spent, suspect=each) for each in (False, True)}
        self._left = dict(self._allowed)
        self._forced = forced
        self._outputs = {row.variant: row.files.output for row in rows if row.files.output and not forced}
        self.refusals: list[str] = []
        self._has_tuned_variant = not all(job.scenario.network.transport.restart_after_idle for job in self.jobs_of(1))

    def check(self, rows: Iterable[Row]) -> dict[str, CrossCheck]:
        """Check runs of different variants, as far as the limits allow: the most suspect first, then the cheapest."""
        candidates = [each for each in map(self._plan, rows) if each is not None]
        candidates.sort(key=lambda each: (each.suspicion, -each.plan.events), reverse=True)
        skipped, jobs = {}, []
        for job, plan, _, (rules, _) in candidates:
            if not plan.parts or plan.events > self._left[rules > 0]:
                skipped[job.variant] = plan
                continue
            if (output := self._outputs.get(job.variant)) is not None:
                self.refusals.append(explain_skipped_reruns(RefusedWriteError(output)))
                continue
            self._left[rules > 0] -= plan.events
            key = digest_of([job.key, "cross-check", plan.parts, plan.blocks, str(plan.most_events), self._forced])
            plan = msgspec.structs.replace(plan, is_forced=self._forced)
            jobs.append(msgspec.structs.replace(job, key=key, cross_check=plan))
        rest = too_costly(sum_in_order(plan.events for plan in skipped.values()))
        found = {name: (rest if plan.events else plan).without_reruns() for name, plan in skipped.items()}
        for job, row in zip(jobs, self._run(jobs) if jobs else (), strict=True):
            if row.ok and row.cross_check is None:
                self.refusals.append(row.error)
                continue
            check = row.cross_check or CrossCheck(skipped=row.error)
            found[job.variant] = msgspec.structs.replace(check, repetition=job.repetition)
        often = {each.job.variant: each.restarts_often for each in candidates}
        return {name: msgspec.structs.replace(check, restarts_often=often[name]) for name, check in found.items()}

    def _plan(self, row: Row) -> _Candidate | None:
        job = next(job for job in self.jobs_of(row.repetition) if job.variant == row.variant)
        tuned = job.scenario.network.transport.rules is not None and not self._has_tuned_variant
        tuned = tuned and not has_short_timeouts(row.numbers, row.caveats)
        often = tuned and restarts_often(job.scenario, row.numbers)
        suspect = often or is_suspect(row.caveats)
        plan = plan_cross_check(job.scenario, row.numbers, self._allowed[suspect], suspect=suspect, tuned=tuned)
        if plan is None:
            return None
        return _Candidate(job, plan, often, _suspicion(job, row, often)) if suspect else _Candidate(job, plan, often)


def _suspicion(job: Job, row: Row, often: bool) -> tuple[int, float]:
    network = job.scenario.network
    rates_gbps = [shell.isl_rate_gbps or network.isl_rate_gbps for shell in job.scenario.shell]
    if has_hosts_on_stations(job.scenario):
        rates_gbps.append(network.gsl_rate_mbps.up / 1e3)
    block_bytes = row.numbers["network.bytes"] / row.numbers["consensus.proposed_blocks"]
    rules = often + sum(each.kind in NETWORK_KINDS for each in row.caveats)
    return rules, block_bytes / min(rates_gbps, default=math.inf)


def _for_all(check: CrossCheck, varied: Collection[str]) -> CrossCheck:
    """Keep a check's advice from changing a `varied` key, since that is the study's subject."""

    def shared(rerun: Rerun | None) -> Rerun | None:
        if rerun is None:
            return None
        varies_length = any(key.startswith("duration_") for key in varied)
        settings = [each for each in rerun.settings if not (varies_length and each.startswith("duration_"))]
        keys = (each.partition("=")[0] for each in settings)
        return msgspec.structs.replace(rerun, settings=settings, varied=next(filter(varied.__contains__, keys), None))

    reruns = {"full": shared(check.full), "one_antenna": shared(check.one_antenna), "tuned": shared(check.tuned)}
    changed = msgspec.structs.replace(check, **reruns)
    for name, rerun in reruns.items():
        if rerun and rerun.varied and rerun.varied.startswith("consensus.") and rerun.block.ratio < 1:
            # The gain is that of the longer Δ, which the study itself measures.
            why = "under the fuller model, a variant needs a longer Δ than its own"
            changed = msgspec.structs.replace(changed, skipped=why, **{name: None})
    return changed
