"""Cross-checks each variant of a study once, and says what that does to the comparison."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping, Sequence

import msgspec

from quorbit.consensus.float_sums import sum_in_order
from quorbit.diagnosis.caveats import RunCaveat
from quorbit.diagnosis.cross_check import (
    MOST_LOSSES,
    NOTABLE_RATIO,
    CrossCheck,
    Rerun,
    ScaledLoss,
    ScaledTime,
    format_factor,
)
from quorbit.escaping import command_line
from quorbit.measure.stale_shares import MOST_STALE
from quorbit.report.number_format import counted
from quorbit.result.outcome import HEALTHY, UNEVEN
from quorbit.study.design.factors import join_words
from quorbit.study.runs.row import Job, Row
from quorbit.study.runs.run_key import digest_of
from quorbit.study.verdict.comparison import Comparison
from quorbit.virtual.reruns.cross_check_plan import TOO_COSTLY, allowed_events, plan_cross_check, spent_events

CrossChecks = Mapping[str, CrossCheck]
"""The cross-check of each variant that has one."""


def check_variants(
    jobs: Sequence[Job], rows: Sequence[Row], run: Callable[[Sequence[Job]], Sequence[Row]], *, forced: bool
) -> dict[str, CrossCheck]:
    """Cross-check the `jobs` of the first repetition, cheapest first. `rows` are all runs, and `run` executes jobs."""
    spent = sum_in_order(spent_events(row.numbers.get("engine.deliveries", 0), batched=row.batched) for row in rows)
    allowed = left = math.inf if forced else allowed_events(spent)
    sound = {row.key: row.numbers for row in rows if row.ok and row.outcome in (HEALTHY, UNEVEN)}
    plans = [
        (job, plan)
        for job in jobs
        if (plan := plan_cross_check(job.scenario, sound.get(job.key, {}), allowed, tuned=False))
    ]
    found, checks = {}, []
    for job, plan in sorted(plans, key=lambda each: each[1].events):
        left -= plan.events
        if not plan.parts or left < 0:
            found[job.variant] = CrossCheck(skipped=plan.skipped or TOO_COSTLY)
        else:
            key = digest_of([job.key, "cross-check", plan.parts, plan.blocks, str(plan.most_events)])
            checks.append(msgspec.structs.replace(job, key=key, cross_check=plan))
    for row in run(checks) if checks else ():
        found[row.variant] = row.cross_check or CrossCheck(skipped=row.error)
    return {job.variant: _for_all(found[job.variant], jobs) for job in jobs if job.variant in found}


def _for_all(check: CrossCheck, jobs: Sequence[Job]) -> CrossCheck:
    """Keep a check's settings from changing a time in which the variants differ, since that is the study's subject."""
    timeouts = {(job.scenario.consensus.delta_ms, job.scenario.consensus.timeout_ms) for job in jobs}
    has_one_duration = len({job.scenario.duration_s for job in jobs}) == 1

    def shared(rerun: Rerun | None) -> Rerun | None:
        if rerun is None or (len(timeouts) > 1 and any(each.startswith("consensus.") for each in rerun.settings)):
            return None
        settings = [each for each in rerun.settings if has_one_duration or not each.startswith("duration_s=")]
        return msgspec.structs.replace(rerun, settings=settings)

    changed = msgspec.structs.replace(check, full=shared(check.full), one_antenna=shared(check.one_antenna))
    if (changed.full is None, changed.one_antenna is None) == (check.full is None, check.one_antenna is None):
        return changed
    return msgspec.structs.replace(changed, skipped="under the fuller model, a variant needs a longer Δ than its own")


def with_measured_caveats(rows: Sequence[Row], checks: CrossChecks) -> list[Row]:
    """Replace the guessed caveats of all runs by those that their variants' cross-checks have measured."""
    measured = _shared_caveats(checks)

    def measure(row: Row) -> Row:
        check = checks[row.variant]
        caveats, warnings = check.without_guesses(row.caveats, row.warnings)
        caveats = [*caveats, *(measured[rerun.name] for rerun in check.notable)]
        return msgspec.structs.replace(row, caveats=caveats, warnings=warnings)

    return [measure(row) if row.variant in checks else row for row in rows]


def _shared_caveats(checks: CrossChecks) -> dict[str, RunCaveat]:
    """Return one caveat for each fuller model, with an option that suits all variants."""
    groups: dict[str, list[tuple[Rerun, RunCaveat]]] = {}
    for check in checks.values():
        for rerun, caveat in zip(check.notable, check.caveats(), strict=True):
            groups.setdefault(rerun.name, []).append((rerun, caveat))
    found = {}
    for name, group in groups.items():
        reruns = [rerun for rerun, _ in group]
        changes = ", and ".join(_describe_changes(reruns))
        summary = f"in a few blocks of the first repetition with {name}, {changes}"
        if unchecked := sum(_lacks(check, name) for check in checks.values()):
            summary += f" ({counted(unchecked, 'variant')} not checked)"
        option = command_line("--set", *_longest_settings(reruns))
        found[name] = RunCaveat(
            kind=group[0][1].kind, summary=summary, detail="", remedy=f"for whole runs, add {option}"
        )
    return found


