"""Nodes that a fork server starts: what they inherit, what they must not, and that no process is left behind."""

import asyncio
import importlib
import json
import os
import resource
import shutil
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import pytest

from quorbit import load_scenario
from quorbit.launch.cleanup import CleanupProcess
from quorbit.launch.cleanup_process import list_processes
from quorbit.launch.forked_nodes import stop_idle_servers
from quorbit.launch.launcher import Options, simulate_on_nodes
from quorbit.launch.node_process import LocalProcess, NodeSpec, choose_hash_seed, code_for_nodes
from quorbit.launch.stepped.run import simulate_stepped
from quorbit.network.mqtt.broker_address import BrokerAddress
from quorbit.node.protocol_source import unload_modules
from quorbit.node.signing import SigningKey
from quorbit.study.runs.cluster import _run_task
from quorbit.world.build import build_world

pytestmark = [pytest.mark.validate, pytest.mark.skipif(shutil.which("ps") is None, reason="needs ps")]

SCENARIO = """
duration_s = 0.1
consensus.protocol = "observing:Observing"
committee = [{ on = "laboratory", count = 4 }]
network = { model = "fixed", delay_ms = 20 }
"""
OBSERVING = """
import json, os, random, resource, stat, subprocess, sys
import numpy as np
from quorbit.consensus.protocols.pbft import Pbft

def count_pipes():
    modes = []
    for descriptor in range(3, 256):
        try:
            modes.append(os.fstat(descriptor).st_mode)
        except OSError:
            pass
    return sum(map(stat.S_ISFIFO, modes))

if "--replica" in sys.argv:
    seen = {
        "pipes": count_pipes(),
        "server": os.getppid(),
        "hash": hash("text"),
        "random": random.random(),
        "numpy": np.random.random(),
        "variable": os.environ.get("OF_THIS_RUN"),
        "folder": os.getcwd(),
        "path": sys.path[0],
        "umask": os.umask(0o22),
        "files": resource.getrlimit(resource.RLIMIT_FSIZE)[0],
        "stdin": sys.stdin.read(),
        "title": subprocess.check_output(["ps", "-ww", "-o", "args=", "-p", str(os.getpid())], text=True),
    }
    print(json.dumps(seen))

class Observing(Pbft):
    pass
"""
LAUNCHER = """
import asyncio, os, sys, time
from pathlib import Path
from tests.launch.test_forked_nodes import CleanupProcess, parent_of, started, waiting_node

async def main():
    cleanup = CleanupProcess.start(Path(sys.argv[1]))
    node = waiting_node(cleanup)
    _ = await started(node)
    if os.fork() == 0:  # as the user's script may
        sys.stdin.read()
        os._exit(0)
    print(node.pid, parent_of(node.pid), flush=True)
    time.sleep(600)

asyncio.run(main())
"""


@pytest.fixture
def observe(tmp_path, monkeypatch):
    """Return a function that makes a run, and returns what each of its nodes has seen."""
    monkeypatch.chdir(tmp_path)
    Path("observing.py").write_text(OBSERVING)
    Path("lab.toml").write_text(SCENARIO)

    def run(clock="stepped"):
        told = []
        scenario = load_scenario(tmp_path / "lab.toml", [f"mqtt.clock={clock}", "mqtt.time_scale=1"])
        if clock == "stepped":
            simulate_stepped(build_world(scenario), Options(tell=told.append))
        else:
            simulate_on_nodes(scenario, build_world(scenario), Options(tell=told.append))
        return [json.loads(line.partition(": ")[2]) for line in told if line.startswith("node ")]

    yield run
    unload_modules(tmp_path)


@pytest.fixture
def cleanup(tmp_path):
    with CleanupProcess.start(tmp_path / "run") as process:
        yield process


def waiting_node(cleanup):
    """Return a node that blocks while it reads its key from a named pipe, and so never connects."""
    spec = NodeSpec("run", {2: SigningKey.generate()}, BrokerAddress("127.0.0.1", 7), own_broker=True, hash_seed=1)
    node = LocalProcess(spec, cleanup, code=None)
    (cleanup.folder / "2.key").unlink()
    os.mkfifo(cleanup.folder / "2.key")
    return node


async def started(node):
    running = asyncio.create_task(node.run())
    while node.pid is None:
        assert not running.done(), node.whole_log()
        await asyncio.sleep(0.01)
    return running


def parent_of(pid):
    return int(subprocess.check_output(["ps", "-o", "ppid=", "-p", str(pid)]))


def assert_gone(*pids):
    deadline_s = time.monotonic() + 60
    while left := [pid for pid, _, state in list_processes() if pid in pids and state not in "ZX"]:
        assert time.monotonic() < deadline_s, left
        time.sleep(0.02)


def distinct(nodes, name):
    return {node[name] for node in nodes}


@pytest.mark.parametrize("clock", ["stepped", "model"])
def test_nodes_have_two_hash_seeds_and_their_own_random_numbers_names_and_descriptors(clock, observe, monkeypatch):
    monkeypatch.setenv("PYTHONHASHSEED", "7")
    nodes = observe(clock)
    assert nodes[0]["hash"] == nodes[2]["hash"] != nodes[1]["hash"] == nodes[3]["hash"]
    assert len(distinct(nodes, "random")) == len(distinct(nodes, "numpy")) == 4
    assert len(distinct(nodes, "pipes")) == 1, "a server's second node has the status pipe of its first"
    assert distinct(nodes, "stdin") == {""}
    for number, node in enumerate(nodes):
        assert node["title"].startswith("quorbit node ")
        assert f" --replica {number} " in node["title"]


def test_only_the_seeds_of_stepped_nodes_are_predictable():
    assert [choose_hash_seed(position, repeatable=True) for position in range(3)] == [1, 2, 1]
    assert choose_hash_seed(0, repeatable=False) > 2


