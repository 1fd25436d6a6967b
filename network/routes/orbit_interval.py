"""The links and routes of a satellite network during one interval in which the usable links do not change.

Routes are computed on demand, because messages that are forwarded hop by hop do not need them.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cached_property

import numpy as np

from quorbit.network.arrays import BoolArray, FloatArray, IntArray
from quorbit.network.delay_map import Jitter
from quorbit.network.routes.mesh import Mesh
from quorbit.network.routes.routing import Graph, RouteTrees, ShortestPaths, find_routes
from quorbit.network.space.links import Links


@dataclass(frozen=True, eq=False)
class OrbitRoutes:
    """The routes of one reconfiguration interval; see `Routes`.

    `find` returns the interval on demand. Holding it here would keep its large link arrays alive for as long as the
    much smaller snapshot is cached.
    """

    endpoints: tuple[str, ...]
    names: Sequence[str]
    find: Callable[[], OrbitInterval]

    def path(self, source: int, target: int) -> tuple[str, ...]:
        """Return the endpoint names along the route, or () if there is none. Co-located members give a single name."""
        interval = self.find()
        if interval.together[source, target]:
            return (self.endpoints[source],)
        edges = interval.trees.edges(source, target)
        between = [self.names[interval.graph.head[edge]] for edge in edges[:-1]]
        return (self.endpoints[source], *between, self.endpoints[target]) if edges else ()

    @property
    def links(self) -> IntArray:
        """The directed links as node pairs, int64[links, 2]. Stations of a hybrid network are named gs/NAME."""
        graph = self.find().graph
        return np.stack([graph.tail, graph.head], axis=1)

    def load(self, amount: FloatArray) -> FloatArray:
        """Sum a per-pair `amount`, float64[source, target], over the routes that cross each link, float64[links]."""
        interval = self.find()
        return interval.trees.edge_loads(np.where(interval.together, 0.0, amount))


@dataclass(eq=False)
class OrbitInterval:
    """The links and routes of one interval without link changes. Per-link arrays are in the order of the graph's edges.

    `links`        the links that were chosen, including those that are not usable
    `used`         int64[e], the index of each edge of the graph in `RoutingNodes.edges`
    `delay_ns`     int64[e], the delays at the start of the interval
    `within_ns`    int64[members], the delay between two members at one endpoint; `UNREACHABLE` while it is down
    `senders`      int64[members], the node at which each member sends; `receivers` those at which members receive
    """

    links: Links
    used: IntArray
    graph: Graph
    delay_ns: IntArray
    ns_per_byte: FloatArray
    link_class: IntArray
    jitter_ns: IntArray | None
    waits_ns: IntArray | None
    within_ns: IntArray
    senders: IntArray
    receivers: IntArray

    @cached_property
    def ways(self) -> ShortestPaths:
        """Shortest paths through the graph, for hop-by-hop forwarding."""
        return ShortestPaths(self.graph, self.delay_ns)

    @cached_property
    def trees(self) -> RouteTrees:
        """The routes between all members. This is the most expensive part of an interval."""
        return find_routes(self.graph, self.delay_ns, self.senders, self.receivers)

    @cached_property
    def together(self) -> BoolArray:
        """Mask of the member pairs at the same endpoint, which need no route, bool[source, target]."""
        return np.equal(self.senders[:, None], self.senders[None, : len(self.receivers)])

    @cached_property
    def hops(self) -> IntArray:
        """Number of links on each route, int64[source, target]."""
        return np.where(self.together, 0, self.trees.hops())

    @cached_property
    def slowest(self) -> FloatArray:
        """Time in ns that the slowest link of each route takes for a byte, float64[source, target]."""
        return np.where(self.together, 0.0, self.trees.slowest(self.ns_per_byte))

    @cached_property
    def jitter(self) -> Jitter | None:
        """The jitter of each route, or None if no link has any. Links with different jitter on one route all use their
        mean."""
        if self.jitter_ns is None:
            return None
        draws, total_ns = (
            np.where(self.together, 0, self.trees.delays_ns(each, 0))
            for each in ((self.jitter_ns > 0).astype(np.int64), self.jitter_ns)
        )
        return Jitter(draws, total_ns / np.maximum(draws, 1))

    @cached_property
    def within(self) -> IntArray:
        """The delay in ns that applies to a pair of members if they share an endpoint, int64[source, target]."""
        delay_ns = np.repeat(self.within_ns[:, None], len(self.receivers), axis=1)
        np.fill_diagonal(delay_ns, 0)
        return delay_ns


class LazyMesh(Mesh):
    """A mesh whose delays are computed on first use, because thousands of updates can pass between two messages."""

    def __init__(self, interval: OrbitInterval, measure: Callable[[], IntArray]) -> None:
        names = ("ways", "ns_per_byte", "link_class", "within_ns", "jitter_ns", "waits_ns")
        vars(self).update({name: getattr(interval, name) for name in names}, _measure=measure)

    @cached_property
    def delay_ns(self) -> IntArray:
        """The minimum delay of each link at this update step, int64[e]."""
        delay_ns: IntArray = vars(self)["_measure"]()
        return delay_ns
