"""Builds the three versions of a scenario with satellites that the option `--worlds` compares.

The replicas are in cities connected by fibre, in cities connected through satellites, or on the satellites themselves.
"""

from collections.abc import Callable, Iterator, Mapping
from copy import replace
from functools import partial
from itertools import count
from typing import Any, Final

import numpy as np

from quorbit.escaping import command_line
from quorbit.network.space.constellation import Constellation
from quorbit.network.space.ground import GroundStation, positions_itrs_km, range_and_sine, up_vectors
from quorbit.scenario import CommitteeTable, Scenario
from quorbit.scenario.cities import ALL_CITIES, cities
from quorbit.scenario.epoch_keys import Follower
from quorbit.scenario.host_values import values_of_hosts
from quorbit.scenario.name_lookup import GROUND, TERRESTRIAL, Places, as_committee_table
from quorbit.scenario.network_keys import GroundStationTable
from quorbit.study.worlds.host_moves import PLACE_TARGETS, PlacedHost, faults_on_hosts, seats_of, with_own_rates
from quorbit.study.worlds.placements import IN_ORBIT, OVER_FIBRE, RELAYED
from quorbit.world.build import constellation_of
from quorbit.world.network_objects import stations_of
from quorbit.world.replica_placement import select_endpoints

_DAY_MINUTES: Final = 24 * 60
_DISH: Final[dict[str, Any]] = {"fibre_only": False, "customer": False, "fibre": False}
"""The keys that replace a site's fibre by an antenna."""


def worlds_of(scenario: Scenario) -> Mapping[str, Callable[[Scenario], Scenario]]:
    """Return the three networks that `--worlds` compares, as {name: function that converts a scenario to that network}.

    The networks are fibre, satellite relay and replicas in orbit. Raises ValueError if the replicas of `scenario` are
    not at ground stations, if a client is on a satellite, or if it has too few satellites.
    """
    if not scenario.shell:
        raise ValueError("--worlds needs satellites in all variants, or in none")
    places = Places(scenario)
    if any(block.on not in (GROUND, TERRESTRIAL) for block in scenario.committee):
        stations = places.population(CommitteeTable(on=GROUND)) or 0
        more = [] if stations else [f"ground_stations={ALL_CITIES}"]
        replicas = min(places.replicas, stations or len(cities()))
        remedy = command_line("--set", *more, f'committee=[{{on="{GROUND}",count={replicas}}}]')
        raise ValueError(f"--worlds needs a committee of stations, which it also moves into orbit; add {remedy}")
    for number, client in enumerate(scenario.client):
        if not _is_station(client.at):
            raise ValueError(
                f"--worlds has a world without satellites, so client[{number}] cannot be at {client.at};"
                " give it a station, as gs/NAME"
            )
    if places.replicas > (satellites := sum(map(places.satellites, scenario.shell))):
        raise ValueError(
            f"--worlds needs a satellite for each of {places.replicas} replicas, and there are {satellites}"
        )
    moves = {OVER_FIBRE: over_fibre, RELAYED: relayed, IN_ORBIT: in_orbit}
    return {name: partial(_move_apart, move) for name, move in moves.items()}


def _move_apart(move: Callable[[Scenario], Scenario], scenario: Scenario) -> Scenario:
    return move(_with_second_sites(scenario))


def over_fibre(scenario: Scenario) -> Scenario:
    """Return the scenario with its stations connected by fibre, or by its table of round-trip times if it has one."""
    network = scenario.network
    terrestrial = "fibre" if network.terrestrial == "none" else network.terrestrial
    stations = [replace(each, fibre=True, dish=None) for each in scenario.ground_station]
    on_fibre = replace(
        _reattach_stations(scenario, TERRESTRIAL),
        shell=(),
        ground_station=tuple(stations),
        fault=tuple(fault for fault in scenario.fault if not fault.of_dish),
        network=replace(network, terrestrial=terrestrial, hybrid=False),
    )
    return _reattach_users(_with_listed_followers(on_fibre, scenario), TERRESTRIAL, scenario)


