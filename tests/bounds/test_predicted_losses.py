"""Each table's predicted stale rate, against what long runs count."""

import math
from unittest.mock import Mock

import numpy as np
import pytest

from quorbit import simulate
from quorbit.bounds.simulated_races import MiningRules
from quorbit.bounds.stale_races import Samples, predict_losses
from quorbit.report.answer.compose import answer
from quorbit.virtual.reruns import sample_blocks
from tests.cases import sample
from tests.ideal import make_scenario
from tests.laboratory import ZERO_LOAD
from tests.simulation import test_busy_miners as busy


def miners(tmp_path, blocks, up_ms, down_ms, own=None, **parameters):
    """Four pools 50 ms apart, and a small miner whose delays to and from them differ."""
    delays = {(a, b): up_ms if a == 4 else down_ms if b == 4 else 50 for a in range(5) for b in range(5) if a != b}
    rows = [f"{a},{b},{ms}\n" for (a, b), ms in delays.items()]
    (tmp_path / "delays.csv").write_text("".join(["source,target,one_way_ms\n", *rows]))
    tables = {
        "duration_blocks": blocks,
        "consensus": {
            "protocol": "longest_chain",
            "delta_ms": 5000,
            "parameters": {"block_interval_s": 15, **parameters},
        },
        "committee": [
            {"name": "pools", "on": "laboratory", "count": 4, "weight": [35, 25, 15, 10]},
            {"name": "mine", "on": "laboratory", "count": 1, "weight": 15, "parameters": own or {}},
        ],
        "network": {"model": "matrix", "file": "delays.csv"},
        **ZERO_LOAD,
    }
    return simulate(make_scenario(tables, folder=tmp_path))


def assert_counted_as_predicted(result, slack=0.0):
    """Allow three standard errors, and the formula's own error of half the rate."""
    for share in result.consensus.by_committee.values():
        if share.power_share:
            rate = share.stale_rate
            spread = math.sqrt(rate.predicted * (1 - rate.predicted) / rate.of)
            own_error = slack or rate.predicted**2 / 2
            assert abs(rate.value - rate.predicted) < 3 * spread + own_error, rate


def test_a_miner_that_found_no_block_has_the_rate_of_the_closed_form(tmp_path):
    """It loses to rivals up to 1.1 s before and 0.5 s after its block, but not where it finds the next one itself."""
    result = miners(tmp_path, 9, up_ms=400, down_ms=1000, build_ms=100)
    window_s = 0.85 * (1.1 + 0.5 - 0.15) + (0.35**2 + 0.25**2 + 0.15**2 + 0.1**2) / 0.85 * 0.15
    expected = -math.expm1(-0.85 * window_s / 15)
    assert result.consensus.by_committee["mine"].stale_rate.predicted == pytest.approx(expected, rel=0.01)
    assert answer(result).headline.startswith('Host group "mine" loses an estimated 6.9 % of its blocks, and the oth')


def test_a_delay_within_the_slot_costs_nothing(tmp_path):
    near, far, late = (
        miners(tmp_path, 9, delay_ms, delay_ms, slot_ms=1000).consensus.by_committee["mine"].stale_rate.predicted
        for delay_ms in (10, 900, 1100)
    )
    assert near == far == pytest.approx(0.85 / 15 / 2, rel=0.02)
    assert late == pytest.approx(3 * near, rel=0.03), "the slots before and after its own"


@pytest.mark.validate
@pytest.mark.parametrize(
    "case",
    [
        {"up_ms": 50, "down_ms": 50, "build_ms": 8000},
        {"up_ms": 50, "down_ms": 50, "own": {"build_ms": 5000}},
        {"up_ms": 4000, "down_ms": 4000, "tie_break": "uniform"},
        {"up_ms": 4100, "down_ms": 4100, "slot_ms": 2000},
        {"up_ms": 4000, "down_ms": 4000, "block_interval_s": 3},
    ],
    ids=["all_slow", "one_slow", "random_ties", "slots", "beyond_the_interval"],
)
@pytest.mark.ci_cases("all_slow", "slots")
def test_frequent_losses_are_estimated_as_long_runs_count_them(tmp_path, case):
    result = miners(tmp_path, sample(2000, 8000), **case)
    assert result.consensus.by_committee["mine"].stale_rate.estimated > 0.15
    assert_counted_as_predicted(result, slack=0.005)
    assert result.consensus.fork_rate.estimated == pytest.approx(result.consensus.fork_rate.value, abs=0.035)


@pytest.mark.validate
def test_a_tiny_miner_loses_every_race_and_costs_the_others_nothing():
    """It is a quarter of an interval away, so that any block within half an interval beats its own."""
    power = np.array([1 - 1e-7, 1e-7])
    samples = Samples(np.arange(2), np.arange(2.0), 0.25 * (1 - np.eye(2)), power)
    rules = MiningRules(power, np.zeros(2), interval_s=1, slot_s=0, fetch_s=1, first_seen=True)
    large, tiny = predict_losses(samples, rules, np.zeros(2, dtype=bool)).stale
    assert tiny == pytest.approx(-math.expm1(-0.5), rel=0.1)
    assert large < 1e-6


