"""A protocol's error in a study on node processes, which reaches the study only as a text."""

import pytest

from quorbit import run_study, simulate
from quorbit.node.contract import ProtocolError
from quorbit.node.protocol_source import unload_modules
from quorbit.scenario import load_scenario
from quorbit.study.runs import node_runs
from tests.study.in_process import in_this_process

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


@pytest.mark.validate
def test_a_run_whose_handler_was_too_slow_on_a_node_is_repeated(monkeypatch):
    attempts = []

    def fail(world, *_, **__):
        attempts.append(world.scenario.consensus.protocol)
        raise ProtocolError("replica 0, on_start: has not returned")

    monkeypatch.setattr(node_runs, "simulate_stepped", fail)
    monkeypatch.setattr("quorbit.commands.study_runner.on_all_cores", in_this_process)
    for _ in range(2):
        run_study("lab.toml", set={"consensus.protocol": "reporting:AtStart"}, repeat=1, bus="mqtt")
    assert attempts == ["reporting:AtStart"] * 2