def relayed(scenario: Scenario) -> Scenario:
    """Return a copy of the scenario whose replicas stay at their ground stations, but talk through satellites."""
    scenario = with_own_rates(scenario)
    hosts = {seat.host.station.name: seat.host.station for seat in seats_of(scenario)}
    if scenario.real_chain is None and not any(station.fibre_only for station in hosts.values()):
        return _connect_users(_reattach_stations(scenario, GROUND), scenario)
    # These hosts would stay on their fibre, so each gets a dish in its place.
    stations = [replace(each, **_DISH) if each.name in hosts else each for each in scenario.ground_station]
    at_dish = {f"net/{name}": f"gs/{name}" for name in hosts}
    clients = [replace(each, at=at_dish.get(each.at, each.at)) for each in scenario.client]
    needs_fibre = bool(scenario.follower) or any(client.at.startswith("net/") for client in clients)
    network = replace(scenario.network, hybrid=scenario.network.hybrid and needs_fibre)
    moved = _reattach_stations(scenario, GROUND)
    moved = replace(moved, ground_station=tuple(stations), client=tuple(clients), network=network)
    return _with_moving_faults(_connect_users(moved, scenario), scenario)


def in_orbit(scenario: Scenario) -> Scenario:
    """Return the scenario with each replica moved from its ground station to a satellite.

    Each replica takes the nearest satellite that is not yet taken, judged by the positions at the start of the run.
    """
    scenario = with_own_rates(scenario)
    seats = seats_of(scenario)
    constellation, _, taken = _nearest_satellites(scenario)
    committee = []
    for number, table in enumerate(scenario.committee):
        own = [seat for seat in seats if seat.table == number]
        select = tuple(constellation.endpoints[taken[seat.replica]] for seat in own)
        shells = tuple(dict.fromkeys(endpoint.split("/")[1] for endpoint in select))
        place: dict[str, Any] = {"on": shells, "select": select, "keep_order": True, "count": None, "offset": None}
        committee.append(replace(table, **(place | values_of_hosts(scenario, [seat.host for seat in own]))))
    moved = replace(scenario, committee=tuple(committee))
    return _with_moving_faults(_connect_users(moved, scenario), scenario)


def minutes_above_cities(scenario: Scenario) -> int | None:
    """Return when half of the hosts `in_orbit` are below their cities' horizons; None if that takes over a day."""
    constellation, stations, taken = _nearest_satellites(scenario)
    satellites, ground_km, up = constellation.subset(np.array(taken)), positions_itrs_km(stations), up_vectors(stations)
    for minute in range(1, _DAY_MINUTES):
        _, sine = range_and_sine(ground_km, up, satellites.positions_itrs_km(60.0 * minute))
        if 2 * np.count_nonzero(sine < 0) >= len(taken):
            return minute
    return None


def _nearest_satellites(scenario: Scenario) -> tuple[Constellation, list[GroundStation], list[int]]:
    """Return the constellation, and for each replica its station and the index of its satellite."""
    constellation = constellation_of(scenario)
    assert constellation is not None, "a scenario with three worlds has satellites"
    by_name = {station.name: station for station in stations_of(scenario)}
    stations = [by_name[seat.host.station.name] for seat in seats_of(scenario)]
    satellites_km = constellation.positions_itrs_km(0.0)
    taken: list[int] = []
    for place_km in positions_itrs_km(stations):
        range_km = np.linalg.norm(satellites_km - place_km, axis=1)
        range_km[taken] = np.inf
        taken.append(int(np.nanargmin(range_km)))
    return constellation, stations, taken


def _with_moving_faults(world: Scenario, before: Scenario) -> Scenario:
    """Let faults follow the hosts of a city. In a real chain, the name of a station also means its host."""
    kinds = PLACE_TARGETS if before.real_chain else ("city",)
    return replace(world, fault=faults_on_hosts(before, world, seats_of(before), kinds))


