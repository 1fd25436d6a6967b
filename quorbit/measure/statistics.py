"""Statistics shared by all metrics: summaries, percentiles, rates with confidence intervals, and the Gini
coefficient."""

import math
from collections.abc import Sequence
from statistics import NormalDist
from typing import Annotated, Final

import numpy as np

from quorbit.measure.result_structs import NEITHER, ReportPart
from quorbit.network.arrays import BoolArray, FloatArray, IntArray

MS: Final = 1e6
"""Nanoseconds per millisecond. Engines count in nanoseconds, and results are in milliseconds."""
NORMAL_95: Final = NormalDist().inv_cdf(0.975)
"""Half-width of a normal 95 % confidence interval, in standard errors: 1.96."""


class Summary(ReportPart, frozen=True, kw_only=True):
    """Summary statistics of a sample. Percentile p of m values is the ⌈p·m⌉-th smallest."""

    count: Annotated[int, NEITHER]
    """Number of values."""
    mean: float
    """Arithmetic mean of the values."""
    p50: float
    """Median, the lower one of an even number of values."""
    p90: float
    """Value that 90 % of the values do not exceed."""
    p99: float
    """Value that 99 % of the values do not exceed."""
    max: float
    """Largest value."""


class Rate(ReportPart, frozen=True, kw_only=True):
    """A proportion with its 95 % Wilson confidence interval."""

    value: float | None
    """Share p = `count` ÷ `of`; null if there was nothing to count."""
    low: float | None
    """Lower end of the 95 % interval."""
    high: float | None
    """Upper end of the 95 % interval."""
    count: int
    """Number of items that have the property."""
    of: Annotated[int, NEITHER]
    """Total number of items."""
    predicted: float | None = None
    """Share that theory predicts, if a theory applies."""
    estimated: float | None = None
    """Share that a long run would count, estimated from the delays of blocks; only for a longest chain's stale rates
    and fork rate."""


def percentile(ascending: FloatArray, share: float) -> float:
    """Return a percentile of the sorted values, without interpolation. A `share` of 0.9 gives the 90th."""
    # Of m values, this is the ⌈share·m⌉-th smallest.
    return float(ascending[max(1, math.ceil(share * len(ascending) - 1e-9)) - 1])


def summary(values: FloatArray, digits: int = 6) -> Summary | None:
    """Return the rounded summary statistics of the values, or None if there are no values."""
    if not len(values):
        return None
    ascending = np.sort(values)
    return Summary(
        count=len(values),
        mean=round(float(ascending.mean()), digits),
        p50=round(percentile(ascending, 0.50), digits),
        p90=round(percentile(ascending, 0.90), digits),
        p99=round(percentile(ascending, 0.99), digits),
        max=round(float(ascending[-1]), digits),
    )


def around_median(values: IntArray | FloatArray, most: int) -> IntArray:
    """Return the indices of the values nearest to the median by rank: a fifth of all, but at most `most`."""
    middle, reach = (len(values) - 1) // 2, min(len(values) // 10, most // 2)
    return np.argsort(values, kind="stable")[middle - reach : middle + reach + 1]


def reached_at(times: IntArray, votes: int, stakes: Sequence[int] | None = None) -> IntArray:
    """Return the time at which enough replicas have voted, given each replica's voting time in `times`.

    `votes` is the required number of replicas, or their required total stake if `stakes` is given. For example, times
    [5, 1, 3] and `votes=2` give 3. The last axis of `times` is the replica, and the result has the remaining axes.
    """
    if stakes is None:
        come: IntArray = np.partition(times, votes - 1, axis=-1)[..., votes - 1]
        return come
    order = np.argsort(times, axis=-1)
    enough = np.array(stakes)[order].cumsum(axis=-1) >= votes
    last = np.take_along_axis(order, enough.argmax(axis=-1)[..., None], axis=-1)
    return np.take_along_axis(times, last, axis=-1)[..., 0]


def proportion(hits: int, of: int, cluster_size: float = 1.0) -> Rate:
    """Return the proportion `hits` / `of`, with its 95 % confidence interval.

    If hits come in clusters, pass the mean cluster size as `cluster_size` to widen the interval.
    """
    # The mean must be weighted by size. The interval is that of a sample `cluster_size` times smaller.
    if not of:
        return Rate(value=None, low=None, high=None, count=hits, of=of)
    low, high = wilson(hits / cluster_size, of / cluster_size)
    return Rate(value=hits / of, low=low, high=high, count=hits, of=of)


def mean_cluster_size(sizes: IntArray) -> float:
    """Return the mean size of the cluster that a random item is in, or 1 if there are no clusters.

    For example, clusters of sizes 1 and 3 give (1·1 + 3·3) / 4 = 2.5.
    """
    return float((sizes**2).sum() / sizes.sum()) if sizes.any() else 1.0


def design_effect(is_hit: BoolArray, clusters: IntArray) -> float:
    """Return the `cluster_size` of a proportion whose trials depend on each other only within numbered `clusters`.

    It is the variance of the ratio over that of independent trials, but at least 1: few clusters understate it.
    """
    hits, of = int(is_hit.sum()), len(is_hit)
    if hits in (0, of):
        return 1.0
    excess = np.bincount(clusters[is_hit], minlength=clusters.max() + 1) - hits / of * np.bincount(clusters)
    return max(1.0, float(np.square(excess).sum()) * of / (hits * (of - hits)))


def wilson(hits: float, of: float) -> tuple[float, float]:
    """Return the 95 % Wilson interval for `hits` among `of` trials (Wilson, JASA 1927).

    `scipy.stats` has the same function, but importing it would add a second to every run. A test compares the two.
    """
    share, z = hits / of, NORMAL_95
    middle = share + z * z / (2 * of)
    half = z * math.sqrt(share * (1 - share) / of + (z / (2 * of)) ** 2)
    scale = 1 + z * z / of
    # Return exactly 0 or 1 at the extremes, so that rounding cannot put the share outside its interval.
    return (middle - half) / scale if hits else 0.0, (middle + half) / scale if hits < of else 1.0


def gini(shares: FloatArray) -> float | None:
    """Return the Gini coefficient, which is 0 if all values are equal, or None if all are zero."""
    # G = Σᵢⱼ|xᵢ-xⱼ| / (2n²x̄)
    total = shares.sum()
    if not total:
        return None
    ascending = np.sort(shares)
    n = len(shares)
    weights = 2 * np.arange(1, n + 1) - n - 1
    return round(float((weights * ascending).sum() / (n * total)), 9)
