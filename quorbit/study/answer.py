"""Writes the answer of a study in sentences: the trend along a numeric key, or the ranking of categories."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import Final

from quorbit.checks.caveats import CLUSTERED
from quorbit.report.number_format import number
from quorbit.study.comparison import Comparison
from quorbit.study.design import MOST_NAMED, drop_shared_words, join_words
from quorbit.study.findings import WARNED, Caveat
from quorbit.study.ranking import NEGLIGIBLE, Contender
from quorbit.study.repetition import CAN_VARY
from quorbit.study.units import DisplayUnit, count_decimals, format_interval
from quorbit.time_units import three_digits

MOST_SENTENCES: Final = 5
"""The largest number of variants that a study's answer describes in a sentence each, or lists by name as tied."""
WITH_THE_WAIT: Final = "consensus.transaction_latency_ms.mean"
"""The metric for the latency that clients see. Unlike finality, it includes a transaction's wait for a block."""
LONGER: Final = 1.1
"""Threshold for a remark on a ranking by finality. The remark is added if the winner's transaction latency is more than
this many times the lowest of any variant."""


def write_answer(comparison: Comparison) -> list[str]:
    """Summarise a comparison of variants in sentences. The first sentence states the main result."""
    return _Writer(comparison).write()


class _Writer:
    def __init__(self, comparison: Comparison) -> None:
        self.comparison, self.design, self.metric = comparison, comparison.design, comparison.metric
        self.estimates, self.noun = comparison.estimates, comparison.metric.label.noun
        self.caveats = comparison.caveats.found

    def write(self) -> list[str]:
        design = self.design
        notes = [self._describe_caveat(each) for each in self.caveats if each.kind not in WARNED]
        if not any(estimate.count for estimate in self.estimates.values()):
            return [f"No run has a value of {self.noun}.", *notes]
        if design.axis.numeric:
            categories = [index for index in design.others if not design.factors[index].numeric]
            found = [*self._describe_trends(), *(each for index in categories for each in self._compare_across(index))]
        elif design.others:
            found = list(self._compare_across(design.main)) or self._rank(self.comparison.standings)
        else:
            found = [*self._rank(self.comparison.standings), *self._mention_waiting()]
        return [*found, *notes, *self._describe_scope()]

    # Numbers and names

    @cached_property
    def unit(self) -> DisplayUnit:
        return DisplayUnit.of(self.metric.label.unit, [each.mean for each in self.estimates.values() if each.count])

    def _value(self, name: str, *, interval: bool = True) -> str:
        """Format the mean of the variant `name` with its unit and, optionally, its confidence interval."""
        found, unit = self.estimates[name], self.unit
        mean, low, high = (value / unit.size for value in (found.mean, found.low, found.high))
        half = (high - low) / 2
        decimals = count_decimals([mean], [half if interval else 10 * half])
        if not interval and abs(mean) < 1:  # at least two digits
            return f"{mean:.2g}{unit.suffix}"
        spread = format_interval(mean, low, high, decimals) if interval else ""
        return f"{mean:,.{decimals}f} {spread}".rstrip() + unit.suffix

    def _name(self, variant: str, factors: Sequence[int] | None = None) -> str:
        return self.design.label(variant, factors)

    def _doubt(self, name: str) -> str:
        """Return a short reason to distrust the value of the variant `name`, or "" if there is none."""
        biased = (each for each in self.caveats if each.marked and each.kind not in ("unfilled", "failed"))
        return next((each.summary for each in biased if name in each.variants and not each.comparable), "")

    def _describe_caveat(self, caveat: Caveat) -> str:
        if not caveat.marked:
            return caveat.text
        is_ranking = not self.design.axis.numeric and set(caveat.variants) <= self.comparison.caveats.unranked.keys()
        clause = f"{caveat.summary} (not ranked)" if is_ranking else caveat.summary
        return self.design.qualify(self.design.describe(caveat.variants), clause)

    def _describe_scope(self) -> Iterator[str]:
        # Rotating a clustered committee varies almost nothing.
        clustered = {name for each in self.caveats if each.kind == CLUSTERED for name in each.variants}
        words = CAN_VARY | ({"places": "the placement where it is not clustered"} if clustered else {})
        fixed = ["places"] if clustered == set(self.design.variants) else []
        count = self.comparison.repetitions
        over = [words.get(each, each) for each in self.comparison.over if each not in fixed]
        if count > 1:
            yield f"Intervals are 95 %, over {count} repetitions{f' that vary {join_words(over)}' if over else ''}."
        elif self.design.axis.numeric or self.design.others:
            yield "This is one repetition, so differences may be random."

    # Trends

    def _describe_trends(self) -> Iterator[str]:
        """Yield sentences that say how a study's metric changes along the x-axis, curve by curve."""
        # Points with a caveat are left out. If no curve would keep two points, all points are used and the sentence
        # mentions the caveat.
        design = self.design
        curves = [found for group in design.groups() if (found := [one for one in group if self.estimates[one].count])]
        sound = [found for curve in curves if len(found := [one for one in curve if not self._doubt(one)]) > 1]
        described = [(curve, *self._describe_trend(curve)) for curve in sound or curves]
        described.sort(key=lambda each: not each[1].startswith(("rises", "falls")))  # the first one is the headline
        for curve, _, clause in described if len(described) <= MOST_NAMED else described[:1]:
            doubtful = [name for name in curve if self._doubt(name)]
            where = (
                ""
                if doubtful == curve
                else f" at {join_words([design.level(one).phrase for one in doubtful or curve])}"
            )
            but = f", but {self._doubt(doubtful[0])}{where}" if doubtful else ""
            yield design.qualify(self._name(curve[0], design.others), f"{self.noun} {clause}{but}")
        if len(described) > MOST_NAMED:
            shapes = [shape for _, shape, _ in described[1:]]
            counts = [f"{shape} in {shapes.count(shape)}" for shape in dict.fromkeys(shapes)]
            yield f"Of the other {len(shapes)} series, it {join_words(counts)}."

    def _describe_trend(self, curve: Sequence[str]) -> tuple[str, str]:
        """Describe the trend along the variants `curve` as a short phrase ("rises") and a longer one with values."""
        design, first, last = self.design, curve[0], curve[-1]
        if first == last:
            return "has one value", f"is {self._value(first)} at {design.level(first).phrase}"
        means = {name: self.estimates[name].mean for name in curve}
        apart = self.comparison.find_differences(curve)

        def differ(one: str, other: str) -> bool:
            if self.comparison.repetitions < 2 and not self.metric.is_share:  # nothing can be tested
                return not math.isclose(means[one], means[other], rel_tol=NEGLIGIBLE)
            return frozenset((one, other)) in apart

        def value(name: str) -> str:
            return self._value(name, interval=False)

        ends = drop_shared_words([design.level(first).text, design.level(last).text])
        span = f"as the {design.axis.label.noun} grows from {' to '.join(ends)}"
        lowest, highest = min(curve, key=means.__getitem__), max(curve, key=means.__getitem__)
        for turn, there, back in ((highest, "rises", "falls"), (lowest, "falls", "rises")):
            if turn not in (first, last) and differ(turn, first) and differ(turn, last):
                turning = f"{there} from {value(first)} to {value(turn)} at {design.level(turn).phrase}"
                return f"{there} and {back}", f"{turning}, then {back} to {value(last)}, {span}"
        if differ(first, last):
            verb = "rises" if means[last] > means[first] else "falls"
            return verb, f"{verb} from {value(first)} to {value(last)} {span}"
        if math.isclose(means[lowest], means[highest], rel_tol=NEGLIGIBLE):
            return "stays level", f"stays at {value(first)} {span}"
        between = f"lies between {value(lowest)} and {value(highest)} {span}"
        return "has no significant trend", f"{between}, without a significant trend"

    # Categories at each level of the other factors

    def _compare_across(self, factor: int) -> Iterator[str]:
        """Yield sentences that say which value of one varied setting, such as the protocol, performs best.

        `factor` is the index of that setting. Only variants that agree in all other settings are compared, and doubtful
        results are left out.
        """
        design = self.design
        groups = [
            [one for one in group if self.estimates[one].count and not self._doubt(one)]
            for group in design.groups(factor)
        ]
        rankings = [self.comparison.rank(group) for group in groups if len(group) > 1]
        leads: dict[str, list[list[Contender]]] = {}
        for ranking in rankings:
            decided = self.comparison.repetitions < 2 or all(each.compared and not each.ties for each in ranking[1:])
            leads.setdefault(self._name(ranking[0].name, [factor]) if decided else "", []).append(ranking)
        for leader, some in sorted(leads.items(), key=lambda entry: not entry[0]):
            places = {
                name for group in design.groups(factor) for each in some if each[0].name in group for name in group
            }
            where = design.describe(places).replace(" variants", " combinations")
            if not leader:
                tied = {self._name(each.name, [factor]): 0 for ranking in some for each in ranking if each.ties}
                who = join_words(list(tied)) if 1 < len(tied) <= MOST_SENTENCES else "the best variants"
                yield design.qualify(where, f"{who} do not differ significantly in {self.noun}")
                continue
            lead = f"{leader} {self._lead_words()}{'' if where else ' at every point'}"
            yield design.qualify(where, "; ".join([lead, *self._describe_runners_up(some, factor)]))

    def _lead_words(self) -> str:
        if self.metric.has_direction and self.comparison.repetitions > 1:
            return f"is ahead in {self.noun}"
        return f"has the {'highest' if self.metric.more_is_better else 'lowest'} {self.noun}"

    def _describe_runners_up(self, rankings: Sequence[Sequence[Contender]], factor: int) -> Iterator[str]:
        ratios: dict[str, list[float]] = {}
        for best, *others in rankings:
            for each in others:
                if best.estimate.mean:
                    ratios.setdefault(self._name(each.name, [factor]), []).append(
                        each.estimate.mean / best.estimate.mean
                    )
        if len(ratios) > 2:
            yield self._format_ratios("the others", [ratio for some in ratios.values() for ratio in some], plural=True)
        else:
            yield from (self._format_ratios(name, some) for name, some in ratios.items())

    def _format_ratios(self, who: str, ratios: Sequence[float], *, plural: bool = False) -> str:
        times = " to ".join(dict.fromkeys(map(three_digits, (min(ratios), max(ratios)))))
        if self.metric.label.unit in ("ms", "s"):
            return f"{who} {'take' if plural else 'takes'} {times} times as long"
        return f"{who} {'have' if plural else 'has'} {times} times as much"

    # One list of categories

    def _rank(self, ranking: Sequence[Contender]) -> list[str]:
        ranked = [each for each in ranking if each.name not in self.comparison.caveats.unranked]
        if not ranked or not ranked[0].estimate.count:
            return [f"No variant can be ranked by {self.noun}."]
        best, *others = ranked
        but = f", but {self._doubt(best.name)}" if self._doubt(best.name) else ""
        clauses = [self._describe_leader(best, others) + but]
        behind = [each for each in others if each.compared and not each.ties]
        if len(behind) <= MOST_SENTENCES or math.isnan(behind[0].ratio):
            clauses += map(self._describe_behind, behind[:MOST_SENTENCES])
        else:
            ends = f"from {self._name(behind[0].name)} to {self._name(behind[-1].name)}"
            clauses.append(f"{self._format_ratios('the others', [each.ratio for each in behind], plural=True)}, {ends}")
        if self.comparison.repetitions > 1:
            few = [each.name for each in others if each.estimate.count and not each.compared]
            clauses += [f"{self._name(one)} has {self._value(one)}, in too few repetitions to compare" for one in few]
        return [self.design.qualify("", clause) for clause in clauses]

    def _describe_leader(self, best: Contender, others: Sequence[Contender]) -> str:
        name, value, repetitions = self._name(best.name), self._value(best.name), self.comparison.repetitions
        ties = [name, *(self._name(each.name) for each in others if each.ties)]
        who = join_words(ties) if len(ties) <= MOST_SENTENCES else f"{name} and {len(ties) - 1} others"
        if not others:
            return f"{self.noun} is {value}" if len(self.design.variants) == 1 else f"{name}: {self.noun} is {value}"
        if repetitions < 2:
            return f"{name} {self._lead_words()}, {value}, but one repetition cannot tell which is ahead"
        if unsure := [each.name for each in others if each.unsure]:
            values = f"{name} has {value}, and {self._name(unsure[-1])} {self._value(unsure[-1])}"
            return f"{repetitions} repetitions are too few to tell {who} apart in {self.noun}: {values}"
        if len(ties) == 1:
            return f"{name} {self._lead_words()}, with {value}"
        ends = [end for each in others if each.ties for end in (each.low, each.high) if math.isfinite(end)]
        most = max((abs(end - 1) for end in ends), default=0.0)
        still = f"; they may still differ by {number(100 * most, 1.0)} %" if most >= NEGLIGIBLE else ""
        return f"{who} tie in {self.noun} at {value}{still}"

    def _describe_behind(self, contender: Contender) -> str:
        name = self._name(contender.name)
        if math.isnan(contender.ratio):  # the best value is 0
            return f"{name} has {self._value(contender.name)}"
        # A variant with a better mean can rank lower, because the best one is chosen among those that fail least.
        better = self.metric.has_direction and (contender.ratio > 1) == self.metric.more_is_better
        interval = f"({three_digits(contender.low)} to {three_digits(contender.high)})"
        return f"{self._format_ratios(name, [contender.ratio])} {interval}{', but fails more often' if better else ''}"

    def _mention_waiting(self) -> Iterator[str]:
        """Yield a remark if the fastest variant for blocks is clearly not the fastest for transactions."""
        rows = [row for rows in self.comparison.runs.values() for row in rows]
        if self.comparison.standings[0].name in self.comparison.caveats.unranked:
            return
        if not self.metric.key.startswith("consensus.finality") or not any(
            WITH_THE_WAIT in row.numbers for row in rows
        ):
            return
        waits = _Writer(Comparison.of(rows, WITH_THE_WAIT, self.comparison.over, self.design))
        winner, soonest = self.comparison.standings[0].name, waits.comparison.standings[0].name
        if any(each.name == winner and each.ratio > LONGER for each in waits.comparison.standings):
            times = [f"after {waits._value(name)} with {self._name(name)}" for name in (soonest, winner)]
            yield f"But transactions also wait for a block: on average they are final {', and '.join(times)}."
