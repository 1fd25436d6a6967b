"""The answer of a sensitivity study: the effect of each change, their order, and the sentences about them."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

import msgspec

from quorbit.measure.lead_in import counted_s
from quorbit.report.number_format import counted
from quorbit.result.outcome import SPLIT, STOPPED, UNDECIDED, UNSAFE
from quorbit.study.design.factors import MOST_NAMED, PROTOCOL, join_words
from quorbit.study.design.names import as_line
from quorbit.study.findings import FAILED, Caveat, Change, Effect, Findings, Sensitivity, of_one_metric
from quorbit.study.metrics.ranking import UNSURE_FACTOR
from quorbit.study.metrics.units import format_ratio
from quorbit.study.runs.row import Row
from quorbit.study.verdict.answer import ONE_REPETITION, compare_other_keys, describe_mining_interval, mention_programs
from quorbit.study.verdict.comparison import Comparison
from quorbit.study.verdict.pairs import Pair, find_comparable, judge_pair
from quorbit.study.verdict.troubles import describe_outcomes
from quorbit.study.verdict.wording import Writer

LARGE: Final = UNSURE_FACTOR - 1
WIDE: Final = 0.25
"""An effect that is not large is unsure if its interval reaches further than this share."""
MOST_LISTED: Final = 3
"""The largest number of changes that a clause names. The table has them all."""
_ORDER: Final = ("stops", "other_verdict", "large", "unsure", "small", "same_verdict", "no_value", "refused")
_BLOCKS: Final = "consensus.committed_blocks"
_OPEN: Final = "there is no clear lead"
_NO_RANKING: Final = "there is no ranking"
_TIMEOUTS: Final = "Views time out, unlike as written; a larger consensus.delta_ms may help."
_LENGTHS: Final = "The runs differ in length, which this metric depends on; give it to quorbit sweep as --metric."


def add_sensitivity(findings: Findings, changes: Sequence[Change], rows: Sequence[Row]) -> Findings:
    """Return the findings of a study whose main factor are `changes`, with their effects as its answer."""
    comparison = Comparison.of(rows, findings.metric, findings.over, findings.design, findings.substitutes)
    analyst = _Analyst(comparison, changes)
    found = [analyst.analyse(grid) for grid in analyst.lay_out()]
    # Here it is an answer, and no mistake, that a change has no effect. Open comparisons are other ones.
    caveats = [each for each in findings.caveats if each.kind not in ("no_effect", "wide")]
    caveats += of_one_metric(analyst.find_caveats())
    described = [list(analyst.describe(each)) for each in found]
    caveats += of_one_metric(analyst.writer.find_wide_intervals())
    written = [group[0] for group in findings.design.groups()]
    # A stop under a change is that change's effect, and no trouble.
    troubles = describe_outcomes(comparison, [row for row in rows if row.variant in written or row.outcome == UNSAFE])
    others = compare_other_keys(comparison, written, "as written")
    effects = described[0] if len(found) == 1 else [some[0] for some in described]
    sentences = [*mention_programs(caveats), *troubles, *others.lines, *effects]
    scope = findings.scope or ONE_REPETITION
    answer = {"scope": scope, "sentences": sentences, "verdict": " ".join(sentences), "caveats": caveats}
    answer["contrasts"] = others.contrasts
    columns = {
        name: msgspec.structs.replace(each, **answer) if each.metric == findings.metric else each
        for name, each in findings.columns.items()
    }
    return msgspec.structs.replace(findings, **answer, columns=columns, changes=list(changes), sensitivity=found)


def describe_refusal(change: Change) -> str:
    return f"Cannot run with {change.name}: {change.refused}."


class _Analyst:
    def __init__(self, comparison: Comparison, changes: Sequence[Change]) -> None:
        self.comparison, self.design, self.writer = comparison, comparison.design, Writer(comparison)
        self.refused = [change for change in changes if change.refused]
        design, factors = self.design, self.design.factors
        self.compared = sorted(design.others, key=lambda at: (factors[at].numeric, factors[at].key != PROTOCOL))[:1]
        """The factor whose values are ranked under each change; none if there is only one scenario."""
        self.further = [index for index in design.others if index not in self.compared]
        self.written = {name: group[0] for group in design.groups() for name in group}
        as_written = {name: comparison.runs[name] for name in dict.fromkeys(self.written.values())}
        interval = describe_mining_interval(replace(comparison, runs=as_written))
        self.as_written = f"as written (at {interval})" if interval else "as written"
        self.pairs = {
            name: judge_pair(comparison, design.main, name, written)
            for name, written in self.written.items()
            if comparison.estimates[name].count and comparison.estimates[written].count
        }
        """Each variant against itself as written, if both have a value."""

    def lay_out(self) -> Iterator[list[list[str]]]:
        """Yield a grid of variants for each value of any further factors: a row per change, first as written."""
        design, grids = self.design, dict[str, list[list[str]]]()
        for group in design.groups():
            grids.setdefault(design.label(group[0], self.further), []).append(group)
        for groups in grids.values():
            first, *others = map(list, zip(*groups, strict=True))
            changed = (row for row in others if any(design.values[n] != design.values[self.written[n]] for n in row))
            yield [first, *changed]

    def analyse(self, grid: Sequence[list[str]]) -> Sensitivity:
        written, *effects = (self._judge_variants(row, grid) if self.compared else self._judge(*row) for row in grid)
        effects += [Effect(change.name, "refused", "cannot run") for change in self.refused]
        effects.sort(key=lambda each: (_ORDER.index(each.outcome), -self._size(each)))
        labels = [self.design.label(name, self.compared) for name in grid[0]]
        return Sensitivity(self.design.label(grid[0][0], self.further), labels, written, effects)

    def find_caveats(self) -> Iterator[Caveat]:
        runs = self.comparison.runs
        views = {name: sum(bool(row.numbers.get("consensus.view_changes")) for row in runs[name]) for name in runs}
        valued = (name for name in runs if self.comparison.estimates[name].count)
        if late := [name for name in valued if 2 * views[name] > len(runs[name]) and not views[self.written[name]]]:
            yield Caveat("timeouts", late, "views time out", _TIMEOUTS, comparable=True)
        lengths = {counted_s(row.numbers) for rows in runs.values() for row in rows if row.numbers}
        metric = self.comparison.metric
        if len(lengths) > 1 and not (metric.is_steady or metric.key.endswith(".predicted")):
            yield Caveat("model", [], "", _LENGTHS, marked=False)
        yield from (Caveat("refused", [], each.refused, describe_refusal(each)) for each in self.refused)

    # The effect of one change

    def _judge(self, name: str) -> Effect:
        change, ratio = self.design.level(name).text, self._ratio(name)
        if stop := self._describe_stop(name):
            return Effect(change, "stops", f"the chain {stop}", [name], [ratio])
        if name not in self.pairs:
            ran = any(row.numbers for row in self.comparison.runs[name])
            return Effect(change, "no_value" if ran else "refused", "–" if ran else "cannot run", [name], [ratio])
        size, low, high = map(format_ratio, ratio) if ratio else ["–"] * 3
        summary = size if low == high else f"{size} ({low} to {high})"
        pair, found = self.pairs[name], self.pairs[name].found
        if pair.is_large:
            return Effect(change, "large", summary, [name], [ratio])
        is_wide = pair.word.is_open and not (found.low >= 1 - WIDE and found.high <= 1 + WIDE)
        saw_too_little = found.has_few_events and (found.compared or ratio is None)
        return Effect(change, "unsure" if is_wide or saw_too_little else "small", summary, [name], [ratio])

    def _judge_variants(self, names: list[str], grid: Sequence[Sequence[str]]) -> Effect:
        change, ratios = self.design.level(names[0]).text, [self._ratio(name) for name in names]
        if stops := [f"{self._label(name)} {stop}" for name in names if (stop := self._describe_stop(name))]:
            return Effect(change, "stops", join_words(stops), names, ratios)
        # Among many changes, one would reverse a close ranking at random. Only this claim allows for their number.
        before, after = ({*self._name_leaders(each, self._compare_with_best(each))} for each in (grid[0], names))
        verdict, margin = self._find_verdict(names, len(grid) - 1 if before and after.isdisjoint(before) else 1)
        if verdict == self._find_verdict(grid[0])[0]:
            return Effect(change, "same_verdict", verdict + margin, names, ratios)
        is_unsure = verdict.startswith((_OPEN, _NO_RANKING))
        return Effect(change, "unsure" if is_unsure else "other_verdict", verdict + margin, names, ratios)

    def _compare_with_best(self, names: Sequence[str], claims: int = 1) -> list[Pair]:
        """Pair each variant with the best. If the best is not comparable, return none: the next would seem ahead."""
        comparison, comparable = self.comparison, find_comparable(self.comparison, names)
        means = {name: comparison.estimates[name].mean for name in names if comparison.estimates[name].count}
        best = (max if comparison.metric.more_is_better else min)(means, key=means.__getitem__, default="")
        apart = comparison.find_differences(comparable, claims)
        rivals = [name for name in comparable if name != best] if best in comparable else []
        return [judge_pair(comparison, self.compared[0], name, best, apart) for name in rivals]

    def _name_leaders(self, names: Sequence[str], pairs: Sequence[Pair]) -> list[str]:
        leaders = {pair.reference for pair in pairs} | {pair.variant for pair in pairs if not pair.is_decided}
        return [self._label(name) for name in names if name in leaders]

    def _find_verdict(self, names: Sequence[str], claims: int = 1) -> tuple[str, str]:
        """Say which of some variants is ahead. Returns the clause, and the margin of a tie to append to it."""
        pairs, metric = self._compare_with_best(names, claims), self.comparison.metric
        if not pairs:
            doubts = (each for each in self.comparison.caveats.found if each.is_doubt or each.kind == FAILED)
            why = next((each.summary for each in doubts if {*each.variants} & {*names}), "too few comparable runs")
            return f"{_NO_RANKING} ({why})", ""
        who, rivals = self._name_leaders(names, pairs), [pair for pair in pairs if not pair.is_decided]
        if not rivals:
            is_ahead = metric.has_direction and all(pair.word.is_clear for pair in pairs)
            return f"{who[0]} is {'ahead' if is_ahead else 'highest' if metric.more_is_better else 'lowest'}", ""
        self.writer.leave_open(rivals)
        margin = self.writer.format_margin(rivals)
        if all(pair.word.is_close for pair in rivals):
            return f"{join_words(who)} tie", f" (within {margin})" if any(pair.margin for pair in rivals) else ""
        names_or_count = join_words(who, "or") if len(who) <= MOST_NAMED else f"{len(who)} variants"
        return _OPEN, f" ({names_or_count}, within {margin})"

    def _describe_stop(self, name: str) -> str:
        """Say that a variant's chain stops, if it does so more often than as written. Otherwise return ""."""
        runs, written = self.comparison.runs, self.written[name]
        decided = ([row for row in runs[each] if row.outcome != UNDECIDED] for each in (name, written))
        idle, idle_before = (
            sum(row.outcome == STOPPED or row.numbers.get(_BLOCKS) == 0 for row in rows) for rows in decided
        )
        if idle > idle_before:
            verb = "stops" if any(row.numbers.get(_BLOCKS) for row in runs[name]) else "never starts"
            return verb if idle == len(runs[name]) else f"{verb} in {idle} of {len(runs[name])} runs"
        for kind, verb in ((SPLIT, "splits"), (UNDECIDED, "may have stopped")):
            count, before = (sum(row.outcome == kind for row in runs[each]) for each in (name, written))
            if count > before:
                return f"{verb} in {count} of {len(runs[name])} runs"
        stopped = [each.variants for each in self.comparison.caveats.found if each.kind == "stopped"]
        return "stops early" if any(name in names and written not in names for names in stopped) else ""

    def _ratio(self, name: str) -> tuple[float, float, float] | None:
        if name not in self.pairs or math.isnan((found := self.pairs[name].found).ratio):
            return None
        low, high = (found.low, found.high) if found.compared else (found.ratio, found.ratio)
        return round(found.ratio, 6), round(low, 6), round(high, 6)

    def _size(self, effect: Effect) -> float:
        """Return the largest factor by which a change moves a variant, or the new value if it is 0 as written."""
        sizes = (
            max(ratio[0], 1 / ratio[0] if ratio[0] else math.inf) if ratio else self.writer.estimates[name].mean
            for name, ratio in zip(effect.variants, effect.ratios, strict=True)
        )
        return max((size for size in sizes if not math.isnan(size)), default=0.0)

    def _label(self, name: str) -> str:
        return self.design.label(name, self.compared)

    # Sentences

    def describe(self, found: Sensitivity) -> Iterator[str]:
        by = {outcome: [each for each in found.effects if each.outcome == outcome] for outcome in _ORDER}
        tried = len(found.effects) - len(by["refused"])
        describe = self._describe_verdicts if self.compared else self._describe_effects
        for clause in describe(found.as_written, by, tried):
            yield as_line(self.design, clause, found.as_written.variants, without=self.design.main)
        for outcome, words in (("no_value", f"has no {self.writer.noun}"), ("refused", "cannot run")):
            if by[outcome] and tried > len(by["no_value"]):
                yield f"It {words} with {_join_changes(by[outcome])}."

    def _describe_effects(self, written: Effect, by: Mapping[str, Sequence[Effect]], tried: int) -> Iterator[str]:
        writer, (name,) = self.writer, written.variants
        if name not in self.pairs:
            others = [each for each in by["no_value"] if writer.estimates[each.variants[0]].count]
            yield f"as written, no run has a value of {writer.noun}" + (
                f"; there is one with {_join_changes(others)}" if others else ""
            )
            return
        clauses = [f"{writer.subject} is {writer.value(name)} {self.as_written}", *_group_by_summary(by["stops"])]
        large = [f"{each.change} ({self._describe_size(each)})" for each in by["large"]]
        small, unsure = ([self.pairs[each.variants[0]] for each in by[outcome]] for outcome in ("small", "unsure"))
        small = [pair for pair in small if pair.found.compared]
        valued = len(large) + len(by["unsure"]) + len(by["small"])
        among = counted(valued, "other change" if by["stops"] else "change")
        moving = f"{len(large) or 'none'} of {among} {'move' if large[1:] else 'moves'} it"
        clearly = " clearly" if by["unsure"] or any(each.margin > LARGE for each in small) else ""
        listed = f"{', most of all' if large[MOST_LISTED:] else ':'} {join_words(large[:MOST_LISTED])}" if large else ""
        yield f"{'; '.join(clauses)}; {moving}{clearly} by more than {100 * LARGE:.0f} %{listed}"
        if unsure:
            writer.leave_open(unsure)
            changes, margin = _join_changes(by["unsure"]), writer.format_margin(unsure)
            yield f"the repetitions are too few to tell the effect of {changes}, which may reach {margin}"
        if any(pair.margin or not pair.by_difference for pair in small):
            other = "the other" if len(small) < tried else "all"
            who = f"{other} {len(small)} move" if small[1:] else f"{by['small'][0].change} moves"
            yield f"{who} it by at most {writer.format_margin(small)}"

    def _describe_size(self, effect: Effect) -> str:
        (ratio,), value = effect.ratios, self.writer.format_means(effect.variants) + self.writer.unit.suffix
        return value if ratio is None else f"{value}, {format_ratio(ratio[0])} times"

    def _describe_verdicts(self, written: Effect, by: Mapping[str, Sequence[Effect]], tried: int) -> Iterator[str]:
        same = len(by["same_verdict"])
        under = f"all {tried}" if same == tried > 1 else f"{same or 'none'} of {tried}"
        yield f"as written and under {under} changes, {self._find_verdict(written.variants)[0]}"
        yield from _group_by_summary([*by["stops"], *by["other_verdict"], *by["unsure"]])
        effects = (each for outcome in ("other_verdict", "unsure", "same_verdict") for each in by[outcome])
        clear = (each for each in effects if any(self._judge(name).outcome == "large" for name in each.variants))
        large = sorted((each for each in clear if any(each.ratios)), key=self._size, reverse=True)[:MOST_LISTED]
        if named := [f"{each.change} (a factor of up to {format_ratio(self._size(each))})" for each in large]:
            yield f"{self.writer.subject} changes most with {join_words(named)}"


def _group_by_summary(effects: Sequence[Effect]) -> Iterator[str]:
    """Yield a clause for each summary, without the margin that the table has."""
    alike: dict[str, list[Effect]] = {}
    for each in effects:
        alike.setdefault(each.summary.partition(" (")[0], []).append(each)
    return (f"with {_join_changes(some)}, {summary}" for summary, some in alike.items())


def _join_changes(effects: Sequence[Effect]) -> str:
    names = [each.change for each in effects]
    return join_words(names if len(names) <= MOST_LISTED else [*names[:2], f"{len(names) - 2} other changes"], "or")
