"""The lower bound with which a run's median finality is compared."""

import math

import numpy as np

from quorbit.measure.running_chain import final_after
from quorbit.measure.statistics import MS, percentile
lazy from quorbit.result.model import Result


def median_bound_ms(result: Result) -> float | None:
    """Return the median lower bound of the blocks that the median finality counts, if most of them have one."""
    bounds_ns = result.blocks["bound_ns"].to_numpy().astype(np.float64)
    bounds_ns = bounds_ns[final_after(result.blocks, result.counts_from_s)]
    if np.isnan(bounds_ns).all():  # with random delays, there is one estimate for all blocks
        return result.bound.median_ms or result.bound.finality_ms
    # A block without a route has no bound, and counts as the slowest.
    median_ns = percentile(np.sort(bounds_ns), 0.5)
    return None if math.isnan(median_ns) else median_ns / MS
