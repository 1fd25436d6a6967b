"""Cities and cloud regions by name: ground stations whose coordinates come from the tables that ship with Quorbit."""

import csv
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache
from pathlib import Path
from string import digits
from typing import Any, Final, NamedTuple

from quorbit.example_menu import FOLDER
from quorbit.network.space.ground import GroundStation
from quorbit.network.space.terrestrial import great_circle_km
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.place_names import city_key, without_number
from quorbit.scenario.quantities import did_you_mean

ALL_CITIES: Final = "cities"
"""The value of `ground_stations` that stands for the whole table."""
GATEWAYS: Final = ("New York", "San Francisco", "Frankfurt", "Singapore", "Tokyo", "Sydney")
"""The gateways that studies assume: one in each region in which the presets have hosts."""
_MISSPELT: Final = 0.8
"""The likeness from which a name counts as misspelt, as Tokio does. Names of different cities often reach 0.7."""
_CITY_KM: Final = 50.0
"""The distance up to which two stations may be in one city."""
NAMED_ONLY: Final = {
    "amsterdam": {"latitude_deg": 52.37, "longitude_deg": 4.90},
    "berlin": {"latitude_deg": 52.52, "longitude_deg": 13.405, "altitude_m": 35.0},
    "dublin": {"latitude_deg": 53.35, "longitude_deg": -6.26},
    "helsinki": {"latitude_deg": 60.17, "longitude_deg": 24.94},
    "stockholm": {"latitude_deg": 59.33, "longitude_deg": 18.07},
    "zurich": {"latitude_deg": 47.38, "longitude_deg": 8.54},
}
"""Cities that can be named but are not in the table, because a new row would change every run on all cities."""


class CloudRegion(NamedTuple):
    """A region of AWS, Google Cloud or Azure, at the centre of its city. The data's README has the sources."""

    name: str
    provider: str
    city: str
    latitude_deg: float
    longitude_deg: float


@cache
def cities() -> Mapping[str, Mapping[str, float]]:
    """Return the coordinates of each built-in city by name, in the form of `[[ground_station]]` keys."""
    with (FOLDER / "data" / "cities.csv").open(encoding="utf-8", newline="") as file:
        rows = list(csv.DictReader(file))
    return {row["name"]: {key: float(value) for key, value in row.items() if key != "name"} for row in rows}


@cache
def cloud_regions() -> Mapping[str, CloudRegion]:
    """Return the cloud regions by their providers' names for them, such as us-east-1."""
    with (FOLDER / "data" / "cloud_regions.csv").open(encoding="utf-8", newline="") as file:
        rows = list(csv.DictReader(file))
    regions = (
        CloudRegion(row["name"], row["provider"], row["city"], float(row["latitude_deg"]), float(row["longitude_deg"]))
        for row in rows
    )
    return {region.name: region for region in regions}


def find_place(name: str) -> Mapping[str, Any] | None:
    """Return the `[[ground_station]]` keys of a known city or a cloud region."""
    return find_city(name) or find_region(name)


def find_region(name: str) -> Mapping[str, Any] | None:
    """Return the `[[ground_station]]` keys of a cloud region."""
    if (region := cloud_regions().get(city_key(name))) is None:
        return None
    # Without a city of its own, us-east-1 would count as the first host in "us-east".
    return {"city": region.name, "latitude_deg": region.latitude_deg, "longitude_deg": region.longitude_deg}


def find_city(name: str) -> Mapping[str, float] | None:
    """Return the coordinates of a city, in any spelling of its name: "São Paulo" is sao-paulo."""
    return cities().get(city_key(name)) or NAMED_ONLY.get(city_key(name))


def suggest_city(name: str, own: Iterable[str] = ()) -> str:
    """Return the hint `, did you mean …?` if `name` is a part or a misspelling of a known or `own` name; else ""."""
    key, known = city_key(name), (*cities(), *NAMED_ONLY, *map(city_key, own))
    partial = {f'"{city}"': None for city in known if key[1:] and (city.startswith(key) or key in city.split("-"))}
    partial |= {f'"{city}"': None for city in known if key.startswith(f"{city}-")}
    if meant := list(partial) or [f'"{region}"' for region in _regions_like(key)]:
        return f", did you mean {' or '.join(meant)}?"
    return did_you_mean(key, (*known, *cloud_regions()), _MISSPELT)