def _describe_changes(reruns: Sequence[Rerun]) -> Iterator[str]:
    """Yield a clause for each kind of figure that moves. A table's losses say more than the mean delay behind them."""
    delayed = [each for each in reruns if each.moves_median or not each.moved_losses]
    if not all(rerun.moves_median for rerun in delayed):
        yield f"mean delays, which forks depend on, {_change_by([_delay_ratio(each) for each in delayed])}"
    elif delayed:
        yield f"times {_change_by([each.ratio for rerun in delayed for each in rerun.times if each.moves])}"
    if losses := [each for rerun in reruns for each in rerun.moved_losses]:
        ratios = [each.ratio for each in losses if each.in_range]
        changes = [_change_by(ratios)] if ratios else []
        if len(ratios) < len(losses):
            changes.append(f"exceed {100 * MOST_STALE:g} %")
        yield f"{_losses_of(losses)} {', or '.join(changes)}"


def _change_by(ratios: Sequence[float]) -> str:
    factor = " to ".join(dict.fromkeys(map(format_factor, (min(ratios), max(ratios)))))
    return f"change by a factor of {factor}"


def _losses_of(losses: Sequence[ScaledLoss]) -> str:
    """Name the tables, because the footnote also stands under the figures of the others."""
    tables = list(dict.fromkeys(f'"{each.table}"' for each in losses))
    if others := tables[MOST_LOSSES:]:
        tables = [*tables[:MOST_LOSSES], counted(len(others), "other table")]
    return f"the losses of {join_words(tables)}"


def _delay_ratio(rerun: Rerun) -> float:
    return rerun.mean_delay_ratio or rerun.block.ratio


def _lacks(check: CrossCheck, name: str) -> bool:
    """Return True if the rerun `name` was left out, so that a variant without a footnote may be affected too."""
    return check.skipped is not None and all(
        each is None or each.name != name for each in (check.full, check.one_antenna)
    )


def _longest_settings(reruns: Sequence[Rerun]) -> list[str]:
    """Join the settings of reruns. They differ only in times, of which the longest is enough for all."""
    values: dict[str, set[str]] = {}
    for key, _, value in (setting.partition("=") for rerun in reruns for setting in rerun.settings):
        values.setdefault(key, set()).add(value)
    return [f"{key}={max(each, key=float) if len(each) > 1 else each.pop()}" for key, each in values.items()]


def describe_new_leaders(comparison: Comparison, checks: CrossChecks) -> Iterator[str]:
    """Yield a sentence for each fuller model under which another variant may be ahead of the study's leader."""
    for reruns in (
        {name: check.full for name, check in checks.items() if check.full},
        {name: check.one_antenna for name, check in checks.items() if check.one_antenna},
    ):
        if changes := list(_find_new_leaders(comparison, reruns)):
            factor, new, old = max(changes)
            label = comparison.design.label
            yield (
                f"But with {reruns[new].name}, {label(new)} may be ahead: in a few blocks of the first repetition,"
                f" {label(old)} then takes {format_factor(factor)} times as long."
            )


def _find_new_leaders(comparison: Comparison, reruns: Mapping[str, Rerun]) -> Iterator[tuple[float, str, str]]:
    """Yield (factor, new leader, old leader) for each group of variants whose leader falls behind."""
    design, estimates = comparison.design, comparison.estimates
    times = {name: each for name, rerun in reruns.items() for each in rerun.times if _scales_with(comparison, each)}
    for group in (group for factor in range(len(design.factors)) for group in design.groups(factor)):
        means = {name: estimates[name].mean for name in group if estimates[name].count}
        means = {name: mean for name, mean in means.items() if name not in comparison.caveats.unranked}
        old = min(means, key=means.__getitem__, default="")
        if old not in times:
            continue
        # Variants that lack different things are a study of the network model itself.
        alike = [name for name in means if name in times and reruns[name].name == reruns[old].name]
        if comparison.metric.counts_forks:
            # Counts of forks are too noisy to be scaled, so times are compared, where they explain the lead.
            means = {name: times[name].estimate_ms / times[name].ratio for name in alike}
            alike = [name for name in alike if means[name] >= means[old]]
        scaled = {name: means[name] * times[name].ratio for name in alike}
        new = min(scaled, key=scaled.__getitem__)
        # The first repetition's ratio need not hold for the others, so the reruns themselves must show the lead too.
        seen = times[old].estimate_ms / times[new].estimate_ms
        if scaled[old] > NOTABLE_RATIO * scaled[new] > 0 and seen > NOTABLE_RATIO:
            yield seen, new, old


def _scales_with(comparison: Comparison, time: ScaledTime) -> bool:
    """Return True if the study's metric is the time that a rerun has compared, or grows in proportion to it."""
    metric = comparison.metric
    is_time = metric.label.unit == "ms" and not metric.is_own
    if time.metric.startswith("propagation."):
        return metric.counts_forks or (metric.key.startswith("propagation.") and is_time)
    _, name, _ = time.metric.split(".")
    return is_time and name in metric.key.split(".")
