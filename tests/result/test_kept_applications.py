"""A run keeps a user's application, and opening the run does not execute it. See SECURITY.md."""

import shutil
import sys

import pytest

from quorbit import Result, load_scenario, simulate
from quorbit.cli import main
from quorbit.commands.run_folder import run_folder
from quorbit.report.stored_report_parts import NOTES_FILE

MODULE = "my_application"


@pytest.fixture
def starter(tmp_path):
    assert main(["init", str(tmp_path / "mine"), "--application"]) == 0
    yield tmp_path / "mine"
    sys.modules.pop(MODULE, None)


def test_the_name_of_a_run_depends_on_the_application_code(starter):
    scenario = load_scenario(starter / "scenario.toml")
    before = run_folder("mine", scenario, "virtual")
    with (starter / f"{MODULE}.py").open("a") as file:
        file.write("# changed\n")
    assert run_folder("mine", scenario, "virtual") != before


@pytest.mark.validate
def test_a_stored_application_runs_only_on_request(starter, tmp_path, capsys):
    run, page = tmp_path / "run", str(tmp_path / "page.html")
    result = simulate(load_scenario(starter / "scenario.toml", ["duration_s=1", "compute.verify_us=5000"]))
    assert result.ok
    assert result.application.succeeded > 10
    result.write(run)
    del sys.modules[MODULE]
    shutil.rmtree(starter)

    (run / "protocol" / NOTES_FILE).unlink()  # the page would now need a rerun
    Result.read(run).write(tmp_path / "copy")
    assert (tmp_path / "copy/protocol" / f"{MODULE}.py").is_file()
    assert main(["report", str(run), "--out", page]) == 0
    assert MODULE not in sys.modules

    assert main(["report", str(run), "--out", page, "--run-protocol"]) == 0
    assert "running the application of this run" in capsys.readouterr().err
    assert simulate(load_scenario(run / "scenario.toml")).digest == result.digest


@pytest.mark.validate
def test_the_starters_tests_pass(starter):
    tests = {"__file__": str(starter / "test_my_application.py")}
    exec((starter / "test_my_application.py").read_text(encoding="utf-8"), tests)
    tests["test_all_writes_succeed"]()
    tests["test_a_restarted_replica_replays_to_the_same_state"]()