@pytest.mark.validate
def test_a_far_minority_loses_what_2500_blocks_counted():
    near, far = ["02/02", "02/03", "03/02"], ["00/07", "01/09", "03/08", "04/06", "05/10"]
    tables = {
        "constellation": "iridium",
        "duration_blocks": 20,
        "network": {"model": "full"},
        "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 5}},
        "workload": {"block_bytes": 400_000},
        "committee": [
            {"name": "large", "on": "orbit", "select": [f"sat/s1/{each}" for each in near], "weight": 5},
            {"name": "small", "on": "orbit", "select": [f"sat/s1/{each}" for each in far]},
        ],
    }
    shares = simulate(make_scenario(tables)).consensus.by_committee
    assert [each.stale_rate.estimated for each in shares.values()] == pytest.approx([0.023, 0.144], rel=0.2)


def named_miners(settings):
    groups = [{"name": f"pool{number}", "on": "laboratory", "count": 1} for number in range(8)]
    return simulate(busy.miners(20, settings | {"committee": groups}))


def test_the_samples_of_many_host_groups_do_not_queue_behind_one_another():
    behind_s = 0.21 * 7 / 8
    for share in named_miners(busy.CHECKING).consensus.by_committee.values():
        assert share.stale_rate.estimated == pytest.approx(behind_s / (2 + behind_s), rel=0.03)


def test_samples_do_not_stand_for_blocks_that_wait_for_executions():
    result = named_miners(busy.EXECUTING)
    assert result.consensus.by_committee["pool0"].stale_rate.estimated is None
    assert result.consensus.stale_rate.estimated > 0.006, "the delay alone gives 0.44 %"
    assert any("queue at the miners" in warning for warning in result.warnings)


@pytest.mark.parametrize("count", [2, 4, 30])
def test_equal_miners_have_about_the_rate_of_the_renewal_argument(count):
    """With a delay of d intervals between any two of n miners, the rate is close to d (1 - 1/n) / (1 + d)."""
    delay = 0.1 / (1 - 1 / count)
    miner = np.arange(count)
    samples = Samples(miner, miner * 100.0, delay * (1 - np.eye(count)), np.full(count, 1 / count))
    rules = MiningRules(samples.power, np.zeros(count), interval_s=1, slot_s=0, fetch_s=1, first_seen=True)
    losses = predict_losses(samples, rules, np.zeros(count, dtype=bool))
    assert losses.stale.mean() == pytest.approx(0.1 / (1 + delay), rel={2: 0.1, 4: 0.035, 30: 0.005}[count])


@pytest.mark.validate
def test_a_rate_that_a_few_outages_decide_is_kept_with_a_warning():
    """The miners stay in contact with one another, but at times lose the gateways, and so the peers that relay."""
    tables = {
        "chain": "bitcoin",
        "constellation": "iridium",
        "ground_stations": ["Tokyo", "Frankfurt", "Chicago"],
        "duration_s": 1200,
        "consensus": {"parameters": {"block_interval_s": 37.5}},
        "committee": [{"name": "producers", "on": "orbit"}],
    }
    result = simulate(make_scenario(tables))
    assert result.consensus.by_committee["producers"].stale_rate.predicted > 0
    assert any("rest on a few sample blocks" in warning for warning in result.warnings)


@pytest.mark.validate
@pytest.mark.parametrize(
    "case",
    [
        {"up_ms": 1200, "down_ms": 100, "build_ms": 300},
        {"up_ms": 100, "down_ms": 100, "build_ms": 100, "own": {"build_ms": 900}},
        {"up_ms": 1200, "down_ms": 300, "build_ms": 130, "slot_ms": 1000},
    ],
    ids=["slow_uplink", "slow_builder", "slots"],
)
def test_long_runs_count_what_is_predicted(tmp_path, case):
    assert_counted_as_predicted(miners(tmp_path, sample(1500, 7500), **case))


@pytest.mark.validate
def test_a_long_run_of_a_preset_with_a_dish_counts_what_is_predicted():
    tables = {
        "chain": "bitcoin",
        "duration_blocks": sample(300, 1500),
        "constellation": "starlink_shell1",
        "ground_stations": ["London"],
        "consensus": {"parameters": {"block_interval_s": 16}},
        "committee": [
            {"name": "relays", "count": 5},
            {"name": "mine", "on": "ground", "cities": {"Perth": 1}, "weight": 20},
        ],
        "network": {"update_interval_s": math.inf, "reconfiguration_interval_s": math.inf, "access_delay_ms": 100},
    }
    result = simulate(make_scenario(tables))
    shares = result.consensus.by_committee
    assert shares["mine"].stale_rate.predicted > 1.5 * shares["producers"].stale_rate.predicted
    assert_counted_as_predicted(result)


