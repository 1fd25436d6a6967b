"""Routes that are computed for one sender at a time, for runs in which most hosts are idle or only listen.

All routes among 1,584 hosts take seconds to compute. If only 16 of them send, 16 shortest-path trees are enough.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cache, cached_property
from typing import Any

import numpy as np
import numpy.typing as npt

from quorbit.network.arrays import NOWHERE, UNREACHABLE, FloatArray, IntArray
from quorbit.network.delay_map import Jitter, Snapshot
from quorbit.network.lazy_matrix import LazyMatrix
from quorbit.network.routes.orbit_interval import OrbitInterval


class SourceTree:
    """The least-delay routes from one node to a list of target nodes, without the branches that lead to no target."""

    def __init__(self, entered_by: IntArray, tail: IntArray, targets: IntArray) -> None:
        """Keep only the parts of a shortest-path tree that lead to the nodes `targets`.

        `entered_by[node]` is the tree's edge into that node. `tail[edge]` is the node at which that edge starts.
        """
        self.reached = entered_by[targets] != NOWHERE
        kept = np.zeros(len(entered_by), dtype=np.bool_)
        nodes = targets[self.reached]
        while len(nodes):
            kept[nodes] = True
            nodes = tail[entered_by[nodes]]
            nodes = nodes[~kept[nodes] & (entered_by[nodes] != NOWHERE)]
        # The kept nodes are renumbered from 1. Number 0 stands for the source and for targets without a route.
        number = np.cumsum(kept) * kept
        self.edges = entered_by[kept]
        self._targets = number[targets]
        self._ancestors = [np.append(0, number[tail[self.edges]])]
        """For k = 0, 1, …, each node's ancestor 2**k hops up, so that a sum over any route takes few array steps."""
        while (higher := self._ancestors[-1][self._ancestors[-1]]).any():
            self._ancestors.append(higher)

    def combine(self, per_edge: npt.NDArray[Any], operation: np.ufunc = np.add) -> npt.NDArray[Any]:
        """Add up `per_edge` along the route to each target, or combine it with `operation`, such as `np.maximum`."""
        return self.along(per_edge[self.edges], operation)

    def along(self, values: npt.NDArray[Any], operation: np.ufunc = np.add) -> npt.NDArray[Any]:
        """Do what `combine` does, given only the `values` of this tree's `edges`."""
        total = np.zeros(len(self.edges) + 1, dtype=values.dtype)
        total[1:] = values
        for ancestor in self._ancestors:
            operation(total, total.take(ancestor), out=total)
        return total.take(self._targets)

    def edge_loads(self, amount: FloatArray) -> FloatArray:
        """Return the traffic on each edge of this tree. `amount` has the traffic sent to each target."""
        size = len(self.edges) + 1
        load = np.bincount(self._targets, amount, size).astype(np.float64)
        for ancestor in self._ancestors:
            load += np.bincount(ancestor, load, size)
        return load[1:]


