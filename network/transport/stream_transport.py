"""TCP or QUIC where a message's arrival time is not known when it is sent.

Each `Connection` is advanced with the clock, one flight (a group of segments sent together) at a time. So whatever
delays a flight also delays the later ones.
"""

from abc import abstractmethod
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from typing import Final

import numpy as np

from quorbit.network.arrays import IntArray
from quorbit.network.clock import Actions, VirtualClock
from quorbit.network.delivery.channel import Drop
from quorbit.network.delivery.forwarding import UNDER_WAY, Forwarding
from quorbit.network.delivery.meter import Meter
from quorbit.network.transport.congestion import Flight
from quorbit.network.transport.connection import Connection
from quorbit.network.transport.connections import Connections
from quorbit.network.transport.departures import Departure, Departures
from quorbit.network.transport.sender_links import Turns
from quorbit.network.transport.shared_uplinks import SharedUplinks
from quorbit.network.transport.streams import Copy, Stream, whole_ns
from quorbit.network.transport.uplinks import Rates

PIECES_ON_SLOW_ROUTE: Final = 16
"""A light message takes its share in so many pieces if its route is slower than the uplink. In one piece, it would take
more than it can use."""
LEAST_PIECE_BYTES: Final = 16_384

Lost = Callable[[object, str, int], None]
"""The callback `lost(message, reason, now_ns)`, called when a message is dropped after it was sent."""


