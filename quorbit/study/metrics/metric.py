"""The metrics by which a study can compare its variants, each with its unit, its limits and whether more is better."""

import math
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from functools import cache, cached_property
from typing import Final, get_args, get_origin

from quorbit.diagnosis.compared_times import DONE
from quorbit.measure.protocol_values import ValueStatistics
from quorbit.measure.result_structs import LESS, MORE, AtMost, OutOf
from quorbit.measure.statistics import Rate, Summary
from quorbit.result.model import Result
from quorbit.result.schema import Definition, all_keys, definitions
from quorbit.scenario.formulas import Formula
from quorbit.scenario.labels import PERCENT, Label, label_from_name
from quorbit.study.metrics.direction import Term, derive_direction, split_direction
from quorbit.study.metrics.hints import hint_for_metric
from quorbit.study.metrics.labels import label_measured, label_metric

PREDICTED: Final = {
    "running.finality_ms.p50": "bound.median_ms",
    "consensus.finality_ms.p50": "bound.median_ms",
    "consensus.finality_ms.mean": "bound.finality_ms",
    "consensus.fork_rate.value": "bound.fork_rate.predicted",
    "consensus.stale_rate.value": "bound.stale_rate.predicted",
    "consensus.byzantine_revenue_total.value": "consensus.byzantine_revenue_total.predicted",
}
"""For each metric with a theoretical value, the result key that holds that value."""
SUCCESS: Final = "success_rate"
"""The share of repetitions that stayed safe and made progress. A single run has 1 or 0."""
_OF_THE_STOP: Final = (
    "consensus.longest_pause",
    "stalls.",
    "consensus.downtime.",
    "outcome.",
    "faults.",
    "epochs.exposure.",
)
_UNDECLARED: Final = Definition("", float, True, True, "", "", "", False, None, None, False, (), False)
_NEXT_KEY: Final = rf"\.\w+[\s)]*[-+*/%,][\s(]*(?:{'|'.join(Result.__struct_fields__)})\."
_STATISTIC: Final = rf"\.(?:{'|'.join(ValueStatistics.__struct_fields__)})(?=\s*(?:[-+*/%),]|$))"
_MEASURED: Final = rf"measured\.(?:(?!{_NEXT_KEY}).)+?{_STATISTIC}"
"""The key of a value that a protocol has measured. Its name is any text, so only the statistic marks its end. After a
misspelt statistic, the name must not extend into the next key of a list or a formula."""
_DOTTED: Final = re.compile(rf"(?<![\w.])(?:{_MEASURED}|[^\W\d][\w.]*)")
Numbers = Mapping[str, float]
"""The numeric results of one run, by dotted key."""


