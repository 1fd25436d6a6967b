"""Least-delay paths to one target or from one source, which are searched when they are first needed."""

from collections.abc import Callable, Sequence
from functools import cached_property, partial
from typing import NamedTuple

import numpy as np

from quorbit.network.arrays import NOWHERE, UNREACHABLE, FloatArray, IntArray, find_sorted
from quorbit.network.routes.routing import HOPS, EdgesByNode, Graph, next_edges
from quorbit.network.routes.search_meter import SEARCHES
from quorbit.network.routes.single_hops import SingleHops

_TieBreak = Callable[[Graph, FloatArray, IntArray], IntArray]
"""Chooses each node's edge, given the least cost of each node, and the edges that lie on a path of that cost."""


class Searched(NamedTuple):
    """The content of a graph's two tables, which can outlive the graph."""

    by_source: dict[int, memoryview]
    by_target: dict[int, memoryview]

    @property
    def trees(self) -> int:
        return len(self.by_source) + len(self.by_target)


class ForwardingTable:
    """Shortest-path trees by their roots. A tree has one byte per node: the port of the node's edge to the root.

    All trees among 10,000 satellites thus take 100 MB, where `RouteTrees` and their matrices would take tens of GB.
    A tree is searched when a route first needs it, which a route of a single hop does not.
    """

    # Memory views give plain integers, and several times as fast as arrays do.

    def __init__(
        self,
        by_node: EdgesByNode,
        far_end: IntArray,
        search: Callable[[int], IntArray],
        single_hop: Callable[[int, int], int | None],
        trees: dict[int, memoryview],
    ) -> None:
        """`far_end[edge]` is the end that is nearer to the root. `search` gives what `edges` returns.

        `single_hop` gives the edge that is the whole route between a root and a node, if it knows one.
        """
        self.trees = trees
        """The trees that have been searched."""
        self._by_node, self._search, self._single_hop = by_node, search, single_hop
        self._first, self._edges, self._far_end = by_node.first.data, by_node.edges.data, far_end.data

    def _ports(self, root: int) -> memoryview:
        if root not in self.trees:
            with SEARCHES.measure(trees=1):
                self.trees[root] = self._by_node.ports[self._search(root)].data
        return self.trees[root]

    def edges(self, root: int) -> IntArray:
        """Return each node's edge in the tree; `NOWHERE` for `root` and for nodes without a route."""
        edges: IntArray = self._by_node.edges.take(self._by_node.first + np.asarray(self._ports(root)))
        return edges

    def edge(self, root: int, node: int) -> int:
        """Return the first edge of `walk`, or `NOWHERE`."""
        ports = self.trees.get(root)
        if ports is None:
            return next(iter(self.walk(root, node)), NOWHERE)
        # Every hop comes through here, so the usual case makes no further call.
        edge: int = self._edges[self._first[node] + ports[node]]
        return edge

    def walk(self, root: int, node: int) -> list[int]:
        """Return the edges between `node` and `root`, beginning at `node`; none if no route joins them."""
        if node == root:
            return []
        if root not in self.trees and (only := self._single_hop(root, node)) is not None:
            return [only]
        ports, first, edges, far_end = self._ports(root), self._first, self._edges, self._far_end
        found: list[int] = []
        while port := ports[node]:
            edge = edges[first[node] + port]
            found.append(edge)
            node = far_end[edge]
        return found


