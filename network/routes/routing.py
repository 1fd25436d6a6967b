"""Least-delay routes, computed exactly in integer nanoseconds.

Ties in delay go to the route with fewer hops, and then to the lowest-numbered next node. Routes therefore do not depend
on the order of a priority queue.

Each link costs `delay * 4096 + 1`, which orders routes by delay and then by hops. Costs are exact in float64 below
2**53, which covers routes of up to 2,199 s and 4,095 hops. Because costs are exact, Dijkstra's algorithm and
Bellman-Ford find the same routes.
"""

import sys
from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from itertools import pairwise
from typing import Final, NamedTuple

import numpy as np
import numpy.typing as npt
lazy from scipy.sparse import csr_array
lazy from scipy.sparse.csgraph import dijkstra

from quorbit.network.arrays import NOWHERE, FloatArray, IntArray

HOPS: Final = 4096
"""Scale factor of edge costs: cost = delay_ns * HOPS + 1, so the remainder of a route's cost is its hop count."""

STATES_AT_ONCE: Final = 200_000
"""Number of (target, node) pairs processed together, which bounds the memory for large networks."""
MOST_GATEWAY_STATES: Final = 4_000_000
"""Limit on the (gateway, node) pairs whose costs are kept during one search."""

DENSE_FROM: Final = 16
"""Number of edges per node from which most are fibres between hosts. A search then leaves out those of other hosts,
because trying each of them for each target would take cubic time."""

SCIPY_THRESHOLD: Final = 300_000
"""Number of (target, edge) pairs that a process searches with numpy before it switches to scipy's Dijkstra. Scipy saves
1 µs per pair but takes 300 ms to import, a quarter of a short run."""
_looked_at = SCIPY_THRESHOLD if "scipy.sparse.csgraph" in sys.modules else 0


def _compiled_search_pays(pairs: int) -> bool:
    """Return True once this process has done enough route searches to justify importing scipy's faster search.

    `pairs` is the size of the next search: the number of targets times the number of edges. Each call adds it to a
    running total.
    """
    global _looked_at
    _looked_at += pairs
    return _looked_at > SCIPY_THRESHOLD


class EdgesByNode:
    """Numbers the edges at each node from 1, so that a byte can usually name one. That number is the edge's *port*."""

    def __init__(self, node_of_edge: IntArray, nodes: int) -> None:
        order, offsets = np.argsort(node_of_edge, kind="stable"), _csr_offsets(node_of_edge, nodes)
        self.edges: IntArray = np.insert(order, offsets[:-1], NOWHERE)
        self.first: IntArray = offsets[:-1] + np.arange(nodes)
        """A node's edge at a port is `edges[first[node] + port]`. Port 0 gives `NOWHERE`."""
        self._offsets = offsets
        self.ports = np.zeros(len(order) + 1, np.min_scalar_type(np.diff(offsets).max(initial=0)))
        """The port of each edge, and a last entry for `NOWHERE`."""
        self.ports[order] = np.arange(1, len(order) + 1) - offsets[node_of_edge[order]]

    def at(self, node: int) -> IntArray:
        return self.edges[self._offsets[node] + node + 1 : self._offsets[node + 1] + node + 1]


class Part(NamedTuple):
    """The edges of a graph that one search can use, with their costs."""

    graph: Graph
    cost: FloatArray
    numbers: IntArray | None = None
    """Each edge's number in the whole graph; None if this is the whole graph."""

    def in_whole(self, edges: IntArray) -> IntArray:
        return edges if self.numbers is None else np.append(self.numbers, NOWHERE)[edges]


