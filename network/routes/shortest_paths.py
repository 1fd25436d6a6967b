"""Least-delay paths to one target or from one source, which are searched when they are first needed."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from quorbit.network.arrays import NOWHERE, UNREACHABLE, FloatArray, IntArray, find_sorted
from quorbit.network.routes.routing import HOPS, Graph, next_edges


class ShortestPaths:
    """Least-delay paths for hop-by-hop forwarding, computed on demand. They equal those of `find_routes`."""

    def __init__(self, graph: Graph, delay_ns: IntArray) -> None:
        self.graph = graph
        self._cost = (delay_ns * HOPS + 1).astype(np.float64)
        self._towards: dict[int, IntArray] = {}
        self._trees: dict[int, IntArray] = {}

    def detour_ns(self, sources: IntArray, targets: IntArray) -> int | None:
        """Return `Graph.detour_ns` for the delays of these paths."""
        return self.graph.detour_ns(sources, targets, self._cost)

    def towards(self, target: int) -> IntArray:
        """Return each node's next edge towards `target`; `NOWHERE` for `target` and for nodes without a route."""
        found = self._towards.get(target)
        if found is None:
            best = self.graph.costs_to(np.array([target]), self._cost)
            found = np.where(np.isfinite(best[0]), next_edges(self.graph, self._cost, best.T).ravel(), NOWHERE)
            self._towards[target] = found
        return found

    def arrivals(self, source: int) -> tuple[IntArray, IntArray]:
        """Return the delay in ns (or `UNREACHABLE`) and the hop count from `source` to each node, as two arrays."""
        cost = self.graph.costs_from(source, self._cost)
        there = np.isfinite(cost)
        delay_ns, hops = np.divmod(np.where(there, cost, 0.0).astype(np.int64), HOPS)
        return np.where(there, delay_ns, UNREACHABLE), hops

    def tree(self, source: int) -> IntArray:
        """Return, for each node, the edge by which the shortest path from `source` enters the node.

        The entry is `NOWHERE` for `source` itself and for nodes without a route. Ties go to the lowest-numbered
        predecessor.
        """
        found = self._trees.get(source)
        if found is None:
            _, tight = self._tight_edges(source)
            found = np.full(self.graph.nodes, NOWHERE)
            # Edges are sorted by tail and the last write wins, so write them in reverse.
            found[self.graph.head[tight][::-1]] = tight[::-1]
            self._trees[source] = found
        return found

    def routes_from(self, source: int) -> IntArray:
        """Return a tree like that of `tree`, but with ties broken as by `find_routes` and `towards`.

        Those choose the lowest-numbered next node at each hop, and thus the path whose list of nodes sorts first.
        """
        (best, tight), graph = self._tight_edges(source), self.graph
        found = np.full(graph.nodes, NOWHERE)
        found[graph.head[tight]] = tight
        tied = tight[np.bincount(graph.head[tight], minlength=graph.nodes)[graph.head[tight]] > 1]
        tied = tied[np.argsort(best[graph.head[tied]], kind="stable")]
        before: list[int] = graph.tail[found].tolist() if len(tied) else []
        # Tied paths have equally many hops, so walk back along both until they meet.
        for edge, tail, head in zip(tied.tolist(), graph.tail[tied].tolist(), graph.head[tied].tolist(), strict=True):
            one, other = tail, before[head]
            while before[one] != before[other]:
                one, other = before[one], before[other]
            if one < other:
                found[head], before[head] = edge, tail
        return found

    def _tight_edges(self, source: int) -> tuple[FloatArray, IntArray]:
        """Return the least cost from `source` to each node, and the edges that lie on a path of that cost."""
        best = self.graph.costs_from(source, self._cost)
        ahead = best[self.graph.tail] + self._cost
        return best, np.flatnonzero(np.isfinite(ahead) & (ahead == best[self.graph.head]))

    def cut_off(self, source: int, senders: Sequence[int], receivers: Sequence[int]) -> list[int]:
        """Return the indices of the replicas and clients that cannot be reached from the graph node `source`.

        `senders` and `receivers` give the graph nodes at which each of them sends and receives.
        """
        # A replica or client always counts as reachable if either of its two nodes is `source`.
        entered_by = self.tree(source)
        return [
            member
            for member, (sender, receiver) in enumerate(zip(senders, receivers, strict=True))
            if sender != source and receiver != source and entered_by[receiver] == NOWHERE
        ]


class DirectPaths(ShortestPaths):
    """The paths of a graph in which no node relays. Each is a single edge, so none needs a search."""

    def towards(self, target: int) -> IntArray:
        graph = self.graph
        return find_sorted(graph.codes, np.arange(graph.nodes) * graph.nodes + target)

    def tree(self, source: int) -> IntArray:
        graph = self.graph
        edges = np.arange(graph.first_edge[source], graph.first_edge[source + 1])
        found = np.full(graph.nodes, NOWHERE)
        found[graph.head[edges]] = edges
        return found

    def routes_from(self, source: int) -> IntArray:
        return self.tree(source)