def test_a_later_run_reuses_the_servers_with_its_own_folder_and_search_path(observe, tmp_path, monkeypatch):
    first = observe()
    (tmp_path / "other").mkdir()
    monkeypatch.chdir(tmp_path / "other")
    monkeypatch.syspath_prepend(tmp_path / "libraries")
    second = observe()
    assert distinct(second, "server") == distinct(first, "server")
    assert distinct(second, "folder") == {os.getcwd()}
    assert distinct(second, "path") == {str(tmp_path / "libraries")}
    assert distinct(second, "numpy").isdisjoint(distinct(first, "numpy"))


def test_a_later_run_has_its_own_environment_umask_and_limits(observe, monkeypatch, request):
    monkeypatch.setenv("OF_THIS_RUN", "secret")
    first = observe()
    assert distinct(first, "variable") == {"secret"}
    monkeypatch.delenv("OF_THIS_RUN")
    assert distinct(observe(), "variable") == {None}
    assert_gone(*distinct(first, "server"))

    umask = os.umask(0o27)
    request.addfinalizer(lambda: os.umask(umask))
    assert distinct(observe(), "umask") == {0o27}

    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    request.addfinalizer(lambda: resource.setrlimit(resource.RLIMIT_FSIZE, limits))
    resource.setrlimit(resource.RLIMIT_FSIZE, (10**10, limits[1]))
    assert distinct(observe(), "files") == {10**10}


@pytest.mark.skipif(not Path("/proc/self/task").exists(), reason="needs /proc")
async def test_the_server_forks_without_threads_even_if_numpy_may_have_some(cleanup, monkeypatch):
    monkeypatch.setenv("OPENBLAS_NUM_THREADS", "4")
    node = waiting_node(cleanup)
    running = await started(node)
    assert len(os.listdir(f"/proc/{parent_of(node.pid)}/task")) == 1
    node.send_signal(signal.SIGTERM)
    assert await running == -signal.SIGTERM


async def test_a_killed_server_takes_its_node_with_it_and_is_replaced(cleanup):
    node = waiting_node(cleanup)
    running = await started(node)
    pid, server = node.pid, parent_of(node.pid)
    os.kill(server, signal.SIGKILL)
    assert await running == -signal.SIGKILL
    assert node.whole_log() == "its fork server was killed by SIGKILL\n"
    assert_gone(pid)

    running = await started(node)
    pid, successor = node.pid, parent_of(node.pid)
    assert successor != server
    stop_idle_servers()
    assert parent_of(pid) == successor, "a server that has a node stays"
    running.cancel()
    with suppress(asyncio.CancelledError):
        await running
    assert_gone(pid)
    stop_idle_servers()
    assert_gone(successor)


async def test_a_node_that_is_killed_before_its_fork_does_not_stay(cleanup):
    stop_idle_servers()
    node = waiting_node(cleanup)
    node.start().kill()
    running = await started(node)  # the server answers in order
    group = [pid for pid, its_group, _ in list_processes() if its_group == cleanup.process_group]
    assert_gone(*set(group) - {cleanup.process_group, node.pid})
    node.send_signal(signal.SIGKILL)
    assert await running == -signal.SIGKILL


async def test_a_server_that_cannot_start_says_why(cleanup, tmp_path, monkeypatch):
    (tmp_path / "msgspec.py").write_text("raise ImportError('a broken library')")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    node = waiting_node(cleanup)
    assert await node.run() == 1
    assert await node.read_log() == "its fork server has failed: ImportError: a broken library"


def test_a_killed_launcher_leaves_neither_server_nor_node_although_its_fork_lives(tmp_path):
    command = [sys.executable, "-c", LAUNCHER, str(tmp_path / "run")]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, cwd=Path(__file__).parents[2], **pipes) as launcher:
        try:
            node, server = map(int, launcher.stdout.readline().split())
        finally:
            launcher.kill()
        assert_gone(node, server)


@pytest.mark.parametrize(("clock", "processes"), [("stepped", 17), ("model", 2)])
def test_only_the_stepped_clock_gives_17_replicas_a_process_each(observe, monkeypatch, clock, processes):
    monkeypatch.setattr("quorbit.launch.grouping.usable_cores", lambda: 2)
    Path("lab.toml").write_text(SCENARIO.replace("count = 4", "count = 17"))
    assert len(observe(clock)) == processes


@pytest.mark.parametrize("reloaded", ["observing", "edited_helper"])
def test_nodes_get_the_old_text_of_an_edited_module_that_was_not_reloaded(observe, monkeypatch, tmp_path, reloaded):
    monkeypatch.syspath_prepend(tmp_path)
    texts = {"observing": f"import edited_helper\n{OBSERVING}", "edited_helper": "EXTRA = 0\n"}
    for name, text in texts.items():
        Path(f"{name}.py").write_text(text)
    load_scenario("lab.toml")
    for name, text in texts.items():
        Path(f"{name}.py").write_text(f"{text}# edited\n")
    importlib.reload(sys.modules[reloaded])
    code = code_for_nodes(load_scenario("lab.toml"))
    assert [name for name in texts if code.files[name][1].endswith(b"# edited\n")] == [reloaded]


def test_a_dask_worker_keeps_no_server_after_its_task(observe, monkeypatch):
    monkeypatch.setattr("quorbit.study.runs.cluster.get_worker", lambda: None)
    monkeypatch.setattr("quorbit.study.runs.cluster.run_portable_jobs", lambda parcels, send: observe())
    servers = {node["server"] for node in _run_task([], "client")}
    assert len(servers) == 2
    for pid in servers:
        with pytest.raises(ProcessLookupError):
            os.kill(pid, 0)
