"""Runs over TCP and QUIC: faults, shared links, lanes, the two forms of the model, and what the result says."""

import numpy as np
import pytest

from quorbit import load_scenario, simulate
from quorbit.network.delay_map import MatrixDelays, Outage
from quorbit.network.delivery.channel import Drop
from quorbit.network.delivery.channel_stack import ChannelConfig, channels
from quorbit.network.delivery.faults import FaultSpec, Strike
from quorbit.network.routes.precomputed_delays import Timetable
from quorbit.network.transport.connections import TransportConfig
from quorbit.network.transport.rules import TransportRules
from quorbit.report.page.run_page import report_page
from quorbit.report.page.time_parts import split_finality
from quorbit.scenario import ScenarioError
from quorbit.virtual.reruns.cross_check import with_cross_check
from tests.ideal import make_scenario
from tests.laboratory import MS, constant
from tests.laws.harness import advice_on_timeouts, settings_in
from tests.report.finality import gain_without

S = 1000 * MS
FREE = {"signatures": "modelled", "sign_us": 0, "verify_us": 0}


def stack(n=2, *, plan=None, faults=(), down=(), loss=0.0, ns_per_byte=0.0, outages=(), **rules):
    """Connections between members that are 50 ms apart, for a run of 100 s."""
    plan = plan or MatrixDelays(
        [f"lab/{i}" for i in range(n)], constant(n, 50), ns_per_byte=ns_per_byte, outages=outages
    )
    transport = TransportConfig(TransportRules(**{"handshake_trips": 0, **rules}), 100 * S, down)
    config = ChannelConfig(loss=loss, faults=faults, transport=transport)
    return channels(config, plan, lambda name: np.random.default_rng(1))


def fault(kind, end_ns, **values):
    return (FaultSpec(0, kind, (Strike(S, end_ns, (1,)),), values),)


def run(protocol="simplex", *, n=4, duration_s=6, block_bytes=0, delta_ms=2000, network=(), fault=(), **transport):
    tables = {
        "duration_s": duration_s,
        "consensus": {"protocol": protocol, "delta_ms": delta_ms},
        "committee": [{"on": "laboratory", "count": n}],
        "network": {"model": "fixed", "delay_ms": 80, "transport": transport, **dict(network)},
        "workload": {"transactions_per_s": 1e5 if block_bytes else 0, "block_max_bytes": block_bytes or 10**6},
        "compute": FREE,
        "fault": list(fault),
    }
    return simulate(make_scenario(tables))


@pytest.mark.parametrize(
    "cut",
    [
        {"faults": fault("partition", 6 * S)},
        {"faults": fault("one_way_partition", 6 * S)},  # it takes only the acknowledgements
        {"faults": fault("loss", 6 * S, rate=1.0)},
        {"outages": [Outage(S, 6 * S, frozenset({"lab/1"}))]},
    ],
)
def test_a_cut_delays_messages_until_the_first_retransmission_after_it(cut):
    channel, _, connections = stack(**cut)
    assert channel.carry_one(0, 1, 100, 0) == 50 * MS
    first, second = channel.carry_one(0, 1, 100, 2 * S), channel.carry_one(0, 1, 100, 3 * S)
    assert 6 * S < first <= second < 11 * S, "pauses double, so the wait is less than twice the rest of the cut"
    assert connections.counters.retransmitted_bytes >= 100


def test_a_permanent_partition_drops_messages_and_retransmits_only_the_first():
    channel, faults, connections = stack(faults=fault("partition", None))
    channel.carry_one(0, 1, 100, 0)
    assert {channel.carry_one(0, 1, 100, S + step * MS) for step in range(500)} == {Drop.PARTITION}
    assert faults[0].affected == 500
    assert connections.counters.retransmitted_bytes < 2000


def test_a_slow_fault_lengthens_the_round_trip_too():
    channel = stack(faults=fault("slow", None, delay_ms=10), handshake_trips=1).channel
    assert channel.carry_one(0, 1, 100, S) == S + 120 * MS + 60 * MS


@pytest.mark.parametrize("crashing", [0, 1])
def test_a_crash_loses_the_transfer_and_the_next_message_pays_a_handshake(crashing):
    down = [(), ()]
    down[crashing] = ((S + 100 * MS, S + 200 * MS),)
    channel = stack(down=tuple(down), handshake_trips=1).channel
    assert channel.carry_one(0, 1, 100, 0) == 150 * MS
    assert channel.carry_one(0, 1, 10**6, S) == Drop.RESET
    assert channel.carry_one(0, 1, 100, 2 * S) == 2 * S + 150 * MS


def test_pairs_with_links_of_their_own_share_no_rate():
    channel = stack(5, ns_per_byte=80.0, initial_window=10_000).channel  # 100 Mbit/s: 80 ms for each megabyte
    assert channel.carry(0, np.arange(1, 5), 10**6, 0) / MS == pytest.approx([50 + 80] * 4, rel=0.05)
    assert channel.carry_one(0, 1, 10**6, 0) / MS == pytest.approx(50 + 2 * 80, rel=0.05)
    assert channel.carry_one(1, 0, 10**6, 0) / MS == pytest.approx(50 + 80, rel=0.05)


def test_a_vote_waits_behind_a_block_only_on_the_same_lane():
    channel, _, connections = stack()
    block_ns = channel.carry_one(0, 1, 10**6, 0)
    assert channel.carry_one(0, 1, 100, MS) >= block_ns > 600 * MS
    connections.lane = 1
    assert channel.carry_one(0, 1, 100, MS) == 51 * MS


