"""Real nodes on Dask workers that have their own networks and wrong clocks."""

import shutil
import sqlite3

import pytest

from quorbit import Result, load_scenario, simulate
from quorbit.node.process.sqlite_store import read_trace
from tests.realtime.dask_cluster import HUB, OFFSETS_S, ip, three_machines
from tests.realtime.nodes import DEADLINE_S, until

pytestmark = [pytest.mark.realtime, pytest.mark.validate]

SCENARIO = """
duration_s = 3
consensus = { protocol = "hotstuff", delta_ms = 200 }
committee = [{ on = "laboratory", count = 4 }]
network = { model = "fixed", delay_ms = 50 }
mqtt = { lateness_budget_ms = 500 }  # for busy machines, and still far below the errors of the clocks
"""
MINE = """
from quorbit.consensus.protocols.hotstuff import HotStuff

class Mine(HotStuff):
    pass

class Broken(HotStuff):
    def on_start(self, recovered):
        raise RuntimeError("broken on purpose")
"""
LONG = (f"--listen={HUB}", "--processes=2", "--set=duration_s=120")


@pytest.fixture(scope="module")
def network(tmp_path_factory):
    with three_machines(tmp_path_factory.mktemp("machines")) as found:
        yield found


@pytest.fixture
def machines(network):
    for machine in OFFSETS_S:
        if machine not in network.workers or network.workers[machine].poll() is not None:
            network.start_worker(machine)
    yield network
    for machine in OFFSETS_S:
        until(lambda machine=machine: not network.leftovers(machine), f"the cleanup of machine {machine}")


@pytest.fixture
def scenario(tmp_path):
    (tmp_path / "only_here.py").write_text(MINE)
    (tmp_path / "scenario.toml").write_text(SCENARIO)
    return tmp_path / "scenario.toml"


def finish(launcher):
    output, errors = launcher.communicate(timeout=DEADLINE_S)
    assert "Traceback" not in errors
    return launcher.returncode, output, errors


def until_running(machines, batches):
    """Wait until a replica on machine 2 has saved that many batches of trace records."""

    def reached():
        try:
            return any(read_trace(store, 0).position >= batches for store in machines.files(2, "*.sqlite"))
        except sqlite3.Error:
            return False

    until(reached, "the run")


def test_wrong_clocks_are_corrected_and_finality_is_that_of_virtual_time(machines, scenario):
    code, output, errors = finish(machines.launch(scenario, f"--listen={HUB}", "--processes=2"))
    assert code == 0, errors
    result = Result.read(scenario.parent / "out")
    assert [worker.replicas for worker in result.engine.workers] == [[0, 2], [1, 3]]
    for worker, offset_s in zip(result.engine.workers, OFFSETS_S.values(), strict=True):
        assert abs(worker.clock_offset_ms - offset_s * 1e3) <= worker.clock_uncertainty_ms + 0.001
        assert f"{worker.address}: 2 replicas, clock offset {worker.clock_offset_ms:+,.1f} ±" in output
    assert result.consensus.finality_ms == simulate(load_scenario(scenario)).consensus.finality_ms


def test_a_crashed_node_restarts_with_a_protocol_that_only_the_launcher_had(machines, scenario):
    crash = '[[fault]]\nkind = "crash"\ntarget = "replica/1"\nwindow_s = [1, 2]\n'
    scenario.write_text(SCENARIO.replace('"hotstuff"', '"only_here:Mine"') + crash)
    launcher = machines.launch(scenario, f"--listen={HUB}", "--processes=1", "--set=duration_s=10")
    until(lambda: machines.files(1, "scenario/protocol/only_here.py"), "the arrival of the protocol")
    (scenario.parent / "only_here.py").unlink()  # the namespaces share the file system
    shutil.rmtree(scenario.parent / "__pycache__", ignore_errors=True)
    code, _, errors = finish(launcher)
    assert code == 0, errors
    result = Result.read(scenario.parent / "out")
    assert result.engine.node_deaths == 1
    commits = result.arrivals.to_pylist()
    assert any(each["replica"] == 1 and (each["committed_ns"] or 0) > 2e9 for each in commits)


def test_the_error_of_a_protocol_comes_back_from_the_log(machines, scenario):
    arguments = ("--set=consensus.protocol=only_here:Broken", f"--listen={HUB}", "--processes=1")
    code, _, errors = finish(machines.launch(scenario, *arguments))
    assert code == 2
    assert "broken on purpose" in errors


def test_the_broker_stays_on_loopback_unless_asked(machines, scenario):
    code, _, errors = finish(machines.launch(scenario))
    assert code == 1
    assert "cannot reach the broker at 127.0.0.1" in errors
    assert "--listen" in errors


def test_a_killed_launcher_leaves_nothing_on_the_workers(machines, scenario):
    launcher = machines.launch(scenario, *LONG)
    until_running(machines, 1)
    assert machines.leftovers(2)
    launcher.kill()


@pytest.mark.parametrize("how", ["killed", "disconnected"])
def test_a_lost_worker_ends_the_run_with_a_partial_result(machines, scenario, how):
    launcher = machines.launch(scenario, *LONG)
    until_running(machines, 80)
    if how == "killed":
        machines.workers[2].kill()
        machines.workers[2].wait()
    else:
        ip(f"-n {machines.namespace(0)} link set to2 down")
    code, output, errors = finish(launcher)
    assert code == 1, errors
    assert "PARTIAL" in output
    result = Result.read(scenario.parent / "out")
    assert [worker.lost for worker in result.engine.workers] == [False, True]
    assert (result.partial, result.ok, result.engine.undelivered) == (True, True, 0)
    assert result.consensus.committed_blocks > 0
    assert any(f"{result.engine.workers[1].address} was lost" in warning for warning in result.warnings)
