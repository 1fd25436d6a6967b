"""TCP or QUIC where a message's arrival time is not known when it is sent.

Each `Connection` is advanced with the clock, one flight (a group of segments sent together) at a time. So whatever
delays a flight also delays the later ones.
"""

from __future__ import annotations

from abc import abstractmethod
from collections import Counter
from collections.abc import Callable, Sequence

import numpy as np

from quorbit.network.arrays import IntArray
from quorbit.network.clock import Actions, Cargo, VirtualClock
from quorbit.network.delivery.channel import Drop
from quorbit.network.delivery.forwarding import UNDER_WAY, Forwarding
from quorbit.network.transport.congestion import Flight
from quorbit.network.transport.connection import Connection, Path
from quorbit.network.transport.connections import Connections
from quorbit.network.transport.streams import Copy, Stream, whole_ns

Lost = Callable[[object, str, int], None]
"""The callback `lost(message, reason, now_ns)`, called when a message is dropped after it was sent."""


class StreamTransport(Forwarding):
    """Sends each connection's messages in order, and delivers or drops each once. A subclass carries the data."""

    def __init__(self, clock: VirtualClock, connections: Connections, lost: Lost) -> None:
        self.sent = self.delivered = 0
        self.drops: Counter[str] = Counter()
        self._clock = clock
        self._connections = connections
        self._paths = connections.paths
        self._lost = lost
        self._streams: dict[Connection, Stream] = {}

    @abstractmethod
    def _paths_to(self, source: int, targets: Sequence[int], size_bytes: int, now_ns: int) -> list[Path]:
        """Return the conditions that each copy of a message meets."""

    @abstractmethod
    def _enter_flight(self, stream: Stream, message: Copy, flight: Flight) -> None:
        """Carry a flight that the connection has just planned."""

    @abstractmethod
    def _enter_packet(self, stream: Stream, message: Copy) -> None:
        """Carry a message that needs no flight: it bypasses the window, or fills up the previous packet."""

    def copies(self) -> tuple[int, int, int]:
        """Count the message copies (one per recipient) that were sent, that were delivered, and that are under way."""
        waiting = sum(action in (self._accept, self._deliver) for action, _ in self._clock.pending())
        return self.sent, self.delivered, waiting + sum(len(stream.undelivered) for stream in self._streams.values())

    def carry(
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        self._queue(source, targets.tolist(), size_bytes, parcel, actions, now_ns)
        return np.full(len(targets), UNDER_WAY, np.int64)

    def _queue(
        self, source: int, targets: Sequence[int], size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> None:
        """Hand a copy of a message to the stream of each target."""
        connections = self._connections
        if self._paths.phase(now_ns).impairments:
            self._paths.count_affected(source, np.array(targets, np.int64), now_ns)
        self.sent += len(targets)
        for target, path in zip(targets, self._paths_to(source, targets, size_bytes, now_ns), strict=True):
            message = Copy(source, parcel, actions[target], size_bytes, now_ns, path)
            if connections.is_down(target, now_ns):
                self._clock.at(now_ns + round(path.delay_ns), self._deliver, (target, message))
                continue
            stream = self._stream(source, target, now_ns)
            stream.unfinished += 1
            self._on_queued(stream, message)
            self._clock.at(max(now_ns, self._clock.now_ns), self._accept, (stream, message))

    def _stream(self, source: int, target: int, now_ns: int) -> Stream:
        connections = self._connections
        connection = connections.between(source, target, now_ns)
        if connection not in self._streams:
            reset_ns = min(connections.next_crash_ns(source, now_ns), connections.next_crash_ns(target, now_ns))
            self._streams[connection] = Stream(source, target, connections.lane, connection, reset_ns)
        return self._streams[connection]

    def _finish(self, stream: Stream, message: Copy) -> None:
        del stream.undelivered[message]
        stream.unfinished -= 1
        if not stream.unfinished:
            self._on_idle(stream)

    def _on_queued(self, stream: Stream, message: Copy) -> None:
        """Do nothing. A subclass learns here that the connection has a further message."""

    def _on_idle(self, stream: Stream) -> None:
        """Do nothing. A subclass learns here that the connection has no more messages under way."""

    # The sender

    def _accept(self, handed: tuple[Stream, Copy], now_ns: int) -> None:
        stream, message = handed
        stream.unsent.append(message)
        stream.undelivered[message] = None
        self._send(stream, now_ns)

    def _wake(self, stream: Stream, now_ns: int) -> None:
        stream.asleep = False
        self._send(stream, now_ns)

    def _send(self, stream: Stream, now_ns: int) -> None:
        """Send the queued messages of the connection `stream`, until it must wait for a timer or an acknowledgement."""
        connection = stream.connection
        while stream.unsent and not stream.asleep and not self._is_reset(stream, now_ns):
            message = stream.unsent[0]
            if connection.broken(message.handed_ns):
                self._drop(stream, message, self._connections.why_lost(stream.source, stream.target, message.handed_ns))
                stream.unsent.popleft()
                stream.unconfirmed.clear()
                continue
            if connection.clock_ns > now_ns:
                stream.asleep = True
                self._clock.at(whole_ns(connection.clock_ns), self._wake, stream)
                return
            if (oldest := next(iter(stream.unconfirmed), None)) is not None:
                oldest.first_ack_ns = max(oldest.first_ack_ns, now_ns + 1)
            if not connection.unsent_bytes:
                self._begin(stream, message)
            elif connection.awaited in stream.unconfirmed:
                return
            elif (flight := connection.step()) is not None:
                self._enter_flight(stream, message, flight)
            self._connections.counters.take_counts(connection)
            if connection.stalls:
                self._connections.take_stalls(stream.source, stream.target, connection)
            if not connection.unsent_bytes and not connection.broken(message.handed_ns):
                stream.unsent.popleft()
                message.at_sender -= 1
                self._note_arrival(stream, message)

    def _begin(self, stream: Stream, message: Copy) -> None:
        """Start sending `message` on the connection `stream`.

        A small message may be sent completely by this call. If bytes remain, the caller must send them with
        `Connection.step`.
        """
        connection, path, lost = stream.connection, message.path, False
        sparse = message.size_bytes <= connection.rules.segment_bytes and message.handed_ns >= connection.sparse_from_ns
        if sparse:
            lost = 0 < path.loss < 1 and self._connections.rng.random() < path.loss
        sparse = sparse and not lost and path.loss < 1
        if not sparse or connection.send_sparse(message.handed_ns, path.round_trip_ns, path.until_ns) is None:
            connection.begin(message.handed_ns, message.size_bytes, path, lost=lost)
        if not connection.unsent_bytes and not connection.broken(message.handed_ns):
            self._enter_packet(stream, message)

    # The receiver

    def _note_arrival(self, stream: Stream, message: Copy) -> None:
        message.missing -= 1
        if message.missing or message not in stream.undelivered:
            return
        if stream.connection.rules.quic:
            self._release(stream, message)
        else:
            self._release_in_order(stream)

    def _release_in_order(self, stream: Stream) -> None:
        while (first := next(iter(stream.undelivered), None)) is not None and not first.missing:
            stream.delivered_ns = first.due_ns = max(first.due_ns, stream.delivered_ns)
            self._release(stream, first)

    def _release(self, stream: Stream, message: Copy) -> None:
        self._finish(stream, message)
        self._clock.at(max(whole_ns(message.due_ns), self._clock.now_ns), self._deliver, (stream.target, message))

    def _deliver(self, delivery: tuple[int, Copy], now_ns: int) -> None:
        (target, message), connections = delivery, self._connections
        if connections.restarts_between(target, message.handed_ns, now_ns):
            self._count_drop(message, Drop.RESET)
            return
        self.delivered += 1
        idle_ns = message.path.delay_ns + message.size_bytes * message.path.ns_per_byte
        large = message.size_bytes > connections.rules.segment_bytes
        if not connections.joins_backlog(message.source, target, message.handed_ns + message.path.delay_ns, now_ns):
            connections.counters.count(large, 1, now_ns - message.handed_ns, idle_ns)
        message.action(message.parcel, now_ns)

    # Messages that are given up

    def _is_reset(self, stream: Stream, now_ns: int) -> bool:
        """Return True if either end of `stream` has crashed, and in that case drop its unsent messages."""
        if now_ns < stream.reset_ns:
            return False
        # A partly sent message counts as unsent. Under TCP, all messages after a dropped one are dropped too.
        behind_gap = False
        for message in list(stream.undelivered):
            if message.at_sender or behind_gap:
                self._drop(stream, message, Drop.RESET)
                behind_gap = not stream.connection.rules.quic
        stream.unsent.clear()
        return True

    def _drop(self, stream: Stream, message: Copy, reason: Drop) -> None:
        self._finish(stream, message)
        self._count_drop(message, reason)

    def _count_drop(self, message: Copy, reason: Drop) -> None:
        self.drops[reason.name.lower()] += 1
        self._lost(message.parcel, reason.name.lower(), self._clock.now_ns)
