"""A long datagram meets other traffic as under a written `links`, although the default takes shortcuts."""

from functools import partial

import pytest

from quorbit import make_scenario
from quorbit.bounds.run_setup import setup_of
from quorbit.network.clock import VirtualClock
from quorbit.network.delivery.channel_stack import channels
from quorbit.network.delivery.forwarding import Direct
from quorbit.network.model import DeliveryParts
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.random_streams import python_random
from quorbit.world.build import build_world
from tests.network.test_light_messages import MS, TABLES, N, S, others

NETWORK = {"isl_rate_gbps": 0.1, "update_interval_s": float("inf"), "transport": {"kind": "udp"}}
STATIONS = (
    'ground_stations=["London", "Madrid", "Tokyo"]',
    'committee.1={on="ground"}',
    "network.gsl_max_range_km=3000",
    "network.gsl_rate_mbps=50",
    "network.isl_rate_gbps=100",
)


def arrivals_ns(sources, target, size_bytes, *settings):
    """Return when the datagrams arrive that all `sources` send at once."""
    world = build_world(make_scenario(TABLES | {"network": NETWORK}, settings), warn=False)
    config, clock, arrived_ns = setup_of(world, load_protocol("pbft")).config, VirtualClock(), {}
    channel = channels(config.conditions, world.all_delays, config.rng).channel
    parts = DeliveryParts(clock, channel, partial(Direct, clock), python_random(1, "jitter"))
    forwarding = world.network.delivery(parts).forwarding
    for source in sources:
        forwarding.carry_one(source, target, size_bytes, source, {target: arrived_ns.__setitem__}, 0)
    clock.run(10 * S, 10**7)
    assert len(arrived_ns) == len(sources)
    return arrived_ns


@pytest.mark.parametrize(
    ("sources", "target", "settings"),
    [(others(0), 0, ()), ([N, N + 1], N + 2, STATIONS)],
    ids=["they queue where routes join", "their packets take turns behind slow uplinks"],
)
def test_long_datagrams_to_one_receiver(sources, target, settings):
    exact_ns = arrivals_ns(sources, target, 500_000, *settings, "network.model=links")
    assert arrivals_ns(sources, target, 500_000, *settings) == pytest.approx(exact_ns, abs=2 * MS)
