"""Decides which messages are too light to need an event at each link, and computes their delay in one step.

A light message waits for the longest queue that its route has when it is sent, and adds its bytes to every queue of the
route at once. It thus misses a queue that forms later, and others meet it too early. Two limits keep both errors small:

- No link of the route may have more queued than a small share of the message's typical delay.
- Light messages may use only that share of a link's time, which a token bucket measures. So one vote is light where a
  hundred replicas' votes would not be, and the rest of them then cross the links one by one.

A message is not light either if a link of its route vanishes or has a blackhole while it may be under way.
"""

import random
from collections.abc import Sequence
from functools import cached_property
from typing import Final

import numpy as np

from quorbit.network.arrays import BoolArray, FloatArray, IntArray
from quorbit.network.clock import VirtualClock
from quorbit.network.delay_map import Snapshot
from quorbit.network.delivery.channel import Channel, Propagation
from quorbit.network.delivery.hazards import Ends, Hazards, mark_among
from quorbit.network.delivery.wiring import Wiring
from quorbit.network.routes.source_tree import SourceTree
from quorbit.network.transport.connections import Connections

LIGHT_SHARE: Final = 0.1
"""The share of a link's time that light messages may use, and of its typical delay that one may queue."""
ROUND_TRIP_SHARE: Final = 0.03
"""The share of that delay which links may add to a message of several flights. They would add it to each round trip,
and one step adds it once."""


