"""Random numbers derived by hashing a message's sender, receiver, send time and size.

An ordinary generator's output depends on the order of calls. Here a message gets the same number in any order, so
simulations of mining can process many messages at once. Two messages get the same number only if they agree in all four
values. The mixing function is SplitMix64, as in numpy's `numpy/random/src/splitmix64`.
"""

from typing import Final

import numpy as np

from quorbit.network.arrays import FloatArray, IntArray

_ALL: Final = 2**64 - 1
_TIME: Final = 0x9E3779B97F4A7C15
_SIZE: Final = 0xD1342543DE82EF95
_FIRST: Final = 0xBF58476D1CE4E5B9
_SECOND: Final = 0x94D049BB133111EB
_UNIT: Final = 2.0**-53


class MessageRng:
    """A stateless generator of uniform random numbers in [0, 1), keyed by a message's properties."""

    def __init__(self, seed: int) -> None:
        self._seed = seed & _ALL

    def draw(self, source: int, target: int, size_bytes: int, now_ns: int) -> float:
        """Return a pseudo-random number in [0, 1) that depends only on the seed and on the arguments."""
        mixed = (self._seed + now_ns * _TIME + size_bytes * _SIZE + (source << 32) + target) & _ALL
        mixed = (mixed ^ mixed >> 30) * _FIRST & _ALL
        mixed = (mixed ^ mixed >> 27) * _SECOND & _ALL
        return ((mixed ^ mixed >> 31) >> 11) * _UNIT

    def draw_many(self, source: IntArray, target: IntArray, size_bytes: IntArray, now_ns: IntArray) -> FloatArray:
        """Return for each of many messages exactly the number that `draw` gives."""
        mixed = now_ns.astype(np.uint64) * np.uint64(_TIME) + np.uint64(self._seed)
        mixed += size_bytes.astype(np.uint64) * np.uint64(_SIZE)
        mixed += (source.astype(np.uint64) << np.uint64(32)) + target.astype(np.uint64)
        mixed = (mixed ^ (mixed >> np.uint64(30))) * np.uint64(_FIRST)
        mixed = (mixed ^ (mixed >> np.uint64(27))) * np.uint64(_SECOND)
        uniforms: FloatArray = ((mixed ^ (mixed >> np.uint64(31))) >> np.uint64(11)) * _UNIT
        return uniforms
