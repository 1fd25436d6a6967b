"""Least-delay routes, exact in integer nanoseconds.

A route is the least by (delay, hops, lowest next index), so that it does not hang on the order in which a
queue was emptied. Dijkstra runs on `delay * 4096 + 1` per link, which orders by delay and then by hops and is
exact in float64 below 2**53: routes of up to 2,199 s and 4,095 hops. As costs are exact, they are the same however they
are found (see `settled_costs`).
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
"""Weights are multiples of this for the delay, plus one for each hop."""

STATES_AT_ONCE: Final = 200_000
"""Number of (target, node) pairs worked on together, which bounds the memory for large networks."""


FEW_COSTS: Final = 300_000
"""Number of (target, edge) pairs that a process looks at before it loads scipy's compiled search: that saves a
microsecond for each, and takes 300 ms to load, a quarter of a short run."""
_looked_at = 0


def _compiled_search_pays(pairs: int) -> bool:
    """Whether this process looks at more than a few (target, edge) pairs, with these."""
    global _looked_at
    _looked_at += pairs
    return _looked_at > FEW_COSTS


class Graph:
    """A directed graph whose edges are sorted by (tail, head); of a pair of nodes at most one edge each way.

    `tail`, `head`  int64[e], node indices
    `order`         int64[e], the place that each edge had in the arrays the graph was made from
    """

    def __init__(self, nodes: int, tail: IntArray, head: IntArray) -> None:
        self.nodes = nodes
        self.order: IntArray = np.argsort(tail * nodes + head, kind="stable")
        self.tail, self.head = tail[self.order], head[self.order]
        self.first_edge: IntArray = _firsts(self.tail, nodes)
        # A node that no edge enters is on nobody's way: it need not be in Dijkstra's queue.
        self._entered = np.bincount(head, minlength=nodes) > 0

    @cached_property
    def _back(self) -> tuple[IntArray, IntArray, IntArray]:
        """The edges the other way round, by head and tail: the number of each, its tail, and where each head begins."""
        inner = np.flatnonzero(self._entered[self.tail])
        edge = inner[np.argsort(self.head[inner], kind="stable")]
        return edge, self.tail[edge], _firsts(self.head[edge], self.nodes)

    @cached_property
    def ranks(self) -> list[IntArray]:
        """The last edge of each node that has one, then the last but one of each that has two, and so on: by ascending
        tail, int64[k] each."""
        from_end = self.first_edge[self.tail + 1] - np.arange(len(self.tail))
        order = np.argsort(from_end, kind="stable")
        return np.split(order, np.flatnonzero(np.diff(from_end[order])) + 1)

    def costs_from(self, source: int, cost: FloatArray) -> FloatArray:
        """The least cost to each node from one, float64[node]; inf where there is no way."""
        if not _compiled_search_pays(len(cost)):
            return settled_costs(self.nodes, self.tail, self.head, cost, np.array([source])).ravel()
        from scipy.sparse import csr_array
        from scipy.sparse.csgraph import dijkstra

        shape = self.nodes, self.nodes
        forward: csr_array[np.float64, tuple[int, int]] = csr_array((cost, self.head, self.first_edge), shape=shape)
        return np.asarray(dijkstra(forward, directed=True, indices=[source])).ravel()

    def costs_to(self, targets: IntArray, cost: FloatArray) -> FloatArray:
        """The least cost from each node to each target, float64[target, node]; inf where there is no way."""
        if not _compiled_search_pays(len(targets) * len(cost)):
            return settled_costs(self.nodes, self.head, self.tail, cost, targets)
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
            # Such a node can be a target too: it is there already, whatever its edges cost.
            best[np.arange(len(targets)), targets] = 0.0
        return best


def settled_costs(nodes: int, begin: IntArray, end: IntArray, cost: FloatArray, starts: IntArray) -> FloatArray:
    """The least cost from each start to each node, float64[start, node]; inf where there is no way.

    All edges, from `begin` to `end`, are tried again until no cost falls (Bellman and Ford).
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


def _firsts(ascending: IntArray, nodes: int) -> IntArray:
    """Where each node begins in an ascending list of nodes, and the end, int64[nodes + 1]."""
    return np.concatenate(([0], np.cumsum(np.bincount(ascending, minlength=nodes))))


