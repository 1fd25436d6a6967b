"""Nodes that freeze, die or run out of disk in real time: the run keeps its result, and names them."""

import os
import resource
import signal
import time
from contextlib import suppress

import pytest

from benchmarks.serve import served
from quorbit.node.process.lifecycle import LAUNCHER_LOST_S
from quorbit.result.model import Result
from tests.realtime.nodes import DEADLINE_S, descendants, launch, starlink, until, write_scenario
from tests.realtime.test_by_hand import commands, shell, writes_more
from tests.realtime.test_endings import has_blocks, private_folder
from tests.realtime.test_served_chain import height

pytestmark = [pytest.mark.realtime, pytest.mark.validate]
LIMIT_S = 8


@pytest.fixture(autouse=True)
def _short_patience(monkeypatch):
    monkeypatch.setenv("QUORBIT_PATIENCE_S", "2")


def long_run(folder, *arguments):
    return launch(write_scenario(folder, starlink("pbft", 4, 3000)), folder, *arguments)


def node_with_blocks(launcher):
    """Return the process id of node 2, once the run has blocks."""
    until(lambda: has_blocks(private_folder(launcher.pid)), "some blocks")
    return next(pid for pid, words in descendants(launcher.pid).items() if "--replica 2 " in words)


def failure_of(launcher, folder):
    """Check that the run ends with a sound partial result, and return its failure."""
    _, errors = launcher.communicate(timeout=DEADLINE_S)
    assert launcher.returncode == 1, errors
    result = Result.read(folder / "out")
    assert (result.partial, result.ok) == (True, True)
    assert result.consensus.proposed_blocks > 0
    assert errors.count(result.engine.failure) == 1
    return result.engine.failure


@pytest.mark.tolerant
def test_a_frozen_node_ends_the_run(tmp_path):
    launcher = long_run(tmp_path)
    os.kill(node_with_blocks(launcher), signal.SIGSTOP)
    assert failure_of(launcher, tmp_path).startswith(f"node 2 has not answered for {LIMIT_S} s")


@pytest.mark.tolerant
def test_a_node_that_cannot_write_ends_the_run(tmp_path):
    launcher = long_run(tmp_path)
    resource.prlimit(node_with_blocks(launcher), resource.RLIMIT_FSIZE, (4096, 4096))
    assert failure_of(launcher, tmp_path).startswith("node 2 failed (exit code 1): quorbit node: cannot write")


def test_a_lost_node_that_was_started_by_hand_ends_the_run(tmp_path):
    launcher = long_run(tmp_path, "--by-hand", "0")
    node = shell(*commands(launcher, 1), tmp_path / "a")
    for _ in range(3):
        writes_more(tmp_path / "a")
    node.kill()
    assert failure_of(launcher, tmp_path).startswith(f"node 0 has not answered for {3 * LIMIT_S} s")


def test_a_suspended_machine_keeps_its_run(tmp_path):
    launcher = long_run(tmp_path)
    node_with_blocks(launcher)
    everything = [launcher.pid, *descendants(launcher.pid)]
    for number, pause_s in ((signal.SIGSTOP, 2 * LIMIT_S), (signal.SIGCONT, LIMIT_S)):
        for pid in everything:
            with suppress(ProcessLookupError):
                os.kill(pid, number)
        time.sleep(pause_s)
    launcher.send_signal(signal.SIGINT)
    _, errors = launcher.communicate(timeout=DEADLINE_S)
    assert launcher.returncode == 130, errors
    assert Result.read(tmp_path / "out").engine.virtual_s > 2 * LIMIT_S


def test_nodes_go_on_while_only_the_launcher_is_suspended(tmp_path):
    """Ctrl-Z does that. The broker then announces the launcher's death, after which nodes started by hand give up."""
    launcher = long_run(tmp_path)
    node_with_blocks(launcher)
    for number, pause_s in ((signal.SIGSTOP, 40 + LAUNCHER_LOST_S), (signal.SIGCONT, 5), (signal.SIGINT, 0)):
        launcher.send_signal(number)
        time.sleep(pause_s)
    _, errors = launcher.communicate(timeout=DEADLINE_S)
    result = Result.read(tmp_path / "out")
    assert (launcher.returncode, result.engine.node_deaths, result.outcome.kind) == (130, 0, "healthy"), errors


def test_a_node_that_was_frozen_for_a_while_is_named(tmp_path, monkeypatch):
    monkeypatch.setenv("QUORBIT_PATIENCE_S", "30")
    launcher = long_run(tmp_path)
    node = node_with_blocks(launcher)
    for pid, number, pause_s in (
        (node, signal.SIGSTOP, 14),
        (node, signal.SIGCONT, 4),
        (launcher.pid, signal.SIGINT, 0),
    ):
        os.kill(pid, number)
        time.sleep(pause_s)
    assert "node 2 did not answer from" in launcher.communicate(timeout=DEADLINE_S)[1]


def test_a_served_chain_goes_on_without_a_frozen_node(tmp_path):
    with served(tmp_path, "ledger", "--no-live") as chain:
        until(lambda: height(chain.urls[2]) > 0, "a block")
        os.kill(chain.pids[2], signal.SIGSTOP)
        until(lambda: "goes on without a node: node 2" in chain.log(), "the warning")
        reached = height(chain.urls[0])
        until(lambda: height(chain.urls[0]) > reached, "a further block")
        result = chain.stop()
    assert (result.partial, result.ok, result.engine.failure) == (False, True, None)
    assert result.consensus.downtime.at_once == 1
    assert not any("stayed behind" in each for each in result.warnings)
