"""Says in one note what a study's network leaves out, and what its cross-checks do to the comparison."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import chain
from typing import Final

import msgspec

from quorbit.diagnosis.caveats import NETWORK_KINDS, OVER_ITS_RATE, RunCaveat, as_notes
from quorbit.diagnosis.cross_check import (
    MOST_LOSSES,
    NOTABLE_RATIO,
    SLOW_START,
    CrossCheck,
    Rerun,
    ScaledLoss,
    ScaledTime,
    format_factor,
)
from quorbit.escaping import command_line
from quorbit.measure.stale_shares import MOST_STALE
from quorbit.report.number_format import counted
from quorbit.study.design.factors import Design, join_words
from quorbit.study.design.names import as_line, name_condition, name_values
from quorbit.study.runs.checked_runs import CrossChecks, is_sound
from quorbit.study.runs.row import Row
from quorbit.study.verdict import templates
from quorbit.study.verdict.comparison import Comparison
from quorbit.study.verdict.pairs import find_soundest

Doubts = Mapping[str, Sequence[RunCaveat]]
"""By variant, the caveats on a missing transport or missing queues that no check has settled."""
LEADING_FACTOR: Final = 2.0
"""A larger measured factor gets a line in the verdict."""


def with_network_notes(
    rows: Sequence[Row], checks: CrossChecks, design: Design, *, may_count: bool = True
) -> list[Row]:
    """Give all caveats of one problem with the network the same text, measured where the `checks` have measured it.

    The caveats keep their kinds. They leave the runs' warnings, since the study's note says it all. Only with
    `may_count` can that advise `duration_blocks`.
    """
    guesses = [_untested_caveats(row, checks.get(row.variant)) for row in rows]
    doubts: dict[str, list[RunCaveat]] = {}
    for row, caveats in zip(rows, guesses, strict=True):
        for caveat in (each for each in caveats if each.kind in NETWORK_KINDS):
            doubts.setdefault(row.variant, []).append(caveat)
    measured, guessed = _measured_notes(checks, doubts, design, may_count), _guessed_notes(checks, doubts)
    absorbing = next((note for note in measured.values() if note.kind in NETWORK_KINDS), None)
    slow_start = _slow_start_notes(checks, design)

    def noted(caveat: RunCaveat) -> RunCaveat:
        if caveat.kind not in NETWORK_KINDS:
            return caveat
        return msgspec.structs.replace(absorbing or guessed[caveat.remedy], kind=caveat.kind, detail="")

    def revise(row: Row, kept: Sequence[RunCaveat]) -> Row:
        notable = checks[row.variant].notable if row.variant in checks else []
        if slow_start:  # its option rules out the stall's effect too
            kept = [each for each in kept if each.kind != "warm_connections"]
        caveats = [*(measured[rerun.name] for rerun in notable), *slow_start.get(row.variant, ()), *map(noted, kept)]
        gone = {each.warning for each in (*row.caveats, *as_notes(row.caveats)) if each not in caveats}
        warnings = [each for each in row.warnings if each not in gone]
        return msgspec.structs.replace(row, caveats=caveats, warnings=warnings)

    return list(map(revise, rows, guesses, strict=True))


def _untested_caveats(row: Row, check: CrossCheck | None) -> list[RunCaveat]:
    """Return the caveats of a run that its variant's check leaves standing. That covers only runs that went on."""
    return [each for each in row.caveats if check is None or not is_sound(row) or not check.replaces(each)]


def _guessed_notes(checks: CrossChecks, doubts: Doubts) -> dict[str, RunCaveat]:
    """Return a note for each remedy of the `doubts`, with the reason why no check has settled it."""
    open_checks = (checks[name] for name in doubts if name in checks)
    check = max(open_checks, key=lambda each: (each.too_costly, each.full is None, bool(each.untested)), default=None)
    notes = as_notes(chain.from_iterable(doubts.values()))
    if check is None:
        return {note.remedy: note for note in notes}
    return {note.remedy: check.with_outcome(note) for note in notes}


