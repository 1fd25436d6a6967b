"""Least-delay routes, exact in integer nanoseconds.

Routes minimise (delay, hops, index of the next node), so they do not depend on the order of a priority queue. Dijkstra
runs on `delay * 4096 + 1` per link, which orders by delay and then by hops and is exact in float64 below 2**53: routes
of up to 2,199 s and 4,095 hops. Because costs are exact, every algorithm finds the same ones (see `bellman_ford`).
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import pairwise
from typing import TYPE_CHECKING, Final

import numpy as np
import numpy.typing as npt

from quorbit.network.arrays import NOWHERE, UNREACHABLE, FloatArray, IntArray

if TYPE_CHECKING:
    from scipy.sparse import csr_array

HOPS: Final = 4096
"""Scale factor of edge costs: cost = delay_ns * HOPS + 1, so the remainder of a route's cost is its hop count."""

STATES_AT_ONCE: Final = 200_000
"""Number of (target, node) pairs processed together, which bounds the memory for large networks."""


SCIPY_THRESHOLD: Final = 300_000
"""Number of (target, edge) pairs that a process searches with numpy before it switches to scipy's Dijkstra. Scipy saves
1 µs per pair but takes 300 ms to import, a quarter of a short run."""
_looked_at = 0


def _compiled_search_pays(pairs: int) -> bool:
    """Add `pairs` to this process's count of search work, and return whether importing scipy now pays off."""
    global _looked_at
    _looked_at += pairs
    return _looked_at > SCIPY_THRESHOLD


class Graph:
    """A directed graph whose edges are sorted by (tail, head); it has no parallel edges.

    `tail`, `head`  int64[e], node indices
    `order`         int64[e], each edge's index in the constructor's arrays
    """

    def __init__(self, nodes: int, tail: IntArray, head: IntArray) -> None:
        self.nodes = nodes
        self.order: IntArray = np.argsort(tail * nodes + head, kind="stable")
        self.tail, self.head = tail[self.order], head[self.order]
        self.first_edge: IntArray = _csr_offsets(self.tail, nodes)
        # A node without incoming edges is never an intermediate hop, so Dijkstra can skip it.
        self._entered = np.bincount(head, minlength=nodes) > 0

    @cached_property
    def _back(self) -> tuple[IntArray, IntArray, IntArray]:
        """The reversed graph in CSR form: edge indices sorted by head, their tails, and the offset of each head."""
        inner = np.flatnonzero(self._entered[self.tail])
        edge = inner[np.argsort(self.head[inner], kind="stable")]
        return edge, self.tail[edge], _csr_offsets(self.head[edge], self.nodes)

    @cached_property
    def ranks(self) -> list[IntArray]:
        """Edge indices grouped by rank: group r holds each node's r-th outgoing edge from the end, sorted by tail."""
        from_end = self.first_edge[self.tail + 1] - np.arange(len(self.tail))
        order = np.argsort(from_end, kind="stable")
        return np.split(order, np.flatnonzero(np.diff(from_end[order])) + 1)

    def costs_from(self, source: int, cost: FloatArray) -> FloatArray:
        """Return the least cost from `source` to each node, float64[node]; inf where there is no route."""
        if not _compiled_search_pays(len(cost)):
            return bellman_ford(self.nodes, self.tail, self.head, cost, np.array([source])).ravel()
        from scipy.sparse import csr_array
        from scipy.sparse.csgraph import dijkstra

        shape = self.nodes, self.nodes
        forward: csr_array[np.float64, tuple[int, int]] = csr_array((cost, self.head, self.first_edge), shape=shape)
        return np.asarray(dijkstra(forward, directed=True, indices=[source])).ravel()

    def costs_to(self, targets: IntArray, cost: FloatArray) -> FloatArray:
        """Return the least cost from each node to each target, float64[target, node]; inf where there is no route."""
        if not _compiled_search_pays(len(targets) * len(cost)):
            return bellman_ford(self.nodes, self.head, self.tail, cost, targets)
        from scipy.sparse import csr_array
        from scipy.sparse.csgraph import dijkstra

        shape = self.nodes, self.nodes
        edge, tail, first = self._back
        reverse: csr_array[np.float64, tuple[int, int]] = csr_array((cost[edge], tail, first), shape=shape)
        best = np.asarray(dijkstra(reverse, directed=True, indices=targets))
        outer = np.flatnonzero(~self._entered[self.tail])
        if len(outer):
            # The nodes that were left out of the queue take their best edge into the rest.
            begins = np.flatnonzero(np.diff(self.tail[outer], prepend=NOWHERE))
            ahead = best[:, self.head[outer]] + cost[outer]
            best[:, self.tail[outer[begins]]] = np.minimum.reduceat(ahead, begins, axis=1)
            # Such a node can itself be a target, and then its cost is 0.
            best[np.arange(len(targets)), targets] = 0.0
        return best


