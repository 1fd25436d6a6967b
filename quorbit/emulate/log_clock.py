"""The time at which each line of a log was printed: the kernel tells whenever a file has grown."""

from __future__ import annotations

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
"""Size of what the kernel tells of a change, where it names no file (`inotify_event`)."""
_MOST_BYTES: Final = 65_536


@dataclass(frozen=True)
class LogGrowth:
    """The sizes that a log has had, and when it was seen to have them, on the clock of `time.monotonic_ns`."""

    log: Path
    sizes: array[int] = field(default_factory=lambda: array("q"))
    at_ns: array[int] = field(default_factory=lambda: array("q"))

    def note(self) -> None:
        """Note the size that it has now."""
        size = self.log.stat().st_size
        if not self.sizes or size > self.sizes[-1]:
            self.sizes.append(size)
            self.at_ns.append(time.monotonic_ns())

    def reached_ns(self, size: int) -> int | None:
        """When it had grown so large; None if nobody saw it."""
        place = bisect_left(self.sizes, size)
        return self.at_ns[place] if place < len(self.sizes) else None


class LogClock:
    """Follows logs while they grow."""

    def __init__(self) -> None:
        """Raises OSError where the system follows no more files."""
        self._libc = ctypes.CDLL(None, use_errno=True)
        self.file = self._checked(self._libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC))
        """Can be read when a log has grown: see `look`."""
        self._growth: dict[int, LogGrowth] = {}

    def follow(self, log: Path) -> LogGrowth:
        """Follow a log from now on, which is made if it is not there yet."""
        log.touch()
        watch = self._checked(self._libc.inotify_add_watch(self.file, os.fsencode(log), _IN_MODIFY))
        return self._growth.setdefault(watch, LogGrowth(log))

    def look(self) -> None:
        """Note the sizes of the logs that have grown."""
        try:
            told = os.read(self.file, _MOST_BYTES)
        except BlockingIOError:
            return
        grown = {int.from_bytes(told[at : at + 4], "little") for at in range(0, len(told), _HEADER_BYTES)}
        for watch in grown & self._growth.keys():
            self._growth[watch].note()

    def close(self) -> None:
        """Follow nothing any longer."""
        os.close(self.file)

    def _checked(self, returned: int) -> int:
        if returned < 0:
            number = ctypes.get_errno()
            raise OSError(number, os.strerror(number))
        return returned
