"""The rates that follow from the time that miners spend behind, and when a run's answer leads with them."""

import json

import numpy as np
import pytest
from msgspec.structs import replace

from quorbit import Result, make_scenario, simulate
from quorbit.bounds.fork_estimates import MinedBlocks, estimate_forks
from quorbit.measure.statistics import proportion
from quorbit.report.answer import answer
from quorbit.report.number_format import format_estimate
from quorbit.report.run_tables import cells, facts_table
from quorbit.report.summary import summary_table
from tests.bounds.test_fork_rates import mining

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


@pytest.mark.parametrize(
    "fault",
    [{"kind": "crash"}, {"kind": "slow", "delay_ms": 300}, {"kind": "byzantine", "behaviour": "selfish_mining"}],
    ids=lambda fault: fault["kind"],
)
def test_faults_and_attackers_have_only_the_count(fault):
    consensus = simulate(mining(miners=3, fault=[fault | {"target": "replica/0"}])).consensus
    assert consensus.stale_rate.of
    assert consensus.stale_rate.estimated is consensus.fork_rate.estimated is None


@pytest.mark.validate
@pytest.mark.parametrize("network", [{}, {"store_and_forward": True}], ids=["lost", "stored"])
def test_gaps_in_contact_have_only_the_count(network):
    tables = {
        "duration_blocks": 20,
        "shell": [{"planes": 1, "satellites_per_plane": 1, "altitude_km": 8000, "inclination_deg": 53, "isl": "none"}],
        "ground_stations": ["London"],
        "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 1000}},
        "committee": [{"on": "ground", "count": 1, "weight": 9}, {"on": "orbit", "count": 1}],
        "network": network,
    }
    rate = simulate(make_scenario(tables)).consensus.stale_rate
    assert rate.of
    assert rate.estimated is None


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