def _regions_like(key: str) -> list[str]:
    """Return the cloud regions that differ from `key` only in their hyphens, or else also in a number at the end.

    A hyphen can make another place: us-east-1 is in Virginia, and us-east1 in South Carolina.
    """
    letters = key.replace("-", "")
    regions = {region: region.replace("-", "") for region in cloud_regions()}
    alike = [region for region, own in regions.items() if own == letters]
    return alike or [region for region, own in regions.items() if own.rstrip(digits) == letters]


def expand_cities(tables: dict[str, object], folder: Path) -> Iterator[Mistake]:
    """Give coordinates to the ground stations that a scenario names only by city. Yield a mistake for each unknown
    city.

    `tables` is the parsed scenario file, and is changed in place. Each city in its `ground_stations` list becomes a
    `[[ground_station]]` table.
    """
    stations = tables.get("ground_station", [])
    if not isinstance(stations, list | tuple):
        return
    named: list[tuple[KeyPath, object]] = [
        (("ground_station", index, *(("name",) if isinstance(station, dict) else ())), station)
        for index, station in enumerate(stations)
    ]
    listed = tables.get("ground_stations")
    all_cities = listed == ALL_CITIES and not (folder / ALL_CITIES).is_file()
    if all_cities or (isinstance(listed, list | tuple) and all(isinstance(name, str) for name in listed)):
        del tables["ground_stations"]
        names = listed if isinstance(listed, list | tuple) else cities()
        named += [(("ground_stations", index), name) for index, name in enumerate(names)]
    expanded: list[object] = []
    for path, written in named:
        station = {"name": written} if isinstance(written, str) else written
        if isinstance(station, dict) and isinstance(name := station.get("name"), str) and _lacks_position(station):
            if (city := find_place(name)) is None:
                text = "needs latitude_deg and longitude_deg, as it is no known city or cloud region"
                yield Mistake(path, text + suggest_city(name), name)
            # An unknown city gets the coordinates 0, 0, so that later checks do not report it again.
            station = {**(city or {"latitude_deg": 0.0, "longitude_deg": 0.0}), **station}
        expanded.append(station)
    if expanded:
        tables["ground_station"] = expanded


def cities_among(endpoints: Iterable[object], stations: Iterable[str]) -> list[dict[str, object]]:
    """Return new `[[ground_station]]` tables for the known cities that `endpoints` name, as in gs/tokyo or net/tokyo.

    Cloud regions count as cities. Those whose names are already in `stations` are skipped.
    """
    known = set(map(city_key, stations))
    added: list[dict[str, object]] = []
    for endpoint in endpoints:
        kind, _, name = str(endpoint).partition("/")
        if kind in ("gs", "net") and city_key(name) not in known and (city := find_place(name)) is not None:
            known.add(city_key(name))
            added.append({"name": " ".join(name.split()), **city})
    return added


def separate_cities(stations: Sequence[dict[str, Any]]) -> None:
    """Make a station its own city if the number in its name would put it into that of a station far away.

    "Oslo 2" is in Oslo, but the region "West US 2" is not in "West US".
    """
    named = [(str(each.get("name")), each) for each in stations]
    numbered = [(name, each) for name, each in named if "city" not in each and without_number(name) != name]
    first = {city_key(name): each for name, each in reversed(named)} if numbered else {}
    for name, station in numbered:
        namesake = first.get(city_key(without_number(name)))
        if namesake is not None and _distance_km(station, namesake) > _CITY_KM:
            station["city"] = name


def _distance_km(*stations: Mapping[str, Any]) -> float:
    """Return the distance between two `[[ground_station]]` tables, or 0 if a position is invalid."""
    try:
        places = [
            GroundStation("", each["latitude_deg"], (each["longitude_deg"] + 180) % 360 - 180) for each in stations
        ]
        return float(great_circle_km(places)[0, 1])
    except KeyError, TypeError, ValueError:
        return 0.0


def _lacks_position(station: Mapping[str, object]) -> bool:
    """Return True if a ground station's table has no coordinates: no key begins with "lat" or "lon"."""
    return not any(str(key).startswith(("lat", "lon")) for key in station)
