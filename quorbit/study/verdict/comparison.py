"""The comparison of a study's variants by one metric: means, intervals, ranks and caveats."""

import math
from collections.abc import Collection, Iterable, Mapping, Sequence
from copy import replace
from dataclasses import dataclass
from functools import cached_property
from itertools import combinations
from statistics import fmean
from typing import Any, Final

import numpy as np

from quorbit.measure.lead_in import counted_s
from quorbit.result.outcome import STOPPED, UNDECIDED
from quorbit.study.design.factors import Design
from quorbit.study.findings import Point
from quorbit.study.metrics.defaults import STALL
from quorbit.study.metrics.estimates import bound_interval, copies_for, estimate_rate
from quorbit.study.metrics.metric import PREDICTED, Metric
from quorbit.study.metrics.ranking import (
    NEGLIGIBLE,
    SIGNIFICANCE_LEVEL,
    UNSURE_FACTOR,
    Contender,
    Estimate,
    compare_paired,
    estimate,
    find_differences,
    subtract,
)
from quorbit.study.metrics.rare_events import bound_difference
from quorbit.study.metrics.success import advise_repetitions, estimate_success, widen_ratio
from quorbit.study.runs.row import Row
from quorbit.study.verdict.biases import Biases
from quorbit.study.verdict.caveats import Caveats, Runs, find_caveats, is_open
from quorbit.study.worlds.placements import NETWORK

LEAST_IN_GRID: Final = 6
"""The number of variants from which a study of several varied keys adds `row` and `column` to its JSON and CSV."""
_UNTIL_STEPS: Final = (20, 15, 10, 7, 5, 3, 2, 1, 0.5, 0.2, 0.1)


