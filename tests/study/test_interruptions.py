"""Ctrl-C never passes for a slow protocol, and a script without a main guard never passes for a lack of memory."""

import asyncio
import multiprocessing
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from quorbit import Result, run_study, simulate
from quorbit.cli import main
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.fuzz import pauses
from quorbit.fuzz.trial import attempt
from quorbit.migrations.rows import ROW
from quorbit.node.signal_handlers import handling
from quorbit.report.replay import RunReplayer
from quorbit.study.published_statistics import Probe
from quorbit.study.runs.job_runner import run_jobs
from quorbit.study.runs.row import Job, append_rows, read_row, row_of
from quorbit.study.runs.sweep import Rows, Sweep
from quorbit.study.runs.workers import on_all_cores
from quorbit.virtual import event_loop
from quorbit.virtual.repeatability import find_nondeterminism
from tests.ideal import make_scenario
from tests.interrupted import interrupted_run
from tests.test_without_unix import SITECUSTOMIZE

TABLES = {
    "duration_s": 0.5,
    "committee": [{"on": "laboratory", "count": 4}],
    "network": {"model": "fixed", "delay_ms": 20},
    "consensus": {"protocol": "pbft", "delta_ms": 50},
    "workload": {"transactions_per_s": 0},
    "expect": {},
}
LAB = make_scenario(TABLES)
MINED = make_scenario(TABLES | {"duration_s": 600, "consensus": {"protocol": "longest_chain"}})
BLOCKS = "consensus.committed_blocks"


