"""Lets hosts keep the stakes and uplinks of their stations when an override moves their table elsewhere."""

from collections.abc import Callable, Sequence
from typing import Any, Final

from quorbit.scenario.host_values import StationHost, station_hosts, values_of_hosts
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.layers import Layers, table_at, tables_at, walk
from quorbit.scenario.mistakes import ScenarioError
from quorbit.scenario.models import HOST_KEYS, Scenario
from quorbit.scenario.name_lookup import GROUND, PLANE, TERRESTRIAL
from quorbit.scenario.overrides import Setting

_PLACEMENT: Final = ("on", "select", "cities", "offset", "near")


def keep_host_values(
    layers: Layers, settings: Sequence[Setting], load: Callable[[Sequence[Setting]], Scenario]
) -> frozenset[KeyPath]:
    """Write the values of moved hosts into their tables, and return the keys of the stations that gave them.

    `load` loads the scenario with other settings, which tells where the hosts were.
    """
    tables = layers.tables
    moved = [number for number in range(len(tables_at(tables, "committee"))) if _has_moved(layers, number)]
    has_values = any(key in station for station in tables_at(tables, "ground_station") for key in HOST_KEYS)
    if not moved or not (has_values or (tables.get("ground_station") and "real_chain" in tables)):
        return frozenset()
    placing = {layers.overrides.get(("committee", number, key)) for number in moved for key in _PLACEMENT}
    try:
        before = load([each for each in settings if each.said not in placing])
    except ScenarioError:
        return frozenset()  # the hosts had no place before
    left: set[str] = set()
    for number in set(moved).intersection(range(len(before.committee))):
        hosts = station_hosts(before, number)
        is_listed = before.real_chain is not None and any(host.station.has_antenna for host in hosts)
        are_own = any(getattr(host.station, key) is not None for host in hosts for key in HOST_KEYS)
        if (is_listed or are_own) and _hand_over(layers, number, before, hosts):
            left.update(host.station.name for host in hosts)
    stations = [(at, each) for at, each in enumerate(tables_at(tables, "ground_station")) if each.get("name") in left]
    return frozenset(path for at, each in stations for path, _ in walk(each, ("ground_station", at)))


def _has_moved(layers: Layers, number: int) -> bool:
    on, cities = (("committee", number, key) for key in ("on", "cities"))
    return cities in layers.overrides or (on in layers.overrides and layers.get(on) not in (GROUND, TERRESTRIAL))


def _hand_over(layers: Layers, number: int, before: Scenario, hosts: Sequence[StationHost]) -> bool:
    """Give a table the values of `hosts`, except those that the user overrides. Return False if its size differs."""
    table = table_at(layers.tables, "committee", number)
    if not _fit_size(table, len(hosts), has_count=layers.is_own(("committee", number, "count"))):
        return False
    for key, value in values_of_hosts(before, hosts).items():
        if value is not None and ("committee", number, key) not in layers.overrides:
            table[key] = list(value) if isinstance(value, tuple) else value
    return True


def _fit_size(table: dict[str, Any], hosts: int, *, has_count: bool) -> bool:
    select = table.get("select", "spread")
    if not isinstance(select, str):
        return isinstance(select, list) and len(select) == hosts
    if select == "all" or select.startswith(PLANE):
        return False
    if not has_count and "cities" not in table:
        table["count"] = hosts
    return bool(table.get("count") == hosts)
