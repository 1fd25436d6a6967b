"""Estimates how fast the backlog of transactions grows, and tests whether it grows at all.

The backlog is a sawtooth: it rises between two commits and drops at each. It is therefore read just after commits.
Under overload these readings are a random walk with a drift, whose steps are independent, so Student's t applies.
Below capacity they are stationary: their steps cancel, and the test errs on the side of "stable".
"""

import math
from bisect import bisect_left, bisect_right
from copy import replace
from dataclasses import dataclass
from itertools import compress
from typing import Final, NamedTuple, Protocol

import numpy as np

from quorbit.measure.metrics import BlockMetrics
from quorbit.network.arrays import FloatArray, IntArray
from quorbit.node.transactions.client_mempools import Lanes
from quorbit.node.transactions.mempool import Pool

SEGMENTS: Final = 10
"""Largest number of segments into which the second half of a run is divided."""
FEWEST_SEGMENTS: Final = 3
"""With two, the interval is 13 standard errors wide on each side, and hides most overloads."""
STUDENT: Final = dict(enumerate((4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262), start=FEWEST_SEGMENTS))
"""Half the width of a 95 % interval in standard errors, by the number of segments. scipy would be slow to import."""
STALL: Final = 2
"""A pause is a stall if it is more than this many times as long as the longest pause that recurs."""
CUT_OFF_SHARE: Final = 0.1
"""A client is cut off if nothing from it arrived in this last share of a run. A link that is merely full still
delivers. A shorter silence spans at most two segments, which make no growth significant."""


class _Arrivals(Protocol):
    """The part of a `Pool` from which the backlog is read."""

    def arrived(self, now_ns: int) -> int: ...

    def lost(self, now_ns: int) -> int: ...


@dataclass(frozen=True)
class _WithoutStranded:
    """A pool in which the transactions that were sent at `stranded_ns`, which ascend, never arrive."""

    pool: Pool
    stranded_ns: list[int]

    def arrived(self, now_ns: int) -> int:
        return self.pool.arrived(now_ns) - bisect_right(self.stranded_ns, now_ns)

    def lost(self, now_ns: int) -> int:
        return self.pool.lost(now_ns)


@dataclass(frozen=True)
class Growth:
    """Growth rate of the transaction backlog in the second half of a run. Refused transactions count as backlog."""

    per_s: float
    se: float
    segments: int
    stable: bool | None
    """True if the growth is not statistically significant; None if the run is inconclusive."""


class MinedBlocks(NamedTuple):
    """The figures that limit a mined chain's throughput."""

    interval_s: float
    """Mean time in which the chain grows by one block."""
    max_bytes: int
    transaction_bytes: int


def estimate_backlog_growth(metrics: BlockMetrics, pool: _Arrivals, reached_ns: int) -> Growth | None:
    """Estimate how fast the backlog of transactions grew in the run's second half, and whether that is significant.

    Return None if no transaction was submitted.
    """
    growth = _growth_in_second_half(metrics.whole, pool, metrics.since_ns, reached_ns)
    if growth is None or growth.stable is False or not metrics.between_commits:
        return growth
    if growth.stable is None and 2 * metrics.since_ns > reached_ns:  # a long lead-in has the commits that it lacks
        growth = _growth_in_second_half(metrics.whole, pool, 0, reached_ns)
    return _growth_with_full_blocks(metrics, pool) or growth


def growth_beyond_capacity(metrics: BlockMetrics, pool: Pool, reached_ns: int, blocks: MinedBlocks) -> Growth | None:
    """Return the mean growth if the load of the run's second half exceeds all that `blocks` can hold.

    Random block times hide such an overload from the segments, and lucky miners may even keep up for a while.
    """
    begin_ns = (metrics.since_ns + reached_ns) // 2
    if isinstance(pool, Lanes):  # the sizes of clients' transactions may differ, and change
        spans = [(lane, lane.entered_by(begin_ns), lane.entered_by(reached_ns)) for lane in pool.lanes.values()]
        size_bytes = sum(lane.bytes_of(first, end) for lane, first, end in spans)
        count = sum(end - first for _, first, end in spans)
        per_block = blocks.max_bytes * count / size_bytes if size_bytes else math.inf
    else:
        per_block = blocks.max_bytes // blocks.transaction_bytes if blocks.transaction_bytes else math.inf
    return _excess_over(per_block * (reached_ns - begin_ns) / 1e9 / blocks.interval_s, pool, begin_ns, reached_ns)


def grows_only_at_cut_off_clients(metrics: BlockMetrics, pool: Pool, reached_ns: int) -> bool:
    """Return True if a growing backlog does not grow without the transactions that wait at cut-off clients."""
    if not isinstance(pool, Lanes):
        return False
    silent_from_ns = reached_ns - round(CUT_OFF_SHARE * (reached_ns - metrics.since_ns))
    heard: set[int] = set()
    for lane in pool.lanes.values():
        heard.update(lane.clients[bisect_left(lane.entered_ns, silent_from_ns) :])
    stranded_ns: list[int] = []
    for client, record in pool.clients.items():
        waiting_ns = record.submitted_ns[record.arrived + record.lost.total() :]
        if client not in heard and waiting_ns and waiting_ns[0] < silent_from_ns:
            stranded_ns += waiting_ns
    growth = estimate_backlog_growth(metrics, _WithoutStranded(pool, sorted(stranded_ns)), reached_ns)
    return growth is None or growth.stable is not False


