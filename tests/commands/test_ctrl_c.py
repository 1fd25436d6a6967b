"""Ctrl-C ends a command with a sentence wherever it is: while it loads, while it starts its workers, in the middle."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

DOOR = "import sys; from quorbit.__main__ import main; sys.argv[0] = 'quorbit'; sys.exit(main())"
WHEN_LOADED = """
import os, signal, sys
from importlib.abc import MetaPathFinder

class PressCtrlC(MetaPathFinder):
    def find_spec(self, name, path=None, target=None):
        if name == {module!r}:
            os.kill(os.getpid(), signal.SIGINT)

sys.meta_path.insert(0, PressCtrlC())
"""
IN_A_CALLBACK = """
import signal
from quorbit import scenario

class Callback:
    def __del__(self):
        signal.raise_signal(signal.SIGINT)

def load(*_):
    Callback()
    while True:
        pass

scenario.load_scenario = load
"""


def ended(program, words, folder):
    command = [sys.executable, "-c", program + DOOR, *words]
    path = os.pathsep.join(filter(None, [str(Path(__file__).parents[2]), os.environ.get("PYTHONPATH")]))
    environment = {**os.environ, "PYTHONPATH": path}
    return subprocess.run(
        command, cwd=folder, env=environment, capture_output=True, text=True, timeout=600, check=False
    )


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize(
    ("module", "words"),
    [
        ("typer", ["run", "smoke"]),
        ("quorbit.commands.terminal", ["protocols"]),
        ("pydantic", ["run", "smoke"]),
        ("numpy", ["sky", "smoke"]),
        ("quorbit.world.build", ["sweep", "smoke"]),
        ("quorbit.result.model", ["report", "missing"]),
        ("quorbit.fuzz.campaign", ["fuzz", "pbft"]),
        ("quorbit.emulate.emulation", ["emulate", "smoke", "--", "true"]),
    ],
)
def test_while_a_command_loads(tmp_path, module, words):
    (tmp_path / "missing").mkdir()
    found = ended(WHEN_LOADED.format(module=module), words, tmp_path)
    assert (found.returncode, found.stderr) == (130, "quorbit: stopped by Ctrl-C; nothing was written\n")
    assert not [file for file in tmp_path.rglob("*") if file.is_file()]


@pytest.mark.validate
def test_in_a_callback_from_where_no_exception_comes_out(tmp_path):
    found = ended(IN_A_CALLBACK, ["run", "smoke"], tmp_path)
    assert (found.returncode, found.stderr) == (130, "quorbit: stopped by Ctrl-C; nothing was written\n")


BEFORE_THE_CLOCK = """
import os, signal
from quorbit.virtual import event_loop

begin = event_loop._run
event_loop._run = lambda *given: (os.kill(os.getpid(), signal.SIGINT), begin(*given))[1]
"""


@pytest.mark.validate
def test_before_a_run_begins(tmp_path):
    found = ended(BEFORE_THE_CLOCK, ["run", "smoke"], tmp_path)
    assert (found.returncode, found.stdout) == (130, "")
    assert found.stderr == "quorbit: stopped by Ctrl-C; nothing was written\n"
    assert not [file for file in tmp_path.rglob("*") if file.is_file()]


WHILE_WORKERS_START = """
import os, signal
from multiprocessing import popen_forkserver

class Pressed(popen_forkserver.Popen):
    started = 0

    def _launch(self, process):
        Pressed.started += 1
        if Pressed.started == {number}:
            os.killpg(os.getpgrp(), signal.SIGINT)  # as a terminal does
        super()._launch(process)

popen_forkserver.Popen = Pressed
"""


@pytest.mark.validate
@pytest.mark.parametrize("number", [1, 2, 3])
def test_while_workers_start(tmp_path, number):
    """The first process of all is there to wait for the others' beginning."""
    program = "import os; os.setsid()\n" + WHILE_WORKERS_START.format(number=number)
    words = ["sweep", "smoke", "--set", "duration_s=600", "--workers", "2", "--repeat", "2"]
    found = ended(program, words, tmp_path)
    assert found.returncode == 130
    # On a busy machine a line of progress comes first.
    (sentence,) = [line for line in found.stderr.splitlines() if not line.startswith("0 / 2 runs")]
    assert "0 of 1 runs of the first repetition are done; the same command resumes" in sentence


@pytest.mark.validate
def test_again_while_a_study_is_written(tmp_path):
    """The first Ctrl-C ends the study, the second must not lose it."""
    program = """
import os, signal
from quorbit.commands import study_runner
from quorbit.study.output import stored_study

make, write = study_runner._run_missing_jobs, stored_study.write_study

def press(*_):
    os.kill(os.getpid(), signal.SIGINT)

study_runner._run_missing_jobs = lambda *given: (make(*given), press())
stored_study.write_study = lambda *given: (press(), write(*given))[1]
"""
    found = ended(program, ["sweep", "smoke", "--set", "duration_s=0.5", "--repeat", "1"], tmp_path)
    assert found.returncode == 130
    assert "runs in studies/smoke; as a page: quorbit report studies/smoke" in found.stderr
    assert (tmp_path / "studies/smoke/study.json").exists()
