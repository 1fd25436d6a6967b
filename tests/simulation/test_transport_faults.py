"""Transports at their extremes, and together with clients, Internet regions and queued links."""

from types import SimpleNamespace

import numpy as np
import pytest

from quorbit import simulate
from quorbit.network.clock import VirtualClock
from quorbit.network.delay_map import MatrixDelays
from quorbit.network.delivery.channel import Drop
from quorbit.network.transport.over_links import LinkTransport
from tests.ideal import make_scenario
from tests.laboratory import MS
from tests.laws.harness import advice_on_timeouts
from tests.simulation.test_transport_runs import FREE, S, in_orbit, run, stack


@pytest.mark.parametrize("kind", ["tcp", "quic"])
def test_random_loss_drops_no_message_at_the_end_of_a_run(kind):
    channel = stack(loss=0.4, kind=kind).channel
    due_ns = np.array([channel.carry_one(0, 1, 100, 99 * S + step * 30 * MS) for step in range(30)])
    assert due_ns.min() > 99 * S
    assert due_ns.max() > 100 * S, "a retransmission falls after the end"


@pytest.mark.parametrize("handshake_trips", [0, 1])
@pytest.mark.parametrize("size_bytes", [100, 50_000])
def test_total_loss_delivers_nothing(size_bytes, handshake_trips):
    channel = stack(20, loss=1.0, handshake_trips=handshake_trips).channel
    for now_ns in (0, S):
        assert set(channel.carry(0, np.arange(1, 20), size_bytes, now_ns)) == {Drop.LOSS}


def test_a_network_without_delay_or_rate_limit_takes_microseconds():
    plan = MatrixDelays(["lab/0", "lab/1"], np.zeros((2, 2), np.int64))
    assert 0 < stack(plan=plan, buffer_bytes=float("inf")).channel.carry_one(0, 1, 10**6, 0) < 10_000


def test_a_transfer_that_outlasts_the_run_gives_a_lower_limit():
    result = run(block_bytes=50_000, delta_ms=200, duration_s=3, network={"loss": 0.9}, kind="tcp")
    (warning,) = advice_on_timeouts(result)
    assert result.consensus.view_changes == 1  # at 2.16 s, which ends the wait
    assert "no quorum after 2,160 ms; try at least --set consensus.delta_ms=2200 duration_s=22" in warning


@pytest.mark.validate
def test_one_block_with_the_backlog_of_a_fault_gives_no_lower_limit():
    tables = {
        "duration_s": 25,
        "consensus": {"protocol": "tendermint"},
        "network": {"model": "full"},
        "workload": {"transaction_bytes": 500},
        "ground_stations": "cities",
        "shell": [{"planes": 12, "satellites_per_plane": 12, "altitude_km": 1200, "inclination_deg": 55}],
        "committee": [{"on": "orbit", "count": 4}, {"on": "ground", "count": 3, "uplink_mbps": 2}],
        "fault": [{"kind": "crash", "target": ["replica/0", "replica/1", "replica/2"], "window_s": [8, 14]}],
        "client": [{"at": "gs/sydney", "transactions_per_s": 30}],
    }
    assert not advice_on_timeouts(simulate(make_scenario(tables)))


def test_empty_blocks_that_are_late_get_one_remedy():
    (warning,) = advice_on_timeouts(run("streamlet", block_bytes=0, delta_ms=5, duration_s=0.5, kind="tcp"))
    assert "smaller blocks" not in warning


def test_links_deliver_everything_under_random_loss():
    result = in_orbit("links", "network.transport.kind=quic", "network.loss=0.02", "duration_s=2")
    assert result.ok
    assert result.network.transport.retransmitted_bytes > 0
    assert not result.network.drops


@pytest.mark.validate
@pytest.mark.parametrize("fault", ['kind="partition",window_s=[0.5]', 'kind="crash",window_s=[0.5,0.9]'])
def test_links_agree_with_computed_arrivals_under_faults(fault):
    settings = "network.transport.kind=tcp", f'fault=[{{{fault},target="replica/1"}}]'
    computed, linked = (in_orbit(model, *settings) for model in ("latency", "links"))
    assert linked.consensus.committed_blocks == computed.consensus.committed_blocks > 0
    assert linked.consensus.finality_ms.mean == pytest.approx(computed.consensus.finality_ms.mean, rel=0.005)
    assert sum(linked.network.drops.values()) == sum(computed.network.drops.values()) > 0


def test_internet_regions_limit_the_rate_of_a_connection(tmp_path):
    (tmp_path / "regions.csv").write_text("region,up_mbps,down_mbps,A\nA,8,80,50\n")
    transport = {"kind": "tcp", "handshake_trips": 0, "initial_window": 1000}
    tables = {
        "duration_s": 5,
        "consensus": {"protocol": "simplex", "delta_ms": 3000},
        "committee": [{"on": "laboratory", "count": 4, "region": "A"}],
        "network": {"model": "internet", "regions_file": str(tmp_path / "regions.csv"), "transport": transport},
        "workload": {"transactions_per_s": 1e5, "block_max_bytes": 100_000},
        "compute": FREE,
    }
    result = simulate(make_scenario(tables))
    assert result.ok
    # Three copies of 100 kB share 8 Mbit/s, so each takes 300 ms instead of 100.
    assert result.network.transport.large_added_ms == pytest.approx(200, rel=0.1)


def test_the_transactions_of_a_client_survive_random_loss():
    tables = {
        "duration_s": 3,
        "consensus": {"protocol": "simplex", "delta_ms": 2000},
        "committee": [{"on": "laboratory", "count": 4}],
        "client": [{"at": "lab/0", "to": "replica/1", "transactions_per_s": 20}],
        "network": {"model": "fixed", "delay_ms": 80, "loss": 0.1, "transport": {"kind": "tcp"}},
        "compute": FREE,
    }
    result = simulate(make_scenario(tables))
    assert result.ok
    assert not result.network.drops
    assert sum(result.blocks["transactions"].to_pylist()) > 10


@pytest.mark.parametrize("kind", ["tcp", "quic"])
def test_links_deliver_what_left_before_the_sender_crashed(kind):
    channel = stack(down=(((10 * MS, None),), ()), kind=kind).channel
    assert [channel.carry_one(0, 1, size_bytes, 0) for size_bytes in (100, 10**6)] == [50 * MS, Drop.RESET]

    clock, delivered, lost = VirtualClock(), [], []
    connections = stack(down=(((10 * MS, None),), ()), kind=kind).connections

    def send(source, target, size_bytes, burst, actions, now_ns):
        clock.at(now_ns + 50 * MS, actions[target], burst)

    fabric, actions = SimpleNamespace(send=send), [lambda *delivery: delivered.append(delivery)] * 2
    links = LinkTransport(clock, lambda _: fabric, connections, 1e6, None, lambda *drop: lost.append(drop[:2]))
    links.carry(0, np.array([1]), 100, "vote", actions, 0)
    links.carry(0, np.array([1]), 100, "second vote", actions, 0)
    links.carry(0, np.array([1]), 10**6, "block", actions, 0)
    clock.run(S, 1000)
    assert delivered == [("vote", 50 * MS), ("second vote", 50 * MS)]
    assert lost == [("block", "reset")]
