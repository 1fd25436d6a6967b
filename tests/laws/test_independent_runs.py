"""A run does not depend on the runs that its study's worker made before.

Each kind of user's code here keeps state in its module. Every run must equal the one in a process that has just
imported that code.
"""

import sys

import pytest

from quorbit import load_scenario, load_study, simulate
from quorbit.cli import main
from quorbit.node.protocol_source import unload_modules
from quorbit.study.runs.workers import on_all_cores
from tests.dask_clusters import local_cluster

pytestmark = pytest.mark.validate

SCENARIO = """
duration_s = 0.6
network = { model = "fixed", delay_ms = 5 }
consensus = { protocol = "pbft", timeout_ms = 400 }
compute.signatures = "modelled"
workload.block_bytes = 10_000
committee = [{ on = "laboratory", count = 4 }]
fault = [{ kind = "byzantine", behaviour = "slow", target = "replica/0", delay_ms = 10 }]
"""
MODULES = {
    "law_memory": """
SEEN = set()

class Mark:
    pass

def is_new(*key):
    new = key not in SEEN
    SEEN.add(key)
    return new

def marks(result):
    return len(SEEN)
""",
    "law_attacks": """
from pathlib import Path

import law_memory
from quorbit.adversary import Byzantine

class Late(Byzantine):
    seen = set()

    def edit_message(self, outgoing):
        block = outgoing.message.proposes()
        if block is None or block.height in self.seen:
            return [outgoing]
        self.seen.add(block.height)
        return [self.later(self.delay_ns, [outgoing])]

class Knowing(Late):
    def edit_message(self, outgoing):
        assert isinstance(self.inner.mark, law_memory.Mark)
        return super().edit_message(outgoing)

class Importing(Late):
    def edit_message(self, outgoing):
        __import__("law_" + "protocol")
        return super().edit_message(outgoing)

def seen(result):
    return len(Late.seen)

class Edited(Late):
    def edit_message(self, outgoing):
        Path(__file__).write_text("half edited")
        return super().edit_message(outgoing)
""",
    "law_protocol": """
import law_memory
from quorbit.consensus.protocols.pbft import Pbft

class Forgetful(Pbft):
    mark = law_memory.Mark()

    def on_message(self, sender, message):
        if law_memory.is_new(self.me, sender, repr(message)):
            super().on_message(sender, message)
""",
    "law_once": """
import sys

import law_memory
from quorbit.consensus.protocols.pbft import Pbft

if vars(sys).setdefault("law_registered", sys.modules[__name__]) is not sys.modules[__name__]:
    raise ValueError("the name is already registered")

class Once(Pbft):
    mark = law_memory.Mark()
""",
}
PROTOCOL = "consensus.protocol=law_protocol:Forgetful"
CASES = {
    "attack": ["fault.0.behaviour=law_attacks:Late"],
    "protocol": [PROTOCOL],
    "together": [PROTOCOL, "fault.0.behaviour=law_attacks:Knowing"],
    "edited": ["fault.0.behaviour=law_attacks:Edited"],
}
DELAYS_MS = (30, 10, 20)


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    (tmp_path / "lab.toml").write_text(SCENARIO)
    start_anew(tmp_path)
    yield tmp_path
    vars(sys).pop("law_registered", None)
    unload_modules(tmp_path)


def start_anew(folder):
    unload_modules(folder)
    vars(sys).pop("law_registered", None)
    for name, text in MODULES.items():
        (folder / f"{name}.py").write_text(text)


def run_alone(folder, settings, delay_ms):
    start_anew(folder)
    result = simulate(load_scenario("lab.toml", [*settings, f"fault.0.delay_ms={delay_ms}"]))
    assert result.ok
    assert result.faults[0].effect.count > 5
    return result


def sweep(settings, *options):
    vary = f"fault.0.delay_ms={','.join(map(str, DELAYS_MS))}"
    command = ["sweep", "lab.toml", "--set", *settings, "--vary", vary, "--over=start", "--repeat=2", "--out=study"]
    assert main([*command, *options]) == 0
    runs = load_study("study").runs.to_pylist()
    assert len(runs) == 2 * len(DELAYS_MS)
    return runs


