"""What is known to be wrong in published Raft, and that `prevote` mends it."""

from pathlib import Path
from typing import Any

import pytest

from quorbit.result.model import Result
from quorbit.scenario import load_scenario
from quorbit.virtual.simulation import simulate
from tests.laboratory import constant, run_matrix
from tests.simulation.runs import failed, heights, partition

DELTA_MS = 20.0


def run(prevote: bool, duration_s: float, *faults: dict[str, Any], first_leader: int = 0) -> Result:
    consensus = {"delta_ms": DELTA_MS, "first_leader": first_leader, "parameters": {"prevote": prevote}}
    return run_matrix("raft", constant(5, 10), duration_s, consensus=consensus, fault=list(faults))


def view_changes(result: Result) -> int:
    assert not failed(result), result.to_dict()["safety"]["violations"]
    changes: int = result.to_dict()["consensus"]["view_changes"]
    return changes


@pytest.mark.parametrize("prevote", [True, False])
def test_a_replica_that_was_cut_off_ends_the_term_of_a_working_leader_unless_it_asks_first(prevote: bool) -> None:
    """Section 9.6 of Ongaro's thesis."""
    result = run(prevote, 4.0, partition([3], 1.0, 3.0))
    assert (view_changes(result) == 0) == prevote


@pytest.mark.validate
@pytest.mark.parametrize("prevote", [True, False])
def test_two_replicas_that_hear_one_other_each_leave_no_leader_in_peace(prevote: bool) -> None:
    """Howard and Abraham, "Raft does not Guarantee Liveness in the face of Network Faults", 2020, their first example:
    replicas 0, 1 and 2 hear each other, 3 hears 1 alone, and 4 hears 2 alone, which leads."""
    cut = ["0~3", "2~3", "3~4", "0~4", "1~4"]
    links = [f"link/lab/{pair.replace('~', '~lab/')}" for pair in cut]
    result = run(prevote, 20.0, {"kind": "loss", "target": links, "rate": 1.0, "window_s": [0.5]}, first_leader=1)
    changes = view_changes(result)
    assert changes <= 2 if prevote else changes > 20


@pytest.mark.parametrize("prevote", [True, False])
def test_a_leader_that_hears_nobody_steps_down(prevote: bool) -> None:
    """All hear replica 1, and would follow it for ever."""
    deaf = {"kind": "one_way_partition", "target": [f"replica/{each}" for each in (0, 2, 3, 4)], "window_s": [1.0]}
    result = run(prevote, 4.0, deaf)
    assert (view_changes(result) > 0) == prevote
    assert (max(heights(result)) > 2 * max(heights(result, until_ns=1_500_000_000))) == prevote


@pytest.mark.validate
def test_the_example_gives_what_the_documentation_says() -> None:
    page = (Path(__file__).parents[2] / "docs/reference/protocols.md").read_text("utf-8").replace("\n", " ")
    rules = [f"consensus.parameters.prevote={prevote}" for prevote in ("true", "false")]
    found = [simulate(load_scenario("raft_in_orbit", (rule,))).to_dict()["consensus"] for rule in rules]
    for name, unit in (("view_changes", "terms"), ("committed_blocks", "blocks")):
        assert f" {found[1][name]} {unit} instead of {found[0][name]}," in page
    slowest_s = [each["finality_ms"]["max"] / 1e3 for each in found]
    assert f" {slowest_s[1]:.2f} s instead of {slowest_s[0]:.2f}." in page
