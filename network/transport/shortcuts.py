"""The transport of the `full` model, which chooses for each copy of a message between two ways of sending it.

A light copy (`light_messages`) takes one step through `TransportChannel`. Its arrival time is known at once, so votes
can be batched. While no link can have a long queue, not even its route is looked at (`delivery.calm_traffic`).

Slow start makes a large message light only if nothing else is being sent. One step puts all its flights into the queues
at once, and the broadcasts of many senders would wait there for each other.

Any other copy travels in the bursts of `LinkTransport`, as does everything behind it on its connection. Those skip the
links that cannot queue (`delivery.link_skipping`), and are larger for a large message on fast links.

A copy that takes a share of its host's uplink goes into a stream too. It may still be light for the links, and then
takes its share flight by flight instead of burst by burst. That is decided when the connection begins to send it.
"""

import random
from collections.abc import Callable, Sequence
from typing import Final

import numpy as np

from quorbit.network.arrays import IntArray
from quorbit.network.clock import Actions, VirtualClock
from quorbit.network.delivery.calm_traffic import CalmTraffic
from quorbit.network.delivery.channel import Channel, Propagation
from quorbit.network.delivery.forwarding import UNDER_WAY, Count, Direct
from quorbit.network.delivery.meter import Meter
from quorbit.network.delivery.queued_links import Fabric
from quorbit.network.delivery.traffic import Traffic
from quorbit.network.transport.channel import ARRAYS_FROM, TransportChannel
from quorbit.network.transport.connections import Connections
from quorbit.network.transport.light_messages import LightMessages
from quorbit.network.transport.over_links import BURST_BYTES, Burst, LinkTransport
from quorbit.network.transport.stream_transport import Lost
from quorbit.network.transport.streams import BorrowedConnections, Copy, Stream
from quorbit.network.transport.uplinks import HostLimits

# A burst may exceed `BURST_BYTES` while it stays within all three of these shares.
BURST_MESSAGE_SHARE: Final = 1 / 32
"""Messages on one link still take turns. Those of up to 2 MiB have the same bursts as under `links`."""
BURST_ROUND_TRIP_SHARE: Final = 0.02
"""Other traffic waits little behind one burst."""
BURST_BUFFER_SHARE: Final = 0.002
"""The smallest buffer holds the simultaneous bursts of 500 connections."""

MANY_HOSTS: Final = 1_000
"""Number of hosts from which arrays for each of them take over 200 MB."""


def gossip_arrays_from(hosts: int) -> int:
    """Return the number of peers from which hosts that all gossip send with arrays, which have an entry per host."""
    return ARRAYS_FROM if hosts < MANY_HOSTS else hosts // 8


