"""Expands `committee.cities`: each replica gets a site of its own, in cities that are chosen by their shares."""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any, Final

from pydantic import TypeAdapter, ValidationError

from quorbit.consensus.float_sums import sum_in_order
from quorbit.scenario.cities import find_city, find_region, suggest_city
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.name_lookup import GROUND, TERRESTRIAL
from quorbit.scenario.place_names import city_key, place_key
from quorbit.scenario.quantities import CityShares, Count

MOST_SITES: Final = 50_000
"""Limit on the sites of one table. The delays between that many would need about 300 GB."""
_SITES: Final = {TERRESTRIAL: ("net", {"fibre_only": True}), GROUND: ("gs", {"fibre": False})}
"""For each location, the kind of its endpoints and the keys of its sites."""


def expand_sites(tables: dict[str, Any]) -> Iterator[Mistake]:
    """Replace `cities` in each `[[committee]]` table by new stations and a `select` that lists them.

    An invalid value is left in place for validation to report.
    """
    committees, stations = tables.get("committee"), tables.get("ground_station", [])
    if not isinstance(committees, list) or not isinstance(stations, list):
        return
    numbers = Counter[str]()
    for index, table in enumerate(committees):
        if not isinstance(table, dict) or "cities" not in table:
            continue
        path: KeyPath = ("committee", index, "cities")
        if "select" in table or table.get("on") not in (TERRESTRIAL, GROUND):
            del table["cities"]
            needs = 'takes the place of select, and needs on = "terrestrial" or "ground"'
            yield Mistake(path, f"{needs}; to place the replicas elsewhere, leave cities out")
        else:
            yield from _add_sites(table, path, stations, numbers)
    if stations:
        tables["ground_station"] = stations


def read_cities(table: Mapping[str, Any]) -> tuple[Mapping[str, float], int]:
    """Return the shares of a table's cities, and its number of replicas. Raises ValidationError."""
    shares = TypeAdapter(CityShares).validate_python(table["cities"])
    return shares, TypeAdapter(Count).validate_python(table.get("count", max(1, round(sum_in_order(shares.values())))))


def _add_sites(table: dict[str, Any], path: KeyPath, stations: list[Any], numbers: Counter[str]) -> Iterator[Mistake]:
    """Add the sites of one table to `stations`. `numbers` counts the sites in each city."""
    try:
        shares, count = read_cities(table)
    except ValidationError:
        return
    own = {city_key(str(each.get("name"))): each for each in stations if isinstance(each, dict)}
    positions = {city: _locate(city, own.get(city_key(city), {})) for city in shares}
    for city in shares:
        if not positions[city]:
            remedy = "; add a [[ground_station]] with this name, latitude_deg and longitude_deg"
            yield Mistake((*path, city), f"is no known city or cloud region{suggest_city(city, own) or remedy}")
    if count > MOST_SITES:
        yield Mistake(path, f"can place at most {MOST_SITES:,} replicas, not {count:,}; give a smaller count")
        return
    kind, keys = _SITES[table["on"]]
    taken = {place_key(str(each.get("name"))) for each in stations if isinstance(each, dict)}
    del table["cities"]
    table["select"] = []
    for city in apportion(shares, count):
        numbers[city] += 1
        while place_key(name := f"{city} {numbers[city]}") in taken:
            numbers[city] += 1
        taken.add(place_key(name))
        stations.append({"name": name, **(positions[city] or {"latitude_deg": 0.0, "longitude_deg": 0.0}), **keys})
        table["select"].append(f"{kind}/{name}")


def _locate(city: str, namesake: Mapping[str, Any]) -> Mapping[str, Any] | None:
    """Return the position of a known city, or else of the scenario's station of that name, or of a cloud region."""
    own = {key: namesake[key] for key in ("latitude_deg", "longitude_deg", "altitude_m") if key in namesake}
    return find_city(city) or own or find_region(city)


def apportion(shares: Mapping[str, float], count: int) -> Iterator[str]:
    """Yield `count` keys of `shares`, so that the first few are in proportion too (Sainte-Laguë's method)."""
    seats = dict.fromkeys(shares, 0)
    for _ in range(count):
        chosen = max(shares, key=lambda key: shares[key] / (2 * seats[key] + 1))
        seats[chosen] += 1
        yield chosen
