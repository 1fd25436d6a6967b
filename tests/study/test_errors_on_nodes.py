"""A study on nodes keeps the failures of the user's code, repeats those of the machine, and ignores later edits."""

from copy import replace
from pathlib import Path

import pytest

from quorbit import simulate
from quorbit.node.contract import ProtocolError
from quorbit.node.protocol_source import unload_modules
from quorbit.scenario import load_scenario
from quorbit.study.runs.job_runner import run_jobs, run_jobs_in_worker
from quorbit.study.runs.portable_jobs import pack, run_portable_jobs
from quorbit.study.runs.sweep import Sweep

LABORATORY = """
duration_s = 0.1
committee = [{ on = "laboratory", count = 4 }]
network = { model = "fixed", delay_ms = 20 }
"""
PROTOCOLS = """
from quorbit.consensus.protocols.pbft import Pbft
from quorbit.node.contract import ProtocolError

def report(self, *given):
    raise ProtocolError("as a node or an application reports it") from OSError("no such file")

class AtStart(Pbft):
    on_start = report

class AtMessage(Pbft):
    on_message = report
"""
PING = """
import os, signal, sys, time
from pathlib import Path
from quorbit.protocol import BftParameters, Broadcast, Message, ProtocolFacts, Replica, SetTimer

WAIT_MS = 100

class Hello(Message, frozen=True, array_like=True, tag=True):
    pass

class Ping(Replica):
    facts = ProtocolFacts(name="ping", chainless=True)
    Parameters = BftParameters
    messages = (Hello,)

    def on_start(self, recovered):
        if self.me == 0 and "--replica" in sys.argv and not Path("happened").exists():
            Path("happened").touch()
            %s
        self.emit(SetTimer("wait", WAIT_MS * 10**6))

    def on_timer(self, timer):
        self.emit(Broadcast(Hello()))

    def on_message(self, sender, message):
        if sender != self.me:
            self.finish()
"""


@pytest.fixture(autouse=True)
def _files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "lab.toml").write_text(LABORATORY)
    (tmp_path / "reporting.py").write_text(PROTOCOLS)
    yield
    unload_modules(tmp_path)


@pytest.mark.parametrize("name", ["AtStart", "AtMessage"])
def test_an_error_that_passes_a_host_keeps_its_cause(name):
    # If it became its own cause, a study would follow the causes for ever.
    with pytest.raises(ProtocolError) as raised:
        simulate(load_scenario("lab.toml", [f"consensus.protocol=reporting:{name}"]))
    assert isinstance(raised.value.__cause__, OSError)


def ping_job(clock, accident="pass"):
    """Return a run in which two replicas finish after 120 ms. The first node to host replica 0 has the `accident`."""
    Path("ping.py").write_text(PING % accident)
    settings = ["consensus.protocol=ping:Ping", "committee.0.count=2", "duration_s=1", f"mqtt.clock={clock}"]
    if clock != "stepped":
        settings += ["mqtt.time_scale=1", "mqtt.lateness_budget_ms=60000"]
    (job,) = Sweep.of({"one": load_scenario("lab.toml", settings)}).jobs(1)
    return replace(job, on_nodes=True)


def finished_ms(row):
    assert (row.ok, row.outside) == (True, False), row.error
    return row.numbers["outcome.done_ms"]


@pytest.mark.validate
@pytest.mark.parametrize("clock", ["stepped", "model"])
@pytest.mark.parametrize(
    ("accident", "outside"), [("1 / 0", False), ("open('missing')", True), ("time.sleep(99)", True)]
)
@pytest.mark.ci_cases("1 / 0-*", "open*")
def test_an_error_in_a_handler_is_repeated_only_if_the_machine_decides_it(clock, accident, outside, monkeypatch):
    if "sleep" in accident:
        monkeypatch.setenv("QUORBIT_PATIENCE_S", "1")
    (row,) = run_jobs([ping_job(clock, accident)])
    assert (row.ok, row.outside) == (False, outside)
    assert row.error.startswith("protocol ping:Ping, replica 0, on_start")


@pytest.mark.validate
@pytest.mark.parametrize("clock", ["stepped", "model"])
@pytest.mark.parametrize(("victim", "name"), [("getpid", "SIGKILL"), ("getpid", "SIGTERM"), ("getppid", "SIGKILL")])
@pytest.mark.ci_cases("*-SIGKILL-*")
def test_a_run_whose_node_or_fork_server_is_killed_counts_or_is_repeated(clock, victim, name):
    job = ping_job(clock, f"os.kill(os.{victim}(), signal.{name}); time.sleep(2)")
    (row,) = run_jobs([job])
    assert Path("happened").exists()
    if not row.ok:
        assert row.outside
        assert "not by the scenario" in row.error
        (row,) = run_jobs([job])
    assert finished_ms(row) == pytest.approx(120, abs=1)


@pytest.mark.validate
@pytest.mark.parametrize("clock", ["stepped", "model"])
@pytest.mark.parametrize(
    "run",
    [run_jobs, run_jobs_in_worker, lambda jobs: run_portable_jobs([*map(pack, jobs)])],
    ids=["script", "worker", "dask"],
)
@pytest.mark.ci_cases("worker-*", "dask-stepped")
def test_nodes_run_the_code_that_was_loaded(clock, run):
    job = ping_job(clock)
    Path("ping.py").write_text(Path("ping.py").read_text().replace("WAIT_MS = 100", "WAIT_MS = 700.0"))
    (row,) = run([job])
    assert finished_ms(row) == pytest.approx(120, abs=1)
