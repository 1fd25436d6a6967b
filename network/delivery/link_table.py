"""Tracks which links exist in the `links` model, and caches the routes and multicast trees over them."""

from __future__ import annotations

from array import array
from collections.abc import Callable, Iterator, Sequence
from functools import cached_property
from typing import Final

import numpy as np

from quorbit.network.arrays import NOWHERE, FloatArray, IntArray
from quorbit.network.cache import Cache
from quorbit.network.delivery.in_flight import Link, MulticastTree, Route
from quorbit.network.routes.mesh import LinkClass, MeshSource

NextHops = list[Link | None]

TREES_KEPT: Final = 256
"""Size of the cache of multicast trees. A tree to 1,584 replicas takes 0.4 MB, and with random loss it may never be
reused."""
ROUTES_KEPT: Final = 1 << 16


class LinkTable:
    """The links that currently exist in a network, with cached routes and multicast trees over them.

    A link that disappears and later returns is the same `Link` object, with an empty queue.
    """

    def __init__(self, delays: MeshSource, buffer_bytes: Callable[[LinkClass], float]) -> None:
        """Create the links that exist at time 0. `buffer_bytes` gives the buffer size of each link class."""
        self.delays = delays
        self._buffer_bytes = buffer_bytes
        self._links: dict[tuple[int, int], Link] = {}
        self._present: list[Link] = []
        """The present links, in the order of the mesh's edges."""
        self.free_ns = array("d")
        """`Link.free_ns` of all links, by their numbers."""
        self._uncounted = np.zeros((2, 0))
        """The messages and bytes from `count` that the links' own counters lack, by link number."""
        self._towards: dict[int, NextHops] = {}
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
        """All links that have existed so far."""
        return list(self._links.values())

    @property
    def present(self) -> Sequence[Link]:
        """The links that exist now, in the order of the edges of the routing graph."""
        return self._present

    @cached_property
    def numbers(self) -> IntArray:
        """The numbers of the `present` links. This is the same object until they change."""
        return np.array([link.number for link in self._present], np.int64)

    @cached_property
    def buffers_ns(self) -> IntArray:
        return np.array([link.buffer_ns for link in self._present], np.int64)

    def count(self, numbers: IntArray, copies: FloatArray, size_bytes: int) -> None:
        """Count copies of a message on many links at once. Their counters show them after `settle`."""
        if self._uncounted.shape[1] < len(self._links):
            self._uncounted = np.pad(self._uncounted, ((0, 0), (0, len(self._links) - self._uncounted.shape[1])))
        self._uncounted[0][numbers] += copies
        self._uncounted[1][numbers] += copies * size_bytes

    def settle(self) -> None:
        """Add the copies from `count` to the links' own counters."""
        if self._uncounted.any():
            for link, messages, size_bytes in zip(self.links, *self._uncounted.astype(np.int64).tolist(), strict=False):
                link.messages += messages
                link.bytes += size_bytes
            self._uncounted[:] = 0

    def within_ns(self, member: int) -> int:
        """Return the delay between hosts at the satellite or site of `member`; `UNREACHABLE` while that is down."""
        return int(self.mesh.within_ns[member])

    def neighbours(self, node: int) -> list[Link]:
        """Return the links that currently leave `node`."""
        first = self.mesh.graph.first_edge
        return self._present[first[node] : first[node + 1]]

    def towards(self, target: int) -> NextHops:
        """Return each node's next link on the route to node `target`; None for nodes without a route."""
        next_hops = self._towards.get(target)
        if next_hops is None:
            present = self._present
            edges: list[int] = self.mesh.ways.towards(target).tolist()
            next_hops = self._towards[target] = [None if edge == NOWHERE else present[edge] for edge in edges]
        return next_hops

    def follow(self, node: int, target: int) -> Iterator[Link]:
        """Yield the links from `node` to the node `target`; none if no route leads there."""
        next_hops = self.towards(target)
        while (link := next_hops[node]) is not None:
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
        """Update the table to the links that exist at `now_ns`. Return the links that have disappeared."""
        chosen = self.mesh.ways
        self.mesh = self.delays.mesh(now_ns)
        vanished: set[Link] = set()
        if self.mesh.ways is not chosen:
            before = set(self._present)
            self._update_links()
            vanished = before - set(self._present)
            for link in vanished:
                link.cut(now_ns)
        self.behind = True
        return vanished

    def catch_up(self) -> None:
        """Update each link's stored delay, which changes as the satellites move."""
        # `change` postpones this work until a delay is needed.
        self._update_delays()
        self.behind = False

    def _update_links(self) -> None:
        mesh, links = self.mesh, self._links
        for before in self._present:
            before.present = False
        self._present = []
        ends = zip(mesh.graph.tail.tolist(), mesh.graph.head.tolist(), strict=True)
        for edge, (key, ns_per_byte) in enumerate(zip(ends, mesh.ns_per_byte.tolist(), strict=True)):
            link = links.get(key)
            if link is None:
                kind = LinkClass(int(mesh.link_class[edge]))
                others_ns = 0 if mesh.waits_ns is None else int(mesh.waits_ns[edge])
                link = links[key] = Link(*key, kind, ns_per_byte, self._buffer_bytes(kind), others_ns, self.free_ns)
            link.present = True
            self._present.append(link)
        self._towards.clear()
        self._routes.clear()
        self._trees.clear()
        self._out_of_reach.clear()
        for name in ("numbers", "buffers_ns"):
            vars(self).pop(name, None)

        if mesh.jitter_ns is not None:
            for link, jitter_ns in zip(self._present, mesh.jitter_ns.tolist(), strict=True):
                link.jitter_ns = jitter_ns

    def _update_delays(self) -> None:
        for link, delay_ns in zip(self._present, self.mesh.delay_ns.tolist(), strict=True):
            link.delay_ns = delay_ns

    def _links_between(self, source: int, target: int) -> list[Link]:
        node = self.senders[source]
        if node == self.senders[target]:
            return []
        edges = self.mesh.known_route(source, target)
        if edges is None:
            return list(self.follow(node, self.receivers[target]))
        return [self._present[edge] for edge in edges]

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
                link = self._present[entered_by[node]]
                links.setdefault(link.tail, []).append(link)
                node = link.tail
        return MulticastTree(links, members), left_out
