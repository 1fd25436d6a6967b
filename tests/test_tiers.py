"""The marks that divide cases among the tiers, and how `make validate` ends early and continues."""

import os
import subprocess
import sys
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests import validate
from tests.resumption import UNFINISHED

pytestmark = pytest.mark.validate

MATRIX = """
@pytest.mark.parametrize("number", [1, 2, 3])
@pytest.mark.parametrize("letter", "abc")
def test_it(letter, number): pass
"""
MARKS = {"quick": "drawn", "slow": "validate", "real": "realtime"}
ONE_OF_EACH = "".join(f"@pytest.mark.{mark}\ndef test_{name}(): pass\n" for name, mark in MARKS.items())
FOUR_CASES = """
@pytest.mark.parametrize("number", range(4))
def test_it(number, request):
    with open("started", "a") as file:
        file.write(str(number))
    if number == 1 and not os.path.exists("happened"):
        open("happened", "w").close()
        {}
"""


@pytest.fixture
def run_pytest(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    settings = {"PYTHONPATH": str(Path(__file__).parent), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": ""}

    def run(source, *options):
        Path("test_own.py").write_text(f"import os, pytest\n{source}")
        command = [sys.executable, "-m", "pytest", "-q", "-Wignore", "-ptiers", "-presumption", *options]
        return subprocess.run(command, env=os.environ | settings, capture_output=True, text=True)

    return run


@pytest.mark.parametrize(
    ("marks", "expected"),
    [
        (["validate", "ci_cases('b-*', 'c-1')"], "b-1 b-2 b-3 c-1"),
        (["validate", "ci_covers('letter', 'number')"], "a-1 b-2 c-3"),
        (["validate", "ci_cases('a-3')", "ci_covers('letter', 'number')"], "a-3 b-1 c-2"),
        (["quick_cases(2)", "ci_covers('letter')"], "a-1 a-2 b-1 c-1"),
        (["quick_cases(1)", "ci_cases()"], "a-1"),
    ],
)
def test_the_cases_that_ci_runs(marks, expected, run_pytest):
    done = run_pytest("\n".join(f"@pytest.mark.{each}" for each in marks) + MATRIX, "--co", "-m", "not full")
    assert [line[-4:-1] for line in done.stdout.splitlines() if "::" in line] == expected.split()


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("", "quick"),
        (".", "quick"),
        ("test_own.py", "quick slow real"),
        ("-k test_", "quick slow real"),
        ("--lf", "quick slow real"),
        ("-m validate", "slow"),
    ],
)
@pytest.mark.ci_cases("-quick", "test_own.py-*", "-m *")
def test_a_call_that_selects_nothing_runs_the_quick_tests_and_says_so(options, expected, run_pytest):
    done = run_pytest(ONE_OF_EACH, "--co", *options.split())
    assert [line.partition("::test_")[2] for line in done.stdout.splitlines() if "::" in line] == expected.split()
    assert ("-m validate" in done.stdout) == (expected == "quick")


@pytest.mark.parametrize(("ids", "message"), [("'d-*'", "has no case 'd-*'"), ("", "has no case in CI")])
def test_a_function_cannot_lose_its_cases_unnoticed(ids, message, run_pytest):
    done = run_pytest(f"@pytest.mark.validate\n@pytest.mark.ci_cases({ids}){MATRIX}")
    assert done.returncode
    assert message in done.stdout


@pytest.mark.parametrize(
    ("event", "code", "started"),
    [
        ("os.kill(os.getpid(), 9)", -9, "01 123"),
        ("raise KeyboardInterrupt", 2, "01 123"),
        ("assert False", 1, "0123 1"),
        ("request.addfinalizer(lambda: 1 / 0)", 1, "0123 1"),
        ("pytest.skip()", 0, "0123 1"),
        ("request.config.option.deadline = 0", UNFINISHED, "01 23"),
        ("pass", 0, "0123"),
    ],
)
def test_the_next_call_runs_what_has_not_passed(event, code, started, run_pytest):
    first, second = (run_pytest(FOUR_CASES.format(event), "--passed=build/passed") for _ in range(2))
    assert (first.returncode, second.returncode) == (code, 0)
    assert ("2 remain" in first.stdout) == (code == UNFINISHED)
    assert Path("started").read_text() == started.replace(" ", "")


def test_the_ending_counts_what_was_skipped(run_pytest, tmp_path):
    option = f"--passed={validate.record_of('virtual', 2026, tmp_path)}"
    run_pytest(FOUR_CASES.format("pytest.skip()"), option)
    assert "3 fixed cases and 0 with new seeds" in validate.describe_ending(tmp_path)
    assert "SKIPPED, and so show nothing: 1." in validate.describe_ending(tmp_path)
    run_pytest(FOUR_CASES.format("pass"), option)
    assert validate.describe_ending(tmp_path).endswith("No fixed case remains.")


def test_a_worker_may_die(run_pytest):
    calls = [run_pytest(FOUR_CASES.format("os._exit(1)"), "-pxdist", "-n1", "--passed=passed") for _ in range(2)]
    assert [each.returncode for each in calls] == [1, 0]
    assert sorted(Path("started").read_text()) == list("01123")


def test_changed_code_has_a_record_of_its_own(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    commit = ("-c", "user.name=test", "-c", "user.email=test@example.org", "commit", "--no-gpg-sign", "-am", "A change")
    Path("code.py").touch()
    for words in (["init"], ["add", "."], commit):
        validate.git(*words)
    states = [validate.state_of_checkout()]
    Path("validate.log").write_text("passed")
    assert validate.state_of_checkout() == states[0]
    for name, text in (("code.py", "1"), ("code.py", "2"), ("new.py", "1"), ("new.py", "2")):
        Path(name).write_text(text)
        states.append(validate.state_of_checkout())
    validate.git(*commit)
    assert len({*states, validate.state_of_checkout()}) == 6


@pytest.mark.parametrize(
    ("codes", "expected"),
    [([0, 0, 0, UNFINISHED], 0), ([0, 0, 0, 1], 1), ([UNFINISHED, 0], UNFINISHED), ([1, UNFINISHED], 1), ([0, 5], 1)],
)
def test_new_random_cases_come_last_and_matter_only_if_they_fail(codes, expected, monkeypatch):
    seeds = []

    def run_for_a_minute(name, options, seed, folder, deadline):
        seeds.append(seed)
        return codes[len(seeds) - 1]

    monkeypatch.setattr(validate, "run_cases", run_for_a_minute)
    monkeypatch.setattr(validate, "real_time_beside", lambda *_: nullcontext())
    monkeypatch.setattr(validate, "state_of_checkout", lambda: "commit")
    monkeypatch.setattr(validate, "time", SimpleNamespace(time=lambda: 60 * len(seeds)))
    assert validate.main(["--fresh-minutes=2", "--seed=7"]) == expected
    assert seeds == [2026, 2026, 7, 8][: len(codes)]