@pytest.mark.parametrize("rules", [{}, {"nagle": True}, {"kind": "quic"}, {"control": "bbr"}])
def test_arrays_deliver_small_messages_when_single_connections_do(rules):
    faults = (*fault("partition", 3 * S), FaultSpec(1, "slow", (Strike(0, 5 * S, (2,)),), {"delay_ms": 7}))
    arrays, single = (stack(18, faults=faults, ns_per_byte=1.0, handshake_trips=1, **rules).channel for _ in range(2))
    rng, targets, now_ns = np.random.default_rng(2), np.arange(1, 18), 0
    for _ in range(60):
        now_ns += int(rng.choice([0, 10, 130, 710])) * MS + 1234
        size_bytes = int(rng.choice([100, 100, 100, 60_000]))
        expected = single.carry_few(0, targets.tolist(), size_bytes, now_ns)
        assert arrays.carry(0, targets, size_bytes, now_ns) == pytest.approx(expected, abs=2)


def test_random_loss_delays_that_share_of_small_messages():
    channel = stack(1001, loss=0.1).channel
    due_ns = channel.carry(0, np.arange(1, 1001), 100, 0)
    assert due_ns.min() == 50 * MS
    assert 70 < np.count_nonzero(due_ns > 50 * MS) < 130


def test_a_node_knows_the_route_back():
    plan = MatrixDelays(["lab/0", "lab/1"], np.array([[0, 10 * MS], [70 * MS, 0]]))
    timetable = Timetable.of(plan, 0, S).for_connections(plan, 0)
    assert stack(plan=timetable, handshake_trips=1).channel.carry_one(0, 1, 100, 0) == 90 * MS


def in_orbit(model, *more):
    settings = [
        "duration_s=3",
        "consensus.delta_ms=3000",
        "workload.transactions_per_s=1e5",
        "compute.signatures=modelled",
    ]
    return simulate(
        load_scenario("smoke", [*settings, "workload.block_max_bytes=100000", f"network.model={model}", *more])
    )


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    "transport", ['kind="tcp"', 'kind="tcp",control="bbr"', 'kind="quic"', 'kind="tcp",nagle=true']
)
def test_idle_links_agree_with_computed_arrivals(transport):
    computed, linked = (in_orbit(model, f"network.transport={{{transport}}}") for model in ("latency", "links"))
    assert computed.ok
    assert linked.ok
    assert computed.network.transport.large_share > 0.2
    assert linked.consensus.finality_ms.mean == pytest.approx(computed.consensus.finality_ms.mean, rel=0.005)


@pytest.mark.validate
def test_what_a_full_queue_drops_is_sent_again():
    slow = "network.isl_rate_gbps=0.01", "network.isl_buffer_mb=0.02", "duration_s=8"
    result = in_orbit("links", "network.transport.kind=tcp", *slow)
    assert result.ok
    assert sum(load.dropped for load in result.network.by_link_class.values()) > 0
    assert result.network.transport.retransmitted_bytes > 0
    assert not result.network.drops


def test_the_transport_takes_its_share_of_finality_and_the_bound_stays_that_of_light():
    result = run(block_bytes=10**6, kind="tcp")
    assert result.ok
    assert split_finality(result)["light"] == pytest.approx(240)
    assert run(block_bytes=10**6, kind="none").consensus.finality_ms.p50 == pytest.approx(240)
    assert gain_without(result, "slow_start") > 600


@pytest.mark.validate
def test_the_page_shows_the_share_of_the_transport(tmp_path):
    result = with_cross_check(run(block_bytes=10**6, kind="tcp"), forced=False)
    assert '<i class="slow_start"' in report_page(result, tmp_path)


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("lanes", ["one", "by_type"])
def test_counted_votes_change_no_digest(lanes, monkeypatch):
    settings = {"n": 17, "duration_s": 1.5, "block_bytes": 30_000, "network": {"loss": 0.01}}
    events = run("pbft", kind="tcp", lanes=lanes, **settings)
    monkeypatch.setattr("quorbit.virtual.assemble.BATCH_VOTES_FROM", 4)
    counted = run("pbft", kind="tcp", lanes=lanes, **settings)
    assert (events.engine.name, counted.engine.name) == ("events", "batched_votes")
    assert counted.digest == events.digest
    assert not events.network.drops


def test_a_livelock_by_cold_connections_names_a_delta_that_ends_it():
    stuck = run("streamlet", block_bytes=10**6, delta_ms=500, duration_s=20, kind="tcp")
    (told,) = advice_on_timeouts(stuck)
    assert stuck.consensus.committed_blocks == 0
    advised = {"duration_s": 20} | {key.removeprefix("consensus."): value for key, value in settings_in(told).items()}
    mended = run("streamlet", block_bytes=10**6, kind="tcp", **advised).consensus
    assert mended.committed_blocks > mended.view_changes == 0


@pytest.mark.parametrize(
    ("keys", "unused"),
    [
        ({"control": "bbr"}, "control"),
        ({"kind": "quic", "nagle": True}, "nagle"),
        ({"kind": "tcp", "control": "bbr", "restart_after_idle": False}, "restart_after_idle"),
    ],
)
def test_a_key_without_effect_is_reported(keys, unused):
    (told,) = run(duration_s=1, **keys).warnings
    assert told.startswith(f"network.transport.{unused} has no effect without network.transport.")


@pytest.mark.parametrize("settings", [["store_and_forward=true"], ["model=links", "dissemination=flood"]])
def test_networks_without_connections_refuse_a_transport(settings):
    with pytest.raises(ScenarioError, match=r"transport\.kind"):
        load_scenario("smoke", [f"network.{each}" for each in (*settings, "transport.kind=tcp")])
