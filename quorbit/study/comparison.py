"""The comparison of a study's variants: a table, and the verdict in words."""

from __future__ import annotations

import io
import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from types import MappingProxyType
from typing import Any, Final

import numpy as np

from quorbit.escaping import latex_table, markdown_table, write_csv
from quorbit.report.digits import number, rate_between
from quorbit.scenario import Scenario
from quorbit.scenario.check_protocol import is_lottery
from quorbit.study.left_out import left_out
from quorbit.study.metric import PREDICTED, Metric, Told, is_share
from quorbit.study.row import Row
from quorbit.study.unranked import unranked
from quorbit.study.verdict import NEGLIGIBLE, Contender, Estimate, pooled, standings
from quorbit.time_units import three_digits

BESIDE: Final[Mapping[str, Callable[[Mapping[str, float]], float | None]]] = {
    "a block every, ms": lambda found: found.get("consensus.block_interval_ms.mean"),
    "messages a block": lambda found: found["network.messages"] / found["consensus.committed_blocks"],
    "kB a block": lambda found: found["network.bytes"] / 1e3 / found["consensus.committed_blocks"],
}
"""What stands beside the metric, as means over repetitions: what the better value costs."""
WITH_THE_WAIT: Final = "consensus.transaction_latency_ms.mean"
"""What senders see. The finality of blocks leaves out how long a transaction waits for one."""
LONGER: Final = 1.1
"""The verdict on blocks says so if transactions take so many times as long in its first variant as in another."""


def default_metric(*, mined: bool) -> str:
    """Choose the metric of a comparison that names none: finality, or the stale rate if all chains are mined."""
    return "consensus.stale_rate.value" if mined else "consensus.finality_ms.p50"


def metric_for(scenarios: Iterable[Scenario]) -> str:
    """Choose the `default_metric` of scenarios that are about to run, whose protocols may be imported."""
    return default_metric(mined=all(is_lottery(scenario.consensus.protocol) for scenario in scenarios))


_SURE: Final = 1e-4
"""Intervals are not worth printing that are narrower than this share of their mean."""
_LOPSIDED: Final = 0.5
"""Intervals whose middle is off the mean by more than a quarter of their half width are printed by their ends."""
MOST_SENTENCES: Final = 5
"""Number of variants that are behind, or tie, up to which each is named."""


