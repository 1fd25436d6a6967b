"""Takes each flight of a connection through its host's shared uplink.

`Connection` plans a flight as if it had the uplink to itself. It then waits until its share has carried that flight, as
under Linux's TCP Small Queues, and learns how much later that was. So there is no second window and no second timer.
"""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from quorbit.network.arrays import IntArray
from quorbit.network.clock import VirtualClock
from quorbit.network.delivery.meter import Meter
from quorbit.network.transport.congestion import Flight
from quorbit.network.transport.connections import Connections
from quorbit.network.transport.shared_uplinks import SharedUplinks
from quorbit.network.transport.streams import Copy, Stream, whole_ns
from quorbit.network.transport.uplinks import Rates

BRIEF_SHARE: Final = 0.03
"""The order of copies hardly matters if an idle uplink sends them all within this share of their median delay."""
IGNORED_DELAY_CHANGE: Final = 0.1
"""A flight keeps its plan while its round trip changes by less than this share, as it does whenever satellites move."""


@dataclass(eq=False, slots=True)
class Departure:
    """Data that a connection has sent, and that has yet to leave the uplink. It gets its share piece by piece."""

    stream: Stream
    message: Copy
    flight: Flight | None
    """None for a message that needs no flight."""
    size_bytes: int
    most_piece_bytes: int
    on_piece: Callable[[Departure, int], None] | None = None
    """Called when a piece begins, to put it on the links; None for a light message."""
    sent_bytes: int = 0
    piece_bytes: int = 0
    """The size of the piece that has a share now; 0 if the next one is not ready."""
    piece_begin_ns: int = 0
    metered_bytes: int = 0
    metered_until_ns: float = 0.0
    """When those would have left in a FIFO queue. Counted so, all departures together keep to the uplink's rate."""


