"""Words a study's numbers: values and margins, and the comparisons that its repetitions leave open."""

import math
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from statistics import median
from typing import Final, NamedTuple

from quorbit.report.number_format import counted
from quorbit.scenario.labels import PERCENT
from quorbit.study.design.names import as_line
from quorbit.study.findings import Caveat
from quorbit.study.metrics.labels import as_subject
from quorbit.study.metrics.ranking import Contender, split_clusters
from quorbit.study.metrics.units import DisplayUnit, format_estimates
from quorbit.study.verdict.comparison import Comparison, finite
from quorbit.study.verdict.pairs import Pair
from quorbit.time_units import three_digits

CLUSTERS_MATTER: Final = 0.1
"""Clusters among the repetitions get a warning until the mean's interval is within this share of it."""


class Ends(NamedTuple):
    """The formatted ends of a range, which may round to the same digits."""

    low: str
    high: str
    suffix: str = ""

    @property
    def is_range(self) -> bool:
        return self.low != self.high

    @property
    def text(self) -> str:
        return f"{self.low} to {self.high}{self.suffix}" if self.is_range else self.low + self.suffix


class Writer:
    """The wording of one comparison's numbers. It remembers what the sentences so far have left open."""

    def __init__(self, comparison: Comparison, setting: str = "") -> None:
        self.setting = setting
        """A condition that all findings share, such as "as written"."""
        self.comparison, self.design, self.metric = comparison, comparison.design, comparison.metric
        self.estimates, self.noun = comparison.estimates, comparison.metric.label.noun
        self.subject = self.noun if self.metric.is_own else as_subject(self.metric.label)
        self.unsettled: dict[frozenset[str], Contender] = {}
        """The open comparisons, by the names of their two variants."""

    @cached_property
    def unit(self) -> DisplayUnit:
        return DisplayUnit.of(self.metric.label.unit, [each.mean for each in self.estimates.values() if each.count])

    def value(self, name: str) -> str:
        """Format the mean of the variant `name` with its interval and its unit."""
        return " ".join(filter(None, self._cells[name])) + self.unit.suffix

    @cached_property
    def _cells(self) -> dict[str, tuple[str, str]]:
        known = {name: each for name, each in self.estimates.items() if each.count}
        found = {name: (finite(each.mean) or 0.0, finite(each.low), finite(each.high)) for name, each in known.items()}
        return format_estimates(found, self.unit)

    def range_of_means(self, names: Sequence[str], *, precise: bool = False) -> Ends:
        """Format the range of some variants' means with the digits of the table, and without a unit.

        `precise` means keep three significant digits, so that they agree with a factor or a difference beside them.
        """
        ordered = sorted(names, key=lambda name: self.estimates[name].mean)
        ends = [
            (self._cells[name][0], self.estimates[name].mean / self.unit.size) for name in (ordered[0], ordered[-1])
        ]
        return Ends(*(max(text, three_digits(mean), key=len) if precise else text for text, mean in ends))

    def format_margin(self, pairs: Sequence[Pair]) -> str:
        """Give the largest difference that the intervals allow. Beside a rate, a bare percentage would be ambiguous."""
        most = max(pair.margin for pair in pairs)
        by_difference = any(pair.by_difference for pair in pairs)
        if 1 <= most < math.inf and not by_difference:
            return f"a factor of {three_digits(1 + most)}"
        if self.unit.name == PERCENT or math.isinf(most) or by_difference:
            return self.unit.format_difference(max(map(self._absolute_margin, pairs)))
        return f"{max(1, math.ceil(round(100 * most, 6)))} %"

    def _absolute_margin(self, pair: Pair) -> float:
        return pair.margin if pair.by_difference else pair.margin * self.estimates[pair.reference].mean

    def leave_open(self, pairs: Iterable[Pair]) -> None:
        self.unsettled |= {frozenset(pair.names): pair.found for pair in pairs if pair.word.is_open}

    def find_clusters(self) -> Iterator[Caveat]:
        """Yield a caveat if repetitions fall into two groups, whose shares are too uncertain for a precise mean."""
        found = {}
        for name, each in self.estimates.items():
            is_wide = each.half > CLUSTERS_MATTER * each.mean
            if is_wide and (split := split_clusters(self.comparison.values[name])):
                found[name] = split
        if not found or self.metric.is_share:
            return
        first, *others = found
        sizes = " and ".join(
            f"{len(each)} near {three_digits(median(each) / self.unit.size)}{self.unit.suffix}" for each in found[first]
        )
        clause = f"the repetitions fall into two clusters of {self.noun}, {sizes}, so their mean describes them poorly"
        note = as_line(self.design, clause, [first])
        if others:
            note += " " + as_line(self.design, "the repetitions also fall into two clusters", others)
        advice = f"A mean depends on how often each cluster was drawn; --until {100 * CLUSTERS_MATTER:g}% settles it."
        yield Caveat("clusters", list(found), note.removesuffix("."), f"{note} {advice}", marked=False)

    def find_wide_intervals(self) -> Iterator[Caveat]:
        """Yield a caveat that counts the comparisons which the lines so far had to leave open."""
        if not self.unsettled:
            return
        count, comparisons = self.comparison.repetitions, counted(len(self.unsettled), "comparison")
        clause = f"{count} repetitions leave {comparisons} of {self.noun} open"
        unsettled = list(self.unsettled.values())
        names = list(dict.fromkeys(each.name for each in unsettled))
        yield Caveat("wide", names, clause, f"{clause}; {self.comparison.advise(unsettled)}.", marked=False)