def _measured_notes(checks: CrossChecks, doubts: Doubts, design: Design, may_count: bool) -> dict[str, RunCaveat]:
    """Return a note for each fuller model that has moved a figure, with an option that suits all variants."""
    groups: dict[tuple[str, str], dict[str, Rerun]] = {}
    for variant, check in checks.items():
        for rerun, caveat in zip(check.notable, check.caveats(), strict=True):
            groups.setdefault((rerun.name, caveat.kind), {})[variant] = rerun
    found = {}
    for (name, kind), moved in groups.items():
        reruns, own = list(moved.values()), doubts if kind in NETWORK_KINDS else {}
        lacking = [variant for variant, check in checks.items() if _lacks(check, name)]
        others = {*lacking, *own} - moved.keys()
        where = f" ({name_condition(design, moved)})" if design.variants.keys() - {*moved, *others} else ""
        clauses = [f"in a few blocks of one repetition with {name}, {', and '.join(_describe_changes(reruns))}{where}"]
        if any(each.summary == OVER_ITS_RATE for some in own.values() for each in some):
            clauses.append(f"without queues, {OVER_ITS_RATE}")
        if others:
            option = " (see --cross-check)" * any(checks[variant].too_costly for variant in lacking)
            clauses.append(f"not fully checked {name_condition(design, others)}{option}")
        remedy = _advise_whole_runs(reruns, design, may_count)
        found[name] = RunCaveat(kind=kind, summary="; ".join(clauses), detail="", remedy=remedy)
    return found


def _slow_start_notes(checks: CrossChecks, design: Design) -> dict[str, list[RunCaveat]]:
    """Return the one note on slow start after idle, for each variant that has it."""
    noted = [variant for variant, check in checks.items() if check.slow_start]
    moved = {}
    for variant in noted:
        if rerun := checks[variant].without_slow_start:
            moved[variant] = rerun
    note = SLOW_START
    if moved:
        changes = ", and ".join(_describe_changes(list(moved.values())))
        where = f" ({name_condition(design, moved)})" if len(moved) < len(noted) else ""
        summary = f"{note.summary}: in a few blocks without it, {changes}{where}"
        note = msgspec.structs.replace(note, summary=summary)
    return {variant: [note] for variant in noted}


def _describe_changes(reruns: Sequence[Rerun]) -> Iterator[str]:
    """Yield a clause for each kind of figure that moves. A host group's losses say more than their mean delay."""
    delayed = [each for each in reruns if each.moves_median or not each.moved_losses]
    if not all(rerun.moves_median for rerun in delayed):
        ratios = [each.mean_delay_ratio or each.block.ratio for each in delayed]
        yield f"mean delays, which forks depend on, {_change_by(ratios)}"
    elif delayed:
        slows_blocks = any(rerun.block.moves for rerun in delayed)
        times = "latencies" if slows_blocks else "the clients' waits, but not the blocks' times,"
        scaled = chain.from_iterable(rerun.times for rerun in delayed)
        ratios = [each.ratio for each in scaled if each.moves]
        yield f"{times} {_change_by(ratios)}"
    if losses := [each for rerun in reruns for each in rerun.moved_losses]:
        ratios = [each.ratio for each in losses if each.in_range]
        changes = [_change_by(ratios)] if ratios else []
        if len(ratios) < len(losses):
            changes.append(f"exceed {100 * MOST_STALE:g} %")
        yield f"{_losses_of(losses)} {', or '.join(changes)}"


def _change_by(ratios: Sequence[float]) -> str:
    factor = " to ".join(dict.fromkeys(map(format_factor, (min(ratios), max(ratios)))))
    return f"are {factor} times as high"


def _losses_of(losses: Sequence[ScaledLoss]) -> str:
    """Name the host groups, because the footnote also stands under the figures of the others."""
    tables = list(dict.fromkeys(f'"{each.table}"' for each in losses))
    if others := tables[MOST_LOSSES:]:
        tables = [*tables[:MOST_LOSSES], counted(len(others), "other host group")]
    return f"the losses of {join_words(tables)}"


