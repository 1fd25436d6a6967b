"""Tracks which links exist in the `links` model, and caches the routes and multicast trees over them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cached_property
from operator import attrgetter
from typing import Final

import numpy as np

from quorbit.network.arrays import NOWHERE, FloatArray, IntArray
from quorbit.network.cache import Cache
from quorbit.network.delivery.in_flight import Link, MulticastTree, Route
from quorbit.network.delivery.link_register import LinkRegister
from quorbit.network.routes.mesh import LinkClass, MeshSource

TREES_KEPT: Final = 256
"""Size of the cache of multicast trees. A tree to 1,584 replicas takes 0.4 MB, and with random loss it may never be
reused."""
ROUTES_KEPT: Final = 1 << 16


class LinkTable:
    """The links that currently exist in a network, with cached routes and multicast trees over them.

    A link gets its `Link` object when that is first needed: 1,000 hosts on fibre have a million links, and use few.
    A link that disappears and later returns is the same `Link` object, with an empty queue.
    """

    def __init__(self, delays: MeshSource, buffer_bytes: Callable[[LinkClass], float]) -> None:
        """Begin with the links that exist at time 0. `buffer_bytes` gives the buffer size of each link class."""
        self.delays = delays
        self._register = LinkRegister(buffer_bytes)
        self._made: dict[int, Link] = {}
        """The links that have an object, by their numbers."""
        self._present: dict[int, Link] = {}
        """Those of them that exist now, by their edges in the mesh."""
        self.numbers: IntArray = np.zeros(0, np.int64)
        """The link number of each edge of the mesh. This is the same object until the links change."""
        self._edges: IntArray = np.zeros(0, np.int64)
        """The edge of each link number; `NOWHERE` for a link that does not exist now."""
        self.free_ns = self._register.free_ns
        """`Link.free_ns` of all links, by their numbers."""
        self._uncounted = np.zeros((2, 0))
        """The messages and bytes from `count` that the links' own counters lack, by link number."""
        self._towards: dict[int, Sequence[int]] = {}
        self._neighbours: dict[int, list[Link]] = {}
        self._routes: Cache[tuple[int, int], Route] = Cache(limit=ROUTES_KEPT)
        self._trees: Cache[tuple[int, bytes], tuple[MulticastTree, list[int]]] = Cache(limit=TREES_KEPT)
        self._out_of_reach: dict[int, list[int]] = {}
        self.node_names = delays.node_names
        self.senders: list[int] = delays.senders.tolist()
        self.receivers: list[int] = delays.receivers.tolist()
        self.mesh = delays.mesh(0)
        self.behind = True
        """True while links still have the delays of an earlier mesh. Call `catch_up` before you use a delay."""
        self._update_links()

    @property
    def links(self) -> list[Link]:
        """The links of `made`, in the order of their numbers."""
        return sorted(self._made.values(), key=attrgetter("number"))

    @property
    def made(self) -> list[Link]:
        """The links that have an object, oldest first. After `settle`, no other link has carried anything."""
        return list(self._made.values())

    @cached_property
    def present(self) -> Sequence[Link]:
        """All links that exist now, in the order of the edges of the routing graph."""
        return self._links_at(range(len(self.numbers)))

    @cached_property
    def buffers_ns(self) -> IntArray:
        return self._register.buffers_ns(self.numbers)

    def count(self, numbers: IntArray, copies: FloatArray, size_bytes: int) -> None:
        """Count copies of a message on many links at once. Their counters show them after `settle`."""
        if missing := len(self.free_ns) - self._uncounted.shape[1]:
            self._uncounted = np.pad(self._uncounted, ((0, 0), (0, missing)))
        self._uncounted[0][numbers] += copies
        self._uncounted[1][numbers] += copies * size_bytes

    def settle(self) -> None:
        """Add the copies from `count` to the links' own counters."""
        numbers = np.flatnonzero(self._uncounted[0] > 0)
        amounts = self._uncounted[:, numbers].astype(np.int64)
        self._uncounted[:, numbers] = 0
        for number, messages, size_bytes in zip(numbers.tolist(), *amounts.tolist(), strict=True):
            link = self._made.get(number) or self._make(number)
            link.messages += messages
            link.bytes += size_bytes

    def within_ns(self, member: int) -> int:
        """Return the delay between hosts at the satellite or site of `member`; `UNREACHABLE` while that is down."""
        return int(self.mesh.within_ns[member])

    def neighbours(self, node: int) -> list[Link]:
        """Return the links that currently leave `node`."""
        found = self._neighbours.get(node)
        if found is None:
            first = self.mesh.graph.first_edge
            found = self._neighbours[node] = self._links_at(range(first[node], first[node + 1]))
        return found

    def towards(self, target: int) -> Sequence[int]:
        """Return each node's next edge on the route to node `target`; `NOWHERE` for nodes without a route."""
        edges = self._towards.get(target)
        if edges is None:
            # A memory view gives plain integers, and needs no copy.
            edges = self._towards[target] = self.mesh.ways.towards(target).data
        return edges

    def next_link(self, node: int, target: int) -> Link | None:
        """Return the first link from `node` to the node `target`; None if no route leads there."""
        # Every hop comes through here, so the usual case makes no further call.
        edge = (self._towards.get(target) or self.towards(target))[node]
        if edge == NOWHERE:
            return None
        return self._present.get(edge) or self._make_at(edge)

    def follow(self, node: int, target: int) -> Iterator[Link]:
        """Yield the links from `node` to the node `target`; none if no route leads there."""
        while (link := self.next_link(node, target)) is not None:
            yield link
            node = link.head

    def route(self, source: int, target: int) -> Route:
        """Return the route between two endpoints. It has no links if they share a node, or if none leads there."""
        found = self._routes.get((source, target))
        if found is None:
            found = self._routes.put((source, target), Route(self._links_between(source, target)))
        return found

    def tree(self, node: int, targets: IntArray) -> tuple[MulticastTree, list[int]]:
        """Return the shortest-path multicast tree from `node` to `targets`, and a list of the targets that are left
        out.

        A target is left out if it is unreachable or is located at `node` itself.
        """
        key = node, targets.tobytes()
        found = self._trees.get(key)
        if found is None:
            found = self._trees.put(key, self._build_tree(node, targets.tolist()))
        return found

    def out_of_reach(self, node: int) -> list[int]:
        """Return the endpoints that have no route from `node`. Endpoints on `node` itself count as reachable."""
        found = self._out_of_reach.get(node)
        if found is None:
            found = self._out_of_reach[node] = self.mesh.ways.cut_off(node, self.senders, self.receivers)
        return found

    def forks(self, member: int, targets: IntArray) -> int:
        """Return how many outgoing links the endpoint `member` uses to multicast a message to `targets`."""
        node = self.senders[member]
        return len(self.tree(node, targets)[0].links.get(node, ()))

    def change(self, now_ns: int) -> set[Link]:
        """Update the table to the links that exist at `now_ns`. Return those of `made` that have disappeared."""
        chosen, numbers = self.mesh.ways, self.numbers
        self.mesh = self.delays.mesh(now_ns)
        self.behind = True
        if self.mesh.ways is chosen:
            return set()
        before = self._present.values()
        self._update_links()
        vanished = {link for link in before if not link.present}
        # Light messages also queue on links that have no object.
        gone = numbers[self._edges[numbers] == NOWHERE]
        for number in gone[np.frombuffer(self.free_ns)[gone] > 0].tolist():
            vanished.add(self._made.get(number) or self._make(number))
        for link in vanished:
            link.cut(now_ns)
        return vanished

    def catch_up(self) -> None:
        """Update each link's stored delay, which changes as the satellites move."""
        # `change` postpones this work until a delay is needed.
        self._update_delays()
        self.behind = False

    def _links_at(self, edges: Iterable[int]) -> list[Link]:
        present = self._present
        return [present.get(edge) or self._make_at(edge) for edge in edges]

    def _make_at(self, edge: int) -> Link:
        return self._make(self.numbers.item(edge))

    def _make(self, number: int) -> Link:
        """Create the object of a link that has none."""
        link = self._made[number] = self._register.make_link(number)
        edge = self._edges.item(number)
        if edge != NOWHERE:
            self._present[edge] = link
            link.present = True
            if self.mesh.jitter_ns is not None:
                link.jitter_ns = self.mesh.jitter_ns.item(edge)
            if not self.behind:
                link.delay_ns = self.mesh.delay_ns.item(edge)
        return link

    def _update_links(self) -> None:
        self.numbers = self._register.enter(self.mesh)
        self._edges = np.full(len(self._register), NOWHERE)
        self._edges[self.numbers] = np.arange(len(self.numbers))
        self._update_presence()
        if self.mesh.jitter_ns is not None:
            for link, jitter_ns in self._present_with(self.mesh.jitter_ns):
                link.jitter_ns = jitter_ns
        for cache in (self._towards, self._neighbours, self._routes, self._trees, self._out_of_reach):
            cache.clear()
        for name in ("present", "buffers_ns"):
            vars(self).pop(name, None)

    def _update_presence(self) -> None:
        for link in self._present.values():
            link.present = False
        edges = np.flatnonzero(self._register.is_made[self.numbers])
        links = map(self._made.__getitem__, self.numbers[edges].tolist())
        self._present = dict(zip(edges.tolist(), links, strict=True))
        for link in self._present.values():
            link.present = True

    def _update_delays(self) -> None:
        for link, delay_ns in self._present_with(self.mesh.delay_ns):
            link.delay_ns = delay_ns

    def _present_with(self, per_edge: IntArray) -> Iterator[tuple[Link, int]]:
        """Pair each present link that has an object with its entry of `per_edge`."""
        edges = np.fromiter(self._present, np.int64, len(self._present))
        return zip(self._present.values(), per_edge[edges].tolist(), strict=True)

    def _links_between(self, source: int, target: int) -> list[Link]:
        node = self.senders[source]
        if node == self.senders[target]:
            return []
        edges = self.mesh.known_route(source, target)
        if edges is None:
            return list(self.follow(node, self.receivers[target]))
        return self._links_at(edges)

    def _build_tree(self, root: int, targets: Sequence[int]) -> tuple[MulticastTree, list[int]]:
        entered_by: list[int] = self.mesh.ways.tree(root).tolist()
        links: dict[int, list[Link]] = {}
        members: dict[int, list[int]] = {}
        on_tree = {root}
        left_out: list[int] = []
        for target in targets:
            node = self.receivers[target]
            if entered_by[node] == NOWHERE or self.senders[target] == root:
                left_out.append(target)
                continue
            members.setdefault(node, []).append(target)
            while node not in on_tree:
                on_tree.add(node)
                edge = entered_by[node]
                link = self._present.get(edge) or self._make_at(edge)
                links.setdefault(link.tail, []).append(link)
                node = link.tail
        return MulticastTree(links, members), left_out
