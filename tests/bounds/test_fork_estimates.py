"""The rates that follow from the time that miners spend behind, and when a run's answer leads with them."""

import json
from copy import replace

import numpy as np
import pytest

from quorbit import Result, simulate
from quorbit.bounds.fork_estimates import MinedBlocks, estimate_forks
from quorbit.measure.statistics import proportion
from quorbit.report.answer.compose import answer
from quorbit.report.number_format import format_estimate
from quorbit.report.run_tables import cells, facts_table
from quorbit.report.summary import summary_table
from quorbit.virtual.reruns import sample_blocks
from tests.bounds.test_fork_rates import mining
from tests.ideal import make_scenario

S = 10**9
POWER = np.array([0.5, 0.3, 0.2])
BLOCKS = MinedBlocks(
    height=np.array([1, 1, 2, 3]),
    found_ns=S * np.array([10, 11, 13, 30]),
    received_ns=S * np.array([[10, 12, 14], [13, 11, 15], [13, 15, 17], [30, 31, 31]]),
    end_ns=31 * S,
)
"""Miner 1 forks the first height after 1 s, and miner 2 is two blocks behind from 13 to 14 s."""


def test_the_rates_of_four_blocks():
    behind_s = (0.3 * 1 + 0.2 * 3 + 0.3 * 2 + 0.2 * 4) / 2
    racing_s = (0.3 * 1 + 0.2 * 1 + 0.3 * 2 + 0.2 * 3) / 2
    assert estimate_forks(BLOCKS, POWER, 10) == pytest.approx((behind_s / (10 + behind_s), racing_s / 10))


def test_a_lead_in_and_the_last_height_do_not_count():
    assert estimate_forks(BLOCKS, POWER, 10, since_ns=11 * S) == pytest.approx((1.4 / 11.4, 0.12))
    assert estimate_forks(BLOCKS, POWER, 10, since_ns=14 * S) is None


def test_a_height_forks_at_most_once():
    assert estimate_forks(BLOCKS, POWER, 0.1).fork_rate == 1


SLOW = {"kind": "slow", "delay_ms": 300, "target": "replica/0"}
NAMED = [{"name": "hit", "on": "laboratory", "count": 1}, {"on": "laboratory", "count": 2}]
CALM = {"protocol": "longest_chain", "delta_ms": 5000, "parameters": {"block_interval_s": 30}}


def calm(fault, **more):
    return simulate(mining(**{"miners": 3, "consensus": CALM, "duration_s": 600, "fault": [fault]} | more))


@pytest.mark.parametrize(
    ("fault", "why"),
    [
        ({"kind": "crash"}, "acts on the miners themselves"),
        ({"kind": "byzantine", "behaviour": "selfish_mining"}, "acts on the miners themselves"),
        (SLOW | {"window_s": [0, 50]}, "begins late or ends, and does not repeat"),
        (SLOW | {"window_s": [50]}, "begins late or ends, and does not repeat"),
    ],
    ids=["crash", "attacker", "passing", "late"],
)
def test_a_run_without_an_estimate_says_why(fault, why):
    result = calm(fault | {"target": "replica/0"})
    assert result.consensus.stale_rate.estimated is result.consensus.fork_rate.estimated is None
    assert f"The stale rate is not estimated: the fault {fault['kind']} {why}." in answer(result).details


def test_a_miner_that_is_always_slow_counts_although_it_finds_no_block():
    result = calm(SLOW, delay_ms=1, committee=[{"on": "laboratory", "count": 2, "weight": [1, 999]}])
    assert result.consensus.stale_rate.estimated == pytest.approx(2 * 0.001 * 0.301 / 30, rel=0.05)
    assert result.consensus.stale_rate.predicted is None


