"""Estimates the offset of another machine's clock from timed requests (Cristian, "Probabilistic clock
synchronization", 1989)."""

from collections.abc import Sequence
from typing import NamedTuple


class Probe(NamedTuple):
    """One request for a remote clock's time. The times of sending and receiving are by the local clock."""

    sent_ns: int
    remote_ns: int
    received_ns: int


class ClockOffset(NamedTuple):
    """How far a remote clock is ahead of the local one. The true value is within `offset_ns` ± `uncertainty_ns`."""

    offset_ns: int
    uncertainty_ns: int

    def agrees_with(self, other: ClockOffset) -> bool:
        """Return True if one true offset could explain both this measurement and `other`."""
        return abs(self.offset_ns - other.offset_ns) <= self.uncertainty_ns + other.uncertainty_ns


def estimate_offset(probes: Sequence[Probe]) -> ClockOffset:
    """Estimate how far a remote clock is ahead of the local one, from timed requests for its time (`probes`).

    Requests and replies need not take equally long.
    """
    # The remote clock was read between sending and receiving, so each probe bounds the offset from both sides. The
    # bounds cross only if a clock was adjusted meanwhile; then the widest bounds are the only safe ones.
    lower = [probe.remote_ns - probe.received_ns for probe in probes]
    upper = [probe.remote_ns - probe.sent_ns for probe in probes]
    low, high = max(lower), min(upper)
    if low > high:
        low, high = min(*lower, *upper), max(*lower, *upper)
    return ClockOffset((low + high) // 2, (high - low + 1) // 2)
