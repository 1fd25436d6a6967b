"""Array type aliases, sentinel values such as `UNREACHABLE`, and small array functions.

Several sentinels equal -1, but do not rely on that: always compare a value with the sentinel defined for its kind. A
dropped message has a negative arrival time that encodes the reason: see `delivery.channel.Drop`.
"""

from typing import Final

import numpy as np
import numpy.typing as npt

IntArray = npt.NDArray[np.int64]
FloatArray = npt.NDArray[np.float64]
BoolArray = npt.NDArray[np.bool_]

UNREACHABLE: Final = -1
"""Sentinel delay for a pair without a route."""
NOWHERE: Final = -1
"""Sentinel index meaning no node, no edge or no member."""
NO_PLANE: Final = -1
"""Sentinel plane number for a satellite that belongs to no recognised orbital plane."""
SECOND_NS: Final = 1_000_000_000
AFTER_ANY_RUN_NS: Final = 2**61
"""A time later than the end of any run, 73 years. Longer durations are cut to it, so that their sums fit 64 bits."""
NEVER_NS: Final = 2**63 - 1
"""Sentinel time for an event that never happens; the largest int64."""
FAR_NS: Final = NEVER_NS // 2
"""Like `NEVER_NS`, but delays can be added without overflow. Digests contain it as the arrival time of a message that
is still waiting."""
ROWS_AT_ONCE: Final = 1_000
"""Number of rows to copy or convert at once from a matrix of pairs. All those of 10,000 hosts take up to 800 MB."""
SAMPLES_PER_ARRAY: Final = 20_000
"""Number of positions or distances to compute at once. Larger arrays outgrow the processor's cache."""


def dots(one: FloatArray, other: FloatArray) -> FloatArray:
    """Return row-wise dot products of float64[n, 3]: the bits of `np.sum(one * other, axis=1)`, six times faster."""
    x, y, z = (one * other).T
    return np.asarray(x + y + z)


def find_sorted(ascending: IntArray, wanted: IntArray) -> IntArray:
    """Return the index of each of `wanted` in `ascending`; `NOWHERE` for those that it lacks."""
    if not len(ascending):
        return np.full(len(wanted), NOWHERE)
    places = ascending.searchsorted(wanted)
    return np.where(ascending.take(places, mode="clip") == wanted, places, NOWHERE)