@dataclass(frozen=True)
class Comparison:
    """Variants beside each other, the best first."""

    metric: Metric
    over: Sequence[str]
    repetitions: int
    standings: Sequence[Contender]
    beside: Mapping[str, Mapping[str, float]]
    """Means of the columns in `BESIDE`, by variant."""
    predicted: Mapping[str, float]
    """What theory expects, by variant; empty for metrics of which it says nothing."""
    reasons: Mapping[str, str]
    """Why the first run of each variant that has no value has none."""
    left_out: Sequence[str]
    """Sentences on what the numbers leave out."""
    unranked: Mapping[str, str]
    """Why variants are not ranked; they stand at the end."""
    grid: Mapping[str, tuple[str, str]] | None = None
    """Row and column of each variant, where there are two things to compare by; None for a list of variants."""
    columns: Mapping[str, Comparison] = field(default_factory=dict)
    """The same variants by the numbers that a study chose to show, by their names; empty if it chose none."""
    caveat: str = ""
    """A sentence that goes before the verdict."""

    @classmethod
    def of(
        cls,
        rows: Sequence[Row],
        metric: str,
        over: Sequence[str],
        grid: Mapping[str, tuple[str, str]] | None = None,
        columns: Mapping[str, str] = MappingProxyType({}),
    ) -> Comparison:
        """Compare the rows of a study by one number of their results, and show others: `columns`, by their names."""
        repetitions = sorted({row.repetition for row in rows})
        found, number = {(row.variant, row.repetition): row for row in rows}, Metric(metric)
        names = dict.fromkeys(row.variant for row in rows)
        variants = {name: [row for row in rows if row.variant == name] for name in names}
        values = {
            name: [_value(found.get((name, repetition)), metric) for repetition in repetitions] for name in variants
        }
        not_ranked = unranked(number, variants)
        ranked = standings(values, higher_is_better=number.more_is_better, unranked=not_ranked)
        counted = [_counted(each, variants[each.name], metric) for each in ranked]
        return cls(
            metric=number,
            over=over,
            repetitions=len(repetitions),
            standings=[_possible(each, counted[0].estimate, variants[each.name], number) for each in counted],
            beside={name: _beside(some) for name, some in variants.items()},
            predicted=_predicted(rows, PREDICTED.get(metric, "")),
            reasons={row.variant: _reason(row, number) for row in reversed(rows) if _value(row, metric) is None},
            left_out=[*cls._with_the_wait(rows, number, over, ranked[0].name), *left_out(number, variants, not_ranked)],
            unranked=not_ranked,
            grid=grid,
            columns={name: cls.of(rows, shown, over, grid) for name, shown in columns.items()},
        )

    @classmethod
    def _with_the_wait(cls, rows: Sequence[Row], metric: Metric, over: Sequence[str], first: str) -> Iterator[str]:
        """A sentence if transactions are final sooner in another variant than in the one whose blocks are."""
        rows = [row for row in rows if WITH_THE_WAIT in row.numbers]
        if not metric.key.startswith("consensus.finality") or not rows:
            return
        found = cls.of(rows, WITH_THE_WAIT, over)
        soonest, ours = found.standings[0], next((each for each in found.standings if each.name == first), None)
        if ours is not None and ours.ratio > LONGER:
            times = f"after {found._mean(soonest)} in {soonest.name}, and after {found._mean(ours)} in {first}"
            yield f"But transactions also wait for a block: on average they are final {times}."

    def of_scenarios(self, scenarios: Iterable[Scenario]) -> Comparison:
        """Add a caveat if the compared scenarios have programs, which a simulation does not run."""
        with_programs = [each for each in scenarios if each.program]
        if not with_programs:
            return self
        protocols = list(dict.fromkeys(each.consensus.protocol for each in with_programs))
        programs = list(dict.fromkeys(program.title for each in with_programs for program in each.program))
        caveat = f"This is simulated {_listed(protocols)}: {_listed(programs)} did not run (see quorbit emulate)."
        return replace(self, caveat=caveat)

    def within(self, share: float) -> bool:
        """True if the interval of every variant that has values is at most such a share of its mean on either side."""
        known = [each.estimate for each in self.standings if each.estimate.count]
        return all(found.half <= share * abs(found.mean) for found in known)

    @property
    def label(self) -> str:
        """See `Metric.label`."""
        return self.metric.label

    @cached_property
    def _told(self) -> Told:
        """The unit in which people read the values."""
        return Told.of(self.metric.unit, [each.estimate.mean for each in self.standings if each.estimate.count])

    @cached_property
    def _told_beside(self) -> Mapping[str, Told]:
        """The same for what stands beside them."""
        units = {column: f" {column.partition(', ')[2]}" for column in BESIDE}
        return {
            column: Told.of(unit, [found[column] for found in self.beside.values() if column in found])
            for column, unit in units.items()
        }

    def verdict(self) -> str:
        """Who is ahead, who ties, and by how much, in words; and what that is worth."""
        return " ".join(self.sentences())

    def sentences(self) -> list[str]:
        """The sentences of the verdict, after the caveat if there is one."""
        return [self.caveat, *self._findings()] if self.caveat else self._findings()

    def _findings(self) -> list[str]:
        best, *others = (each for each in self.standings if each.name not in self.unranked)
        lacking = [self._failures(each) for each in self.standings if each.failures]
        if not best.estimate.count:
            return [f"No run has a value of {self.label.partition(',')[0]}.", *lacking]
        ties = [best.name, *(each.name for each in others if each.ties)]
        value, what = self._mean(best), self.metric.in_words
        if not others:
            sentences = [f"{best.name}: {what} {value}."]
        elif self.repetitions < 2:
            which = "best" if self.metric.has_a_better else "least"
            best_value = f"{best.name} has the {which} value of {what}, {value}"
            sentences = [f"{best_value}, but one repetition cannot tell who is ahead."]
        elif unsure := [each for each in others if each.unsure]:
            who = _listed(ties) if len(ties) <= MOST_SENTENCES else f"{len(ties)} variants"
            values = f"{best.name} has {value}, and {unsure[-1].name} {self._mean(unsure[-1])}"
            sentences = [f"{self.repetitions} repetitions are too few to tell {who} apart in {what}: {values}."]
        elif len(ties) > 1:
            who = _listed(ties) if len(ties) <= MOST_SENTENCES else f"{len(ties)} variants, {best.name} first,"
            sentences = [f"{who} tie in {what} at {value}{self._still_open()}."]
        else:
            is_first = f"is ahead in {what} with" if self.metric.has_a_better else f"has the least value of {what},"
            sentences = [f"{best.name} {is_first} {value}."]
        sentences += self._not_ranked()
        sentences += self._others([each for each in others if each.compared and not each.ties])
        if self.repetitions > 1:
            sentences += [self._beyond_compare(each) for each in others if each.estimate.count and not each.compared]
        return [*filter(None, [*sentences, *lacking, *self.left_out, self._scope()])]

    def _not_ranked(self) -> list[str]:
        """A sentence for each reason why variants are not ranked."""
        found: dict[str, list[str]] = {}
        for name, why in self.unranked.items():
            found.setdefault(why, []).append(name)
        sentences = []
        for why, names in found.items():
            who = _listed(names) if len(names) <= MOST_SENTENCES else f"{len(names)} variants"
            sentences.append(f"{who} {why} and {'is' if len(names) == 1 else 'are'} not ranked.")
        return sentences

    def _others(self, behind: Sequence[Contender]) -> list[str]:
        """A sentence for each that is behind, or one for all where there are many."""
        if len(behind) <= MOST_SENTENCES:
            return [self._behind(each) for each in behind]
        first, last = behind[0], behind[-1]
        how = "take" if self.metric.unit == " ms" else "have"
        what = "as long" if self.metric.unit == " ms" else "that"
        least, most = (f"{three_digits(each.ratio)} ({each.name})" for each in (first, last))
        return [f"The others {how} {least} to {most} times {what}."]

    def _behind(self, standing: Contender) -> str:
        if math.isnan(standing.ratio):  # nothing is so many times 0
            return f"{standing.name} has {self._mean(standing)}."
        takes = "takes" if self.metric.unit == " ms" else "has"
        what = " as long" if self.metric.unit == " ms" else " that"
        ratio, low, high = map(three_digits, (standing.ratio, standing.low, standing.high))
        # The best is one of those that fail least, whatever the others do when they do not fail.
        better = self.metric.has_a_better and (standing.ratio > 1) == self.metric.more_is_better
        but = ", but fails more often" if better else ""
        return f"{standing.name} {takes} {ratio} times{what} ({low} to {high}){but}."

    def _beyond_compare(self, standing: Contender) -> str:
        return f"{standing.name} has {self._mean(standing)}, in too few repetitions to compare."

    def _still_open(self) -> str:
        """How much those who tie may differ."""
        ends = [end for each in self.standings if each.ties for end in (each.low, each.high)]
        most = max((abs(end - 1) for end in ends if math.isfinite(end)), default=0.0)
        return f"; they may still differ by {number(100 * most, 1.0)} %" if most >= NEGLIGIBLE else ""

    def _failures(self, standing: Contender) -> str:
        why = self.reasons.get(standing.name, "it was not made")
        return f"{standing.name} has no value in {standing.failures} of {self.repetitions} repetitions ({why})."

    def _mean(self, standing: Contender) -> str:
        found = standing.estimate
        if self.metric.is_share and found.count:
            return rate_between(found.mean, found.low, found.high)
        one, unit = self._told
        found = replace(found, mean=found.mean / one, low=found.low / one, high=found.high / one)
        if not found.half or not math.isfinite(found.half) or found.half < _SURE * abs(found.mean):
            return f"{number(found.mean)}{unit}"
        places = max(0, 1 - math.floor(math.log10(found.half)))  # two digits of the interval say enough
        mean, half, low, high = (f"{value:,.{places}f}" for value in (found.mean, found.half, found.low, found.high))
        lopsided = abs(found.low + found.high - 2 * found.mean) > _LOPSIDED * found.half
        return f"{mean} ({low} to {high}){unit}" if lopsided else f"{mean} ± {half}{unit}"

    def _scope(self) -> str:
        if self.repetitions < 2:
            return ""
        interval = "brackets have 95 % intervals" if self.metric.is_share else "± is a 95 % interval"
        return f"Over {self.repetitions} repetitions that vary {_listed(self.over)}; {interval}."

    # As a table

    @property
    def _lacking(self) -> bool:
        return any(each.failures for each in self.standings)

    @property
    def header(self) -> list[str]:
        """Names of the table's columns."""
        within = [] if self.grid is None else list(dict.fromkeys(column for _, column in self.grid.values()))
        if self.columns:
            return [" / ".join(within), *self.columns]
        if self.grid is not None:
            return [self._told.label(self.label), *within]
        beside = [told.label(column) for column, told in self._told_beside.items()]
        return ["", self._told.label(self.label), "times the best", *beside, *(["no value"] if self._lacking else [])]

    def cells(self) -> list[list[str]]:
        """The table's rows, as text."""
        if self.columns:
            return self._side_by_side()
        if self.grid is not None:
            return self._pivoted(self.grid)
        return [
            [
                each.name,
                self._value_cell(each),
                "1" if each is self.standings[0] and each.estimate.count else self._times(each),
                *(self._beside_cell(each, column) for column in BESIDE),
                *([str(each.failures or "")] if self._lacking else []),
            ]
            for each in self.standings
        ]

    def _pivoted(self, grid: Mapping[str, tuple[str, str]]) -> list[list[str]]:
        notes = {name: f" (not ranked: {why})" for name, why in self.unranked.items()}
        found = {grid[each.name]: self._value_cell(each) + notes.get(each.name, "") for each in self.standings}
        rows = dict.fromkeys(row for row, _ in grid.values())
        return [[row, *(found.get((row, column), "–") for column in self.header[1:])] for row in rows]

    def _side_by_side(self) -> list[list[str]]:
        """A line for each variant or, in a grid, for each of its rows, with the values of all its columns in a cell."""
        places = self.grid or {each.name: (each.name, "") for each in self.standings}
        lines = dict.fromkeys(places[each.name][0] for each in self.standings)
        within = dict.fromkeys(column for _, column in places.values())
        means = [
            {places[each.name]: _mean_alone(each.estimate) for each in shown.standings}
            for shown in self.columns.values()
        ]
        return [[line, *(" / ".join(found[line, one] for one in within) for found in means)] for line in lines]

    def _value_cell(self, contender: Contender) -> str:
        return self._mean(contender).removesuffix(self._told.unit) if contender.estimate.count else "–"

    def _beside_cell(self, contender: Contender, column: str) -> str:
        value = self.beside[contender.name].get(column)
        return number(None if value is None else value / self._told_beside[column].one)

    def _times(self, standing: Contender) -> str:
        if standing.name in self.unranked:
            return f"not ranked: {self.unranked[standing.name]}"
        ratio = "–" if math.isnan(standing.ratio) else three_digits(standing.ratio)
        return f"{ratio} ({'unsure' if standing.unsure else 'tie'})" if standing.ties else ratio

    def to_dict(self) -> dict[str, Any]:
        """Everything, fit for JSON."""
        return {
            "metric": self.metric.key,
            "label": self.label,
            "verdict": self.verdict(),
            "sentences": self.sentences(),
            "over": list(self.over),
            "repetitions": self.repetitions,
            **({"columns": {name: shown.to_dict() for name, shown in self.columns.items()}} if self.columns else {}),
            "variants": [
                {
                    "name": each.name,
                    "mean": _finite(each.estimate.mean),
                    "from": _finite(each.estimate.low),
                    "to": _finite(each.estimate.high),
                    "ratio": _finite(each.ratio),
                    "low": _finite(each.low),
                    "high": _finite(each.high),
                    "ties": each.ties,
                    "failures": each.failures,
                    "predicted": self.predicted.get(each.name),
                    **({} if self.grid is None else dict(zip(("row", "column"), self.grid[each.name], strict=True))),
                    **self.beside[each.name],
                    "unranked": self.unranked.get(each.name, ""),
                }
                for each in self.standings
            ],
        }


