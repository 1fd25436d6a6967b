"""Reader for `network.bookings`: a table of the passes that are booked at ground stations."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, NamedTuple

from quorbit.network.tables.table_columns import DEGREES, Column, Header, name_key
from quorbit.network.tables.table_files import Row, TableError, TableFile, is_error
from quorbit.network.tables.text_files import cached_by_file
from quorbit.scenario.files.time_windows import END, START, WindowReader, check_time_zone

BOOKED, AVAILABLE = "booked", "available"
"""The values of the column `status` that `quorbit sky --passes` writes."""
_USED: Final = frozenset(
    {BOOKED, "scheduled", "scheduling", "confirmed", "reserved", "accepted", "approved", "completed", "yes", "true"}
    | {"1", "prepass", "pass", "postpass"}
)
_UNUSED: Final = frozenset(
    {AVAILABLE, "cancelled", "canceled", "cancelling", "rejected", "declined", "denied", "failed", "no", "false"}
    | {"0", "awscancelled", "awsfailed", "failedtoschedule"}
)
"""Statuses of a pass that carries no traffic. The two sets include all statuses of AWS Ground Station."""

STATION: Final = Column(
    "station",
    fallbacks=("ground station", "station name", "ground station name", "gs", "gs name", "facility", "site", "place"),
)
SATELLITE: Final = Column(
    "satellite",
    fallbacks=(
        *("norad", "norad id", "norad cat id", "sc norad id", "catalog number", "satellite name", "spacecraft"),
        *("sat", "sat name", "sc name", "satellite id"),
    ),
)
STATUS: Final = Column("status", fallbacks=("contact status", "booking status", "booked"))
PASS_DETAILS: Final = (
    Column("duration_s", units=START.units),
    Column("max_elevation_deg", fallbacks=("maximum elevation", "max el"), units=DEGREES),
    *map(Column, ("rise", "set", "access")),
)
"""Columns that only describe a pass. They are accepted without a warning, and have no effect."""
_ENDS: Final = (Column("source", fallbacks=("from", "from object")), Column("target", fallbacks=("to", "to object")))
_COLUMNS: Final = (STATION, SATELLITE, *_ENDS, START, END, STATUS, *PASS_DETAILS)
_SECTION: Final = re.compile(r"(?:(?:Facility|Place|Satellite)-)?(.+?)-To-(?:(?:Facility|Place|Satellite)-)?([^:]+).*")
"""Matches a title of STK's access report, such as "Facility-Svalbard-To-Satellite-Sat1: Access Summary Report"."""


class BookingRow(NamedTuple):
    """One booked pass as written in a file. In STK's reports, the station and the satellite may be swapped."""

    line: int
    station: str
    satellite: str
    begin_ns: int
    end_ns: int


@dataclass(frozen=True)
class BookingRows:
    """The booked passes of a file. Times count from 1970 if `absolute`, and otherwise from the start of the run."""

    rows: tuple[BookingRow, ...]
    absolute: bool
    warnings: tuple[str, ...]


@cached_by_file
def read_bookings(path: Path) -> BookingRows:
    """Read a table with the columns station, satellite, start, end and optionally status. Raises TableError.

    STK's access reports are read too: they name the station and the satellite in a title above each group of rows.
    """
    table = TableFile(path)
    check_time_zone(table)
    header = table.header(_COLUMNS)
    windows, found = WindowReader(table, header), []
    for (line, cells), names in _named_rows(table, header):
        if not all(names) or any(map(is_error, names)):
            raise TableError(path, line, f'needs a station and a satellite, and has "{names[0]}" and "{names[1]}"')
        if "status" not in header.places or is_booked(table, line, cells[header.places["status"]]):
            station, satellite = (plain_name(table, name) for name in names)
            found.append(BookingRow(line, station, satellite, *windows.read(line, cells)))
    if not found:
        raise TableError(path, header.line, "has no booked passes under its header")
    windows.check_seconds(found)
    return BookingRows(tuple(found), bool(windows.absolute), table.all_warnings())


def plain_name(table: TableFile, cell: str) -> str:
    """Return the name in a table `cell`, undoing a spreadsheet's number format: "43076.0" becomes "43076"."""
    if cell[:1].isdecimal() and not cell.isdecimal() and "_" not in cell and table.is_number(cell):
        number = table.number(cell)
        return str(int(number)) if number.is_integer() and number < 1e15 else cell
    return cell


def is_booked(table: TableFile, line: int, status: str) -> bool:
    """Return whether a pass with this `status` carries traffic. Raises TableError for an unknown status."""
    if name_key(status) not in _USED | _UNUSED:
        raise table.refusal(line, "status", status, f'"{BOOKED}", "{AVAILABLE}" or "cancelled"')
    return name_key(status) in _USED


def _named_rows(table: TableFile, header: Header) -> Iterator[tuple[Row, tuple[str, str]]]:
    """Yield each data row of a table of booked passes, together with the names of the pass's station and satellite.

    Short rows are padded with empty cells.
    """
    places = header.places
    ends = next((pair for pair in (("station", "satellite"), ("source", "target")) if places.keys() >= set(pair)), None)
    above = [cells[0] for line, cells in table.rows() if line < header.line] if ends is None else []
    section = next(filter(None, map(_SECTION.fullmatch, reversed(above))), None)
    if ends is None and section is None:
        table.header([replace(column, needed=True) for column in (STATION, SATELLITE, START, END)])  # raises
    in_statistics = False
    for line, cells in table.below(header.only(places.keys() - {"source", "target"}.difference(ends or ()))):
        cells.extend([""] * (len(header.names) - len(cells)))
        is_title = not any(cells[1:])
        if is_title and ends is None and (title := _SECTION.fullmatch(cells[0])):
            section, in_statistics = title, False
        elif is_title and cells[0].endswith("Statistics"):
            in_statistics = True
        elif cells[places[START.name]] == header.names[places[START.name]]:  # STK repeats the header for each pair
            in_statistics = False
        elif not in_statistics:
            if ends is not None:
                yield (line, cells), (cells[places[ends[0]]], cells[places[ends[1]]])
            elif section is not None:
                yield (line, cells), (section[1], section[2].strip())