@dataclass(frozen=True)
class Comparison:
    """The variants of a study, compared by one metric."""

    metric: Metric
    over: Sequence[str]
    design: Design
    runs: Runs
    values: Mapping[str, Sequence[float | None]]
    """Each variant's value in each repetition; None if the run has none."""
    caveats: Caveats
    substitutes: Mapping[str, str]
    """For each metric that the study replaces, the one that it judges instead."""

    @classmethod
    def of(
        cls,
        rows: Sequence[Row],
        metric: str,
        over: Sequence[str],
        design: Design | None = None,
        substitutes: Mapping[str, str] = frozendict(),
    ) -> Comparison:
        """Compare a study's variants by `metric`, given one summary per run in `rows`.

        `over` names the inputs that were randomised between repetitions. `design` says which settings distinguish the
        variants. Without it, the variants are known only by name.
        """
        design = design or Design.of_names(row.variant for row in rows)
        runs: dict[str, list[Row]] = {name: [] for name in design.variants}
        for row in rows:
            runs[row.variant].append(row)
        repetitions = sorted({row.repetition for row in rows})
        chosen = Metric(metric)
        if chosen.is_output:
            runs = {name: _without_unfounded_zeros(some, chosen) for name, some in runs.items()}
        found = {(name, row.repetition): row.value_of(chosen) for name, some in runs.items() for row in some}
        values = {}
        for name in runs:
            values[name] = [found.get((name, repetition)) for repetition in repetitions]
        return cls(chosen, over, design, runs, values, find_caveats(chosen, runs, design, over), substitutes)

    @property
    def rows(self) -> list[Row]:
        return [*rows for rows in self.runs.values()]

    @property
    def repetitions(self) -> int:
        return len(next(iter(self.values.values())))

    @cached_property
    def estimates(self) -> dict[str, Estimate]:
        """The mean of each variant, with its interval."""
        known = {}
        for name, row in self.values.items():
            known[name] = [value for value in row if value is not None]
        return {name: self._estimate(name, row, geometric=self.is_geometric) for name, row in known.items()}

    @cached_property
    def is_geometric(self) -> bool:
        """True if the means are geometric, which needs positive values that do not add up over the runs."""
        metric = self.metric
        if metric.adds_up or metric.is_share or metric.is_success:
            return False
        values = (*own for own in self.values.values())
        return all(value is None or value > 0 for value in values)

    @cached_property
    def is_one_sample(self) -> bool:
        """True if the metric counts mined blocks, and the repetitions have the same ones because they keep the seed."""
        return "chance" not in self.over and any(copies_for(self.metric, rows) > 1 for rows in self.runs.values())

    def _estimate(self, name: str, values: Sequence[float], *, geometric: bool) -> Estimate:
        metric, runs = self.metric, self.runs[name]
        if metric.is_success and values:
            return estimate_success(sum(values), len(values), sum(is_open(row, metric) for row in runs))
        if metric.is_share:
            return bound_interval(estimate_rate(metric, runs, values), metric, runs, values)
        return bound_interval(estimate(np.array(values, dtype=np.float64), geometric=geometric), metric, runs, values)

    @cached_property
    def biases(self) -> Biases:
        return Biases(self.metric, self.runs, self.caveats)

    def with_values(self, names: Iterable[str]) -> list[str]:
        return [name for name in names if self.estimates[name].count]

    def best_first(self, names: Iterable[str]) -> list[str]:
        """Sort variants by their means. Those without a value come last."""
        means, sign = self.estimates, -1 if self.metric.more_is_better else 1
        return sorted(names, key=lambda name: (not means[name].count, sign * means[name].mean))

    @cached_property
    def unranked(self) -> dict[str, str]:
        """For each variant whose advantage could have changed its rank, that advantage."""
        return {name: why for name, why in self.caveats.advantages.items() if not self._keeps_rank(name)}

    def _keeps_rank(self, name: str) -> bool:
        """Return True if a variant is clearly behind all those over which it has an advantage."""
        if self.metric.is_success or not self.estimates[name].count:  # a rate's mean lacks its undecided runs
            return False
        for other in self.with_values(self.runs):
            if self.biases.favours(name, other):
                is_behind = self.best_first((name, other))[0] == other
                if not (is_behind and self.biases.may_lose(name, other) and self.find_differences((name, other))):
                    return False
        return True

    @cached_property
    def standings(self) -> list[Contender]:
        """All variants against the one with the best mean among those that fail least. Unranked ones come last."""
        means, ordered = self.estimates, self.best_first(self.runs)
        ranked = [name for name in ordered if name not in self.unranked] or ordered
        best = max(ranked, key=lambda name: means[name].count) if self.metric.has_direction else ranked[0]
        apart = self.find_differences(ranked)
        found = [self.against(name, best) for name in dict.fromkeys([best, *ranked])]
        found = [replace(each, ties=each.compared and frozenset((each.name, best)) not in apart) for each in found]
        others = (name for name in ordered if name not in ranked)
        return [*found, *(Contender(name, means[name], math.nan, math.nan, math.nan, False) for name in others)]

    def against(self, name: str, reference: str) -> Contender:
        """Compare one variant with another, repetition by repetition."""
        means = [self.estimates[name], self.estimates[reference]]
        binary = self.metric.is_success
        values = self.values[name], self.values[reference]
        found = compare_paired(name, *values, means, self.metric.adds_up, binary)
        if name == reference:
            return found
        return widen_ratio(found, means[1]) if binary else bound_difference(found, means[1], *values)

    def difference(self, name: str, reference: str) -> Estimate:
        """Return by how much a variant exceeds another. Beside a value of 0, only the two intervals can bound that."""
        own, other = self.estimates[name], self.estimates[reference]
        if min(own.mean, other.mean) >= 0:
            return subtract(own, other)
        one, base = (np.array(self.values[each], dtype=np.float64) for each in (name, reference))
        return estimate(one - base)

    def find_differences(self, names: Collection[str], claims: int = 1) -> set[frozenset[str]]:
        """Return the pairs of variants among `names` that differ significantly, as one of several `claims`.

        Differences below 1 % do not count. Single values without an interval cannot be tested, and are taken as they
        are.
        """
        found, metric = self.estimates, self.metric
        pooled = found if metric.is_share or metric.is_success else None
        if self.repetitions < 2 and pooled is None:
            apart = set()
            for one, other in combinations({*names}, 2):
                if not math.isclose(found[one].mean, found[other].mean, rel_tol=NEGLIGIBLE):
                    apart.add(frozenset((one, other)))
            return apart
        values = {name: self.values[name] for name in names}
        if self.is_one_sample:  # a paired test needs independent repetitions, so only the intervals decide
            values, pooled = {name: [found[name].mean] for name in names}, found
        # The logarithm of a halted chain's output would outweigh the other runs, and could oppose the means.
        level = SIGNIFICANCE_LEVEL / claims
        return find_differences(values, metric.is_success, pooled, level, arithmetic=metric.is_output)

    def widest(self) -> float:
        """Return the half-width of the widest interval as a share of its mean, such as 0.02 for ±2 %.

        For the success rate these are percentage points. Any other mean of 0 is left out: its bound is no share of it.
        """
        found = [each for each in self.estimates.values() if each.count]
        if self.metric.is_success:
            shares = [each.half for each in found]
        else:
            shares = [each.half / abs(each.mean) for each in found if each.mean]
        return math.inf if any(map(math.isnan, shares)) else max(shares, default=0.0)

    def advise(self, unsettled: Sequence[Contender]) -> str:
        """Return a clause with the option that helps to decide the comparisons of these variants."""
        if self.metric.is_success:
            return advise_repetitions(self.repetitions)
        if self.is_one_sample:
            return self.advise_seeds()
        if any(each.has_few_events for each in unsettled):  # `--until` never reaches a share of a mean of 0
            return f"they saw too few events, so try --repeat {max(30, 4 * self.repetitions)}"
        return f"{self._advise_until(unsettled)} should settle that"

    def advise_seeds(self) -> str:
        """Return a clause with the only option that narrows the intervals of `is_one_sample`."""
        return f"with one seed, all repetitions make the same blocks, so use --over {','.join(('chance', *self.over))}"

    def _advise_until(self, unsettled: Iterable[Contender]) -> str:
        """Return the option, such as "--until 2%", under which the ratios of these variants become clear.

        A ratio is clear if its interval leaves out 1, or lies within the margin of a tie. All intervals narrow at the
        same pace, and the widest of a mean decides when `--until` ends.
        """

        def relative_half(mean: float, low: float, high: float) -> float:
            return math.log(high / low) / 2 if low > 0 else (high - low) / 2 / abs(mean or 1)

        means = (each for each in self.estimates.values() if each.count > 1)
        widest, narrowing = max(relative_half(each.mean, each.low, each.high) for each in means), 1.0
        for each in unsettled:
            off = abs(math.log(each.ratio)) if each.ratio > 0 else 1.0
            enough = max(off, math.log(UNSURE_FACTOR) - off)
            narrowing = min(narrowing, enough / (relative_half(each.ratio, each.low, each.high) or enough))
        percent = 100 * widest * narrowing / 2  # the estimate of the ratio is itself uncertain
        target = next((step for step in _UNTIL_STEPS if step <= percent), _UNTIL_STEPS[-1])
        return f"--until {target:g}%"

    def points(self) -> list[Point]:
        """Return each variant's result as a `Point` record for `study.json`, best variant first."""
        has_ratios = not any(each.estimate.mean < 0 for each in self.standings)
        return [self._point(each, has_ratio=has_ratios) for each in self.standings]

    def _point(self, found: Contender, *, has_ratio: bool) -> Point:
        ratio, low, high = map(finite, (found.ratio, found.low, found.high)) if has_ratio else (None, None, None)
        return Point(
            name=found.name,
            mean=finite(found.estimate.mean),
            start=finite(found.estimate.low),
            end=finite(found.estimate.high),
            ratio=ratio,
            low=low,
            high=high,
            ties=found.ties,
            failures=self.repetitions - found.estimate.count,
            predicted=self._average_prediction(found.name),
            unranked=self.unranked.get(found.name, ""),
            label=self.design.label(found.name),
            **self._locate_in_grid(found.name),
            **_average_costs(self.runs[found.name]),
        )

    def _locate_in_grid(self, name: str) -> dict[str, Any]:
        design, count = self.design, len(self.design.factors)
        worlds = design.factors[-1].key == NETWORK
        if count < 2 or (len(self.values) < LEAST_IN_GRID and not worlds):
            return {}
        split = count - 1 if worlds else 1
        row, column = range(split), range(split, count)
        return {
            "row": design.name(name, row),
            "column": design.name(name, column),
            "row_label": design.label(name, row),
            "column_label": design.label(name, column),
        }

    def _average_prediction(self, name: str) -> float | None:
        key = PREDICTED.get(self.metric.key, "")
        if self.metric.label.unit == "ms":
            return self._average_bound(name, key)
        values = [row.numbers[key] for row in self.runs[name] if key in row.numbers]
        return fmean(values) if values else None

    def _average_bound(self, name: str, key: str) -> float | None:
        """Average a lower bound as the measured times are: geometrically, and over the same runs.

        Returns None if the bound does not hold, because of blocks that its check skips. With random delays it is an
        estimate, which the runs may undercut at random.
        """
        runs = [row.numbers for row in self.runs[name] if row.ok and self.metric.key in row.numbers]
        bounds = np.array([run.get(key, math.nan) for run in runs])
        if not runs or np.isnan(bounds).any():
            return None
        bound, measured = estimate(bounds, geometric=bool(bounds.all())).mean, self.estimates[name].mean
        holds = bound <= measured or math.isclose(bound, measured) or "bound.se_ms" in runs[0]
        return finite(bound) if holds else None