def _growth_with_full_blocks(metrics: BlockMetrics, pool: _Arrivals) -> Growth | None:
    """Return the growth over a counted run if it shows an overload that the segments have missed.

    They can miss one if a crashed leader's timeouts divide the commits into a few bursts. But a stable chain has a
    block with room in every rotation.
    """
    counts, span = metrics.final_counts, metrics.rate_span
    if not len(counts):
        return None
    full = np.logical_and.accumulate(counts[::-1] == counts.max())[::-1]
    proposers = [metrics.block_log.blocks[row].proposer for row in metrics.final_ns[0].tolist()]
    if set(compress(proposers, full)) != set(proposers):
        return None
    return _excess_over(metrics.transactions_of(span.rows), pool, span.begin_ns, span.end_ns)


def _excess_over(capacity: float, pool: _Arrivals, begin_ns: int, end_ns: int) -> Growth | None:
    """Return the growth if significantly more than `capacity` transactions arrived in a period."""
    begun, ended = (pool.arrived(at_ns) - pool.lost(at_ns) for at_ns in (begin_ns, end_ns))
    # Full blocks take a fixed number, so the growth scatters only as the arrivals do.
    excess, scatter = ended - begun - capacity, math.sqrt(max(0, ended - begun))
    if end_ns <= begin_ns or excess <= STUDENT[SEGMENTS] * scatter:
        return None
    length_s = (end_ns - begin_ns) / 1e9
    return Growth(excess / length_s, scatter / length_s, SEGMENTS, stable=False)


