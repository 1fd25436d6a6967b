"""Tells a run that counts blocks whether its chain is still leaving TCP's slow start.

Each block that finds its windows open shortens the pauses, so that more windows stay open for the next leaders. A chain
may need several rotations for that, or never get there.
"""

from math import sqrt
from typing import Final

lazy from quorbit.network.transport.connections import TransportCounters

_DECLINE: Final = 0.1
"""Windows are still opening if the number of messages in slow start falls by more than this share."""
_NOISE: Final = 1.0
"""It must also fall by more than this many standard deviations of a Poisson count."""
_REMAINDER: Final = 0.02
"""A count with less than this share of the earlier slow start has left it behind."""
_MOST_COMPARED_BLOCKS: Final = 100
"""Two rotations are compared only up to this length, since a run waits for as long as they differ."""


class WindowOpening:
    """Reads the number of messages that have met a shrunk window after each final block."""

    def __init__(self, counters: TransportCounters) -> None:
        self._counters = counters
        self._readings: list[int] = []

    def record(self) -> None:
        self._readings.append(self._counters.restarted_messages)

    def is_over(self, counted: int, rotation: int) -> bool:
        """Return True if slow start has stopped declining, or the last `counted` blocks have hardly any left.

        A leader's windows are as its last turn has left them, so the decline may pause until the next rotation.
        """
        blocks = max(counted, 2 * rotation) if 2 * rotation <= _MOST_COMPARED_BLOCKS else counted
        readings = self._readings[-blocks - 1 :]
        span = min(rotation, (len(readings) - 1) // 2)
        at_first, at_last = readings[span] - readings[0], readings[-1] - readings[-1 - span]
        in_count = readings[-1] - readings[-1 - counted]
        if in_count * span <= _REMAINDER * at_first * counted:
            return True
        return at_first - at_last <= max(_DECLINE * at_first, _NOISE * sqrt(at_first))