def _without_unfounded_zeros(rows: list[Row], metric: Metric) -> list[Row]:
    """Remove the values of a variant's halted runs, if they would be its only ones because the runs are too short."""
    if any(row.value_of(metric) is not None for row in rows if not row.has_halted):
        return rows
    went_on = any(row.ok and not row.has_halted for row in rows)
    if not went_on and any(row.outcome == STOPPED or row.ok for row in rows):
        return rows
    return [row.without(metric) for row in rows]


def _average_costs(rows: Sequence[Row]) -> dict[str, Any]:
    """Average the block interval, and the messages and kB per block, over the runs that committed something."""
    blocks = "consensus.committed_blocks"
    costs: dict[str, list[float]] = {"block_interval_ms": [], "messages_per_block": [], "kb_per_block": []}
    for row in (row for row in rows if row.ok and row.numbers.get(blocks)):
        run = row.numbers
        if (interval_ms := _block_interval_ms(row)) is not None:
            costs["block_interval_ms"].append(interval_ms)
        # A row without the steady figures has the totals.
        costs["messages_per_block"].append(run.get("running.messages_per_block", run["network.messages"] / run[blocks]))
        costs["kb_per_block"].append(run.get("running.bytes_per_block", run["network.bytes"] / run[blocks]) / 1e3)
    return {name: fmean(values) for name, values in costs.items() if values}


def _block_interval_ms(row: Row) -> float | None:
    """Return the time per final block: the inverse of the chain's growth, or else the mean gap between proposals.

    The gaps miss the pause after a pipeline's last burst, and a stall at either end of the run. But unless a run counts
    blocks, its growth includes the wait for the first commit, so it serves only if the gaps miss a stall.
    """
    run = row.numbers
    gap_ms, per_s = run.get("consensus.block_interval_ms.mean"), run.get("consensus.chain_growth_per_s")
    beyond_gaps_ms = 1e3 * counted_s(run) - (gap_ms or 0.0) * run.get("consensus.block_interval_ms.count", 0)
    misses_stall = row.outcome in (STOPPED, UNDECIDED) or 0 < run.get(STALL, 0.0) <= beyond_gaps_ms
    if per_s and (misses_stall or "engine.counted_blocks" in run):
        return 1e3 / per_s
    return gap_ms


def finite(value: float) -> float | None:
    """Round to 12 digits, which removes the rounding errors of logarithms. Returns None for NaN and infinity."""
    return float(f"{value:.12g}") if math.isfinite(value) else None
