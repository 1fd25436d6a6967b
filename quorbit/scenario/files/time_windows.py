"""Parsing of times in data files, as seconds, Unix times or dates, and of windows with a start and an end."""

import math
import re
from collections.abc import Callable, Hashable, Iterable, Sequence
from datetime import UTC, datetime, timedelta
from functools import cached_property
from itertools import islice, pairwise
from pathlib import Path
from typing import Final, Protocol

from quorbit.network.arrays import SECOND_NS
from quorbit.network.tables.table_columns import SECONDS, Column, Header
from quorbit.network.tables.table_files import TableError, TableFile
from quorbit.network.tables.text_files import name_among
from quorbit.scenario.quantities import MAX_TIME_S

# STK calls a UTC date "UTCG", and seconds since the start of its scenario "EpSec".
TIME_UNITS: Final = {**SECONDS, "min": 60, "h": 3600, **dict.fromkeys(("utc", "utcg", "gmt", "z", "epsec"), 1)}


def _time_column(name: str, *words: str) -> Column:
    names = tuple(f"{word}{suffix}" for word in words for suffix in ("", " time", " date", " datetime"))
    return Column(name, fallbacks=names, in_titles=("times",), units=TIME_UNITS, needed=True)


START: Final = _time_column("start_s", "start", "begin", "aos", "rise", "contact start")
END: Final = _time_column("end_s", "end", "stop", "los", "set", "until", "contact end")

_UNIX_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
LAST_UNIX_S: Final = 4.5e9
"""The year 2112. Sums of later times would not fit into 64-bit nanoseconds."""
_FIRST_UNIX_MS: Final = 1e12
"""The year 2001 in milliseconds since 1970. Such a number is too large to be a Unix time in seconds."""
_ALL_DIGITS: Final = re.compile(r"(?P<digits>[\d.,]{13,})(?:e\+?1[258])?", re.IGNORECASE)
"""Such a time, or one in µs or ns, unless a spreadsheet has rounded it to 1.68303E+12."""
_UNIX_NS_DIGITS: Final = 19
"""A Unix time since 2001 has so many digits in nanoseconds."""
_FINE_UNITS: Final = (10**6, 10**9)
"""The µs and the ns in a second."""
_MONTHS: Final = (
    *("january", "february", "march", "april", "may", "june", "july", "august", "september", "october", "november"),
    "december",
)
_WEEKDAY: Final = r"(?:(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? )?"
_ZONE: Final = r"(?:z|utcg?|gmt)?(?:(?P<zone_hours>[-+]\d\d?)(?::?(?P<zone_minutes>[0-5]\d))?)?"
_CLOCK: Final = rf"(?P<hour>\d\d?)(?P<rest>:\d\d(?::\d\d(?:[.,]\d+)?)?) ?(?P<half>[ap]m)? ?{_ZONE}"
_DATES: Final = tuple(
    rf"(?i){_WEEKDAY}{date},?(?: +|[-t_:/]){_CLOCK}"  # compiled on first use, which takes 15 ms
    for date in (
        r"(?P<day>\d\d?)[- ](?P<month>[a-z]{3,9})[- ](?P<year>\d{4})",
        r"(?P<day>\d\d?)-(?P<month>[a-z]{3})-(?P<year>\d\d)",  # a spreadsheet's default
        r"(?P<year>\d{4})[-/.](?P<month>\d\d?|[a-z]{3})[-/.](?P<day>\d\d?)",
        r"(?P<month>[a-z]{3,9}) (?P<day>\d\d?),? (?P<year>\d{4})",
        r"(?P<day>\d\d?)\.(?P<month>\d\d?)\.(?P<year>\d{4})",
        r"(?P<year>\d{4})[-/:](?P<day_of_year>\d{3})",
    )
)
_SLASHED: Final = re.compile(r"(\d\d?)[-/](\d\d?)[-/](\d{4}|\d\d)(?=[ ,T])")
"""Matches a date that may have the day or the month first, or a year of two digits."""
_ORDERS: Final = {"day": (2, 1, 0), "month": (2, 0, 1), "year": (0, 1, 2)}
"""The places of the year, the month and the day in such a date, by what comes first."""
_ISO: Final = re.compile(r"\d{4}-?\d\d-?\d\d(?:[T ]\d|$)")
_NAMED_ZONE: Final = re.compile(r".*:\d\d(?:[.,]\d+)? ?(?:[AP]M )?(?![AP]M$|UTCG?$|GMT$)([A-Z]{2,5}|\w+/[\w/]+)")
"""Matches a time that ends with the name of a time zone other than UTC, such as CET or Europe/Berlin."""
_COLUMN_WITH_ZONE: Final = re.compile(
    r"(?:start|begin|aos|rise)(?:[ _]?(?:time|date))?[ _(\[]+"
    r"(?:local|lclg?|taig?|gpsg?|[a-z]{2,3}t|(?:utc|gmt) ?[-+].+)\W*",
    re.IGNORECASE,
)
"""Matches the name of a column of start times that are not in UTC, such as STK's "Start Time (LCLG)"."""
_OPEN_END: Final = re.compile(r"[-\N{MINUS SIGN}]1(?:[.,]0*)? ?[a-z]*")
"""Matches -1, also with the unit that its column gives it."""
_HEADER_ROWS: Final = 20
_SPREADSHEET_DAYS: Final = (30_000, 80_000)
"""Range of the day numbers by which spreadsheets store the dates from 1982 to 2119."""
_LONGEST_GAP_DAYS: Final = 7
"""Times that lie further apart are not suspected of being day numbers."""
_FORMAT_AS_DATES: Final = "format them as 2026-03-20 00:04:13"


