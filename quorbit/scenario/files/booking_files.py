"""Reader for `network.bookings`: a table of the passes that are booked at ground stations."""

from collections.abc import Iterator, Mapping
from copy import replace
from dataclasses import dataclass
from itertools import takewhile
from pathlib import Path
from typing import Final, NamedTuple

from quorbit.network.tables.row_meanings import NOT_IN_USE, RowGuard
from quorbit.network.tables.table_columns import DEGREES, Column, Header, name_key
from quorbit.network.tables.table_files import Row, TableError, TableFile, is_error
from quorbit.network.tables.text_files import Files, cached_by_file, each_file, name_among
from quorbit.scenario.files.pass_reports import ReportSections
from quorbit.scenario.files.time_windows import END, START, WindowReader, check_time_zone
from quorbit.scenario.mistakes import Mistake

BOOKED, AVAILABLE = "booked", "available"
"""The values of the column `status` that `quorbit sky --passes` writes."""
_USED: Final = frozenset(
    {BOOKED, "scheduled", "scheduling", "confirmed", "reserved", "accepted", "approved", "completed", "yes", "true"}
    | {"1", "prepass", "pass", "postpass", "future", "good", "unknown"}
)
_UNUSED: Final = frozenset(
    {AVAILABLE, "cancelled", "canceled", "cancelling", "rejected", "declined", "denied", "failed", "no", "false"}
    | {"0", "awscancelled", "awsfailed", "failedtoschedule", "bad"}
)
"""Statuses of a pass that carries no traffic. The two sets include all statuses of AWS Ground Station and SatNOGS."""

STATION: Final = Column(
    "station",
    fallbacks=("ground station", "station name", "ground station name", "gs", "gs name", "facility", "site", "place"),
    holds="text",
)
SATELLITE: Final = Column(
    "satellite",
    fallbacks=(
        *("norad", "norad id", "norad cat id", "sc norad id", "catalog number", "satellite name", "spacecraft"),
        *("sat", "sat name", "sc name", "satellite id", "satellite arn"),
    ),
    holds="text",
)
STATUS: Final = Column("status", fallbacks=("contact status", "booking status", "booked"), holds="text")
PASS_DETAILS: Final = (
    Column("duration_s", fallbacks=("duration",), units=START.units, holds="text"),
    Column("max_elevation_deg", fallbacks=("maximum elevation", "max el"), units=DEGREES, holds="text"),
    *(Column(name, holds="text") for name in ("rise", "set", "access", "tca", "aos az", "los az", "max el az")),
)
"""Columns that only describe a pass. They are accepted without a warning, and have no effect."""
_ENDS: Final = (
    Column("source", fallbacks=("from", "from object"), holds="text"),
    Column("target", fallbacks=("to", "to object"), holds="text"),
)
_STATION_NAME: Final = Column("station name", holds="text")
_COLUMNS: Final = (STATION, _STATION_NAME, SATELLITE, *_ENDS, START, END, STATUS, *PASS_DETAILS)


class BookingRow(NamedTuple):
    """One booked pass as written in a file. In STK's reports, the station and the satellite may be swapped."""

    line: int
    station: str
    satellite: str
    begin_ns: int
    end_ns: int
    file: Path


@dataclass(frozen=True)
class BookingRows:
    """The booked passes of some files. Times count from 1970 if `absolute`, and otherwise from the start of the run."""

    rows: tuple[BookingRow, ...]
    absolute: bool
    warnings: tuple[str, ...]
    station_names: Mapping[str, str]
    """The name of each station, if the rows give both a number and a name, as those of SatNOGS do."""


class _NoPassesError(TableError):
    """A file is well formed, but books nothing. That is normal for one of several, such as an export's last page."""


@cached_by_file
def read_bookings(path: Files) -> BookingRows:
    """Read tables with the columns station, satellite, start, end and optionally status. Raises TableError.

    The reports of STK, GMAT and gpredict are read too: they name the pair in titles above each group of rows.
    """
    parts, empty = list[BookingRows](), list[TableError]()
    for file in each_file(path):
        try:
            parts.append(_read_file(file))
        except _NoPassesError as error:
            empty.append(error)
    if not parts:
        raise empty[0]
    if other := next((part.rows[0] for part in parts if part.absolute != parts[0].absolute), None):
        theirs, first = ("seconds", "dates") if parts[0].absolute else ("dates", "seconds")
        name = name_among(parts[0].rows[0].file, path)
        text = f"has times as {theirs}, and {name} as {first}; use the same in all files"
        raise TableError(other.file, other.line, text)
    return BookingRows(
        tuple(*part.rows for part in parts),
        parts[0].absolute,
        (*(*part.warnings for part in parts), *map(str, empty)),
        {**part.station_names for part in parts},
    )


