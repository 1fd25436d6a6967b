"""A check that saw no data is not applicable, and no output counts it as passed."""

import re

import pytest

from quorbit.cli import main
from quorbit.node.protocol_registry import PROTOCOLS
from tests.laboratory import constant, run_matrix


def not_applicable(result):
    return {check.name for check in result.safety.checks if not check.applies}


@pytest.mark.quick_cases(10)
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_every_check_that_passes_has_counted_something(protocol):
    parameters = {"orbitbft": {"plane_size": 1}, "longest_chain": {"block_interval_s": 0.05}}.get(protocol, {})
    duration_s = 5 if protocol == "gasper" else 0.9
    result = run_matrix(protocol, constant(6, 20), duration_s, consensus={"delta_ms": 50, "parameters": parameters})
    assert result.ok
    for check in result.safety.checks:
        if check.applies:
            assert int(re.search(r"\d+", check.detail)[0]) > 0, check
        else:
            assert check.detail.startswith("not applicable: ")
    assert ("no double vote" in not_applicable(result)) == (protocol == "longest_chain")


def test_a_run_without_commits_has_not_passed_agreement():
    result = run_matrix("pbft", constant(4, 20), 0.03, expect={"progress": False})
    idle = {
        "agreement",
        "commit order",
        "validity",
        "transaction uniqueness",
        "certificate soundness",
        "zero-load bound",
        "catching up",
    }
    assert not_applicable(result) == idle


def test_a_single_replica_has_no_messages_to_check():
    result = run_matrix("pbft", constant(1, 0), 0.1, consensus={"parameters": {"block_interval_ms": 20}})
    assert {"something happened", "conservation"} <= not_applicable(result)


def test_the_terminal_lists_such_checks_apart(tmp_path, capsys):
    assert main(["run", "smoke", "--set", "consensus.protocol=raft", "duration_s=2", "-v", "--out", str(tmp_path)]) == 0
    printed = " ".join(capsys.readouterr().out.split())
    passed, idle, reason = printed.split("checks passed: ")[1].split("not applicable: ")
    assert "no double vote" in passed
    assert "certificate soundness" not in passed
    assert idle == "certificate soundness catching up: "
    assert reason == "no live replica was far behind for long"
