"""Keeps large route searches for the life of the process, because sample blocks and a study's variants repeat them."""

from hashlib import sha256
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from quorbit.network.arrays import IntArray
from quorbit.network.cache import Cache
from quorbit.network.routes.routing import Graph, RouteTrees, find_routes
from quorbit.network.routes.search_meter import SEARCHES
from quorbit.network.routes.shortest_paths import Searched

LEAST_STATES: Final = 100_000
"""Number of (target, node) pairs from which a search is worth its memory."""
LEAST_TARGETS: Final = 16
"""A search for this many targets is kept in a smaller graph too, since it takes far longer than hashing the graph."""
LEAST_ENTRIES: Final = 32
"""Routes are kept only if this many of their size would fit. Fewer would be evicted before they are needed again."""
KEPT_TABLES, KEPT_PERIODS = 3, 100
"""The limits of `RecentSearches`: trees per host, and periods."""


class RouteCache:
    """Finds routes by a hash of their graph, so that a hit never changes a result. It evicts the oldest first."""

    def __init__(self, limit_bytes: int) -> None:
        self.limit_bytes = limit_bytes
        self.size_bytes = 0
        self._entries: dict[bytes, list[npt.NDArray[Any]]] = {}
        self._searched: Cache[bytes, Searched] = Cache(limit=1)

    def searched(self, graph: Graph, delay_ns: IntArray) -> Searched:
        """Return what has been searched on demand in an equal graph. Only the latest graph's trees are kept."""
        return self._searched.get_or_put(_hash(graph.first_edge, graph.head, delay_ns), Searched({}, {}))

    def find(self, graph: Graph, delay_ns: IntArray, sources: IntArray, targets: IntArray) -> RouteTrees:
        """Return the result of `find_routes`."""
        if len(targets) < LEAST_TARGETS and len(targets) * graph.nodes < LEAST_STATES:
            return find_routes(graph, delay_ns, sources, targets)
        key = _hash(graph.tail, graph.head, delay_ns, sources, targets)
        if (arrays := self._entries.get(key)) is not None:
            return RouteTrees(graph, *(each.astype(np.int64) for each in arrays))
        with SEARCHES.measure(len(targets)):
            trees = find_routes(graph, delay_ns, sources, targets)
        self._keep(key, [_narrowed(each) for each in (trees.edge, trees.following, trees.level, trees.state)])
        return trees

    def _keep(self, key: bytes, arrays: list[npt.NDArray[Any]]) -> None:
        size_bytes = sum(each.nbytes for each in arrays)
        if LEAST_ENTRIES * size_bytes > self.limit_bytes:
            return
        self._entries[key] = arrays
        self.size_bytes += size_bytes
        while self.size_bytes > self.limit_bytes:
            oldest = self._entries.pop(next(iter(self._entries)))
            self.size_bytes -= sum(each.nbytes for each in oldest)


class RecentSearches:
    """Keeps the forwarding tables of a large network's latest periods, for as long as their memory allows.

    A connection that is cut off looks up its route in many later periods. Those hold only a few trees each, and must
    not evict the table of the present, whose search took far longer.
    """

    def __init__(self, hosts: int) -> None:
        self._hosts = hosts
        self._periods: Cache[int, Searched] = Cache(limit=KEPT_PERIODS)

    def of(self, begin_ns: int, graph: Graph, delay_ns: IntArray) -> Searched:
        """Return the trees of the period that begins at `begin_ns`."""
        if begin_ns <= 0:  # the diagnosis and the reruns need these again
            return ROUTE_CACHE.searched(graph, delay_ns)
        periods = self._periods
        found = periods.put(begin_ns, periods.pop(begin_ns, Searched({}, {})))
        while sum(each.trees for each in periods.values()) > KEPT_TABLES * self._hosts:
            periods.popitem(last=False)
        return found


def _hash(*arrays: IntArray) -> bytes:
    return b"".join(sha256(each.tobytes()).digest() for each in arrays)


def _narrowed(indices: IntArray) -> npt.NDArray[Any]:
    """Convert to the smallest type that holds the indices and `NOWHERE`."""
    return indices.astype(np.min_scalar_type(-1 - int(indices.max(initial=0))))


ROUTE_CACHE: Final = RouteCache(limit_bytes=200_000_000)
