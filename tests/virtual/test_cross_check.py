"""The reruns after a run name slow start once, cost no finished run, and are read as data if they were stored."""

import re
import shlex
from pathlib import Path

import pytest
import tomli_w

from quorbit import Result, load_study, simulate
from quorbit.cli import main
from quorbit.diagnosis.caveats import as_notes
from quorbit.report.answer.compose import other_warnings
from quorbit.virtual.reruns import lifted_reruns
from tests.ideal import make_scenario

pytestmark = [pytest.mark.validate, pytest.mark.cross_check]

TCP = {"kind": "tcp", "warm": True}
TURNS = {
    "duration_s": 12,
    "committee": [{"on": "laboratory", "count": 4}],
    "consensus": {"protocol": "tendermint", "delta_ms": 2000},
    "network": {"model": "fixed", "delay_ms": 80, "transport": TCP},
    "workload": {"block_bytes": 500_000},
    "compute": {"signatures": "modelled"},
}
IN_ORBIT = TURNS | {
    "shell": [{"planes": 10, "satellites_per_plane": 12, "altitude_km": 1400, "inclination_deg": 55}],
    "committee": [{"on": "s1", "count": 4}],
    "network": {"model": "full", "transport": TCP},
}
IDEAL = TURNS | {"duration_s": 2, "network": {"model": "fixed", "delay_ms": 80, "transport": {"kind": "none"}}}
TUNED = "network.transport.restart_after_idle=false"
ONCE = ("--repeat", "1", "--workers", "1", "--out", "study")


@pytest.fixture
def command(tmp_path, monkeypatch, capsys):
    """Run a command on a scenario, and return its exit code, its output in one line, and its warnings."""
    monkeypatch.chdir(tmp_path)

    def run(name, tables, *words):
        Path("own.toml").write_text(tomli_w.dumps(tables))
        code = main([name, "own.toml", *words])
        out, err = capsys.readouterr()
        return code, out, [line for line in err.splitlines() if line.startswith("warning")]

    return run


@pytest.mark.parametrize("tables", [TURNS, IN_ORBIT], ids=["fixed", "full"])
def test_a_run_that_slow_start_decides_has_one_note_with_the_tuned_figure_and_its_key(tables, command):
    _, out, warnings = command("run", tables, "--out", "default")
    (option,) = re.findall(r"To run that: (.*)", out)
    assert (option, out.count("slow start"), warnings) == (f"--set {TUNED}", 1, [])
    _, out, warnings = command("run", tables, *shlex.split(option), "duration_s=3", "--out", "tuned")
    assert ("slow start" in out, warnings) == (False, [])
    default, tuned = Result.read("default"), Result.read("tuned")
    assert default.limit.estimate_ms == pytest.approx(tuned.running.finality_ms.p50, rel=0.1)
    assert (default.caveats, default.cross_check) == ([], None)


def test_a_narrow_uplink_is_not_taken_for_slow_start():
    result = simulate(make_scenario(TURNS, ["committee.0.uplink_mbps=8", "duration_s=30"]), cross_check=True)
    assert result.network.transport.restarted_messages > 0
    assert "slow start" not in result.answer


def test_a_study_makes_no_reruns_and_has_no_footnote_on_slow_start(command):
    code, out, warnings = command("sweep", TURNS, "--vary", "workload.block_bytes=1000,500000", *ONCE)
    assert (code, "slow start" in out, warnings) == (0, False, [])
    assert Path("study/runs.jsonl").read_text().count('"digest":') == len(load_study("study").runs) == 2


@pytest.mark.parametrize("error", [KeyboardInterrupt, OverflowError])
def test_an_accident_in_a_rerun_does_not_lose_the_run(error, command, monkeypatch):
    def fail(*_):
        raise error

    monkeypatch.setattr(lifted_reruns, "rerun_blocks", fail)
    code, out, _ = command("run", TURNS, "--out", "run")
    assert (code, Result.read("run").partial, "The limit" in out) == (0, False, False)


def test_a_forced_check_that_cannot_apply_says_so(command):
    assert "--cross-check has no effect" in command("run", IDEAL, "--cross-check")[2][0]


def test_the_command_prints_one_warning_on_a_delta_below_the_delay(command):
    short = ("--set", "workload.block_bytes=1000", "duration_s=2")
    _, _, (measured,) = command("run", TURNS, *short, "consensus.delta_ms=20")
    assert "blocks of live leaders took" in measured
    _, _, (estimated,) = command("run", TURNS, *short, "consensus.delta_ms=79")
    assert "the slowest route takes" in estimated


@pytest.mark.parametrize("run", ["1.3.0/stored/run_on_satellites", "1.5.0/stored/run_with_slow_start"])
def test_a_stored_comparison_of_models_is_data_whose_caveats_are_still_shown(run, unpacked):
    result = Result.read(unpacked(run))
    assert result.cross_check.tuned or result.cross_check.full
    assert result.caveats
    assert {each.warning for each in as_notes(result.caveats)} <= set(other_warnings(result))