class StreamTransport(Forwarding):
    """Sends each connection's messages in order, and delivers or drops each once.

    By itself it carries only light messages through a shared uplink.
    """

    def __init__(
        self, clock: VirtualClock, connections: Connections, rates: Rates, meter: Meter | None, lost: Lost
    ) -> None:
        self.sent = self.delivered = 0
        self.drops: Counter[str] = Counter()
        self._clock = clock
        self._connections = connections
        self._paths = connections.paths
        self._rates = rates
        self._lost = lost
        self._streams: dict[Connection, Stream] = {}
        self._light_delivered = 0
        """The part of `delivered` that the clock counts too, since no links do."""
        self._departures = None
        if isinstance(connections.uplinks, SharedUplinks):
            self._departures = Departures(clock, connections, connections.uplinks, rates, meter, self._resume)

    @abstractmethod
    def _delays_ns(self, source: int, targets: Sequence[int], size_bytes: int, now_ns: int) -> list[int]:
        """Return the one-way delay of each copy of a message, without its transmission; negative for no route."""

    def _line_up_at_links(self, source: int, targets: Sequence[int], size_bytes: int, now_ns: int) -> Turns | None:
        """Return None. A subclass whose links have no queues says here how the copies share the sender's links."""
        return None

    def settle(self) -> None:
        """Bring the meter up to date."""
        if self._departures is not None:
            self._departures.settle()

    def copies(self) -> tuple[int, int, int]:
        """Count the message copies (one per recipient) that were sent, that were delivered, and that are under way."""
        waiting = sum(action in (self._accept, self._deliver) for action, _ in self._clock.pending())
        return self.sent, self.delivered, waiting + sum(len(stream.undelivered) for stream in self._streams.values())

    def carry[Cargo](
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        self._queue(source, targets.tolist(), size_bytes, parcel, actions, now_ns)
        return np.full(len(targets), UNDER_WAY, np.int64)

    def _queue[Cargo](
        self, source: int, targets: Sequence[int], size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> None:
        """Hand a copy of a message to the stream of each target."""
        connections = self._connections
        if self._paths.phase(now_ns).impairments:
            self._paths.count_affected(source, np.array(targets, np.int64), now_ns)
        self.sent += len(targets)
        own_ns_per_byte, rates = self._rates.of(source, now_ns)
        uplink_ns_per_byte = 0.0 if self._departures is None else own_ns_per_byte
        delays_ns = self._delays_ns(source, targets, size_bytes, now_ns)
        turns = self._line_up_at_links(source, targets, size_bytes, now_ns)
        accepted_ns = now_ns if now_ns > self._clock.now_ns else self._clock.now_ns
        for index, target in enumerate(targets):
            path = self._paths.between(source, target, now_ns, rates.item(target), delays_ns[index])
            message = Copy(source, parcel, actions[target], size_bytes, now_ns, path, uplink_ns_per_byte)
            if connections.crashes_ns and connections.is_down(target, now_ns):
                self._clock.at(now_ns + round(path.delay_ns), self._deliver, (target, message))
                continue
            stream = self._stream(source, target, now_ns)
            stream.unfinished += 1
            self._on_queued(stream, message)
            if turns is not None and turns.ns_per_byte[index]:
                path.ns_per_byte = max(path.ns_per_byte, turns.ns_per_byte[index])
                path.later = self._paths.later(source, target, path.ns_per_byte)
                if stream.unfinished == 1:  # otherwise it waits behind the connection's earlier messages
                    stream.connection.clock_ns = max(stream.connection.clock_ns, now_ns + turns.waits_ns[index])
            if message.links_ns is not None and stream.unfinished == 1 and accepted_ns == self._clock.now_ns:
                self._accept((stream, message), accepted_ns)  # nothing is ahead of it, and it claims no links
            else:
                self._clock.at(accepted_ns, self._accept, (stream, message))

    def _split[Cargo](
        self,
        direct: Forwarding,
        in_streams: Collection[int],
        source: int,
        targets: Sequence[int],
        size_bytes: int,
        parcel: Cargo,
        actions: Actions[Cargo],
        now_ns: int,
    ) -> list[int]:
        """Send a message to the targets `in_streams` in streams, and to the other `targets` through `direct`."""
        if len(in_streams) == len(targets):
            self._queue(source, targets, size_bytes, parcel, actions, now_ns)
            return [UNDER_WAY] * len(targets)
        others = [target for target in targets if target not in in_streams]
        due_ns = iter(direct.carry_few(source, others, size_bytes, parcel, actions, now_ns) if others else ())
        self._queue(source, [target for target in targets if target in in_streams], size_bytes, parcel, actions, now_ns)
        return [UNDER_WAY if target in in_streams else next(due_ns) for target in targets]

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
        if self._departures is not None:
            message.takes_share = self._takes_share(stream, message)
            message.earlier_uplink_ns = self._departures.waited_ns(stream)
        stream.unsent.append(message)
        stream.undelivered[message] = None
        self._send(stream, now_ns)

    def _takes_share(self, stream: Stream, message: Copy) -> bool:
        """Return False if a message, which is about to join `stream`, needs no share of a shared uplink."""
        return True

    def _resume(self, stream: Stream, now_ns: int) -> None:
        if now_ns < stream.reset_ns and not stream.connection.unsent_bytes:
            self._pop_sent(stream, now_ns)
        if stream.unsent:
            self._send(stream, now_ns)

    def _wake(self, stream: Stream, now_ns: int) -> None:
        stream.asleep = False
        self._send(stream, now_ns)

    def _send(self, stream: Stream, now_ns: int) -> None:
        """Send the queued messages of the connection `stream`, until it must wait for a timer or an acknowledgement."""
        connection = stream.connection
        if not stream.unsent or stream.asleep or self._is_reset(stream, now_ns):
            return
        while stream.unsent and not stream.is_departing:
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
            if stream.unconfirmed:
                oldest = next(iter(stream.unconfirmed))
                oldest.first_ack_ns = max(oldest.first_ack_ns, now_ns + 1)
            if not connection.unsent_bytes:
                self._begin(stream, message)
            elif stream.unconfirmed and connection.awaited in stream.unconfirmed:
                return
            elif (flight := connection.step(merged=message.is_held_by_uplink)) is not None:
                self._enter_data(stream, message, flight)
            if connection.retransmitted_bytes or connection.restarted_messages:
                self._connections.counters.take_counts(connection)
            if connection.stalls:
                self._connections.take_stalls(stream.source, stream.target, connection)
            if not (connection.unsent_bytes or stream.is_departing):
                self._pop_sent(stream, now_ns)

    def _pop_sent(self, stream: Stream, now_ns: int) -> None:
        """Remove the first message from `stream.unsent`, of which nothing is left, unless the connection gave up."""
        connection, message = stream.connection, stream.unsent[0]
        if connection.broken(message.handed_ns):
            return
        stream.unsent.popleft()
        if message.takes_share:
            # A later route may be shorter, but the lower bounds know only the route at the time of sending.
            message.due_ns = max(message.due_ns, message.handed_ns + message.idle_ns)
            if message.size_bytes > connection.rules.segment_bytes:
                wait_ns = stream.uplink_ns - message.earlier_uplink_ns
                self._connections.uplinks.count_waits(stream.source, message.parcel, 1, wait_ns)
        if message.left_ns > now_ns:
            self._clock.at(whole_ns(message.left_ns), self._leave_later, (stream, message))
        else:
            self._note_left(stream, message)

    def _leave_later(self, sent: tuple[Stream, Copy], now_ns: int) -> None:
        stream, message = sent
        if not self._is_reset(stream, now_ns):
            self._note_left(stream, message)

    def _note_left(self, stream: Stream, message: Copy) -> None:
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
        message.filling_bytes = (message.size_bytes or 1) - connection.unsent_bytes
        if not connection.unsent_bytes and not connection.broken(message.handed_ns):
            self._enter_data(stream, message, None)

    def _enter_data(self, stream: Stream, message: Copy, flight: Flight | None) -> None:
        """Carry a flight. It is None for a message that bypasses the window, or only fills up the previous packet."""
        piece_bytes = message.size_bytes or 1
        if message.path.ns_per_byte > message.uplink_ns_per_byte:
            piece_bytes = max(piece_bytes // PIECES_ON_SLOW_ROUTE, LEAST_PIECE_BYTES)
        self._depart(stream, message, flight, piece_bytes)

    def _depart(
        self,
        stream: Stream,
        message: Copy,
        flight: Flight | None,
        piece_bytes: int,
        on_piece: Callable[[Departure, int], None] | None = None,
    ) -> None:
        assert self._departures is not None, "the message takes a share"
        if stream.connection.broken(message.handed_ns):  # it has given up on this very flight
            return
        size_bytes = message.filling_bytes + (0 if flight is None else flight.size_bytes)
        message.filling_bytes = 0
        self._departures.start(Departure(stream, message, flight, size_bytes, piece_bytes, on_piece))

    # The receiver

    def _note_arrival(self, stream: Stream, message: Copy) -> None:
        message.missing -= 1
        if message.missing or message not in stream.undelivered:
            return
        if stream.connection.rules.quic:
            # Packets keep their order. Only a message that waits for a retransmission is overtaken.
            message.due_ns = max(message.due_ns, stream.clear_ns)
            if message.takes_share:
                stream.clear_ns = message.due_ns
            self._release(stream, message)
        else:
            self._release_in_order(stream)

    def _release_in_order(self, stream: Stream) -> None:
        while stream.undelivered and not (first := next(iter(stream.undelivered))).missing:
            if first.due_ns > stream.delivered_ns:
                stream.delivered_ns = first.due_ns
            first.due_ns = stream.delivered_ns
            self._release(stream, first)

    def _release(self, stream: Stream, message: Copy) -> None:
        self._finish(stream, message)
        due_ns = whole_ns(message.due_ns) if message.due_ns > self._clock.now_ns else self._clock.now_ns
        self._clock.at(due_ns, self._deliver, (stream.target, message))

    def _deliver(self, delivery: tuple[int, Copy], now_ns: int) -> None:
        (target, message), connections = delivery, self._connections
        if connections.crashes_ns and connections.restarts_between(target, message.handed_ns, now_ns):
            self._count_drop(message, Drop.RESET)
            return
        self.delivered += 1
        if message.links_ns is not None:
            self._light_delivered += 1
            self._clock.delivered += 1
        large = message.size_bytes > connections.rules.segment_bytes
        if not connections.joins_backlog(message.source, target, message.handed_ns + message.path.delay_ns, now_ns):
            connections.counters.count(large, 1, now_ns - message.handed_ns, message.idle_ns)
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
        self._stop_sending(stream)
        return True

    def _stop_sending(self, stream: Stream) -> None:
        stream.unsent.clear()
        if self._departures is not None and stream.is_departing:
            self._departures.cancel(stream)

    def _drop(self, stream: Stream, message: Copy, reason: Drop) -> None:
        self._finish(stream, message)
        self._count_drop(message, reason)

    def _count_drop(self, message: Copy, reason: Drop) -> None:
        self.drops[reason.name.lower()] += 1
        self._lost(message.parcel, reason.name.lower(), self._clock.now_ns)
