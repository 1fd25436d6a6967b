"""Tests of the application in its scenario, with and without a crash."""

from pathlib import Path

from quorbit import load_scenario, simulate

SCENARIO = Path(__file__).parent / "scenario.toml"


def test_all_writes_succeed() -> None:
    result = simulate(load_scenario(SCENARIO))
    assert result.ok, result.safety.violations
    assert result.application is not None
    assert result.application.succeeded > 300
    assert not result.application.failed


def test_a_restarted_replica_replays_to_the_same_state() -> None:
    crash = {"kind": "crash", "target": "replica/2", "window_s": [3, 5]}
    result = simulate(load_scenario(SCENARIO, set={"fault": [crash], "expect.progress_after_s": 8}))
    assert result.ok, result.safety.violations
