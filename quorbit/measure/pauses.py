"""Measures the pauses between commits of new blocks."""

from collections.abc import Sequence
from typing import Final

import numpy as np

from quorbit.measure.block_log import NOT_YET
from quorbit.measure.statistics import MS, Summary
from quorbit.network.arrays import NEVER_NS, BoolArray, IntArray

STALL_FACTOR: Final = 4
"""A pause is unusual if it exceeds this multiple of the usual pause."""


def pauses_ns(
    committed_ns: IntArray, honest: BoolArray, finality_ms: Summary | None, until_ns: int, since_ns: int = 0
) -> IntArray:
    """Return the lengths of the pauses in which no honest replica committed a new block, in order of time.

    `committed_ns[block, replica]` has the commit times. The last pause ends at `until_ns`. Pauses that end before
    `since_ns` are left out.
    """
    # The first pause is shortened by the median finality time, because no commit is expected sooner. A run without
    # commits is one long pause.
    first_ns = committed_ns.min(axis=1, where=honest & (committed_ns != NOT_YET), initial=NEVER_NS)
    commits_ns = np.sort(first_ns[first_ns != NEVER_NS])
    if not len(commits_ns):
        return np.array([until_ns], dtype=np.int64)
    soonest_ns = 0 if finality_ms is None else round(finality_ms.p50 * MS)
    found_ns = np.diff(commits_ns, prepend=min(int(commits_ns[0]), soonest_ns), append=until_ns)
    return found_ns[np.searchsorted(commits_ns, since_ns) :]


def without_lead_in(found_ns: IntArray, until_ns: int, since_ns: int) -> IntArray:
    """Shorten the first of the pauses that `pauses_ns` has found, so that it begins no earlier than `since_ns`."""
    counted_ns = found_ns.copy()
    counted_ns[0] = np.clip(until_ns - since_ns - found_ns[1:].sum(), 0, found_ns[0])
    return counted_ns


def usual_pause_ns(found_ns: Sequence[int], finality_ms: Summary | None) -> float:
    """Return the mean of some pauses between commits, or the median finality if that is longer."""
    # The mean is weighted by length, so that long waits for a satellite outweigh the many short pauses during a pass.
    mean_ns = sum(each**2 for each in found_ns) / max(1, sum(found_ns))
    return max(mean_ns, 0.0 if finality_ms is None else finality_ms.p50 * MS)
