"""The delay map of a network whose contacts (the periods in which each link is up) are listed in a file."""

from bisect import bisect_right
from collections.abc import Sequence
from functools import cached_property
from heapq import heappop, heappush
from operator import itemgetter
from typing import Final

import numpy as np

from quorbit.network.arrays import UNREACHABLE, IntArray
from quorbit.network.cache import Cache
from quorbit.network.delay_map import NO_LINK, DelayMap, FirstLink, Outage, Snapshot, first_links_from
from quorbit.network.routes.contacts import BEGIN, END, Contact, ContactPlan
from quorbit.network.routes.mesh import LinkClass, Mesh
from quorbit.network.routes.routing import Graph
from quorbit.network.routes.shortest_paths import ShortestPaths

NEGLIGIBLE_DELAY_NS: Final = 50_000_000
"""Link delay up to which waits are computed without delays. A route of 20 such links stays within the second of margin
that Δ has."""
_CACHED_STEPS: Final = 256


class ListedContacts(DelayMap):
    """The delays and routes of a network whose links are up only during listed contacts. Every node may relay."""

    def __init__(
        self,
        endpoints: Sequence[str],
        node_names: Sequence[str],
        contacts: Sequence[Contact],
        *,
        outages: Sequence[Outage] = (),
        receivers: int | None = None,
    ) -> None:
        """Set up routing between `endpoints`, over links that are up only during the periods in `contacts`.

        `node_names` names all nodes, including the endpoints. The periods of one link must not overlap. If `receivers`
        is given, only the first `receivers` endpoints can receive messages.
        """
        self.endpoints = tuple(endpoints)
        self.node_names = tuple(node_names)
        self.outages = tuple(outages)
        node_of = {name: node for node, name in enumerate(node_names)}
        self._members = tuple(node_of[name] for name in endpoints)
        self._receiving = len(endpoints) if receivers is None else receivers
        self._contacts = sorted(contacts)
        self._plans: dict[int, ContactPlan] = {}
        self._snapshots: Cache[int, Snapshot] = Cache(limit=_CACHED_STEPS)
        self._meshes: Cache[int, Mesh] = Cache(limit=_CACHED_STEPS)
        self.senders = self.receivers = np.array(self._members, dtype=np.int64)

    @property
    def constant(self) -> bool:
        """Always False: the delays change over time, because every listed link eventually goes down."""
        return False

    def contacts(self, until_ns: int) -> ContactPlan:
        """Return the contacts up to `until_ns`, for store-and-forward routing. Outages are not considered."""
        if until_ns not in self._plans:
            self._plans[until_ns] = ContactPlan(
                names=self.node_names,
                members=self._members,
                contacts=tuple(
                    each if each.end_ns <= until_ns else each._replace(end_ns=until_ns)
                    for each in self._contacts
                    if each.begin_ns < until_ns
                ),
                within_ns=(0,) * len(self.endpoints),
                until_ns=until_ns,
                complete=bool((self._spans_ns[:, 0] < until_ns).all()),
                instant_links=self._instant_links,
            )
        return self._plans[until_ns]

    @cached_property
    def _instant_links(self) -> bool:
        if any(each.delay_ns > NEGLIGIBLE_DELAY_NS for each in self._contacts):
            return False
        periods = {each[:4] for each in self._contacts}
        return all((head, tail, begin_ns, end_ns) in periods for tail, head, begin_ns, end_ns in periods)

    @cached_property
    def _spans_ns(self) -> IntArray:
        return np.array([list(map(itemgetter(field), self._contacts)) for field in (BEGIN, END)], dtype=np.int64).T

    @cached_property
    def _changes_ns(self) -> list[int]:
        outages_ns = [*outage.boundaries_ns for outage in self.outages]
        return sorted({*np.unique(self._spans_ns).tolist(), *outages_ns})

    def changes_ns(self, until_ns: int) -> list[int]:
        """Return the times in (0, `until_ns`] at which a contact or an outage begins or ends, ascending."""
        return self._changes_ns[bisect_right(self._changes_ns, 0) : bisect_right(self._changes_ns, until_ns)]

    def at(self, now_ns: int) -> Snapshot:
        """Return the delays of the fastest routes over the links that are up at `now_ns`."""
        step = bisect_right(self._changes_ns, now_ns)
        return self._snapshots.get(step) or self._snapshots.put(step, self._snapshot(now_ns))

    def mesh(self, now_ns: int) -> Mesh:
        """Return the graph of the links that are up at `now_ns`."""
        # A contact plan does not say of which kind its links are.
        step = bisect_right(self._changes_ns, now_ns)
        return self._meshes.get(step) or self._meshes.put(step, self._mesh(now_ns))

    def _mesh(self, now_ns: int) -> Mesh:
        links, down = self._links_at(now_ns), self._down(now_ns)  # sorted, as the edges of a graph are
        rows = np.array([(each.tail, each.head, each.delay_ns) for each in links], dtype=np.int64).reshape(-1, 3)
        return Mesh(
            ways=ShortestPaths(Graph(len(self.node_names), rows[:, 0], rows[:, 1]), rows[:, 2]),
            delay_ns=rows[:, 2],
            ns_per_byte=np.array([each.ns_per_byte for each in links]),
            link_class=np.full(len(links), LinkClass.TERRESTRIAL, dtype=np.int64),
            within_ns=np.array([UNREACHABLE if name in down else 0 for name in self.endpoints], dtype=np.int64),
        )

    def _down(self, now_ns: int) -> frozenset[str]:
        return frozenset[str]().union(*(outage.endpoints for outage in self.outages if outage.active(now_ns)))

    def _links_at(self, now_ns: int) -> list[Contact]:
        """Return the contacts that are in progress at `now_ns` and are not interrupted by an outage."""
        down = self._down(now_ns)
        cut = {frozenset(link) for outage in self.outages if outage.active(now_ns) for link in outage.links}
        current = np.flatnonzero((self._spans_ns[:, 0] <= now_ns) & (now_ns < self._spans_ns[:, 1]))
        return [
            each
            for each in map(self._contacts.__getitem__, current.tolist())
            if (ends := frozenset((self.node_names[each.tail], self.node_names[each.head]))) not in cut
            and not ends & down
        ]

    def _snapshot(self, now_ns: int) -> Snapshot:
        leaving: dict[int, list[Contact]] = {}
        for link in self._links_at(now_ns):
            leaving.setdefault(link.tail, []).append(link)
        shape, targets = (len(self.endpoints), self._receiving), self._members[: self._receiving]
        delay_ns, hops, ns_per_byte = np.full(shape, UNREACHABLE), np.zeros(shape, np.int64), np.zeros(shape)
        heads, first_ns_per_byte = np.full(shape, NO_LINK.head), np.zeros(shape)
        down = self._down(now_ns)
        for source, start in enumerate(self._members):
            routes = {} if self.endpoints[source] in down else _fastest_routes(start, leaving)
            for target, node in enumerate(targets):
                if node in routes:
                    delay_ns[source, target], hops[source, target], ns_per_byte[source, target], first = routes[node]
                    heads[source, target], first_ns_per_byte[source, target] = first
        np.fill_diagonal(delay_ns, 0)
        return Snapshot(delay_ns, hops, ns_per_byte, first_links=first_links_from(heads, first_ns_per_byte))


def _fastest_routes(start: int, leaving: dict[int, list[Contact]]) -> dict[int, tuple[int, int, float, FirstLink]]:
    """Find the least-delay route from node `start` to every reachable node. `leaving` has each node's outgoing links.

    Returns a mapping from node to (delay in ns, hop count, ns per byte on the route's slowest link, first link).
    """
    # `routing.find_routes` is exact only for delays up to 2,199 s, and links in deep space take longer.
    found: dict[int, tuple[int, int, float, FirstLink]] = {}
    queue = [(0, 0, 0.0, start, NO_LINK)]
    while queue:
        delay_ns, hops, ns_per_byte, node, first = heappop(queue)
        if node not in found:
            found[node] = delay_ns, hops, ns_per_byte, first
            for link in leaving.get(node, ()):
                route = delay_ns + link.delay_ns, hops + 1, max(ns_per_byte, link.ns_per_byte)
                heappush(queue, (*route, link.head, first if hops else FirstLink(link.head, link.ns_per_byte)))
    return found