def as_markdown(comparison: Comparison) -> str:
    """The table in Markdown."""
    return markdown_table(comparison.header, comparison.cells())


def as_latex(comparison: Comparison) -> str:
    """The table in LaTeX, for the package booktabs."""
    return latex_table(comparison.header, comparison.cells())


def as_csv(comparison: Comparison) -> str:
    """The variants as CSV, with plain numbers; for each of the numbers that a study shows, if it chose some."""
    text = io.StringIO()
    variants = [
        {"shown": name, **variant}
        for name, shown in comparison.columns.items()
        for variant in shown.to_dict()["variants"]
    ] or comparison.to_dict()["variants"]
    keys = list(dict.fromkeys(key for variant in variants for key in variant))
    write_csv(text, [keys, *([variant.get(key) for key in keys] for variant in variants)])
    return text.getvalue()


FORMATS: Final[Mapping[str, Callable[[Comparison], str]]] = {"markdown": as_markdown, "latex": as_latex, "csv": as_csv}
"""The formats in which a comparison can be printed for other tools, beside JSON."""


def _value(row: Row | None, metric: str) -> float | None:
    """The number of a row; None if the run failed, or has no such number."""
    return None if row is None or not row.ok else row.numbers.get(metric)


def _reason(row: Row, metric: Metric) -> str:
    """Why a run has no value of a metric."""
    if row.error:
        return row.error
    if not row.numbers.get("consensus.committed_blocks"):
        return "nothing was committed"
    return f"the run has no {metric.label.partition(',')[0]}"


