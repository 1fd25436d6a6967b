"""Under UDP, a host's copies leave one after another at the rate of its uplink, which carries 1 kB per ms."""

import numpy as np
import pytest

from quorbit import ScenarioError, simulate
from quorbit.bounds.run_setup import setup_of
from quorbit.network.clock import VirtualClock
from quorbit.network.delivery.channel_stack import channels
from quorbit.network.delivery.datagram_uplinks import DatagramUplinks
from quorbit.network.transport.uplinks import Uplinks
from quorbit.node.protocol_registry import load_protocol
from quorbit.virtual.messaging import build_messaging
from quorbit.world.build import build_world
from tests.cases import validated
from tests.ideal import make_scenario

MS, KB = 10**6, 1000
CITIES = ("London", "Paris", "Madrid", "Rome")
TABLES = {
    "duration_s": 6,
    "consensus": {"protocol": "pbft", "delta_ms": 2000},
    "committee": [{"on": "terrestrial", "cities": dict.fromkeys(CITIES, 1), "uplink_mbps": 8}],
    "workload": {"block_bytes": 100 * KB},
    "network": {"model": "links", "transport": {"kind": "udp"}},
}


class Receiver:
    def __init__(self):
        self.got_ms = None

    def deliver(self, parcel, now_ns):
        self.got_ms = now_ns / MS


def arrivals_ms(*settings):
    """Return the sorted times at which a broadcast of 100 kB from the first host reaches the others."""
    setup = setup_of(build_world(make_scenario(TABLES, settings), warn=False), load_protocol("pbft"))
    clock, hosts = VirtualClock(), [Receiver() for _ in CITIES]
    stack = channels(setup.config.conditions, setup.world.all_delays, setup.config.rng)
    build_messaging(setup, clock, 1, stack, hosts).bus.broadcast(0, 100 * KB, "block", 0)
    clock.run(5000 * MS, 10**6)
    return np.sort([host.got_ms for host in hosts[1:]])


@pytest.mark.parametrize("method", ["multicast", "flood", "unicast"])
def test_each_link_gets_its_copy_in_turn(method):
    # The fibre takes up to 20 ms. A neighbour's forwarded copy may come before the sender's own.
    most_ms = np.array([100, 200, 300]) + 30
    got_ms = arrivals_ms(f"network.dissemination={method}")
    assert (got_ms > [100, 200, 200 if method == "flood" else 300]).all()
    assert (got_ms < most_ms).all()


@pytest.mark.parametrize("model", ["links", "latency"])
def test_shreds_cross_the_uplinks_of_the_source_and_the_relays(model):
    shreds = "network.dissemination=shreds", "network.shreds={data=1, parity=0, header_bytes=0}"
    assert arrivals_ms(f"network.model={model}", *shreds) == pytest.approx([110, 220, 320], abs=20)


def test_without_a_transport_the_uplink_has_no_effect():
    assert arrivals_ms("network.dissemination=multicast", "network.transport.kind=none").max() < 30


def test_the_full_model_is_refused():
    with pytest.raises(ScenarioError, match="the full model has connections"):
        make_scenario(TABLES, ["network.model=full"])


def left_ms(sends, is_up=lambda at_ms: True):
    """Return when each of `sends`, which are (ms, bytes) and are all handed over at time 0, has left."""
    clock, left = VirtualClock(), {}
    uplinks = DatagramUplinks(clock, Uplinks(1), [1000.0], lambda _: is_up(clock.now_ns / MS))
    for number, (at_ms, size_bytes) in enumerate(sends):
        uplinks.send(
            0, size_bytes, None, [lambda now_ns, number=number: left.update({number: now_ns / MS})], at_ms * MS
        )
    clock.run(1000 * MS, 100)
    assert (uplinks.held_copies, uplinks.drops.total()) == (0, len(sends) - len(left))
    return left


def test_a_single_packet_passes_a_block():
    assert left_ms([(0, 100 * KB), (0, KB), (0, 10 * KB)]) == {0: 100, 1: 1, 2: 111}


def test_a_message_of_a_busy_replica_holds_up_no_earlier_one():
    assert left_ms([(50, 100 * KB), (0, 10 * KB)]) == {0: 150, 1: 10}


def test_a_host_that_is_down_sends_nothing():
    assert left_ms([(0, 100 * KB)] * 2, lambda at_ms: at_ms < 150) == {0: 100}


@pytest.mark.parametrize("method", validated(["multicast", "flood", "shreds"]))
def test_a_run_keeps_to_the_uplinks_and_reports_their_load(method):
    crash = 'fault=[{kind="crash", target="replica/0", window_s=[2.05, 3]}]'
    result = simulate(make_scenario(TABLES, [f"network.dissemination={method}", crash]))
    assert result.consensus.finality_ms.p50 > 100
    assert 0.2 < result.network.uplink_utilisation <= 1
