"""Completes the names by which a scenario refers to endpoints, cities and host groups."""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final, TypeGuard

from quorbit.scenario.base import UnreadableError
from quorbit.scenario.cities import cities_among
from quorbit.scenario.merge.layers import table_at, tables_at
from quorbit.scenario.models import LEADER
from quorbit.scenario.name_lookup import GROUND, TERRESTRIAL, Places
from quorbit.scenario.place_names import PlaceNames, city_key, on_fibre, without_number
from quorbit.scenario.validation.key_validation import Reader

_ENDPOINT_KEYS = {
    "committee": ("select",),
    "follower": ("select",),
    "client": ("at",),
    "fault": ("target", "victims"),
    "program": ("at",),
}
"""For each array of tables, the keys whose values can name endpoints."""
_PREFIXES: Final = ("lab/", "replica/", "committee/")
"""The beginnings of the addresses in a laboratory."""


def resolve_names(tables: dict[str, object], folder: Path) -> None:
    """Give each endpoint that the parsed `tables` name its station and its usual spelling."""
    _add_named_cities(tables)
    _normalise_endpoints(tables)
    _complete_targets(tables)
    names_in_file = _read_names_in_file(tables, folder)
    _resolve_names_in_file(tables, names_in_file)
    _complete_replica_numbers(tables, names_in_file)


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


def _rewrite_references(tables: dict[str, object], rewrite: Callable[[str], str]) -> None:
    """Apply `rewrite` to each name by which the tables may refer to an endpoint."""
    for array, keys in _ENDPOINT_KEYS.items():
        _rewrite_values(tables_at(tables, array), keys, lambda name: rewrite(name) if isinstance(name, str) else name)


def _rewrite_values(array: Sequence[dict[str, Any]], keys: Sequence[str], rewrite: Callable[[Any], object]) -> None:
    """Apply `rewrite` to the values of `keys` in each table of `array`, or to their entries if they are lists."""
    for table in array:
        for key in filter(table.__contains__, keys):
            value = table[key]
            table[key] = list(map(rewrite, value)) if _is_list(value) else rewrite(value)


def move_endpoints_to_fibre(tables: dict[str, object]) -> None:
    """Rewrite gs/NAME to net/NAME, for a scenario without satellites."""
    _rewrite_references(tables, on_fibre)


def _normalise_endpoints(tables: dict[str, object]) -> None:
    """Rewrite references such as gs/new-york and sat/s1/2/7 to the spellings of their endpoints."""
    names = PlaceNames(str(table.get("name")) for table in tables_at(tables, "ground_station"))
    _rewrite_references(tables, names.spell)


def _complete_targets(tables: dict[str, object]) -> None:
    """Rewrite a fault's target that is only the name of a table or a city to committee/NAME or city/NAME."""
    faults = tables_at(tables, "fault")
    names = [table.get("name") for table in tables_at(tables, "committee")]
    stations = tables_at(tables, "ground_station") if faults else []
    cities = {city_key(str(each.get("city") or without_number(str(each.get("name"))))) for each in stations}

    def complete(value: object) -> object:
        if not isinstance(value, str) or "/" in value or value in ("all", "ground"):
            return value
        if value in names:
            return f"committee/{value}"
        return f"city/{value}" if city_key(value) in cities else value

    _rewrite_values(faults, _ENDPOINT_KEYS["fault"], complete)


def _read_names_in_file(tables: dict[str, object], folder: Path) -> list[str]:
    """Return the names that the delay matrix or the contact plan has for lab/0, lab/1 and so on."""
    if "file" not in table_at(tables, "network"):
        return []
    draft = Reader(folder, to_run=False).scenario({key: tables[key] for key in ("network", "start") if key in tables})
    try:
        return Places(draft).names_in_file
    except UnreadableError:  # validation reports that
        return []


def _resolve_names_in_file(tables: dict[str, object], names: Sequence[str]) -> None:
    """Rewrite the `names` of a delay matrix or a contact plan to their endpoints, also as the ends of a link."""
    known = PlaceNames(names)

    def find(name: str) -> str:
        # A number may also mean a replica, and what has a meaning without the file keeps it.
        is_reserved = name.isdecimal() or name in ("all", "ground", LEADER) or name.startswith(_PREFIXES)
        found = None if is_reserved else known.find(name)
        return name if found is None else f"lab/{names.index(found)}"

    def resolve(value: object) -> object:
        if not isinstance(value, str):
            return value
        if value.startswith("link/"):
            return "link/" + "~".join(map(find, value.removeprefix("link/").split("~")))
        return find(value)

    for array in ("client", "fault", "program"):
        _rewrite_values(tables_at(tables, array), _ENDPOINT_KEYS[array], resolve)


def _complete_replica_numbers(tables: dict[str, object], names_in_file: Sequence[str]) -> None:
    """Rewrite a target that is only a number to replica/N, unless the file of delays calls another place so."""
    ambiguous = {name for place, name in enumerate(names_in_file) if name != str(place)}

    def complete(value: object) -> object:
        is_number = isinstance(value, int) and not isinstance(value, bool)
        return f"replica/{value}" if is_number and str(value) not in ambiguous else value

    _rewrite_values(tables_at(tables, "fault"), _ENDPOINT_KEYS["fault"], complete)
    _rewrite_values(tables_at(tables, "client"), ("to",), complete)