class SourceRoutes:
    """The routes of a satellite network during one period of constant links, computed for each sender on first use."""

    def __init__(self, endpoints: tuple[str, ...], names: Sequence[str], find: Callable[[], OrbitInterval]) -> None:
        """Prepare the routes between `endpoints`, the locations of the replicas and clients.

        `find` is a function that returns the graph of links. `names` has the name of each node in that graph.
        """
        self.names = names
        self._endpoints = endpoints
        self._find = find
        self._trees: dict[int, SourceTree] = {}
        self._unrouted_ns: dict[int, IntArray] = {}
        """For each sender, the delay to the receivers without a route, and 0 for the others."""
        interval = find()
        self._senders, self._receivers, self._within_ns = interval.senders, interval.receivers, interval.within_ns
        self._hops = self._matrix(lambda source: self._along(source, np.ones(len(find().used), dtype=np.int64)))
        self._slowest = self._matrix(lambda source: self._along(source, find().ns_per_byte, np.maximum))
        self._jitter = None if interval.jitter_ns is None else self._build_jitter(interval.jitter_ns)

    def snapshot(self, link_delay_ns: IntArray) -> Snapshot:
        """Return the delays between all endpoints along these routes, given the current delay of each link."""

        def delays_ns(source: int) -> IntArray:
            return self._tree(source).combine(link_delay_ns) + self._unrouted_ns[source]  # type: ignore[no-any-return]

        delay_ns = self._delay_matrix(delays_ns, link_delay_ns)
        delay_ns.nbytes += link_delay_ns.nbytes
        return Snapshot(delay_ns, self._hops, self._slowest, self, self._jitter)

    def _delay_matrix(self, row: Callable[[int], IntArray], link_delay_ns: IntArray) -> Any:
        return self._matrix(row)

    def path(self, source: int, target: int) -> tuple[str, ...]:
        """Return the endpoint names along the route from `source` to `target`, or () if there is no route."""
        if self._senders[source] == self._senders[target]:
            return (self._endpoints[source],)
        interval = self._find()
        entered_by, nodes = self._entered_by(source), [self._receivers[target]]
        while entered_by[nodes[-1]] != NOWHERE:
            nodes.append(interval.graph.tail[entered_by[nodes[-1]]])
        between = [self.names[node] for node in nodes[-2:0:-1]]
        return (self._endpoints[source], *between, self._endpoints[target]) if len(nodes) > 1 else ()

    @property
    def links(self) -> IntArray:
        """The directed links, as rows of (from, to) indices into `names`."""
        graph = self._find().graph
        return np.stack([graph.tail, graph.head], axis=1)

    def load(self, amount: FloatArray) -> FloatArray:
        """Return the load on each link: the sum of `amount[source, target]` over all routes that cross the link."""
        load = np.zeros(len(self._find().used))
        for source in np.flatnonzero(amount.sum(axis=1)).tolist():
            tree = self._tree(source)
            load[tree.edges] += tree.edge_loads(amount[source])
        return load

    def _entered_by(self, source: int) -> IntArray:
        return self._find().ways.tree(int(self._senders[source]))

    def _tree(self, source: int) -> SourceTree:
        if source not in self._trees:
            interval = self._find()
            entered_by = self._entered_by(source)
            together = self._together(source)
            # A receiver at the sender's endpoint needs no route, so it is given the sender's own node.
            targets = np.where(together, self._senders[source], self._receivers)
            tree = self._trees[source] = SourceTree(entered_by, interval.graph.tail, targets)
            unrouted_ns = np.where(together, self._within_ns[source], np.where(tree.reached, 0, UNREACHABLE))
            unrouted_ns[source : source + 1] = 0
            self._unrouted_ns[source] = unrouted_ns
        return self._trees[source]

    def _together(self, source: int) -> npt.NDArray[np.bool_]:
        """Return a mask of the receivers that share the endpoint of `source`, and so need no route."""
        return np.asarray(self._senders[: len(self._receivers)] == self._senders[source], dtype=np.bool_)

    def _along(self, source: int, per_edge: npt.NDArray[Any], operation: np.ufunc = np.add) -> npt.NDArray[Any]:
        """Combine `per_edge` along each route from `source`, by default as a sum; 0 where there is no route."""
        return self._tree(source).combine(per_edge, operation)

    def _build_jitter(self, jitter_ns: IntArray) -> Jitter:
        draws = self._matrix(lambda source: self._along(source, (jitter_ns > 0).astype(np.int64)))
        return Jitter(draws, self._matrix(lambda source: self._along(source, jitter_ns) / np.maximum(draws[source], 1)))

    def _matrix(self, compute: Callable[[int], npt.NDArray[Any]]) -> Any:
        # numpy's stubs declare `__array_ufunc__` abstract; without it, ufuncs fall back to `__array__`.
        return LazyMatrix((len(self._senders), len(self._receivers)), compute)  # type: ignore[abstract]


class LazyDelays(LazyMatrix):
    """A lazy matrix of delays that computes a column, or the whole matrix, without computing each row."""

    def __init__(
        self,
        shape: tuple[int, int],
        row: Callable[[int], IntArray],
        column: Callable[[int], IntArray],
        whole: Callable[[], IntArray],
    ) -> None:
        super().__init__(shape, row)
        self._column = cache(column)
        self._whole = whole

    def __getitem__(self, key: Any) -> Any:
        if type(key) is tuple and type(key[1]) is int and not isinstance(key[0], int | np.integer):
            return self._column(key[1])[key[0]]
        return super().__getitem__(key)

    def item(self, *index: Any) -> Any:
        """Return one entry. The delay back to a sender comes from its column, because its other targets need it too."""
        row, column = index if len(index) == 2 else index[0]
        if row not in self._rows and column in self._rows:
            return self._column(column).item(row)
        return super().item(row, column)

    @cached_property
    def _dense(self) -> IntArray:
        return self._whole()


class LazyOrbitRoutes(SourceRoutes):
    """Routes that are computed for each sender on first use, and equal those of `OrbitRoutes` even in their ties."""

    def _entered_by(self, source: int) -> IntArray:
        return self._find().ways.routes_from(int(self._senders[source]))

    def _delay_matrix(self, row: Callable[[int], IntArray], link_delay_ns: IntArray) -> LazyDelays:
        def column(target: int) -> IntArray:
            interval, node = self._find(), int(self._receivers[target])
            together = self._senders == self._senders[target]
            tree = SourceTree(interval.ways.towards(node), interval.graph.head, np.where(together, node, self._senders))
            delay_ns = np.where(tree.reached, tree.combine(link_delay_ns), UNREACHABLE)
            delay_ns[together], delay_ns[target] = self._within_ns[together], 0
            return delay_ns

        shape = len(self._senders), len(self._receivers)
        return LazyDelays(shape, row, column, lambda: self._find().delays_ns(link_delay_ns))  # type: ignore[abstract]
