"""The TCP or QUIC settings that all connections of a run share, from the scenario's `[network.transport]` table."""

import math
from copy import replace
from dataclasses import dataclass
from functools import cached_property
from typing import Final, Literal

Control = Literal["cubic", "bbr", "reno"]
TICK_NS: Final = 4e6
"""The resolution of Linux's timers with its default of HZ = 250."""


@dataclass(frozen=True)
class TransportRules:
    """The settings of a connection. The defaults are those of Linux, with TCP_NODELAY."""

    kind: Literal["tcp", "quic"] = "tcp"
    control: Control = "cubic"
    restart_after_idle: bool = True
    """True if the congestion window shrinks while the connection is idle (net.ipv4.tcp_slow_start_after_idle). The
    setting has no effect under BBR or QUIC."""
    initial_window: int = 10
    """The congestion window of a new connection, in segments (RFC 6928)."""
    buffer_bytes: float = 4_194_304
    """Limit on the bytes in flight: the last value of net.ipv4.tcp_wmem."""
    nagle: bool = False
    handshake_trips: int = 1
    lanes: Literal["one", "by_type"] = "one"
    warm: bool = False
    """True if the connection was in use long before the run began."""
    give_up_ns: float = math.inf
    """The time from a loss until the program closes a connection that has not repaired it, if the kernel has not."""

    @cached_property
    def cold(self) -> TransportRules:
        """The same settings for a connection that is opened during the run."""
        return replace(self, warm=False)

    @cached_property
    def opening_trips(self) -> int:
        """The round trips for which a connection's first message waits."""
        return 0 if self.warm else self.handshake_trips

    @cached_property
    def quic(self) -> bool:
        """True for QUIC, where each message has its own stream and a loss therefore delays no other message."""
        return self.kind == "quic"

    @cached_property
    def segment_bytes(self) -> int:
        # TCP with timestamps carries 1,448 bytes in a 1,500-byte packet. QUIC carries 1,160 in a 1,200-byte datagram.
        return 1160 if self.quic else 1448

    @cached_property
    def header_bytes(self) -> int:
        """The bytes that a packet has besides its segment."""
        # IPv4 takes 20, and TCP with timestamps 32. UDP takes 8, and QUIC the 40 that its datagram has left.
        return 68 if self.quic else 52

    @cached_property
    def packet_bytes(self) -> int:
        return self.segment_bytes + self.header_bytes

    def packets(self, size_bytes: int) -> int:
        return -(-size_bytes // self.segment_bytes)

    def wire_bytes(self, size_bytes: int) -> int:
        """Return the size of the packets that carry `size_bytes` of data."""
        return size_bytes + self.header_bytes * self.packets(size_bytes)

    def most_trips(self, size_bytes: int) -> int:
        """Return how many one-way delays a message takes without loss, if it begins with a window of one segment."""
        return 2 * ((1 + size_bytes // self.segment_bytes).bit_length() + self.opening_trips)

    @cached_property
    def initial_window_bytes(self) -> int:
        return self.initial_window * self.segment_bytes

    @cached_property
    def buffer_segments(self) -> float:
        """The largest number of unacknowledged segments that the send buffer allows."""
        return max(1.0, self.buffer_bytes / self.segment_bytes)

    @cached_property
    def timeout_margin_ns(self) -> float:
        """The time that is added to the round-trip time to get the retransmission timeout."""
        # For QUIC this is max_ack_delay. For TCP it is Linux's TCP_RTO_MIN plus one timer tick for rounding up.
        return 25e6 if self.quic else 200e6 + TICK_NS

    @cached_property
    def restarts(self) -> bool:
        """True if a connection's congestion window shrinks while the connection is idle."""
        return self.restart_after_idle and not self.quic and self.control != "bbr"

    @cached_property
    def holds_small_segments(self) -> bool:
        return self.nagle and not self.quic

    @cached_property
    def sends_at_once(self) -> bool:
        """True if data leaves as soon as the congestion window has room, without pacing or Nagle's algorithm."""
        return not self.quic and self.control != "bbr" and not self.nagle
