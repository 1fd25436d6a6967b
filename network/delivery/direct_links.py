"""Tracks the links of hosts on fibre in the `links` and `full` models. A link exists once a message uses it."""

from array import array
from collections import defaultdict
from collections.abc import Callable, Sequence
from functools import cache, cached_property

import numpy as np

from quorbit.network.arrays import UNREACHABLE, IntArray
from quorbit.network.delay_map import Snapshot
from quorbit.network.delivery.in_flight import Link
from quorbit.network.delivery.link_register import buffers_as_ns
from quorbit.network.delivery.wiring import NumberedMesh, Wiring
from quorbit.network.routes.mesh import LinkClass, PrivateLinks


class DirectLinks(Wiring):
    """The links of `PrivateLinks`: 10,000 hosts have 100 million, and gossip uses one in a thousand.

    A link gets its number when it is first used. A sender that broadcasts numbers all its links at once.
    """

    def __init__(self, delays: PrivateLinks, buffer_bytes: Callable[[LinkClass], float]) -> None:
        super().__init__(delays)
        self._network = delays
        self._members = len(self.senders)
        self._buffer_bytes = size_bytes = buffer_bytes(LinkClass.TERRESTRIAL)
        self._buffer_ns = cache(lambda ns_per_byte: buffers_as_ns(size_bytes, np.array([ns_per_byte])).item())
        self._now = delays.snapshot(0)
        self._so_far = [self._now]
        """The different snapshots that have been `_now`, oldest first."""
        self._pairs = array("q")
        """By link number, its source times the number of members, plus its target."""
        self._from: defaultdict[int, dict[int, Link]] = defaultdict(dict)
        """The links that have an object, by their tails and heads."""
        self._numbers_from: dict[int, IntArray] = {}
        """For each sender that has broadcast, the number of its link to each target."""
        self._leaving: dict[int, NumberedMesh] = {}

    @property
    def links(self) -> list[Link]:
        def order(link: Link) -> tuple[int, int, int]:
            return self._first_existence(link.tail, link.head - self._members), link.tail, link.head

        return sorted(self._made.values(), key=order)

    @cached_property
    def present(self) -> Sequence[Link]:
        return [*self.neighbours(node) for node in self.senders]

    def within_ns(self, member: int) -> int:
        return 0

    def leaving(self, node: int) -> NumberedMesh:
        found = self._leaving.get(node)
        if found is None:
            mesh = self._network.mesh_from(slice(node, node + 1), self._now)
            targets = mesh.graph.head - self._members
            numbers = self._number_all_from(node).take(targets) if len(targets) else targets
            buffers_ns = buffers_as_ns(self._buffer_bytes, mesh.ns_per_byte)
            found = self._leaving[node] = NumberedMesh(mesh, numbers, buffers_ns)
        return found

    def neighbours(self, node: int) -> list[Link]:
        return super().neighbours(node) if node < self._members else []  # a receiving node has none

    def next_link(self, node: int, target: int) -> Link | None:
        link = self._from[node].get(target)
        if link is not None:
            return link if link.present else None
        member = target - self._members
        if node >= self._members or not _has_link(self._now, node, member):
            return None
        if node in self._numbers_from:
            return self._make(self._numbers_from[node].item(member))
        self._pairs.append(node * self._members + member)
        return self._make(self._add_numbers(1))

    def change(self, now_ns: int) -> set[Link]:
        before, self._now = self._now, self._network.snapshot(now_ns)
        self.behind = True
        if self._now is before:
            return set()
        if self._now not in self._so_far:
            self._so_far.append(self._now)
        vanished = {link for link in self._made.values() if link.present}
        for link in self._made.values():
            self._update_presence(link)
        vanished = {link for link in vanished if not link.present}
        # Light messages also queue on links that have no object.
        for source, numbers in self._numbers_from.items():
            gone = numbers[(before.delay_ns[source] != UNREACHABLE) & (self._now.delay_ns[source] == UNREACHABLE)]
            for number in gone[np.frombuffer(self.free_ns)[gone] > 0].tolist():
                vanished.add(self._made.get(number) or self._make(number))
        for link in vanished:
            link.cut(now_ns)
        self._forget_routes()
        self._leaving.clear()
        vars(self).pop("present", None)
        return vanished

    def _number_all_from(self, source: int) -> IntArray:
        numbers = self._numbers_from.get(source)
        if numbers is None:
            targets = np.arange(self._now.delay_ns.shape[1], dtype=np.int64)
            numbers = self._numbers_from[source] = self._add_numbers(len(targets)) + targets
            self._pairs.frombytes((source * self._members + targets).tobytes())
            for head, link in self._from[source].items():
                numbers[head - self._members] = link.number
        return numbers

    def _first_existence(self, source: int, target: int) -> int:
        """Return the index of the first of `_so_far` that has a link."""
        for index, snapshot in enumerate(self._so_far):
            if _has_link(snapshot, source, target):
                return index
        raise AssertionError("a link is used only while it exists")

    def _make(self, number: int) -> Link:
        source, target = divmod(self._pairs[number], self._members)
        ns_per_byte = self._so_far[self._first_existence(source, target)].rates_from[source].item(target)
        head, buffer_ns = target + self._members, self._buffer_ns(ns_per_byte)
        link = Link(number, source, head, LinkClass.TERRESTRIAL, ns_per_byte, buffer_ns, 0, self.free_ns)
        self._made[number] = self._from[source][head] = link
        self._update_presence(link)
        return link

    def _update_presence(self, link: Link) -> None:
        """Note whether `link` exists now, and if so, its delay and jitter."""
        now, target = self._now, link.head - self._members
        delay_ns = now.delays_from[link.tail].item(target)
        link.present = delay_ns != UNREACHABLE
        if link.present:
            link.delay_ns = delay_ns
            if now.jitter is not None:
                link.jitter_ns = int(now.jitter.mean_ns.item(link.tail, target))

    def _update_delays(self) -> None:
        """Do nothing, because these delays change only in `change`, and that rarely."""

    def _links_between(self, source: int, target: int) -> list[Link]:
        link = self.next_link(source, target + self._members)
        return [] if link is None else [link]


def _has_link(snapshot: Snapshot, source: int, target: int) -> bool:
    row_ns = snapshot.delays_from[source]
    return source != target and target < len(row_ns) and bool(row_ns.item(target) != UNREACHABLE)
