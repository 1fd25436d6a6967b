"""A run of a changed preset ends with a command that compares exactly that run's scenario with the preset."""

import shlex
import shutil
from pathlib import Path

import pytest

from quorbit import Result, load_scenario
from quorbit.cli import main
from quorbit.commands import study
from quorbit.commands.preset_comparison import suggest_comparison
from quorbit.example_menu import Example
from quorbit.study.design.scenario_diff import differences

SMALL = 'chain = "cosmos_hub"\ncommittee = [{ name = "producers", count = 4 }]\n'
FEWER = "committee.producers.count=4"
WAIT = "consensus.parameters.timeout_commit_ms=1000"


@pytest.fixture(autouse=True)
def here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("hub.toml", "my hub.toml"):
        Path(name).write_text(SMALL)


def last_command(capsys):
    line = capsys.readouterr().err.splitlines()[-1]
    assert line.startswith("against the unchanged preset")
    return shlex.split(line.partition(": ")[2])[1:]


def compared_by(command, monkeypatch):
    """Run a command up to its first simulation, and return the scenarios that it compares."""
    plans = []
    monkeypatch.setattr(study, "run_planned_study", lambda plan, _: plans.append(plan) or 0)
    assert main(command) == 0
    return list(plans[0].sweep.variants.values())


def assert_compares_the_run(command, folder, monkeypatch):
    preset, changed = compared_by(command, monkeypatch)
    unchanged = load_scenario(Example("cosmos_hub").file)
    assert differences({"a": preset, "b": unchanged}).keys() <= {"duration_s"}
    assert differences({"a": changed, "b": Result.read(folder).scenario}).keys() <= {"seed"}
    return preset


@pytest.mark.validate
@pytest.mark.parametrize(
    ("arguments", "file", "preset_s"),
    [
        (["hub.toml"], "hub.toml", 40),
        (["my hub.toml", "--seed", "4"], "my hub.toml", 40),
        (["hub.toml", "--set", "duration_s=7"], "hub.toml", 7),
        (["cosmos_hub", "--set", FEWER], "a run/scenario.toml", 40),
        (["cosmos_hub", "--set", FEWER, "duration_blocks=2"], "a run/scenario.toml", 10),
        (["hub.toml", "--set", "network.gossip.sleep_ms=50"], "a run/scenario.toml", 40),
        (["hub.toml", "--set", WAIT, "duration_s=3"], "a run/scenario.toml", 40),
        (["hub.toml", "--set", "consensus.protocol=hotstuff", "duration_s=20"], "a run/scenario.toml", 40),
    ],
)
def test_the_command_compares_the_run_with_the_preset(arguments, file, preset_s, capsys, monkeypatch):
    assert main(["run", *arguments, "--out", "a run"]) == 0
    command = last_command(capsys)
    assert command[:3] == ["compare", "cosmos_hub", file]
    assert assert_compares_the_run(command, "a run", monkeypatch).duration_s == preset_s


@pytest.mark.validate
def test_a_length_from_the_command_line_stays_with_a_file_of_another_pace(capsys, monkeypatch):
    Path("hub.toml").write_text(f"{SMALL}{WAIT}\n")
    assert main(["run", "hub.toml", "--set", "duration_s=3", "--out", "run"]) == 0
    assert assert_compares_the_run(last_command(capsys), "run", monkeypatch).duration_s == 40


@pytest.mark.validate
def test_a_stored_scenario_is_compared_as_a_scenario(capsys, monkeypatch):
    assert main(["run", "hub.toml", "--set", "duration_s=7", "--out", "first"]) == 0
    assert main(["run", "first/scenario.toml", "--out", "second"]) == 0
    assert_compares_the_run(last_command(capsys), "second", monkeypatch)


@pytest.mark.validate
def test_a_copy_does_not_hide_the_preset(capsys, monkeypatch):
    shutil.copy(Example("cosmos_hub").file, "cosmos_hub.toml")
    Path("cosmos_hub.toml").write_text(
        Path("cosmos_hub.toml").read_text().replace("commit_ms = 5000", "commit_ms = 900")
    )
    assert main(["run", "cosmos_hub.toml", "--set", "duration_s=2", "--out", "run"]) == 0
    assert_compares_the_run(last_command(capsys), "run", monkeypatch)


@pytest.mark.validate
def test_the_pasted_command_gives_a_comparison(capsys):
    assert main(["run", "cosmos_hub", "--set", FEWER, "duration_s=6"]) == 0
    assert main([*last_command(capsys), "--repeat", "1", "--workers", "1"]) == 0
    out = capsys.readouterr().out
    assert "committee[0].count: 40 | 4" in out
    assert "committee[0].select: 40 values | 4 values" in out
    assert "changed cosmos_hub" in out
    assert "–" not in out.partition("They differ in")[0]


@pytest.mark.validate
@pytest.mark.parametrize(
    "arguments",
    [
        ["cosmos_hub", "--seed", "3", "--set", "duration_s=6", "title=Mine", "mqtt.clock=stepped"],
        ["hub.toml", "--json"],
        ["smoke", "--set", "duration_s=1"],
    ],
)
def test_otherwise_there_is_no_such_line(arguments, capsys):
    assert main(["run", *arguments]) == 0
    assert "quorbit compare" not in "".join(capsys.readouterr())


def line_for(chain, settings, cpu_s):
    class Run:
        scenario = load_scenario(chain, settings)

    return suggest_comparison(Run, Path(chain), settings, Path("run"), cpu_s)


def test_a_costly_comparison_has_few_repetitions_and_names_its_cost():
    assert line_for("cosmos_hub", [FEWER], 1).endswith("preset: quorbit compare cosmos_hub run/scenario.toml")
    assert line_for("cosmos_hub", [FEWER], 100).endswith(
        "(about 10 min of CPU time): quorbit compare cosmos_hub run/scenario.toml --repeat 3"
    )


def test_where_the_clock_sets_finality_a_few_slots_compare_the_propagation():
    line = line_for("ethereum", ["workload.block_bytes=200000"], 1)
    assert line.endswith("--metric propagation.pooled_ms.p50 --set duration_s=192 expect.progress=false")