@pytest.fixture
def press(monkeypatch, tmp_path):
    """A function that makes Ctrl-C come during the run with this number, or just after its last event."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(event_loop, "_SLICE", 50)
    update, monitors = event_loop.Monitor.update, []

    def plan(run=1, *, at_end=False):
        def pressing(monitor, *given, over=False):
            if monitor not in monitors and over == at_end:
                monitors.append(monitor)
                if len(monitors) == run:
                    signal.raise_signal(signal.SIGINT)
            update(monitor, *given, over=over)

        monkeypatch.setattr(event_loop.Monitor, "update", pressing)
        return monitors

    return plan


def study(**options):
    return run_study(LAB, **{"metrics": [BLOCKS], "repeat": 3, "out": "study"} | options)


def stored_rows():
    file = Path("study/runs.jsonl")
    return [read_row(line, file) for line in file.read_bytes().splitlines() if line]


def in_event_loop():
    """Call as a notebook does."""

    async def cell():
        study()

    asyncio.run(cell())


@pytest.mark.parametrize(("call", "at_end"), [(study, False), (study, True), (in_event_loop, False)])
def test_a_study_raises_keeps_only_whole_runs_and_resumes(press, call, at_end):
    whole = simulate(LAB).consensus.committed_blocks
    runs = press(2, at_end=at_end)
    with pytest.raises(KeyboardInterrupt):
        call()
    assert [row.numbers[BLOCKS] for row in stored_rows()] == [whole]
    assert not Path("study/study.json").exists()
    assert study().runs[BLOCKS].to_pylist() == [whole] * 3
    assert len(runs) == 4


CALLERS = {
    "a study of miners": lambda: run_jobs([Job("key", "mined", 1, MINED)]),
    "a published statistic": lambda: run_jobs([Job("key", "lab", 1, LAB, Probe("arrival_p95", (0.0, 0.5)))]),
    "a fuzzed scenario": lambda: attempt(TABLES),
    "a judged pause": lambda: pauses._play(TABLES, Pbft),
    "the check of determinism": lambda: find_nondeterminism([LAB]),
}


@pytest.mark.parametrize("caller", CALLERS)
def test_no_caller_goes_on_with_a_partial_run(press, caller):
    press()
    with pytest.raises(KeyboardInterrupt):
        CALLERS[caller]()


def test_a_metric_that_simulates_is_stopped_too(press):
    def blocks_again(result):
        return simulate(result.scenario).consensus.committed_blocks

    press(2)
    with pytest.raises(KeyboardInterrupt):
        study(metrics=[blocks_again])
    assert not Path("study/runs.jsonl").exists()


def test_a_replay_is_stopped(press):
    replay = RunReplayer(simulate(LAB))
    press()
    with pytest.raises(KeyboardInterrupt):
        replay.replay_events(lambda event: True)


@pytest.mark.parametrize("at_end", [False, True])
def test_a_single_run_raises_with_its_result(press, at_end):
    press(at_end=at_end)
    result = interrupted_run(LAB)
    assert (result.partial, len(result.blocks) > 0) == (not at_end, True)


def stop(*arguments, **options):
    raise KeyboardInterrupt


def test_before_the_run_there_is_no_result(monkeypatch):
    monkeypatch.setattr("quorbit.virtual.simulation.build_world", stop)
    assert interrupted_run(LAB) is None


def test_during_the_cross_check_the_run_is_whole(monkeypatch):
    monkeypatch.setattr("quorbit.virtual.simulation.with_cross_check", stop)
    assert not interrupted_run(LAB, cross_check=True).partial


def test_an_error_after_ctrl_c_stops_a_script_and_the_command_names_it(monkeypatch, tmp_path, capsys):
    def press_and_fail(replica, recovered):
        signal.raise_signal(signal.SIGINT)
        raise ZeroDivisionError

    monkeypatch.setattr(Pbft, "on_start", press_and_fail)
    assert interrupted_run(LAB) is None
    (tmp_path / "lab.toml").write_text(LAB.toml())
    assert main(["run", str(tmp_path / "lab.toml"), "--out", str(tmp_path / "run")]) == 2
    assert "ZeroDivisionError" in capsys.readouterr().err


def test_the_command_stores_a_partial_run_even_in_the_background(press):
    Path("lab.toml").write_text(LAB.toml())
    press()
    with handling(signal.SIGINT, signal.SIG_IGN):
        assert main(["run", "lab.toml", "--out", "run"]) == 130
    assert Result.read("run").partial


def test_an_ignored_ctrl_c_cuts_no_run_short(press):
    """The fuzzer shrinks a failure like that, and a shell starts a script in the background like that."""
    whole = attempt(TABLES)
    press()
    with handling(signal.SIGINT, signal.SIG_IGN):
        assert attempt(TABLES) == whole


def test_a_partial_row_of_an_earlier_release_opens_and_is_run_again(press):
    (job,) = Sweep.of({"as written": LAB}).jobs(1)
    press()
    cut, file = interrupted_run(job.scenario), Path("study/runs.jsonl")
    file.parent.mkdir()
    append_rows(file, [row_of(cut, job.key, job.variant, 1)])
    file.write_text(file.read_text().replace(ROW.name, "quorbit/row/5"))
    (blocks,) = study(repeat=1).runs[BLOCKS].to_pylist()
    old, new = stored_rows()
    assert old.key == new.key
    assert old.numbers[BLOCKS] == cut.consensus.committed_blocks < blocks == new.numbers[BLOCKS]


@pytest.mark.validate
def test_a_stopped_study_ends_its_workers_and_no_other_process(tmp_path):
    own = multiprocessing.get_context("spawn").Process(target=time.sleep, args=(600,))
    own.start()
    try:
        jobs = Sweep.of({"long": make_scenario(TABLES | {"duration_s": 3000})}).jobs(1)
        running = on_all_cores([jobs], tmp_path / "runs.jsonl", 1)
        next(running)
        with pytest.raises(KeyboardInterrupt):
            running.throw(KeyboardInterrupt)
        assert multiprocessing.active_children() == [own]
        assert not Rows(tmp_path / "runs.jsonl").of(jobs)
    finally:
        own.kill()
        own.join()


@pytest.mark.validate
@pytest.mark.parametrize("site", ["", SITECUSTOMIZE], ids=["forkserver", "spawn"])
@pytest.mark.ci_cases("forkserver")
def test_a_script_without_a_main_guard_gets_one_error(tmp_path, monkeypatch, site):
    (tmp_path / "sitecustomize.py").write_text(site)
    (tmp_path / "lab.toml").write_text(LAB.toml())
    (tmp_path / "script.py").write_text("import quorbit\nquorbit.run_study('lab.toml', workers=2, out='study')\n")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=":")
    done = subprocess.run([sys.executable, "script.py"], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr.count("Traceback")) == (1, 1)
    assert 'if __name__ == "__main__":' in done.stderr.splitlines()[-1]
    assert not list((tmp_path / "study").iterdir())


@pytest.mark.validate
def test_a_guarded_script_that_cannot_run_twice_is_not_told_to_add_a_guard(tmp_path):
    (tmp_path / "lab.toml").write_text(LAB.toml())
    guarded = "if __name__ == '__main__':\n    quorbit.run_study('lab.toml', workers=2, out='study')\n"
    (tmp_path / "script.py").write_text(f"import os, quorbit\nos.mkdir('results')\n{guarded}")
    done = subprocess.run([sys.executable, "script.py"], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "FileExistsError" in done.stderr
    assert done.stderr.endswith("the script must be a file whose top level can run twice\n")
