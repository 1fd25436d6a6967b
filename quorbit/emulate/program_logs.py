"""Read the logs of emulated programs: their readiness, their events and their last line."""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from quorbit.emulate.isolation import IsolationError
from quorbit.emulate.log_events import LoggedEvent, LogPattern, RunStart, needs_clock, read_log_events
from quorbit.emulate.log_text import last_line, without_colours
from quorbit.emulate.timestamp_output import LogClock, LogGrowth
from quorbit.run_warnings import Kind, RunWarning, of_kind
from quorbit.scenario import Program

_READ_AGAIN_BYTES: Final = 4_096
"""Overlap between consecutive reads of a log, in case the `ready` text was only partly written."""


class ProgramLogs:
    """The log files of an emulation: one for each program on each emulated host, all in one folder."""

    def __init__(
        self, folder: Path, programs: Sequence[Program], watch: Callable[[int, Callable[[], object]], object]
    ) -> None:
        """Manage the logs that `programs` write in `folder`.

        `watch` is a function that registers a file descriptor and a callback with the event loop.
        """
        self.folder = folder
        self._programs = {program.title: program for program in programs}
        self._read: dict[Path, int] = {}
        self._ready: set[Path] = set()
        self._growth: dict[Path, LogGrowth] = {}
        self._watch = watch
        self._clock: LogClock | None = None

    def file(self, member: int, name: str) -> Path:
        """Return the path of the log that the program `name` writes on the emulated host `member`."""
        return self.folder / f"{member}-{name}.log"

    def follow(self, member: int, name: str) -> None:
        """Start recording the time at which the program `name` prints each log line on the host `member`.

        Does nothing if no event pattern of the program needs those times. Raises `IsolationError` if inotify is
        unavailable.
        """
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
        if self._clock is not None:
            self._clock.close()

    def is_ready(self, member: int, program: Program) -> bool:
        """Return True if `program` has printed its `ready` text on the host `member`, or defines no such text."""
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
        """Return the last non-empty line that the program `name` printed on the emulated host `member`."""
        return last_line(self.file(member, name))

    def events(self, ran: Sequence[tuple[int, str]], began: RunStart) -> tuple[list[LoggedEvent], list[RunWarning]]:
        """Search the programs' logs for events. Return the events, and warnings about the search patterns.

        `ran` lists the logs to read, as (host number, program name). `began` is the start time of the run.
        """
        told: list[tuple[LogPattern, LoggedEvent]] = []
        doubts: list[RunWarning] = []
        for name, program in self._programs.items():
            patterns = [LogPattern(event, began) for event in program.event]
            files = [(member, self.file(member, name)) for member, title in ran if title == name and patterns]
            for member, file in files:
                if file.exists():
                    told += read_log_events(file, member, patterns, self._growth.get(file))
            sentences = [f"{name}: {warning}" for pattern in patterns if files for warning in pattern.warnings()]
            doubts += of_kind(Kind.NOT_MEASURED, name, sentences)
        # What a pattern found before it was stopped covers only some members and times.
        return [event for pattern, event in told if not pattern.stopped_at], doubts
