"""Measures transaction latency over time, in windows of the time of submission, and when transactions waited."""

from bisect import bisect_right
from itertools import pairwise
from typing import Final, NamedTuple

import numpy as np

from quorbit.measure.block_log import NOT_YET
from quorbit.measure.metrics import BlockMetrics
from quorbit.measure.statistics import percentile
from quorbit.network.arrays import NEVER_NS
from quorbit.node.transactions.client_mempools import Lanes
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


class TransactionWaits:
    """A transaction waits from its entry into a mempool until the first commit of its block."""

    def __init__(self, whole: BlockMetrics, pool: Pool) -> None:
        self._pool = pool
        log, rows = whole.block_log, whole.final_ns[0]
        committed_ns = log.committed_ns[rows]
        first_ns = committed_ns.min(axis=1, where=committed_ns != NOT_YET, initial=NEVER_NS)
        order = np.argsort(first_ns)
        self._commits_ns: list[int] = first_ns[order].tolist()
        if isinstance(pool, FullBlocks):  # it never runs out of transactions
            entries_ns = [0] * (len(rows) + 1)
        else:
            payloads = (log.blocks[row].payload for row in rows[order].tolist())
            entries_ns = [min(pool.entries_ns(each), default=NEVER_NS) for each in payloads] + [NEVER_NS]
        self._oldest_ns: list[int] = np.minimum.accumulate(entries_ns[::-1])[::-1].tolist()
        """For each commit, the earliest entry among its transactions and those of all later commits."""

    def since_ns(self, begin_ns: int, end_ns: int, *, lacked_quorum: bool) -> int:
        """Return from when a transaction waited during a pause; `end_ns` if none did."""
        oldest_ns = self._oldest_ns[bisect_right(self._commits_ns, begin_ns)]
        since_ns = min(max(begin_ns, oldest_ns), end_ns)
        # A client's transaction that never became final may have been lost on its way to a working chain.
        if since_ns == begin_ns or (isinstance(self._pool, Lanes) and not lacked_quorum):
            return since_ns
        submitted = self._pool.arrived
        return begin_ns + bisect_right(range(begin_ns, since_ns), submitted(begin_ns), key=submitted)