def bellman_ford(nodes: int, begin: IntArray, end: IntArray, cost: FloatArray, starts: IntArray) -> FloatArray:
    """Return the least cost from each start to each node by Bellman-Ford, float64[start, node]; inf without a route.

    Edge i leads from `begin[i]` to `end[i]`.
    """
    order = np.argsort(end, kind="stable")
    begin, end, cost = begin[order], end[order], cost[order]
    groups = np.flatnonzero(np.diff(end, prepend=NOWHERE))
    entered = end[groups]
    best = np.full((len(starts), nodes), np.inf)
    best[np.arange(len(starts)), starts] = 0.0
    while len(end):
        known = best[:, entered]
        found = np.minimum(known, np.minimum.reduceat(best[:, begin] + cost, groups, axis=1))
        if np.array_equal(found, known):
            break
        best[:, entered] = found
    return best


def _csr_offsets(ascending: IntArray, nodes: int) -> IntArray:
    """Return CSR offsets for a sorted array of nodes: each node's first index, then the length, int64[nodes + 1]."""
    return np.concatenate(([0], np.cumsum(np.bincount(ascending, minlength=nodes))))


@dataclass(frozen=True, eq=False)
class RouteTrees:
    """A shortest-path tree for each target, pruned to the nodes on routes between members.

    A *state* is a (node, target) pair. States are sorted by remaining hops, so that delays and loads can be accumulated
    level by level.

    `edge`       int64[s], the edge taken from the state, `NOWHERE` at the target itself
    `following`  int64[s], the state that edge leads to
    `level`      int64[h + 2], where the states with 0, 1, … h hops to go begin, and the end
    `state`      int64[source, target], the state a route begins in, `NOWHERE` without a route
    """

    graph: Graph
    edge: IntArray
    following: IntArray
    level: IntArray
    state: IntArray

    def hops(self) -> IntArray:
        """Return the number of hops of each route, int64[source, target]; 0 without a route."""
        return np.where(self.state == NOWHERE, 0, np.searchsorted(self.level, self.state, side="right") - 1)

    def delays_ns(self, delay_ns: IntArray, unreachable: int) -> IntArray:
        """Sum the edge delays `delay_ns` along each route, int64[source, target]. Pairs without a route get
        `unreachable`."""
        total = np.zeros(len(self.edge), dtype=np.int64)
        for begin, end in self._levels():
            total[begin:end] = delay_ns[self.edge[begin:end]] + total[self.following[begin:end]]
        return np.where(self.state == NOWHERE, unreachable, total[self.state])

    def slowest(self, ns_per_byte: FloatArray) -> FloatArray:
        """Return the maximum of the per-edge `ns_per_byte` along each route, float64[source, target]; 0 without a
        route."""
        worst = np.zeros(len(self.edge))
        for begin, end in self._levels():
            here = ns_per_byte[self.edge[begin:end]]
            worst[begin:end] = np.maximum(here, worst[self.following[begin:end]])
        return np.where(self.state == NOWHERE, 0.0, worst[self.state])

    def edges(self, source: int, target: int) -> list[int]:
        """Return the edges of the route from `source` to `target` in order, or an empty list if there is no route."""
        state = int(self.state[source, target])
        found: list[int] = []
        while state != NOWHERE and self.edge[state] != NOWHERE:
            found.append(int(self.edge[state]))
            state = int(self.following[state])
        return found

    def edge_loads(self, amount: FloatArray) -> FloatArray:
        """Return each edge's load: the sum of `amount`, float64[source, target], over the routes that cross it."""
        routed = self.state != NOWHERE
        load = np.bincount(self.state[routed], weights=amount[routed], minlength=len(self.edge)).astype(np.float64)
        for begin, end in reversed(self._levels()):
            # All states of a level lead to the level below it.
            load += np.bincount(self.following[begin:end], weights=load[begin:end], minlength=len(load))
        moving = self.edge != NOWHERE
        loads = np.bincount(self.edge[moving], weights=load[moving], minlength=len(self.graph.tail))
        return loads.astype(np.float64)

    def _levels(self) -> list[tuple[int, int]]:
        """Return the index ranges of the states with 1, 2, … remaining hops."""
        bounds: list[int] = self.level.tolist()
        return list(pairwise(bounds))[1:]


