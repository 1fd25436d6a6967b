"""The inbox: received frames wait here until shortly before their messages are due.

A broadcast reaches all its receivers at the same moment, and they share a machine: if all verified it at once, the one
that needs it first might get it last. Their due times differ, so each verifies it a little before its own.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import NamedTuple

from quorbit.network.mqtt.realtime import RealTimeClock
from quorbit.node.process.framing import Frame, MessageFrame, parse_frame

VERIFY_AHEAD_NS = 12_000_000
"""Wall time between the verification of a message and its due time: enough for a certificate of 100 signatures."""
MAX_WAITING = 256
"""Limit on the number of waiting frames. They are not authenticated yet, so any client of the broker could
send them."""
MAX_WAITING_BYTES = 16 << 20
"""Limit on the total size of the waiting frames."""
MAX_WAIT_NS = 1_000_000_000
"""The longest wait of a frame, in wall time: the due time that it states may be a lie."""


class ReceivedFrame(NamedTuple):
    """A frame whose signature is still to be verified."""

    topic: str
    payload: bytes
    frame: Frame


class Inbox:
    """A queue that passes frames to `accept` in order of arrival, each at least `VERIFY_AHEAD_NS` before it is due.

    `due_ns(frame, body)` returns the time at which a message is due at this node.
    """

    def __init__(
        self,
        clock: RealTimeClock,
        due_ns: Callable[[Frame, MessageFrame], int],
        accept: Callable[[ReceivedFrame], None],
    ) -> None:
        self._clock = clock
        self._due_ns = due_ns
        self._accept = accept
        self._ahead_ns = clock.emulated_ns(VERIFY_AHEAD_NS)
        self._max_wait_ns = clock.emulated_ns(MAX_WAIT_NS)
        self._waiting_bytes = 0
        self._waiting: deque[tuple[int, ReceivedFrame]] = deque()
        self._count = 0

    def put(self, topic: str, payload: bytes) -> None:
        """Parse and queue a received payload. Raises `Refused` if it is malformed or has no due time for this node."""
        frame = parse_frame(payload)
        # Control frames are urgent. Releasing one also releases all earlier frames, to keep the order.
        passed_ns, release_ns = self._clock.passed_ns, 0
        if isinstance(frame.body, MessageFrame):
            release_ns = min(self._due_ns(frame, frame.body) - self._ahead_ns, passed_ns + self._max_wait_ns)
        self._count += 1
        self._waiting.append((self._count, ReceivedFrame(topic, payload, frame)))
        self._waiting_bytes += len(payload)
        full = len(self._waiting) > MAX_WAITING or self._waiting_bytes > MAX_WAITING_BYTES
        if release_ns <= passed_ns or full:
            self.release()
        else:
            self._clock.at(release_ns, self._on_time, self._count)

    def release(self, last: int | None = None) -> None:
        """Pass the waiting frames to `accept`: all of them, or those up to number `last`."""
        waiting = self._waiting
        while waiting and (last is None or waiting[0][0] <= last):
            _, received = waiting.popleft()
            self._waiting_bytes -= len(received.payload)
            self._accept(received)

    def _on_time(self, last: int, _: int) -> None:
        self.release(last)
