"""Runs of replica programs: checks, stored runs, saved lines, studies and the test for determinism."""

import json
import pickle
import subprocess
import sys
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from multiprocessing import get_context

import pytest

from quorbit import Result, load_scenario, simulate
from quorbit.cli import main
from quorbit.node.external import process
from quorbit.node.external.lines import replica_schema
from quorbit.node.external.process import running_process, stop_programs
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.worker_process import begin_worker
from quorbit.study.plan import plan_study
from quorbit.study.runs.cluster import pack, run_portable_jobs
from quorbit.study.runs.row import Job
from quorbit.study.runs.run_key import run_key
from quorbit.virtual.repeatability import find_nondeterminism
from tests.external.programs import ROOT, small_scenario

BUILD = 'block = ask({"ask": "build", "parent": genesis["id"], "view": 2})["block"]; '
MARK = 'open(os.environ["MARK"], "w").close()'


def check(result, name):
    return next(each for each in result.safety.checks if each.name == name)


def write_scenario(folder, *arguments, **keys):
    file = folder / "scenario.toml"
    file.write_text(small_scenario(folder, *arguments, **keys).toml())
    return file


def test_declared_votes_are_checked(tmp_path):
    votes = '[{"phase": "p", "view": 1, "height": 1, "block_id": each} for each in ("aa", "bb")]'
    result = simulate(small_scenario(tmp_path, f"return [send(votes={votes})]"))
    assert not check(result, "no double vote").ok


def test_checks_and_behaviours_that_cannot_read_messages_are_not_applicable(tmp_path):
    fault = [{"kind": "byzantine", "behaviour": "double_vote", "target": "replica/2"}]
    result = simulate(small_scenario(tmp_path, fault=fault))
    assert not check(result, "no double vote").applies
    assert not check(result, "certificate soundness").applies
    assert any(
        'not applicable and changed nothing: the program sends no messages of type "vote"' in each
        for each in result.warnings
    )


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("behaviour", [None, "replay", "twins"])
def test_a_block_can_be_proposed_before_it_is_sent(tmp_path, behaviour):
    fault = [{"kind": "byzantine", "behaviour": behaviour, "target": "replica/2"}] if behaviour else []
    code = BUILD + 'return [{"do": fact, "block_id": block["id"]} for fact in ("proposed", "held")] + [send()]'
    result = simulate(small_scenario(tmp_path, code, fault=fault))
    assert result.blocks["proposed_ns"][0].as_py() == 1_500_000_000
    assert len(result.blocks) == (2 if behaviour == "twins" else 1)


def test_a_changed_file_changes_the_key_of_a_run(tmp_path):
    (tmp_path / "a.txt").write_text("1")
    file = write_scenario(tmp_path, consensus={"command_files": ["*.txt"]})
    before = load_scenario(file)
    assert run_key(load_scenario(file)) == run_key(before)
    (tmp_path / "a.txt").write_text("2")
    after = load_scenario(file)
    assert after.consensus.command_hash != before.consensus.command_hash
    assert run_key(after) != run_key(before)
    assert any("have changed since" in each for each in simulate(after).warnings)


def test_whole_numbers_may_be_written_as_floats_and_lines_may_end_in_crlf(tmp_path):
    prelude = 'sys.stdout.reconfigure(newline="\\r\\n"); HELLO["format"] = 1.0'
    code = BUILD + 'return [send(block=block | {"view": 2.0}) | {"to": [1e0]}]'
    assert simulate(small_scenario(tmp_path, code, prelude)).network.by_kind["note"].messages == 1


