"""Sites with `fibre_only` keep their delays under a constellation, and a lone dish has no fibre."""

import numpy as np
import pytest

from quorbit import simulate
from quorbit.scenario import ScenarioError
from quorbit.world.build import build_world
from tests.ideal import make_scenario

HOSTS = {"on": "terrestrial", "cities": {"London": 2, "Sydney": 1, "Singapore": 1}}
GROUND = {
    "duration_s": 1,
    "committee": [HOSTS],
    "consensus": {"protocol": "pbft"},
    "compute": {"signatures": "modelled"},
}
SKY = {"constellation": "starlink_shell1", "ground_stations": ["London", "Sydney"], "network": {"hybrid": True}}
SATELLITE = {"on": "orbit", "count": 1}


def test_a_constellation_changes_no_delay_between_hosts_on_fibre():
    alone = build_world(make_scenario(GROUND)).delays.at(0)
    world = build_world(make_scenario(GROUND | SKY | {"committee": [HOSTS, SATELLITE]}))
    for at_s in (0, 7, 100):
        now = world.delays.at(at_s * 10**9)
        assert now.reachable.all()
        for matrix in ("delay_ns", "ns_per_byte", "hops"):
            assert np.array_equal(getattr(now, matrix)[:4, :4], getattr(alone, matrix))
    london, sydney = (world.delays.endpoints.index(f"net/{city} 1") for city in ("London", "Sydney"))
    gateways = world.delays_between(["gs/London", "gs/Sydney"]).at(0).delay_ns[0, 1]
    assert gateways < 0.7 * now.delay_ns[london, sydney], "the satellites would have been faster"


@pytest.mark.validate
@pytest.mark.parametrize("model", ["latency", "links"])
def test_messages_between_hosts_on_fibre_take_the_fibre_in_a_run(model):
    def arrivals_ms(tables):
        result = simulate(make_scenario(tables, set={"network.model": model, "workload.transactions_per_s": 0}))
        return result.arrivals["held_ns"].to_pylist()[:4]

    assert arrivals_ms(GROUND | SKY | {"committee": [HOSTS, SATELLITE]}) == pytest.approx(arrivals_ms(GROUND), abs=1e4)


def test_a_constellation_that_nobody_uses_keeps_the_digest():
    assert simulate(make_scenario(GROUND | SKY)).digest == simulate(make_scenario(GROUND)).digest


def test_a_lone_dish_goes_through_a_satellite_even_to_the_next_host():
    dish = {"committee": [HOSTS, {"on": "ground", "select": ["gs/Paris"]}]}

    def path(**station):
        world = build_world(make_scenario(GROUND | SKY | dish | {"ground_station": [{"name": "Paris", **station}]}))
        return world.delays.at(0).routes.path(4, 0)

    assert path() == ("gs/Paris", "net/London 1")
    first, satellite, *rest = path(fibre=False)
    assert (first, satellite[:4], rest[-2:]) == ("gs/Paris", "sat/", ["gs/London", "net/London 1"])


def test_a_site_needs_some_link_and_hosts_on_fibre_exclude_routing_over_contacts():
    with pytest.raises(ScenarioError, match="without any link"):
        make_scenario(GROUND | {"ground_station": [{"name": "Paris", "fibre": False, "fibre_only": True}]})
    with pytest.raises(ScenarioError, match="routes over contacts cannot keep such hosts off"):
        make_scenario(GROUND | SKY, set={"network.store_and_forward": True})
