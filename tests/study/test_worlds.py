"""Three worlds: the same cities over fibre, relayed, and on the satellites above them."""

import numpy as np
import pytest

from quorbit import load_scenario, simulate
from quorbit.network.space.ground import positions_itrs_km
from quorbit.study.worlds.network_variants import worlds_of
from quorbit.world.build import build_world
from quorbit.world.network_objects import stations_of
from tests.ideal import make_scenario


def test_every_world_has_the_same_replicas_in_the_same_order() -> None:
    scenario = load_scenario("ground_relay_pbft")
    skies = {name: build_world(world(scenario)) for name, world in worlds_of(scenario).items()}
    fibre, relayed, orbit = (world.delays.endpoints for world in skies.values())
    assert [name.removeprefix("net/") for name in fibre] == [name.removeprefix("gs/") for name in relayed]
    assert len(set(orbit)) == len(orbit) == len(relayed)
    constellation = skies["in orbit"].constellation
    assert constellation is not None
    satellites_km = constellation.positions_itrs_km(0.0)
    names = [f"gs/{each.name}" for each in scenario.ground_station]
    places = dict(zip(names, positions_itrs_km(stations_of(scenario)), strict=True))
    for satellite, station in zip(orbit, relayed, strict=True):
        range_km = np.linalg.norm(satellites_km[constellation.endpoints.index(satellite)] - places[station])
        assert range_km < 1500, "a satellite of Starlink's first shell is never further from a city than that"


def test_satellites_must_be_as_many_as_replicas() -> None:
    scenario = load_scenario(
        "ground_relay_pbft", ["shell.0.planes=3", "shell.0.satellites_per_plane=1", "shell.0.phasing=0"]
    )
    with pytest.raises(ValueError, match="and there are 3"):
        worlds_of(scenario)


HOSTS = ["gs/London", "gs/Paris", "gs/Tokyo", "gs/Sydney"]
STATIONS = {
    "duration_s": 1.5,
    "constellation": "starlink_shell1",
    "ground_stations": ["London", "Paris", "Tokyo", "Sydney", "Frankfurt", "Singapore"],
    "consensus": {"protocol": "pbft"},
    "compute": {"signatures": "modelled"},
    "network": {"terrestrial": "fibre"},
    "committee": [{"on": "ground", "select": HOSTS}],
}
HYBRID = {"network": {"terrestrial": "fibre", "hybrid": True}}
OFFICE = {"name": "Office", "latitude_deg": 45, "longitude_deg": 9}
IN_CITIES = {"committee": [{"on": "terrestrial", "cities": {"Madrid": 2, "Seoul": 2}}]}


def client_at(endpoint):
    return {"client": [{"at": endpoint, "transactions_per_s": 20}]}


USERS = {
    "client at a host": client_at("gs/Tokyo"),
    "client on fibre": client_at("net/Frankfurt"),
    "client without antenna": client_at("net/Office")
    | {"ground_station": [OFFICE | {"fibre_only": True}], "committee": [{"on": "ground", "count": 4}]},
    "customer": client_at("net/Office") | HYBRID | {"ground_station": [OFFICE | {"customer": True}]},
    "client in a city": client_at("net/Seoul 1") | IN_CITIES,
    "censored client": client_at("gs/Tokyo")
    | {"fault": [{"kind": "byzantine", "behaviour": "censor", "target": "replica/3", "victims": "gs/Tokyo"}]},
    "slow client": client_at("net/Frankfurt") | {"fault": [{"kind": "slow", "delay_ms": 5, "target": "net/Frankfurt"}]},
    "followers by radio": {"follower": [{"on": "ground"}]},
    "followers on fibre": {"follower": [{"on": "terrestrial", "select": ["net/Frankfurt", "net/Singapore"]}]},
    "followers on the fibre of hosts": {"follower": [{"on": "terrestrial", "select": ["net/Paris", "net/Tokyo"]}]}
    | HYBRID,
    "followers at the antennas of hosts": {
        "follower": [{"on": "ground", "count": 2}],
        "committee": [{"on": "terrestrial", "count": 4, "select": "first"}],
    }
    | HYBRID,
    "followers behind gateways": {"follower": [{"on": "terrestrial", "count": 2}]} | HYBRID | IN_CITIES,
}


@pytest.mark.validate
@pytest.mark.parametrize("users", USERS)
def test_clients_and_followers_at_stations_are_served_in_every_world(users) -> None:
    scenario = make_scenario(STATIONS | USERS[users])
    sites, hosts = set(), []
    for world in worlds_of(scenario).values():
        moved = world(scenario)
        built = build_world(moved)
        result = simulate(moved, sky=built)
        hosts.append([endpoint.partition("/")[2] for endpoint in built.delays.endpoints])
        assert not [each for each in result.warnings if "reach" in each]
        if scenario.client:
            assert result.workload.final > 5
        else:
            assert result.followers.t100_ms.count > 0
        sites.add(tuple(endpoint.partition("/")[2] for endpoint in built.all_delays.endpoints[4:]))
    assert hosts[0] == hosts[1], "relayed replicas are at the same stations as over fibre"
    assert [len(each) for each in sites] == [1 if scenario.client else 2]


@pytest.mark.validate
@pytest.mark.parametrize("target", ["net/Paris", "gs/Paris"])
def test_followers_at_the_stations_of_hosts_keep_their_numbers_and_faults(target) -> None:
    def describe(scenario):
        built = build_world(scenario, warn=False)
        cities = [each.partition("/")[2].removesuffix(" 2") for each in built.all_delays.endpoints[4:]]
        return cities, built.target(built.faults[0].targets).replicas

    followers = [{"on": "terrestrial"}, {"on": "terrestrial", "select": ["net/Paris"]}]
    fault = {"kind": "slow", "delay_ms": 5, "target": target}
    scenario = make_scenario(STATIONS | HYBRID | {"follower": followers, "fault": [fault]})
    written = describe(scenario)
    assert len(written[1]) == 2, "a replica and a follower"
    assert [describe(world(scenario)) for world in worlds_of(scenario).values()] == [written] * 3


def test_a_client_on_a_satellite_is_refused() -> None:
    with pytest.raises(ValueError, match=r"client\[0\] cannot be at sat/s1/00/00; give it a station"):
        worlds_of(make_scenario(STATIONS | client_at("sat/s1/00/00")))
