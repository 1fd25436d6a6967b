"""Store-and-forward buffers: their capacity, and how long messages wait in them."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple


class Stay(NamedTuple):
    """The time interval for which a message occupies a node's buffer, and the message's size."""

    begin_ns: int
    end_ns: int
    size_bytes: int


@dataclass(frozen=True)
class Waiting:
    """Statistics of the messages that have waited in one node's buffer."""

    messages: int
    total_ns: int
    longest_ns: int
    most_bytes: int
    """Peak occupancy of the buffer in bytes."""


class RelayBuffer:
    """The buffer in which one node stores messages until a link is available.

    Space is reserved in the order in which messages were first sent, not in the order in which they reach the node.
    """

    def __init__(self, room_bytes: float) -> None:
        self._room_bytes = room_bytes
        self._stays: list[Stay] = []
        self._open: list[Stay] = []
        """Reservations that may not have ended yet; tracked only if the capacity is limited."""

    def try_reserve(self, stay: Stay, now_ns: int) -> bool:
        """Reserve buffer space for one message, and return False if there is not enough."""
        # Reservations that have ended by `now_ns` are forgotten, so later calls must not reserve space before that
        # time.
        if self._room_bytes < float("inf"):
            self._open = [each for each in self._open if each.end_ns > now_ns]
            beside = [each for each in self._open if each.begin_ns < stay.end_ns and each.end_ns > stay.begin_ns]
            if peak_bytes(beside) + stay.size_bytes > self._room_bytes:
                return False
            self._open.append(stay)
        self._stays.append(stay)
        return True

    def waiting(self) -> Waiting:
        """Return the statistics of all messages that have waited in this buffer."""
        waits_ns = [stay.end_ns - stay.begin_ns for stay in self._stays]
        return Waiting(len(waits_ns), sum(waits_ns), max(waits_ns, default=0), peak_bytes(self._stays))


def peak_bytes(stays: Iterable[Stay]) -> int:
    """Return the most bytes that a buffer holds at once. At equal times, departures count before arrivals."""
    turns = [turn for begin, end, size in stays for turn in ((begin, 1, size), (end, 0, -size))]
    most = level = 0
    for *_, change in sorted(turns):
        level += change
        most = max(most, level)
    return most
