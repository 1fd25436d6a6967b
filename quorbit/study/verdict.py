"""The verdict on several variants: who is ahead, who ties, and by how much, as far as the repetitions can tell.

Repetition k draws the same for every variant, so differences are taken pair by pair. A difference is called one if a
paired t test finds it at 5 %, corrected for the number of pairs (Holm, Scandinavian Journal of Statistics 1979), and if
it is more than 1 %. A variant that fails more often than another is never called better.

Numbers that are all above 0, as times are, go by their logarithms: variants then differ by a factor, and one very slow
repetition does not hide what all others agree on. Their means are geometric (Fleming & Wallace, CACM 1986).
"""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from itertools import combinations
from typing import Final

import numpy as np
from scipy.special import stdtr, stdtrit

from quorbit.measure.statistics import wilson
from quorbit.network.arrays import FloatArray

LEVEL: Final = 0.05
"""The probability of calling a difference where there is none, over all pairs of a study."""
NEGLIGIBLE: Final = 0.01
"""Differences of a smaller share than this are a tie, however sure they are."""
OPEN: Final = 2.0
"""Variants are not alike if one may still have so many times the value of the other."""


@dataclass(frozen=True)
class Estimate:
    """A mean over repetitions with the ends of its 95 % interval, which is endless with fewer than two values."""

    mean: float
    low: float
    high: float
    count: int
    """Number of repetitions that have a value."""

    @property
    def half(self) -> float:
        """Half the width of the interval."""
        return (self.high - self.low) / 2


@dataclass(frozen=True)
class Contender:
    """A variant beside the best one.

    `ratio`, `low` and `high` say how many times the best's value it has, with a 95 % interval over pairs; NaN if the
    best has 0 or they have no repetition in common.
    """

    name: str
    estimate: Estimate
    failures: int
    """Number of repetitions in which it has no value: nothing was committed, or the run failed."""
    ratio: float
    low: float
    high: float
    compared: bool
    """True if it and the best have values in two repetitions or more."""
    ties: bool
    """True if it was compared with the best, and the repetitions cannot tell the two apart."""

    @property
    def unsure(self) -> bool:
        """True if it ties because there are few repetitions, not because it is like the best."""
        return self.ties and (self.low < 1 / OPEN or self.high > OPEN)


def estimate(values: FloatArray, *, geometric: bool = False) -> Estimate:
    """The mean of independent values, float64[repetitions] with NaN where there is none, and its t interval."""
    known = values[~np.isnan(values)]
    if not len(known):
        return Estimate(math.nan, -math.inf, math.inf, 0)
    if geometric:
        return Estimate(*_factor(np.log(known)), len(known))
    mean, half = float(known.mean()), _half(known)
    return Estimate(mean, mean - half, mean + half, len(known))


def pooled(hits: FloatArray, of: FloatArray) -> Estimate:
    """The share of hits among the things of all repetitions, both float64[repetitions], and Wilson's interval.

    Where repetitions differ by more than chance among their things, it is that of so many fewer things (Rao & Scott,
    Biometrics 1992).
    """
    share = hits.sum() / of.sum()
    spread = 1.0
    if 0 < share < 1 and len(of) > 1:
        spread = float(((hits - of * share) ** 2 / (of * share * (1 - share))).sum()) / (len(of) - 1)
    low, high = wilson(float(hits.sum()) / max(1.0, spread), float(of.sum()) / max(1.0, spread))
    return Estimate(float(share), low, high, len(of))


