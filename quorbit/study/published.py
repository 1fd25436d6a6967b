"""Published experiments: studies that repeat a measurement by others, each with the number that was published.

They are the files in `scenarios/papers/` that have a table `[published]` beside `[study]`.
"""

import math
import tomllib
from collections.abc import Sequence
from copy import replace
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Literal, Self

import msgspec
import numpy as np

from quorbit.example_menu import shipped_study
from quorbit.scenario import load_scenario
from quorbit.scenario.labels import PERCENT
from quorbit.study.design.study_file import Study, read_study
from quorbit.study.metrics.metric import Metric
from quorbit.study.metrics.ranking import Estimate, estimate
from quorbit.study.published_statistics import Probe, Statistic
from quorbit.study.runs.row import Job, Row
from quorbit.study.runs.run_key import run_key
from quorbit.study.runs.sweep import Sweep

Positive = Annotated[float, msgspec.Meta(gt=0)]
Outcome = Literal["hit", "explained_miss", "unexplained_miss", "no_target"]


class Case(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One cell of a published table: its value, and the settings or the pair of endpoints that describe it."""

    value: Positive
    settings: tuple[str, ...] = msgspec.field(name="set", default=())
    between: tuple[str, str] | None = None
    """For the statistic `round_trip`, which measures all cells in one run."""


class Published(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A number from a publication that Quorbit tries to reproduce, with the tolerance and Quorbit's recorded result."""

    source: str
    """Where the number was published, and what it measures."""
    value: Positive
    """The published number, in the unit of the study's metric. A share is in per cent."""
    within_percent: Positive
    """The largest difference, in percent, between our mean and the published `value` that still counts as a match."""
    as_factor: bool = False
    """True if the tolerance applies to the larger of the two over the smaller, so that 50 % is a factor of 1.5."""
    fixed: float = 0.0
    """A part of `value` that is a setting, such as a wait. Only the rest is compared."""
    fitted: str = ""
    """What was fitted to this number; empty if ours is a prediction."""
    because: str = ""
    """What is known about a miss. A miss without this note is a new one, and fails `quorbit reproduce`."""
    explained: bool = False
    """True if `because` names the cause of the miss."""
    target: bool = True
    """False if no model could be expected to predict the number; `because` then gives the reason."""
    statistic: Statistic | None = None
    """The statistic that was published, if it is not the study's metric."""
    window_s: tuple[float, float] = (0.0, math.inf)
    """The (start, end) times in seconds within which a block must be proposed to count towards `statistic`."""
    cases: tuple[Case, ...] = ()
    """The cells of a published table, each run once. `value` is then their mean."""
    ours: Positive
    """The mean that this release measures, in the unit of `value`."""
    ours_within_percent: Positive
    """The largest allowed difference between a new mean and `ours`."""

    def __post_init__(self) -> None:
        if self.explained and not self.because.strip():
            raise ValueError("explained = true needs the cause of the miss in because")
        if self.fixed >= self.value:
            raise ValueError("fixed must be less than value")

    def judge(self, mean: float) -> Outcome:
        """Return how a measured `mean` compares with the published number. No cause explains a missing value."""
        if not self.target:
            return "no_target"
        if self.is_hit(mean):
            return "hit"
        return "explained_miss" if self.explained and not math.isnan(mean) else "unexplained_miss"

    def has_moved(self, mean: float) -> bool:
        """Return True if a newly measured `mean` no longer matches the result recorded for this release of Quorbit.

        The tolerance is `ours_within_percent`. NaN never matches.
        """
        return not abs(mean / self.ours - 1) <= self.ours_within_percent / 100

    def is_hit(self, mean: float) -> bool:
        """Return True if `mean` is within the tolerance of the published number. Returns False for NaN."""
        ratio = self.compare(mean)
        if self.as_factor and 0 < ratio < 1:
            ratio = 1 / ratio
        return abs(ratio - 1) <= self.within_percent / 100

    def compare(self, mean: float) -> float:
        """Return the ratio of `mean` to the published number, both without their `fixed` part."""
        return (mean - self.fixed) / (self.value - self.fixed)


@dataclass(frozen=True)
class Experiment:
    """A study, and the published number that it should reproduce."""

    name: str
    study: Study
    published: Published

    @classmethod
    def named(cls, name: str) -> Self:
        """Read the experiment with this name. Raises ValueError if its file is missing or invalid."""
        file = shipped_study(Path("papers", name))
        if file is None:
            raise ValueError(f"{name}: is no published experiment")
        study = read_study(file)
        try:
            published = msgspec.convert(tomllib.loads(file.read_text(encoding="utf-8"))["published"], Published)
        except msgspec.ValidationError as error:
            raise ValueError(f"{file}: [published]: {error}") from None
        return cls(name, study, published)

    def list_jobs(self) -> list[Job]:
        """Return the runs that the experiment needs: one per repetition, or one per cell if it reproduces a table."""
        study, published, file = self.study, self.published, Path(self.study.scenario)
        pairs = tuple(case.between for case in published.cases if case.between)
        if pairs:
            scenario = load_scenario(file, study.settings)
            jobs = [Job(run_key(scenario), self.name, 1, scenario)]
        elif published.cases:
            scenarios = [load_scenario(file, [*study.settings, *case.settings]) for case in published.cases]
            jobs = [Job(run_key(each), self.name, number, each) for number, each in enumerate(scenarios, 1)]
        else:
            sweep = Sweep.of({self.name: load_scenario(file, study.settings)}, study.over)
            jobs = [*sweep.jobs(number) for number in range(1, study.repeat + 1)]
        if published.statistic is None:
            return jobs
        probe = Probe(published.statistic, published.window_s, pairs)
        suffix = "/".join(map(str, (probe.statistic, *probe.window_s, *pairs)))
        return [replace(job, key=f"{job.key}/{suffix}", probe=probe) for job in jobs]

    def read_values(self, row: Row) -> list[float]:
        """Return the measured quantity from a run's summary, or one for each pair; NaN if it is missing."""
        key = self.published.statistic or self.study.metric
        keys = [f"{key}.{index}" for index, case in enumerate(self.published.cases) if case.between] or [key]
        values = [row.numbers.get(each, math.nan) if row.ok else math.nan for each in keys]
        return [100 * value for value in values] if self.unit == PERCENT else values

    @property
    def unit(self) -> str:
        return Metric(self.study.metric).label.unit

    def summarise(self, rows: Sequence[Row]) -> tuple[Estimate, list[float | None]]:
        """Return Quorbit's mean value for this experiment, and a list of deviations from the published values.

        `rows` has one result per job of `list_jobs`, in the same order. The deviations are percentages, one per cell of
        the published table. The list is empty if only one number was published.
        """
        values = np.array([*self.read_values(row) for row in rows])
        if not self.published.cases:
            # As in every study, a positive metric has a geometric mean, unless it is a chain's output.
            is_arithmetic = self.published.statistic is not None or Metric(self.study.metric).is_output
            found = estimate(values, geometric=not is_arithmetic and not (values <= 0).any())
            return replace(found, low=max(found.low, 0.0)), []  # times, rates and shares are not negative
        errors = 100 * (values / [case.value for case in self.published.cases] - 1)
        return estimate(values.mean(keepdims=True)), [None if math.isnan(each) else each for each in errors.tolist()]
