"""The answer of a sensitivity study: the effect of each change, their order, and the sentences about them."""

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from copy import replace
from typing import Any, Final, NamedTuple

from quorbit.measure.lead_in import counted_s
from quorbit.report.number_format import counted
from quorbit.result.outcome import FINISHED, SPLIT, STOPPED, UNDECIDED, UNSAFE
from quorbit.study.design.factors import MOST_NAMED, PROTOCOL, join_words
from quorbit.study.design.names import as_line
from quorbit.study.findings import (
    FAILED,
    Caveat,
    Change,
    Effect,
    EffectOutcome,
    Findings,
    Ratio,
    Sensitivity,
    of_one_metric,
)
from quorbit.study.metrics.ranking import UNSURE_FACTOR
from quorbit.study.metrics.units import format_ratio
from quorbit.study.runs.row import Row
from quorbit.study.verdict.answer import ONE_REPETITION, compare_other_keys, describe_mining_interval, mention_programs
from quorbit.study.verdict.comparison import Comparison
from quorbit.study.verdict.paces import EMPTY_BLOCKS
from quorbit.study.verdict.pairs import Pair, holds, judge_pair
from quorbit.study.verdict.templates import ENDLESS
from quorbit.study.verdict.troubles import describe_outcomes
from quorbit.study.verdict.wording import Writer

LARGE: Final = UNSURE_FACTOR - 1
WIDE: Final = 0.25
"""An effect that is not large is unsure if its interval reaches further than this share."""
MOST_LISTED: Final = 3
"""The largest number of changes that a clause names. The table has them all."""
_ORDER: Final = ("stops", "other_verdict", "large", "unsure", "small", "same_verdict", "no_value", "partial", "refused")
_BLOCKS: Final = "consensus.committed_blocks"
_TIMEOUTS: Final = "Views time out, unlike as written; a larger consensus.delta_ms may help."
_LENGTHS: Final = "The runs differ in length, which this metric depends on; give it to quorbit sweep as --metric."
ByOutcome = Mapping[str, Sequence[Effect]]


def add_sensitivity(findings: Findings, changes: Sequence[Change], rows: Sequence[Row]) -> Findings:
    """Return the findings of a study whose main factor are `changes`, with their effects as its answer."""
    comparison = Comparison.of(rows, findings.metric, findings.over, findings.design, findings.substitutes)
    analyst = _Analyst(comparison, changes)
    found = [analyst.analyse(grid) for grid in analyst.lay_out()]
    # Here it is an answer, and no mistake, that a change has no effect. Open comparisons are other ones.
    caveats = [each for each in findings.caveats if each.kind not in ("no_effect", "wide")]
    caveats = list(_without_variants(caveats, analyst.skipped))
    caveats += of_one_metric(analyst.find_caveats())
    described = [list(analyst.describe(each)) for each in found]
    caveats += of_one_metric(analyst.writer.find_wide_intervals())
    written = [group[0] for group in findings.design.groups()]
    # A stop under a change is that change's effect, and no trouble.
    troubled = [row for row in rows if row.variant in written or row.outcome == UNSAFE]
    troubles = describe_outcomes(comparison, troubled)
    others = compare_other_keys(comparison, written, "as written")
    effects = described[0]
    if len(found) > 1:
        effects = [some[0] for some in described]
    empty = [each.text for each in caveats if each.kind == EMPTY_BLOCKS]
    sentences = [*mention_programs(caveats), *troubles, *others.lines, *effects, *empty]
    scope = findings.scope or ONE_REPETITION
    answer: dict[str, Any] = {
        "scope": scope,
        "sentences": sentences,
        "verdict": " ".join(sentences),
        "caveats": caveats,
        "contrasts": others.contrasts,
    }
    columns = dict(findings.columns)
    for name, column in findings.columns.items():
        if column.metric == findings.metric:
            columns[name] = replace(column, **answer)
    return replace(findings, **answer, columns=columns, changes=list(changes), sensitivity=found)