def _is_station(endpoint: str) -> bool:
    return endpoint.startswith(("gs/", "net/"))


def _station_of(endpoint: str) -> str:
    return endpoint.partition("/")[2]


def _attach(endpoint: str, place: str) -> str:
    """Return the name that a station's endpoint has by radio ("ground") or on fibre ("terrestrial")."""
    return f"{'gs' if place == GROUND else 'net'}/{_station_of(endpoint)}"


def _endpoint_of(seat: PlacedHost, table: CommitteeTable) -> str:
    return f"{'gs' if table.on == GROUND else 'net'}/{seat.host.station.name}"


def _reattach_stations(scenario: Scenario, place: str) -> Scenario:
    """Return the scenario with its replicas at the same stations, connected by radio or by fibre."""
    committee = []
    for block in scenario.committee:
        select = block.select if isinstance(block.select, str) else tuple(_attach(each, place) for each in block.select)
        committee.append(replace(block, on=place, select=select))
    return replace(scenario, committee=tuple(committee))


# Clients and followers, which stay at their stations in every world


def _with_second_sites(scenario: Scenario) -> Scenario:
    """Give a follower its own site if it has the fibre of a replica's station, or the antenna of one on fibre.

    In some world both would have the same endpoint.
    """
    hosts = {_endpoint_of(seat, scenario.committee[seat.table]) for seat in seats_of(scenario)}
    listed = _list_followers(scenario)
    following = {*table.select for table in listed if table.on in (GROUND, TERRESTRIAL)} - hosts
    stations, moves = list[GroundStationTable](), dict[str, str]()
    taken = {each.name for each in scenario.ground_station}
    for station in scenario.ground_station:
        stations.append(station)  # a second site comes next, so that followers keep their numbers
        for place, other in ((GROUND, TERRESTRIAL), (TERRESTRIAL, GROUND)):
            endpoint = _attach(f"gs/{station.name}", place)
            if endpoint in following and _attach(endpoint, other) in hosts:
                second = next(each for each in (f"{station.name} {n}" for n in count(2)) if each not in taken)
                keys = _DISH if place == GROUND else {"fibre_only": True, "dish": None}
                stations.append(replace(station, **(keys | {"name": second})))
                moves[endpoint] = _attach(f"gs/{second}", place)
                taken.add(second)
    if not moves or scenario.consensus.epochs:
        return scenario
    apart = replace(_with_listed_hosts(scenario, scenario), ground_station=tuple(stations), follower=tuple(listed))
    return _move_users(apart, moves, _map_targets(scenario, moves))


def _map_targets(scenario: Scenario, moves: Mapping[str, str]) -> dict[str, list[str]]:
    """Return what replaces a fault's target, so that it hits the same hosts after followers made these `moves`."""
    if not scenario.network.hybrid:
        return {old: [new] for old, new in moves.items()}
    # In a hybrid network, either name of a station means all of its hosts.
    seats, targets = seats_of(scenario), dict[str, list[str]]()
    for old, new in moves.items():
        replicas = [f"replica/{seat.replica}" for seat in seats if seat.host.station.name == _station_of(old)]
        targets |= {_attach(old, place): [*replicas, new] for place in (GROUND, TERRESTRIAL)}
    return targets


def _list_followers(scenario: Scenario) -> list[Follower]:
    """Return the tables of followers with lists of endpoints, unless they select none."""
    listed, taken = [], [_endpoint_of(seat, scenario.committee[seat.table]) for seat in seats_of(scenario)]
    for number, table in enumerate(scenario.follower):
        endpoints, _ = select_endpoints(scenario, None, as_committee_table(table), ("follower", number), taken)
        taken += endpoints
        listed.append(Follower(on=table.on, select=tuple(endpoints)) if endpoints else table)
    return listed


