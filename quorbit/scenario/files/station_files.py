"""Reads a table of ground stations or validators. An invalid file raises a `TableError`."""

import math
import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from copy import replace
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from quorbit.network.tables.row_meanings import NOT_IN_USE, NOT_ONE, RowGuard, RowMeaning, find_snapshots
from quorbit.network.tables.table_columns import (
    ALTITUDE,
    DEGREES,
    LATITUDE,
    LONGITUDE,
    MEGABITS,
    MILLISECONDS,
    SECONDS,
    Column,
    Header,
    Layout,
)
from quorbit.network.tables.table_files import Row, TableError, TableFile, is_error
from quorbit.network.tables.written_numbers import UnclearNumberError
from quorbit.scenario.files.coordinates import COORDINATE_FORMATS, hemisphere_signs, parse_degrees
from quorbit.scenario.files.hemisphere_columns import is_hemisphere, join_hemispheres, with_hemisphere_columns
from quorbit.scenario.files.stake_columns import (
    STAKE,
    hint_at_stakes,
    is_weight,
    read_stakes,
    refuse_amount,
    with_stake_column,
)
from quorbit.scenario.files.untidy_rows import Flaw, StationRow
from quorbit.scenario.mistakes import value_text
from quorbit.scenario.place_names import SUMMARY_LABELS, place_key, without_number


def rate_column(direction: str, *, needed: bool = False) -> Column:
    names = (f"{direction}link", f"{direction}load")
    return Column(f"{direction}_mbps", fallbacks=names, perhaps=names, units=MEGABITS, needed=needed)


RATES: Final = {"up_mbps": "up", "down_mbps": "down"}
"""Maps the rate columns of a station file to the keys of `gsl_rate_mbps`."""
_MASK_NAMES: Final = (
    *(
        f"{least} {angle}"
        for least in ("min", "minimum", "minimal")
        for angle in ("el", "elev", "elevation", "elevation angle", "horizon")
    ),
    *(f"{angle} {limit}" for angle in ("el", "elev", "elevation", "horizon") for limit in ("mask", "min", "cutoff")),
    *("mask", "mask angle", "elevation mask angle", "cutoff angle", "horizon", "elevation angle", "Mindestelevation"),
)
_STATION_COLUMNS: Final = (
    Column(
        "name",
        fallbacks=(
            *("station", "city", "place", "site", "location", "Bodenstation", "Ort", "lieu"),
            *("station name", "site name", "title", "label", "nom", "moniker"),
        ),
        holds="text",
    ),
    LATITUDE,
    LONGITUDE,
    ALTITUDE,
    Column("elevation_mask_deg", _MASK_NAMES, ("elevation",), perhaps=("elevation",), units=DEGREES),
    Column("antennas", fallbacks=("number of antennas", "antenna count"), holds="whole numbers"),
    Column("setup_s", also=("setup time",), units={**SECONDS, "min": 60}),
    Column("access_delay_ms", units=MILLISECONDS),
    Column("access_jitter_ms", units=MILLISECONDS),
    *(rate_column(direction) for direction in RATES.values()),
    STAKE,
    Column("city", holds="text"),
    Column("operator", fallbacks=("Betreiber", "opérateur"), perhaps=("owner", "company", "provider"), holds="text"),
    Column("id", fallbacks=("uuid",), holds="text"),
)
_STATION_LAYOUTS: Final = tuple(
    Layout(("id", "name", "latitude_deg", "longitude_deg", "altitude_m", *place), words=("name",))
    for place in ((), ("x", "y", "z"))
)
"""The two column layouts of Hypatia's `ground_stations.txt`: without and with Cartesian coordinates."""
_SEVERAL_HOSTS: Final = RowMeaning(
    "count|(n|num|numberof)?(validators|nodes|replicas|hosts)|(validator|node|replica|host)count",
    NOT_ONE,
    "write a row for each host, or call the column weight",
)

