"""Extract events, each with a key and a timestamp, from the logs of emulated programs."""

import re
import signal
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

from quorbit.emulate.log_text import without_colours
from quorbit.emulate.log_values import read_value
from quorbit.node.signal_handlers import handling
from quorbit.scenario.formulas import Formula
from quorbit.scenario.programs import LogEvent
lazy from quorbit.emulate.timestamp_output import LogGrowth

PORTION_BYTES: Final = 1 << 17
PATTERN_LIMIT_S: Final = 2.0
"""CPU time that a pattern may take for `PORTION_BYTES` of a log; an ordinary one takes about a millisecond."""


class LoggedEvent(NamedTuple):
    """An event, such as the arrival of a block, found in the log of a program on one emulated host."""

    event: str
    key: str | float
    """The subject of the event, such as a block's height or hash."""
    member: int
    at_ns: int
    """The time of the event since the start of the run."""
    up_to: bool
    """True if the event also applies to all smaller keys."""


@dataclass(frozen=True)
class RunStart:
    """The moment at which an emulation started, on both the Unix clock and the monotonic clock."""

    start_s: int
    """The value of the placeholder `{start}`: the Unix time in seconds at which the first program started."""
    unix_s: float
    monotonic_ns: int

    @classmethod
    def now(cls, start_s: int) -> RunStart:
        return cls(start_s, time.time(), time.monotonic_ns())


class LogPattern:
    """Extracts one kind of event from log lines with the regular expression of a `[[program.event]]` table.

    It counts the matching lines that gave an event and those that could not be read.
    """

    def __init__(self, event: LogEvent, began: RunStart) -> None:
        self.event = event
        self.found = 0
        """Number of lines that gave an event."""
        self.unread = 0
        """Number of lines that matched, but gave no key or time."""
        self.trouble = ""
        """The reason why the last unreadable line gave no event, or "" if all were readable."""
        self.stopped_at = ""
        """The log and line at which the pattern ran out of time; "" if it did not."""
        self._began = began
        self._read_s = time.time()
        self._pattern = re.compile(event.pattern)
        self._key = Formula(event.key)
        self._time_s = Formula(event.time_s)
        self._groups = (self._key.names | self._time_s.names) & self._pattern.groupindex.keys()
        self._needs_clock = needs_clock(event)
        self._whole_seconds = "start" not in self._time_s.names  # a time computed from a slot is exact

    def matches(self, lines: Sequence[str], log: str, first: int) -> dict[int, re.Match[str]]:
        """Search log lines with this pattern's regular expression, and return the matches by line index.

        `log` is the file's name and `first` is the number of the first line; both are used only in warnings.
        """
        # A search that exceeds `PATTERN_LIMIT_S` of CPU time is abandoned, and all later searches find nothing.
        found: dict[int, re.Match[str]] = {}
        if self.stopped_at:
            return found
        index = 0
        try:
            with _cpu_limit(PATTERN_LIMIT_S):
                for index, line in enumerate(lines):
                    if match := self._pattern.search(line):
                        found[index] = match
        except TimeoutError:
            self.stopped_at = f"{log}:{first + index}"
        return found

    def told(self, match: re.Match[str], member: int, printed_ns: int | None) -> LoggedEvent | None:
        """Convert a regular expression `match` in a host's log into an event. `member` is the host's number.

        `printed_ns` is the monotonic time at which the line was printed. Returns None if the line gives no usable time
        or key (such as a block hash).
        """
        known: dict[str, str | float] = {"start": self._began.start_s}
        if printed_ns is not None:
            known["printed"] = self._began.unix_s + (printed_ns - self._began.monotonic_ns) / 1e9
        elif self._needs_clock:
            return None  # printed after the run ended
        known |= {name: read_value(match[name] or "", self._began.start_s) for name in self._groups}
        try:
            key, unix_s = self._key_and_time(known)
        except (ValueError, ArithmeticError) as error:
            self.unread += 1
            self.trouble = str(error)
            return None
        self.found += 1
        self._whole_seconds &= unix_s % 1 == 0
        at_ns = round((unix_s - self._began.unix_s) * 1e9)
        return LoggedEvent(self.event.name, key, member, at_ns, self.event.up_to)

    def _key_and_time(self, known: Mapping[str, str | float]) -> tuple[str | float, float]:
        """Compute a log event's key (such as a block hash) and its Unix time, using the scenario's formulas.

        `known` has the values of the formulas' variables. Raises ValueError for an unusable key or time, and
        ArithmeticError if a formula cannot be computed.
        """
        key, unix_s = self._key.value(known), self._time_s.value(known)
        if key == "":
            raise ValueError(f"the key {self.event.key} is empty")
        if self.event.up_to and isinstance(key, str):
            raise ValueError(f'"{key}" is not a number, which up_to needs')
        if isinstance(unix_s, str):
            raise ValueError(f'"{unix_s}" is not a time')
        if not self._began.start_s <= unix_s <= self._read_s:
            raise ValueError(f"{unix_s:.15g} is not a Unix time in s during the run, such as {self._began.start_s}")
        return key, unix_s

    def warnings(self) -> Iterator[str]:
        """Yield warnings if the pattern timed out, matched nothing, matched unreadable lines or gave coarse times."""
        name, pattern = f'"{self.event.name}"', self.event.pattern
        if self.stopped_at:
            yield (
                f"{name} is left out: its pattern {pattern} took more than {PATTERN_LIMIT_S:g} s of CPU time at "
                f"{self.stopped_at}; avoid nested repetition such as (a+)+, and begin it with fixed text"
            )
            return
        if self.unread:
            lines = f"{self.unread:,} of {self.unread + self.found:,} matching lines"
            yield f"{lines} give no time or key for {name}: {self.trouble}"
        elif not self.found:
            yield f"no log line matches {name}; its pattern is {pattern}"
        if self.found and self._whole_seconds:
            yield (
                f"the times of {name} are whole seconds, so each difference may be off by up to 1 s; leave out time_s "
                "to use the time at which the line was printed"
            )


