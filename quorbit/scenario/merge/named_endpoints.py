"""Completes the names by which a scenario refers to endpoints, cities and host groups."""

from collections.abc import Sequence
from typing import TypeGuard

from quorbit.scenario.cities import cities_among
from quorbit.scenario.merge.layers import tables_at
from quorbit.scenario.name_lookup import GROUND, TERRESTRIAL
from quorbit.scenario.place_names import PlaceNames, city_key, without_number

_ENDPOINT_KEYS = {
    "committee": ("select",),
    "follower": ("select",),
    "client": ("at",),
    "fault": ("target", "victims"),
    "program": ("at",),
}
"""For each array of tables, the keys whose values can name endpoints."""


def resolve_names(tables: dict[str, object]) -> None:
    """Give each endpoint that the parsed `tables` name its station and its usual spelling."""
    _add_named_cities(tables)
    _normalise_endpoints(tables)
    _complete_targets(tables)


def _add_named_cities(tables: dict[str, object]) -> None:
    """Add a ground station for each known city in which the scenario places a replica, a client or a program.

    Nothing is added if a committee selects its replicas from all stations, because a new station would change that
    selection.
    """
    stations, committees = (
        tables.get("ground_station", []),
        tables_at(tables, "committee") + tables_at(tables, "follower"),
    )
    chooses = any(each.get("on") in (GROUND, TERRESTRIAL) and not _is_list(each.get("select")) for each in committees)
    if chooses or not isinstance(stations, list):
        return
    written = [each.get("select") for each in committees]
    written += [each.get("at") for array in ("client", "program") for each in tables_at(tables, array)]
    endpoints = [*(value if _is_list(value) else [value]) for value in written]
    if added := cities_among(endpoints, (str(table.get("name")) for table in tables_at(tables, "ground_station"))):
        tables["ground_station"] = [*stations, *added]


def _is_list(value: object) -> TypeGuard[Sequence[object]]:
    return isinstance(value, list | tuple)


def _normalise_endpoints(tables: dict[str, object]) -> None:
    """Rewrite references such as gs/new-york and sat/s1/2/7 to the spellings of their endpoints."""
    names = PlaceNames(str(table.get("name")) for table in tables_at(tables, "ground_station"))

    def each(value: object) -> object:
        if isinstance(value, list):
            return [each(item) for item in value]
        return names.spell(value) if isinstance(value, str) else value

    for array, keys in _ENDPOINT_KEYS.items():
        for table in tables_at(tables, array):
            table.update({key: each(table[key]) for key in keys if key in table})


def _complete_targets(tables: dict[str, object]) -> None:
    """Rewrite a fault's target that is only the name of a table or a city to committee/NAME or city/NAME."""
    faults = tables_at(tables, "fault")
    names = [table.get("name") for table in tables_at(tables, "committee")]
    stations = tables_at(tables, "ground_station") if faults else []
    cities = {city_key(str(each.get("city") or without_number(str(each.get("name"))))) for each in stations}

    def complete(value: object) -> object:
        if isinstance(value, list):
            return [complete(item) for item in value]
        if not isinstance(value, str) or "/" in value or value in ("all", "ground"):
            return value
        if value in names:
            return f"committee/{value}"
        return f"city/{value}" if city_key(value) in cities else value

    for fault in faults:
        fault.update({key: complete(fault[key]) for key in _ENDPOINT_KEYS["fault"] if key in fault})
