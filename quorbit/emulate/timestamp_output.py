"""Timestamp log lines by watching the log files grow with inotify."""

import ctypes
import os
import time
from array import array
from bisect import bisect_left
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

_IN_MODIFY: Final = 0x2
_HEADER_BYTES: Final = 16
"""Size of an `inotify_event` without a file name."""
_MOST_BYTES: Final = 65_536


@dataclass(frozen=True)
class LogGrowth:
    """The size history of one log file: each observed size, and its time from `time.monotonic_ns`."""

    log: Path
    sizes: array[int] = field(default_factory=lambda: array("q"))
    at_ns: array[int] = field(default_factory=lambda: array("q"))

    def note(self) -> None:
        """Record the log's current size and the time, if the log has grown."""
        size = self.log.stat().st_size
        if not self.sizes or size > self.sizes[-1]:
            self.sizes.append(size)
            self.at_ns.append(time.monotonic_ns())

    def reached_ns(self, size: int) -> int | None:
        """Return when the log was first seen with at least `size` bytes, or None if it never was."""
        place = bisect_left(self.sizes, size)
        return self.at_ns[place] if place < len(self.sizes) else None


class LogClock:
    """Watches log files with inotify, and records when they grow."""

    def __init__(self) -> None:
        """Create an inotify instance. Raises OSError if the system's limit is reached."""
        self._libc = ctypes.CDLL(None, use_errno=True)
        self.file = self._checked(self._libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC))
        """The inotify file descriptor. Call `look` when it is readable."""
        self._growth: dict[int, LogGrowth] = {}

    def follow(self, log: Path) -> LogGrowth:
        """Start watching `log`, creating it if necessary, and return its size history."""
        log.touch()
        watch = self._checked(self._libc.inotify_add_watch(self.file, os.fsencode(log), _IN_MODIFY))
        return self._growth.setdefault(watch, LogGrowth(log))

    def look(self) -> None:
        """Record the current size and the time for each watched log that has grown."""
        try:
            told = os.read(self.file, _MOST_BYTES)
        except BlockingIOError:
            return
        grown = {int.from_bytes(told[at : at + 4], "little") for at in range(0, len(told), _HEADER_BYTES)}
        for watch in grown & self._growth.keys():
            self._growth[watch].note()

    def close(self) -> None:
        os.close(self.file)

    def _checked(self, returned: int) -> int:
        if returned < 0:
            number = ctypes.get_errno()
            raise OSError(number, os.strerror(number))
        return returned
