"""Terminals of different rates: each laser and each ground link has its own, wherever messages go over it."""

from itertools import pairwise

import numpy as np
import pytest

from quorbit.network.routes.mesh import LinkClass
from quorbit.network.routes.precomputed_delays import EVERYBODY, Timetable
from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world
from tests.ideal import make_scenario
from tests.laboratory import ZERO_LOAD

LOW = {"name": "low", "planes": 8, "satellites_per_plane": 12, "altitude_km": 1200, "inclination_deg": 70}
HIGH = LOW | {"name": "high", "altitude_km": 1500}
BOTH = [LOW | {"isl_rate_gbps": 2}, HIGH | {"isl_rate_gbps": 10, "links_to": ["low"]}]
GBPS = {("low", "low"): 2, ("high", "low"): 2, ("low", "high"): 2, ("high", "high"): 10}
POLE = {"name": "pole", "latitude_deg": 90, "longitude_deg": 0, "elevation_mask_deg": 5}
STATIONS = [
    POLE,
    POLE | {"name": "slow", "latitude_deg": 10, "gsl_rate_mbps": {"up": 20, "down": 80}},
    POLE | {"name": "half", "latitude_deg": -20, "gsl_rate_mbps": {"down": 50}},
]
MBPS = {"pole": (160, 1000), "slow": (20, 80), "half": (160, 50)}


def scenario(shells=BOTH, committee=({"on": "ground", "select": "all"},), **tables):
    return make_scenario(
        {
            "duration_s": 1.0,
            "committee": list(committee),
            "shell": shells,
            "ground_station": STATIONS,
            "consensus": {"protocol": "simplex", "delta_ms": 300, "parameters": {"block_interval_ms": 100}},
            **ZERO_LOAD,
            **tables,
        }
    )


def mbps_of(one, other):
    """The rate from one endpoint to another, worked out from their names."""
    (kind, place, *_), (other_kind, other_place, *_) = one.split("/"), other.split("/")
    if kind == other_kind:
        return 1000 * GBPS[place, other_place]
    return MBPS[place][0] if kind == "gs" else MBPS[other_place][1]


def test_every_link_has_the_rate_of_its_terminals():
    plan = build_world(scenario()).delays
    for at_ns in (0, 600 * 10**9):
        mesh = plan.mesh(at_ns)
        assert {*mesh.link_class.tolist()} == {0, 1, 2, LinkClass.GSL_UP, LinkClass.GSL_DOWN}
        ends = np.column_stack((mesh.graph.tail, mesh.graph.head)).tolist()
        expected = [8000 / mbps_of(plan.node_names[tail], plan.node_names[head]) for tail, head in ends]
        assert mesh.ns_per_byte == pytest.approx(expected)


def test_a_route_is_as_fast_as_its_slowest_link():
    """Also for real nodes and emulated programs, who are told the plan as a timetable."""
    plan = build_world(scenario()).delays
    routes = plan.at(0).routes
    slowest = [
        [
            max((8000 / mbps_of(*link) for link in pairwise(path)), default=0)
            for target in range(3)
            if (path := routes.path(source, target))
        ]
        for source in range(3)
    ]
    assert plan.at(0).ns_per_byte == pytest.approx(np.array(slowest))
    assert Timetable.of(plan, EVERYBODY, 0).ns_per_byte[0] == pytest.approx(np.array(slowest))


def test_a_plan_for_some_of_the_stations_keeps_theirs():
    world = build_world(scenario(committee=[{"on": "low", "count": 2}]))
    plan = world.delays_between(["gs/half", "sat/low/00/00"])
    assert plan.at(0).ns_per_byte == pytest.approx(np.array([[0, 8000 / 160], [8000 / 50, 0]]))


@pytest.mark.parametrize("model", ["latency", "links"])
def test_what_terminals_leave_out_comes_from_the_network(model):
    """A run whose terminals write out the rates of `[network]` is the same, and one with other rates is not."""
    stations, shells = [POLE, POLE | {"name": "south", "latitude_deg": -90}], [LOW, HIGH | {"links_to": ["low"]}]
    rates = {"up": 30, "down": 40}
    usual = committed(shells, stations, model=model, isl_rate_gbps=0.01, gsl_rate_mbps=rates)
    own = [station | {"gsl_rate_mbps": rates} for station in stations]
    assert committed([shell | {"isl_rate_gbps": 0.01} for shell in shells], own, model=model) == usual
    assert committed(shells, own, model=model) != usual
    slower = [shell | {"isl_rate_gbps": 0.001} for shell in shells]
    assert committed(slower, own, model=model) != usual


def committed(shells, stations, **network):
    """How long each block took, and what its messages met on their way."""
    committee = [{"on": "ground", "select": "all"}, {"on": "low", "count": 2}, {"on": "high", "count": 2}]
    result = simulate(scenario(shells, committee, ground_station=stations, network=network))
    assert result.blocks.num_rows
    return result.blocks["finality_ns"].to_pylist(), result.network


@pytest.mark.parametrize("model", ["latency", "links"])
def test_the_bound_holds_where_the_wait_for_other_traffic_differs(model):
    """A laser of 2 Gbit/s keeps messages waiting five times as long as one of 10, and both ends of a laser see it."""
    network = {"model": model, "isl_busy": 0.5, "isl_burst_mb": 0.1}
    world = build_world(scenario(network=network))
    mesh = world.delays.mesh(0)
    lasers = mesh.link_class < LinkClass.GSL_UP
    expected_ns = 0.5 * 0.1e6 * mesh.ns_per_byte[lasers] / 2  # a burst has the whole rate, and messages half
    assert mesh.waits_ns[lasers] == pytest.approx(expected_ns)
    assert set(np.rint(expected_ns).tolist()) == {200_000, 40_000}
    idle_ns = build_world(scenario(network={"model": model})).delays.mesh(0).delay_ns
    assert (mesh.delay_ns - mesh.waits_ns).tolist() == idle_ns.tolist()
    result = simulate(world.scenario, sky=world)
    assert result.ok
    assert result.bound.ok