def standings(
    values: Mapping[str, Sequence[float | None]],
    *,
    higher_is_better: bool = False,
    unranked: Collection[str] = (),
) -> list[Contender]:
    """The variants, the best first. `values` has one for each repetition, None where a variant has none.

    The best is the one with the best mean among those that fail least. Those that are `unranked` come last, and are
    compared with nobody; there must be others.
    """
    arrays = {name: np.array(row, dtype=np.float64) for name, row in values.items()}
    geometric = not any((row <= 0).any() for row in arrays.values())
    failures = {name: int(np.isnan(row).sum()) for name, row in arrays.items()}
    means = {name: estimate(row, geometric=geometric) for name, row in arrays.items()}
    sign = -1 if higher_is_better else 1

    def rank(name: str) -> tuple[bool, float]:
        return math.isnan(means[name].mean), sign * means[name].mean

    nothing = math.nan, math.nan, math.nan
    beyond = [Contender(name, means[name], failures[name], *nothing, False, False) for name in unranked]
    arrays = {name: np.log(row) if geometric else row for name, row in arrays.items() if name not in unranked}
    least = min(failures[name] for name in arrays)
    best = min((name for name in arrays if failures[name] == least), key=rank)
    apart = _told_apart(arrays, geometric)
    found = []
    for name in sorted(arrays, key=lambda name: (name != best, *rank(name))):
        differences = _paired(arrays[name], arrays[best])
        ratio = _factor(differences) if geometric else _share(differences, means[name].mean, means[best].mean)
        compared = len(differences) > 1
        ties = compared and frozenset((name, best)) not in apart
        found.append(Contender(name, means[name], failures[name], *ratio, compared, ties))
    return found + sorted(beyond, key=lambda each: rank(each.name))


def find_differences(values: Mapping[str, Sequence[float | None]]) -> set[frozenset[str]]:
    """Return the pairs of variants that differ significantly. `values` is as for `standings`."""
    arrays = {name: np.array(row, dtype=np.float64) for name, row in values.items()}
    geometric = not any((row <= 0).any() for row in arrays.values())
    return _told_apart({name: np.log(row) if geometric else row for name, row in arrays.items()}, geometric)


def _told_apart(arrays: Mapping[str, FloatArray], logarithms: bool) -> set[frozenset[str]]:
    """The pairs between which there is a difference, by Holm's step-down procedure."""
    chances = {}
    for one, other in combinations(arrays, 2):
        differences = _paired(arrays[one], arrays[other])
        if len(differences) > 1:
            chances[one, other] = _chance(differences)
    apart: set[frozenset[str]] = set()
    for number, (pair, chance) in enumerate(sorted(chances.items(), key=lambda entry: entry[1])):
        if chance > LEVEL / (len(chances) - number):
            break
        first, second = (arrays[name] for name in pair)
        whole = 1.0 if logarithms else abs(estimate(second).mean)
        if abs(float(_paired(first, second).mean())) > NEGLIGIBLE * whole:
            apart.add(frozenset(pair))
    return apart


def _paired(one: FloatArray, other: FloatArray) -> FloatArray:
    """The differences in the repetitions in which both have a value."""
    differences = one - other
    return differences[~np.isnan(differences)]


def _chance(differences: FloatArray) -> float:
    """The p value of a two-sided t test that the mean difference is 0."""
    error = float(differences.std(ddof=1)) / math.sqrt(len(differences))
    mean = float(differences.mean())
    if error == 0:
        return 1.0 if mean == 0 else 0.0
    return 2 * float(stdtr(len(differences) - 1, -abs(mean) / error))


def _factor(logarithms: FloatArray) -> tuple[float, float, float]:
    """The geometric mean behind these logarithms, with the ends of its interval, which is endless if there is one only;
    NaN if there are none."""
    if not len(logarithms):
        return math.nan, math.nan, math.nan
    middle, half = float(logarithms.mean()), _half(logarithms)
    if math.isinf(half):
        return math.exp(middle), -math.inf, math.inf
    return math.exp(middle), math.exp(middle - half), math.exp(middle + half)


def _share(differences: FloatArray, mean: float, best: float) -> tuple[float, float, float]:
    """A mean as a share of the best one, with the interval of their paired differences; NaN of nothing."""
    if not best or not len(differences):
        return math.nan, math.nan, math.nan
    middle, half = mean / best, _half(differences) / abs(best)
    return middle, middle - half, middle + half


def _half(values: FloatArray) -> float:
    """Half the width of the 95 % t interval of a mean."""
    count = len(values)
    if count < 2:
        return math.inf
    return float(stdtrit(count - 1, 1 - LEVEL / 2)) * float(values.std(ddof=1)) / math.sqrt(count)