@dataclass(frozen=True)
class Metric:
    """A number for each run, identified by its key. Creating one never executes a user's code.

    The key is that of a result's value, such as `consensus.finality_ms.p50`, a formula over such keys, or the name of a
    Python function, "module:function". "maximise" or "minimise" before it states which values are better.
    """

    text: str
    key: str = field(init=False)
    """The text without a stated direction."""

    def __post_init__(self) -> None:
        """Raise ValueError with a suggestion if the key is not a metric, so that a study fails before it runs."""
        object.__setattr__(self, "key", split_direction(self.text)[0])
        if self.key.startswith("measured.") and not re.search(_MEASURED, self.key):
            statistics = ", ".join(ValueStatistics.__struct_fields__)
            raise ValueError(f"{self.key}: is not a metric; write measured.NAME and then a dot and one of {statistics}")
        if _is_formula(self.key):
            if any(part.is_success for part in self._formula[1].values()):
                raise ValueError(f"{self.key}: {SUCCESS} cannot be in a formula, which is computed for each run")
        elif not (_is_declared(self.key) or is_function(self.key)):
            raise ValueError(f"{self.key}: is not a metric; {hint_for_metric(self.key, _metric_definitions())}")

    @cached_property
    def _formula(self) -> tuple[Formula, dict[str, Metric]]:
        """The formula, and the metric for each of its names. Keys such as `faults.0.effect.count` are not Python."""
        text, names = _rename_parts(self.key)
        try:
            formula = Formula(text)
        except ValueError:
            formula = None
        if formula is None or not names:
            form = 'metrics and numbers with + - * / and brackets, such as "network.bytes / workload.final"'
            raise ValueError(f"{self.key}: a formula must be {form}")
        return formula, {name: Metric(key) for key, name in names.items()}

    @property
    def is_own(self) -> bool:
        """True for a user's formula or function."""
        return _is_formula(self.key) or is_function(self.key)

    @property
    def is_reported(self) -> bool:
        """True if a user's function or protocol supplies the value, which it may do without any block."""
        if _is_formula(self.key):
            return all(part.is_reported for part in self._formula[1].values())
        return is_function(self.key) or _is_measured(self.key)

    @cached_property
    def _definition(self) -> Definition:
        if self.is_own:
            parts = self._formula[1].values() if _is_formula(self.key) else ()
            return _UNDECLARED._replace(signed=not parts or "-" in self.key or any(one.least is None for one in parts))
        return next(definition for key, definition in _metric_definitions().items() if fnmatchcase(self.key, key))

    @cached_property
    def condition(self) -> str:
        """The words with which the reference limits this metric to some runs, such as "only with clients", or ""."""
        found = re.search(r"\bOnly (.*?)\.(?: |$)", " ".join(self._definition.meaning.split()))
        return "" if found is None else f"only {found[1]}"

    @cached_property
    def better(self) -> str:
        """Which values are better: "less", "more", or "" if that is not known."""
        stated = split_direction(self.text)[1]
        if stated or not _is_formula(self.key):
            return stated or self._definition.better or ""
        parts = self._formula[1]
        terms = {name: Term(frozenset([part.better]), 0 if part.least is None else 1) for name, part in parts.items()}
        return derive_direction(_rename_parts(self.key)[0], terms)

    @property
    def more_is_better(self) -> bool:
        return self.better == MORE.which

    @property
    def has_direction(self) -> bool:
        """True if the metric can rank variants, because either lower or higher values are defined as better."""
        return bool(self.better)

    def most(self, numbers: Numbers) -> float | None:
        """Return the largest value that a run could have had, given its metrics by key; None if none is known."""
        limit = self._definition.limit
        if limit is None and self.label.unit == PERCENT and not self.is_own:
            return 1.0
        if limit is None:  # nothing takes longer than the run
            timed = self.among and self.label.unit == "ms" and "engine.virtual_s" in numbers
            return 1e3 * numbers["engine.virtual_s"] if timed else None
        if isinstance(limit.limit, float):
            return limit.limit
        most, in_unit = numbers.get(limit.limit), numbers.get(limit.unit) if limit.unit else 1.0
        if most is None or not in_unit:
            return None
        return most * numbers[self.key] / in_unit if limit.unit else most

    @property
    def least(self) -> float | None:
        """The smallest possible value of the metric; None if it may be negative."""
        return None if self._definition.signed else 0.0

    @property
    def among(self) -> tuple[tuple[str, OutOf], ...]:
        """The counts that show how much of a run this metric covers, as pairs that describe a part and its total.

        For example, a latency covers only the final blocks out of all proposed blocks. Each pair is (result key of the
        part, `OutOf` with the key of the total).
        """
        if _is_formula(self.key):
            return tuple({each[0]: each for part in self._formula[1].values() for each in part.among}.values())
        summary = self.key.rpartition(".")[0]
        struct = summary.rpartition(".")[0]
        pairs = []
        for each in self._definition.among:
            total = struct + each.key if each.key.startswith(".") else each.key
            pairs.append((each.got or f"{summary}.count", each._replace(key=total)))
        return tuple(pairs)

    @property
    def misses_stops(self) -> bool:
        """True if a stop could flatter the value. It cannot if more is better, or if the metric measures the stop."""
        is_spared = self.more_is_better or self.key.startswith(_OF_THE_STOP) or self.is_prediction
        return bool(self.among) or (self.needs_finality and not is_spared)

    @property
    def is_latency(self) -> bool:
        """True for a time that blocks, transactions or an algorithm take, of which less makes a variant "faster"."""
        is_time = self.label.unit == "ms" and self.better == LESS.which and not self.is_own
        return is_time and bool(self.among or self.key.startswith("propagation.") or self.key == DONE)

    @property
    def includes_backlog(self) -> bool:
        """True for a time that includes the wait in the mempool, and so keeps growing under an overload."""
        is_wait = re.search(r"(latency|confirmation\w*|in_mempool)_ms\.(?!min$)", self.key)
        return self.is_latency and bool(is_wait)

    @property
    def includes_final_stall(self) -> bool:
        """True for a time that keeps growing once the chain has stopped."""
        return self.key in ("stalls.longest_ms", "consensus.longest_pause_ms", "consensus.downtime.without_quorum_s")

    @property
    def is_success(self) -> bool:
        return self.key == SUCCESS

    @cached_property
    def needs_finality(self) -> bool:
        """False if a run measures this before any block is final. Only a chain with a head then has a stale rate."""
        if _is_formula(self.key):
            return any(part.needs_finality for part in self._formula[1].values())
        early = r"measured\.|propagation\.|consensus\.(.+\.)?(heads\.|(stale|fork)_rate\.(value|estimated)$)"
        return not re.match(early, self.key)

    @property
    def needs_transactions(self) -> bool:
        """True if empty blocks give this metric no value, or always the same."""
        of_transactions = r"workload\.|(consensus|running)\.(transaction|confirmation|median_parts)"
        return any(re.match(of_transactions, key) for key in self.inputs)

    @property
    def inputs(self) -> list[str]:
        """The keys of the numbers from which a run's value is taken."""
        return [part.key for part in self._formula[1].values()] if _is_formula(self.key) else [self.key]

    def value(self, numbers: Numbers, *, ok: bool) -> float | None:
        """Return a run's value, given its metrics. A run that failed a check counts only for the success rate."""
        if not (ok and _is_formula(self.key)):
            return numbers.get(self.key) if ok or self.is_success else None
        formula, parts = self._formula
        try:
            value = float(formula.value({name: numbers[part.key] for name, part in parts.items()}))
        except KeyError, ArithmeticError, RecursionError:
            return None
        return value if math.isfinite(value) else None

    @property
    def is_share(self) -> bool:
        """True if the metric is a proportion of counted events, such as the fork rate."""
        return self.key.endswith(".value") and self._definition.type is Rate

    @property
    def is_share_of_heads(self) -> bool:
        """True for a share of votes or of time in a chain with heads, of which a run does not store the counts."""
        return ".heads." in self.key and self._definition.limit == AtMost(1.0)

    @property
    def is_prediction(self) -> bool:
        """True for a value that a formula gives, and that no run counts."""
        return self.key.startswith("bound.") or self.key.endswith((".predicted", ".estimated"))

    @property
    def is_plain_share(self) -> bool:
        """True for a measured share that a run stores without its counts, such as that of final transactions."""
        return self._definition.type is float and self.label.unit == PERCENT and bool(self._definition.better)

    @property
    def is_amount(self) -> bool:
        """True for an amount that a rare event may raise from 0, unlike a median or a number of the scenario."""
        return self.is_own or (self._definition.type is not Summary and self._definition.better == LESS.which)

    @property
    def needs_faults(self) -> bool:
        """True if the metric is the same in all runs without faults."""
        return self.key.startswith("consensus.chain_quality.")

    @property
    def is_of_one_table(self) -> bool:
        """True if the metric covers one host group."""
        return self.key.startswith("consensus.by_committee.")

    @property
    def measured_name(self) -> str | None:
        """The protocol's name for the value of which this is a statistic; None for other metrics."""
        return self.key.removeprefix("measured.").rpartition(".")[0] if _is_measured(self.key) else None

    @property
    def counts_events(self) -> bool:
        """True for a number of unwanted events, such as stale blocks or view changes."""
        definition = self._definition
        return definition.type is int and definition.better == LESS.which and definition.unit in ("", "blocks")

    @property
    def counts_blocks(self) -> bool:
        """True for a number or a counted share of blocks which, in a mining run, the miners' random wins decide."""
        is_count = self.key.endswith(("_rate.count", ".stale_blocks", ".reversed_blocks"))
        return self.is_share or (is_count and self.key.startswith("consensus."))

    @property
    def counts_forks(self) -> bool:
        """True for a fork rate or a stale rate, which depend on the block interval."""
        is_named_so = re.search(r"(fork|stale)_rate\.(value|predicted|estimated)$", self.key)
        return self._definition.type is Rate and bool(is_named_so)

    @property
    def is_counted_fork_rate(self) -> bool:
        """True for a fork rate or a stale rate that is counted, and so needs many blocks."""
        return self.counts_forks and self.is_share

    @property
    def is_estimated_fork_rate(self) -> bool:
        return self.counts_forks and self.key.endswith(".estimated")

    @cached_property
    def is_output(self) -> bool:
        """True for what a chain gets done, such as its blocks or its throughput. A halted chain has a value of it."""
        if not _is_formula(self.key):
            return self._definition.is_output
        parts = self._formula[1].values()
        # A share of the offered load is output too.
        limits = [part._definition.limit for part in parts if part.is_output]
        loads = {each.limit for each in limits if each is not None}
        return all(part.is_output or part.key in loads for part in parts)

    @property
    def adds_up(self) -> bool:
        """True if one long run would give the arithmetic mean of short ones. A geometric mean would be too low."""
        return self.is_share or self.is_estimated_fork_rate or self.is_output

    @property
    def needs_forks(self) -> bool:
        """True if the metric is 0 in a chain that cannot fork."""
        return self.counts_forks or self.key in ("consensus.stale_blocks", "consensus.max_reorg_depth")

    @property
    def is_steady(self) -> bool:
        """True if the metric does not depend on the length of a run in a steady state: a typical time, or a share."""
        is_typical_time = self.label.unit == "ms" and self.key.endswith((".p50", ".mean"))
        return is_typical_time or self.is_share or self.is_estimated_fork_rate

    @property
    def suits_counted_runs(self) -> bool:
        """True for a latency, share or rate. A total, such as committed blocks, compares only runs of equal time."""
        return bool(self.among) or self.is_steady or self.is_success or self.key.endswith("_per_s")

    @property
    def is_total(self) -> bool:
        """True for a count over the whole run, such as its blocks or its messages."""
        return self._definition.type is int

    @cached_property
    def label(self) -> Label:
        """The metric's display name and unit, such as "Median finality" in ms."""
        if self.is_own:
            return label_from_name(self.key.partition(":")[2]) if is_function(self.key) else Label(self.key)
        if self.measured_name is not None:
            return label_measured(self.measured_name, self.key.rpartition(".")[2])
        return label_metric(self.key, self._definition.unit)

    @property
    def theory(self) -> str:
        """The label for this metric's theoretical value in a figure: "lower bound" for a time, otherwise "theory"."""
        return "lower bound" if self.label.unit == "ms" else "theory"