def _possible(contender: Contender, best: Estimate, rows: Sequence[Row], metric: Metric) -> Contender:
    """A contender whose intervals stay within what the metric can be in its runs."""
    limits = [metric.most(row.numbers) for row in rows if _value(row, metric.key) is not None]
    known = [limit for limit in limits if limit is not None]
    most = sum(known) / len(known) if known and len(known) == len(limits) else math.inf
    least = -math.inf if metric.least is None else metric.least
    found = contender.estimate
    if not math.isfinite(found.half):
        return contender
    low, high = max(found.low, min(least, found.mean)), min(found.high, max(most, found.mean))
    furthest = most / best.low if best.low > 0 else math.inf
    return replace(
        contender,
        estimate=replace(found, low=low, high=high),
        low=max(contender.low, least),
        high=min(contender.high, max(furthest, contender.ratio)),
    )


def _counted(contender: Contender, rows: Sequence[Row], metric: str) -> Contender:
    """A contender whose share is that of all things in its repetitions: few forks say more together than each alone."""
    if not is_share(metric):
        return contender
    keys = [metric.removesuffix("value") + key for key in ("count", "of")]
    found = [[row.numbers.get(key, 0.0) for key in keys] for row in rows if row.ok]
    hits, of = np.array([counts for counts in found if counts[1]], dtype=np.float64).reshape(-1, 2).T
    return replace(contender, estimate=pooled(hits, of)) if len(of) else contender


