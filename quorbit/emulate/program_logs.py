"""The logs of an emulation's programs: whether a program is ready, what it told, and its last line."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

from quorbit.emulate.isolation import IsolationError
from quorbit.emulate.log_clock import LogClock, LogGrowth
from quorbit.emulate.log_events import Began, LogPattern, ToldEvent, needs_clock, told_in
from quorbit.emulate.log_text import last_line, without_colours

if TYPE_CHECKING:
    from quorbit.scenario import Program

_READ_AGAIN_BYTES: Final = 4_096
"""Part before the end of what was read that is read again: a text may have been half there."""


class ProgramLogs:
    """The logs in one folder, a file for each program of each member."""

    def __init__(
        self, folder: Path, programs: Sequence[Program], watch: Callable[[int, Callable[[], object]], object]
    ) -> None:
        """`watch(file, read)` calls `read` whenever there is something to read in a file."""
        self.folder = folder
        self._programs = {program.title: program for program in programs}
        self._read: dict[Path, int] = {}
        self._ready: set[Path] = set()
        self._growth: dict[Path, LogGrowth] = {}
        self._watch = watch
        self._clock: LogClock | None = None

    def file(self, member: int, name: str) -> Path:
        """The log of a program."""
        return self.folder / f"{member}-{name}.log"

    def follow(self, member: int, name: str) -> None:
        """Note from now on when a program prints, where its events need that. Raises `IsolationError` where the system
        does not tell."""
        if not any(map(needs_clock, self._programs[name].event)):
            return
        try:
            if self._clock is None:
                self._clock = LogClock()
                self._watch(self._clock.file, self._clock.look)
            self._growth[self.file(member, name)] = self._clock.follow(self.file(member, name))
        except OSError as error:
            raise IsolationError(
                f"logs cannot be followed here ({str(error.strerror).lower()}): allow it with "
                "sudo sysctl -w fs.inotify.max_user_instances=1024 fs.inotify.max_user_watches=100000"
            ) from None

    def close(self) -> None:
        """Follow nothing any longer."""
        if self._clock is not None:
            self._clock.close()

    def is_ready(self, member: int, program: Program) -> bool:
        """True if a program has printed what says that it is ready, if anything does."""
        file = self.file(member, program.title)
        if program.ready is None or file in self._ready:
            return True
        if not file.exists():
            return False
        with file.open("rb") as log:
            log.seek(max(0, self._read.get(file, 0) - _READ_AGAIN_BYTES))
            fresh = log.read()
            self._read[file] = log.tell()
        if program.ready not in without_colours(fresh.decode(errors="replace")):
            return False
        self._ready.add(file)
        return True

    def last_line(self, member: int, name: str) -> str:
        """The last line that a program printed; see `last_line`."""
        return last_line(self.file(member, name))

    def events(self, ran: Sequence[tuple[int, str]], began: Began) -> tuple[list[ToldEvent], list[str]]:
        """Read the events of the members and programs in `ran`; return them, and warnings about their patterns."""
        told: list[tuple[LogPattern, ToldEvent]] = []
        doubts: list[str] = []
        for name, program in self._programs.items():
            patterns = [LogPattern(event, began) for event in program.event]
            files = [(member, self.file(member, name)) for member, title in ran if title == name and patterns]
            for member, file in files:
                if file.exists():
                    told += told_in(file, member, patterns, self._growth.get(file))
            doubts += [f"{name}: {warning}" for pattern in patterns if files for warning in pattern.warnings()]
        # What a pattern found before it was stopped covers only some members and times.
        return [event for pattern, event in told if not pattern.stopped_at], doubts
