"""TCP or QUIC where hosts share their uplinks, but the links beyond them have no queues."""

from collections.abc import Collection, Sequence
from typing import Final

import numpy as np

from quorbit.network.arrays import IntArray
from quorbit.network.clock import Actions, VirtualClock
from quorbit.network.delivery.forwarding import UNDER_WAY, Direct
from quorbit.network.delivery.meter import Meter
from quorbit.network.delivery.traffic import Traffic
from quorbit.network.transport.channel import TransportChannel
from quorbit.network.transport.connections import Connections
from quorbit.network.transport.sender_links import Turns
from quorbit.network.transport.stream_transport import Lost, StreamTransport
from quorbit.network.transport.streams import BorrowedConnections, Copy, Stream

STREAMS_KEPT: Final = 1 << 15
"""Idle streams are reused up to this number. A million of them would take a gigabyte."""


class QueuelessTransport(StreamTransport):
    """Sends in streams what needs a share of the uplink, and what is behind that on its connection.

    All other copies take one step through the channel.
    """

    def __init__(
        self,
        clock: VirtualClock,
        channel: TransportChannel,
        direct: Direct,
        connections: Connections,
        traffic: Traffic,
        meter: Meter | None,
        lost: Lost,
    ) -> None:
        """`direct` must send through `channel`, and count in `traffic` and `meter`."""
        super().__init__(clock, connections, channel.rates, meter, lost)
        assert self._departures is not None, "without shared uplinks, the channel alone suffices"
        self._needs_share = self._departures.needs_share
        self._channel = channel
        self._direct = direct
        self._traffic = traffic
        self.drops = traffic.drops
        self._borrowed = BorrowedConnections(channel)

    def copies(self) -> tuple[int, int, int]:
        sent, delivered, under_way = super().copies()
        delivered += self._clock.delivered - self._light_delivered
        return sent + self._direct.copies, delivered, under_way + self._clock.flying

    def carry[Cargo](
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        listed = targets.tolist()
        if self._in_streams(source, listed, size_bytes, now_ns):
            self._direct.note_unforeseen(parcel, len(listed))
            return np.array(self.carry_few(source, listed, size_bytes, parcel, actions, now_ns), np.int64)
        return self._direct.carry(source, targets, size_bytes, parcel, actions, now_ns)

    def carry_few[Cargo](
        self, source: int, targets: Sequence[int], size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> list[int]:
        in_streams = self._in_streams(source, targets, size_bytes, now_ns)
        if not in_streams:
            return self._direct.carry_few(source, targets, size_bytes, parcel, actions, now_ns)
        return self._split(self._direct, in_streams, source, targets, size_bytes, parcel, actions, now_ns)

    def carry_one[Cargo](
        self, source: int, target: int, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> int:
        if not self._in_streams(source, (target,), size_bytes, now_ns):
            return self._direct.carry_one(source, target, size_bytes, parcel, actions, now_ns)
        self._queue(source, (target,), size_bytes, parcel, actions, now_ns)
        return UNDER_WAY

    def announce[Cargo](
        self,
        source: int,
        targets: Sequence[int],
        size_bytes: int,
        parcel: Cargo,
        actions: Actions[Cargo],
        now_ns: int,
        deaf: Sequence[bool],
        first_ns: list[int] | None,
    ) -> None:
        if self._in_streams(source, targets, size_bytes, now_ns):
            self.carry_few(source, targets, size_bytes, parcel, actions, now_ns)
        else:
            self._direct.announce(source, targets, size_bytes, parcel, actions, now_ns, deaf, first_ns)

    def _in_streams(self, source: int, targets: Sequence[int], size_bytes: int, now_ns: int) -> Collection[int]:
        """Return the `targets` whose copy cannot take one step."""
        if self._needs_share(source, targets, size_bytes, now_ns):
            return set(targets)
        busy = self._borrowed.of(source, self._connections.lane)
        return busy.keys() & targets if busy else ()

    def _delays_ns(self, source: int, targets: Sequence[int], size_bytes: int, now_ns: int) -> list[int]:
        if len(targets) == 1:
            return [self._channel.latency.carry_one(source, targets[0], size_bytes, now_ns) - now_ns]
        return [at_ns - now_ns for at_ns in self._channel.latency.carry_few(source, targets, size_bytes, now_ns)]

    def _line_up_at_links(self, source: int, targets: Sequence[int], size_bytes: int, now_ns: int) -> Turns | None:
        if self._channel.links is None:
            return None
        blocked = self._connections.blocked(source, targets, [now_ns] * len(targets), now_ns)
        return self._channel.line_up_at_links(source, targets, blocked, size_bytes, now_ns)

    def _on_queued(self, stream: Stream, message: Copy) -> None:
        self._borrowed.borrow(stream, message.handed_ns)
        message.links_ns = 0.0

    def _release(self, stream: Stream, message: Copy) -> None:
        now_ns = self._clock.now_ns
        self._traffic.count(stream.source, stream.target, now_ns, message.size_bytes, now_ns)
        super()._release(stream, message)

    def _on_idle(self, stream: Stream) -> None:
        self._borrowed.give_back(stream)
        if len(self._streams) > STREAMS_KEPT:
            del self._streams[stream.connection]