def _predicted(rows: Sequence[Row], key: str) -> dict[str, float]:
    """The mean of a number over repetitions, by variant."""
    values: dict[str, list[float]] = {}
    for row in rows:
        if key in row.numbers:
            values.setdefault(row.variant, []).append(row.numbers[key])
    return {variant: sum(found) / len(found) for variant, found in values.items()}


def _beside(rows: Sequence[Row]) -> dict[str, float]:
    found = {}
    for column, compute in BESIDE.items():
        committed = [row.numbers for row in rows if row.ok and row.numbers.get("consensus.committed_blocks")]
        values = [value for numbers in committed if (value := compute(numbers)) is not None]
        if values:
            found[column] = sum(values) / len(values)
    return found


def _mean_alone(found: Estimate) -> str:
    """A mean with the digits that its interval leaves it."""
    if not found.count:
        return "–"
    width = found.high - found.low
    whole = round(found.mean)
    mean = whole if math.isclose(found.mean, whole, rel_tol=1e-9) else found.mean
    return number(mean, width if math.isfinite(width) else 0.0)


def _listed(names: Sequence[str]) -> str:
    *others, last = names
    return f"{', '.join(others)} and {last}" if others else last


def _finite(value: float) -> float | None:
    """A number without the last digits, which logarithms leave to rounding."""
    return float(f"{value:.12g}") if math.isfinite(value) else None
