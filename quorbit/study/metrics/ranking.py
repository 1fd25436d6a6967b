"""Statistical comparison of variants: means, confidence intervals and ties.

Repetition k uses the same random inputs in every variant, so comparisons are paired. Two variants differ if a paired t
test is significant at 5 %, corrected for the number of pairs (Holm, Scandinavian Journal of Statistics 1979), and the
difference exceeds 1 %. A variant that fails more often than another is never called better.

If all values are positive, as times are, their logarithms are compared. Variants then differ by a factor, one very slow
repetition does not dominate, and means are geometric (Fleming & Wallace, CACM 1986).
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import combinations
from typing import Final

import numpy as np
lazy from scipy.special import bdtr, stdtr, stdtrit

from quorbit.measure.statistics import NORMAL_95, wilson
from quorbit.network.arrays import FloatArray

SIGNIFICANCE_LEVEL: Final = 0.05
"""Significance level: the probability of reporting any false difference among all pairs of a study."""
NEGLIGIBLE: Final = 0.01
"""Relative differences below this value count as a tie, even if they are significant."""
UNSURE_FACTOR: Final = 1.1
"""A tie is reported as "unsure" if the interval still allows the variants to differ by more than this factor."""
FEW_EVENTS: Final = 5
"""With fewer events than this, or fewer trials without one, a tie is "unsure" whatever its interval."""
CLUSTER_GAP: Final = 1.3
"""The least factor between two neighbouring repetitions at which they may belong to separate clusters."""


@dataclass(frozen=True)
class Estimate:
    """A mean over repetitions and its 95 % confidence interval, which is infinite with fewer than two values."""

    mean: float
    low: float
    high: float
    count: int
    """Number of repetitions that have a value."""
    trials: float = 0.0
    """If the metric counts events, the number of independent ones is `mean` times this. Otherwise 0."""
    has_few_events: bool = False

    @property
    def half(self) -> float:
        return (self.high - self.low) / 2


@dataclass(frozen=True)
class Contender:
    """The result of one variant of a study, compared with the best variant."""

    name: str
    estimate: Estimate
    ratio: float
    """This variant's value divided by the best variant's. NaN if the best value is 0 or they share no repetition."""
    low: float
    """The lower end of the paired 95 % interval of `ratio`; NaN if `ratio` is."""
    high: float
    """The upper end of that interval."""
    compared: bool
    """True if this variant and the best one both have values in at least two repetitions."""
    has_few_events: bool = False
    """True if this variant or the best one saw too few events to be called equal."""
    ties: bool = False
    """True if the variant was compared with the best one and does not differ significantly."""


def estimate(values: FloatArray, *, geometric: bool = False) -> Estimate:
    """Return the mean of independent values and its 95 % t interval. NaN values are ignored."""
    known = values[~np.isnan(values)]
    if not len(known):
        return Estimate(math.nan, -math.inf, math.inf, 0)
    if geometric:
        return Estimate(*_geometric_mean_interval(np.log(known)), len(known))
    mean, half = float(known.mean()), _half_width(known)
    return Estimate(mean, mean - half, mean + half, len(known))


def are_few(events: float, trials: float) -> bool:
    """Return True if few of the trials had an event, or few had none."""
    return min(events, trials - events) < FEW_EVENTS


def pool_rate(hits: FloatArray, of: FloatArray, *, by_place: bool = False, copies: float = 1.0) -> Estimate:
    """Estimate a rate and its interval, where repetition i had `hits[i]` events in `of[i]` trials.

    `by_place` says that one draw, such as a satellite's place, may decide all trials of a repetition. `copies` is
    the number of repetitions that have the same trials.
    """
    # This is a Wilson interval. It is widened if the repetitions vary more than binomial sampling explains (Rao &
    # Scott, Biometrics 1992). Few repetitions may hide such variation, which Student's t allows for (Korn & Graubard,
    # Survey Methodology 1998).
    share = hits.sum() / of.sum()
    spread = 1.0
    if 0 < share < 1 and len(of) > 1:
        spread = float(((hits - of * share) ** 2 / (of * share * (1 - share))).sum()) / (len(of) - 1)
        spread *= (_student_95(len(of)) / NORMAL_95) ** 2
    # Repetitions at 0 or 100 % show no spread. If all are so, each counts as one trial, and if half are, as two.
    uniform = (hits == 0) | (hits == of)
    cluster = max(copies, float(of[uniform].sum()) / len(of)) if by_place else copies
    spread = max(spread, cluster)
    low, high = wilson(float(hits.sum()) / spread, float(of.sum()) / spread)
    trials = float(of.sum()) / cluster
    return Estimate(float(share), low, high, len(of), trials, are_few(float(share) * trials, trials))


def compare_paired(
    name: str,
    values: Sequence[float | None],
    reference: Sequence[float | None],
    means: Sequence[Estimate],
    pooled: bool,
    binary: bool = False,
) -> Contender:
    """Compare the variant `name` with a reference that need not be the best.

    `means` are those of the two. `pooled` says that they are shares of all repetitions, and so are not geometric.
    """
    own, other = means
    one, base = (np.array(row, dtype=np.float64) for row in (values, reference))
    geometric = not (pooled or binary or ((one <= 0) | (base <= 0)).any())
    differences = _paired_differences(*((np.log(one), np.log(base)) if geometric else (one, base)))
    ratio, low, high = _geometric_mean_interval(differences) if geometric else _ratio_interval(one, base, own, other)
    few = own.has_few_events or other.has_few_events
    return Contender(name, own, ratio, max(low, 0.0), high, len(differences) > 1, few)


def find_differences(
    values: Mapping[str, Sequence[float | None]],
    binary: bool = False,
    pooled: Mapping[str, Estimate] | None = None,
    level: float = SIGNIFICANCE_LEVEL,
    *,
    arithmetic: bool = False,
) -> set[frozenset[str]]:
    """Return the pairs of variants whose difference is significant at `level`, and larger than `NEGLIGIBLE`.

    `values` has each variant's result in each repetition, with None for a failed run. `binary` says that each is 0 or
    1. If they are rates, `pooled` has each variant's rate over all its repetitions. Positive values are
    tested by their logarithms, unless `arithmetic` is set.
    """
    arrays = {name: np.array(row, dtype=np.float64) for name, row in values.items()}
    geometric = not (binary or pooled or arithmetic) and not any((row <= 0).any() for row in arrays.values())
    arrays = {name: np.log(row) if geometric else row for name, row in arrays.items()}
    p_values = {}
    for one, other in combinations(arrays, 2):
        differences = _paired_differences(arrays[one], arrays[other])
        overlap = pooled is not None and _overlap(pooled[one], pooled[other])
        if len(differences) > 1:
            p_values[one, other] = _p_value(differences, binary, overlap)
        # A paired test of a few repetitions cannot reach a small p-value, however far apart the rates' intervals are.
        paired = p_values.get((one, other), 1.0)
        if pooled and len(differences) and not overlap and (paired <= SIGNIFICANCE_LEVEL or not binary):
            p_values[one, other] = min(paired, _unpaired_p_value(pooled[one], pooled[other]))
    # Holm's procedure corrects for the number of pairs.
    apart: set[frozenset[str]] = set()
    for number, (pair, p_value) in enumerate(sorted(p_values.items(), key=lambda entry: entry[1])):
        if p_value > level / (len(p_values) - number):
            break
        first, second = (arrays[name] for name in pair)
        whole = 1.0 if geometric else abs(estimate(second).mean)
        if abs(float(_paired_differences(first, second).mean())) > NEGLIGIBLE * whole:
            apart.add(frozenset(pair))
    return apart


def subtract(one: Estimate, other: Estimate) -> Estimate:
    """Return the difference of two means, with an interval that combines theirs and so ignores any pairing.

    See Zou and Donner, Statistics in Medicine 2008.
    """
    below = math.hypot(one.mean - one.low, other.high - other.mean)
    above = math.hypot(one.high - one.mean, other.mean - other.low)
    difference = one.mean - other.mean
    return Estimate(difference, difference - below, difference + above, min(one.count, other.count))


def split_clusters(values: Sequence[float | None]) -> tuple[list[float], list[float]] | None:
    """Return the lower and the upper values if a wide gap separates them, otherwise None.

    The gap must be `CLUSTER_GAP`, and twice as wide as either group. Small counts have no clusters, and one value is
    none.
    """
    known = sorted(value for value in values if value is not None)
    if len(known) < 5 or known[0] <= 0 or all(value == round(value) and value < 20 for value in known):
        return None
    logs = np.log(known)
    at = int(np.diff(logs[1:-1]).argmax()) + 2
    least = max(math.log(CLUSTER_GAP), 2 * (logs[at - 1] - logs[0]), 2 * (logs[-1] - logs[at]))
    return (known[:at], known[at:]) if logs[at] - logs[at - 1] >= least else None


def _paired_differences(one: FloatArray, other: FloatArray) -> FloatArray:
    """Return `one - other` for the repetitions in which both variants have a value."""
    differences = one - other
    return differences[~np.isnan(differences)]


def _overlap(one: Estimate, other: Estimate) -> bool:
    return one.low <= other.high and other.low <= one.high


def _p_value(differences: FloatArray, binary: bool, close_counts: bool) -> float:
    """Return the two-sided p-value for a mean difference of 0: of a t test, or of McNemar's exact test if `binary`.

    `close_counts` says that the values are counted rates whose intervals overlap. Equal differences are then often
    a coincidence, so only their signs are tested.
    """
    if binary or (close_counts and np.allclose(differences, differences[0], atol=0)):
        wins, losses = int((differences > 0).sum()), int((differences < 0).sum())
        return min(1.0, 2 * float(bdtr(min(wins, losses), wins + losses, 0.5)))
    error = float(differences.std(ddof=1)) / math.sqrt(len(differences))
    mean = float(differences.mean())
    if error == 0:
        return 1.0 if mean == 0 else 0.0
    return 2 * float(stdtr(len(differences) - 1, -abs(mean) / error))


def _unpaired_p_value(one: Estimate, other: Estimate) -> float:
    difference = subtract(*sorted((one, other), key=lambda each: -each.mean))
    error = (difference.mean - difference.low) / NORMAL_95
    return math.erfc(difference.mean / error / math.sqrt(2)) if error else 0.0


def _geometric_mean_interval(logarithms: FloatArray) -> tuple[float, float, float]:
    """Return the geometric mean and its 95 % interval, given the logarithms of the values.

    The interval is infinite for a single value. Without values, all three numbers are NaN.
    """
    if not len(logarithms):
        return math.nan, math.nan, math.nan
    middle, half = float(logarithms.mean()), _half_width(logarithms)
    if math.isinf(half):
        return math.exp(middle), -math.inf, math.inf
    return math.exp(middle), math.exp(middle - half), math.exp(middle + half)


def _ratio_interval(one: FloatArray, base: FloatArray, own: Estimate, other: Estimate) -> tuple[float, float, float]:
    """Return the ratio of two means, `own` to `other`, and the ends of its interval, given their values by repetition.

    All three are NaN if the other mean is 0, or if no repetition has both values.
    """
    ratio = own.mean / other.mean if other.mean else math.nan
    # The error of a ratio of means is that of the mean of `one - ratio * base` (Cochran, Sampling Techniques, 6.4).
    residuals = _paired_differences(one, ratio * base)
    if not len(residuals):
        return math.nan, math.nan, math.nan
    half = _half_width(residuals) / abs(other.mean)
    if not ratio and not half:  # no event was seen, which bounds a rate but does not make it 0
        return 0.0, 0.0, own.high / other.mean
    if not half < math.inf or min(own.low, other.low) <= 0:
        return ratio, ratio - half, ratio + half
    # A ratio's error is skewed, so a symmetric interval often includes 1 although the difference is significant.
    # Fieller's does not, but may have no upper end. The intervals of the two means limit it.
    low, high = _fieller_interval(one, base, own.mean, other.mean) if half else (ratio, ratio)
    # A few repetitions may happen to have equal counts. Pairing can cancel only the error that both means share.
    ends = own.low / other.low, own.high / other.high
    return ratio, max(min(low, *ends), own.low / other.high), min(max(high, *ends), own.high / other.low)


def _fieller_interval(one: FloatArray, base: FloatArray, mean: float, base_mean: float) -> tuple[float, float]:
    """Return the range of ratios r of two positive means for which a t test accepts 0 as the mean of `one - r * base`.

    See Fieller, Journal of the Royal Statistical Society B 1954.
    """
    both = ~np.isnan(one - base)
    count = int(both.sum())
    errors = np.cov(one[both], base[both]) * _student_95(count) ** 2 / count
    # The ends solve square * r² - 2 * middle * r + constant = 0.
    square, middle, constant = base_mean**2 - errors[1, 1], mean * base_mean - errors[0, 1], mean**2 - errors[0, 0]
    root = middle + math.sqrt(max(0.0, middle**2 - square * constant))
    return float(constant / root) if constant > 0 else 0.0, float(root / square) if square > 0 else math.inf


def _half_width(values: FloatArray) -> float:
    count = len(values)
    if count < 2:
        return math.inf
    return _student_95(count) * float(values.std(ddof=1)) / math.sqrt(count)


def _student_95(count: int) -> float:
    return float(stdtrit(count - 1, 1 - SIGNIFICANCE_LEVEL / 2))
