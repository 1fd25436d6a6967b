"""Where clients are: in the plan after the replicas, and struck by what strikes their places."""

import tracemalloc
from typing import Any

import numpy as np
import pytest

from quorbit.scenario import Scenario
from quorbit.world.build import build_world
from quorbit.world.fault_effects import fault_effects
from quorbit.world.run_settings import conditions_of
from tests.ideal import make_scenario

ORBIT: dict[str, Any] = {
    "consensus": {"protocol": "pbft"},
    "committee": [{"on": "s1", "select": "first", "count": 4}],
    "shell": [{"name": "s1", "planes": 8, "satellites_per_plane": 10, "altitude_km": 1200, "inclination_deg": 60}],
    "ground_station": [
        {"name": "quito", "latitude_deg": -0.18, "longitude_deg": -78.47, "elevation_mask_deg": 5},
        {"name": "tokyo", "latitude_deg": 35.68, "longitude_deg": 139.77, "elevation_mask_deg": 5},
    ],
    "client": [{"at": place, "transactions_per_s": 1} for place in ("gs/quito", "sat/s1/00/01", "gs/tokyo")],
}


LABORATORY = {"on": "laboratory", "count": 3}
FIBRE = {"shell": [], "committee": [{"on": "terrestrial"}], "network": {"terrestrial": "fibre"}}


def orbit(**tables: Any) -> Scenario:
    return make_scenario({**ORBIT, **tables})


def test_clients_change_nothing_between_replicas() -> None:
    scenario = orbit()
    world, alone = build_world(scenario), build_world(orbit(client=[]))
    assert alone.delays is alone.all_delays
    assert world.all_delays.endpoints == (*alone.delays.endpoints, "gs/quito", "sat/s1/00/01", "gs/tokyo")
    assert world.delays.endpoints == alone.delays.endpoints
    assert (world.delays.constant, world.delays.changes_ns(10**11)) == (
        alone.delays.constant,
        alone.delays.changes_ns(10**11),
    )
    for at_ns in (0, 40 * 10**9):
        mine, theirs, whole = world.delays.at(at_ns), alone.delays.at(at_ns), world.all_delays.at(at_ns)
        for name in ("delay_ns", "hops", "ns_per_byte"):
            assert np.array_equal(getattr(mine, name), getattr(theirs, name))
        assert world.delays.at(at_ns + 1) is mine
        assert (whole.delay_ns[5, 1], whole.delay_ns[5, 0]) == (0, theirs.delay_ns[1, 0]), "at the place of replica 1"


def test_what_strikes_a_place_strikes_its_clients() -> None:
    scenario = orbit(
        fault=[
            {"kind": "partition", "target": "gs/quito"},
            {"kind": "loss", "target": "replica/1", "rate": 0.5},
            {"kind": "slow", "target": "link/gs/tokyo~sat/s1/00/02", "delay_ms": 1},
            {"kind": "loss", "target": "all", "rate": 0.5},
        ]
    )
    world = build_world(scenario)
    specs = conditions_of(world).faults
    assert [strike.members for spec in specs for strike in spec.strikes] == [(4,), (1, 5), (), tuple(range(7))]
    assert specs[2].strikes[0].pairs == ((6, 2),)


def test_an_outage_of_a_clients_station_has_an_effect() -> None:
    """Nobody else is there, so only pairs with that client are counted: one with each replica."""
    scenario = orbit(fault=[{"kind": "outage", "target": "gs/quito", "window_s": [10, 20]}])
    (effect,) = fault_effects(build_world(scenario), {}, [], round(scenario.duration_s * 1e9))
    assert effect.count == 4


@pytest.mark.parametrize("kind", ["crash", "byzantine"])
def test_clients_are_not_struck_by_what_strikes_replicas(kind: str) -> None:
    behaviour = {"behaviour": "silent"} if kind == "byzantine" else {}
    fault = {"kind": kind, "target": "gs/quito", **behaviour}
    with pytest.raises(Exception, match="affects no replica"):
        build_world(orbit(fault=[fault]))


def test_a_laboratorys_client_shares_a_members_place() -> None:
    scenario = make_scenario(
        {
            "network": {"model": "fixed", "delay_ms": 7},
            "committee": [{"on": "laboratory", "count": 3}],
            "client": [{"at": "lab/2", "transactions_per_s": 1}, {"at": "lab/0", "transactions_per_s": 1}],
        }
    )
    delay_ms = build_world(scenario).all_delays.at(0).delay_ns // 10**6
    assert delay_ms[3:].tolist() == [[7, 7, 0], [0, 7, 7]]


@pytest.mark.validate
@pytest.mark.parametrize("network", ["laboratory", "fibre", "orbit"])
@pytest.mark.ci_cases("orbit")
def test_memory_grows_with_clients_and_not_with_their_square(network):
    few, many = (plan_bytes(network, clients) for clients in (500, 5000))
    assert many < 30 * few  # a square is a hundred times as large


def plan_bytes(network, clients):
    """The most memory that is taken while a world with so many clients at two places is built."""
    tables, places = {
        "laboratory": ({"network": {"model": "fixed", "delay_ms": 7}, "committee": [LABORATORY]}, ("lab/2", "lab/0")),
        "fibre": ({**ORBIT, **FIBRE}, ("net/quito", "net/tokyo")),
        "orbit": (ORBIT, ("gs/quito", "gs/tokyo")),
    }[network]
    clients = [{"at": places[number % 2], "transactions_per_s": 1} for number in range(clients)]
    scenario = make_scenario({**tables, "client": clients})
    tracemalloc.start()
    try:
        world = build_world(scenario)
        assert world.all_delays.at(0).delay_ns.shape == (
            len(world.delays.endpoints) + len(clients),
            len(world.delays.endpoints),
        )
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
