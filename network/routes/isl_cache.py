"""A cache of the inter-satellite links (ISLs) chosen at each reconfiguration."""

from dataclasses import dataclass
from typing import Final

import numpy as np

from quorbit.network.arrays import SECOND_NS, IntArray
from quorbit.network.cache import Cache

CACHED_STEPS: Final = 4
"""Number of recent steps that are cached. A caller whose clock ran ahead may step back by one update."""

CHECKPOINT_NS: Final = 900 * SECOND_NS
"""Checkpoint interval. If each link choice depends on the previous one, one choice per interval is never evicted."""

CACHE_BYTES: Final = 64_000_000
"""Memory limit for cached link choices, and separately for cached delays. A day of OneWeb's choices takes 4 MB."""


@dataclass(frozen=True, eq=False)
class Lasers:
    """The inter-satellite links chosen at one reconfiguration, as rows of two satellite indices.

    `pairs` has the chosen links. `held` has those that count as established, so that choosing them next time needs no
    set-up.
    """

    # `held` consists of the chosen links and the permanent links, except any that an outage affects.

    pairs: IntArray
    held: IntArray

    @property
    def nbytes(self) -> int:
        return self.pairs.nbytes + (0 if self.held is self.pairs else self.held.nbytes)

    def same_as(self, other: Lasers) -> bool:
        return np.array_equal(self.pairs, other.pairs) and np.array_equal(self.held, other.held)


class IslCache:
    """A cache of the inter-satellite links that were chosen at each reconfiguration time, with a memory limit.

    Set `chain` if each choice depends on the previous one. The cache then always keeps periodic checkpoints, from which
    evicted entries can be recomputed.
    """

    # Entries are kept for good until the memory limit is reached. After that, new entries are kept only while they are
    # among the most recent few. Consecutive equal entries share one object, so a whole day usually fits. There is one
    # checkpoint per `CHECKPOINT_NS`.

    def __init__(self, *, chain: bool) -> None:
        self._latest: Cache[int, Lasers] = Cache(limit=CACHED_STEPS)
        self._retained: dict[int, Lasers] = {}
        self._chain = chain
        self._blocks: set[int] = set()
        self._last: Lasers | None = None
        self._free_bytes = CACHE_BYTES

    def find(self, at_ns: int) -> Lasers | None:
        """Return the cached inter-satellite links that were chosen at `at_ns`, or None."""
        return self._latest.get(at_ns) or self._retained.get(at_ns)

    def keep(self, at_ns: int, lasers: Lasers, latest: int) -> Lasers:
        """Cache the inter-satellite links `lasers` that were chosen at `at_ns`.

        Returns an equal object, which the caller should use instead to save memory. Even a full cache keeps its newest
        entries; `latest` says how many.
        """
        if self._last is not None and lasers.same_as(self._last):
            lasers = self._last
        news_bytes = 0 if lasers is self._last else lasers.nbytes
        if news_bytes <= self._free_bytes or (self._chain and at_ns // CHECKPOINT_NS not in self._blocks):
            self._free_bytes -= news_bytes
            self._blocks.add(at_ns // CHECKPOINT_NS)
            self._retained[at_ns] = self._last = lasers
        self._latest.limit = latest
        return self._latest.put(at_ns, lasers)