class ShortcutTransport(LinkTransport):
    """Sends light copies in one step, and the others in bursts, over the same connections and queues."""

    def __init__(
        self,
        clock: VirtualClock,
        make_fabric: Callable[[Lost], Fabric],
        connections: Connections,
        buffer_bytes: float,
        meter: Meter | None,
        lost: Lost,
        limits: HostLimits | None,
        direct: Callable[[Channel, Count], Direct],
        rng: random.Random,
        *,
        gossips: bool,
    ) -> None:
        """The fabric must skip links. `direct`, `rng` and `gossips` are as in `DeliveryParts`."""
        super().__init__(clock, make_fabric, connections, buffer_bytes, meter, lost, limits)
        fabric = self.fabric
        delays = self._paths.delays
        self._arrays_from = gossip_arrays_from(len(delays.endpoints)) if gossips else ARRAYS_FROM
        assert fabric.skipping is not None, "both shortcuts go together"
        self._skipping = fabric.skipping
        self._light = LightMessages(clock, fabric.wiring, fabric.skipping.hazards, connections, fabric.mtu_bytes, rng)
        losses = np.random.default_rng(rng.getrandbits(64))
        self._calm = CalmTraffic(clock, fabric, delays)
        self._idle_routes = Propagation(delays)
        self._channel = TransportChannel(self._light, self._rates, connections, losses)
        light_drops = Traffic(delays)
        self.drops = light_drops.drops
        self._direct = direct(self._channel, light_drops.count_drops)
        self._borrowed = BorrowedConnections(self._channel)

    def copies(self) -> tuple[int, int, int]:
        sent, delivered, under_way = super().copies()
        # The clock counts the fabric's bursts as deliveries too.
        light_delivered = self._clock.delivered - self.fabric.counters.delivered - self._light_delivered
        return sent + self._direct.copies, delivered + light_delivered, under_way + self._clock.flying

    def carry[Cargo](
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        if len(targets) < self._arrays_from:
            return np.array(self._send_few(source, targets.tolist(), size_bytes, parcel, actions, now_ns), np.int64)
        return self._send_many(source, targets, size_bytes, parcel, actions, now_ns)

    def carry_few[Cargo](
        self, source: int, targets: Sequence[int], size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> list[int]:
        if len(targets) < self._arrays_from:
            return self._send_few(source, targets, size_bytes, parcel, actions, now_ns)
        due_ns: list[int] = self._send_many(source, np.array(targets), size_bytes, parcel, actions, now_ns).tolist()
        return due_ns

    def _send_many[Cargo](
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        """Do what `_send_few` does, with arrays."""
        self.fabric.apply_postponed_change()
        leaves_ns = self._leaves_ns(source, targets, size_bytes, now_ns)
        held_up = self._held_up(source, targets, now_ns)
        all_need_streams = leaves_ns is None
        heavy = np.full(len(targets), all_need_streams)
        heavy[held_up] = True
        if leaves_ns is not None and len(held_up) < len(targets):
            others = targets[~heavy] if held_up else targets
            is_alone = self._calm.is_idle  # read first, because the offer adds this message to the queue
            if not self._offer_as_calm(source, others, size_bytes, leaves_ns):
                trips = self._channel.least_trips(source, others, size_bytes, now_ns) if is_alone else 1
                heavy |= self._light.refuse(source, targets, size_bytes, leaves_ns, trips)
        in_bursts = targets[heavy]
        if not len(in_bursts):
            return self._direct.carry(source, targets, size_bytes, parcel, actions, now_ns)
        due_ns = np.full(len(targets), UNDER_WAY, np.int64)
        if len(in_bursts) < len(targets):
            due_ns[~heavy] = self._direct.carry(source, targets[~heavy], size_bytes, parcel, actions, now_ns)
        self._direct.note_unforeseen(parcel, len(in_bursts))
        self._queue(source, in_bursts.tolist(), size_bytes, parcel, actions, now_ns)
        return due_ns

    def _send_few[Cargo](
        self, source: int, targets: Sequence[int], size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> list[int]:
        """Send the light copies in one step and the heavy ones in streams, and return the arrival times.

        A copy is heavy if it needs a stream at the uplink, if its connection is held up, or if its links refuse it.
        The links are not asked if the message is calm.
        """
        self.fabric.apply_postponed_change()
        leaves_ns = self._leaves_ns(source, targets, size_bytes, now_ns)
        if leaves_ns is None:
            heavy = set(targets)
        else:
            heavy = {targets[index] for index in self._held_up(source, targets, now_ns)}
            others = [target for target in targets if target not in heavy] if heavy else targets
            is_alone = self._calm.is_idle  # read first, because the offer adds this message to the queue
            if others and not self._offer_as_calm(source, others, size_bytes, leaves_ns):
                # Slow start spreads the load over several trips, but that counts only if nothing else is being sent.
                trips = self._channel.least_trips(source, others, size_bytes, now_ns) if is_alone else 1
                # It gets all targets, because the copies that are held up will load the links too.
                heavy.update(self._light.refuse_few(source, targets, size_bytes, leaves_ns, trips))
        if not heavy:
            return self._direct.carry_few(source, targets, size_bytes, parcel, actions, now_ns)
        return self._split(self._direct, heavy, source, targets, size_bytes, parcel, actions, now_ns)

    def _offer_as_calm(self, source: int, targets: Sequence[int] | IntArray, size_bytes: int, leaves_ns: float) -> bool:
        """Return True if a message is calm, and tell the channel whether it must look at the links."""
        rules = self._connections.rules
        wire_bytes = rules.wire_bytes(size_bytes)
        most_trips = rules.most_trips(size_bytes)
        is_calm = self._calm.offer(source, targets, wire_bytes, leaves_ns, most_trips)
        self._channel.latency = self._idle_routes if is_calm else self._light
        return is_calm

    def _leaves_ns(self, source: int, targets: Sequence[int] | IntArray, size_bytes: int, now_ns: int) -> float | None:
        """Return by when a message has left its sender's uplink; None if it needs a stream for that."""
        if self._host_rates is None:
            return now_ns
        if self._departures is not None and self._departures.needs_share(source, targets, size_bytes, now_ns):
            return None
        uplink_ns_per_byte, _ = self._rates.of(source, now_ns)
        sending_ns = len(targets) * size_bytes * uplink_ns_per_byte
        takes_ns = self._uplinks.wait_ns(source, now_ns) + sending_ns
        # Single packets queue at an uplink as their bursts would, but larger messages share it in another way.
        is_large = size_bytes > self._connections.rules.segment_bytes
        if is_large and takes_ns > self._light.limit_ns(source, targets, size_bytes):
            return None
        return now_ns + takes_ns

    def _held_up(self, source: int, targets: Sequence[int] | IntArray, now_ns: int) -> list[int]:
        """List the positions of the `targets` whose stream is busy, or that are down or cut off.

        A connection that is cut off later sends all that has piled up, which is no light load.
        """
        connections = self._connections
        bursting = self._borrowed.of(source, connections.lane)
        crashing = connections.crashes_ns
        cuts = [each.touched for each in self._paths.phase(now_ns).impairments if each.loss >= 1]
        if not (bursting or crashing or cuts):
            return []
        cut_off = set[int]()
        for pairs in cuts:
            # A connection needs both directions.
            is_cut = pairs[source].take(targets) | pairs.to(source).take(targets)
            cut_off.update(np.asarray(targets)[is_cut].tolist())
        listed = targets.tolist() if isinstance(targets, np.ndarray) else targets
        return [
            index
            for index, target in enumerate(listed)
            if target in bursting or target in cut_off or (target in crashing and connections.is_down(target, now_ns))
        ]

    def _wanted_burst_bytes(self, message_bytes: int, round_trip_bytes: float) -> float:
        allowed_bytes = min(
            BURST_MESSAGE_SHARE * message_bytes,
            BURST_ROUND_TRIP_SHARE * round_trip_bytes,
            BURST_BUFFER_SHARE * self._buffer_bytes,
        )
        return max(BURST_BYTES, allowed_bytes)

    def _on_queued(self, stream: Stream, message: Copy) -> None:
        self._borrowed.borrow(stream, message.handed_ns)
        is_large = message.size_bytes > stream.connection.rules.segment_bytes
        has_shared_uplink = message.uplink_ns_per_byte != 0
        is_behind_others = stream.unfinished > 1
        # Only a copy that takes a share of the uplink can still be light. `_begin` decides that.
        may_be_light = has_shared_uplink and (is_large or is_behind_others)
        if not may_be_light:
            self._switch_to_bursts(stream)  # before any burst leaves, so that simultaneous senders meet

    def _begin(self, stream: Stream, message: Copy) -> None:
        if not stream.in_bursts:
            self.fabric.apply_postponed_change()
            if message.takes_share:
                message.links_ns = self._cross_if_light(stream, message)
            if message.links_ns is None:
                self._switch_to_bursts(stream)
        super()._begin(stream, message)

    def _cross_if_light(self, stream: Stream, message: Copy) -> float | None:
        """Take a copy over its links in one step, and return what they add to its delay in ns; None if it is heavy."""
        source = stream.source
        targets = [stream.target]
        now_ns = self._clock.now_ns
        if message.path.at(now_ns).loss >= 1:  # it will cross the links of a later time
            return None
        sending_ns = message.size_bytes * message.uplink_ns_per_byte
        sharing_streams = len(self._borrowed.of(source, stream.lane))
        leaves_ns = now_ns + sending_ns * sharing_streams
        if self._offer_as_calm(source, targets, message.size_bytes, leaves_ns):
            return 0.0
        if self._light.refuse_few(source, targets, message.size_bytes, leaves_ns, trips=1, sending_ns=sending_ns):
            return None
        return self._light.cross(source, stream.target, message.size_bytes)

    def _cross_links(self, burst: Burst, now_ns: int) -> None:
        self._calm.add(burst.size_bytes * burst.message.path.ns_per_byte)
        super()._cross_links(burst, now_ns)

    def _switch_to_bursts(self, stream: Stream) -> None:
        if not stream.in_bursts:
            stream.in_bursts = True
            self._skipping.claim(stream.source, stream.target)

    def _on_idle(self, stream: Stream) -> None:
        stream.in_bursts = False
        if self._borrowed.give_back(stream):
            self._skipping.release(stream.source, stream.target)