class Departures:
    """The departures of all connections, of which each has at most one."""

    def __init__(
        self,
        clock: VirtualClock,
        connections: Connections,
        uplinks: SharedUplinks,
        rates: Rates,
        meter: Meter | None,
        resume: Callable[[Stream, int], None],
    ) -> None:
        """`resume(stream, now_ns)` is called when a departure has ended, or has been interrupted."""
        self.uplinks = uplinks
        self._rates = rates
        self._clock = clock
        self._delays = connections.paths.delays
        self._segment_bytes = connections.rules.segment_bytes
        self._meter = meter
        self._resume = resume
        self._current: dict[Stream, Departure] = {}
        self._checks_ns = {math.inf}
        """The times at which `_check_all` will run."""

    def needs_share(self, source: int, targets: Sequence[int] | IntArray, size_bytes: int, now_ns: int) -> bool:
        """Return True if a message on idle connections must wait for a share of the uplink of `source`.

        Otherwise it may reserve its time at the uplink, so that its arrival is known at once.
        """
        if size_bytes <= self._segment_bytes:
            return self.uplinks.is_flooded(source)
        if self.uplinks.is_shared(source):
            return True
        uplink_ns_per_byte, _ = self._rates.of(source, now_ns)
        sending_ns = len(targets) * size_bytes * uplink_ns_per_byte
        if not sending_ns:
            return False
        delays_ns: list[int] = sorted(map(self._delays.at(now_ns).delays_from[source].item, targets))
        median_delay_ns = delays_ns[len(delays_ns) // 2]
        takes_ns = self.uplinks.wait_ns(source, now_ns) + sending_ns
        return takes_ns > BRIEF_SHARE * median_delay_ns

    def waited_ns(self, stream: Stream) -> int:
        """Return for how long `stream` has had data at the uplink so far."""
        departure = self._current.get(stream)
        if departure is None or not departure.piece_bytes:
            return stream.uplink_ns
        return stream.uplink_ns + self._clock.now_ns - departure.piece_begin_ns

    def start(self, departure: Departure) -> None:
        stream = departure.stream
        stream.is_departing = True
        self._current[stream] = departure
        # Only a flight is interrupted by a change of path.
        path_ends_ns = math.inf if departure.flight is None else stream.connection.path.until_ns
        self._check_at(stream, path_ends_ns)
        self._begin_piece(departure, self._clock.now_ns)

    def cancel(self, stream: Stream) -> None:
        """Free the share of a connection that sends no more."""
        departure = self._current.pop(stream)
        stream.is_departing = False
        if departure.piece_bytes:
            ns_per_byte = departure.message.uplink_ns_per_byte
            departure.piece_bytes -= self.uplinks.withdraw(stream.source, departure, ns_per_byte)
            self._count_piece(departure, self._clock.now_ns)

    def settle(self) -> None:
        """Let the meter count what has left of the pieces that are not finished."""
        unsent_ns = self.uplinks.unsent_ns()
        for departure in self._current.values():
            if unsent_ns.get(departure, 0) > 0:
                unsent_bytes = round(unsent_ns[departure] / departure.message.uplink_ns_per_byte)
                self._meter_up_to(departure, departure.sent_bytes + departure.piece_bytes - unsent_bytes)

    def _begin_piece(self, departure: Departure, now_ns: int) -> None:
        """Give the next piece of `departure` a share of the uplink, as soon as its connection releases the data."""
        stream, flight = departure.stream, departure.flight
        # Pacing or acknowledgements may release the data later than the uplink could send it.
        if flight is None:
            ready_ns = stream.connection.sent_ns
        else:
            flight_ns = flight.end_ns - flight.start_ns
            ready_ns = flight.start_ns + flight_ns * departure.sent_bytes / departure.size_bytes
        if ready_ns > now_ns:
            self._clock.at(whole_ns(ready_ns), self._go_on, departure)
            return
        size_bytes = departure.size_bytes - departure.sent_bytes
        if size_bytes > departure.most_piece_bytes:
            size_bytes = departure.most_piece_bytes
        departure.piece_bytes = size_bytes
        departure.piece_begin_ns = now_ns
        ns_per_byte = departure.message.uplink_ns_per_byte
        self.uplinks.serve(stream.source, size_bytes, ns_per_byte, self._end_piece, departure)
        # In a FIFO queue this piece would be the last, and begin here.
        departure.metered_until_ns = self.uplinks.idle_from_ns(stream.source) - size_bytes * ns_per_byte
        if departure.on_piece is not None:
            departure.on_piece(departure, now_ns)

    def _end_piece(self, departure: Departure, now_ns: int) -> None:
        route_free_ns = departure.piece_begin_ns + departure.piece_bytes * departure.message.path.ns_per_byte
        self._count_piece(departure, now_ns)
        if route_free_ns > now_ns + 1:  # a connection that is behind its plan cannot catch up faster than its route
            self._clock.at(whole_ns(route_free_ns), self._go_on, departure)
        else:
            self._go_on(departure, now_ns)

    def _go_on(self, departure: Departure, now_ns: int) -> None:
        """Begin the next piece of `departure`, or end it if all its data has left."""
        stream = departure.stream
        if self._current.get(stream) is not departure:  # it was cancelled meanwhile
            return
        if departure.sent_bytes < departure.size_bytes:
            self._begin_piece(departure, now_ns)
            return
        del self._current[stream]
        stream.is_departing = False
        self._end(departure, now_ns)

    def _count_piece(self, departure: Departure, now_ns: int) -> None:
        departure.sent_bytes += departure.piece_bytes
        departure.piece_bytes = 0
        departure.stream.uplink_ns += now_ns - departure.piece_begin_ns
        self._meter_up_to(departure, departure.sent_bytes)

    def _meter_up_to(self, departure: Departure, sent_bytes: int) -> None:
        if self._meter is None or departure.on_piece is not None:  # the links count bursts
            return
        size_bytes = sent_bytes - departure.metered_bytes
        ns_per_byte = departure.message.uplink_ns_per_byte
        departure.metered_bytes = sent_bytes
        departure.metered_until_ns += size_bytes * ns_per_byte
        self._meter.send_steadily(departure.stream.source, size_bytes, ns_per_byte, departure.metered_until_ns)
        self._meter.came[departure.stream.target] += size_bytes

    def _end(self, departure: Departure, now_ns: int) -> None:
        """Tell the connection and the message that the data has left."""
        stream, message, flight = departure.stream, departure.message, departure.flight
        connection = stream.connection
        connection.postpone(flight, now_ns)  # this moves the flight's times, so it comes before they are read
        if flight is None:
            end_ns = float(now_ns)
            repaired_ns = 0.0
            path = message.path
        else:
            end_ns = flight.end_ns
            repaired_ns = flight.repaired_ns
            path = connection.path
            is_light = departure.on_piece is None
            message.is_held_by_uplink = is_light and now_ns >= flight.first_ack_ns
        # Every flight comes through here, and comparisons are several times faster than `max`.
        if end_ns > stream.left_ns:
            stream.left_ns = end_ns
        left_ns = repaired_ns if repaired_ns > stream.left_ns else stream.left_ns
        if left_ns > message.left_ns:
            message.left_ns = left_ns
        links_ns = 0.0 if message.links_ns is None else message.links_ns
        due_ns = left_ns + path.delay_ns + links_ns
        if due_ns > message.due_ns:
            message.due_ns = due_ns
        self._resume(stream, now_ns)

    # Crashes and changes of path

    def _check_at(self, stream: Stream, path_ends_ns: float) -> None:
        """Make sure that `_check_all` runs at `path_ends_ns`, or at an earlier crash of either end of `stream`."""
        at_ns = path_ends_ns if path_ends_ns < stream.reset_ns else stream.reset_ns
        if at_ns not in self._checks_ns:
            self._checks_ns.add(at_ns)
            self._clock.at(max(whole_ns(at_ns), self._clock.now_ns), self._check_all, at_ns)

    def _check_all(self, planned_ns: float, now_ns: int) -> None:
        """End the departures that a crash or a change of path hits. Behind a narrow uplink, a flight lasts seconds."""
        self._checks_ns.remove(planned_ns)
        for stream, departure in list(self._current.items()):
            if now_ns >= stream.reset_ns:
                self.cancel(stream)
                self._resume(stream, now_ns)
            elif departure.flight is not None:
                self._interrupt_if_changed(departure, departure.flight, now_ns)

    def _interrupt_if_changed(self, departure: Departure, flight: Flight, now_ns: int) -> None:
        """Cut `flight` short if its path now loses more or has another round trip. The connection plans the rest."""
        connection = departure.stream.connection
        path = connection.path.at(now_ns)
        is_as_long = math.isclose(path.round_trip_ns, connection.path.round_trip_ns, rel_tol=IGNORED_DELAY_CHANGE)
        if path.loss <= connection.path.loss and is_as_long:
            self._check_at(departure.stream, path.until_ns)
            return
        self.cancel(departure.stream)
        connection.cut_short(flight, departure.size_bytes - departure.sent_bytes, now_ns)
        self._end(departure, now_ns)