_PLACEHOLDER: Final = re.compile(r"[-–—/~?. ]*|NaN|nan|(?i:n[/.]?a\.?|null|none|unknown)")
"""Matches what people and programs write for "no value". Some of these words are names too."""
_NO_NAME: Final = "-/~ "
"""The characters that are stripped from the ends of a name."""


@dataclass(frozen=True)
class StationUse:
    """What a scenario does with the stations of a file. That decides which columns and rows it can use."""

    satellites: bool = True
    store_and_forward: bool = True
    host_rates: bool = False
    """True if stations have replicas, whose own lines can have a rate."""
    voters: bool = False
    """True if any station may be selected as a replica that needs a stake."""
    epochs: bool = False
    names_place: Callable[[str], bool] = lambda _: False
    """Tells whether the scenario refers to a place of this name."""

    @property
    def columns(self) -> list[Column]:
        # Several scenarios may share one file, so unused columns get a warning where the keys would be refused.
        is_used = {"antennas": self.satellites, "setup_s": self.satellites and self.store_and_forward}
        return [column for column in _STATION_COLUMNS if is_used.get(column.name, True)]


_ANY_USE: Final = StationUse()


@dataclass(frozen=True)
class StationRows:
    """The rows of a station file, and the warnings about everything but their flaws."""

    rows: list[StationRow]
    warnings: tuple[str, ...]
    explains_rates: bool = False
    """True if a warning says that the rows' rates act only on links to satellites."""

    @property
    def tables(self) -> list[tuple[int, dict[str, object]]]:
        """The line number and the `[[ground_station]]` table of each row that is used."""
        return [(row.line, row.keys) for row in self.rows if row.is_used]


type _Cells = dict[str, str]
"""The cells of a row that have a value, by their column."""


def read_stations(path: Path, use: StationUse = _ANY_USE) -> StationRows:
    """Read a file of ground stations with the columns latitude_deg, longitude_deg and optional others.

    Values are not validated here. Raises TableError, also if most rows have no position.
    """
    table = TableFile(path)
    header = _find_header(table, use)
    written = list(table.below(header))
    cells = join_hemispheres(table, [(line, _filled_cells(header, row, use)) for line, row in written])
    if not cells:
        why = ", but comments; remove the # in front of each" if _commented_stations(table, header) else ""
        raise TableError(path, header.line, f"has no rows under its header{why}")
    rows = _read_rows(table, header, cells)
    if _is_total(rows, has_name="name" in cells[-1][1]):
        table.warnings.append(f"{path}:{rows.pop().line}: summarises the rows above it, and is not read as a station")
        cells.pop()
    _mark_rows_at_zero([row for row in rows if row.is_used])
    placed = [row for row in rows if row.is_used]
    if 2 * len(placed) < len(rows):
        first = next(row for row in rows if not row.is_used)
        like = f", like {len(rows) - len(placed):,} of the {len(rows):,} rows" if rows[1:] else ""
        raise TableError(path, first.line, f"has no position{like}; fill in latitudes and longitudes, or delete rows")
    _note_empty_cells(table, header, [each for each, row in zip(cells, rows, strict=True) if row.is_used])
    comments = _commented_stations(table, header)
    rows += [StationRow(line, {}, [Flaw.COMMENT]) for line, _ in comments]
    _add_stakes(table, header, rows, [filled for _, filled in (*cells, *comments)], use)
    _check_meanings(
        table, header, [each for each, row in zip(written[: len(cells)], rows, strict=False) if row.is_used], use
    )
    explains_rates = _add_host_uplinks(table, header, placed, use)
    _check_lost_names(table, [each for each, row in zip(cells, rows, strict=False) if row.is_used])
    table.warnings += _name_stations(path, placed)
    if tuple(header.names) in (layout.names for layout in _STATION_LAYOUTS):
        table.unread.clear()  # Hypatia's x, y and z repeat the position
    return StationRows(rows, table.all_warnings(), explains_rates)


