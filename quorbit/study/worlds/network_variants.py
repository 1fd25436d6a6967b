"""Builds the three versions of a scenario with satellites that the option `--worlds` compares.

The replicas are in cities connected by fibre, in cities connected through satellites, or on the satellites themselves.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

import numpy as np

from quorbit.escaping import command_line
from quorbit.network.space.constellation import Constellation
from quorbit.network.space.ground import GroundStation, positions_itrs_km, range_and_sine, up_vectors
from quorbit.scenario import CommitteeTable, Scenario
from quorbit.scenario.cities import ALL_CITIES, cities
from quorbit.scenario.host_values import values_of_hosts
from quorbit.scenario.name_lookup import GROUND, TERRESTRIAL, Places
from quorbit.study.worlds.host_moves import PLACE_TARGETS, seats_of, with_faults_on_hosts, with_own_rates
from quorbit.study.worlds.placements import IN_ORBIT, OVER_FIBRE, RELAYED
from quorbit.world.build import constellation_of
from quorbit.world.network_objects import stations_of

_DAY_MINUTES: Final = 24 * 60


def worlds_of(scenario: Scenario) -> Mapping[str, Callable[[Scenario], Scenario]]:
    """Return the three networks that `--worlds` compares, as {name: function that converts a scenario to that network}.

    The networks are fibre, satellite relay and replicas in orbit. Raises ValueError if the replicas of `scenario` are
    not at ground stations, or if it has too few satellites.
    """
    if not scenario.shell:
        raise ValueError("--worlds needs satellites in all variants, or in none")
    places = Places(scenario)
    if any(block.on not in (GROUND, TERRESTRIAL) for block in scenario.committee):
        stations = places.population(CommitteeTable(on=GROUND)) or 0
        more = [] if stations else [f"ground_stations={ALL_CITIES}"]
        count = min(places.replicas, stations or len(cities()))
        remedy = command_line("--set", *more, f'committee=[{{on="{GROUND}",count={count}}}]')
        raise ValueError(f"--worlds needs a committee of stations, which it also moves into orbit; add {remedy}")
    if places.replicas > (satellites := sum(map(places.satellites, scenario.shell))):
        raise ValueError(
            f"--worlds needs a satellite for each of {places.replicas} replicas, and there are {satellites}"
        )
    return {OVER_FIBRE: over_fibre, RELAYED: relayed, IN_ORBIT: in_orbit}


def over_fibre(scenario: Scenario) -> Scenario:
    """Return the scenario with its stations connected by fibre, or by its table of round-trip times if it has one."""
    network = scenario.network
    terrestrial = "fibre" if network.terrestrial == "none" else network.terrestrial
    stations = [each.model_copy(update={"fibre": True, "dish": None}) for each in scenario.ground_station]
    keys = {
        "shell": (),
        "ground_station": tuple(stations),
        "fault": tuple(fault for fault in scenario.fault if not fault.of_dish),
        "network": network.model_copy(update={"terrestrial": terrestrial, "hybrid": False}),
    }
    return _reattach_stations(scenario, TERRESTRIAL).model_copy(update=keys)


def relayed(scenario: Scenario) -> Scenario:
    """Return a copy of the scenario whose replicas stay at their ground stations, but talk through satellites."""
    scenario = with_own_rates(scenario)
    hosts = {seat.host.station.name: seat.host.station for seat in seats_of(scenario)}
    if scenario.real_chain is None and not any(station.fibre_only for station in hosts.values()):
        return _reattach_stations(scenario, GROUND)
    # These hosts would stay on their fibre, so each gets a dish in its place.
    dish = {"fibre_only": False, "fibre": False}
    stations = [each.model_copy(update=dish) if each.name in hosts else each for each in scenario.ground_station]
    at_dish = {f"net/{name}": f"gs/{name}" for name in hosts}
    clients = [each.model_copy(update={"at": at_dish.get(each.at, each.at)}) for each in scenario.client]
    needs_fibre = bool(scenario.follower) or any(client.at.startswith("net/") for client in clients)
    network = scenario.network.model_copy(update={"hybrid": scenario.network.hybrid and needs_fibre})
    moved = _reattach_stations(_with_moving_faults(scenario), GROUND)
    return moved.model_copy(update={"ground_station": tuple(stations), "client": tuple(clients), "network": network})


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
        place = {"on": shells, "select": select, "keep_order": True, "count": None, "offset": None}
        committee.append(table.model_copy(update=place | values_of_hosts(scenario, [seat.host for seat in own])))
    return _with_moving_faults(scenario).model_copy(update={"committee": tuple(committee)})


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


def _with_moving_faults(scenario: Scenario) -> Scenario:
    """Let faults follow the hosts of a city. In a real chain, the name of a station also means its host."""
    return with_faults_on_hosts(scenario, seats_of(scenario), PLACE_TARGETS if scenario.real_chain else ("city",))


def _reattach_stations(scenario: Scenario, place: str) -> Scenario:
    """Return the scenario with the same stations, connected by radio ("ground") or fibre ("terrestrial")."""

    def there(name: str) -> str:
        kind = {GROUND: "gs", TERRESTRIAL: "net"}[place]
        return f"{kind}/{name.partition('/')[2]}"

    committee = []
    for block in scenario.committee:
        select = block.select if isinstance(block.select, str) else tuple(map(there, block.select))
        committee.append(block.model_copy(update={"on": place, "select": select}))
    return scenario.model_copy(update={"committee": tuple(committee)})
