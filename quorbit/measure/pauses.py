"""Measures the pauses between commits of new blocks, and warns if a run ends in a stall."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import numpy as np

from quorbit.measure.block_ledger import NOT_YET
from quorbit.measure.statistics import MS, Summary
from quorbit.network.arrays import NEVER_NS, BoolArray, IntArray
from quorbit.time_units import format_duration

STALL_FACTOR: Final = 4
"""A stall is reported if the last pause exceeds this multiple of the usual pause. With mined blocks, about 1 run in
3,000 ends in such a pause at random."""
STALLED: Final = "nothing new was committed after"
"""The beginning of the warning of a stall, by which studies recognise it."""


def pauses_ns(committed_ns: IntArray, honest: BoolArray, finality_ms: Summary | None, until_ns: int) -> IntArray:
    """Return the lengths of the pauses in which no honest replica committed a new block, in order of time.

    `committed_ns[block, replica]` has the commit times. The last pause ends at `until_ns`.
    """
    # The first pause is shortened by the median finality time, because no commit is expected sooner. A run without
    # commits is one long pause.
    first_ns = committed_ns.min(axis=1, where=honest & (committed_ns != NOT_YET), initial=NEVER_NS)
    commits_ns = np.sort(first_ns[first_ns != NEVER_NS])
    if not len(commits_ns):
        return np.array([until_ns], dtype=np.int64)
    soonest_ns = 0 if finality_ms is None else round(finality_ms.p50 * MS)
    return np.diff(commits_ns, prepend=min(int(commits_ns[0]), soonest_ns), append=until_ns)


def standstill_warning(
    found_ns: IntArray, finality_ms: Summary | None, timeout_ns: int, until_ns: int
) -> Iterator[str]:
    """Yield a warning if the run ends with an unusually long pause in commits.

    `found_ns` has the lengths of all pauses between commits, in order of time.
    """
    # The usual pause is the mean of the earlier pauses, or the median finality if that is longer. The mean is weighted
    # by length, so that long waits for a satellite outweigh the many short pauses during a pass.
    *before_ns, last_ns = found_ns.tolist()
    if not before_ns:
        return  # nothing was ever committed, and the check of progress says so
    mean_ns = sum(each**2 for each in before_ns) / max(1, sum(before_ns))
    usual_ns = max(mean_ns, 0.0 if finality_ms is None else finality_ms.p50 * MS)
    if last_ns > STALL_FACTOR * usual_ns + timeout_ns:
        since, lasted = (format_duration(round(each / 1e9, 2)) for each in (until_ns - last_ns, last_ns))
        yield f"{STALLED} {since}, in the last {lasted} of the run"