@pytest.mark.validate
def test_the_gaps_of_a_poor_dish_are_predicted_and_counted():
    def behind(dish, blocks):
        cities = ["gs/London", "gs/Sydney", "gs/Tokyo"]
        tables = {
            "duration_blocks": blocks,
            "constellation": "starlink_shell1",
            "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 4, "build_ms": 1}},
            "workload": {"block_bytes": 10_000},
            "ground_stations": ["London", "Sydney", "Tokyo"],
            "ground_station": [{"name": "Perth", "dish": dish}],
            "committee": [{"on": "ground", "select": cities}, {"name": "mine", "on": "ground", "select": ["gs/Perth"]}],
            "network": {"update_interval_s": math.inf, "reconfiguration_interval_s": math.inf},
        }
        return simulate(make_scenario(tables, set={"network.transport": {"kind": "tcp", "warm": True}}))

    good, poor = behind("starlink", 130), behind("starlink_poor", sample(1000, 8000))
    assert_counted_as_predicted(poor)
    predicted = [each.consensus.by_committee["mine"].stale_rate.predicted for each in (good, poor)]
    assert predicted[0] < predicted[1] < 2 * predicted[0]


@pytest.mark.validate
def test_a_long_run_counts_what_is_predicted_for_a_satellite_that_is_often_out_of_contact():
    tables = {
        "chain": "bitcoin",
        "duration_s": sample(1, 4) * 86_400,
        "shell": [{"planes": 1, "satellites_per_plane": 1, "altitude_km": 3000, "inclination_deg": 53, "isl": "none"}],
        "ground_stations": ["New York", "London", "Singapore", "Sydney", "Santiago", "Tokyo"],
        "consensus": {"delta_ms": 10_000, "parameters": {"block_interval_s": 120}},
        "committee": [
            {"name": "producers", "count": 3, "weight": 28},
            {"name": "relays", "count": 1},
            {"name": "mine", "on": "orbit", "weight": 16},
        ],
        "network": {"update_interval_s": math.inf, "reconfiguration_interval_s": 60},
    }
    result = simulate(make_scenario(tables))
    mine = result.consensus.by_committee["mine"]
    assert 0.3 < mine.out_of_contact < 0.8
    assert_counted_as_predicted(result, slack=0.03)


def with_repeated_outage(monkeypatch, *groups):
    """Cut off a sixth of the miners for a minute in five. Return the run, and its sent and forecast samples."""
    cities = {"on": "terrestrial", "cities": {"Frankfurt": 5, "Tokyo": 1}}
    tables = {
        "duration_blocks": 20,
        "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 60}},
        "committee": [cities | {"name": f"g{number}", "count": count} for number, count in enumerate(groups)],
        "network": {"transport": {"kind": "tcp"}},
        "fault": [{"kind": "outage", "target": "city/Tokyo", "window_s": [100, 160], "every_s": 300}],
        **ZERO_LOAD,
    }
    spy = Mock(wraps=sample_blocks._send_samples)
    with monkeypatch.context() as patch:
        patch.setattr(sample_blocks, "_send_samples", spy)
        result = simulate(make_scenario(tables))
    _, setup, planned, *_ = spy.call_args.args
    return result, len(planned), sample_blocks.count_planned(setup, by_group=True)


@pytest.mark.validate
def test_the_samples_of_a_repeated_outage_do_not_grow_with_the_miners(monkeypatch):
    _, few, _ = with_repeated_outage(monkeypatch, 36)
    result, many, forecast = with_repeated_outage(monkeypatch, 120)
    assert few == many == 32 + 6 * 34  # 33 would meet each of the three periods at the same moments
    assert forecast == pytest.approx(many, rel=0.2)
    monkeypatch.setattr(sample_blocks, "MOST_SENDERS", 120)
    from_all, sent, _ = with_repeated_outage(monkeypatch, 120)
    assert sent == 32 + 20 * 32
    assert result.consensus.stale_rate.estimated == pytest.approx(from_all.consensus.stale_rate.estimated, rel=0.1)


@pytest.mark.validate
def test_host_groups_that_one_outage_hits_share_its_samples(monkeypatch):
    result, sent, _ = with_repeated_outage(monkeypatch, *[18] * 5)
    assert sent == 5 * 32 + 200
    assert all(each.out_of_contact for each in result.consensus.by_committee.values())


def test_the_senders_range_over_all_kinds_of_gaps_and_stand_for_all_power():
    """Every second miner is nearly always cut off, so that evenly spaced numbers would all be of one kind."""
    times_out = np.array([1, 30, 2, 31, 3, 32] * 4 + [5, 0])
    gaps, power = np.arange(32)[:, None] < times_out, np.array([1.0] * 24 + [7.0, 50.0])
    senders = dict(sample_blocks._choose_senders(power, np.array([0] * 24 + [1, 1]), gaps))
    assert senders.pop(24) == 7
    assert (sorted(times_out[list(senders)]), set(senders.values())) == ([1, 2, 3, 30, 31, 32], {4})


def test_a_large_miner_that_loses_contact_stands_for_its_own_power():
    power, gaps = np.array([1.0] * 10 + [20.0]), np.ones((1, 11), dtype=np.bool_)
    assert dict(sample_blocks._choose_senders(power, np.zeros(11, dtype=int), gaps)) == {2: 5, 7: 5, 10: 20}