class ShortestPaths:
    """The least-delay paths through a graph."""

    # The tables do not refer back to this object. The collector of cycles is off during a run, and they are large.

    def __init__(self, graph: Graph, delay_ns: IntArray, searched: Searched | None = None) -> None:
        """The tables begin with `searched`, which must be of an equal graph, and add to it."""
        self.graph, self.delay_ns = graph, delay_ns
        self._searched = searched or Searched({}, {})
        self._cost = (delay_ns * HOPS + 1).astype(np.float64)

    @cached_property
    def _single_hops(self) -> SingleHops:
        return SingleHops(self.graph, self._cost)

    @cached_property
    def by_target(self) -> ForwardingTable:
        """The routes of `find_routes`, as each node's next edge. Forwarding hop by hop reads these."""
        graph, hops, trees = self.graph, self._single_hops, self._searched.by_target
        search = partial(_search_to, graph, self._cost)
        return ForwardingTable(graph.outgoing, graph.head, search, lambda root, node: hops.edge(node, root), trees)

    @cached_property
    def by_source(self) -> ForwardingTable:
        """The same routes, as the edge by which they enter each node. One search gives all routes of a sender."""
        return self._table_by_source(_first_path_wins, self._searched.by_source)

    @cached_property
    def multicast(self) -> ForwardingTable:
        """Like `by_source`, but ties go to the lowest-numbered predecessor."""
        return self._table_by_source(_first_predecessor_wins, {})

    def _table_by_source(self, choose: _TieBreak, trees: dict[int, memoryview]) -> ForwardingTable:
        search = partial(_search_from, self.graph, self._cost, choose)
        return ForwardingTable(self.graph.incoming, self.graph.tail, search, self._single_hops.edge, trees)

    def towards(self, target: int) -> IntArray:
        """Return each node's next edge towards `target`; `NOWHERE` for `target` and for nodes without a route."""
        return self.by_target.edges(target)

    def routes_from(self, source: int) -> IntArray:
        """Return the edge by which the route from `source` enters each node; `NOWHERE` for `source` or without one."""
        return self.by_source.edges(source)

    def tree(self, source: int) -> IntArray:
        """Return what `routes_from` does, with the ties of `multicast`."""
        return self.multicast.edges(source)

    def detour_ns(self, sources: IntArray, targets: IntArray) -> int | None:
        """Return `Graph.detour_ns` for the delays of these paths."""
        return self.graph.detour_ns(sources, targets, self._cost)

    def arrivals(self, source: int) -> tuple[IntArray, IntArray]:
        """Return the delay in ns (or `UNREACHABLE`) and the hop count from `source` to each node, as two arrays."""
        return _delays_and_hops(self.graph.costs_from(source, self._cost))

    def delays_to_ns(self, target: int) -> IntArray:
        """Return the delay from each node to `target`, or `UNREACHABLE`."""
        return _delays_and_hops(self.graph.costs_to(np.array([target]), self._cost)[0])[0]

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


def _delays_and_hops(cost: FloatArray) -> tuple[IntArray, IntArray]:
    there = np.isfinite(cost)
    delay_ns, hops = np.divmod(np.where(there, cost, 0.0).astype(np.int64), HOPS)
    return np.where(there, delay_ns, UNREACHABLE), hops


def _search_to(whole: Graph, cost: FloatArray, target: int) -> IntArray:
    targets = np.array([target])
    part = whole.part_to(targets, cost)
    best = part.graph.costs_to(targets, part.cost)
    edges = next_edges(part.graph, part.cost, best.T).ravel()
    return part.in_whole(np.where(np.isfinite(best[0]), edges, NOWHERE))


def _search_from(whole: Graph, cost: FloatArray, choose: _TieBreak, source: int) -> IntArray:
    part = whole.part_from(source, cost)
    best = part.graph.costs_from(source, part.cost)
    ahead = best.take(part.graph.tail) + part.cost
    tight = np.flatnonzero(ahead == best.take(part.graph.head))
    return part.in_whole(choose(part.graph, best, tight[np.isfinite(ahead.take(tight))]))


def _first_predecessor_wins(graph: Graph, best: FloatArray, tight: IntArray) -> IntArray:
    found = np.full(graph.nodes, NOWHERE)
    # Edges are sorted by tail and the last write wins, so write them in reverse.
    found[graph.head[tight][::-1]] = tight[::-1]
    return found


def _first_path_wins(graph: Graph, best: FloatArray, tight: IntArray) -> IntArray:
    """Choose the path whose list of nodes sorts first, as does choosing the lowest-numbered next node at each hop."""
    found, heads = np.full(graph.nodes, NOWHERE), graph.head.take(tight)
    found[heads] = tight
    tied = tight[np.bincount(heads, minlength=graph.nodes).take(heads) > 1]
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