class ShortestPaths:
    """Least-delay paths over one graph, computed on demand for hop-by-hop forwarding.

    They equal the routes that `find_routes` chooses for the same edge delays.
    """

    def __init__(self, graph: Graph, delay_ns: IntArray) -> None:
        self.graph = graph
        self._cost = (delay_ns * HOPS + 1).astype(np.float64)
        self._towards: dict[int, IntArray] = {}
        self._trees: dict[int, IntArray] = {}

    def detour_ns(self, sources: IntArray, targets: IntArray) -> int | None:
        """Return an upper bound on the delay from any source to any target, by routing all pairs through one hub node.

        Returns None if some pair cannot be routed that way. It needs two searches instead of one per target, and gives
        about twice the delay of the slowest route.
        """
        first = self.graph.first_edge[sources[0]]
        if first == self.graph.first_edge[sources[0] + 1]:
            return None
        node = int(self.graph.head[first])
        there = self.graph.costs_to(np.array([node]), self._cost)[0, sources].max()
        onwards = self.graph.costs_from(node, self._cost)[targets].max()
        return int(there + onwards) // HOPS if np.isfinite(there + onwards) else None

    def towards(self, target: int) -> IntArray:
        """Return each node's next edge towards `target`, int64[node]. It is `NOWHERE` at the target and without a
        route."""
        found = self._towards.get(target)
        if found is None:
            best = self.graph.costs_to(np.array([target]), self._cost)
            found = np.where(np.isfinite(best[0]), _next_edges(self.graph, self._cost, best.T).ravel(), NOWHERE)
            self._towards[target] = found
        return found

    def arrivals(self, source: int) -> tuple[IntArray, IntArray]:
        """Return the delay and hop count from `source` to each node, int64[node] each. No route gives `UNREACHABLE`."""
        cost = self.graph.costs_from(source, self._cost)
        there = np.isfinite(cost)
        delay_ns, hops = np.divmod(np.where(there, cost, 0.0).astype(np.int64), HOPS)
        return np.where(there, delay_ns, UNREACHABLE), hops

    def tree(self, source: int) -> IntArray:
        """Return each node's incoming edge in the shortest-path tree from `source`, int64[node]; `NOWHERE` if it has
        none.

        Ties go to the lowest-numbered predecessor.
        """
        found = self._trees.get(source)
        if found is None:
            best = self.graph.costs_from(source, self._cost)
            ahead = best[self.graph.tail] + self._cost
            tight = np.flatnonzero(np.isfinite(ahead) & (ahead == best[self.graph.head]))
            found = np.full(self.graph.nodes, NOWHERE)
            # Edges are sorted by tail and the last write wins, so write them in reverse.
            found[self.graph.head[tight][::-1]] = tight[::-1]
            self._trees[source] = found
        return found

    def cut_off(self, source: int, senders: Sequence[int], receivers: Sequence[int]) -> list[int]:
        """Return the members that cannot be reached from the node `source`. Members at that node count as reachable.

        `senders` and `receivers` give each member's sending and receiving node.
        """
        entered_by = self.tree(source)
        return [
            member
            for member, (sender, receiver) in enumerate(zip(senders, receivers, strict=True))
            if sender != source and receiver != source and entered_by[receiver] == NOWHERE
        ]