def test_a_repeated_fault_costs_a_group_its_share_of_the_time():
    """Samples would be 27 s apart, and so all meet the same part of this period."""
    faults = SLOW | {"every_s": 27, "window_s": [0, 9]}, SLOW | {"delay_ms": 100}
    repeated, lasting = (calm(each, committee=NAMED).consensus.by_committee["hit"].stale_rate for each in faults)
    assert repeated.estimated == pytest.approx(lasting.estimated, rel=0.1)


def test_loss_without_a_transport_leaves_the_estimate_of_the_chain():
    result = calm({"kind": "loss", "rate": 0.2, "target": "hit"}, committee=NAMED)
    assert result.consensus.stale_rate.estimated > 0.01
    assert result.consensus.by_committee["hit"].stale_rate.estimated is None
    assert any("no transport sends them again" in each for each in result.warnings)


def test_a_fault_that_repeats_too_often_for_the_samples_does_not_cost_the_run(monkeypatch):
    monkeypatch.setattr(sample_blocks, "episodes_of", lambda *_: make_scenario({"duration_s": -1}))
    result = calm(SLOW | {"every_s": 27, "window_s": [0, 9]}, committee=NAMED)
    assert any("repeats too often" in each for each in result.warnings)


def test_a_fault_that_is_rarer_than_the_run_has_no_estimate():
    consensus = calm(SLOW | {"target": "all", "every_s": 3000, "window_s": [0, 400]}).consensus
    assert consensus.why_not_estimated == "the run is shorter than a period of the fault slow"


@pytest.mark.validate
def test_a_part_of_a_period_does_not_weigh_on_the_estimate():
    """The fault covers a third of the time, but half of this run."""
    fault = SLOW | {"target": "all", "every_s": 90_000, "window_s": [0, 30_000]}
    more = {"delay_ms": 1, "workload": {"transactions_per_s": 0}}
    repeated = calm(fault, duration_s=120_000, **more).consensus.stale_rate.estimated
    lasting = calm(SLOW | {"target": "all"}, **more).consensus.stale_rate.estimated
    assert repeated == pytest.approx(lasting / 3, rel=0.1)


def test_the_count_leads_if_a_rare_miner_has_neither_blocks_nor_samples():
    committee = [{"on": "laboratory", "count": 3, "weight": [1, 50, 50]}]
    result = calm({"kind": "partition", "target": "replica/0"}, committee=committee)
    assert result.consensus.rare_miner_blocks < 1
    assert not answer(result).headline.startswith("An estimated")


def test_an_outage_is_no_gap_in_contact():
    result = calm({"kind": "outage", "target": "replica/0", "every_s": 70, "window_s": [0, 10]}, duration_s=1200)
    assert result.consensus.stale_rate.estimated
    assert result.consensus.unsampled_gaps is None


def test_the_estimate_needs_no_final_block():
    result = simulate(mining(miners=3, duration_s=8))
    assert not result.consensus.committed_blocks
    assert not result.warnings
    assert answer(result).details[0].startswith("An estimated")


@pytest.mark.validate
@pytest.mark.parametrize(
    ("mask_deg", "more", "is_found"),
    [
        (13, {}, True),
        (13, {"committee": [{"on": "ground", "name": "all"}]}, True),
        (0, {}, False),
        (13, {"network": {"isl_terminals": 4, "reconfiguration_interval_s": 5}}, False),
    ],
    ids=["gaps", "named", "none", "too_costly"],
)
def test_a_run_that_meets_none_of_the_gaps_is_told_of_them(mask_deg, more, is_found):
    cities = ("London", "New York", "Tokyo", "Singapore", "Sydney")
    tables = {
        "constellation": "iridium",
        "at_s": 1200,
        "duration_blocks": 20,
        "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 5}},
        "ground_station": [{"name": city, "elevation_mask_deg": mask_deg} for city in cities],
        "committee": [{"on": "ground"}],
    }
    result = simulate(make_scenario(tables | more))
    assert result.consensus.stale_rate.estimated < 0.02
    assert any(each.kind == "missed_events" for each in result.caveats or ()) is is_found
    assert answer(result).headline.startswith("An estimated") is not is_found


