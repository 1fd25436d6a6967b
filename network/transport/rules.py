"""The settings that all connections of a run share: `[network.transport]` in plain numbers."""

from __future__ import annotations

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
    """net.ipv4.tcp_slow_start_after_idle. It has no effect under BBR or QUIC."""
    initial_window: int = 10
    """In segments (RFC 6928)."""
    buffer_bytes: float = 4_194_304
    """Limit on the bytes in flight: the last value of net.ipv4.tcp_wmem."""
    nagle: bool = False
    handshake_trips: int = 1
    lanes: Literal["one", "by_type"] = "one"

    @cached_property
    def quic(self) -> bool:
        """True for QUIC, which has a stream for each message, so that a loss delays no other message."""
        return self.kind == "quic"

    @cached_property
    def segment_bytes(self) -> int:
        """Payload of a packet: of 1,500 bytes with TCP timestamps, or of a QUIC datagram of 1,200 bytes."""
        return 1160 if self.quic else 1448

    @cached_property
    def buffer_segments(self) -> float:
        """Limit on the segments in flight."""
        return max(1.0, self.buffer_bytes / self.segment_bytes)

    @cached_property
    def timeout_margin_ns(self) -> float:
        """Time that the retransmission timeout exceeds the round trip: QUIC's max_ack_delay, or Linux's TCP_RTO_MIN
        and the tick to which it rounds up."""
        return 25e6 if self.quic else 200e6 + TICK_NS

    @cached_property
    def restarts(self) -> bool:
        """True if the window of an idle connection shrinks."""
        return self.restart_after_idle and not self.quic and self.control != "bbr"

    @cached_property
    def holds_small_segments(self) -> bool:
        """True if Nagle's algorithm is in force."""
        return self.nagle and not self.quic
