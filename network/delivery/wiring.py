"""The links that a run has used, with cached routes and multicast trees over those that exist now."""

from abc import ABC, abstractmethod
from array import array
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

import numpy as np

from quorbit.network.arrays import NOWHERE, FloatArray, IntArray
from quorbit.network.cache import Cache
from quorbit.network.delivery.in_flight import Link, MulticastTree, Route
from quorbit.network.routes.mesh import Mesh, MeshSource

TREES_KEPT: Final = 256
"""Size of the cache of multicast trees. A tree to 1,584 replicas takes 0.4 MB, and with random loss it may never be
reused."""
ROUTES_KEPT: Final = 1 << 16


class NumberedMesh(NamedTuple):
    """A mesh, with the link number and the buffer of each edge. Its delays may be those of an earlier update."""

    mesh: Mesh
    numbers: IntArray
    buffers_ns: IntArray


class Wiring(ABC):
    """What `LinkTable`, for routed networks, and `DirectLinks`, for fibre, have in common.

    A link's number is its index in arrays such as `free_ns`. It gets a `Link` object only when that is needed.
    A link that disappears and later returns is the same `Link` object, with an empty queue.
    """

    def __init__(self, delays: MeshSource) -> None:
        self.delays = delays
        self.node_names = delays.node_names
        self.senders: list[int] = delays.senders.tolist()
        self.receivers: list[int] = delays.receivers.tolist()
        self.revision = 0
        """A number that rises whenever the routes may have changed."""
        self.behind = True
        """True while links still have the delays of an earlier mesh. Call `catch_up` before you use a delay."""
        self.has_carried = False
        """Set by all code that counts a copy on a link, and cleared by the code that reads all counters."""
        self.free_ns = array("d")
        """`Link.free_ns` of all links, by their numbers."""
        self._columns = [self.free_ns]
        self._made: dict[int, Link] = {}
        """The links that have an object, by their numbers."""
        self._uncounted = np.zeros((2, 0))
        """The messages and bytes from `count` that the links' own counters lack, by link number."""
        self._neighbours: dict[int, list[Link]] = {}
        self._routes: Cache[tuple[int, int], Route] = Cache(limit=ROUTES_KEPT)
        self._trees: Cache[tuple[int, bytes], tuple[MulticastTree, list[int]]] = Cache(limit=TREES_KEPT)
        self._out_of_reach: dict[int, list[int]] = {}

    @property
    @abstractmethod
    def links(self) -> list[Link]:
        """The links of `made`, in the order in which they first existed, and then in that of their ends."""

    @property
    @abstractmethod
    def present(self) -> Sequence[Link]:
        """All links that exist now, in the order of the edges of the routing graph."""

    @abstractmethod
    def within_ns(self, member: int) -> int:
        """Return the delay between hosts at the satellite or site of `member`; `UNREACHABLE` while that is down."""

    @abstractmethod
    def leaving(self, node: int) -> NumberedMesh:
        """Return a mesh that has at least the links of all routes from `node`."""

    @abstractmethod
    def next_link(self, node: int, target: int) -> Link | None:
        """Return the first link from `node` to the node `target`; None if no route leads there."""

    @abstractmethod
    def change(self, now_ns: int) -> set[Link]:
        """Switch to the links that exist at `now_ns`. Return those of `made` that have disappeared."""

    @abstractmethod
    def _make(self, number: int) -> Link:
        """Create the object of a link that has none."""

    @abstractmethod
    def _links_between(self, source: int, target: int) -> list[Link]:
        """Return the links of `route`."""

    @abstractmethod
    def _update_delays(self) -> None:
        """Give each link that has an object, and exists now, its current delay."""

    @property
    def made(self) -> list[Link]:
        """The links that have an object, oldest first. After `settle`, no other link has carried anything."""
        return list(self._made.values())

    def new_column(self) -> array[float]:
        """Return an array like `free_ns`, which gets a 0 for each further link number."""
        self._columns.append(array("d", [0.0]) * len(self.free_ns))
        return self._columns[-1]

    def count(self, numbers: IntArray, copies: FloatArray, size_bytes: FloatArray) -> None:
        """Count copies, and their total size, on many links at once. Their counters show them after `settle`."""
        if (missing := len(self.free_ns) - self._uncounted.shape[1]) > 0:
            spare = self._uncounted.shape[1] // 4  # on fibre, each sender's first broadcast adds links
            self._uncounted = np.pad(self._uncounted, ((0, 0), (0, missing + spare)))
        self.has_carried = True
        self._uncounted[0][numbers] += copies
        self._uncounted[1][numbers] += size_bytes

    def settle(self) -> None:
        """Add the copies from `count` to the links' own counters."""
        numbers = np.flatnonzero(self._uncounted[0] > 0)
        amounts = self._uncounted[:, numbers].astype(np.int64)
        self._uncounted[:, numbers] = 0
        for number, messages, size_bytes in zip(numbers.tolist(), *amounts.tolist(), strict=True):
            link = self._made.get(number) or self._make(number)
            link.messages += messages
            link.bytes += size_bytes

    def neighbours(self, node: int) -> list[Link]:
        """Return the links that currently leave `node`."""
        found = self._neighbours.get(node)
        if found is None:
            mesh, numbers, _ = self.leaving(node)
            first, made = mesh.graph.first_edge, self._made
            leaving: list[int] = numbers[first[node] : first[node + 1]].tolist()
            found = self._neighbours[node] = [made.get(number) or self._make(number) for number in leaving]
        return found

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
            ways = self.leaving(node).mesh.ways
            found = self._out_of_reach[node] = ways.cut_off(node, self.senders, self.receivers)
        return found

    def forks(self, member: int, targets: IntArray) -> int:
        """Return how many outgoing links the endpoint `member` uses to multicast a message to `targets`."""
        node = self.senders[member]
        return len(self.tree(node, targets)[0].links.get(node, ()))

    def branches(self, member: int, targets: IntArray) -> list[IntArray]:
        """Group the `targets` of a multicast by its first link from `member`. Those without one come first."""
        node = self.senders[member]
        tree, left_out = self.tree(node, targets)
        groups = [left_out] if left_out else []
        for first in tree.links.get(node, ()):
            nodes = [first.head]
            for each in nodes:
                nodes += (link.head for link in tree.links.get(each, ()))
            groups.append([*tree.members.get(each, ()) for each in nodes])
        return [np.array(sorted(group), np.int64) for group in groups]

    def catch_up(self) -> None:
        """Update each link's stored delay, which changes as the satellites move."""
        # `change` postpones this work until a delay is needed.
        self._update_delays()
        self.behind = False

    def _add_numbers(self, count: int) -> int:
        """Allocate `count` further link numbers, and return the first."""
        first, zeros = len(self.free_ns), bytes(8 * count)
        for column in self._columns:
            column.frombytes(zeros)
        return first

    def _forget_routes(self) -> None:
        self.revision += 1
        for cache in (self._neighbours, self._routes, self._trees, self._out_of_reach):
            cache.clear()

    def _build_tree(self, root: int, targets: Sequence[int]) -> tuple[MulticastTree, list[int]]:
        mesh, numbers, _ = self.leaving(root)
        entered_by: list[int] = mesh.ways.tree(root).tolist()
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
                number = numbers.item(entered_by[node])
                link = self._made.get(number) or self._make(number)
                links.setdefault(link.tail, []).append(link)
                node = link.tail
        return MulticastTree(links, members), left_out
