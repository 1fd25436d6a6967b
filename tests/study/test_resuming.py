"""Runs of the user's own code are reused only on request, and never mix with those from before a change."""

import json
import shlex
from io import StringIO
from pathlib import Path

import pytest

from quorbit import load_study, run_study
from quorbit.cli import main
from quorbit.node.protocol_source import unload_modules
from quorbit.study.runs.cluster import SchedulerLostError
from quorbit.study.runs.job_runner import run_jobs_in_worker
from quorbit.study.runs.row import read_row

pytestmark = pytest.mark.validate

LAB = """
duration_s = 0.3
consensus = { protocol = "pbft", delta_ms = 500, first_leader = 0 }
network = { model = "fixed", delay_ms = 10 }
compute.signatures = "modelled"
workload.transactions_per_s = 0
committee = [{ on = "laboratory", count = 4 }]
"""
CODE = """
import os
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.protocol import Measured

class Mine(Pbft):
    def on_start(self, recovered):
        self.emit(Measured("level", float(os.environ["LEVEL"])))
        super().on_start(recovered)

def level(result):
    return float(os.environ["LEVEL"])
"""
OWN = "sweep lab.toml --over chance --out study --set consensus.protocol=resumed:Mine"
ROWS = Path("study/runs.jsonl")


@pytest.fixture(autouse=True)
def _folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("sys.dont_write_bytecode", True)
    monkeypatch.setenv("LEVEL", "1")
    Path("lab.toml").write_text(LAB)
    Path("resumed.py").write_text(CODE)
    yield
    unload_modules(tmp_path)


@pytest.fixture
def play(monkeypatch, capsys):
    """A function that runs a command, and returns how many runs it made and its stderr. Ctrl-C may stop it."""

    def play(command, stop_after=None):
        made = []

        def execute(groups, file, workers=None):
            for job in (*group for group in groups):
                if len(made) == stop_after:
                    raise KeyboardInterrupt
                made.extend(run_jobs_in_worker([job], file))
                yield

        monkeypatch.setattr("quorbit.commands.study_runner.on_all_cores", execute)
        monkeypatch.setattr("sys.argv", ["quorbit", *shlex.split(command)])
        code, err = main(shlex.split(command)), capsys.readouterr().err
        assert code == (0 if stop_after is None else 130), err
        return len(made), err

    return play


def levels():
    runs = load_study("study").runs
    return runs[next(name for name in runs.column_names if "level" in name and name.endswith("max"))].to_pylist()


def test_without_resume_the_runs_are_made_anew_and_the_earlier_rows_stay(play, monkeypatch):
    assert "--resume" not in play(f"{OWN} --repeat 2")[1]
    before = ROWS.read_bytes()
    monkeypatch.setenv("LEVEL", "2")
    made, err = play(f"{OWN} --repeat 3")
    assert (made, levels()) == (3, [2, 2, 2])
    assert err.startswith(f"--resume would reuse 2 runs of your code from {ROWS};")
    assert ROWS.read_bytes().startswith(before)


def test_resume_serves_more_repetitions_and_variants_and_notices_an_edit(play, tmp_path):
    play(f"{OWN} --repeat 1 --vary committee.0.count=4,5")
    larger = f"{OWN} --repeat 2 --vary committee.0.count=4,5,6 --resume"
    made, err = play(larger)
    assert (made, "reused 2 of 6 runs" in err) == (4, True)
    Path("resumed.py").write_text(f"{CODE}# edited")
    unload_modules(tmp_path)
    assert play(f"{OWN} --repeat 1 --vary committee.0.count=4,5 --resume")[0] == 2


def test_the_command_that_an_interrupted_study_prints_takes_no_run_of_an_earlier_one(play, monkeypatch):
    command = f"{OWN} --repeat 3"
    play(command)
    monkeypatch.setenv("LEVEL", "2")
    assert play(command, stop_after=0)[1].endswith("; the same command resumes\n"), "--resume would take the old runs"
    assert play(command, stop_after=1)[1].endswith(f"; this command resumes: quorbit {command} --resume\n")
    assert play(f"{command} --resume", stop_after=1)[1].endswith("; the same command resumes\n")
    assert (play(f"{command} --resume")[0], levels()) == (1, [2, 2, 2])


def test_a_study_that_is_stopped_at_once_leaves_the_earlier_one_to_resume(play):
    play(f"{OWN} --repeat 1")
    assert "--resume would reuse 1 run of" in play(f"{OWN} --repeat 1", stop_after=0)[1]
    assert play(f"{OWN} --repeat 1 --resume")[0] == 0


def test_the_error_of_a_lost_scheduler_has_the_command_that_resumes(monkeypatch, capsys):
    def lose(groups, file, address, warn):
        raise SchedulerLostError(f"{address}: the scheduler was lost")

    monkeypatch.setattr("quorbit.commands.study_runner.connect", lambda address: StringIO())
    monkeypatch.setattr("quorbit.commands.study_runner.on_cluster", lose)
    command = f"{OWN} --repeat 1 --scheduler mock"
    monkeypatch.setattr("sys.argv", ["quorbit", *command.split()])
    assert main(command.split()) == 2
    assert f"lost; restart it, and this command resumes: quorbit {command} --resume" in capsys.readouterr().err


def test_built_in_variants_are_reused_beside_own_ones(play):
    Path("own.toml").write_text(LAB.replace('"pbft"', '"resumed:Mine"'))
    command = "compare lab.toml own.toml --repeat 1 --out study"
    assert [play(each)[0] for each in (command, command, f"{command} --resume")] == [2, 1, 0]


def test_a_metric_is_own_code_also_from_python(monkeypatch, capsys):
    def study(**options):
        return run_study("lab.toml", metrics=["resumed:level"], repeat=1, **options).table()["mean"].to_pylist()

    assert study() == [1]
    monkeypatch.setenv("LEVEL", "2")
    assert (study(resume=True), capsys.readouterr().err) == ([1], "")
    assert study() == [2]
    assert "resume=True would reuse 1 run of" in capsys.readouterr().err


def test_the_stages_of_a_study_share_their_runs_and_all_are_counted(play):
    command = f"{OWN} workload.block_max_bytes=2000 duration_s=1 --saturate --repeat 1"
    made, _ = play(command)
    assert made == len({json.loads(line)["key"] for line in ROWS.read_text().splitlines() if line})
    assert f"--resume would reuse {made} runs" in play(command, stop_after=0)[1]
    assert play(f"{command} --resume")[0] == 0


def test_an_earlier_row_keeps_the_files_that_its_run_read_and_wrote():
    files = {"read": {"/mine/delays.json": "stamp"}, "unseen": {"/mine/*": "stamp"}, "output": "/mine/log"}
    old = {"schema": "quorbit/row/10", "key": "key", "variant": "one", "repetition": 1, "ok": True, "files": files}
    row = read_row(json.dumps(old).encode(), ROWS)
    assert (row.opened, row.written, row.series) == (files["read"], "/mine/log", 0)