def _lacks(check: CrossCheck, name: str) -> bool:
    """Return True if the rerun `name` was left out, so that a variant without a footnote may be affected too."""
    return check.skipped is not None and all(
        each is None or each.name != name for each in (check.full, check.one_antenna)
    )


def _advise_whole_runs(reruns: Sequence[Rerun], design: Design, may_count: bool) -> str:
    """Join the settings of reruns. They differ only in times, of which the longest is enough for all."""
    values: dict[str, set[str]] = {}
    for key, _, value in (setting.partition("=") for rerun in reruns for setting in rerun.settings):
        if may_count or key != "duration_blocks":
            values.setdefault(key, set()).add(value)
    varied_keys = set(chain.from_iterable(design.values.values()))
    varied = [key for key in values if key in varied_keys]
    varied += [rerun.varied for rerun in reruns if rerun.varied]
    if varied:
        return f"no option suits all variants, because the study varies {varied[0]}"
    settings = []
    for key, texts in values.items():
        longest = max(texts, key=float) if len(texts) > 1 else texts.pop()
        settings.append(f"{key}={longest}")
    return f"for whole runs, add {command_line('--set', *settings)}"


def describe_large_factor(checks: CrossChecks) -> list[str]:
    """Return a line if a fuller model has moved a figure by more than `LEADING_FACTOR`. A footnote has the details."""
    moved = [(rerun.factor, rerun.name) for check in checks.values() for rerun in check.notable]
    factor, model = max(moved, default=(1.0, ""))
    return [templates.FAR_OFF.format(model=model, factor=format_factor(factor))] if factor > LEADING_FACTOR else []


def describe_new_leaders(comparison: Comparison, checks: CrossChecks) -> Iterator[str]:
    """Yield a sentence for each fuller model under which another variant may be ahead of the study's leader."""
    full = {name: check.full for name, check in checks.items() if check.full}
    one_antenna = {name: check.one_antenna for name, check in checks.items() if check.one_antenna}
    for reruns in (full, one_antenna):
        if changes := list(_find_new_leaders(comparison, reruns)):
            ratio, key, new, old = max(changes)
            design = comparison.design
            a, b = (name_values(design.factors[key], [design.variants[name][key]]) for name in (new, old))
            clause = templates.NEW_LEADER.format(a=a, b=b, model=reruns[new].name, factor=format_factor(ratio))
            yield as_line(design, clause, [new], without=key)


def _find_new_leaders(comparison: Comparison, reruns: Mapping[str, Rerun]) -> Iterator[tuple[float, int, str, str]]:
    """Yield (ratio, key, new leader, old leader) for each group of named values whose leader falls behind."""
    design, estimates = comparison.design, comparison.estimates
    times = {}
    for name, rerun in reruns.items():
        for time in rerun.times:
            if _scales_with(comparison, time):
                times[name] = time
    keys = (key for key, factor in enumerate(design.factors) if not factor.numeric)
    groups = [(key, group) for key in keys for group in design.groups(key)]
    for key, group in groups:
        means = {name: estimates[name].mean for name in find_soundest(comparison, comparison.with_values(group))}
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
        # One repetition's ratio need not hold for the others, so the reruns themselves must show the lead too.
        seen = times[old].estimate_ms / times[new].estimate_ms
        if scaled[old] > NOTABLE_RATIO * scaled[new] > 0 and seen > NOTABLE_RATIO:
            yield seen, key, new, old


def _scales_with(comparison: Comparison, time: ScaledTime) -> bool:
    """Return True if the study's metric is the time that a rerun has compared, or grows in proportion to it."""
    metric = comparison.metric
    is_time = metric.label.unit == "ms" and not metric.is_own
    if time.metric.startswith("propagation."):
        return metric.counts_forks or (metric.key.startswith("propagation.") and is_time)
    _, name, _ = time.metric.split(".")
    return is_time and name in metric.key.split(".")
