"""Keeps large route searches for the life of the process, because sample blocks and a study's variants repeat them."""

from __future__ import annotations

from hashlib import sha256
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from quorbit.network.arrays import IntArray
from quorbit.network.cache import Cache
from quorbit.network.routes.routing import Graph, RouteTrees, find_routes
from quorbit.network.routes.search_meter import SEARCHES
from quorbit.network.routes.shortest_paths import ShortestPaths

LEAST_STATES: Final = 100_000
"""Number of (target, node) pairs from which a search is worth its memory."""
LEAST_TARGETS: Final = 16
"""A search for this many targets is kept in a smaller graph too, since it takes far longer than hashing the graph."""
LEAST_ENTRIES: Final = 32
"""Routes are kept only if this many of their size would fit. Fewer would be evicted before they are needed again."""


class RouteCache:
    """Finds routes by a hash of their graph, so that a hit never changes a result. It evicts the oldest first."""

    def __init__(self, limit_bytes: int) -> None:
        self.limit_bytes = limit_bytes
        self.size_bytes = 0
        self._entries: dict[bytes, list[npt.NDArray[Any]]] = {}
        self._paths: Cache[bytes, ShortestPaths] = Cache(limit=1)

    def paths(self, graph: Graph, delay_ns: IntArray) -> ShortestPaths:
        """Return the paths of a graph, with all that has been searched in them. Only the latest graph is kept."""
        key = _hash(graph.first_edge, graph.head, delay_ns)
        return self._paths.get_or_put(key, ShortestPaths(graph, delay_ns))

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


def _hash(*arrays: IntArray) -> bytes:
    return b"".join(sha256(each.tobytes()).digest() for each in arrays)


def _narrowed(indices: IntArray) -> npt.NDArray[Any]:
    """Convert to the smallest type that holds the indices and `NOWHERE`."""
    return indices.astype(np.min_scalar_type(-1 - int(indices.max(initial=0))))


ROUTE_CACHE: Final = RouteCache(limit_bytes=200_000_000)
