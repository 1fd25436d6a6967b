"""A queue that delays the signature check of each received frame until shortly before its message is due.

A broadcast reaches all nodes at the same moment, and the nodes share a machine. If all checked the signature at once,
the node that needs the message first might get the CPU last. The due times differ between nodes, so waiting for them
spreads the work.
"""

from collections import deque
from collections.abc import Callable
from typing import NamedTuple

from quorbit.network.mqtt.realtime import RealTimeClock
from quorbit.node.process.frame_types import Frame, MessageFrame, parse_frame

VERIFY_AHEAD_NS = 12_000_000
"""Wall time between the verification of a message and its due time: enough for a certificate of 100 signatures."""
MAX_WAITING = 256
"""Limit on the number of waiting frames. They are not authenticated yet, so any client of the broker could
send them."""
MAX_WAITING_BYTES = 16 << 20
"""Limit on the total size of the waiting frames."""
MAX_WAIT_NS = 1_000_000_000
"""The longest wall time for which a frame waits. The limit is needed because its stated due time may be forged."""


class ReceivedFrame(NamedTuple):
    """A signed message (frame) that has arrived over MQTT, and whose signature has not been verified yet."""

    topic: str
    payload: bytes
    frame: Frame


class Inbox:
    """A queue that holds each received signed message (frame) until shortly before its delivery time.

    This postpones the work of verifying its signature. The callback `due_ns` gives a frame's delivery time, and the
    callback `accept` receives the released frames in order of arrival.
    """

    # If possible, `accept` gets each frame at least `VERIFY_AHEAD_NS` before its delivery time.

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
        """Parse and queue `payload`. Raises `Refused` if it is malformed or has no delivery time for this node."""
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
        """Pass the waiting frames to `accept`, oldest first: all, or up to the number `last`, counted from 1."""
        waiting = self._waiting
        while waiting and (last is None or waiting[0][0] <= last):
            _, received = waiting.popleft()
            self._waiting_bytes -= len(received.payload)
            self._accept(received)

    def _on_time(self, last: int, _: int) -> None:
        self.release(last)
