"""Measures transaction latency over time, in windows of the time of submission."""

from __future__ import annotations

from itertools import pairwise
from typing import Final, NamedTuple

import numpy as np

from quorbit.measure.metrics import BlockMetrics
from quorbit.measure.statistics import percentile
from quorbit.node.transactions.mempool import FullBlocks, Pool

FEWEST_WINDOWS: Final = 25
MOST_WINDOWS: Final = 200
"""About one for each millimetre of a figure. A window's number must fit into a byte."""
_PER_WINDOW: Final = 20
"""Windows should have this many transactions on average, because the median and the final share of fewer are noise."""


class LatencyWindow(NamedTuple):
    """The transactions submitted from `begin_ns` until before `end_ns`, and the latencies of the final ones."""

    begin_ns: int
    end_ns: int
    submitted: int
    final: int
    median_ns: int | None
    longest_ns: int | None


def measure_latency_windows(whole: BlockMetrics, pool: Pool) -> list[LatencyWindow]:
    """Return the windows of a run in which any transaction was submitted. Full blocks have no submission times."""
    if isinstance(pool, FullBlocks):
        return []
    end_ns = whole.duration_ns + 1
    wanted = min(max(pool.arrived(whole.duration_ns) // _PER_WINDOW, FEWEST_WINDOWS), MOST_WINDOWS)
    window_ns = -(-end_ns // wanted)
    # Allocate once, and with one byte for a window's number: a run may have a hundred million transactions.
    count = int(whole.final_counts.sum())
    numbers, latencies_ns = np.zeros(count, dtype=np.uint8), np.zeros(count, dtype=np.int64)
    end = 0
    for block, _, final_ns in whole.blocks(*whole.final_ns):
        submitted_ns = np.array(pool.arrivals_ns(block.payload), dtype=np.int64)
        begin, end = end, end + len(submitted_ns)
        numbers[begin:end] = submitted_ns // window_ns
        latencies_ns[begin:end] = final_ns - submitted_ns
    order = np.argsort(numbers, kind="stable")  # a radix sort
    rows_by_window = np.split(order, np.cumsum(np.bincount(numbers, minlength=wanted)))
    windows = []
    for number, (from_ns, until_ns) in enumerate(pairwise([*range(0, end_ns, window_ns), end_ns])):
        submitted = pool.arrived(until_ns - 1) - pool.arrived(from_ns - 1)
        if not submitted:
            continue
        ascending = np.sort(latencies_ns[rows_by_window[number]]).astype(np.float64)
        median_ns = int(percentile(ascending, 0.5)) if len(ascending) else None
        longest_ns = int(ascending[-1]) if len(ascending) else None
        windows.append(LatencyWindow(from_ns, until_ns, submitted, len(ascending), median_ns, longest_ns))
    return windows
