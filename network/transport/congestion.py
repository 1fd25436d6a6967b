"""Congestion control: how the window of a connection follows acknowledgements, losses and idle times.

Windows are counted in segments, and change once for each flight instead of once for each packet.
"""

from __future__ import annotations

import math
from typing import ClassVar, Final

from quorbit.network.transport.rules import Control, TransportRules

LONG_AGO_NS: Final = -1e18
"""The time of something that has not happened yet."""


class Flight:
    """Segments of one message that leave together, because the window has room for them."""

    __slots__ = (
        "acked_before",
        "end_ns",
        "first_ack_ns",
        "first_lost",
        "last_ack_ns",
        "repaired_ns",
        "segments",
        "size_bytes",
        "start_ns",
    )

    def __init__(
        self, start_ns: float, end_ns: float, segments: int, size_bytes: int, round_trip_ns: float, acked_before: int
    ) -> None:
        self.start_ns = start_ns
        self.end_ns = end_ns
        """Time at which the last byte leaves for the first time."""
        self.repaired_ns = end_ns
        """Time at which the last retransmission leaves; `end_ns` if nothing is lost."""
        self.segments = segments
        self.size_bytes = size_bytes
        self.first_ack_ns = start_ns + round_trip_ns
        self.last_ack_ns = end_ns + round_trip_ns
        self.first_lost = 0
        """Position of the first lost segment, from 1; 0 if none is lost."""
        self.acked_before = acked_before
        """Number of segments that the connection had had acknowledged when the flight left."""


class Reno:
    """Slow start, one more segment for each round trip, and half the window after a loss (RFC 5681, 3.1)."""

    __slots__ = ("_limited_until_ns", "_peak", "_peak_until_ns", "_reduced_ns", "acked", "rules", "threshold", "window")

    beta: ClassVar[float] = 0.5
    """Share of the window that is left after a loss."""

    def __init__(self, rules: TransportRules) -> None:
        self.rules = rules
        self.window = float(rules.initial_window)
        self.threshold = math.inf
        self.acked = 0
        self._peak = 0
        """Most segments in flight during the last round trip."""
        self._peak_until_ns = self._limited_until_ns = self._reduced_ns = LONG_AGO_NS

    def pacing_ns(self, segments: int, round_trip_ns: float, used: bool) -> float:
        """Return the time over which pacing spreads a flight. `used` is false for a connection's first flight."""
        if not self.rules.quic:
            return 0.0
        # Bursts of an initial window, then 1.25 windows for each round trip (RFC 9002, 7.7).
        return max(segments - self.rules.initial_window, 0) * round_trip_ns / (1.25 * self.window)

    def on_sent(self, flight: Flight, in_flight: int) -> None:
        """Note a flight that leaves; `in_flight` includes its segments."""
        if in_flight > self._peak or flight.start_ns > self._peak_until_ns:
            self._peak, self._peak_until_ns = in_flight, flight.last_ack_ns

    def on_window_full(self, until_ns: float) -> None:
        """Note that data waits for the window, which may therefore grow until a time."""
        self._limited_until_ns = until_ns

    def on_ack(self, flight: Flight, round_trip_ns: float) -> None:
        """Grow the window for an acknowledged flight, or reduce it if the flight lost a segment."""
        self.acked += flight.segments
        if flight.start_ns < self._reduced_ns:  # one reduction answers all losses of a round trip
            return
        if flight.first_lost:
            self._slow_start(flight.first_lost - 1)
            self._reduce(flight.first_ack_ns)
        elif self.window < self.threshold:
            self._slow_start(flight.segments)
        elif flight.first_ack_ns <= self._limited_until_ns:
            self._avoid_congestion(flight, round_trip_ns)

    def on_loss(self, sent_ns: float, now_ns: float) -> None:
        """Reduce the window for a loss that was not known when its flight was acknowledged."""
        if sent_ns >= self._reduced_ns:
            self._reduce(now_ns)

    def on_timeout(self, now_ns: float) -> None:
        """Start again from the least window (RFC 5681, 3.1; RFC 9002, 7.6.2)."""
        self._reduce(now_ns)
        self.window = 2.0 if self.rules.quic else 1.0

    def on_idle(self, idle_ns: float, timeouts: float) -> None:
        """Halve the window for each timeout of silence, down to the initial one (Linux, tcp_cwnd_restart)."""
        if timeouts and self.rules.restarts:
            self.threshold = max(self.threshold, 0.75 * self.window)
            self.window = max(self.window / 2 ** min(timeouts, 60), min(self.window, self.rules.initial_window))

    def _slow_start(self, segments: int) -> None:
        # Linux stops at twice what was in flight (tcp_is_cwnd_limited).
        self.window = max(self.window, min(self.window + segments, 2 * self._peak, self.threshold))

    def _avoid_congestion(self, flight: Flight, round_trip_ns: float) -> None:
        self.window += flight.segments / self.window

    def _reduce(self, now_ns: float) -> None:
        self._reduced_ns = now_ns
        self.window = self.threshold = max(2.0, self.window * self.beta)


