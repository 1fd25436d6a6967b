"""Processors that differ between `[[committee]]` tables, and each replica's CPU time in the table `replicas`."""

import tomllib

import pytest

from quorbit import ScenarioError, simulate
from quorbit.scenario.assumptions import TOPICS
from quorbit.virtual import assemble
from tests.ideal import make_scenario
from tests.report.finality import gain_without

FREE = {"signatures": "modelled", "sign_us": 0, "verify_us": 0}
SLOW = {"sign_us": 10_000}


def tables(*groups, **changes):
    committee = [{"on": "laboratory", "count": count} | ({"compute": own} if own else {}) for count, own in groups]
    return {
        "duration_s": 0.5,
        "consensus": {"protocol": "pbft"},
        "committee": committee,
        "network": {"model": "fixed", "delay_ms": 20},
        "compute": FREE,
    } | changes


def run(*groups, **changes):
    return simulate(make_scenario(tables(*groups, **changes)))


def test_groups_with_equal_times_are_the_same_run_as_with_compute():
    server = {"preset": "server"}
    assert (
        run((2, server), (2, server)).digest
        == run((2, None), (2, None), compute={"signatures": "modelled"} | server).digest
    )


@pytest.mark.parametrize(("slow", "finality_ms"), [(1, 60), (2, 70)])
def test_slow_replicas_delay_a_block_only_if_a_quorum_needs_them(slow, finality_ms):
    """PBFT takes three delays of 20 ms, plus 10 ms: for the prepare of a slow voter, or for its own commit."""
    result = run(
        (4 - slow, None), (slow, SLOW), consensus={"protocol": "pbft", "parameters": {"block_interval_ms": 200}}
    )
    assert result.consensus.finality_ms.p50 == finality_ms
    cpu_ns = result.replicas["cpu_ns"].to_pylist()
    assert [each > 0 for each in cpu_ns] == [False] * (4 - slow) + [True] * slow
    assert sum(cpu_ns) / 1e6 == result.compute.work_ms.sign - result.compute.work_ms.undone
    assert gain_without(result, "processors") == pytest.approx(finality_ms - 60)


def test_own_times_come_before_the_own_preset_and_that_before_compute():
    compute = {"verification": "aggregate", "sign_us": 7, "verify_us": 9}
    scenario = make_scenario(
        tables((2, {"preset": "server", "sign_us": 1}), (1, {"verify_us": 5}), (1, None), compute=compute)
    )
    times = [(each.sign_us, each.verify_us, each.aggregate_base_us) for each in scenario.group_computes]
    assert times == [(1, 1400, 1400), (7, 5, 5), (7, 9, 9)]
    assert make_scenario(tomllib.loads(scenario.toml())) == scenario


def test_a_time_of_another_method_is_refused():
    with pytest.raises(
        ScenarioError, match=r'committee\[0\].compute.batch_us = 3.*needs compute.verification = "batch"'
    ):
        make_scenario(tables((4, {"batch_us": 3})))


def test_later_voters_keep_their_groups_processor():
    consensus = {"protocol": "pbft", "epochs": {"length_s": 0.25, "count": 4, "lead_s": 0.05}}
    result = run((4, None), (4, {"sign_us": 100}), duration_s=1, consensus=consensus)
    assert len(result.replicas) > 4
    for row in result.replicas.to_pylist():
        assert (row["cpu_ns"] > 0) == (int(row["endpoint"].removeprefix("lab/")) >= 4 and row["sent_bytes"] > 0)


def test_batched_votes_fall_back(monkeypatch):
    monkeypatch.setattr(assemble, "BATCH_VOTES_FROM", 2)
    engine = run((3, None), (1, SLOW)).engine
    assert engine.name == "events"
    assert "committee[1].compute" in engine.ruled_out


def test_the_assumption_names_each_group_and_its_alternative_replaces_their_times():
    given = tables((3, {"preset": "server"}), (1, SLOW))
    found = TOPICS["Processors"](make_scenario(given))
    text, (other,) = found.text, found.alternatives
    assert "committee[0] takes 24 µs" in text
    assert "committee[1] takes 10000 µs" in text
    assert [each.sign_us for each in make_scenario(given, other.settings).group_computes] == [24, 24]


def test_a_signature_that_outlasts_the_run_does_not_draw_transactions_until_it_is_done():
    assert run((4, {"sign_us": 1e15})).consensus.committed_blocks == 0