def _find_header(table: TableFile, use: StationUse) -> Header:
    header = with_hemisphere_columns(table, with_stake_column(table.header(use.columns, _STATION_LAYOUTS)))
    if (place := header.places.get("antennas")) is not None:
        # A station list may describe its antennas under this name instead of counting them.
        cells = ["".join(cells[place : place + 1]) for line, cells in table.rows() if line > header.line]
        header = header if any(map(table.is_number, cells)) else header.only(header.places.keys() - {"antennas"})
    if header.places.get("city") == header.places.get("name"):
        return header.only(header.places.keys() - {"city"})
    if "city" in header.matches:  # a second such column may name the same city differently
        return replace(header, matches={**header.matches, "city": header.matches["city"][:1]})
    return header


def _filled_cells(header: Header, cells: Sequence[str], use: StationUse = _ANY_USE) -> _Cells:
    found = {name: cells[place] for name, place in header.places.items() if place < len(cells)}
    return {name: cell for name, cell in found.items() if _has_value(name, cell, use)}


def _has_value(column: str, cell: str, use: StationUse) -> bool:
    if column in COORDINATE_FORMATS:
        return any(map(str.isdigit, cell)) and not is_error(cell)
    if column == "id":
        return bool(cell)
    if column in ("name", "operator"):  # a validator may call itself "Unknown"
        return bool(cell.strip(_NO_NAME))
    if column == "city":
        return _is_city(cell, use)
    return not _PLACEHOLDER.fullmatch(cell)


def _is_city(cell: str, use: StationUse) -> bool:
    """Return True if a cell names a city or a region. A placeholder does only if the scenario refers to it."""
    if not cell.strip(_NO_NAME) or is_error(cell):
        return False
    is_code = cell.upper() == "NA"  # North America, Namibia or Naples
    return is_code or not _PLACEHOLDER.fullmatch(cell) or use.names_place(cell)


def _read_rows(table: TableFile, header: Header, cells: Sequence[tuple[int, _Cells]]) -> list[StationRow]:
    """Convert all cells but the stakes. Of a row without a position, only the name is kept."""
    signs = {
        column: hemisphere_signs(column, (filled.get(column, "") for _, filled in cells))
        for column in COORDINATE_FORMATS
    }
    rows: list[StationRow] = []
    for line, filled in cells:
        if not filled.keys() >= COORDINATE_FORMATS.keys():
            rows.append(StationRow(line, {"name": filled.get("name", "")}, [Flaw.NO_POSITION]))
            continue
        keys: dict[str, object] = {
            name: _station_value(table, line, header.columns[name], cell, signs.get(name, {}))
            for name, cell in filled.items()
            if name != STAKE.name
        }
        if rates := {RATES[name]: keys.pop(name) for name in RATES if name in keys}:
            keys["gsl_rate_mbps"] = rates
        keys.setdefault("name", keys.get("city") or f"host {len(rows) + 1}")
        rows.append(StationRow(line, keys))
    return rows


def _mark_rows_at_zero(rows: Sequence[StationRow]) -> None:
    """Take 0, 0 for "unknown" among real positions. Among whole degrees, which are made up, it may be meant."""
    positions = [[row.keys[name] for name in COORDINATE_FORMATS] for row in rows]
    others = [*position for position in positions if position != [0, 0]]
    are_real = 2 * sum(isinstance(degrees, float) and not degrees.is_integer() for degrees in others) > len(others)
    for row, position in zip(rows, positions, strict=True):
        if position == [0, 0]:
            row.flaws.append(Flaw.NO_POSITION if are_real else Flaw.AT_ZERO)