def test_outputs_beside_the_program_are_not_among_its_files(tmp_path):
    command = small_scenario(tmp_path, consensus={"command_files": ["**"]}).consensus.protocol.command
    outputs = "runs/a/result.json runs/a/scenario.toml runs/a/data/x studies/b/runs.jsonl __pycache__/small.pyc"
    for name in (*outputs.split(), "lines/input.jsonl", "lines/output.jsonl", "source/result.json"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    assert [*command.files()] == [sys.executable, "small.py", "source/result.json"]


def test_a_run_keeps_the_files_that_ran_including_linked_ones(tmp_path):
    (tmp_path / "shared").write_text("rules")
    (tmp_path / "linked.txt").symlink_to("shared")
    scenario = small_scenario(tmp_path, consensus={"command_files": ["*.txt"]})
    ran = (tmp_path / "small.py").read_bytes()
    (tmp_path / "small.py").write_text("edited during the run")
    files = pack(Job("key", "small", 1, scenario)).files
    assert (files["protocol/small.py"], files["protocol/linked.txt"]) == (ran, b"rules")


def test_threads_do_not_share_a_process(tmp_path):
    command = small_scenario(tmp_path).consensus.protocol.command
    with ThreadPoolExecutor(1) as pool:
        assert pool.submit(running_process, command).result() is not running_process(command)


@pytest.mark.validate
@pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")
def test_a_program_can_clean_up_when_it_is_stopped_and_when_its_worker_ends(tmp_path, monkeypatch):
    monkeypatch.setattr("quorbit.node.external.process._EXIT_WAIT_S", 60)
    prelude = 'import atexit; atexit.register(lambda: open("ends", "a").write("x"))'
    name = small_scenario(tmp_path, prelude=prelude).consensus.protocol
    stop_programs()
    assert (tmp_path / "ends").read_text() == "x"
    with ProcessPoolExecutor(1, get_context("fork"), initializer=begin_worker) as pool:
        pool.submit(start_program, name).result()
    assert (tmp_path / "ends").read_text() == "xx"


def start_program(name):
    load_protocol(name)


def test_a_worker_that_cannot_start_the_program_returns_an_error_row(tmp_path, monkeypatch):
    monkeypatch.setenv("MARK", str(tmp_path / "mark"))
    parcel = pack(Job("key", "small", 1, small_scenario(tmp_path, prelude=MARK)))
    monkeypatch.delenv("MARK")
    (row,) = run_portable_jobs([parcel])
    assert row.outside
    assert row.error.startswith("on a worker: scenario.toml")
    assert "KeyError: 'MARK'" in row.error


@pytest.mark.validate
def test_programs_of_one_name_in_two_folders_stay_apart_also_in_a_worker(tmp_path):
    scenarios = []
    for name in ("one", "two"):
        (tmp_path / name).mkdir()
        scenarios.append(small_scenario(tmp_path / name, f'return [send(name="{name}")]'))
    assert [[*simulate(each).network.by_kind] for each in pickle.loads(pickle.dumps(scenarios))] == [["one"], ["two"]]


def test_an_override_of_the_protocol_replaces_the_command(tmp_path):
    file = write_scenario(tmp_path)
    assert load_scenario(file, ["consensus.protocol=pbft"]).consensus.command is None
    assert load_scenario(file, ["consensus.protocol=small"]).consensus.command[-1] == "small.py"


@pytest.mark.validate
def test_opening_a_stored_run_does_not_start_its_program(tmp_path, monkeypatch, capsys):
    mark, run, copy = tmp_path / "mark", tmp_path / "run", tmp_path / "copy"
    monkeypatch.setenv("MARK", str(mark))
    monkeypatch.chdir(tmp_path)
    result = simulate(small_scenario(tmp_path, prelude=MARK))
    result.write(run)
    stop_programs()
    mark.unlink()
    (tmp_path / "small.py").unlink()
    stored = Result.read(run)
    stored.write(copy)
    with pytest.raises(LookupError, match="was not started"):
        load_protocol(stored.scenario.consensus.protocol)
    assert main(["compare", str(run), str(copy)]) == 0
    assert main(["export", str(run), "run.xlsx"]) == 0
    assert main(["trace", str(copy)]) == 2
    assert not mark.exists()
    assert main(["trace", str(copy), "--run-protocol"]) == 0
    assert "running the program of this run" in capsys.readouterr().err
    assert mark.exists()
    assert simulate(load_scenario(copy / "scenario.toml")).digest == result.digest


@pytest.mark.validate
def test_an_executable_travels_to_a_worker_of_a_cluster(tmp_path):
    script = tmp_path / "start"
    script.write_text(f'#!/bin/sh\nexec "{sys.executable}" -IS small.py\n')
    script.chmod(0o755)
    scenario = small_scenario(tmp_path, consensus={"command": [str(script)], "command_files": ["*.py"]})
    digest, parcel = simulate(scenario).digest, pack(Job("key", "small", 1, scenario))
    script.unlink()
    assert [row.digest for row in run_portable_jobs([parcel])] == [digest]
    assert not process._thread.running


@pytest.mark.validate
def test_saved_lines_end_with_the_cause_of_a_failure_and_repeat_it(tmp_path):
    file = write_scenario(tmp_path, BUILD + 'sys.exit("broken")')
    assert main(["run", str(file), "--save-lines", str(tmp_path), "--out", str(tmp_path / "run")]) == 2
    lines = (tmp_path / "input.jsonl").read_bytes()
    replay = subprocess.run([sys.executable, "small.py"], cwd=tmp_path, input=lines, capture_output=True, check=False)
    assert (replay.stdout, replay.stderr) == ((tmp_path / "output.jsonl").read_bytes(), b"broken\n")
    assert json.loads(lines.splitlines()[-1])["block"]["proposer"] == 2


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("random.random()", "in a second process"),
        ("int(time.time())", "in a second process"),
        ("count", "in a second run in one process"),
        ("7", None),
    ],
)
def test_nondeterminism_is_found_at_its_line(tmp_path, value, expected):
    found = find_nondeterminism([small_scenario(tmp_path, f'return [{{"do": "store", "key": "k", "value": {value}}}]')])
    if expected is None:
        assert found is None
    else:
        assert f"{expected}, the answer to line 6 (timer of replica 2 at 1.5 s) was" in found


@pytest.mark.validate
def test_a_study_and_fuzz_report_nondeterminism(tmp_path, capsys):
    file = write_scenario(tmp_path, prelude='HELLO["facts"]["paper"] = str(random.random())')
    (note,) = plan_study(file, {}).with_determinism_checked().notes
    assert "small is not deterministic" in note.text
    assert main(["fuzz", str(file), "--out", str(tmp_path)]) == 1
    assert "the answer to line 1 (hello)" in capsys.readouterr().err


def test_the_schema_names_every_event_question_and_effect_of_the_page():
    page = (ROOT / "docs/any-language.md").read_text(encoding="utf-8")
    fields = [each.get("properties", {}) for each in replica_schema()["$defs"].values()]
    tags = [each[tag]["enum"][0] for each in fields for tag in ("event", "ask", "do", "type") if tag in each]
    assert len(tags) == 25
    assert [
        name for name in (*tags, *replica_schema()["$defs"]["Facts"]["properties"]) if f"`{name}`" not in page
    ] == []