def unix_ns(moment: datetime) -> int:
    """Convert a date and time to nanoseconds since 1970. A value without a time zone is taken as UTC."""
    since = (moment if moment.tzinfo else moment.replace(tzinfo=UTC)) - _UNIX_EPOCH
    return (since.days * 86_400 + since.seconds) * SECOND_NS + since.microseconds * 1000


def datetime_of(time_ns: int) -> datetime:
    """Convert nanoseconds since 1970 to a date and time in UTC."""
    return _UNIX_EPOCH + timedelta(microseconds=time_ns // 1000)


def format_timestamp(time_ns: int) -> str:
    """Format nanoseconds since 1970 in ISO 8601, with as many decimals as needed: 2026-03-20T00:04:13.5Z."""
    return f"{datetime_of(time_ns):%Y-%m-%dT%H:%M:%S.%f}".rstrip("0").removesuffix(".") + "Z"


def parse_timestamp_ns(text: str) -> int:
    """Parse a date and time into nanoseconds since 1970. Raises ValueError.

    The formats include ISO 8601, STK's "20 Mar 2026 00:04:13.500", ION's "2026/03/20-00:04:13" and the day of the year,
    "2026-079T00:04:13". A time without an offset is UTC.
    """
    if _ISO.match(text):
        try:
            return unix_ns(datetime.fromisoformat(text))
        except ValueError:
            pass
    found = next((match for pattern in _DATES if (match := re.fullmatch(pattern, text))), None)
    if found is None:
        raise ValueError(text)
    parts = found.groupdict()
    if "day_of_year" in parts:
        day = datetime(int(parts["year"]), 1, 1) + timedelta(int(parts["day_of_year"]) - 1)
        if day.year != int(parts["year"]):
            raise ValueError(text)
    else:
        year = int(parts["year"]) + (2000 if len(parts["year"]) == 2 else 0)
        day = datetime(year, _parse_month(parts["month"]), int(parts["day"]))
    hour = int(parts["hour"])
    if parts["half"]:
        if hour > 12:
            raise ValueError(text)
        hour = hour % 12 + 12 * (parts["half"].lower() == "pm")
    elif hour == 24 and not parts["rest"].strip(":.,0"):  # ISO 8601's end of the day
        day, hour = day + timedelta(1), 0
    zone = parts["zone_hours"] or "+0"
    offset = f"{zone[0]}{zone[1:]:0>2}:{parts['zone_minutes'] or '00'}"
    return unix_ns(datetime.fromisoformat(f"{day.date()}T{hour:02d}{parts['rest']}{offset}"))


def _parse_number(table: TableFile, cell: str) -> tuple[int, bool]:
    """Parse a time that is a number. Return it in nanoseconds, and whether it counts from 1970. Raises ValueError.

    A number that is too large for a run is a Unix time, in seconds, ms, µs or ns. One in seconds is rounded to
    µs. The sizes between those of the four units are refused, among them that of the date 20260320000413.
    """
    number = table.quantity(cell, TIME_UNITS)
    if 0 <= number < MAX_TIME_S:
        return round(number * 1e9), False
    if 0 <= number < LAST_UNIX_S:
        return round(number * 1e6) * 1000, True
    if (written := _ALL_DIGITS.fullmatch(cell)) is None:
        raise ValueError(cell)
    if _FIRST_UNIX_MS <= number < LAST_UNIX_S * 1000:
        return round(number / 1000 * 1e6) * 1000, True
    # In µs and ns the digits themselves are read, because a float has too few.
    digits = re.sub("[.,]", "", written["digits"]).lstrip("0")
    time_ns = int(digits.ljust(_UNIX_NS_DIGITS, "0")[:_UNIX_NS_DIGITS])
    has_fine_unit = any(math.isclose(number / per_s, time_ns / SECOND_NS) for per_s in _FINE_UNITS)
    if not has_fine_unit or time_ns >= LAST_UNIX_S * SECOND_NS:
        raise ValueError(cell)
    return time_ns, True


def _readings(parts: Sequence[str]) -> dict[str, str]:
    """Return the possible readings of a `_SLASHED` date as "2026/3/20", by the part that comes first in them."""
    readings = {}
    for first, places in _ORDERS.items():
        year, month, day = (parts[place] for place in places)
        if len(year) > 1 and len(day) <= 2 and 0 < int(month) <= len(_MONTHS) and 0 < int(day) <= 31:
            readings[first] = f"{year if len(year) > 2 else f'20{year}'}/{int(month)}/{int(day)}"
    return readings


def _may_be_day_number(time_ns: int) -> bool:
    low, high = _SPREADSHEET_DAYS
    return low * SECOND_NS < time_ns < high * SECOND_NS


def _parse_month(text: str) -> int:
    """Parse a month's number, English name or abbreviated name into its number. Raises ValueError."""
    return int(text) if text.isdecimal() else [name[: len(text)] for name in _MONTHS].index(text.lower()) + 1


def check_time_zone(table: TableFile) -> None:
    """Raise TableError if a table has no start times in UTC, but a column whose name states another time zone."""
    # The usual message would ask to rename the column, after which its times would be read as UTC.
    if table.find([START]) is None:
        for line, cells in islice(table.rows(), _HEADER_ROWS):
            if name := next(filter(_COLUMN_WITH_ZONE.fullmatch, cells), None):
                remedy = 'export them in UTC, or call the columns "start" and "end" and add an offset such as +01:00'
                raise TableError(table.file, line, f'has times that are not in UTC under "{name}"; {remedy}')


class TimeReader:
    """Reads the times of a table, which are seconds, Unix times or dates.

    `absolute` says whether the table's times count from 1970 or from the start of the run. A table cannot mix the two.
    `all_times()` returns the cells of the columns with times, which show in which order dates have their parts.
    """

    def __init__(self, table: TableFile, all_times: Callable[[], Iterable[str]]) -> None:
        self.absolute: bool | None = None
        self._all_times = all_times
        self._dates: dict[str, str] = {}
        self._table = table
        self._day_numbers_ns: set[int] | None = set()
        """All times so far, or None once one of them cannot be a spreadsheet's day number."""

    def read_time_ns(self, line: int, name: str, cell: str) -> int:
        """Return the time in a cell of the column `name`. Raises TableError."""
        time_ns, absolute = self.read_any_time(line, name, cell)
        if self.absolute not in (None, absolute):
            kind = "a date or a Unix time" if self.absolute else "seconds from the start"
            raise self._table.refusal(line, name, cell, f"{kind}, like the times before it")
        self.absolute = absolute
        return time_ns

    def read_any_time(self, line: int, name: str, cell: str) -> tuple[int, bool]:
        """Return a cell's time in ns, and whether it counts from 1970, whatever the others do. Raises TableError."""
        try:
            time_ns, absolute = self._parse(line, name, cell)
        except TableError:
            raise
        except ValueError, OverflowError:
            wanted = "seconds from the start, 0 or more, or a date and time such as 2026-03-20T00:04:13Z"
            if zone := _NAMED_ZONE.fullmatch(cell):  # such names are ambiguous: IST is in India, Ireland and Israel
                wanted = f'in UTC, or have an offset such as +01:00 in place of "{zone[1]}"'
            raise self._table.refusal(line, name, cell, wanted) from None
        if self._day_numbers_ns is not None and _may_be_day_number(time_ns) and self._table.is_number(cell):
            self._day_numbers_ns.add(time_ns)
        else:
            self._day_numbers_ns = None
        return time_ns, absolute

    def warn_of_day_numbers(self, line: int) -> None:
        """Warn if the times so far look like dates that a spreadsheet exported as numbers of days."""
        gaps_ns = [later - earlier for earlier, later in pairwise(sorted(self._day_numbers_ns or ()))]
        if gaps_ns and max(gaps_ns) <= _LONGEST_GAP_DAYS * SECOND_NS:
            text = f"its times are read as seconds; if they are a spreadsheet's day numbers, {_FORMAT_AS_DATES}"
            self._table.warnings.append(f"{self._table.file}:{line}: {text}")

    def _parse(self, line: int, name: str, cell: str) -> tuple[int, bool]:
        if cell.isdecimal() and len(cell) <= 7:  # a shortcut for long plans, whose times are whole seconds
            return int(cell) * SECOND_NS, False
        if cell.isdecimal() or (":" not in cell and not re.match(r"\d{8}T|\d{4}-\d\d-", cell)):
            return _parse_number(self._table, cell)
        if slashed := _SLASHED.match(cell):
            if slashed[0] not in self._dates:
                self._dates[slashed[0]] = self._read_date(line, name, slashed)
            cell = self._dates[slashed[0]] + cell[slashed.end() :]
        time_ns = parse_timestamp_ns(cell)
        if not 0 <= time_ns < LAST_UNIX_S * SECOND_NS:
            raise ValueError(cell)
        return time_ns, True

    def _read_date(self, line: int, name: str, date: re.Match[str]) -> str:
        """Return a `_SLASHED` date with the year first. Raises TableError if it is ambiguous, and else ValueError."""
        readings = {first: text for first, text in _readings(date.groups()).items() if first in self._first_parts}
        if len(set(readings.values())) > 1:
            parts = " or the ".join(readings)
            text = f'{name} "{date.string}" may have the {parts} first; write dates as 2026-03-20'
            raise TableError(self._table.file, line, text)
        if not readings:
            raise ValueError(date.string)
        return readings.popitem()[1]

    @cached_property
    def _first_parts(self) -> set[str]:
        """The parts that can come first in the table's dates. A date that contradicts those before it is left out."""
        possible = set(_ORDERS)
        for parts in dict.fromkeys(date.groups() for date in map(_SLASHED.match, self._all_times()) if date):
            possible = possible.intersection(_readings(parts)) or possible
        return possible


class WindowReader(TimeReader):
    """Reads the start and end time from each row of a table, in nanoseconds."""

    def __init__(self, table: TableFile, header: Header) -> None:
        self._header = header
        self._places = header.places[START.name], header.places[END.name]
        super().__init__(table, lambda: (*cells for cells in table.cells_under(header, self._places)))
        self._parsed: dict[str, int] = {}

    def read(self, line: int, cells: Sequence[str]) -> tuple[int, int]:
        """Return the start and the end of one row. Raises TableError unless both are valid and the end is later."""
        first, last = self._places
        begin_ns, end_ns = self._time_ns(line, first, cells[first]), self._time_ns(line, last, cells[last])
        if end_ns <= begin_ns:
            raise self._early_end(line, cells)
        return begin_ns, end_ns

    def read_contact(self, line: int, cells: Sequence[str], *, allow_reversed: bool) -> tuple[int, int]:
        """Read a row of a contact plan, which may have no length, or the end -1 to last as long as any run."""
        first, last = self._places
        begin_ns = self._time_ns(line, first, cells[first])
        if _OPEN_END.fullmatch(cells[last]):
            return begin_ns, round(LAST_UNIX_S if self.absolute else MAX_TIME_S) * SECOND_NS
        end_ns = self._time_ns(line, last, cells[last])
        if end_ns < begin_ns and not allow_reversed:
            raise self._early_end(line, cells)
        return begin_ns, end_ns

    def _early_end(self, line: int, cells: Sequence[str]) -> TableError:
        start, end = (cells[place] for place in self._places)
        return TableError(self._table.file, line, f'ends at "{end}", which must be later than its start, "{start}"')

    def check_seconds(self, windows: Sequence[Window]) -> None:
        """Check a file's windows, at least one, for day numbers. As seconds, they would also be absurdly short."""
        if all(_may_be_day_number(each.begin_ns) and each.end_ns - each.begin_ns < 1e8 for each in windows):
            text = f"has times that look like a spreadsheet's day numbers; {_FORMAT_AS_DATES}"
            raise TableError(self._table.file, windows[0].line, text)
        self.warn_of_day_numbers(windows[0].line)

    def _time_ns(self, line: int, place: int, cell: str) -> int:
        if cell not in self._parsed:
            self._parsed[cell] = self.read_time_ns(line, self._header.names[place], cell)
        return self._parsed[cell]


class Window(Protocol):
    """A period of time that was read from a line of a file."""

    @property
    def line(self) -> int: ...
    @property
    def begin_ns(self) -> int: ...
    @property
    def end_ns(self) -> int: ...


def check_overlaps[SomeWindow: Window](
    file: Path | Callable[[SomeWindow], Path],
    windows: Iterable[SomeWindow],
    link: Callable[[SomeWindow], Hashable],
    describe: Callable[[SomeWindow], str],
) -> None:
    """Raise TableError if two time windows of the same link overlap.

    `link(window)` returns the link that a window belongs to. `describe(window)` returns text for the error message,
    such as "contact from 1 to 2". If the windows come from several files, `file(window)` returns a window's.
    """
    by_link: dict[Hashable, list[SomeWindow]] = {}
    for window in windows:
        by_link.setdefault(link(window), []).append(window)
    for same in by_link.values():
        same.sort(key=lambda window: window.begin_ns)
        for one, other in pairwise(same):
            if other.begin_ns < one.end_ns:
                overlap_s = (min(one.end_ns, other.end_ns) - other.begin_ns) / SECOND_NS
                places = ((file if isinstance(file, Path) else file(each), each.line) for each in (one, other))
                (first_file, first_line), (second_file, second_line) = sorted(places)
                where = f"line {first_line}"
                if first_file != second_file:
                    where += f" of {name_among(first_file, (first_file, second_file))}"
                text = f"has a {describe(other)} that overlaps the one on {where} by {overlap_s:g} s"
                raise TableError(second_file, second_line, f"{text}; merge the two, or remove one")
