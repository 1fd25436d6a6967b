"""`make release` fails if a step fails or runs nothing. The steps are stand-ins here, to keep this cheap."""

import os
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from benchmarks.trees import ROOT
from tests import validate
from tests.releases import check, installed, sample
from tests.resumption import SKIPPED, UNFINISHED

pytestmark = pytest.mark.validate


@pytest.fixture
def steps(tmp_path, monkeypatch):
    """Returns a function that makes each of its arguments, a Python program, a step."""
    monkeypatch.setattr(check, "ROOT", tmp_path)
    monkeypatch.setattr(check, "WORKING", SimpleNamespace(commit="1234abcd"))

    def use(**programs):
        for name, program in programs.items():
            (tmp_path / f"{name}.py").write_text(program)
        monkeypatch.setattr(check, "STEPS", {name: f"{name}.py" for name in programs})

    return use


@pytest.mark.parametrize(
    ("program", "word", "said"),
    [
        ("print('started\\n1,200 cases passed\\n')", "passed", "1,200 cases passed"),
        ("print('3 cases passed'); exit(1)", "FAILED", "3 cases passed"),
        ("print('0 cases passed')", "FAILED", "0 cases passed"),
        ("", "FAILED", "it ended without a count, with exit code 0; see its output above"),
        ("print('started'); 1 / 0", "FAILED", "it ended without a count, with exit code 1; see its output above"),
    ],
)
def test_all_steps_run_and_each_gets_a_line(program, word, said, steps, capsys):
    steps(first=program, second="print('2 figures')")
    assert check.main([]) == (word == "FAILED")
    *_, heading, first, second = capsys.readouterr().out.splitlines()
    assert heading == "== At 1234abcd"
    assert (first.split()[:2], first.partition(" min  ")[2]) == (["first", word], said)
    assert second.split()[:2] == ["second", "passed"]


def test_ctrl_c_keeps_the_lines_of_finished_steps(steps, capsys):
    steps(first="print('2 figures')", second="import os; os.kill(os.getppid(), 2)", third="print('3 commands')")
    assert check.main([]) == 1
    ending = [line.split()[:2] for line in capsys.readouterr().out.splitlines()[-3:]]
    assert ending == [["first", "passed"], ["second", "not"], ["third", "not"]]


def test_one_step_runs_alone(steps, capsys):
    steps(first="exit(1)", second="print('2 figures')")
    assert check.main(["second"]) == 0
    assert "first" not in capsys.readouterr().out


@pytest.mark.parametrize(
    ("commit", "asked", "message"),
    [("1234abcd with changes", [], "commit your changes first"), ("1234abcd", ["frist"], "must be one of first")],
)
def test_a_mistake_is_refused_before_any_step(commit, asked, message, steps, capsys):
    steps(first="print('1 case')")
    check.WORKING.commit = commit
    with pytest.raises(SystemExit, match="2"):
        check.main(asked)
    printed = capsys.readouterr()
    assert (printed.out, message in printed.err) == ("", True)


@pytest.mark.parametrize(
    ("realtime", "virtual", "ending"),
    [
        ((UNFINISHED, 2), (UNFINISHED, 1200), "1,202 cases passed, 2 of them in real time; 2 skipped"),
        ((0, 2), (1, 5), "; pytest's summary of the virtual cases names a failure"),
        ((UNFINISHED, 0), (UNFINISHED, 5), "; no realtime case ran"),
    ],
)
def test_the_sample_may_run_out_of_time_but_not_be_empty(realtime, virtual, ending, monkeypatch, capsys):
    calls = []

    def run_cases(name, options, seed, folder, deadline):
        code, passed = {"realtime": realtime, "virtual": virtual}[name]
        validate.record_of(name, seed, folder).write_text("case\n" * passed)
        validate.record_of(name, seed, folder).with_suffix(SKIPPED).write_text("case\n")
        calls.append((options[0], deadline))
        return code

    monkeypatch.setattr(validate, "run_cases", run_cases)
    monkeypatch.setattr(validate, "git", lambda *_: b"000000ff1234\n")
    monkeypatch.setattr(sample, "time", SimpleNamespace(time=lambda: 1000))
    assert sample.main(["--minutes=10"]) == ending.startswith(";")
    assert capsys.readouterr().out.endswith(f"{ending}\n")
    assert calls == [("--shuffle=255", 1120), ("--shuffle=255", 1600)]


def test_the_commands_come_from_the_readme():
    expected = installed.expected_output(ROOT)
    commands = [" ".join(command.split()[1:3]) for command in expected]
    assert commands[:4] == ["--version", "demo", "run small_pbft", "run small.toml"]
    assert {"report --open", "run orbit_forks", "run bitcoin", "doctor"} <= {*commands}
    assert {"compare bitcoin", "reproduce"}.isdisjoint(commands)
    assert "Median finality is" in expected["quorbit run small_pbft"]


def test_each_scenario_that_the_commands_need_is_saved():
    words = " ".join(installed.expected_output(ROOT)).split()
    saved = installed.saved_files(ROOT)
    assert {word for word in words if word.endswith(".toml")} == set(saved)
    assert "pbft" in saved["small.toml"]


@pytest.mark.parametrize(
    ("command", "problem"),
    [
        (f"{sys.executable} -c 'print(\"one  line\", 2)'", ""),
        (f"{sys.executable} -c 'print(\"one line\")'", "it does not print '2'"),
        (f"{sys.executable} -c 'print(\"one line\", 2); exit(3)'", "exit code 3"),
        ("./absent", "[Errno 2] No such file or directory: './absent'"),
    ],
    ids=["right", "other output", "failure", "not installed"],
)
def test_a_command_must_succeed_and_print_what_the_readme_shows(command, problem, tmp_path):
    assert installed.problem_of(command, " one line\n\n2", tmp_path, None).partition("\n")[0] == problem


def test_a_user_has_nothing_of_the_developers_environment(tmp_path, monkeypatch):
    (tmp_path / "pyvenv.cfg").touch()
    monkeypatch.setenv("PATH", os.pathsep.join([str(tmp_path / "bin"), "/usr/bin"]))
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    environment = installed.user_environment(Path("/new/bin"))
    assert environment["PATH"].split(os.pathsep) == ["/new/bin", "/usr/bin"]
    assert "PYTHONPATH" not in environment
