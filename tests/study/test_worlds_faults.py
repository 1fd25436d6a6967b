"""A fault on a city hits its replicas, followers and clients in every world."""

import pytest

from quorbit import make_scenario
from quorbit.study.worlds.host_moves import move_hosts, on_fibre_only
from quorbit.study.worlds.network_variants import relayed, worlds_of
from quorbit.world.build import build_world
from quorbit.world.fault_targets import victims_of

CITIES = ["London", "Tokyo", "Sydney", "Nairobi"]
SECOND = {"name": "London 2", "latitude_deg": 51.4, "longitude_deg": -0.2}
FOLLOWER, CLIENT = 4, 5


def worlds(kind, fault, *, with_follower=True):
    """Yield the worlds of hosts at stations, or those of hosts on fibre that are moved to orbit."""
    on = "ground" if kind == "gs" else "terrestrial"
    tables = {
        "duration_s": 1,
        "constellation": "iridium",
        "ground_station": [*({"name": city} for city in CITIES), SECOND],
        "network": {"model": "latency", "terrestrial": "fibre", "hybrid": kind == "net"},
        "committee": [{"on": on, "select": [f"{kind}/{city}" for city in CITIES]}],
        "follower": [{"on": on, "select": [f"{kind}/London 2"]}] * with_follower,
        "client": [{"at": f"{kind}/{city}", "transactions_per_s": 1} for city in ("London", "Tokyo")],
        "fault": [fault],
    }
    scenario = make_scenario(tables)
    moved = [move(scenario) for move in worlds_of(scenario).values()]
    if kind == "net":
        moved += [move_hosts(scenario, None), move_hosts(scenario, 0.5), relayed(on_fibre_only(scenario))]
    return [build_world(each, warn=False) for each in moved]


@pytest.mark.parametrize("kind", ["gs", pytest.param("net", marks=pytest.mark.validate)])
@pytest.mark.parametrize("fault", ["crash", "outage", "partition"])
def test_a_fault_hits_all_that_is_in_its_city_and_no_gateway(kind, fault):
    for world in worlds(kind, {"kind": fault, "target": "city/London"}):
        hit = world.target(world.faults[0].targets)
        assert len(hit.replicas) == 2
        assert FOLLOWER in hit.replicas
        assert fault == "crash" or hit.clients == {CLIENT}
        assert not any("gateway" in endpoint for endpoint in hit.endpoints)


@pytest.mark.parametrize("kind", ["gs", pytest.param("net", marks=pytest.mark.validate)])
def test_a_censor_keeps_the_clients_of_a_city_as_its_victims(kind):
    censor = {"kind": "byzantine", "behaviour": "censor", "target": "replica/2", "victims": "city/London"}
    for world in worlds(kind, censor, with_follower=False):
        assert victims_of("censor", world.target(world.faults[0].victim_names)) == {len(CITIES)}