def _with_listed_followers(world: Scenario, before: Scenario) -> Scenario:
    """List the followers that were at stations `before` the move, so that none appears where a replica has left."""
    listed = _list_followers(before)
    # Under epochs, a candidate's station has a follower while it does not vote.
    hosting = set() if before.consensus.epochs else {seat.host.station.name for seat in seats_of(before)}
    kept = []
    for table in listed:
        if table.on not in (GROUND, TERRESTRIAL):
            kept.append(table)
        elif select := tuple(each for each in table.select if _station_of(each) not in hosting):
            kept.append(Follower(on=table.on, select=select))
    return replace(world, follower=tuple(kept or listed))  # if none is left, the run says why


def _list_users(world: Scenario) -> Iterator[str]:
    """Yield the endpoints of the clients and the listed followers that are at stations."""
    yield from filter(_is_station, (client.at for client in world.client))
    for table in world.follower:
        if table.on in (GROUND, TERRESTRIAL):
            yield from table.select


def _connect_users(world: Scenario, before: Scenario) -> Scenario:
    """Let clients and followers reach the satellites: through gateways if there are any, or else by own antennas."""
    world = _with_listed_followers(world, before)
    if world.network.hybrid and any(station.is_gateway for station in world.ground_station):
        return world
    on_fibre = {each.name for each in world.ground_station if not each.has_antenna}
    if new_dishes := on_fibre.intersection(map(_station_of, _list_users(world))):
        stations = [replace(each, **_DISH) if each.name in new_dishes else each for each in world.ground_station]
        world = replace(_with_listed_hosts(world, before), ground_station=tuple(stations))
    return _reattach_users(world, GROUND, before)


def _with_listed_hosts(world: Scenario, before: Scenario) -> Scenario:
    """List the replicas' stations, because a rule in `select` would also choose among new sites and antennas."""
    committee, seats = list(world.committee), seats_of(before)
    for number, table in enumerate(world.committee):
        if isinstance(table.select, str):
            select = tuple(_endpoint_of(seat, table) for seat in seats if seat.table == number)
            committee[number] = replace(table, select=select, keep_order=True, offset=None)
    return replace(world, committee=tuple(committee))


def _reattach_users(world: Scenario, place: str, before: Scenario) -> Scenario:
    """Connect clients and listed followers by radio or by fibre. The faults that name them follow."""
    moves = {endpoint: _attach(endpoint, place) for endpoint in _list_users(world)}
    # A fault on a replica's station must not silently become one on the client there alone.
    hosting = {seat.host.station.name for seat in seats_of(before)}
    moved = _move_users(world, moves, {old: [new] for old, new in moves.items() if _station_of(old) not in hosting})
    followers = [
        Follower(on=place, select=table.select) if table.on in (GROUND, TERRESTRIAL) else table
        for table in moved.follower
    ]
    return replace(moved, follower=tuple(followers))


def _move_users(world: Scenario, moves: Mapping[str, str], targets: Mapping[str, list[str]]) -> Scenario:
    """Give new endpoints to clients, listed followers and faults' victims. `targets` replaces the faults' targets."""
    clients = [replace(client, at=moves.get(client.at, client.at)) for client in world.client]
    followers = list(world.follower)
    for number, table in enumerate(followers):
        if table.on in (GROUND, TERRESTRIAL):
            followers[number] = Follower(on=table.on, select=tuple(moves.get(each, each) for each in table.select))
    faults = []
    for fault in world.fault:
        old = {"target": fault.targets, "victims": fault.victim_names or ()}
        new = {"victims": tuple(moves.get(name, name) for name in old["victims"])}
        if not fault.of_dish:
            new["target"] = tuple(*targets.get(name, [name]) for name in old["target"])
        changed: dict[str, Any] = {key: names for key, names in new.items() if names != old[key]}
        faults.append(replace(fault, **changed))
    return replace(world, client=tuple(clients), follower=tuple(followers), fault=tuple(faults))
