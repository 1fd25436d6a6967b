"""On fast links, a message passes without a look at its route while no link can have a long queue.

Each test hands the same messages to `full` and to `links`, between 20 satellites of Iridium.
"""

import pytest

from quorbit import make_scenario, simulate
from quorbit.network.delivery.calm_traffic import CALM_SHARE, CalmTraffic
from quorbit.network.transport.light_messages import LightMessages
from quorbit.virtual.reruns.rerun_costs import estimate_costs
from tests.network.test_light_messages import MS, N, Run, S, compare, long_route, others

FAST = "network.isl_rate_gbps=10"
MISSED_NS = CALM_SHARE * 50 * MS


@pytest.fixture
def calm(monkeypatch):
    """The list of the answers to all offers."""
    answers, offer = [], CalmTraffic.offer
    monkeypatch.setattr(CalmTraffic, "offer", lambda *given: answers.append(offer(*given)) or answers[-1])
    return answers


@pytest.mark.parametrize("targets", [[5], [3, 9, 14], others(0)], ids=["one", "few", "all"])
def test_votes_are_calm_and_are_counted_on_their_links_in_their_windows(targets, calm):
    sends = [(0, 0, targets, 120), (3 * S, 0, targets, 1400)]
    full = compare(sends, FAST, within_ns=0.03 * MS)
    assert calm == [True, True]
    assert full.usage.loads.window.tolist() == Run("links", sends, FAST).usage.loads.window.tolist()


def test_calm_messages_are_counted_on_the_routes_of_their_time(calm):
    target, path = long_route()
    fault = f'fault=[{{kind="outage", target="{path[-2]}", window_s=[1.5, 9]}}]'
    compare([(S // 2, 0, [target], 120), (S + MS, 0, [7], 120), (1700 * MS, 0, [target], 120)], FAST, fault)
    assert calm[0] is calm[2] is True


def test_nothing_is_calm_where_relays_take_long_for_a_packet(calm):
    compare([(0, 0, [5], 120), (S, 0, [5], 1400)], "network.isl_rate_gbps=1", within_ns=0.02 * MS)
    assert calm == [True, False]


def test_many_senders_to_one_receiver_stop_being_calm_until_the_queue_is_gone(calm):
    sends = [(0, source, [0], 200_000) for source in others(0)]
    tuned = "network.transport.restart_after_idle=false"
    compare([*sends, (S, 1, [0], 200_000)], FAST, tuned, within_ns=2 * MISSED_NS)
    assert calm[0] is calm[-1] is True
    assert not any(calm[-5:-1])


def test_bursts_that_leave_long_after_their_message_count_too(calm):
    """The last flights of the blocks fill links a second after they were handed over."""
    votes = [(at_ns, 1, [0], 120) for at_ns in range(500 * MS, 1500 * MS, 5 * MS)]
    Run("full", [(0, 0, others(0), 6_000_000), *votes], FAST)
    assert any(calm)
    assert not all(calm[1:])


def test_a_message_that_overflows_a_buffer_is_not_calm(calm):
    Run("full", [(0, 0, [5], 120), (S, 0, others(0), 10_000)], FAST, "network.isl_buffer_mb=0.05")
    assert calm == [True, False]


@pytest.mark.parametrize("kind", ["outage", "blackhole"])
def test_a_message_whose_route_may_fail_is_not_calm(kind, calm):
    target, path = long_route()
    fault = f'fault=[{{kind="{kind}", target="{path[-2]}", window_s=[1, 1.1]}}]'
    compare([(0, 0, [target], 120), (S - 5 * MS, 0, [target], 120)], FAST, fault)
    assert calm == [True, False]


def test_copies_to_the_others_are_calm_while_one_replica_is_down(calm):
    run = compare([(1500 * MS, 0, others(0), 120)], FAST, 'fault=[{kind="crash", target="replica/4", window_s=[1, 2]}]')
    assert calm == [True]
    assert run.foreseen_ns.keys() - run.light == {(0, 4)}


def test_a_fast_link_with_jitter_is_not_calm(calm):
    station = 'ground_stations=["London"]', 'committee.1={on="ground"}', "network.gsl_rate_mbps=10000"
    Run("full", [(0, N, [7], 120), (S, 0, [7], 120)], FAST, *station, "network.access_jitter_ms=5")
    assert calm == [False, True]


SHREDS = {
    "duration_s": 1,
    "constellation": "iridium",
    "consensus": {"protocol": "hotstuff", "delta_ms": 5000},
    "committee": [{"on": "s1", "count": 7}],
    "workload": {"block_bytes": 100_000},
    "compute": {"signatures": "modelled"},
    "network": {"dissemination": "shreds", "shreds": {"data": 4, "parity": 4}},
}


@pytest.mark.validate
@pytest.mark.parametrize("rate_gbps", [100, 0.02])
def test_shreds_take_shortcuts_unless_their_model_is_written(rate_gbps, calm):
    rate = f"network.isl_rate_gbps={rate_gbps}"
    exact = simulate(make_scenario(SHREDS, [rate, "network.model=links"]))
    assert not calm
    assert exact.network.delays_ms is not None
    default = simulate(make_scenario(SHREDS, [rate]))
    assert set(calm) == {rate_gbps == 100}
    assert default.ok
    assert default.network.delays_ms is None
    assert default.propagation.t90_ms.p50 == pytest.approx(exact.propagation.t90_ms.p50, rel=0.01)
    assert default.network.link_bytes == pytest.approx(exact.network.link_bytes, rel=0.05)


@pytest.mark.validate
def test_multicast_keeps_its_exact_links(calm):
    result = simulate(make_scenario(SHREDS | {"network": {"dissemination": "multicast"}}))
    assert result.network.delays_ms is not None
    assert not calm


@pytest.mark.validate
def test_blocks_from_narrow_uplinks_are_calm(monkeypatch):
    monkeypatch.setattr(LightMessages, "cross", None)
    tables = SHREDS | {"network": {}, "duration_s": 3}
    assert simulate(make_scenario(tables, ["committee.0.uplink_mbps=50"])).consensus.finality_ms is not None


def test_a_search_for_the_limit_knows_that_calm_shreds_are_cheap():
    numbers = {"engine.deliveries": 1e4, "engine.virtual_s": 1, "consensus.proposed_blocks": 4}
    numbers |= {"network.link_transmissions": 2e5, "network.link_bytes": 3e9}
    fast, slow = (make_scenario(SHREDS, [f"network.isl_rate_gbps={rate}"]) for rate in (100, 1))
    assert estimate_costs(fast, numbers).block < estimate_costs(slow, numbers).block / 5