def booking_mistake(error: TableError, files: Files) -> Mistake:
    """Word an error in one of the `files`. The text names it, because `--set` shows only the folder or the list."""
    key = "network", "bookings"
    if isinstance(files, Path):
        return Mistake(key, f"line {error.line} {error.text}", files.name)
    return Mistake(key, f"line {error.line} of {name_among(error.path, files)} {error.text}")


def _read_file(path: Path) -> BookingRows:
    table = TableFile(path)
    check_time_zone(table)
    header = _find_header(table)
    windows, found, station_names = WindowReader(table, header), [], {}
    guard = RowGuard(path, header, "a booked pass", NOT_IN_USE)
    for (line, cells), names in _named_rows(table, header):
        status = cells[header.places["status"]] if "status" in header.places else BOOKED
        if name_key(status) not in _UNUSED and (not all(names) or any(map(is_error, names))):
            raise TableError(path, line, f'needs a station and a satellite, and has "{names[0]}" and "{names[1]}"')
        if is_booked(table, line, status):
            guard.check(line, cells)
            station, satellite = (plain_name(table, name) for name in names)
            found.append(BookingRow(line, station, satellite, *windows.read(line, cells), path))
            if _STATION_NAME.name in header.places:
                station_names[station] = cells[header.places[_STATION_NAME.name]]
    if not found:
        raise _NoPassesError(path, header.line, "has no booked passes under its header")
    windows.check_seconds(found)
    return BookingRows(tuple(found), bool(windows.absolute), table.all_warnings(), station_names)


def _find_header(table: TableFile) -> Header:
    """Find the column names, which may follow any number of sections without passes. Raises TableError."""
    sections = ReportSections()
    titles = sum(1 for _ in takewhile(lambda row: sections.skips(row[1]), table.rows()))
    if titles == sum(1 for _ in table.rows()):
        raise _NoPassesError(table.file, 1, "is a report without any pass" if titles else "is empty")
    return table.find(_COLUMNS, titles=titles) or table.header(_COLUMNS)


def plain_name(table: TableFile, cell: str) -> str:
    """Return the name in a table `cell`, undoing a spreadsheet's number format: "43076.0" becomes "43076"."""
    if cell.isascii() and cell.isdecimal():
        return cell
    if cell[:1].isdecimal() and "_" not in cell and table.is_number(cell):
        number = table.number(cell)
        return str(int(number)) if number.is_integer() and number < 1e15 else cell
    return cell


def is_booked(table: TableFile, line: int, status: str) -> bool:
    """Return whether a pass with this `status` carries traffic. Raises TableError for an unknown status."""
    if name_key(status) not in _USED | _UNUSED:
        raise table.refusal(line, "status", status, f'"{BOOKED}", "{AVAILABLE}" or "cancelled"')
    if name_key(status) == "bad":
        table.note(line, 'the pass is not used: SatNOGS rates a pass "bad" if the satellite was not heard')
    return name_key(status) in _USED


def _named_rows(table: TableFile, header: Header) -> Iterator[tuple[Row, tuple[str, str]]]:
    """Yield each data row of a table of booked passes, together with the names of the pass's station and satellite.

    Short rows are padded with empty cells.
    """
    places = header.places
    ends = next((pair for pair in (("station", "satellite"), ("source", "target")) if places.keys() >= set(pair)), None)
    sections = ReportSections()
    sections.header = header.names
    for _, cells in takewhile(lambda row: row[0] < header.line, table.rows()):
        sections.read_title(cells[0])
    if ends is None and not sections.names:
        sections.read_file_name(table.file)
    if ends is None and len(sections.names) < 2:
        if "access" in places and "station" not in places and "satellite" not in places:
            remedy = "save it as text, or put a line such as Svalbard-To-Sat1 above each section, or call the file so"
            raise TableError(table.file, header.line, f"is an Access report of STK that names no pair; {remedy}")
        table.header([replace(column, needed=True) for column in (STATION, SATELLITE, START, END)])
        raise TableError(table.file, header.line, "needs columns called station, satellite")
    for line, cells in table.below(
        header.only(places.keys() - {"source", "target"}.difference(ends or ())), sections.skips
    ):
        cells.extend([""] * (len(header.names) - len(cells)))
        if cells[places[START.name]] == header.names[places[START.name]]:  # the header again, with other columns
            continue
        if ends is None:
            pair = sections.names["station"], sections.names["satellite"]
            if sections.untitled:
                table.note(line, f"the pass's section has no title, so it counts for {pair[0]} and {pair[1]}")
            yield (line, cells), pair
        else:
            yield (line, cells), (cells[places[ends[0]]], cells[places[ends[1]]])
