"""Tells whether a link is itself the route between its ends, by a search of its surroundings alone."""

from bisect import bisect_left
from heapq import heappop, heappush

from quorbit.network.arrays import FloatArray
from quorbit.network.routes.routing import Graph


class SingleHops:
    """Finds the edges that cost less than any detour. However ties are broken, each is the route between its ends.

    A laser nearly always is one, but geometry cannot prove it: delays are rounded, and stations or fibre may relay.
    """

    def __init__(self, graph: Graph, cost: FloatArray) -> None:
        # Memory views give plain numbers, and several times as fast as arrays do.
        self._first, self._head, self._cost = graph.first_edge.data, graph.head.data, cost.data
        self._most_tried = graph.nodes
        """Trying more edges than this would take longer than the search of a whole tree."""
        self._proved = bytearray(len(cost))

    def edge(self, tail: int, head: int) -> int | None:
        """Return the edge that is the route from `tail` to `head`; None if it takes a whole tree to tell the route."""
        end = self._first[tail + 1]
        edge = bisect_left(self._head, head, self._first[tail], end)
        if edge == end or self._head[edge] != head:
            return None
        if not self._proved[edge]:
            self._proved[edge] = self._beats_detours(edge, tail, head)
        return edge if self._proved[edge] else None

    def _beats_detours(self, edge: int, tail: int, head: int) -> bool:
        """Run Dijkstra's algorithm from `tail` without `edge`, but only as far as that edge costs."""
        first, heads, costs, limit = self._first, self._head, self._cost, self._cost[edge]
        pending: list[tuple[float, int]] = [(0.0, tail)]
        visited, tried = set[int](), 0
        while pending:
            so_far, node = heappop(pending)
            if node in visited:
                continue
            visited.add(node)
            leaving = range(first[node], first[node + 1])
            tried += len(leaving)
            if node == head or tried > self._most_tried:
                return False
            for onward in leaving:
                total = so_far + costs[onward]
                if total <= limit and onward != edge:
                    heappush(pending, (total, heads[onward]))
        return True
