"""Finds the stake, the uplink and the kinds of links of each host, which come from its table or its station."""

from collections import Counter
from collections.abc import Collection, Sequence
from math import inf
from typing import Any, NamedTuple

import numpy as np

from quorbit.network.arrays import IntArray
from quorbit.node.random_streams import numpy_random, python_random, sample_indices
from quorbit.scenario.epoch_keys import Follower
from quorbit.scenario.models import CommitteeTable, Scenario
from quorbit.scenario.name_lookup import DRAWN, GROUND, TERRESTRIAL
from quorbit.scenario.network_keys import GroundStationTable


class StationHost(NamedTuple):
    station: GroundStationTable
    weight: float
    uplink_mbps: float | None


def station_hosts(scenario: Scenario, number: int) -> list[StationHost]:
    """Return the hosts of a `[[committee]]` table in the order of their replicas; none unless it is on the ground."""
    table = scenario.committee[number]
    if table.on not in (GROUND, TERRESTRIAL):
        return []
    taken: set[str] = set()
    for earlier in range(number if avoids_others(scenario, table) else 0):
        taken.update(_select_stations(scenario, earlier, taken))
    stations = _select_stations(scenario, number, taken)
    members = list(stations)
    weights = own_values(scenario, members, [table] * len(members), "weight")
    uplinks = own_values(scenario, members, [table] * len(members), "uplink_mbps")
    return [StationHost(stations[member], weights[at], uplinks[at]) for at, member in enumerate(members)]


def _select_stations(scenario: Scenario, number: int, taken: Collection[str]) -> dict[str, GroundStationTable]:
    """Return the stations of a host group by their endpoints. `taken` are the endpoints of earlier groups."""
    table = scenario.committee[number]
    if table.on not in (GROUND, TERRESTRIAL):
        return {}
    kind = "gs" if table.on == GROUND else "net"
    stations = {f"{kind}/{station.name}": station for station in scenario.ground_station}
    if isinstance(table.select, str):
        among = station_endpoints(scenario, table)
        count = len(among) if table.select == "all" else min(table.count or len(among), len(among))
        occupied = np.flatnonzero([endpoint in taken for endpoint in among])
        indices = select_indices(scenario, f"committee/{number}", table, count, len(among), occupied)
        members = [among[index] for index in indices]
    else:
        listed = stations.keys() & table.select
        members = [endpoint for endpoint in (table.select if table.keep_order else stations) if endpoint in listed]
    return {endpoint: stations[endpoint] for endpoint in members}


def values_of_hosts(scenario: Scenario, hosts: Sequence[StationHost]) -> dict[str, Any]:
    """Return the keys with which a table gives its replicas the values of `hosts`, in any place."""
    network = scenario.network
    uplinks = [host.uplink_mbps for host in hosts]
    if any(uplinks):  # a list has no gaps
        usual_mbps = 1e3 * network.terrestrial_rate_gbps if network.terrestrial_rate_of == "host" else inf
        uplinks = [mbps or usual_mbps for mbps in uplinks]
    return {"weight": _one_or_each([host.weight for host in hosts]), "uplink_mbps": _one_or_each(uplinks)}


def _one_or_each(values: Sequence[float | None]) -> object:
    return values[0] if len(set(values)) == 1 else tuple(values)


def own_values(scenario: Scenario, members: Sequence[str], blocks: Sequence[CommitteeTable], key: str) -> list[Any]:
    """Return each replica's value of `key`, which is one of `HOST_KEYS`. That of its station wins over its table's.

    `members` has each replica's endpoint, and `blocks` has each replica's `[[committee]]` table.
    """
    own = {
        f"{prefix}/{station.name}": getattr(station, key)
        for station in scenario.ground_station
        if getattr(station, key) is not None
        for prefix in ("gs", "net")
    }
    seated, values = Counter[int](), []
    for member, block in zip(members, blocks, strict=True):
        value = own.get(member, getattr(block, key))
        if isinstance(value, tuple):
            # Replicas are sorted, but values follow a listed `select`. Voters of later epochs repeat the values.
            is_listed = not isinstance(block.select, str) and member in block.select
            value = value[block.select.index(member) if is_listed else seated[id(block)] % len(value)]
        values.append(value)
        seated[id(block)] += 1
    return values


