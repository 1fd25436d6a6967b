"""Lasers that carry something else for a part of the time: how long messages wait there."""

import pytest

from quorbit.virtual.simulation import simulate
from quorbit.world.build import build_world
from tests.ideal import make_scenario
from tests.laboratory import ZERO_LOAD

SHELL = {"name": "s1", "planes": 8, "satellites_per_plane": 12, "altitude_km": 1200, "inclination_deg": 70}
HALF = {"isl_busy": 0.5, "isl_burst_mb": 10, "isl_rate_gbps": 100}
"""10 MB take 800 µs at 100 Gbit/s: half of the time a message waits for as long."""


def scenario(count=3, **network):
    return make_scenario(
        {
            "duration_s": 1.0,
            "committee": [{"on": "s1", "select": "first", "count": count}],
            "shell": [SHELL],
            "ground_station": [{"name": "pole", "latitude_deg": 90, "longitude_deg": 0, "elevation_mask_deg": 5}],
            "network": network,
            "consensus": {"protocol": "simplex", "delta_ms": 100, "parameters": {"block_interval_ms": 100}},
            **ZERO_LOAD,
        }
    )


def delays_ns(**network):
    """From a satellite to its neighbour and to the one behind that, and from a station to the nearest satellite."""
    world = build_world(scenario(**network))
    from_ground = world.delays_between(["gs/pole", *world.constellation.endpoints]).at(0).delay_ns[0, 1:]
    return [*world.delays.at(0).delay_ns[0, 1:].tolist(), int(from_ground[from_ground > 0].min())]


@pytest.mark.parametrize(
    ("busy", "wait_ns"),
    [(HALF, 400_000), (HALF | {"isl_priority": True}, 180), (HALF | {"isl_rate_gbps": 1000}, 40_000)],
)
def test_messages_wait_at_each_laser_and_at_no_other_link(busy, wait_ns):
    waits_ns = [other - usual for usual, other in zip(delays_ns(), delays_ns(**busy), strict=True)]
    assert waits_ns == [wait_ns, 2 * wait_ns, 0]


def test_links_with_queues_call_it_queueing():
    """Two neighbours, whose messages never wait for each other's."""
    usual, busy = (simulate(scenario(2, model="links", **keys)) for keys in ({"isl_rate_gbps": 50}, HALF))
    assert busy.ok
    assert busy.network.delays_ms.queueing - usual.network.delays_ms.queueing == pytest.approx(0.4)
    assert busy.network.delays_ms.propagation == pytest.approx(usual.network.delays_ms.propagation, rel=1e-3)
    assert busy.network.by_link_class["isl_in_plane"].busiest.queueing_ms == pytest.approx(0.4, rel=1e-2)


def finality_ms(**network):
    """Of blocks of 100 kB between two neighbours, behind bursts that take no time."""
    tables = {
        "duration_s": 0.5,
        "committee": [{"on": "s1", "select": "first", "count": 2}],
        "shell": [SHELL],
        "network": network | ({"isl_burst_mb": 1e-9} if "isl_busy" in network else {}),
        "consensus": {"protocol": "pbft", "delta_ms": 1000},
        "workload": {"block_bytes": 100_000},
        "compute": {"signatures": "modelled"},
    }
    return simulate(make_scenario(tables)).consensus.finality_ms.p50


@pytest.mark.parametrize(
    "network",
    [{"model": "links"}, {"model": "full"}, {"model": "latency", "transport": {"kind": "tcp"}}],
    ids=["links", "full", "latency"],
)
def test_background_traffic_takes_its_share_of_the_rate(network):
    busy = finality_ms(**network, isl_rate_gbps=0.1, isl_busy=0.75)
    assert busy == pytest.approx(finality_ms(**network, isl_rate_gbps=0.025))
    assert busy > finality_ms(**network, isl_rate_gbps=0.1) + 10


@pytest.mark.parametrize(("keys", "free_gbps"), [({"isl_priority": True}, 100), ({}, 1)])
def test_a_link_that_is_always_busy_still_carries_messages(keys, free_gbps):
    busy = scenario(isl_busy=1, **keys)
    assert busy.network.free_isl_rate_of(busy.shell[0]) == free_gbps