def assert_each_as_alone(folder, settings, runs):
    alone = {delay_ms: run_alone(folder, settings, delay_ms).digest for delay_ms in DELAYS_MS}
    assert [run["digest"] for run in runs] == [alone[int(run["fault.0.delay_ms"])] for run in runs]


@pytest.mark.ci_cases("edited")  # other tests here have the protocol, and both together
@pytest.mark.parametrize("case", CASES)
def test_each_run_of_a_local_worker_is_as_it_would_be_alone(folder, case):
    assert_each_as_alone(folder, CASES[case], sweep(CASES[case], "--workers=1"))


def test_a_worker_that_starts_after_an_edit_runs_the_code_that_the_command_loaded(folder, monkeypatch):
    def start_late(*arguments, **options):
        for name in MODULES:
            (folder / f"{name}.py").write_text("half edited")
        return on_all_cores(*arguments, **options)

    monkeypatch.setattr("quorbit.commands.study_runner.on_all_cores", start_late)
    runs = sweep(CASES["together"], "--workers=1", "--metric=law_memory:marks")
    assert all(run["law_memory:marks"] > 0 for run in runs)
    assert_each_as_alone(folder, CASES["together"], runs)


def test_each_run_of_a_dask_worker_is_as_it_would_be_alone(folder):
    with local_cluster(n_workers=1, threads_per_worker=1) as cluster:
        runs = sweep(CASES["together"], f"--scheduler={cluster.scheduler_address}")
    assert_each_as_alone(folder, CASES["together"], runs)


def test_a_metric_sees_the_modules_of_its_own_run(folder):
    runs = sweep([PROTOCOL], "--workers=1", "--metric=law_memory:marks")
    for run in runs:
        result = run_alone(folder, [PROTOCOL], run["fault.0.delay_ms"])
        assert run["law_memory:marks"] == sys.modules["law_memory"].marks(result) > 0


def test_an_import_during_a_run_is_no_edit_of_its_metric(folder):
    runs = sweep(["fault.0.behaviour=law_attacks:Importing"], "--workers=1", "--metric=law_attacks:seen")
    assert min(run["law_attacks:seen"] for run in runs) > 5


def test_the_trial_that_finds_a_leader_leaves_nothing_to_its_run(folder):
    runs = sweep([PROTOCOL, "fault.0.target=leader", "fault.0.window_s=[0.1]"], "--workers=1")
    assert_each_as_alone(folder, [PROTOCOL, "fault.0.window_s=[0.1]"], runs)


ONCE = ["consensus.protocol=law_once:Once", "fault.0.behaviour=law_attacks:Knowing"]


@pytest.mark.ci_cases("2")
@pytest.mark.parametrize("workers", [1, 2])
def test_each_run_is_as_it_would_be_alone_also_if_a_module_cannot_be_imported_again(folder, workers):
    assert_each_as_alone(folder, ONCE, sweep(ONCE, f"--workers={workers}"))
    assert not any("import" in each for each in load_study("study").warnings)


def test_so_is_each_on_a_dask_worker_whose_earlier_study_has_used_up_that_import(folder):
    with local_cluster(n_workers=1, threads_per_worker=1) as cluster:
        scheduler = f"--scheduler={cluster.scheduler_address}"
        first = sweep(ONCE, scheduler)
        second = sweep([*ONCE, "duration_s=0.5"], scheduler)
    assert_each_as_alone(folder, ONCE, first)
    assert_each_as_alone(folder, [*ONCE, "duration_s=0.5"], second)


def test_so_is_each_if_a_module_writes_a_file_on_import(folder, monkeypatch, capfd):
    logged = MODULES["law_memory"] + "open('law.log', 'w').close()"
    monkeypatch.setitem(MODULES, "law_memory", logged)
    start_anew(folder)
    runs = sweep(CASES["together"], "--workers=2")
    assert " ".join("".join(capfd.readouterr()).split()).count("overwrites law.log") == 1
    assert_each_as_alone(folder, CASES["together"], runs)