def _check_meanings(table: TableFile, header: Header, rows: Sequence[Row], use: StationUse) -> None:
    """Raise TableError if an unread column says that one of the used `rows` is no station, or is several."""
    # With stakes, one replica can stand for all validators of its place.
    needs_counts = use.voters and STAKE.name not in header.places
    guard = RowGuard(table.file, header, "one station", (*NOT_IN_USE, _SEVERAL_HOSTS) if needs_counts else NOT_IN_USE)
    for line, cells in rows:
        guard.check(line, cells)

    places = [header.places[name] for name in ("name", *COORDINATE_FORMATS) if name in header.places]
    stations = [tuple(*cells[place : place + 1] for place in places) for _, cells in rows]
    for place, (first, second, *_), later_row in find_snapshots(header, rows, stations):
        # Stations may also have times of their own, such as that of their last report.
        repeats_most = len(first & second) > max(1, len(first) / 2)
        if repeats_most:
            raise guard.refusal(later_row, place, "keep only the rows of one time")


def _check_lost_names(table: TableFile, cells: Sequence[tuple[int, _Cells]]) -> None:
    """Raise TableError if rows share a name that has lost its letters: they would count as one city or operator."""
    seen = set[tuple[str, str]]()
    for line, filled in cells:
        for named in ((column, filled.get(column, "")) for column in ("name", "city", "operator")):
            if named in seen:
                table.check_name(line, named[1])
            seen.add(named)


def _note_empty_cells(table: TableFile, header: Header, cells: Sequence[tuple[int, _Cells]]) -> None:
    for line, filled in cells:
        for name, place in header.places.items():
            if name not in filled and name != STAKE.name and not is_hemisphere(name):
                table.note_empty(line, header.names[place], _default_of(name))


def _commented_stations(table: TableFile, header: Header) -> list[tuple[int, _Cells]]:
    """Return the comments that have a position, as stations do. Their # may be a part of a name."""

    def is_coordinate(cell: str) -> bool:
        return table.is_quantity(cell, DEGREES) or parse_degrees(cell, dict.fromkeys("NSEWO", 1)) is not None

    found = [(line, _filled_cells(header, cells)) for line, cells in table.comments_below(header)]
    return [each for each in found if all(is_coordinate(each[1].get(name, "")) for name in COORDINATE_FORMATS)]


def _add_stakes(
    table: TableFile, header: Header, rows: Sequence[StationRow], cells: Sequence[_Cells], use: StationUse
) -> None:
    """Give the rows their stakes, and mark those that have none."""
    if STAKE.name not in header.places:
        hint_at_stakes(table)
        return
    latitudes = (each.get("latitude_deg", "") for each in cells)
    written = [each.get(STAKE.name, "") for each in cells]
    stakes = read_stakes(table, written, latitudes)
    own = [stake for stake, row in zip(stakes, rows, strict=True) if row.is_used]
    heading = header.names[header.places[STAKE.name]]
    if use.epochs and not is_weight(header):
        table.unread[heading] = "each voter of an epoch has one vote"
        return
    for row, cell, stake in zip(rows, written, stakes, strict=True):
        if row.is_used and stake is None:
            refuse_amount(table, row.line, heading, cell)
    if not any(own) and (use.voters or 0 not in own):
        unread = next((cell for cell, stake in zip(written, stakes, strict=True) if cell and stake is None), "")
        table.unread[heading] = f"{value_text(unread)} is no number" if unread else "it has no number above 0"
    else:
        for row, cell, stake in zip(rows, written, stakes, strict=True):
            if stake is not None:
                row.keys[STAKE.name] = stake
            if row.is_used and stake is None:
                row.flaws.append(Flaw.UNREAD_STAKE if cell else Flaw.NO_STAKE)
            elif row.is_used and stake == 0 and use.voters:
                row.flaws.append(Flaw.ZERO_STAKE)


