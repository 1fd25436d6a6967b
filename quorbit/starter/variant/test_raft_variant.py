"""Tests of the variant: it changes who leads, stays safe, and recovers from crashes."""

from pathlib import Path

from quorbit import load_scenario, simulate

SCENARIO = Path(__file__).parent / "scenario.toml"


def leaders(changes: dict[str, object]) -> list[int]:
    """Run the scenario, and return the proposer of each block."""
    result = simulate(load_scenario(SCENARIO, set=changes))
    assert result.ok, result.safety.violations
    return list(result.blocks["proposer"].to_pylist())


def test_the_same_replica_takes_over_from_any_first_leader() -> None:
    one, other = (leaders({"duration_s": 4, "consensus.first_leader": first}) for first in (0, 5))
    assert one[0] != other[0]
    assert one[-1] == other[-1]


def test_the_best_placed_replica_leads_again_after_its_crash() -> None:
    best = leaders({"duration_s": 4})[-1]
    crash = {"kind": "crash", "target": best, "window_s": [4, 10]}
    assert leaders({"duration_s": 15, "fault": [crash]})[-1] == best
