"""Arrays: the types of all arrays in this folder, the numbers that stand where there is nothing, and `dots`.

Each of these numbers belongs to one kind of value and is compared under its own name: that several of them are -1 is no
promise. Due times have reasons instead, each with a number below zero: see `delivery.channel.Drop`.
"""

from __future__ import annotations

from typing import Final

import numpy as np
import numpy.typing as npt

IntArray = npt.NDArray[np.int64]
FloatArray = npt.NDArray[np.float64]
BoolArray = npt.NDArray[np.bool_]

UNREACHABLE: Final = -1
"""The delay of a pair without a route."""
NOWHERE: Final = -1
"""Stands for a node, edge or member where there is none."""
NO_PLANE: Final = -1
"""The plane of a satellite that flies in none."""
AFTER_ANY_RUN_NS: Final = 2**61
"""A time later than the end of any run, 73 years. Longer durations are cut to it, so that their sums fit 64 bits."""
NEVER_NS: Final = 2**63 - 1
"""The time of what does not happen: later than anything."""
FAR_NS: Final = NEVER_NS // 2
"""The same where delays are added to it. Digests contain this value, as the arrival of a message that still waits."""


def dots(one: FloatArray, other: FloatArray) -> FloatArray:
    """The scalar products of the rows of two arrays, float64[n] for float64[n, 3].

    To the last bit what `np.sum(one * other, axis=1)` gives, in a sixth of the time.
    """
    x, y, z = (one * other).T
    return np.asarray(x + y + z)