class Graph:
    """A directed graph without parallel edges. Edges are sorted by start node and then by end node.

    - `tail`, `head`: the start node and the end node of each edge
    - `order`: each edge's index in the unsorted arrays that were passed to the constructor
    """

    def __init__(self, nodes: int, tail: IntArray, head: IntArray) -> None:
        self.nodes = nodes
        self.order: IntArray = np.argsort(tail * nodes + head, kind="stable")
        self.tail, self.head = tail[self.order], head[self.order]
        self.first_edge: IntArray = _csr_offsets(self.tail, nodes)
        # A node without incoming edges is never an intermediate hop, so Dijkstra can skip it.
        self.entered = np.bincount(head, minlength=nodes) > 0

    @cached_property
    def codes(self) -> IntArray:
        """A number for each edge that depends only on its ends, and so is the same in a later graph. They ascend."""
        return self.tail * self.nodes + self.head

    @cached_property
    def outgoing(self) -> EdgesByNode:
        return EdgesByNode(self.tail, self.nodes)

    @cached_property
    def incoming(self) -> EdgesByNode:
        return EdgesByNode(self.head, self.nodes)

    def part_from(self, source: int, cost: FloatArray) -> Part:
        """Return the edges that routes from `source` can use. None of them passes a node that only sends."""
        if len(cost) < DENSE_FROM * self.nodes:
            return Part(self, cost)
        return self._part([self._from_relays, self.outgoing.at(source)], cost)

    def part_to(self, targets: IntArray, cost: FloatArray) -> Part:
        """Return the edges that routes to `targets` can use. None of them passes a node that only receives."""
        if len(cost) < DENSE_FROM * self.nodes:
            return Part(self, cost)
        return self._part([self._to_relays, *map(self.incoming.at, targets.tolist())], cost)

    def _part(self, edges: list[IntArray], cost: FloatArray) -> Part:
        numbers = np.sort(np.concatenate(edges), kind="stable")
        numbers = numbers[np.diff(numbers, prepend=NOWHERE) > 0]
        return Part(Graph(self.nodes, self.tail[numbers], self.head[numbers]), cost[numbers], numbers)

    @cached_property
    def _from_relays(self) -> IntArray:
        return np.flatnonzero(self.entered[self.tail])

    @cached_property
    def _to_relays(self) -> IntArray:
        return np.flatnonzero(np.diff(self.first_edge)[self.head])

    @cached_property
    def _back(self) -> tuple[IntArray, IntArray, IntArray]:
        """An index of each node's incoming edges, for searching backwards from a target.

        It consists of three arrays: the edges sorted by end node, their start nodes, and the offset of each node's
        edges.
        """
        # The format is compressed sparse row. An edge is left out if no edge leads to its start node.
        inner = self._from_relays
        edge = inner[np.argsort(self.head[inner], kind="stable")]
        return edge, self.tail[edge], _csr_offsets(self.head[edge], self.nodes)

    def costs_from(self, source: int, cost: FloatArray) -> FloatArray:
        """Return the least total `cost` of edges from `source` to each node; inf where there is no route."""
        if not _compiled_search_pays(len(cost)):
            return bellman_ford(self.nodes, self.tail, self.head, cost, np.array([source])).ravel()
        shape = self.nodes, self.nodes
        forward: csr_array[np.float64, tuple[int, int]] = csr_array((cost, self.head, self.first_edge), shape=shape)
        return np.asarray(dijkstra(forward, directed=True, indices=[source])).ravel()

    def costs_to(self, targets: IntArray, cost: FloatArray) -> FloatArray:
        """Return the least total `cost` of edges, indexed by [target, node]; inf where there is no route."""
        if not _compiled_search_pays(len(targets) * len(cost)):
            return bellman_ford(self.nodes, self.head, self.tail, cost, targets)
        shape = self.nodes, self.nodes
        edge, tail, first = self._back
        reverse: csr_array[np.float64, tuple[int, int]] = csr_array((cost[edge], tail, first), shape=shape)
        best = np.asarray(dijkstra(reverse, directed=True, indices=targets))
        outer = np.flatnonzero(~self.entered[self.tail])
        if len(outer):
            # The nodes that were left out of the queue take their best edge into the rest.
            begins = np.flatnonzero(np.diff(self.tail[outer], prepend=NOWHERE))
            ahead = best[:, self.head[outer]] + cost[outer]
            best[:, self.tail[outer[begins]]] = np.minimum.reduceat(ahead, begins, axis=1)
            # Such a node can itself be a target, and then its cost is 0.
            best[np.arange(len(targets)), targets] = 0.0
        return best

    def detour_ns(self, sources: IntArray, targets: IntArray, cost: FloatArray) -> int | None:
        """Return an upper bound on the delay from any of `sources` to any of `targets`, by routing through one hub.

        This needs two searches instead of one per target. The bound is about twice the delay of the slowest route.
        Returns None if some pair cannot be routed through the hub.
        """
        first = self.first_edge[sources[0]]
        if first == self.first_edge[sources[0] + 1]:
            return None
        node = int(self.head[first])
        there = self.costs_to(np.array([node]), cost)[0, sources].max()
        onwards = self.costs_from(node, cost)[targets].max()
        return int(there + onwards) // HOPS if np.isfinite(there + onwards) else None


