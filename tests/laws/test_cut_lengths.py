"""Law 24: a cut of L seconds delays a message by at most 2L + 2 s beyond twice its usual time.

One host sends at a steady interval, so that the grid can hold the extremes of both. It leaves out the declared
exceptions: no connection gives up, no link is saturated, and the route after a cut is the one before it.
"""

from functools import cache, partial
from itertools import product

import pytest

from quorbit import simulate
from quorbit.bounds.run_setup import setup_of
from quorbit.network.clock import VirtualClock
from quorbit.network.delivery.channel_stack import channels
from quorbit.network.delivery.forwarding import Direct
from quorbit.network.model import DeliveryParts
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.random_streams import python_random
from quorbit.world.build import build_world
from tests.ideal import make_scenario

S = 10**9
BEGIN_S, END_S = 1000, 2000
CUTS_S = (0.5, 2.5, 8, 40)
TRAFFIC = [(0.02, 500), *product((1, 30, 200), (500, 20_000, 300_000))]
"""(interval in s, bytes of a message)"""
CUTS = {
    "partition": {"kind": "partition", "target": "replica/1"},
    "one_way_partition": {"kind": "one_way_partition", "target": "replica/1"},
    "outage": {"kind": "outage", "target": "replica/1"},
    "blackhole": {"kind": "blackhole", "target": "sat/ring/00/01"},
}
ACQUISITION_S = 1


@cache
def ring(model, transport, cut=None, cut_s=0):
    """Return the set-up of two hosts on a ring of satellites, with one relay between them."""
    tables = {
        "duration_s": END_S,
        "consensus": {"protocol": "raft", "delta_ms": 1000},
        "shell": [
            {"name": "ring", "planes": 1, "satellites_per_plane": 12, "altitude_km": 1200, "inclination_deg": 55}
        ],
        "committee": [{"on": "ring", "select": ["sat/ring/00/00", "sat/ring/00/02"]}],
        "network": {
            "model": model,
            "update_interval_s": float("inf"),
            "reconfiguration_interval_s": float("inf"),
            "isl_acquisition_s": ACQUISITION_S,
            "transport": {"kind": transport, "warm": True, "give_up_s": float("inf")},
        },
        "fault": [] if cut is None else [CUTS[cut] | {"window_s": [BEGIN_S, BEGIN_S + cut_s]}],
    }
    return setup_of(build_world(make_scenario(tables), warn=False), load_protocol("raft"))


def slowest_s(setup, times_s, size_bytes):
    """Send a message at each of `times_s`, and return the longest time that one took."""
    clock, config, taken_ns = VirtualClock(), setup.config, []
    stack = channels(config.conditions, setup.world.all_delays, config.rng)
    parts = clock, stack.channel, partial(Direct, clock), python_random(1, "jitter")
    delivery = setup.world.network.delivery(
        DeliveryParts(*parts, connections=stack.connections, faults=stack.faults.values())
    )
    receivers = [None, lambda sent_ns, now_ns: taken_ns.append(now_ns - sent_ns)]

    def send(_, now_ns):
        delivery.forwarding.carry_one(0, 1, size_bytes, now_ns, receivers, now_ns)

    for at_s in times_s:
        clock.at(round(at_s * S), send)
    clock.run(END_S * S, 10**7)
    return max(taken_ns) / S if len(taken_ns) == len(times_s) else float("inf")


@pytest.mark.validate
@pytest.mark.parametrize("cut", CUTS)
@pytest.mark.parametrize("model", ["latency", "links", "full"])
@pytest.mark.parametrize("transport", ["tcp", "quic"])
def test_a_cut_costs_about_its_length(transport, model, cut):
    too_slow = []
    for cut_s, (interval_s, size_bytes) in product(CUTS_S, TRAFFIC):
        first_lost_s = BEGIN_S + 0.1 * min(cut_s, interval_s)
        times_s = [first_lost_s + step * interval_s for step in range(-3, int(cut_s / interval_s) + 3)]
        usual_s = slowest_s(ring(model, transport), times_s, size_bytes)
        found_s = slowest_s(ring(model, transport, cut, cut_s), times_s, size_bytes)
        whole_cut_s = cut_s + (ACQUISITION_S if cut == "outage" else 0)
        assert found_s > 0.9 * cut_s, "a message has met the cut"
        if found_s > 2 * whole_cut_s + 2 + 2 * usual_s:
            too_slow.append(f"{size_bytes} bytes every {interval_s} s, cut for {cut_s} s: {found_s:.1f} s")
    assert not too_slow


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("transport", ["quic", "tcp"])
def test_a_block_that_meets_a_cut_does_not_wait_for_the_next_one(transport):
    """With aioquic 1.11, a message arrived 6.9 s into such a cut, whether the one before was 10 or 400 s old."""
    tables = {
        "duration_s": 130,
        "consensus": {"protocol": "raft", "delta_ms": 200_000, "parameters": {"block_interval_ms": 30_000}},
        "committee": [{"on": "laboratory", "count": 3}],
        "network": {"model": "fixed", "delay_ms": 100, "transport": {"kind": transport, "give_up_s": float("inf")}},
        "workload": {"block_bytes": 1000},
        "fault": [{"kind": "partition", "target": "replica/1", "window_s": [90, 96]}],
    }
    slowest_ms = simulate(make_scenario(tables)).propagation.pooled_ms.max
    assert 4000 < slowest_ms < 2 * 6000 + 2000
