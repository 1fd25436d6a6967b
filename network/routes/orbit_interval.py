"""The links and routes of a satellite network during one interval in which the usable links do not change.

Routes are computed on demand, because messages that are forwarded hop by hop do not need them.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property

import numpy as np

from quorbit.network.arrays import NOWHERE, UNREACHABLE, BoolArray, FloatArray, IntArray
from quorbit.network.delay_map import NO_LINK, FirstLink, Jitter
from quorbit.network.routes.mesh import Mesh
from quorbit.network.routes.route_cache import ROUTE_CACHE
from quorbit.network.routes.routing import Graph, RouteTrees
from quorbit.network.routes.shortest_paths import Searched, ShortestPaths
from quorbit.network.space.links import Links


@dataclass(frozen=True, eq=False)
class OrbitRoutes:
    """The routes between a satellite network's endpoints during one period in which the links do not change.

    To save memory, the route data is not stored here. It is fetched when needed, by calling the field `find`.
    """

    # A cached `OrbitRoutes` thus keeps no large arrays in memory.

    endpoints: tuple[str, ...]
    names: Sequence[str]
    find: Callable[[], OrbitInterval]

    def path(self, source: int, target: int) -> tuple[str, ...]:
        """Return the names along a route: only one if both ends share an endpoint, and () without a route."""
        interval = self.find()
        if interval.together[source, target]:
            return (self.endpoints[source],)
        edges = interval.trees.edges(source, target)
        between = [self.names[interval.graph.head[edge]] for edge in edges[:-1]]
        return (self.endpoints[source], *between, self.endpoints[target]) if edges else ()

    def first_links(self, source: int, targets: Sequence[int]) -> list[FirstLink]:
        interval = self.find()
        edges = interval.first_edges[source]
        return interval.as_first_links(map(edges.item, targets))

    @property
    def links(self) -> IntArray:
        """The directed links, with one row (from node, to node) per link. The nodes are indices into `names`."""
        # A station that connects to both fibre and satellites is named gs/NAME.
        graph = self.find().graph
        return np.stack([graph.tail, graph.head], axis=1)

    def load(self, amount: FloatArray) -> FloatArray:
        """Return the load on each link: the sum of `amount[source, target]` over all routes that cross the link."""
        interval = self.find()
        return interval.trees.edge_loads(np.where(interval.together, 0.0, amount))


@dataclass(eq=False)
class OrbitInterval:
    """The links and routes of a satellite network during one period in which the usable links do not change.

    Arrays with an entry per link are in the order of the edges of `graph`.
    """

    links: Links
    """The links that were chosen, including those that are not usable."""
    used: IntArray
    """For each edge of `graph`, its index in the result of `RoutingNodes.edges`."""
    graph: Graph
    delay_ns: IntArray
    """Each link's delay at the start of the period."""
    ns_per_byte: FloatArray
    link_class: IntArray
    jitter_ns: IntArray | None
    waits_ns: IntArray | None
    within_ns: IntArray
    """For each replica or client, the delay to others at the same endpoint; `UNREACHABLE` while that endpoint is
    down."""
    senders: IntArray
    """The graph node from which each replica or client sends."""
    receivers: IntArray
    """The graph node at which each replica or client receives."""
    routes_all_pairs: bool
    """True if the delay map takes all its routes from `trees`, instead of searching them for each sender."""
    by_pair: bool
    """True if the hosts are so many that routes on demand are kept only for the pairs that talk, and not as rows."""
    searched: Callable[[Graph, IntArray], Searched]
    """Gives the trees that were searched earlier in this graph, under these costs. They are kept only `by_pair`."""
    direct: BoolArray | None = None
    """The links that their ends use even if another route is faster. Neither end relays, so no other route has them."""

    @property
    def _cost_ns(self) -> IntArray:
        return self.delay_ns if self.direct is None else np.where(self.direct, 0, self.delay_ns)

    @cached_property
    def ways(self) -> ShortestPaths:
        """Shortest paths through the graph, for routes on demand and for hop-by-hop forwarding."""
        searched = self.searched(self.graph, self._cost_ns) if self.by_pair else None
        return ShortestPaths(self.graph, self._cost_ns, searched)

    @cached_property
    def trees(self) -> RouteTrees:
        """The routes between all replicas and clients. They are expensive to compute, so this happens on first use."""
        return ROUTE_CACHE.find(self.graph, self._cost_ns, self.senders, self.receivers)

    def known_route(self, source: int, target: int) -> list[int] | None:
        """Return the edges of a route; None if that takes a search which nothing else needs."""
        if target >= len(self.receivers):
            return None
        # On a reused network the delays are cached, so `trees` is unread although `ROUTE_CACHE` may have it.
        if self.routes_all_pairs or "trees" in vars(self):
            return self.trees.edges(source, target)
        table, node = self.ways.by_source, self.senders.item(source)
        return table.walk(node, self.receivers.item(target))[::-1] if node in table.trees else None

    def delays_ns(self, link_delay_ns: IntArray) -> IntArray:
        """Return the delay of each route, as a matrix indexed by [source, target], given the delay of each link."""
        return np.where(self.together, self.within, self.trees.delays_ns(link_delay_ns, UNREACHABLE))

    @cached_property
    def together(self) -> BoolArray:
        """A boolean matrix [source, target] that is true where both share an endpoint and need no route."""
        return np.equal(self.senders[:, None], self.senders[None, : len(self.receivers)])

    @cached_property
    def hops(self) -> IntArray:
        """The number of links on each route, as a matrix indexed by [source, target]."""
        return np.where(self.together, 0, self.trees.hops())

    @cached_property
    def slowest(self) -> FloatArray:
        """The time in ns to transmit one byte on each route's slowest link, as a matrix indexed by [source, target]."""
        return np.where(self.together, 0.0, self.trees.slowest(self.ns_per_byte))

    @cached_property
    def first_edges(self) -> IntArray:
        """The first edge of each route, as a matrix indexed by [source, target]; `NOWHERE` if it has none."""
        state = self.trees.state
        return np.where(self.together | (state == NOWHERE), NOWHERE, self.trees.edge[state])

    def as_first_links(self, edges: Iterable[int]) -> list[FirstLink]:
        known = self._first_links
        return [known.get(edge) or self._note_first_link(edge) for edge in edges]

    @cached_property
    def _first_links(self) -> dict[int, FirstLink]:
        return {NOWHERE: NO_LINK}

    def _note_first_link(self, edge: int) -> FirstLink:
        is_shared = self.direct is None or not self.direct[edge]  # a direct fibre carries one connection
        link = FirstLink(self.graph.head.item(edge), self.ns_per_byte.item(edge)) if is_shared else NO_LINK
        return self._first_links.setdefault(edge, link)

    @cached_property
    def jitter(self) -> Jitter | None:
        """For each route, how many links add jitter and the mean per such link; None if no link has jitter."""
        if self.jitter_ns is None:
            return None
        draws, total_ns = (
            np.where(self.together, 0, self.trees.delays_ns(each, 0))
            for each in ((self.jitter_ns > 0).astype(np.int64), self.jitter_ns)
        )
        return Jitter(draws, total_ns / np.maximum(draws, 1))

    @cached_property
    def within(self) -> IntArray:
        """The delay in ns between two replicas or clients at the same endpoint, as a matrix indexed by [source,
        target].

        Entries for pairs at different endpoints have no meaning.
        """
        delay_ns = np.repeat(self.within_ns[:, None], len(self.receivers), axis=1)
        np.fill_diagonal(delay_ns, 0)
        return delay_ns


class LazyMesh(Mesh):
    """A graph of links whose delays are computed when first read, since most updates may see no message."""

    def __init__(self, interval: OrbitInterval, measure: Callable[[], IntArray]) -> None:
        names = ("ways", "ns_per_byte", "link_class", "within_ns", "jitter_ns", "waits_ns")
        vars(self).update({name: getattr(interval, name) for name in names}, _measure=measure, _interval=interval)

    def known_route(self, source: int, target: int) -> list[int] | None:
        interval: OrbitInterval = vars(self)["_interval"]
        return interval.known_route(source, target)

    @cached_property
    def delay_ns(self) -> IntArray:
        """The minimum delay of each link, in the order of the graph's edges."""
        delay_ns: IntArray = vars(self)["_measure"]()
        return delay_ns
