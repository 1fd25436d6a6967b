"""Simulates the messages that a warm connection has carried before the run, from which it gets its state.

A warm connection has carried about `EARLIER_MESSAGES` of the traffic that it now carries. Its age matters under rare
loss: slow start leaves twice the window that is needed, so the first two losses cost almost nothing.
"""

from __future__ import annotations

import math
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from quorbit.network.transport.congestion import LONG_AGO_NS, peak_window
from quorbit.network.transport.rules import TransportRules

if TYPE_CHECKING:
    from quorbit.network.transport.connection import Connection, Path

EARLIER_MESSAGES: Final = 1000
"""The age of a warm connection, in messages. It decides how many rare losses the connection has met."""
FEWEST_REHEARSALS, MOST_REHEARSALS = 3, 60
"""Limits on the number of earlier messages that are simulated."""
BUSY_LOSSES: Final = 10
"""The losses that one message meets if it stands for a busy connection. Its start then hardly matters."""


def earlier_loss(rules: TransportRules, size_bytes: int, path: Path) -> float:
    """Return the loss that has shaped a warm connection; 0 if its earlier messages would meet less than one."""
    loss = min(path.loss, path.earlier_loss)
    return loss if loss * EARLIER_MESSAGES * size_bytes >= rules.segment_bytes else 0.0


def least_window(rules: TransportRules, loss: float) -> int:
    """Return the window that needs no rehearsal: the initial one, unless frequent losses keep it below that."""
    return min(rules.initial_window, math.ceil(peak_window(loss) / 2)) if loss else rules.initial_window


def busy_bytes(rules: TransportRules, loss: float) -> int:
    """Return the size of a message that opens the window as far as messages do that overlap."""
    return int(min(BUSY_LOSSES * rules.segment_bytes / loss, rules.buffer_bytes))


def rehearse(earlier: Connection, size_bytes: int, path: Path, *, pauses: bool) -> bool:
    """Let the new connection `earlier` settle under messages of this size, long ago. Return False if it gives up.

    With `pauses`, its window has shrunk to the initial one before each message.
    """
    rules, at_ns = earlier.rules, LONG_AGO_NS / 1e3
    control, count = earlier.control, FEWEST_REHEARSALS
    if path.loss:
        segments = size_bytes / rules.segment_bytes
        if control.measures_rate:
            # BBR counts losses, and not the messages between them. So rare ones can be moved closer together.
            losses = min(25, path.loss * EARLIER_MESSAGES * segments)
            path = replace(path, loss=max(path.loss, losses / (MOST_REHEARSALS * segments)))
        else:
            # A loss at the peak of the sawtooth saves most losses. Small messages do not open the window that far.
            losses = 3
            peak = control.usual_peak(path.loss, path.round_trip_ns, segments if pauses else math.inf)
            control.window = min(peak, 2 * segments)
            control.on_loss(at_ns, at_ns)
        count = min(max(math.ceil(losses * rules.segment_bytes / (path.loss * size_bytes)), count), MOST_REHEARSALS)
    for _ in range(count):
        at_ns = earlier.send(at_ns, size_bytes, path) + path.round_trip_ns
        if at_ns == math.inf:
            return False
        if pauses:
            earlier.idle_timeouts = math.inf
    earlier.acknowledge_all()
    return True
