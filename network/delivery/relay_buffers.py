"""Relay buffers: what waits at the places of a network, how much there is room for, and how long it stayed."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple


class Stay(NamedTuple):
    """A message's stay at a place."""

    begin_ns: int
    end_ns: int
    size_bytes: int


@dataclass(frozen=True)
class Waiting:
    """The messages that have waited at one place."""

    messages: int
    total_ns: int
    longest_ns: int
    most_bytes: int
    """The most that it has kept at once."""


class RelayBuffer:
    """The room of one place. Who is sent first has its room first, also where it comes later."""

    def __init__(self, room_bytes: float) -> None:
        self._room_bytes = room_bytes
        self._stays: list[Stay] = []
        self._open: list[Stay] = []
        """Those that may not be over yet; kept only where room is limited."""

    def keeps(self, stay: Stay, now_ns: int) -> bool:
        """Keep a message, if there is room for it all the time; nothing that is asked for later begins before
        `now_ns`."""
        if self._room_bytes < float("inf"):
            self._open = [each for each in self._open if each.end_ns > now_ns]
            beside = [each for each in self._open if each.begin_ns < stay.end_ns and each.end_ns > stay.begin_ns]
            if most_bytes(beside) + stay.size_bytes > self._room_bytes:
                return False
            self._open.append(stay)
        self._stays.append(stay)
        return True

    def waiting(self) -> Waiting:
        """The account of all that has waited here."""
        waits_ns = [stay.end_ns - stay.begin_ns for stay in self._stays]
        return Waiting(len(waits_ns), sum(waits_ns), max(waits_ns, default=0), most_bytes(self._stays))


def most_bytes(stays: Iterable[Stay]) -> int:
    """The most that lies at a place at once; what leaves makes room for what comes at the same time."""
    turns = [turn for begin, end, size in stays for turn in ((begin, 1, size), (end, 0, -size))]
    most = level = 0
    for *_, change in sorted(turns):
        level += change
        most = max(most, level)
    return most
