"""Without queues, only the connections that leave a sender over the same link share its rate."""

import numpy as np
import pytest

from quorbit import simulate
from quorbit.bounds.run_setup import setup_of
from quorbit.launch.node_configs import node_configs
from quorbit.network.delivery.channel_stack import ChannelConfig, channels
from quorbit.network.routes.precomputed_delays import Timetable
from quorbit.network.transport.connections import TransportConfig
from quorbit.network.transport.rules import TransportRules
from quorbit.node.process.node_config import pack, unpack
from quorbit.node.protocol_registry import load_protocol
from quorbit.world.build import build_world
from tests.cases import validated
from tests.ideal import make_scenario

MS, KB = 10**6, 1000
TCP = {"kind": "tcp", "warm": True, "restart_after_idle": False}


def channel_with(heads, routes_ms_per_kb=1):
    """Return the channel of a sender whose links carry 1 kB per ms. `heads` has those of targets 1, 2, …."""
    ones = np.ones((1, len(heads) + 1), np.int64)
    rates = 1000.0 * np.append(1, np.broadcast_to(routes_ms_per_kb, len(heads)))[None]
    names = tuple(map(str, range(ones.size)))
    first_links = np.array([[-1, *heads]]), 1000.0 * ones
    delays = Timetable(names, np.zeros(1, np.int64), 10 * MS * ones, ones, rates, first_links=first_links)
    config = TransportConfig(TransportRules(warm=True, restart_after_idle=False, initial_window=1000), 10**11)
    return channels(ChannelConfig(transport=config), delays, lambda name: np.random.default_rng(1)).channel


def sending_ms(channel, targets, size_bytes):
    return (channel.carry(0, np.array(targets), size_bytes, 0) / MS - 10).tolist()


@pytest.mark.parametrize("copies", [1, 8], ids=["loop", "arrays"])
def test_a_block_shares_only_its_own_link(copies):
    channel, targets = channel_with([7, 7, 8] * copies), range(1, 3 * copies + 1)
    assert sending_ms(channel, targets, 100 * KB) == [200 * copies, 200 * copies, 100 * copies] * copies


@pytest.mark.parametrize("copies", [2, 8], ids=["loop", "arrays"])
def test_votes_take_turns_on_each_link(copies):
    got_ms = sending_ms(channel_with([7, 8] * copies), range(1, 2 * copies + 1), KB)
    assert got_ms == np.repeat(range(1, copies + 1), 2).tolist()


def test_a_message_waits_only_for_those_on_its_link():
    channel = channel_with([7, 7, 8])
    assert [sending_ms(channel, [target], 100 * KB) for target in (1, 2, 3)] == [[100], [200], [100]]


def test_narrow_downlinks_do_not_add_up_at_the_sender():
    assert sending_ms(channel_with([7, 7, 7], [10, 10, 1]), [1, 2, 3], 100 * KB) == [1000, 1000, 300]


def tables(place, **network):
    places = {
        "ground": {
            "ground_stations": ["London", "New York", "Tokyo", "Sydney", "Mumbai"],
            "committee": [{"on": "ground"}],
        },
        "orbit": {"committee": [{"on": "orbit", "count": 5}]},
        "fibre": {"committee": [{"on": "terrestrial", "cities": {"London": 2, "Tokyo": 2, "Lima": 1}}]},
    }
    shell = {"name": "s", "planes": 18, "satellites_per_plane": 18, "altitude_km": 1200, "inclination_deg": 55}
    return places[place] | {
        **({} if place == "fibre" else {"shell": [shell]}),
        "duration_s": 8,
        "consensus": {"protocol": "pbft", "delta_ms": 3000},
        "workload": {"block_bytes": 500 * KB},
        "network": {"model": "latency", "transport": TCP, **network},
    }


@pytest.mark.parametrize(
    ("place", "settings"),
    validated(
        [
            ("ground", ["network.gsl_rate_mbps.down=10"]),
            ("ground", ["network.gsl_rate_mbps.up=10"]),
            ("fibre", ["network.terrestrial_rate_gbps=0.01"]),
            ("orbit", ["network.isl_rate_gbps=0.01"]),
            ("orbit", ["network.isl_rate_gbps=0.01", "committee.0.uplink_mbps=500"]),
        ]
    ),
)
def test_narrow_links_give_about_the_finality_of_the_full_model(place, settings):
    models = "network.model=latency", "network.model=full"
    plain, full = (simulate(make_scenario(tables(place), [model, *settings])) for model in models)
    assert plain.consensus.finality_ms.p50 == pytest.approx(full.consensus.finality_ms.p50, rel=0.15)


def test_a_node_knows_the_first_links_of_its_routes():
    setup = setup_of(build_world(make_scenario(tables("ground") | {"duration_s": 1})), load_protocol("pbft"))
    config = unpack(pack(list(node_configs(setup, (bytes(32),) * 5, 1.0, ()))[2]))
    snapshot = setup.world.delays.at(0)
    links = config.timetable().at(0).first_links(2, range(5))
    assert links == snapshot.first_links(2, range(5))
    for target in (0, 1, 3, 4):
        assert snapshot.routes.names[links[target].head] == snapshot.routes.path(2, target)[1]
