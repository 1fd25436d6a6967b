"""A block extends the tip that its miner had when it was found, however busy the miner's CPU is."""

import math

import numpy as np
import pytest

from quorbit import run_study, simulate
from quorbit.bounds.prediction import scenario_bound
from tests.cases import sample
from tests.ideal import make_scenario

CHECKING = {"compute.verify_us": 200_000}
HASHING = {"compute.hash_us_per_mb": 2e6, "workload.block_bytes": 100_000}
EXECUTING = {"compute.execute": "on_commit", "compute.execute_us": 1000, "workload.block_bytes": 100_000}


def miners(blocks, settings, count=10, **parameters):
    tables = {
        "duration_blocks": blocks,
        "consensus": {"protocol": "longest_chain", "parameters": {"block_interval_s": 2, **parameters}},
        "committee": [{"on": "laboratory", "count": count}],
        "network": {"model": "fixed", "delay_ms": 10},
        "compute": {"signatures": "modelled"},
    }
    return make_scenario(tables, set=settings)


@pytest.mark.parametrize("settings", [CHECKING, HASHING, EXECUTING], ids=["checking", "hashing", "executing"])
def test_each_block_extends_the_first_highest_block_that_its_miner_had(settings):
    result = simulate(miners(80, settings, count=3, block_interval_s=0.5))
    blocks = result.blocks.to_pylist()
    held_ns = result.arrivals["held_ns"].fill_null(2**62).to_numpy().reshape(len(blocks), 3)
    assert result.ok
    assert result.consensus.stale_blocks > 8
    for block in blocks:
        own_ns = held_ns[:, block["proposer"]]
        known = [blocks[row] for row in np.argsort(own_ns) if own_ns[row] < block["proposed_ns"]]
        if known:
            assert block["parent"] == max(known, key=lambda each: each["height"])["block"]


@pytest.mark.parametrize("parameters", [{}, {"slot_ms": 100}, {"slot_ms": 100, "build_ms": 30}])
@pytest.mark.quick_cases(1)
def test_slow_checks_do_not_move_the_times_at_which_blocks_are_found(parameters):
    runs = (simulate(miners(40, each, count=3, block_interval_s=0.5, **parameters)) for each in ({}, CHECKING))
    idle, busy = (sorted(each.blocks["proposed_ns"].to_pylist())[:25] for each in runs)
    assert idle == busy


@pytest.mark.validate
@pytest.mark.parametrize(
    ("settings", "delay_s"),
    [(CHECKING, 0.21), ({"network.delay_ms": 210}, 0.21), (HASHING, 0.41)],
    ids=["checking", "delay", "hashing"],
)
def test_cpu_time_makes_as_many_blocks_stale_as_a_delay_does(settings, delay_s):
    behind_s = 0.9 * delay_s
    expected = behind_s / (2 + behind_s)
    rate = simulate(miners(sample(1500, 6000), settings)).consensus.stale_rate
    assert rate.value == pytest.approx(expected, abs=3 * math.sqrt(expected / rate.of))
    assert rate.estimated == pytest.approx(expected, rel=0.03)
    assert rate.predicted == pytest.approx(expected, rel=0.07), "its mean delay includes the waits for the CPU"


def test_a_prediction_without_a_run_says_that_it_leaves_out_slow_checks():
    empty = {"workload.transactions_per_s": 0}
    assert not scenario_bound(miners(20, empty)).warnings
    assert "propagation delay only" in scenario_bound(miners(20, empty | CHECKING)).warnings[0]


@pytest.mark.parametrize(
    "load",
    [{"workload.transactions_per_s": 20}, {"client": [{"at": "lab/0", "transactions_per_s": 20}]}],
    ids=["shared", "client"],
)
def test_a_block_has_only_transactions_from_before_it_was_found(load):
    result = simulate(miners(30, CHECKING | load, count=3, block_interval_s=0.5, confirmations=1))
    assert result.ok, result.safety.violations
    assert result.workload.final > 100


def test_a_clock_that_jumps_is_not_taken_for_a_busy_cpu():
    skew = {"kind": "byzantine", "behaviour": "clock_skew", "target": "replica/0", "delay_ms": 60_000, "window_s": [2]}
    result = simulate(miners(15, {"fault": [skew], "workload.transactions_per_s": 20}, count=3))
    assert result.ok, result.safety.violations
    honest = simulate(miners(15, {"workload.transactions_per_s": 20}, count=3))
    assert result.blocks.num_rows > 0
    assert result.blocks["block"] == honest.blocks["block"]


@pytest.mark.validate
def test_short_runs_estimate_the_stale_blocks_that_executions_cause(tmp_path):
    """Their first blocks wait for no execution, and their estimates scatter so widely that the kind of mean matters."""
    slow = EXECUTING | {"compute.execute_us": 2000}
    study = run_study(miners(20, slow), vary={"committee.0.count": [10]}, repeat=40, workers=1, out=tmp_path)
    (shown,) = study.table()["mean"].to_pylist()
    assert shown == pytest.approx(np.mean(study.runs["consensus.stale_rate.estimated"].to_pylist()))
    assert shown == pytest.approx(simulate(miners(1500, slow)).consensus.stale_rate.value, rel=0.2)
