"""Tells a run that counts blocks whether its chain is still leaving TCP's slow start.

Each block that finds its windows open shortens the pauses, so that more windows stay open for the next leaders. A chain
may need several rotations for that, or never get there.
"""

from __future__ import annotations

from math import sqrt
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from quorbit.network.transport.connections import TransportCounters

_DECLINE: Final = 0.2
"""Windows are still opening if the number of messages in slow start falls by more than this share."""
_NOISE: Final = 2.0
"""It must also fall by more than this many standard deviations of a Poisson count."""


class WindowOpening:
    """Reads the number of messages that have met a shrunk window after each final block."""

    def __init__(self, counters: TransportCounters) -> None:
        self._counters = counters
        self._readings: list[int] = []

    def record(self) -> None:
        self._readings.append(self._counters.restarted_messages)

    def is_over(self, counted: int, rotation: int) -> bool:
        """Return True unless the last `counted` blocks ended with clearly less slow start than they began with.

        Whole rotations are compared if the count has two, since leaders differ in their pauses.
        """
        readings, span = self._readings[-counted - 1 :], min(rotation, counted // 2)
        at_first, at_last = readings[span] - readings[0], readings[-1] - readings[-1 - span]
        return at_first - at_last <= max(_DECLINE * at_first, _NOISE * sqrt(at_first))