class _Sender:
    """The delays and routes of one sender while no link changes."""

    def __init__(self, source: int, wiring: Wiring, snapshot: Snapshot) -> None:
        self._source, self._wiring, self._snapshot = source, wiring, snapshot
        self._delay_ns = snapshot.delays_from[source]

    def typical_ns(self, targets: Sequence[int] | IntArray, sending_ns: float) -> float:
        """Return the median delay to `targets` plus `sending_ns`, but at most the median to all receivers."""
        if len(targets) >= len(self._delay_ns) - 1:
            return self._snapshot.median_and_longest_ns(self._source)[0]
        routed_ns = sorted(delay_ns for delay_ns in self._delay_ns.take(targets).tolist() if delay_ns > 0)
        if not routed_ns:
            return 0
        return self._snapshot.capped_median_ns(self._source, routed_ns[len(routed_ns) // 2] + sending_ns)

    @cached_property
    def longest_ns(self) -> int:
        """It takes a search, which a sender to its neighbours rarely needs."""
        return self._snapshot.median_and_longest_ns(self._source)[1]

    @cached_property
    def longest_bound_ns(self) -> float:
        return self._snapshot.longest_bound_ns(self._source)

    @cached_property
    def fan(self) -> _Fan:
        """It takes a search, which a sender to a few receivers does not need."""
        return _Fan(self._source, self._wiring, len(self._delay_ns))


class _Fan:
    """The routes from one sender to all receivers. Arrays of links are in the order of `tree.edges`."""

    def __init__(self, source: int, wiring: Wiring, receivers: int) -> None:
        node = wiring.senders[source]
        mesh, numbers, buffers_ns = wiring.leaving(node)
        together = wiring.delays.senders[:receivers] == node
        nodes = np.where(together, node, wiring.delays.receivers[:receivers])
        tree = self.tree = SourceTree(mesh.ways.routes_from(node), mesh.graph.tail, nodes)
        self.graph = mesh.graph
        self.unrouted: BoolArray = ~(tree.reached | together)
        self.numbers = numbers.take(tree.edges)
        self.ns_per_byte = mesh.ns_per_byte.take(tree.edges)
        self.buffer_ns = buffers_ns.take(tree.edges)
        self.jitter_ns = None if mesh.jitter_ns is None else mesh.jitter_ns.take(tree.edges)
        self.slowest_ns_per_byte = tree.along(self.ns_per_byte, np.maximum)
        self.relay_ns_per_byte = tree.along(self.ns_per_byte) - self.slowest_ns_per_byte
        self._others = receivers - (source < receivers)
        self._broadcast: tuple[FloatArray, FloatArray] | None = None

    def load(self, targets: IntArray) -> tuple[FloatArray, FloatArray]:
        """Return the number of copies on each link, and for each target the time per byte of the copies ahead of it."""
        to_all = len(targets) == self._others
        if to_all and self._broadcast is not None:
            return self._broadcast
        copies = self.tree.edge_loads(np.bincount(targets, minlength=len(self.unrouted)).astype(np.float64))
        # The copies on a link are taken to be spread evenly over the order in which they are sent.
        others_ns_per_byte = self.tree.along((copies - 1) * self.ns_per_byte, np.maximum).take(targets)
        found = copies, others_ns_per_byte * np.arange(len(targets)) / max(1, len(targets) - 1)
        if to_all:
            self._broadcast = found
        return found

    def among(self, links: Ends) -> BoolArray:
        """Return a mask of this fan's links that are in `links`."""
        graph, edges = self.graph, self.tree.edges
        return mark_among(links, graph.tail.take(edges), graph.head.take(edges), graph.nodes)


class LightMessages(Channel):
    """As a channel, it gives a light message its delay, apart from sending its data over the route's slowest link."""

    def __init__(
        self,
        clock: VirtualClock,
        wiring: Wiring,
        hazards: Hazards,
        connections: Connections,
        mtu_bytes: int,
        rng: random.Random,
    ) -> None:
        self._clock = clock
        self._wiring = wiring
        self._hazards = hazards
        self._rules = connections.rules
        self._counters = connections.counters
        self._delays = connections.paths.delays
        self._propagation = Propagation(self._delays)
        self._mtu = mtu_bytes
        self._rng = np.random.default_rng(rng.getrandbits(64))
        self._revision = wiring.revision
        """`Wiring.revision` when `_senders` were found."""
        self._senders: dict[int, _Sender] = {}
        self._repaid_ns = wiring.new_column()
        """By link number, the time at which the link's token bucket is full again."""
        self._open_ns = wiring.new_column()
        """By link number, what `Link.open_ns` is for bursts, but by the time of sending."""

    def _sender(self, source: int) -> _Sender:
        wiring = self._wiring
        if wiring.revision != self._revision:
            self._revision, self._senders = wiring.revision, {}
        sender = self._senders.get(source)
        if sender is None:
            sender = self._senders[source] = _Sender(source, wiring, self._delays.at(self._clock.now_ns))
        return sender

    # Deciding

    def limit_ns(self, source: int, targets: Sequence[int] | IntArray, size_bytes: int, sending_ns: float = 0) -> float:
        """Return for how long a light message of this size may queue, if a shared uplink takes `sending_ns` for it."""
        share = LIGHT_SHARE if size_bytes <= self._rules.initial_window_bytes else ROUND_TRIP_SHARE
        return share * self._sender(source).typical_ns(targets, sending_ns)

    def _hazards_for(self, longest_ns: float, size_bytes: int, leaves_ns: float) -> Ends:
        """Return the links that may lose a message."""
        return self._hazards.between(self._clock.now_ns, leaves_ns + self._rules.most_trips(size_bytes) * longest_ns)

    def refuse(self, source: int, targets: IntArray, size_bytes: int, leaves_ns: float, trips: int) -> BoolArray:
        """Return a mask of the `targets` for which a message that leaves its sender at `leaves_ns` is not light.

        The message takes at least `trips` one-way delays. A queue adds to each of them, but its own data is sent once.
        """
        sender, now_ns, limit_ns = self._sender(source), self._clock.now_ns, self.limit_ns(source, targets, size_bytes)
        fan = sender.fan
        takes_ns = fan.load(targets)[0] * fan.ns_per_byte * self._rules.wire_bytes(size_bytes)
        queued_ns = np.frombuffer(self._wiring.free_ns).take(fan.numbers) - now_ns
        owed_ns = (np.frombuffer(self._repaid_ns).take(fan.numbers) - now_ns) * LIGHT_SHARE
        wait_ns = np.maximum(np.maximum(queued_ns, owed_ns), 0)
        heavy = (wait_ns + takes_ns / trips > limit_ns) | (wait_ns + takes_ns > fan.buffer_ns)
        if hazards := self._hazards_for(sender.longest_ns, size_bytes, leaves_ns):
            heavy |= fan.among(hazards)
        refused = fan.unrouted | fan.tree.along(heavy, np.logical_or) if heavy.any() else fan.unrouted
        if size_bytes > self._rules.initial_window_bytes:
            jitter_ns = 0 if fan.jitter_ns is None else fan.tree.along(fan.jitter_ns)
            refused = refused | (fan.relay_ns_per_byte * self._mtu + jitter_ns > limit_ns)
        return refused.take(targets)

    def refuse_few(
        self, source: int, targets: Sequence[int], size_bytes: int, leaves_ns: float, trips: int, sending_ns: float = 0
    ) -> list[int]:
        """List the `targets` that `refuse` would mark. All its copies are assumed to share each link."""
        sender, now_ns = self._sender(source), self._clock.now_ns
        limit_ns = self.limit_ns(source, targets, size_bytes, sending_ns)
        hazards = self._hazards_for(sender.longest_bound_ns, size_bytes, leaves_ns)
        if hazards and self._meets(hazards, source, targets):  # the bound may have looked too far ahead
            hazards = self._hazards_for(sender.longest_ns, size_bytes, leaves_ns)
        free_ns, repaid_ns, senders = self._wiring.free_ns, self._repaid_ns, self._wiring.senders
        all_bytes, refused = len(targets) * self._rules.wire_bytes(size_bytes), []
        for target in targets:
            route = self._wiring.route(source, target)
            takes_ns = all_bytes * route.slowest_ns_per_byte
            room_ns = min(limit_ns - takes_ns / trips, route.buffer_ns - takes_ns)
            if size_bytes > self._rules.initial_window_bytes:
                room_ns -= route.relay_ns_per_byte * self._mtu + route.jitter_ns
            if room_ns < 0 or (not route.links and senders[source] != senders[target]):
                refused.append(target)
                continue
            free_by_ns, repaid_by_ns = now_ns + room_ns, now_ns + room_ns / LIGHT_SHARE
            for link in route.links:
                number = link.number
                if (
                    free_ns[number] > free_by_ns
                    or repaid_ns[number] > repaid_by_ns
                    or (hazards and (link.tail, link.head) in hazards)
                ):
                    refused.append(target)
                    break
        return refused

    def _meets(self, hazards: Ends, source: int, targets: Sequence[int]) -> bool:
        routes = (self._wiring.route(source, target) for target in targets)
        return any((link.tail, link.head) in hazards for route in routes for link in route.links)

    # Sending

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        fan, clock_ns, wire_bytes = self._sender(source).fan, self._clock.now_ns, self._rules.wire_bytes(size_bytes)
        copies, ahead_ns_per_byte = fan.load(targets)
        free_ns, repaid_ns = np.frombuffer(self._wiring.free_ns), np.frombuffer(self._repaid_ns)
        numbers, takes_ns = fan.numbers, copies * fan.ns_per_byte * wire_bytes
        start_ns = np.maximum(free_ns.take(numbers), clock_ns)
        free_ns[numbers] = start_ns + takes_ns
        repaid_ns[numbers] = np.maximum(repaid_ns.take(numbers), clock_ns) + takes_ns / LIGHT_SHARE
        self._wiring.count(numbers, copies, copies * wire_bytes)
        route_ns = fan.relay_ns_per_byte * min(wire_bytes, self._mtu)
        route_ns += fan.slowest_ns_per_byte * (wire_bytes - size_bytes)
        if start_ns.max(initial=0) > clock_ns:
            route_ns += fan.tree.along(start_ns - clock_ns, np.maximum)
        if fan.jitter_ns is not None:
            open_ns = np.frombuffer(self._open_ns)
            closed = np.flatnonzero((fan.jitter_ns > 0) & (open_ns.take(numbers) <= clock_ns))
            open_ns[numbers.take(closed)] = clock_ns + self._rng.exponential(fan.jitter_ns.take(closed))
            route_ns += fan.tree.along(np.maximum(open_ns.take(numbers) - clock_ns, 0))
        added_ns = route_ns.take(targets) + ahead_ns_per_byte * wire_bytes
        self._counters.added_ns[size_bytes > self._rules.segment_bytes] += added_ns.cumsum().item(-1)
        due_ns = self._propagation.carry(source, targets, size_bytes, now_ns)
        return np.where(due_ns < 0, due_ns, due_ns + np.ceil(added_ns).astype(np.int64))

    def carry_few(self, source: int, targets: Sequence[int], size_bytes: int, now_ns: int) -> list[int]:
        due_ns = self._propagation.carry_few(source, targets, size_bytes, now_ns)
        for index, target in enumerate(targets):
            added_ns = self.cross(source, target, size_bytes)
            self._counters.added_ns[size_bytes > self._rules.segment_bytes] += added_ns
            if due_ns[index] >= 0:
                due_ns[index] += int(added_ns) + (added_ns > 0)
        return due_ns

    def cross(self, source: int, target: int, size_bytes: int) -> float:
        """Add a copy to the queues of its route, and return what the links add to its delay in ns."""
        clock_ns, wire_bytes = self._clock.now_ns, self._rules.wire_bytes(size_bytes)
        free_ns, repaid_ns, open_ns = self._wiring.free_ns, self._repaid_ns, self._open_ns
        route, latest_ns = self._wiring.route(source, target), float(clock_ns)
        for link in route.links:
            number, takes_ns = link.number, wire_bytes * link.ns_per_byte
            start_ns, owed_until_ns = free_ns[number], repaid_ns[number]
            if start_ns < clock_ns:
                start_ns = clock_ns
            elif start_ns > latest_ns:
                latest_ns = start_ns
            free_ns[number] = start_ns + takes_ns
            repaid_ns[number] = (owed_until_ns if owed_until_ns > clock_ns else clock_ns) + takes_ns / LIGHT_SHARE
            link.messages += 1
            link.bytes += wire_bytes
        self._wiring.has_carried = True
        added_ns = latest_ns - clock_ns + route.relay_ns_per_byte * min(wire_bytes, self._mtu)
        added_ns += route.slowest_ns_per_byte * (wire_bytes - size_bytes)
        for link in route.links if route.jitter_ns else ():
            if link.jitter_ns:
                if open_ns[link.number] <= clock_ns:
                    open_ns[link.number] = clock_ns + self._rng.exponential(link.jitter_ns)
                added_ns += open_ns[link.number] - clock_ns
        return added_ns
