"""Words a study's numbers: values, margins and ratios, and the comparisons that its repetitions leave open."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from functools import cached_property
from statistics import median
from typing import Final

from quorbit.report.number_format import number
from quorbit.study.design.factors import drop_shared_words, join_words
from quorbit.study.findings import Caveat
from quorbit.study.metrics.labels import as_subject, is_count
from quorbit.study.metrics.ranking import NEGLIGIBLE, Contender, split_clusters
from quorbit.study.metrics.units import DisplayUnit, count_decimals, format_estimate
from quorbit.study.verdict.comparison import Comparison
from quorbit.time_units import three_digits

CLUSTERS_MATTER: Final = 0.1
"""Clusters among the repetitions get a warning until the mean's interval is within this share of it."""
MOST_PAIRS: Final = 2
"""The largest number of open comparisons that a footnote names."""


class Writer:
    """The wording of one comparison's numbers. It remembers what the sentences so far have named, and left open."""

    def __init__(self, comparison: Comparison) -> None:
        self.comparison, self.design, self.metric = comparison, comparison.design, comparison.metric
        self.estimates, self.noun = comparison.estimates, comparison.metric.label.noun
        self.subject = self.noun if self.metric.is_own else as_subject(self.metric.label)
        self.caveats = comparison.caveats.found
        self.unsettled: list[tuple[str, Contender]] = []
        """The open comparisons, each as the name of a variant and another one's standing against it."""
        self.named: list[Caveat] = []

    # Numbers

    @cached_property
    def unit(self) -> DisplayUnit:
        return DisplayUnit.of(self.metric.label.unit, [each.mean for each in self.estimates.values() if each.count])

    def value(self, name: str, *, interval: bool = True) -> str:
        """Format the mean of the variant `name` with its unit. With few events, it always has its `interval`."""
        found, unit = self.estimates[name], self.unit
        interval = interval or found.has_few_events
        mean, low, high = (value / unit.size for value in (found.mean, found.low, found.high))
        half = (high - low) / 2
        decimals = count_decimals([mean], [half if interval else 10 * half])
        if not interval and abs(mean) < 1:  # at least two digits
            return f"{mean:.2g}{unit.suffix}"
        text, spread = format_estimate(mean, low, high, decimals, unit.most)
        return f"{text} {spread if interval else ''}".rstrip() + unit.suffix

    def format_margin(self, contenders: Sequence[Contender]) -> str:
        """Format the largest difference that some comparisons allow: at least "1 %", or "" for exact zeros."""
        if not (contenders := [each for each in contenders if each.gap != 0]):
            return ""
        if any(each.gap for each in contenders):
            return self.unit.format_difference(max(each.gap or each.estimate.high for each in contenders))
        most = max(each.margin for each in contenders)
        if most < NEGLIGIBLE:
            return "1 %"
        if math.isinf(most):  # as for variants that share only one repetition with a value
            return self.unit.format_difference(most)
        return f"{number(100 * most, 1.0)} %" if most < 1 else f"a factor of {three_digits(1 + most)}"

    def describe_margin(self, rankings: Sequence[Sequence[Contender]], who: str) -> str:
        """Return a clause that says by how much the others of each ranking may still differ from its first."""
        if not (size := self.format_margin([each for _, *others in rankings for each in others])):
            return ""
        self.unsettled += [(first.name, each) for first, *others in rankings for each in others if each.unsure]
        if size == "1 %":
            return f"; {who} differ by less than 1 %"
        # Beside a rate, a bare percentage would read as percentage points.
        relative = " of their value" if self.unit.name == "%" and size.endswith("%") else ""
        return f"; {who} may still differ by {size}{relative}"

    def format_ratios(
        self,
        who: str,
        ratios: Sequence[float],
        *,
        plural: bool = False,
        reference: str = "",
        interval: tuple[float, float] | None = None,
    ) -> str:
        """Return a clause such as "PBFT takes 1.5 times as long". Ratios below 1 become percentages."""
        scale, unit = (100, " %") if max(ratios) < 1 else (1, "")
        span = " to ".join(dict.fromkeys(three_digits(scale * each) for each in (min(ratios), max(ratios))))
        if self.metric.is_success:
            verb, measure = "succeed" if plural else "succeeds", "often"
        elif self.metric.label.unit in ("ms", "s"):
            verb, measure = "take" if plural else "takes", "long"
        else:
            verb, measure = "have" if plural else "has", "many" if is_count(self.metric.label) else "much"
        than = f" as {reference}" if reference else ""
        ends = "" if interval is None else f" ({' to '.join(three_digits(scale * end) for end in interval)}{unit})"
        return f"{who} {verb} {span}{unit or ' times'} as {measure}{than}{ends}"

    # Doubts

    def find_doubt(self, name: str) -> Caveat | None:
        """Return a reason to distrust the value of the variant `name`, if there is one."""
        biased = (each for each in self.caveats if each.marked and each.kind not in ("unfilled", "failed"))
        return next((each for each in biased if name in each.variants and not each.comparable), None)

    def describe_doubt(self, name: str, where: str = "") -> str:
        """Return a clause with the reason to distrust a variant's value, unless a sentence has named that reason."""
        if (doubt := self.find_doubt(name)) is None or doubt in self.named:
            return ""
        self.named.append(doubt)
        return f", but {doubt.summary}{where}"

    def find_clusters(self) -> Iterator[Caveat]:
        """Yield a caveat if repetitions fall into two groups, whose shares are too uncertain for a precise mean."""
        wide = [name for name, each in self.estimates.items() if each.half > CLUSTERS_MATTER * each.mean]
        found = {name: split for name in wide if (split := split_clusters(self.comparison.values[name]))}
        if not found or self.metric.is_share:
            return
        first, *others = found
        sizes = " and ".join(
            f"{len(each)} near {three_digits(median(each) / self.unit.size)}{self.unit.suffix}" for each in found[first]
        )
        clause = f"the repetitions fall into two clusters of {self.noun}, {sizes}, so their mean describes them poorly"
        sentences = [self.design.qualify(self.design.describe([first]), clause)]
        if others:
            sentences.append(
                self.design.qualify(self.design.describe(others), "the repetitions also fall into two clusters")
            )
        note = " ".join(sentences)
        advice = f"A mean depends on how often each cluster was drawn; --until {100 * CLUSTERS_MATTER:g}% settles it."
        yield Caveat("clusters", list(found), note.removesuffix("."), f"{note} {advice}", marked=False)

    def find_wide_intervals(self) -> Iterator[Caveat]:
        """Yield a caveat that names the comparisons which the sentences so far had to leave open."""
        if not self.unsettled:
            return
        count, places = self.comparison.repetitions, dict[str, dict[str, None]]()
        for first, each in sorted(self.unsettled, key=lambda each: -each[1].estimate.half):
            pair, place = self._name_pair(first, each.name)
            places.setdefault(pair, {})[place] = None
        pairs = [f"{pair} ({_list_places(list(some))})" if any(some) else pair for pair, some in places.items()]
        clause = f"{count} repetitions cannot tell {', or '.join(pairs)} in {self.noun}"
        if (total := sum(map(len, places.values()))) > MOST_PAIRS:
            clause = f"{count} repetitions leave {total} comparisons of {self.noun} open; they cannot tell {pairs[0]}"
        contenders = [each for _, each in self.unsettled]
        names = list(dict.fromkeys(each.name for each in contenders))
        yield Caveat("wide", names, clause, f"{clause}; {self.comparison.advise(contenders)}.", marked=False)

    def _name_pair(self, *names: str) -> tuple[str, str]:
        """Return a phrase such as "40 from 150 replicas", and the values that the two variants share."""
        design = self.design
        one, other = sorted(names, key=design.variants.__getitem__)
        levels = zip(design.variants[one], design.variants[other], strict=True)
        apart = [index for index, (own, its) in enumerate(levels) if own != its]
        shared = [index for index, factor in enumerate(design.factors) if index not in apart and factor.levels[1:]]
        pair = [design.label(one, apart), design.label(other, apart)]
        is_numeric = all(design.factors[index].numeric for index in apart)
        return join_words(drop_shared_words(pair) if is_numeric else pair, "from"), design.label(one, shared)


def _list_places(places: Sequence[str]) -> str:
    """List the points of a study. Those that several values name are set apart by semicolons, or only counted."""
    if not any(", " in place for place in places):
        return join_words(places)
    return "; ".join(places) if len(places) <= MOST_PAIRS else f"at {len(places)} points"