@contextmanager
def _cpu_limit(limit_s: float) -> Iterator[None]:
    """Limit a `with` block to `limit_s` of CPU time, and raise TimeoutError if it takes longer.

    This interrupts even a regular expression. It has no effect outside the main thread.
    """

    def expire(number: int, frame: object) -> None:
        raise TimeoutError

    with handling(signal.SIGVTALRM, expire) as installed:
        if not installed:
            yield
            return
        try:
            signal.setitimer(signal.ITIMER_VIRTUAL, limit_s)
            yield
        finally:
            signal.setitimer(signal.ITIMER_VIRTUAL, 0)


def needs_clock(event: LogEvent) -> bool:
    """Return True if a log event's formulas use the variable `printed`, the time at which a line was printed."""
    return "printed" in Formula(event.time_s).names | Formula(event.key).names


def read_log_events(
    log: Path, member: int, patterns: Sequence[LogPattern], growth: LogGrowth | None
) -> Iterator[tuple[LogPattern, LoggedEvent]]:
    """Yield (pattern, event) for each event that `patterns` find in the log of the emulated host `member`.

    Events come in line order. `growth` is the log's size history, which gives the time at which each line was printed.
    """
    size, first = 0, 1
    with log.open("rb") as file:
        while written := file.readlines(PORTION_BYTES):
            lines = [without_colours(line.decode(errors="replace").rstrip("\r\n")) for line in written]
            matches = [(pattern, pattern.matches(lines, log.name, first)) for pattern in patterns]
            first += len(lines)
            for index, line in enumerate(written):
                size += len(line)
                for pattern, found in matches:
                    if index in found:
                        printed_ns = None if growth is None else growth.reached_ns(size)
                        if (told := pattern.told(found[index], member, printed_ns)) is not None:
                            yield pattern, told