def avoids_others(scenario: Scenario, block: CommitteeTable) -> bool:
    """Return True if a group keeps off the endpoints of earlier groups."""
    return block.select in DRAWN and not scenario._origin.independent_draws


def select_indices(
    scenario: Scenario, stream: str, block: CommitteeTable, count: int, total: int, taken: IntArray
) -> list[int]:
    """Pick `count` of `total` endpoints, and return their indices, which are sorted without `keep_order`.

    `block.select` says how: evenly spread, stratified, at random, or the first ones. `stream` names the random stream.
    Draws avoid the indices `taken`, as long as others are free.
    """
    if block.select == "spread":
        return sorted((place * total // count + (block.offset or 0)) % total for place in range(count))
    if block.select not in DRAWN:
        return list(range(count))
    seed = scenario.seed if block.offset is None else block.offset
    edges = np.arange(count + 1) * total // max(count, 1) if block.select == "stratified" else None
    chosen: list[int]
    if edges is not None:
        chosen = numpy_random(seed, stream).integers(edges[:-1], edges[1:]).tolist()
    elif block.keep_order:
        chosen = python_random(seed, stream).sample(range(total), count)
    else:
        chosen = sample_indices(seed, stream, count, total)
    if len(taken) and avoids_others(scenario, block):
        _draw_again(chosen, taken, total, edges, numpy_random(seed, f"{stream}/again"))
    return chosen if block.keep_order else sorted(chosen)


def _draw_again(
    chosen: list[int], taken: IntArray, total: int, edges: IntArray | None, rng: np.random.Generator
) -> None:
    """Replace those of `chosen` that are `taken` by free indices, if possible from their own part between `edges`."""
    is_free = np.ones(total, dtype=np.bool_)
    is_free[taken] = is_free[chosen] = False
    unplaced = []
    for place in np.flatnonzero(np.isin(chosen, taken)).tolist():
        if edges is not None and (part := is_free[edges[place] : edges[place + 1]]).any():
            chosen[place] = int(edges[place] + rng.choice(np.flatnonzero(part)))
            is_free[chosen[place]] = False
        else:
            unplaced.append(place)
    for place, index in zip(unplaced, rng.permutation(np.flatnonzero(is_free)), strict=False):
        chosen[place] = int(index)


class HostLinks(NamedTuple):
    antenna: bool
    fibre: bool


def links_by_endpoint(scenario: Scenario) -> dict[str, HostLinks]:
    """Return the links that a host or a client can use at each endpoint on the ground.

    `committee.on` does not tell: under `network.hybrid`, gs/NAME and net/NAME are one place with all of its links.
    """
    hybrid = scenario.network.hybrid
    has_satellites = any(shell.ground_links for shell in scenario.shell)
    found = {}
    for station in scenario.ground_station:
        antenna = station.has_antenna and has_satellites
        found[f"gs/{station.name}"] = HostLinks(antenna, station.fibre and hybrid)
        found[f"net/{station.name}"] = HostLinks(antenna and hybrid, station.fibre)
    return found


def endpoints_with_antenna(scenario: Scenario) -> set[str]:
    return {endpoint for endpoint, links in links_by_endpoint(scenario).items() if links.antenna}


def station_endpoints(scenario: Scenario, group: CommitteeTable | Follower) -> list[str]:
    """Return the endpoints on the ground that a group names, or selects from. A study draws anew in each repetition."""
    if group.on not in (GROUND, TERRESTRIAL):
        return []
    if not isinstance(group.select, str):
        return list(group.select)
    kind = "gs" if group.on == GROUND else "net"
    return [f"{kind}/{station.name}" for station in scenario.ground_station if station.has_antenna]


def links_of_group(scenario: Scenario, group: CommitteeTable | Follower) -> HostLinks:
    """Return the links that some host of a group may have; neither kind unless it is on the ground."""
    endpoints = set(station_endpoints(scenario, group))
    hosts = [links for endpoint, links in links_by_endpoint(scenario).items() if endpoint in endpoints]
    return HostLinks(any(host.antenna for host in hosts), any(host.fibre for host in hosts))
