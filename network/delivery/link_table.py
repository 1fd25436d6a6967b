"""Tracks which links of a routed network exist in the `links` and `full` models."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cached_property
from operator import attrgetter

import numpy as np

from quorbit.network.arrays import NOWHERE, IntArray
from quorbit.network.delay_map import Snapshot
from quorbit.network.delivery.in_flight import ENDLESS_NS, Link
from quorbit.network.delivery.link_register import LinkRegister
from quorbit.network.delivery.pair_traffic import PairTraffic
from quorbit.network.delivery.wiring import NumberedMesh, Wiring
from quorbit.network.routes.mesh import LinkClass, MeshSource


class LinkTable(Wiring):
    """The links of a network whose nodes relay. All have a number, and get their `Link` object when it is needed."""

    def __init__(self, delays: MeshSource, buffer_bytes: Callable[[LinkClass], float]) -> None:
        """Begin with the links that exist at time 0. `buffer_bytes` gives the buffer size of each link class."""
        super().__init__(delays)
        self._register = LinkRegister(buffer_bytes, self.free_ns)
        self._present: dict[int, Link] = {}
        """The links that have an object and exist now, by their edges in the mesh."""
        self.numbers: IntArray = np.zeros(0, np.int64)
        """The link number of each edge of the mesh."""
        self._edges: IntArray = np.zeros(0, np.int64)
        """The edge of each link number; `NOWHERE` for a link that does not exist now."""
        self._routed: PairTraffic | None = None
        """The copies from `count_routed` that are not yet counted on their links."""
        self.mesh = delays.mesh(0)
        self._update_links()

    @property
    def links(self) -> list[Link]:
        return sorted(self._made.values(), key=attrgetter("number"))

    @cached_property
    def present(self) -> Sequence[Link]:
        return self._links_at(range(len(self.numbers)))

    @cached_property
    def _numbered(self) -> NumberedMesh:
        return NumberedMesh(self.mesh, self.numbers, self._register.buffers_ns(self.numbers))

    @cached_property
    def least_buffer_ns(self) -> int:
        """The time in which the link with the shortest buffer empties it."""
        return int(self._numbered.buffers_ns.min(initial=ENDLESS_NS))

    def count_routed(self, snapshot: Snapshot, source: int, targets: Sequence[int] | IntArray, size_bytes: int) -> None:
        """Do what `count` does, for copies that follow the routes of `snapshot`. That must have the present links."""
        if self._routed is None:
            assert snapshot.routes is not None, "a network of links has routes"
            self._routed = PairTraffic(snapshot.routes, snapshot.delay_ns.shape)
        self._routed.add(source, targets, size_bytes)
        self.has_carried = True

    def settle(self) -> None:
        self._count_along_routes()
        super().settle()

    def _count_along_routes(self) -> None:
        if self._routed is not None:
            copies, size_bytes = self._routed.on_links()
            self.count(self.numbers, copies, size_bytes)
            self._routed = None

    def within_ns(self, member: int) -> int:
        return int(self.mesh.within_ns[member])

    def leaving(self, node: int) -> NumberedMesh:
        return self._numbered

    def next_link(self, node: int, target: int) -> Link | None:
        edge = self.mesh.ways.by_target.edge(target, node)
        if edge == NOWHERE:
            return None
        return self._present.get(edge) or self._make_at(edge)

    def change(self, now_ns: int) -> set[Link]:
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

    def _links_at(self, edges: Iterable[int]) -> list[Link]:
        present = self._present
        return [present.get(edge) or self._make_at(edge) for edge in edges]

    def _make_at(self, edge: int) -> Link:
        return self._make(self.numbers.item(edge))

    def _make(self, number: int) -> Link:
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
        self._count_along_routes()
        self.numbers = self._register.enter(self.mesh)
        self._add_numbers(len(self._register) - len(self.free_ns))
        self._edges = np.full(len(self._register), NOWHERE)
        self._edges[self.numbers] = np.arange(len(self.numbers))
        self._update_presence()
        if self.mesh.jitter_ns is not None:
            for link, jitter_ns in self._present_with(self.mesh.jitter_ns):
                link.jitter_ns = jitter_ns
        self._forget_routes()
        for name in ("present", "_numbered", "least_buffer_ns"):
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
