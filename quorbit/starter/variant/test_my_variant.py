"""Tests of the variant: it stays safe, and recovers from crashes."""

from pathlib import Path

from quorbit import load_scenario, simulate

SCENARIO = Path(__file__).parent / "scenario.toml"


def test_all_checks_pass_and_no_view_fails() -> None:
    result = simulate(load_scenario(SCENARIO, set={"duration_s": 4}))
    assert result.ok, result.safety.violations
    assert result.consensus.view_changes == 0


def test_it_goes_on_after_a_crash_of_half_of_the_replicas() -> None:
    crash = {"kind": "crash", "target": list(range(8)), "window_s": [1, 2]}
    result = simulate(load_scenario(SCENARIO, set={"duration_s": 15, "fault": [crash], "expect.progress_after_s": 3}))
    assert result.ok, result.safety.violations