def find_routes(graph: Graph, delay_ns: IntArray, sources: IntArray, targets: IntArray) -> RouteTrees:
    """Compute least-delay routes between all members. Member i sends at node `sources[i]` and receives at `targets[i]`.

    `delay_ns` is int64[edge]. Routes to the same node are computed once, even if several members share it.
    """
    cost = (delay_ns * HOPS + 1).astype(np.float64)
    ends, row_of_target = np.unique(targets, return_inverse=True)
    rows_at_once = max(1, STATES_AT_ONCE // graph.nodes)
    blocks = [
        _trace_paths(graph, cost, ends[begin : begin + rows_at_once], sources)
        for begin in range(0, len(ends), rows_at_once)
    ]
    # Each block numbers its states from 0. Merge them into one order, by remaining hops.
    before = np.cumsum([0] + [len(block.edge) for block in blocks])
    hops = np.concatenate([block.hops for block in blocks])
    order = np.argsort(hops, kind="stable")
    place = np.empty(len(order), dtype=np.int64)
    place[order] = np.arange(len(order))
    following = np.concatenate([block.following + first for block, first in zip(blocks, before, strict=False)])
    state = np.concatenate(
        [
            np.where(block.state == NOWHERE, NOWHERE, place[block.state + first])
            for block, first in zip(blocks, before, strict=False)
        ]
    )
    return RouteTrees(
        graph=graph,
        edge=np.concatenate([block.edge for block in blocks])[order],
        following=place[following[order]],
        level=np.searchsorted(hops[order], np.arange(hops.max() + 2)),
        state=state[row_of_target].T,
    )


@dataclass(frozen=True, eq=False)
class _Block:
    """The unsorted route states for a subset of the targets; arrays as in `RouteTrees`.

    `hops` is int16[s], the hops to go; `state` is int64[target, source].
    """

    edge: IntArray
    following: IntArray
    hops: npt.NDArray[np.int16]
    state: IntArray


def _trace_paths(graph: Graph, cost: FloatArray, ends: IntArray, sources: IntArray) -> _Block:
    """Trace the shortest paths from all `sources` to the targets `ends`, visiting shared segments once."""
    # A code identifies a (node, target) pair by its index in the flattened `best`.
    costs = np.ascontiguousarray(graph.costs_to(ends, cost).T)
    best, next_edge = costs.ravel(), _next_edges(graph, cost, costs).ravel()
    ahead = np.append((graph.head - graph.tail) * len(ends), 0)  # `NOWHERE`, at the target, is the last
    target = np.arange(len(ends))
    wanted = target[:, None] + sources[None, :] * len(ends)
    state = np.full(best.size, NOWHERE)
    # Include the targets, so that each has a state even if it is unreachable.
    frontier = _number_new_states(
        np.concatenate((wanted[np.isfinite(best[wanted])], target + ends * len(ends))), state, 0
    )
    codes: list[IntArray] = []
    nexts: list[IntArray] = []
    edges: list[IntArray] = []
    count = 0
    while len(frontier):
        count += len(frontier)
        edge = next_edge[frontier]
        following = frontier + ahead[edge]
        codes.append(frontier)
        nexts.append(following)
        edges.append(edge)
        frontier = _number_new_states(following, state, count)
    # A cost modulo HOPS is the hop count.
    hops = (best[np.concatenate(codes)].astype(np.int64) % HOPS).astype(np.int16)
    return _Block(np.concatenate(edges), state[np.concatenate(nexts)], hops, state[wanted])


def _number_new_states(codes: IntArray, state: IntArray, count: int) -> IntArray:
    """Assign state numbers, starting at `count`, to the `codes` that have none yet. Returns those codes,
    deduplicated."""
    new: IntArray = codes[state[codes] == NOWHERE]
    number = np.arange(count, count + len(new))
    state[new] = number  # where a code repeats, one of its numbers stays
    once: IntArray = new[state[new] == number]
    state[once] = np.arange(count, count + len(once))
    return once


def _next_edges(graph: Graph, cost: FloatArray, best: FloatArray) -> IntArray:
    """Return each node's edge to its lowest-numbered neighbour on a least-cost path, int64[node, target].

    `best` is the least cost from each node to each target, float64[node, target]. At the target itself the edge is
    `NOWHERE`; without a route it is undefined.
    """
    # This loop is memory-bound, so use int32 and reuse buffers.
    rank = np.zeros(best.shape, dtype=np.int32)
    one, other = np.empty_like(best), np.empty_like(best)
    for number, edges in enumerate(graph.ranks, start=1):
        here = graph.tail[edges]
        ahead = np.take(best, graph.head[edges], axis=0, out=one[: len(edges)], mode="clip")
        ahead += cost[edges, None]
        tight = ahead == np.take(best, here, axis=0, out=other[: len(edges)], mode="clip")
        rank[here] = np.where(tight, np.int32(number), rank[here])
    return np.where(rank > 0, graph.first_edge[1:, None] - rank, NOWHERE)
