"""Published experiments: studies that measure again what others have measured, each with their number.

They are the files in `scenarios/papers/` that have a table `[published]` beside `[study]`.
"""

from __future__ import annotations

import math
import tomllib
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Self

import msgspec

from quorbit.example_menu import shipped_study
from quorbit.study.published_statistics import Statistic
from quorbit.study.study_file import Study, read_study

Positive = Annotated[float, msgspec.Meta(gt=0)]


class Case(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One cell of a published table: the settings that describe it, and its value."""

    settings: tuple[str, ...] = msgspec.field(name="set")
    value: Positive


class Published(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A number that others have published, and how near to it ours is to be."""

    source: str
    """Where it stands, and what it is there."""
    value: Positive
    """The number, in the unit of the study's metric."""
    within_percent: Positive
    """The most by which the mean of our runs may differ from it."""
    because: str = ""
    """Why ours is another, if it is and we know."""
    target: bool = True
    """False if no model could be expected to predict the number; `because` then gives the reason."""
    statistic: Statistic = "metric"
    """The statistic that was published, if a result does not have it."""
    window_s: tuple[float, float] = (0.0, math.inf)
    """The times of proposal of the blocks that such a statistic covers."""
    cases: tuple[Case, ...] = ()
    """The cells of a published table, each run once. `value` is then their mean."""
    ours: Positive
    """The mean that this release measures, in the same unit."""
    ours_within_percent: Positive
    """The most by which a new mean may differ from `ours`, whatever the published number is."""

    def has_moved(self, mean: float) -> bool:
        """Return True if a mean is no longer our pinned value, or is NaN."""
        return not abs(mean / self.ours - 1) <= self.ours_within_percent / 100

    def is_hit(self, mean: float) -> bool:
        """True if this mean is near enough; NaN is not."""
        return abs(mean / self.value - 1) <= self.within_percent / 100


@dataclass(frozen=True)
class Experiment:
    """A study of ours, and the number that it is to repeat."""

    name: str
    study: Study
    published: Published

    @classmethod
    def named(cls, name: str) -> Self:
        """The experiment in the file of that name. Raises ValueError with a sentence."""
        file = shipped_study(Path("papers", name))
        if file is None:
            raise ValueError(f"{name}: is no published experiment")
        study = read_study(file)
        try:
            published = msgspec.convert(tomllib.loads(file.read_text(encoding="utf-8"))["published"], Published)
        except msgspec.ValidationError as error:
            raise ValueError(f"{file}: [published]: {error}") from None
        return cls(name, study, published)