@pytest.mark.validate
def test_samples_under_a_dish_do_not_warm_connections_for_one_another():
    tables = {
        "shell": [{"planes": 12, "satellites_per_plane": 12, "altitude_km": 2000, "inclination_deg": 60}],
        "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 10}},
        "ground_stations": ["London", "New York", "Tokyo"],
        "ground_station": [{"name": "Sydney", "dish": "starlink"}],
        "committee": [{"on": "ground"}],
        "network": {"model": "full", "update_interval_s": np.inf, "reconfiguration_interval_s": np.inf},
        "workload": {"block_bytes": 200_000},
    }
    sampled, own = (simulate(make_scenario(tables | {"duration_blocks": each})).consensus for each in (20, 80))
    assert sampled.stale_rate.estimated == pytest.approx(own.stale_rate.estimated, rel=0.1)


@pytest.mark.validate
@pytest.mark.parametrize(
    ("network", "blocks", "gaps"),
    [({}, 120, 1), ({"store_and_forward": True}, 20, 1)],
    ids=["many_blocks", "rare_miner"],
)
def test_a_run_that_meets_gaps_in_contact_keeps_its_estimate(network, blocks, gaps):
    tables = {
        "duration_blocks": blocks,
        "shell": [{"planes": 1, "satellites_per_plane": 1, "altitude_km": 8000, "inclination_deg": 53, "isl": "none"}],
        "ground_stations": ["London"],
        "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 20_000 / blocks}},
        "committee": [{"on": "ground", "count": 1, "weight": 9}, {"on": "orbit", "count": 1}],
        "network": network,
    }
    result = simulate(make_scenario(tables))
    assert result.consensus.stale_rate.estimated > 0.02
    assert result.consensus.unsampled_gaps == gaps
    assert not any(each.kind == "missed_events" for each in result.caveats or ())


@pytest.fixture(scope="module")
def short_run():
    return simulate(mining())


@pytest.mark.parametrize(
    ("stale", "blocks", "beginning"),
    [
        (0, 20, "An estimated 4.3 %"),
        (3, 20, "An estimated 4.3 %"),
        (40, 1000, "4 %"),
        (10, 20, "50 %"),
        (0, 1000, "Below"),
    ],
)
def test_the_estimate_leads_unless_the_count_suffices_or_contradicts_it(short_run, stale, blocks, beginning):
    rate = replace(proportion(stale, blocks), estimated=0.043)
    result = replace(short_run, consensus=replace(short_run.consensus, stale_rate=rate))
    assert answer(result).headline.startswith(beginning)


def test_only_the_verbose_table_has_the_formula(short_run):
    short, verbose = (str(cells(table(short_run))) for table in (summary_table, facts_table))
    assert short.count("estimated 4.") == short.count("; counted") == verbose.count("estimated 4.") == 2
    assert "predicted" not in short
    assert "predicted 4.31 %" in verbose


def test_an_estimate_has_two_digits():
    texts = [format_estimate(share) for share in (0, 1.23e-7, 0.05, 0.149, 0.999)]
    assert texts == ["0 %", "0.000012 %", "5.0 %", "15 %", "100 %"]


@pytest.mark.parametrize("named", [{}, {"name": "pools"}], ids=["formula", "samples"])
def test_of_format_11_only_the_figures_of_sample_blocks_become_estimates(tmp_path, named):
    result = simulate(mining(committee=[{"on": "laboratory", "count": 3} | named]))
    result.write(tmp_path)
    file = tmp_path / "result.json"
    stored = json.loads(file.read_text(), object_hook=lambda part: {k: v for k, v in part.items() if k != "estimated"})
    file.write_text(json.dumps(stored | {"schema": "quorbit/result/11"}))
    loaded = Result.read(tmp_path).consensus
    assert loaded.stale_rate.predicted
    assert loaded.stale_rate.estimated == (loaded.stale_rate.predicted if named else None)
    assert loaded.by_committee == result.consensus.by_committee
