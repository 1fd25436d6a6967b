"""Simulates the messages that a warm connection has carried before the run, from which it gets its state."""

from __future__ import annotations

import math
from dataclasses import replace
from typing import TYPE_CHECKING

from quorbit.network.transport.congestion import LONG_AGO_NS, peak_window

if TYPE_CHECKING:
    from quorbit.network.transport.connection import Connection, Path

FEWEST_REHEARSALS, MOST_REHEARSALS = 3, 60
"""Limits on the number of earlier messages that are simulated."""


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
            losses = 25
            path = replace(path, loss=max(path.loss, losses / (MOST_REHEARSALS * segments)))
        else:
            # A loss at the peak of the sawtooth saves most losses. Small messages do not open the window that far.
            losses = 3
            most = control.peak_window_with_pauses(segments) if pauses else math.inf
            control.window = min(peak_window(path.loss), 2 * segments, most)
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
