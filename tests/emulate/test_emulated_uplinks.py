"""An emulated host keeps the same limits as a simulated one."""

import pytest

from quorbit.emulate import host_uplinks
from quorbit.world.build import build_world
from tests.emulate.packets import deliver
from tests.ideal import make_scenario

FIBRE = {
    "duration_s": 5,
    "ground_stations": ["London", "Paris", "Frankfurt"],
    "committee": [{"on": "terrestrial"}],
    "network": {"model": "full"},
}
UPLINK = {"committee.0.uplink_mbps": 1}
OF_HOSTS = {"network.terrestrial_rate_gbps": 0.001, "network.terrestrial_rate_of": "host"}
OF_CONNECTIONS = OF_HOSTS | {"network.terrestrial_rate_of": "connection", "network.model": "latency"}
PACKET_MS = 12
"""The time for 1,500 bytes at 1 Mbit/s."""


def delivered(settings, sendings):
    return deliver(build_world(make_scenario(FIBRE, set={"network.transport.kind": "tcp"} | settings)), sendings)


def burst(target, port, packets=100, at_ns=0):
    return [(at_ns, 0, target, port, 1500)] * packets


@pytest.mark.parametrize("model", ["full", "links", "latency"])
@pytest.mark.parametrize("limit", [UPLINK, OF_HOSTS], ids=["uplink_mbps", "host"])
def test_the_connections_of_a_host_share_its_uplink_equally(limit, model):
    arrivals, _ = delivered(limit | {"network.model": model}, burst(1, 1) + burst(2, 2))
    last_ms = {target: at_ns / 1e6 for target, _, at_ns in arrivals}
    assert len(arrivals) == 200
    assert last_ms == pytest.approx({1: 200 * PACKET_MS, 2: 200 * PACKET_MS}, rel=0.015)


def test_each_connection_has_its_own_rate():
    arrivals, _ = delivered(OF_CONNECTIONS, burst(1, 1) + burst(1, 2, packets=50) + burst(2, 3))
    last_ms = {port: at_ns / 1e6 for _, port, at_ns in arrivals}
    assert last_ms == pytest.approx({1: 100 * PACKET_MS, 2: 50 * PACKET_MS, 3: 100 * PACKET_MS}, rel=0.015)


def test_a_heartbeat_does_not_wait_behind_another_connection_to_the_same_peer():
    arrivals, _ = delivered(UPLINK, [*burst(1, 1), (10**8, 0, 1, 2, 100)])
    (heartbeat_ns,) = (at_ns for _, port, at_ns in arrivals if port == 2)
    assert heartbeat_ns / 1e6 - 100 < 2 * PACKET_MS


def test_a_connection_that_starts_late_gets_half_and_no_more():
    arrivals, _ = delivered(UPLINK, burst(1, 1, packets=200) + burst(1, 2, packets=50, at_ns=100 * PACKET_MS * 10**6))
    last_ms = {port: at_ns / 1e6 for _, port, at_ns in arrivals}
    assert last_ms == pytest.approx({1: 250 * PACKET_MS, 2: 200 * PACKET_MS}, rel=0.015)


def test_the_queue_is_bounded_and_its_drops_are_counted(monkeypatch):
    monkeypatch.setattr(host_uplinks, "MOST_WAITING_BYTES", 10 * 1500)
    arrivals, network = delivered(UPLINK, burst(1, 1, packets=15) + burst(1, 1, packets=10, at_ns=10**9))
    assert (len(arrivals), network.lost) == (20, {"uplink_full": 5})


def test_packets_that_the_network_loses_after_the_uplink_are_counted():
    arrivals, network = delivered(UPLINK | {"network.model": "latency", "network.loss": 0.5}, burst(1, 1))
    assert 0 < len(arrivals) == 100 - network.lost["loss"] < 100