class Cubic(Reno):
    """After a loss the window returns to its former size along a cubic curve (RFC 9438, 4)."""

    __slots__ = ("_plateau", "_plateau_ns", "_reno_window")

    beta = 0.7
    _C: ClassVar[float] = 0.4
    """Segments for each cubed second."""

    def __init__(self, rules: TransportRules) -> None:
        super().__init__(rules)
        self._plateau = self._plateau_ns = self._reno_window = 0.0

    def on_idle(self, idle_ns: float, timeouts: float) -> None:
        """See `Reno.on_idle`. The curve does not advance while the connection is idle."""
        if self._plateau:
            self._plateau_ns += idle_ns
        super().on_idle(idle_ns, timeouts)

    def _avoid_congestion(self, flight: Flight, round_trip_ns: float) -> None:
        share = flight.segments / self.window
        self._reno_window += 3 * (1 - self.beta) / (1 + self.beta) * share
        target = self._C * ((flight.first_ack_ns + round_trip_ns - self._plateau_ns) / 1e9) ** 3 + self._plateau
        self.window = max(self.window + min(max(target - self.window, 0), self.window / 2) * share, self._reno_window)

    def _reduce(self, now_ns: float) -> None:
        # Fast convergence: a loss below the last plateau lowers the next one further.
        self._plateau = self.window * (1 + self.beta) / 2 if self.window < self._plateau else self.window
        super()._reduce(now_ns)
        self._reno_window = self.window
        self._plateau_ns = now_ns + (max(self._plateau - self.window, 0) / self._C) ** (1 / 3) * 1e9


class Bbr(Reno):
    """BBR version 1 in its start-up, which a sender that keeps running out of data never leaves. It ignores losses."""

    __slots__ = ("_rate",)

    _GAIN: ClassVar[float] = 2 / math.log(2)

    def __init__(self, rules: TransportRules) -> None:
        super().__init__(rules)
        self._rate = 0.0
        """Best delivery rate so far, in segments per ns."""

    def pacing_ns(self, segments: int, round_trip_ns: float, used: bool) -> float:
        """See `Reno.pacing_ns`. The first two segments of a flight leave at once."""
        rate = self._GAIN * max(self._rate, self.rules.initial_window / round_trip_ns)
        return max(segments - 2, 0) / rate if used else 0.0

    def on_ack(self, flight: Flight, round_trip_ns: float) -> None:
        """Measure the delivery rate, and grow the window towards what that rate needs."""
        self.acked += flight.segments
        self._rate = max(self._rate, (self.acked - flight.acked_before) / (flight.last_ack_ns - flight.start_ns))
        needed = self._GAIN * self._rate * round_trip_ns + 6
        self.window = min(self.window + flight.segments, max(self.window, needed))

    def _reduce(self, now_ns: float) -> None:
        return


CONTROLS: Final[dict[Control, type[Reno]]] = {"cubic": Cubic, "bbr": Bbr, "reno": Reno}