def _without_variants(caveats: Sequence[Caveat], skipped: Collection[str]) -> Iterator[Caveat]:
    """Take the variants that were never to run out of the caveats, because their lack of values is no failure."""
    for caveat in caveats:
        names = [name for name in caveat.variants if name not in skipped]
        if names or not caveat.variants:
            yield replace(caveat, variants=names)


def describe_refusal(change: Change) -> str:
    return f"Cannot run with {change.name}: {change.refused}."


class _Verdict(NamedTuple):
    """Which of the compared variants is ahead."""

    clause: str
    margin: str = ""
    is_open: bool = False


def _effect(
    change: str, outcome: EffectOutcome, clause: str, names: list[str], ratios: list[Ratio | None], margin: str = ""
) -> Effect:
    summary = f"{clause} {margin}" if margin else clause
    return Effect(change, outcome, summary, names, ratios, margin)


class _Analyst:
    def __init__(self, comparison: Comparison, changes: Sequence[Change]) -> None:
        self.comparison, self.design, self.writer = comparison, comparison.design, Writer(comparison)
        self.refused = [change for change in changes if change.refused]
        self.skipped = {*change.skipped for change in changes}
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
            yield [first, *filter(self._changes_some, others)]

    def _changes_some(self, names: Sequence[str]) -> bool:
        values = self.design.values
        return any(values[name] != values[self.written[name]] for name in names)

    def analyse(self, grid: Sequence[list[str]]) -> Sensitivity:
        if self.compared:
            written, *effects = (self._judge_variants(row, grid) for row in grid)
        else:
            written, *effects = (self._judge(name) for (name,) in grid)
        effects += [Effect(change.name, "refused", "cannot run") for change in self.refused]
        effects.sort(key=lambda each: (_ORDER.index(each.outcome), -self._size(each)))
        labels = [self._label(name) for name in grid[0]]
        return Sensitivity(self.design.label(grid[0][0], self.further), labels, written, effects)

    def find_caveats(self) -> Iterator[Caveat]:
        runs = self.comparison.runs
        if late := [name for name in runs if self._times_out(name)]:
            yield Caveat("timeouts", late, "views time out", _TIMEOUTS, comparable=True)
        lengths = {counted_s(row.numbers) for row in self.comparison.rows if row.numbers}
        metric = self.comparison.metric
        have_finished = any(row.outcome == FINISHED for row in self.comparison.rows)  # nobody chose their lengths
        if len(lengths) > 1 and not (metric.is_steady or metric.key.endswith(".predicted") or have_finished):
            yield Caveat("model", [], "", _LENGTHS, marked=False)
        yield from (Caveat("refused", [], each.refused, describe_refusal(each)) for each in self.refused)

    def _times_out(self, name: str) -> bool:
        """Return True if a variant has a value, and views time out in most of its runs, but in none as written."""
        runs = self.comparison.runs
        now = sum(map(_has_view_changes, runs[name]))
        before = sum(map(_has_view_changes, runs[self.written[name]]))
        return self.comparison.estimates[name].count > 0 and 2 * now > len(runs[name]) and not before

    # The effect of one change

    def _judge(self, name: str) -> Effect:
        change, ratio = self.design.level(name).text, self._ratio(name)
        if stop := self._describe_stop(name):
            return Effect(change, "stops", f"the chain {stop}", [name], [ratio])
        if not any(row.numbers for row in self.comparison.runs[name]):
            return Effect(change, "refused", "cannot run", [name], [ratio])
        if name not in self.pairs:
            return Effect(change, "no_value", "–", [name], [ratio])
        size, margin = _format_with_interval(ratio)
        return _effect(change, self._classify(name), size, [name], [ratio], margin)

    def _classify(self, name: str) -> EffectOutcome:
        """Say how much a change moves a variant that has a value, as it has as written."""
        pair = self.pairs[name]
        found = pair.found
        may_be_small = found.compared and found.low <= 1 + LARGE and found.high >= 1 - LARGE
        if pair.is_large and not may_be_small:
            return "large"
        is_narrow = found.low >= 1 - WIDE and found.high <= 1 + WIDE
        is_wide = (pair.word.is_open or pair.is_large) and not is_narrow
        saw_too_little = found.has_few_events and (found.compared or self._ratio(name) is None)
        return "unsure" if is_wide or saw_too_little else "small"

    def _judge_variants(self, names: list[str], grid: Sequence[Sequence[str]]) -> Effect:
        change = self.design.level(names[0]).text
        ratios = [self._ratio(name) for name in names]
        if skipped := [self._label(name) for name in names if name in self.skipped]:
            return Effect(change, "partial", f"does not apply to {join_words(skipped)}", names, ratios)
        stops = []
        for name in names:
            if stop := self._describe_stop(name):
                stops.append(f"{self._label(name)} {stop}")
        if stops:
            return Effect(change, "stops", join_words(stops), names, ratios)
        # Among many changes, one would decide a close ranking at random. So a new lead allows for their number.
        before = set(self._name_leaders(grid[0], self._compare_with_best(grid[0])))
        after = set(self._name_leaders(names, self._compare_with_best(names)))
        is_new_lead = not before or not after >= before
        verdict = self._find_verdict(names, len(grid) - 1 if is_new_lead else 1)
        outcome: EffectOutcome = "unsure" if verdict.is_open else "other_verdict"
        if verdict.clause == self._find_verdict(grid[0]).clause:
            outcome = "same_verdict"
        return _effect(change, outcome, verdict.clause, names, ratios, verdict.margin)

    def _compare_with_best(self, names: Sequence[str], claims: int = 1) -> list[Pair]:
        """Pair each variant with the best. If a bias favours the best, return none: the next would seem ahead."""
        comparison = self.comparison
        valued = comparison.best_first(comparison.with_values(names))
        if not valued or any(comparison.biases.favours(valued[0], other) for other in valued):
            return []
        best, *rivals = valued
        apart = comparison.find_differences(valued, claims)
        pairs = [judge_pair(comparison, self.compared[0], name, best, apart) for name in rivals]
        return [pair for pair in pairs if holds(comparison, pair)]

    def _name_leaders(self, names: Sequence[str], pairs: Sequence[Pair]) -> list[str]:
        leaders = {pair.reference for pair in pairs}
        leaders |= {pair.variant for pair in pairs if not pair.is_decided}
        return [self._label(name) for name in names if name in leaders]

    def _find_verdict(self, names: Sequence[str], claims: int = 1) -> _Verdict:
        pairs, metric = self._compare_with_best(names, claims), self.comparison.metric
        if not pairs:
            return _Verdict("there is no ranking", f"({self._explain_no_ranking(names)})", is_open=True)
        who = self._name_leaders(names, pairs)
        rivals = [pair for pair in pairs if not pair.is_decided]
        if not rivals:
            word = "highest" if metric.more_is_better else "lowest"
            if metric.has_direction and all(pair.word.is_clear for pair in pairs):
                word = "ahead"
            return _Verdict(f"{who[0]} is {word}")
        self.writer.leave_open(rivals)
        margin = self.writer.format_margin(rivals)
        if all(pair.word.is_close for pair in rivals):
            is_exact = not any(pair.margin for pair in rivals)
            return _Verdict(f"{join_words(who)} tie", "" if is_exact else f"(within {margin})")
        names_or_count = join_words(who, "or") if len(who) <= MOST_NAMED else f"{len(who)} variants"
        return _Verdict("there is no clear lead", f"({names_or_count}, within {margin})", is_open=True)

    def _explain_no_ranking(self, names: Sequence[str]) -> str:
        for caveat in self.comparison.caveats.found:
            if (caveat.is_doubt or caveat.kind == FAILED) and set(caveat.variants) & set(names):
                return caveat.summary
        return "too few comparable runs"

    def _describe_stop(self, name: str) -> str:
        """Say that a variant's chain stops, if it does so more often than as written. Otherwise return ""."""
        written = self.written[name]
        runs, runs_before = self.comparison.runs[name], self.comparison.runs[written]
        idle = sum(map(_is_idle, runs))
        if idle > sum(map(_is_idle, runs_before)):
            has_blocks = any(row.numbers.get(_BLOCKS) for row in runs)
            verb = "stops" if has_blocks else "never starts"
            return verb if idle == len(runs) else f"{verb} in {idle} of {len(runs)} runs"
        for kind, verb in ((SPLIT, "splits"), (UNDECIDED, "may have stopped")):
            count = sum(row.outcome == kind for row in runs)
            if count > sum(row.outcome == kind for row in runs_before):
                return f"{verb} in {count} of {len(runs)} runs"
        for caveat in self.comparison.caveats.found:
            if caveat.kind == "stopped" and name in caveat.variants and written not in caveat.variants:
                return "stops early"
        return ""

    def _ratio(self, name: str) -> Ratio | None:
        if name not in self.pairs or math.isnan((found := self.pairs[name].found).ratio):
            return None
        low, high = (found.low, found.high) if found.compared else (found.ratio, found.ratio)
        return round(found.ratio, 6), round(low, 6), round(high, 6)

    def _size(self, effect: Effect) -> float:
        """Return what ranks a change: its factor, or the new value of a single variant that is 0 as written."""
        if self.compared or list(effect.ratios) != [None]:
            return self._largest_factor(effect)
        mean = self.writer.estimates[effect.variants[0]].mean
        return 0.0 if math.isnan(mean) else mean

    def _largest_factor(self, effect: Effect) -> float:
        """Return the largest factor by which a change moves a variant: infinite from or to 0, and 0 if it has none."""
        factors, estimates = [0.0], self.writer.estimates
        for name, ratio in zip(effect.variants, effect.ratios, strict=True):
            if ratio is not None:
                factors.append(max(ratio[0], 1 / ratio[0]) if ratio[0] else math.inf)
            elif name in self.pairs and estimates[self.written[name]].mean == 0 < estimates[name].mean:
                factors.append(math.inf)
        return max(factors)

    def _label(self, name: str) -> str:
        return self.design.label(name, self.compared)

    # Sentences

    def describe(self, found: Sensitivity) -> Iterator[str]:
        by: dict[str, list[Effect]] = {outcome: [] for outcome in _ORDER}
        for effect in found.effects:
            by[effect.outcome].append(effect)
        tried = len(found.effects) - len(by["refused"]) - len(by["partial"])
        describe = self._describe_verdicts if self.compared else self._describe_effects
        for clause in describe(found.as_written, by, tried):
            yield as_line(self.design, clause, found.as_written.variants, without=self.design.main)
        for outcome, words in (("no_value", f"has no {self.writer.noun}"), ("refused", "cannot run")):
            if by[outcome] and tried > len(by["no_value"]):
                yield f"It {words} with {_join_changes(by[outcome])}."

    def _describe_effects(self, written: Effect, by: ByOutcome, tried: int) -> Iterator[str]:
        writer, (name,) = self.writer, written.variants
        if name not in self.pairs:
            clause = f"as written, no run has a value of {writer.noun}"
            if others := [each for each in by["no_value"] if writer.estimates[each.variants[0]].count]:
                clause += f"; there is one with {_join_changes(others)}"
            yield clause
            return
        unsure = self._pairs_of(by["unsure"])
        small = [pair for pair in self._pairs_of(by["small"]) if pair.found.compared]
        value = f"{writer.subject} is {writer.value(name)} {self.as_written}"
        yield "; ".join([value, *_group_by_clause(by["stops"]), self._describe_large(by, small)])
        if unsure:
            writer.leave_open(unsure)
            changes, margin = _join_changes(by["unsure"]), writer.format_margin(unsure)
            yield f"the repetitions are too few to tell the effect of {changes}, which may reach {margin}"
        if any(pair.margin or not pair.by_difference for pair in small):
            other = "the other" if len(small) < tried else "all"
            who = f"{other} {len(small)} move" if small[1:] else f"{by['small'][0].change} moves"
            yield f"{who} it by at most {writer.format_margin(small)}"

    def _pairs_of(self, effects: Sequence[Effect]) -> list[Pair]:
        return [self.pairs[each.variants[0]] for each in effects]

    def _describe_large(self, by: ByOutcome, small: Sequence[Pair]) -> str:
        """Count the changes with a large effect, and name the largest."""
        large = [f"{each.change} ({self._describe_size(each)})" for each in by["large"]]
        valued = len(large) + len(by["unsure"]) + len(by["small"])
        among = counted(valued, "other change" if by["stops"] else "change")
        verb = "move" if len(large) > 1 else "moves"
        may_be_more = by["unsure"] or any(each.margin > LARGE for each in small)
        clearly = " clearly" if may_be_more else ""
        clause = f"{len(large) or 'none'} of {among} {verb} it{clearly} by more than {100 * LARGE:.0f} %"
        if len(large) > MOST_LISTED:
            return f"{clause}, most of all {join_words(large[:MOST_LISTED])}"
        return f"{clause}: {join_words(large)}" if large else clause

    def _describe_size(self, effect: Effect) -> str:
        if self.pairs[effect.variants[0]].is_endless:
            return ENDLESS
        (ratio,), value = effect.ratios, self.writer.range_of_means(effect.variants).text + self.writer.unit.suffix
        return value if ratio is None else f"{value}, {format_ratio(ratio[0])} times"

    def _describe_verdicts(self, written: Effect, by: ByOutcome, tried: int) -> Iterator[str]:
        same = len(by["same_verdict"])
        under = f"all {tried}" if same == tried > 1 else f"{same or 'none'} of {tried}"
        yield f"as written and under {under} changes, {self._find_verdict(written.variants).clause}"
        yield from _group_by_clause([*by["stops"], *by["other_verdict"], *by["unsure"]])
        if by["partial"]:
            yield f"there is no comparison with {_join_changes(by['partial'])}, which some variants cannot have"
        effects = [*by["other_verdict"], *by["unsure"], *by["same_verdict"], *by["partial"]]
        large = sorted(filter(self._moves_some, effects), key=self._size, reverse=True)[:MOST_LISTED]
        if named := [f"{each.change} ({self._describe_factor(each)})" for each in large]:
            yield f"{self.writer.subject} changes most with {join_words(named)}"

    def _describe_factor(self, effect: Effect) -> str:
        factor = self._largest_factor(effect)
        if math.isfinite(factor):
            return f"a factor of up to {format_ratio(factor)}"
        return "a fall to 0" if any(ratio and not ratio[0] for ratio in effect.ratios) else "a rise from 0"

    def _moves_some(self, effect: Effect) -> bool:
        """Return True if a change has a factor, and a large effect on one of the compared variants."""
        is_large = any(self._judge(name).outcome == "large" for name in effect.variants)
        return is_large and self._largest_factor(effect) > 0


def _has_view_changes(row: Row) -> bool:
    return bool(row.numbers.get("consensus.view_changes"))


def _is_idle(row: Row) -> bool:
    """Return True if a run's chain stopped or never started, and the run was long enough to tell."""
    return row.outcome != UNDECIDED and (row.outcome == STOPPED or row.numbers.get(_BLOCKS) == 0)


def _format_with_interval(ratio: Ratio | None) -> tuple[str, str]:
    if ratio is None:
        return "–", ""
    size, low, high = map(format_ratio, ratio)
    return size, "" if low == high else f"({low} to {high})"


def _group_by_clause(effects: Sequence[Effect]) -> Iterator[str]:
    """Name the changes that lead to each clause. Only the table has the margins."""
    alike: dict[str, list[Effect]] = {}
    for each in effects:
        alike.setdefault(each.clause, []).append(each)
    return (f"with {_join_changes(some)}, {clause}" for clause, some in alike.items())


def _join_changes(effects: Sequence[Effect]) -> str:
    names = [each.change for each in effects]
    return join_words(names if len(names) <= MOST_LISTED else [*names[:2], f"{len(names) - 2} other changes"], "or")
