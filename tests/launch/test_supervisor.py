"""Supervising a node: its exit code decides which error is raised, and with which sentence."""

import os
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from quorbit.launch.node_process import LocalProcess, NodeSpec
from quorbit.launch.supervisor import MAX_DEATHS, NodeFailedError, NodeSupervisor
from quorbit.network.mqtt.broker_address import BrokerAddress
from quorbit.node.contract import TRACEBACK, ProtocolError
from quorbit.node.signing import SigningKey


def supervisor(folder: Path, program: str) -> NodeSupervisor:
    """A supervisor of a node that runs this program."""
    spec = NodeSpec("run", {2: SigningKey(b"k" * 32)}, BrokerAddress("host", 7), own_broker=True)
    process = LocalProcess(spec, SimpleNamespace(folder=folder, process_group=os.getpgrp()))
    process.command = [sys.executable, "-c", program]
    return NodeSupervisor(2, process, lambda: False)


BROKEN = "import sys; print('Traceback', 'ZeroDivisionError', 'protocol p broke', sep='\\n'); sys.exit(2)"


async def test_a_broken_protocol_has_its_own_sentence(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(TRACEBACK, raising=False)
    with pytest.raises(ProtocolError) as caught:
        await supervisor(tmp_path, BROKEN).run()
    assert str(caught.value) == "protocol p broke"


async def test_its_traceback_is_shown_to_users_who_ask(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(TRACEBACK, "1")
    with pytest.raises(ProtocolError) as caught:
        await supervisor(tmp_path, BROKEN).run()
    assert str(caught.value) == "Traceback\nZeroDivisionError\nprotocol p broke"


async def test_the_callback_runs_between_a_death_and_the_restart(tmp_path: Path) -> None:
    node, calls = supervisor(tmp_path, "import os; os.kill(os.getpid(), 9)"), []

    def before_restart():
        calls.append((node.restarts, node.process.pid))
        node.released = node.restarts == 2

    node.before_restart = before_restart
    await node.run()
    assert calls == [(1, None), (2, None)]


async def test_any_other_exit_code_is_a_failure_of_the_node(tmp_path: Path) -> None:
    with pytest.raises(NodeFailedError, match=r"node 2 failed \(exit code 1\): ours$"):
        await supervisor(tmp_path, "raise SystemExit('ours')").run()


def test_a_crash_that_a_node_reports_again_kills_no_second_process() -> None:
    signals = []
    node = NodeSupervisor(2, SimpleNamespace(pid=1, send_signal=signals.append), lambda: False)
    for planned_ns in (5, 5, 9):
        node.crash(planned_ns)
    assert len(signals) == 2


async def test_a_node_that_keeps_dying_is_given_up_but_planned_crashes_do_not_count() -> None:
    async def run():
        if node.restarts < 2 * MAX_DEATHS:
            node.crash(node.restarts)
        return -11

    node = NodeSupervisor(2, SimpleNamespace(run=run, pid=1, send_signal=lambda _: None), lambda: False)
    with pytest.raises(NodeFailedError, match="node 2 cannot restart: it was killed by SIGSEGV 10 times in a row"):
        await node.run()
    assert (len(node.crashes_ns), len(node.unplanned)) == (2 * MAX_DEATHS, 10)
