"""Pauses between new commits, and runs that end in one."""

from pathlib import Path
from typing import Any

import pytest

from quorbit.report.answer.compose import answer
from quorbit.result.model import Result
from quorbit.starter.my_protocol import MyProtocol
from quorbit.virtual.simulation import simulate
from tests.ideal import make_scenario
from tests.laboratory import constant, run_matrix


def told(result: Result) -> list[str]:
    """The headline of a chain that committed something, and then stopped."""
    return [answer(result).headline] if result.outcome.kind == "stopped" and result.outcome.at_s is not None else []


def cut_off(*window_s: float) -> dict[str, Any]:
    """Two of four replicas hear nothing."""
    return {"kind": "partition", "target": ["replica/2", "replica/3"], "window_s": window_s}


def run(duration_s: float, *faults: dict[str, Any]) -> Result:
    """Blocks come every 30 ms, and views last for 160 ms."""
    return run_matrix("pbft", constant(4, 10), duration_s, consensus={"delta_ms": 20}, fault=list(faults))


def test_a_run_that_stops_says_since_when() -> None:
    result = run(4, cut_off(1, 4))
    assert told(result) == ["The chain stopped after 0.99 s: nothing new was committed in the last 3.01 s of the run."]
    assert result.safety.ok
    assert result.consensus.longest_pause_ms == 3010
    assert result.warnings == []


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    "faults",
    [(), (cut_off(1, 1.5),), (cut_off(3.9, 4),)],
    ids=["no fault", "a fault that is over", "a passing fault at the very end"],
)
def test_a_run_that_goes_on_says_nothing(faults: tuple[dict[str, Any], ...]) -> None:
    assert told(run(4, *faults)) == []


def test_the_longest_pause_may_lie_within_a_run() -> None:
    longest_ms = run(4, cut_off(1, 2)).consensus.longest_pause_ms
    assert longest_ms is not None
    assert 1000 < longest_ms < 3000


@pytest.mark.parametrize("propose_empty", [True, False])
def test_leaders_who_have_nothing_to_propose_make_no_standstill(propose_empty: bool, tmp_path: Path) -> None:
    """The last of the transactions comes after a second. With empty blocks there is no pause either."""
    trace = tmp_path / "trace.csv"
    trace.write_text("at_s\n" + "".join(f"{0.02 * number}\n" for number in range(50)))
    scenario = {
        "duration_s": 4,
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 10},
        "consensus": {"protocol": "pbft", "delta_ms": 20, "parameters": {"propose_empty": propose_empty}},
        "client": [{"at": "lab/0", "trace": str(trace)}],
    }
    result = simulate(make_scenario(scenario), protocol=MyProtocol)
    assert ((result.consensus.longest_pause_ms or 0) > 2900) is not propose_empty
    assert told(result) == []


def test_the_whole_run_is_a_pause_where_nothing_is_committed() -> None:
    result = run(1, cut_off(0))
    assert result.consensus.longest_pause_ms == 1000
    assert told(result) == []


@pytest.mark.parametrize(
    ("protocol", "given", "timeout_ms"),
    [("autobahn", {}, 100), ("pbft", {"timeout_ms": 70}, 70), ("longest_chain", {}, None)],
)
def test_a_result_has_the_view_timeout_that_was_in_force(protocol, given, timeout_ms):
    result = run_matrix(protocol, constant(4, 10), 0.1, consensus={"delta_ms": 20, **given})
    assert result.consensus.view_timeout_ms == timeout_ms