@dataclass(frozen=True, eq=False)
class RouteTrees:
    """Every target's tree of least-delay routes, cut down to the nodes on members' routes.

    A state is a node on the way to a target. States are sorted by their hops to go, so that delays and loads
    pass from level to level.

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
        """The number of hops of each route, int64[source, target]; 0 without a route."""
        return np.where(self.state == NOWHERE, 0, np.searchsorted(self.level, self.state, side="right") - 1)

    def delays_ns(self, delay_ns: IntArray, unreachable: int) -> IntArray:
        """Delays along the routes, int64[source, target], when `delay_ns` is the present delay of each edge,
        int64[edge]."""
        total = np.zeros(len(self.edge), dtype=np.int64)
        for begin, end in self._levels():
            total[begin:end] = delay_ns[self.edge[begin:end]] + total[self.following[begin:end]]
        return np.where(self.state == NOWHERE, unreachable, total[self.state])

    def slowest(self, ns_per_byte: FloatArray) -> FloatArray:
        """The largest value along each route, float64[source, target], of those that the edges have, float64[edge]; 0
        without a route."""
        worst = np.zeros(len(self.edge))
        for begin, end in self._levels():
            here = ns_per_byte[self.edge[begin:end]]
            worst[begin:end] = np.maximum(here, worst[self.following[begin:end]])
        return np.where(self.state == NOWHERE, 0.0, worst[self.state])

    def edges(self, source: int, target: int) -> list[int]:
        """The edges of one route, in order; none without a route."""
        state = int(self.state[source, target])
        found: list[int] = []
        while state != NOWHERE and self.edge[state] != NOWHERE:
            found.append(int(self.edge[state]))
            state = int(self.following[state])
        return found

    def edge_loads(self, amount: FloatArray) -> FloatArray:
        """Loads of the edges, float64[edge]: the sum of the amounts, float64[source, target], of all pairs whose route
        crosses an edge."""
        routed = self.state != NOWHERE
        load = np.bincount(self.state[routed], weights=amount[routed], minlength=len(self.edge)).astype(np.float64)
        for begin, end in reversed(self._levels()):
            # All states of a level lead to the level below it.
            load += np.bincount(self.following[begin:end], weights=load[begin:end], minlength=len(load))
        moving = self.edge != NOWHERE
        loads = np.bincount(self.edge[moving], weights=load[moving], minlength=len(self.graph.tail))
        return loads.astype(np.float64)

    def _levels(self) -> list[tuple[int, int]]:
        """Beginnings and ends of the states with 1, 2, … hops to go."""
        bounds: list[int] = self.level.tolist()
        return list(pairwise(bounds))[1:]


class ShortestPaths:
    """Least-delay ways over one graph, found when somebody asks: for whoever goes hop by hop.

    They are the routes of `find_routes`, chosen by the delays int64[edge] given here.
    """

    def __init__(self, graph: Graph, delay_ns: IntArray) -> None:
        self.graph = graph
        self._cost = (delay_ns * HOPS + 1).astype(np.float64)
        self._towards: dict[int, IntArray] = {}
        self._trees: dict[int, IntArray] = {}

    def detour_ns(self, sources: IntArray, targets: IntArray) -> int | None:
        """A time within which every source gets to every target: all go by way of one node. None if one of them cannot.

        It takes two searches instead of one for each target, and is some twice as long as the slowest route.
        """
        first = self.graph.first_edge[sources[0]]
        if first == self.graph.first_edge[sources[0] + 1]:
            return None
        node = int(self.graph.head[first])
        there = self.graph.costs_to(np.array([node]), self._cost)[0, sources].max()
        onwards = self.graph.costs_from(node, self._cost)[targets].max()
        return int(there + onwards) // HOPS if np.isfinite(there + onwards) else None

    def towards(self, target: int) -> IntArray:
        """The edge to take from each node to get to one, int64[node]; `NOWHERE` there and where there is no way."""
        found = self._towards.get(target)
        if found is None:
            best = self.graph.costs_to(np.array([target]), self._cost)
            found = np.where(np.isfinite(best[0]), _next_edges(self.graph, self._cost, best.T).ravel(), NOWHERE)
            self._towards[target] = found
        return found

    def arrivals(self, source: int) -> tuple[IntArray, IntArray]:
        """Delays from one node to each, int64[node], `UNREACHABLE` where there is no way, and hops, int64[node]."""
        cost = self.graph.costs_from(source, self._cost)
        there = np.isfinite(cost)
        delay_ns, hops = np.divmod(np.where(there, cost, 0.0).astype(np.int64), HOPS)
        return np.where(there, delay_ns, UNREACHABLE), hops

    def tree(self, source: int) -> IntArray:
        """The edge by which a tree of least delay from one node enters each, int64[node]; `NOWHERE` outside the tree.

        Among equals the lowest-numbered node before wins.
        """
        found = self._trees.get(source)
        if found is None:
            best = self.graph.costs_from(source, self._cost)
            ahead = best[self.graph.tail] + self._cost
            tight = np.flatnonzero(np.isfinite(ahead) & (ahead == best[self.graph.head]))
            found = np.full(self.graph.nodes, NOWHERE)
            # Edges ascend by tail, and of several the last written stays.
            found[self.graph.head[tight][::-1]] = tight[::-1]
            self._trees[source] = found
        return found

    def cut_off(self, source: int, senders: Sequence[int], receivers: Sequence[int]) -> list[int]:
        """The members to which no way leads from a node, given the nodes at which each sends and receives. Members at
        the node itself need none."""
        entered_by = self.tree(source)
        return [
            member
            for member, (sender, receiver) in enumerate(zip(senders, receivers, strict=True))
            if sender != source and receiver != source and entered_by[receiver] == NOWHERE
        ]


def find_routes(graph: Graph, delay_ns: IntArray, sources: IntArray, targets: IntArray) -> RouteTrees:
    """Routes between members, whose nodes are `sources[i]` when they send and `targets[i]` when they receive.

    `delay_ns` is int64[edge]. Routes to the same node are worked out once, however many members are there.
    """
    cost = (delay_ns * HOPS + 1).astype(np.float64)
    ends, row_of_target = np.unique(targets, return_inverse=True)
    rows_at_once = max(1, STATES_AT_ONCE // graph.nodes)
    blocks = [
        _walk(graph, cost, ends[begin : begin + rows_at_once], sources) for begin in range(0, len(ends), rows_at_once)
    ]
    # Blocks number their states each from 0; here all get a common order, by their hops to go.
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
    """The states on the way to some of the targets, in no order; arrays as in `RouteTrees`.

    `hops` is int16[s], the hops to go; `state` is int64[target, source].
    """

    edge: IntArray
    following: IntArray
    hops: npt.NDArray[np.int16]
    state: IntArray


def _walk(graph: Graph, cost: FloatArray, ends: IntArray, sources: IntArray) -> _Block:
    """Follow the best ways from all sources to a block of targets, each shared stretch once."""
    # A code is one number for a node on the way to one target: its place in the flat `best`.
    costs = np.ascontiguousarray(graph.costs_to(ends, cost).T)
    best, next_edge = costs.ravel(), _next_edges(graph, cost, costs).ravel()
    ahead = np.append((graph.head - graph.tail) * len(ends), 0)  # `NOWHERE`, at the target, is the last
    target = np.arange(len(ends))
    wanted = target[:, None] + sources[None, :] * len(ends)
    state = np.full(best.size, NOWHERE)
    # From the targets too, so that there is a state even if nobody gets there.
    frontier = _unseen(np.concatenate((wanted[np.isfinite(best[wanted])], target + ends * len(ends))), state, 0)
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
        frontier = _unseen(following, state, count)
    # What a cost has beyond whole delays is its number of hops.
    hops = (best[np.concatenate(codes)].astype(np.int64) % HOPS).astype(np.int16)
    return _Block(np.concatenate(edges), state[np.concatenate(nexts)], hops, state[wanted])


def _unseen(codes: IntArray, state: IntArray, count: int) -> IntArray:
    """Number the codes that have no state yet from `count` on, and return each of them once."""
    new: IntArray = codes[state[codes] == NOWHERE]
    number = np.arange(count, count + len(new))
    state[new] = number  # where a code repeats, one of its numbers stays
    once: IntArray = new[state[new] == number]
    state[once] = np.arange(count, count + len(once))
    return once


def _next_edges(graph: Graph, cost: FloatArray, best: FloatArray) -> IntArray:
    """The edge from each node to its lowest-numbered neighbour on a least-cost way, int64[node, target].

    `best` is the least cost from each node to each target, float64[node, target]. At the target itself the edge is
    `NOWHERE`; without a way it means nothing.
    """
    # Small numbers and buffers: what is done here to all nodes and targets takes as long as its memory.
    rank = np.zeros(best.shape, dtype=np.int32)
    one, other = np.empty_like(best), np.empty_like(best)
    for number, edges in enumerate(graph.ranks, start=1):
        here = graph.tail[edges]
        ahead = np.take(best, graph.head[edges], axis=0, out=one[: len(edges)], mode="clip")
        ahead += cost[edges, None]
        tight = ahead == np.take(best, here, axis=0, out=other[: len(edges)], mode="clip")
        rank[here] = np.where(tight, np.int32(number), rank[here])
    return np.where(rank > 0, graph.first_edge[1:, None] - rank, NOWHERE)
