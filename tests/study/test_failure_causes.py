"""A study keeps the failures of the user's code, and repeats those of the machine and of Quorbit."""

import sys

import pytest

from quorbit import load_scenario
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.node.protocol_source import unload_modules
from quorbit.study.runs.job_runner import run_jobs
from quorbit.study.runs.run_key import run_key
from quorbit.study.runs.sweep import Sweep
from tests.external.programs import LABORATORY, small_scenario
from tests.ideal import make_scenario

FAILING = """
from quorbit.consensus.protocols.pbft import Pbft

class Failing(Pbft):
    def on_start(self, recovered):
        %s
"""


@pytest.fixture
def failing(tmp_path, monkeypatch):
    """Return the jobs of a user's protocol that begins with a statement."""
    monkeypatch.setattr(sys, "dont_write_bytecode", True)

    def jobs(statement):
        (tmp_path / "failing_handler.py").write_text(FAILING % statement)
        scenario = make_scenario({**LABORATORY, "consensus": {"protocol": "failing_handler:Failing"}}, folder=tmp_path)
        return Sweep.of({"one": scenario}).jobs(1)

    yield jobs
    unload_modules(tmp_path)


@pytest.mark.parametrize(
    ("statement", "outside"),
    [
        ("raise OSError(28, 'No space left on device')", True),
        ("import a_library_that_this_worker_lacks", True),
        ("raise SystemError('AST constructor recursion depth mismatch')", True),
        ("raise RuntimeError from MemoryError()", True),
        ("{}['key']", False),
        ("self.emit('no effect')", False),
        ("raise SystemExit", False),
    ],
)
def test_an_error_in_a_handler_is_repeated_only_if_the_machine_decides_it(failing, statement, outside):
    (row,) = run_jobs(failing(statement))
    assert (row.ok, row.outside) == (False, outside)
    assert row.error.startswith("protocol failing_handler:Failing")


def test_a_handler_that_exceeds_the_users_limit_is_repeated(failing, monkeypatch):
    monkeypatch.setenv("QUORBIT_PATIENCE_S", "0.05")
    (row,) = run_jobs(failing("while True: pass"))
    assert (row.ok, row.outside) == (False, True)
    assert "0.05 s" in row.error


def test_a_protocol_that_no_longer_loads_is_repeated(failing, tmp_path):
    jobs = failing("pass")
    unload_modules(tmp_path)
    (tmp_path / "failing_handler.py").write_text("half edited")
    (row,) = run_jobs(jobs)
    assert "cannot be loaded: SyntaxError" in row.error
    assert row.outside


def test_an_exception_of_a_built_in_protocol_is_repeated(monkeypatch):
    monkeypatch.setattr(Pbft, "on_start", lambda *_: [].pop())
    (row,) = run_jobs(Sweep.of({"one": make_scenario({**LABORATORY, "consensus": {"protocol": "pbft"}})}).jobs(1))
    assert "IndexError" in row.error
    assert row.outside


@pytest.mark.parametrize(("statement", "outside"), [("os.kill(os.getpid(), 9)", True), ("os._exit(3)", False)])
def test_a_program_is_repeated_if_it_was_killed(tmp_path, statement, outside):
    (row,) = run_jobs(Sweep.of({"one": small_scenario(tmp_path, statement)}).jobs(1))
    assert (row.ok, row.outside) == (False, outside)


def test_a_failure_that_another_release_has_stored_is_not_reused(monkeypatch):
    scenario = load_scenario("smoke")
    key = run_key(scenario)
    monkeypatch.setattr("quorbit.study.runs.run_key.source_digest", lambda: {"Quorbit source": "of 1.3.0"})
    assert run_key(scenario) != key