def is_metric(key: str) -> bool:
    """Return True if `key` is a metric of any kind, and so not a scenario's key or a heading."""
    key = split_direction(key)[0]
    if _is_formula(key):
        return any(map(_is_declared, _DOTTED.findall(key)))
    return _is_declared(key) or is_function(key)


def split_metrics(text: str) -> tuple[str, ...]:
    """Split a list of metrics at its commas, except those within the name of a measured value."""
    return tuple(re.findall(rf"(?:{_MEASURED}|[^,])+", text))


def is_function(key: str) -> bool:
    """Return True if `key` has the form "package.module:function"."""
    module, _, name = key.partition(":")
    return all(part.isidentifier() for part in (*module.split("."), name))


def _rename_parts(formula: str) -> tuple[str, dict[str, str]]:
    """Return a formula with a Python name in place of each key, and those names by key."""
    names = {key: f"m{at}" for at, key in enumerate(_DOTTED.findall(formula))}
    return _DOTTED.sub(lambda found: names[found[0]], formula), names


@cache
def _is_formula(key: str) -> bool:
    # A name for which a `*` stands, such as that of a type of message, may have a hyphen.
    if key in _metric_definitions() or _is_measured(key):
        return False
    return bool(re.search(r"[+*/%()]| -|- |-(\d|\w+\.\w+\.)", key)) or ("-" in key and not _is_declared(key))


def _is_measured(key: str) -> bool:
    found = re.match(_MEASURED, key)
    return found is not None and found[0] == key


def _is_declared(key: str) -> bool:
    return _is_measured(key) or any(fnmatchcase(key, each) for each in _metric_definitions())


@cache
def _metric_definitions() -> dict[str, Definition]:
    """Return the definition of every metric by dotted key. A `*` in a key matches any name."""
    return dict(_numbers()) | {SUCCESS: _UNDECLARED._replace(better=MORE.which, limit=AtMost(1.0))}


def _numbers() -> Iterator[tuple[str, Definition]]:
    for definition in all_keys():
        kind, key = definition.type, definition.key.replace("faults[]", "faults.*")
        if "[]" in key:
            continue
        if kind in (Summary, Rate):
            for part in definitions(kind):
                better = definition.better if part.better is None else part.better
                yield f"{key}.{part.key}", definition._replace(better=better)
        elif get_origin(kind) is Mapping and get_args(kind)[1] in (int, float):
            yield f"{key}.*", definition
        elif kind in (int, float):
            yield key, definition