def bellman_ford(nodes: int, begin: IntArray, end: IntArray, cost: FloatArray, starts: IntArray) -> FloatArray:
    """Return the least total cost from each of `starts` to each node, computed by the Bellman-Ford algorithm.

    Edge i leads from `begin[i]` to `end[i]` and costs `cost[i]`. The result is indexed by [start, node], and is inf
    where there is no route.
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
    """Return the index at which each node's entries begin in `ascending`, a sorted array of node numbers.

    The array's length is appended, as in the compressed sparse row (CSR) format. For example, [0, 0, 2] with 3 `nodes`
    gives [0, 2, 2, 3].
    """
    return np.concatenate(([0], np.cumsum(np.bincount(ascending, minlength=nodes))))


@dataclass(frozen=True, eq=False)
class RouteTrees:
    """The routes between all replicas and clients, stored as one shortest-path tree per target."""

    # The trees consist of numbered states. A state means "at this node, heading for that target", and a route is a
    # chain of states.

    # A state exists only if some route passes through it. To follow a route, start at `state[source, target]` and step
    # through `following`.

    graph: Graph
    edge: IntArray
    """For each state, the edge to take next; `NOWHERE` at the target itself."""
    following: IntArray
    """For each state, the state that its edge leads to."""
    level: IntArray
    """States are sorted by the number of hops left. Those with h hops left run from `level[h]` up to `level[h + 1]`."""
    state: IntArray
    """The first state of each route; `NOWHERE` if there is no route."""

    def hops(self) -> IntArray:
        """Return each route's number of hops, as a matrix indexed by [source, target]. Pairs without a route get 0."""
        return np.where(self.state == NOWHERE, 0, np.searchsorted(self.level, self.state, side="right") - 1)

    def delays_ns(self, delay_ns: IntArray, unreachable: int) -> IntArray:
        """Sum the per-edge `delay_ns` along each route, as [source, target]; `unreachable` without a route."""
        total = np.zeros(len(self.edge), dtype=np.int64)
        for begin, end in self._levels():
            total[begin:end] = delay_ns[self.edge[begin:end]] + total[self.following[begin:end]]
        return np.where(self.state == NOWHERE, unreachable, total[self.state])

    def slowest(self, ns_per_byte: FloatArray) -> FloatArray:
        """Return the largest per-edge `ns_per_byte` on each route, as [source, target]; 0 without a route."""
        worst = np.zeros(len(self.edge))
        for begin, end in self._levels():
            here = ns_per_byte[self.edge[begin:end]]
            worst[begin:end] = np.maximum(here, worst[self.following[begin:end]])
        return np.where(self.state == NOWHERE, 0.0, worst[self.state])

    def edges(self, source: int, target: int) -> list[int]:
        """Return the edges of the route from `source` to `target` in order, or an empty list if there is no route."""
        # Memory views give plain integers, and several times as fast as arrays do.
        state, edges, following = self.state.item(source, target), self.edge.data, self.following.data
        found: list[int] = []
        while state != NOWHERE and edges[state] != NOWHERE:
            found.append(edges[state])
            state = following[state]
        return found

    def edge_loads(self, amount: FloatArray) -> FloatArray:
        """Return the load on each edge: the sum of `amount[source, target]` over all routes that cross the edge."""
        routed = self.state != NOWHERE
        load = np.bincount(self.state[routed], weights=amount[routed], minlength=len(self.edge)).astype(np.float64)
        for (below, begin), (_, end) in reversed(list(pairwise(pairwise(self.level.tolist())))):
            # All states of a level lead to the level below it.
            load[below:begin] += np.bincount(self.following[begin:end] - below, load[begin:end], begin - below)
        moving = slice(self.level[1], None)
        loads = np.bincount(self.edge[moving], weights=load[moving], minlength=len(self.graph.tail))
        return loads.astype(np.float64)

    def _levels(self) -> list[tuple[int, int]]:
        """Return the (begin, end) index ranges of the tree edges that are 1, 2, 3, ... hops away from their target."""
        # The ranges index the arrays `edge` and `following`.
        bounds: list[int] = self.level.tolist()
        return list(pairwise(bounds))[1:]