def _add_host_uplinks(table: TableFile, header: Header, rows: Sequence[StationRow], use: StationUse) -> bool:
    """Let a column `uplink` limit each host's own line too, unless the table is one of radios.

    Return True if it is one of radios, and a warning says so.
    """
    up, down = (header.names[header.places[name]] if name in header.places else "" for name in RATES)
    if "uplink" not in up.lower():
        return False
    has_stakes = STAKE.name in header.places
    is_of_radios = bool(down) and not has_stakes
    if is_of_radios:
        taken = f'only the rate to a satellite, because it stands beside "{down}", and neither has an effect on fibre'
        remedy = f'to limit each host\'s own line too, remove "{down}"'
    else:
        taken = "also the rate of each host's own line, and not only that to a satellite"
        remedy = 'if it is only the latter, write "up" for "uplink"'
        for row in rows:
            if isinstance(rates := row.keys.get("gsl_rate_mbps"), dict) and "up" in rates:
                row.keys["uplink_mbps"] = rates["up"]
    is_of_validators = has_stakes and not (down or use.satellites)
    if use.host_rates and not is_of_validators:
        table.warnings.append(f'{table.file}: "{up}" is {taken}; {remedy}')
    return is_of_radios and use.host_rates


def _default_of(column: str) -> str:
    """Say what a station without a value in `column` gets."""
    if column == "name":
        return "the station is named after its city or its row"
    if column in ("id", "operator", "city"):
        return "the station has none"
    return f"the default of ground_station.{f'gsl_rate_mbps.{RATES[column]}' if column in RATES else column} applies"


def _name_stations(path: Path, rows: Sequence[StationRow]) -> Iterator[str]:
    """Rename stations that share a name: the second "Paris" becomes "Paris-2". Yield one warning with the new names."""
    taken = Counter(place_key(str(row.keys["name"])) for row in rows)
    numbers = Counter[str]()
    renamed = []
    for row in rows:
        name = str(row.keys["name"])
        key = place_key(name)
        numbers[key] += 1
        if numbers[key] > 1 or (taken[key] > 1 and without_number(name) != name):
            row.keys.setdefault("city", name)  # rows that repeat a name are one city
        if numbers[key] > 1:
            while f"{key}-{numbers[key]}" in taken:
                numbers[key] += 1
            row.keys["name"] = f"{name}-{numbers[key]}"
            renamed.append(f"that on line {row.line} is called {row.keys['name']}")
    if renamed:
        more = f", and {len(renamed) - 3} more are numbered" if len(renamed) > 3 else ""
        yield f"{path}: several stations have the same name: {', '.join(renamed[:3])}{more}"


def _is_total(rows: Sequence[StationRow], *, has_name: bool) -> bool:
    """Return True if the last row is a spreadsheet's total or average of the other rows."""
    named = place_key(str(rows[-1].keys["name"])) in SUMMARY_LABELS
    if not rows[-1].is_used:
        return named and len(rows) > 1
    stations = [row.keys for row in rows if row.is_used]

    def repeats(key: str, summarise: Callable[[list[float]], float]) -> bool:
        numbers = [value for station in stations if isinstance(value := station.get(key), float)]
        return len(numbers) == len(stations) > 2 and math.isclose(numbers[-1], summarise(numbers[:-1]), abs_tol=1e-6)

    if not has_name:  # an average could be one more host in the same place
        return repeats("latitude_deg", sum) and repeats("longitude_deg", sum)
    return named and (repeats("latitude_deg", sum) or repeats("latitude_deg", lambda above: sum(above) / len(above)))


def _station_value(table: TableFile, line: int, column: Column, cell: str, signs: Mapping[str, int]) -> str | float:
    if column.name in ("name", "operator", "city"):
        if is_error(cell):
            raise table.refusal(line, column.name, cell, "a name")
        # Slashes and tildes are separators in the names of endpoints and links.
        return " ".join(re.sub(r"\s*[/~]+\s*", "-", cell).strip("-").split())
    if column.name == "id":
        return re.sub(r"^(\d+)[.,]0$", r"\1", cell)  # as pandas writes an integer
    if column.name in COORDINATE_FORMATS:
        try:
            found = parse_degrees(cell, signs)
        except KeyError:
            raise table.refusal(line, column.name, cell, COORDINATE_FORMATS[column.name]) from None
        if found is not None:
            return found
    try:
        return table.quantity(cell, column.units)
    except UnclearNumberError:
        raise table.refusal(line, column.name, cell, "a number") from None
    except ValueError:
        return cell
