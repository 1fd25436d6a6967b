"""Says how a scenario differs from the preset of its chain. A result stores that, because presets change."""

from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from typing import Any, Final

from quorbit.consensus.float_sums import sum_in_order
from quorbit.consensus.replica import Lottery
from quorbit.example_menu import Example
from quorbit.scenario import Scenario, load_scenario
from quorbit.scenario.cities import find_place
from quorbit.scenario.host_sites import apportion
from quorbit.scenario.host_values import StationHost, station_hosts
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.key_sources import is_derived
from quorbit.scenario.merge.layers import tables_at
from quorbit.scenario.merge.origin import MODEL, TRANSPORT
from quorbit.scenario.mistakes import key_text
from quorbit.scenario.name_lookup import place_of
from quorbit.world.run_settings import Setup

_NOT_THE_CHAIN: Final = ("title", "question", "expectation", "seed", "duration_s", "duration_blocks", "expect", "mqtt")
_OF_STATIONS: Final = {"weight": "stakes", "uplink_mbps": "uplinks"}
_ARRAYS: Final = {"client": "clients", "follower": "followers", "shell": "satellites"}


def list_preset_changes(setup: Setup) -> list[str] | None:
    """Return a phrase for each change, with moves, the protocol and faults first; None without a preset."""
    scenario = setup.scenario
    name = None if scenario.real_chain is None else scenario.real_chain.preset
    if name is None:
        return None
    preset = _load_preset(name)
    ours, theirs = _without_default_network(scenario, _settings(scenario)), _settings(preset)
    changes = list(_describe_move(setup))
    if scenario.consensus.protocol != preset.consensus.protocol:
        changes.append(f"{scenario.consensus.protocol} instead of {preset.consensus.protocol}")
    changes += [f"{fault.kind} fault" for fault in scenario.fault if not fault.of_dish]
    changes += _describe_tables(scenario, name)
    changes += _changed_keys(ours, theirs, ())
    changes += [words for key, words in _ARRAYS.items() if getattr(scenario, key)]
    if scenario.shell and any(station.is_gateway for station in scenario.ground_station):
        changes.append("ground stations")
    return list(dict.fromkeys(changes))


@cache
def _load_preset(name: str) -> Scenario:
    return load_scenario(Example(name).file)


def _settings(scenario: Scenario) -> dict[str, Any]:
    """Return the keys that are compared one by one."""
    apart = (*_NOT_THE_CHAIN, *_ARRAYS, "fault", "committee", "ground_station")
    tables = {key: value for key, value in scenario.resolved().items() if key not in apart}
    for table, keys in (("consensus", ("protocol", "protocol_folder")), ("real_chain", ("name", "validation"))):
        for key in keys:
            tables[table].pop(key, None)
    if not scenario.client:
        del tables["workload"]["share_interval_ms"]
    return tables


def _without_default_network(scenario: Scenario, tables: dict[str, Any]) -> dict[str, Any]:
    """Drop the model and the transport where they follow from other changes."""
    network = tables["network"]
    if is_derived(scenario, MODEL):
        del network["model"]
    for key in list(network["transport"]):
        if is_derived(scenario, (*TRANSPORT, key)):
            del network["transport"][key]
    return tables


def _describe_move(setup: Setup) -> Iterator[str]:
    weights = setup.committee.weights
    moved = [at for at, endpoint in enumerate(setup.world.hosts) if place_of(endpoint) == "orbit"]
    if not moved:
        return
    stake = sum_in_order(weights[at] for at in moved if at < len(weights))
    if setup.scenario.consensus.epochs is None and stake:
        power = "mining power" if isinstance(setup.facts.shape, Lottery) else "stake"
        yield f"{100 * stake / sum_in_order(weights):.3g} % of the {power} in orbit"
    else:
        yield f"{len(moved):,} of {setup.hosts:,} hosts in orbit"


def _describe_tables(scenario: Scenario, preset: str) -> Iterator[str]:
    before = {table.name: table for table in _load_preset(preset).committee}
    cities = {table["name"]: table["cities"] for table in tables_at(Example(preset).tables, "committee")}
    for number, table in enumerate(scenario.committee):
        name = table.name or str(number)
        if (old := before.pop(name, None)) is None:
            yield f'new host group "{name}"'
            continue
        hosts = station_hosts(scenario, number)
        # A station's value wins over that of its table, which then says nothing about the hosts.
        own = [key for key in _OF_STATIONS if any(getattr(host.station, key) is not None for host in hosts)]
        ours, theirs = (each.model_dump(mode="json", exclude={"select", *own}) for each in (table, old))
        ours["count"] = len(hosts) or table.count
        yield from _changed_keys(ours, theirs, ("committee", name))
        yield from (f'own {_OF_STATIONS[key]} of "{name}"' for key in own)
        if not _are_in_cities(hosts, cities[name]):
            yield f'other locations of "{name}"'
    yield from (f'no host group "{name}"' for name in before)


def _are_in_cities(hosts: Sequence[StationHost], shares: Mapping[str, float]) -> bool:
    """Return True if `shares` would place as many hosts at the same positions. Their names depend on other tables."""
    cities = (find_place(city) or {} for city in apportion(shares, len(hosts)))
    usual = [(city.get("latitude_deg"), city.get("longitude_deg")) for city in cities]
    return usual == [(host.station.latitude_deg, host.station.longitude_deg) for host in hosts]


def _changed_keys(ours: Any, theirs: Any, path: KeyPath) -> Iterator[str]:
    if ours == theirs or ours is None:
        return
    if isinstance(ours, Mapping) and isinstance(theirs, Mapping):
        for key, value in ours.items():
            yield from _changed_keys(value, theirs.get(key), (*path, key))
    elif isinstance(ours, bool):
        yield f"{key_text(path)} = {str(ours).lower()}"
    elif isinstance(ours, int | float):
        yield f"{key_text(path)} = {ours:.8g}"
    elif isinstance(ours, str) and ours.isidentifier():  # a choice, and not the path of a file
        yield f"{key_text(path)} = {ours}"
    else:
        yield key_text(path)
