"""The lasers of each choice, and which of them are remembered."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

import numpy as np

from quorbit.network.arrays import IntArray
from quorbit.network.cache import Cache
from quorbit.network.space.constants import SECOND_NS

KEPT: Final = 4
"""Number of steps that are remembered: callers step back by an update when their clocks run ahead."""

BLOCK_NS: Final = 900 * SECOND_NS
"""Where lasers are kept, each choice hangs on the one before: one choice in a block of this length is kept for good."""

ROOM_BYTES: Final = 64_000_000
"""Memory for all other choices, and for the delays of a plan. A day of OneWeb's choices takes 4 MB."""


@dataclass(frozen=True, eq=False)
class Lasers:
    """The ISLs of one choice.

    `pairs`  int64[k, 2], the chosen ones
    `held`   int64[h, 2], the pairs that need no acquisition if they are chosen next: those that are chosen, and
             the permanent ones, less what an outage strikes
    """

    pairs: IntArray
    held: IntArray

    @property
    def nbytes(self) -> int:
        """The memory that they take."""
        return self.pairs.nbytes + (0 if self.held is self.pairs else self.held.nbytes)

    def same_as(self, other: Lasers) -> bool:
        """True if the other choice is no different."""
        return np.array_equal(self.pairs, other.pairs) and np.array_equal(self.held, other.held)


class LaserMemory:
    """The lasers of choices that have been made, by their times.

    Where lasers are kept, most choices change nothing. Those share one object, so that there is room for all choices of
    a day. Once it is full, the latest few are remembered and, where choices are a `chain`, one in each block of time.
    """

    def __init__(self, *, chain: bool) -> None:
        self._latest: Cache[int, Lasers] = Cache(limit=KEPT)
        self._for_good: dict[int, Lasers] = {}
        self._chain = chain
        self._blocks: set[int] = set()
        self._last: Lasers | None = None
        self._room_bytes = ROOM_BYTES

    def find(self, at_ns: int) -> Lasers | None:
        """The lasers of a choice, if they are remembered."""
        return self._latest.get(at_ns) or self._for_good.get(at_ns)

    def keep(self, at_ns: int, lasers: Lasers, latest: int) -> Lasers:
        """Remember the lasers of a choice, at least until `latest` others are; returns what to use in their place."""
        if self._last is not None and lasers.same_as(self._last):
            lasers = self._last
        news_bytes = 0 if lasers is self._last else lasers.nbytes
        if news_bytes <= self._room_bytes or (self._chain and at_ns // BLOCK_NS not in self._blocks):
            self._room_bytes -= news_bytes
            self._blocks.add(at_ns // BLOCK_NS)
            self._for_good[at_ns] = self._last = lasers
        self._latest.limit = latest
        return self._latest.put(at_ns, lasers)