def find_routes(graph: Graph, delay_ns: IntArray, sources: IntArray, targets: IntArray) -> RouteTrees:
    """Compute the least-delay route from each of the nodes `sources` to each of the nodes `targets`.

    `delay_ns` has the delay of each edge of `graph`. If a node occurs in `targets` several times, its routes are
    computed only once.
    """
    cost = (delay_ns * HOPS + 1).astype(np.float64)
    ends, row_of_target = np.unique(targets, return_inverse=True)
    rows_at_once = max(1, STATES_AT_ONCE // graph.nodes)
    search = _choose_search(graph, cost, ends)
    blocks = []
    for begin in range(0, len(ends), rows_at_once):
        some = ends[begin : begin + rows_at_once]
        part = graph.part_to(some, cost)
        blocks.append(_trace_paths(part, some, sources, search(part, some)))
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


def _choose_search(graph: Graph, cost: FloatArray, ends: IntArray) -> Callable[[Part, IntArray], FloatArray]:
    """Return a function that gives `Graph.costs_to` for some of `ends`, given the part of the graph that leads there.

    Hosts on fibre relay nothing, and satellites reach them through a few gateways. One search for each gateway then
    serves all of these hosts.
    """
    is_leaf = np.diff(graph.first_edge) == 0
    last_edges = np.flatnonzero(np.isin(graph.head, ends[is_leaf[ends]]))
    before = graph.tail[last_edges]
    roots = np.union1d(before[graph.entered[before]], ends[~is_leaf[ends]])
    if not 0 < 4 * len(roots) <= 3 * len(ends) or len(roots) * graph.nodes > MOST_GATEWAY_STATES:
        return lambda part, some: part.graph.costs_to(some, part.cost)
    inner = graph.part_to(roots, cost)
    to_roots = inner.graph.costs_to(roots, inner.cost)

    def costs_to(end: int) -> FloatArray:
        if not is_leaf[end]:
            return np.asarray(to_roots[np.searchsorted(roots, end)])
        edges = graph.incoming.at(end)
        relayed = edges[graph.entered[graph.tail[edges]]]
        via_roots = to_roots[np.searchsorted(roots, graph.tail[relayed])] + cost[relayed, None]
        best: FloatArray = via_roots.min(axis=0, initial=np.inf)
        best[graph.tail[edges]] = np.minimum(best[graph.tail[edges]], cost[edges])
        best[end] = 0.0
        return best

    return lambda _, some: np.stack([costs_to(end) for end in some.tolist()])


@dataclass(frozen=True, eq=False)
class _Block:
    """The shortest-path trees for one batch of targets, before they are merged into `RouteTrees`."""

    # A state is a pair (current node, target). For each state, `edge` is the next edge, `following` the next state, and
    # `hops` the number of hops left. `state` has the first state of each route, indexed by [target, source].

    edge: IntArray
    following: IntArray
    hops: npt.NDArray[np.int16]
    state: IntArray


def _trace_paths(part: Part, ends: IntArray, sources: IntArray, costs_to: FloatArray) -> _Block:
    """Compute the cheapest paths from `sources` to `ends`, as one tree per end."""
    graph, cost, _ = part
    # A code identifies a (node, target) pair by its index in the flattened `best`.
    costs = np.ascontiguousarray(costs_to.T)
    best, next_edge = costs.ravel(), next_edges(graph, cost, costs).ravel()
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
    return _Block(part.in_whole(np.concatenate(edges)), state[np.concatenate(nexts)], hops, state[wanted])


def _number_new_states(codes: IntArray, state: IntArray, count: int) -> IntArray:
    """Assign consecutive ids, from `count` on, to the `codes` that have no id yet, and return those codes once each.

    A code is an integer that stands for a (node, target) pair. `state[code]` holds its id, and is updated in place.
    """
    # A code without a number has `NOWHERE` in `state`.
    new: IntArray = codes[state[codes] == NOWHERE]
    number = np.arange(count, count + len(new))
    state[new] = number  # where a code repeats, one of its numbers stays
    once: IntArray = new[state[new] == number]
    state[once] = np.arange(count, count + len(once))
    return once


def next_edges(graph: Graph, cost: FloatArray, best: FloatArray) -> IntArray:
    """Return the next edge on the cheapest path from each node to each target, as a matrix indexed by [node, target].

    `cost` has each edge's cost, and `best[node, target]` is the total cost of the cheapest path.
    """
    # Ties go to the lowest-numbered neighbour. The entry is `NOWHERE` at the target itself, and undefined if there is
    # no route.
    # Round r tries every node's r-th edge from the end. In order of falling degree, the nodes that have one come first.
    # The loop is memory-bound, so it uses small integers and reuses its buffer.
    degree = np.diff(graph.first_edge)
    nodes = np.argsort(-degree, kind="stable")
    end, own, buffer = graph.first_edge[nodes + 1], best.take(nodes, axis=0), np.empty(best.shape)
    rank = np.zeros(best.shape, dtype=np.min_scalar_type(degree.max()))
    for number, count in enumerate((graph.nodes - np.cumsum(np.bincount(degree))[:-1]).tolist(), start=1):
        edges = end[:count] - number
        ahead = np.take(best, graph.head[edges], axis=0, out=buffer[:count], mode="clip")
        ahead += cost[edges, None]
        np.maximum(rank[:count], (ahead == own[:count]) * rank.dtype.type(number), out=rank[:count])
    rank = rank.take(np.argsort(nodes), axis=0)
    found: IntArray = graph.first_edge[1:, None] - rank
    found[rank == 0] = NOWHERE
    return found