def _growth_in_second_half(metrics: BlockMetrics, pool: _Arrivals, since_ns: int, reached_ns: int) -> Growth | None:
    length_ns = reached_ns - since_ns
    edges_ns = np.array([since_ns + length_ns // 2 + length_ns * k // (2 * SEGMENTS) for k in range(SEGMENTS + 1)])
    if not pool.arrived(int(edges_ns[-1])) or not np.diff(edges_ns).all():
        return None
    if metrics.mined:
        return _growth_when_mined(metrics, pool, edges_ns)
    edges_ns[-1] = reached_ns  # not rounded down, because a run may end at the instant of a commit
    commits_ns = np.unique(metrics.final_ns[1])
    readings_ns = _move_to_commits(edges_ns, commits_ns, reached_ns)
    at_edges = _growth_between(metrics, pool, edges_ns)
    has_enough = len(readings_ns) > FEWEST_SEGMENTS
    growth = _growth_between(metrics, pool, readings_ns) if has_enough else replace(at_edges, stable=None)
    # Fixed times still show an overload of few commits, or the last of several stalls. But if every segment has a
    # commit, all may rise alike along the teeth, without any overload.
    commits = np.diff(np.searchsorted(commits_ns, edges_ns, side="right"))
    if growth.stable is not False and at_edges.stable is False and not commits.all():
        return at_edges
    return growth


def _move_to_commits(edges_ns: IntArray, commits_ns: IntArray, reached_ns: int) -> IntArray:
    """Move each time back to the latest commit, unless it is in a stall, and return the distinct times in order."""
    if len(commits_ns) < 2:
        return edges_ns
    recurring_ns = _recurring_pause_ns(commits_ns, int(edges_ns[0]))
    pauses_ns = np.diff(commits_ns, append=reached_ns)
    latest = np.searchsorted(commits_ns, edges_ns, side="right") - 1
    in_rhythm = (latest >= 0) & (pauses_ns[latest] <= STALL * recurring_ns)
    # Commits may come in bursts, as between timeouts. The backlog is then lowest after a burst's last commit.
    ends_burst = 2 * pauses_ns >= recurring_ns
    ends_burst[-1] |= ends_burst[:-1].all()  # the end of the run has cut the last pause short
    burst_end = np.maximum.accumulate(np.where(ends_burst, np.arange(len(commits_ns)), -1))[latest]
    is_recent = (burst_end >= 0) & (commits_ns[latest] - commits_ns[burst_end] <= STALL * recurring_ns)
    moved_ns = commits_ns[np.where(is_recent, burst_end, latest)]
    return np.unique(np.where(in_rhythm, moved_ns, edges_ns))


def _recurring_pause_ns(commits_ns: IntArray, begin_ns: int) -> int:
    """Return the longest pause between commits that occurred twice, at least once after `begin_ns`."""
    # Not the median pause: a crashed leader's timeout in every rotation is part of the chain's rhythm.
    pauses_ns = np.diff(commits_ns)
    second_longest_ns = np.sort(pauses_ns)[-2:][0]
    return int(min(second_longest_ns, pauses_ns[commits_ns[1:] > begin_ns].max(initial=0)))


def _growth_between(metrics: BlockMetrics, pool: _Arrivals, times_ns: IntArray) -> Growth:
    """Estimate the growth from readings of the backlog at `times_ns`."""
    arrived = np.array([pool.arrived(at_ns) for at_ns in times_ns.tolist()], dtype=np.float64)
    lost = np.array([pool.lost(at_ns) for at_ns in times_ns.tolist()], dtype=np.float64)
    steps = np.diff(arrived - lost - _final_by(metrics, times_ns))
    lengths_ns = np.diff(times_ns)
    segments = len(steps)
    # The ratio estimator: a segment counts by its length. For equal segments, it is the mean of their growths.
    growths = steps / (lengths_ns / 1e9)
    differ_by_rounding = np.ptp(lengths_ns) <= 1
    weights = np.ones(segments) if differ_by_rounding else lengths_ns / lengths_ns.mean()
    per_s = float((weights * growths).mean())
    scatter = math.sqrt(float(np.square(weights * (growths - per_s)).sum()) / (segments - 1))
    se = scatter / math.sqrt(segments)
    margin = STUDENT[segments] * se
    # Inconclusive if no block was final yet (the backlog must grow then), or if noise would hide even a full stall.
    telling = bool((metrics.final_ns[1] <= times_ns[0]).any()) and margin < _offered_per_s(pool, times_ns)
    return Growth(per_s, se, segments, per_s <= margin if telling else None)


def _final_by(metrics: BlockMetrics, times_ns: IntArray) -> FloatArray:
    """Return the number of transactions that were final at each time, with those of a commit at that instant."""
    _, final_ns = metrics.final_ns
    order = np.argsort(final_ns, kind="stable")
    final = np.concatenate([[0.0], np.cumsum(metrics.final_counts[order])])
    counts: FloatArray = final[np.searchsorted(final_ns[order], times_ns, side="right")]
    return counts


def _offered_per_s(pool: _Arrivals, times_ns: IntArray) -> float:
    return (pool.arrived(int(times_ns[-1])) - pool.arrived(int(times_ns[0]))) / float((np.diff(times_ns) / 1e9).sum())


def _growth_when_mined(metrics: BlockMetrics, pool: _Arrivals, edges_ns: IntArray) -> Growth:
    """Estimate the growth at the fixed times `edges_ns`, and leave out the part that random block times explain.

    Mined blocks have no rhythm, and the backlog after a commit varies with the block's wait for confirmations.
    """
    growth = _growth_between(metrics, pool, edges_ns)
    if growth.stable is not False:
        return growth
    begin_ns, end_ns = int(edges_ns[0]), int(edges_ns[-1])
    finished = _final_by(metrics, edges_ns)
    rise = _rise_between_commits(metrics.final_ns[1], begin_ns, end_ns, float(finished[-1] - finished[0]))
    if _blocks_have_room(metrics, pool):
        rise += math.ceil(_offered_per_s(pool, edges_ns) * _longer_confirmation_s(metrics, begin_ns, end_ns))
    excused_per_s = rise * 1e9 / (end_ns - begin_ns)
    return replace(growth, stable=growth.per_s - excused_per_s <= STUDENT[growth.segments] * growth.se)


def _rise_between_commits(final_ns: IntArray, begin_ns: int, end_ns: int, finished: float) -> int:
    """Return how much even a steady backlog grows because a period ends longer after a commit than it began.

    The scatter of the segments does not show this error if each has as many commits as the next. `finished` is the
    number of transactions that became final in the period.
    """
    commits_ns = np.unique(final_ns)
    if len(commits_ns) < 2:
        return 0
    times_ns = np.array([begin_ns, end_ns])
    waited_ns = times_ns - commits_ns[np.searchsorted(commits_ns, times_ns, side="right") - 1]
    before_ns, after_ns = np.minimum(waited_ns, np.median(np.diff(commits_ns)))  # a stall is no part of the rhythm
    longer_ns = max(0.0, float(after_ns - before_ns))
    # Those transactions arrived between the two commits, and `longer_ns` adds more at the same rate.
    return math.ceil(finished * longer_ns / max(1.0, end_ns - begin_ns - longer_ns))


def _blocks_have_room(metrics: BlockMetrics, pool: _Arrivals) -> bool:
    """Return True if the last final block left fewer transactions waiting than an average block holds."""
    proposed_ns = int(metrics.block_log.proposed_ns[metrics.final_ns[0][-1]])
    left = pool.arrived(proposed_ns) - pool.lost(proposed_ns) - metrics.final_counts.sum()
    return bool(left < metrics.final_counts.mean())


def _longer_confirmation_s(metrics: BlockMetrics, begin_ns: int, end_ns: int) -> float:
    """Return how much longer the latest final block waited for its confirmations at the end than at the beginning.

    That wait is a sum of random block intervals, so it can drift in one direction through all segments.
    """
    final_ns, waited_ns = metrics.final_ns[1], metrics.finality_ns[1]
    before_ns, after_ns = (waited_ns[final_ns <= at_ns][-1] for at_ns in (begin_ns, end_ns))
    return max(0.0, float(after_ns - before_ns)) / 1e9
