"""Reads a table of ground stations or validators. An invalid file raises a `TableError`."""

import math
import re
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from quorbit.network.tables.table_columns import (
    ALTITUDE,
    DEGREES,
    DEGREES_EAST,
    DEGREES_NORTH,
    MEGABITS,
    MILLISECONDS,
    SECONDS,
    Column,
    Layout,
)
from quorbit.network.tables.table_files import TableError, TableFile, is_error
from quorbit.network.tables.written_numbers import UnclearNumberError
from quorbit.scenario.files.coordinates import COORDINATE_FORMATS, hemisphere_signs, parse_degrees
from quorbit.scenario.place_names import SUMMARY_LABELS, place_key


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
    ),
    Column("latitude_deg", ("latitude", "lat"), ("Breitengrad", "Breite"), units=DEGREES_NORTH, needed=True),
    Column(
        "longitude_deg", ("longitude", "lon", "lng", "long"), ("Längengrad", "Länge"), units=DEGREES_EAST, needed=True
    ),
    ALTITUDE,
    Column("elevation_mask_deg", _MASK_NAMES, ("elevation",), perhaps=("elevation",), units=DEGREES),
    Column("antennas", fallbacks=("number of antennas", "antenna count")),
    Column("setup_s", also=("setup time",), units={**SECONDS, "min": 60}),
    Column("access_delay_ms", units=MILLISECONDS),
    Column("access_jitter_ms", units=MILLISECONDS),
    *(rate_column(direction) for direction in RATES.values()),
    Column(
        "weight",
        fallbacks=("stake", "voting power", "stake weight", "active stake", "activated stake"),
        perhaps=("votes",),
    ),
    Column("city"),
    Column("operator", fallbacks=("Betreiber", "opérateur"), perhaps=("owner", "company", "provider")),
    Column("id", fallbacks=("uuid",)),
)
_STATION_LAYOUTS: Final = tuple(
    Layout(("id", "name", "latitude_deg", "longitude_deg", "altitude_m", *place), words=("name",))
    for place in ((), ("x", "y", "z"))
)
"""The two column layouts of Hypatia's `ground_stations.txt`: without and with Cartesian coordinates."""


@dataclass(frozen=True)
class StationRows:
    """The stations of a file: for each its line number and its `[[ground_station]]` table."""

    tables: list[tuple[int, dict[str, object]]]
    warnings: tuple[str, ...]


def read_stations(path: Path, unused: Collection[str] = ()) -> StationRows:
    """Read a file of ground stations with the columns latitude_deg, longitude_deg and optional others.

    Values are not validated here. Columns named in `unused` are skipped with a warning.
    """
    table = TableFile(path)
    header = table.header([column for column in _STATION_COLUMNS if column.name not in unused], _STATION_LAYOUTS)
    if (place := header.places.get("antennas")) is not None:
        # A station list may describe its antennas under this name instead of counting them.
        cells = ["".join(cells[place : place + 1]) for line, cells in table.rows() if line > header.line]
        header = header if any(map(table.is_number, cells)) else header.only(header.places.keys() - {"antennas"})
    if header.places.get("city") == header.places.get("name"):
        header = header.only(header.places.keys() - {"city"})
    rows = [
        (line, {name: cells[place] for name, place in header.places.items() if place < len(cells) and cells[place]})
        for line, cells in table.below(header)
    ]
    signs = {
        column: hemisphere_signs(column, (filled.get(column, "") for _, filled in rows))
        for column in COORDINATE_FORMATS
    }
    stations: list[tuple[int, dict[str, object]]] = []
    for line, filled in rows:
        found = {
            name: _station_value(table, line, header.columns[name], cell, signs.get(name, {}))
            for name, cell in filled.items()
        }
        rates = {RATES[name]: found.pop(name) for name in RATES if name in found}
        if "up" in rates and "uplink" in header.names[header.places["up_mbps"]].lower():
            found["uplink_mbps"] = rates["up"]  # the word means a host's line as well as a link to a satellite
        found.setdefault("name", found.get("city") or f"host {len(stations) + 1}")
        stations.append((line, {**found, "gsl_rate_mbps": rates} if rates else {**found}))
    if not stations:
        raise TableError(path, header.line, "has no rows under its header")
    if _is_total(stations, has_name="name" in rows[-1][1]):
        table.warnings.append(f"{path}:{stations.pop()[0]}: summarises the rows above it, and is not read as a station")
    for line, filled in rows[: len(stations)]:
        for name, place in header.places.items():
            if name not in filled:
                table.note_empty(line, header.names[place], _default_of(name))
    table.warnings += _number_duplicate_names(path, stations)
    if tuple(header.names) in (layout.names for layout in _STATION_LAYOUTS):
        table.unread.clear()  # Hypatia's x, y and z repeat the position
    return StationRows(stations, table.all_warnings())


def _default_of(column: str) -> str:
    """Say what a station without a value in `column` gets."""
    if column == "name":
        return "the station is named after its city or its row"
    if column in ("id", "operator", "city"):
        return "the station has none"
    return f"the default of ground_station.{f'gsl_rate_mbps.{RATES[column]}' if column in RATES else column} applies"


def _number_duplicate_names(path: Path, stations: Sequence[tuple[int, dict[str, object]]]) -> Iterator[str]:
    """Rename stations that share a name: the second "Paris" becomes "Paris-2". Yield one warning with the new names."""
    taken = {place_key(str(station["name"])) for _, station in stations}
    numbers = Counter[str]()
    renamed = []
    for line, station in stations:
        name = str(station["name"])
        key = place_key(name)
        numbers[key] += 1
        if name and numbers[key] > 1:
            while f"{key}-{numbers[key]}" in taken:
                numbers[key] += 1
            station["name"] = f"{name}-{numbers[key]}"
            renamed.append(f"that on line {line} is called {station['name']}")
    if renamed:
        more = f", and {len(renamed) - 3} more are numbered" if len(renamed) > 3 else ""
        yield f"{path}: several stations have the same name: {', '.join(renamed[:3])}{more}"


def _is_total(stations: Sequence[tuple[int, dict[str, object]]], *, has_name: bool) -> bool:
    """Return True if the last row is a spreadsheet's total or average of the other rows."""

    def repeats(key: str, summarise: Callable[[list[float]], float]) -> bool:
        numbers = [value for _, station in stations if isinstance(value := station.get(key), float)]
        return len(numbers) == len(stations) > 2 and math.isclose(numbers[-1], summarise(numbers[:-1]), abs_tol=1e-6)

    if not has_name:  # an average could be one more host in the same place
        return repeats("latitude_deg", sum) and repeats("longitude_deg", sum)
    named = place_key(str(stations[-1][1]["name"])) in SUMMARY_LABELS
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
