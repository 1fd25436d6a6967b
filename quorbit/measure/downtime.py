"""Measures how many replicas are down at once, and for how long the remaining replicas lack a quorum."""

from collections.abc import Sequence
from typing import Annotated

import numpy as np

from quorbit.measure.block_log import BlockLog
from quorbit.measure.result_structs import ReportPart, Unit


class Downtime(ReportPart, frozen=True, kw_only=True):
    """Metrics of the periods in which replicas were down."""

    at_once: int
    """Largest number of replicas that were down at the same time."""
    without_quorum_s: Annotated[float | None, Unit("s")]
    """Time during which too few replicas were up to form a quorum; null in protocols without quorums."""
    quorum_gaps_s: Annotated[Sequence[tuple[float, float]] | None, Unit("s")] = None
    """Intervals [start, end] that make up that time; only if there are any."""


def downtime(
    block_log: BlockLog, until_ns: int, quorum: int | None, stakes: Sequence[int] | None, since_ns: int = 0
) -> Downtime:
    """Measure from `since_ns` to `until_ns`. `stakes` gives each replica's votes; None means one vote each."""
    whole_ns, down = block_log.down_until(until_ns)
    ends_ns, lasted_ns = whole_ns.cumsum(), whole_ns - block_log.down_until(since_ns)[0]
    counts = lasted_ns > 0
    at_once = int(down[counts].sum(axis=1).max(initial=0))
    if quorum is None:
        return Downtime(at_once=at_once, without_quorum_s=None)
    votes = np.ones(block_log.n, dtype=np.int64) if stakes is None else np.array(stakes, dtype=np.int64)
    lacks = counts & (~down @ votes < quorum)
    gaps_s = _join((ends_ns - lasted_ns)[lacks].tolist(), ends_ns[lacks].tolist())
    return Downtime(at_once=at_once, without_quorum_s=int(lasted_ns[lacks].sum()) / 1e9, quorum_gaps_s=gaps_s or None)


def _join(begins_ns: Sequence[int], ends_ns: Sequence[int]) -> list[tuple[float, float]]:
    """Join the periods that follow each other, and return them in seconds."""
    joined: list[tuple[int, int]] = []
    for begin_ns, end_ns in zip(begins_ns, ends_ns, strict=True):
        continues = bool(joined) and joined[-1][1] == begin_ns
        joined.append((joined.pop()[0] if continues else begin_ns, end_ns))
    return [(begin_ns / 1e9, end_ns / 1e9) for begin_ns, end_ns in joined]
