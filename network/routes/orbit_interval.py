"""One interval of a plan in orbit: links and routes that hold until others take their place.

Everything about routes is computed when somebody asks for it: messages that go link by link need none of it.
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

    `find` gives the interval: its links take far more memory than delays between members, which are remembered longer.
    """

    endpoints: tuple[str, ...]
    names: Sequence[str]
    find: Callable[[], OrbitInterval]

    def path(self, source: int, target: int) -> tuple[str, ...]:
        """See `Routes.path`; for two members at one place, that place."""
        interval = self.find()
        if interval.together[source, target]:
            return (self.endpoints[source],)
        edges = interval.trees.edges(source, target)
        between = [self.names[interval.graph.head[edge]] for edge in edges[:-1]]
        return (self.endpoints[source], *between, self.endpoints[target]) if edges else ()

    @property
    def links(self) -> IntArray:
        """See `Routes.links`; stations of a hybrid network are called gs/NAME."""
        graph = self.find().graph
        return np.stack([graph.tail, graph.head], axis=1)

    def load(self, amount: FloatArray) -> FloatArray:
        """See `Routes.load`."""
        interval = self.find()
        return interval.trees.edge_loads(np.where(interval.together, 0.0, amount))


@dataclass(eq=False)
class OrbitInterval:
    """One interval. Arrays about links are in the order of the graph's edges.

    `links`        the links that were chosen, also those that do not carry
    `used`         int64[e], the place of each edge of the graph in `RoutingNodes.edges`
    `delay_ns`     int64[e], the delays at the begin of the interval
    `within_ns`    int64[members], the delay between two members at one place; `UNREACHABLE` while the place is down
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
        """The ways through the graph, link by link."""
        return ShortestPaths(self.graph, self.delay_ns)

    @cached_property
    def trees(self) -> RouteTrees:
        """The routes between all members. They cost most of all here."""
        return find_routes(self.graph, self.delay_ns, self.senders, self.receivers)

    @cached_property
    def together(self) -> BoolArray:
        """True for members at one place, bool[source, target]: they need no route."""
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
        """The jitter of the routes; None if no link has any. Where a route crosses ground links of different jitter,
        each draws their mean."""
        if self.jitter_ns is None:
            return None
        draws, total_ns = (
            np.where(self.together, 0, self.trees.delays_ns(each, 0))
            for each in ((self.jitter_ns > 0).astype(np.int64), self.jitter_ns)
        )
        return Jitter(draws, total_ns / np.maximum(draws, 1))

    @cached_property
    def within(self) -> IntArray:
        """Delays in ns between members at one place, int64[source, target]."""
        delay_ns = np.repeat(self.within_ns[:, None], len(self.receivers), axis=1)
        np.fill_diagonal(delay_ns, 0)
        return delay_ns


class FreshMesh(Mesh):
    """The mesh of an update step. Its delays are measured when somebody asks for them, as there can be thousands of
    updates between two messages."""

    def __init__(self, interval: OrbitInterval, measure: Callable[[], IntArray]) -> None:
        names = ("ways", "ns_per_byte", "link_class", "within_ns", "jitter_ns", "waits_ns")
        vars(self).update({name: getattr(interval, name) for name in names}, _measure=measure)

    @cached_property
    def delay_ns(self) -> IntArray:
        """See `Mesh`."""
        delay_ns: IntArray = vars(self)["_measure"]()
        return delay_ns
