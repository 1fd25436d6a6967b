"""Supervising a node: its exit code decides which error is raised, and with which sentence."""

from types import SimpleNamespace

import pytest

from quorbit.launch.supervisor import MAX_DEATHS, NodeFailedError, NodeSupervisor
from quorbit.node.contract import TRACEBACK, ProtocolError
from quorbit.node.process.machine_errors import MachineError
from quorbit.node.process.node_start import OWN_FAILURE

BROKEN = "Traceback\nZeroDivisionError\nprotocol p broke"


def supervisor(code, log="", **options):
    """A supervisor of a node that prints `log`, and exits with `code`."""

    async def run():
        return code

    async def read_log(complete=False):
        return log

    return NodeSupervisor(2, SimpleNamespace(run=run, read_log=read_log), lambda: False, **options)


@pytest.mark.parametrize(("code", "kind"), [(OWN_FAILURE, ProtocolError), (2, MachineError)])
async def test_a_broken_protocol_has_its_own_sentence(code, kind, monkeypatch):
    monkeypatch.delenv(TRACEBACK, raising=False)
    with pytest.raises(ProtocolError) as caught:
        await supervisor(code, BROKEN).run()
    assert (caught.type, str(caught.value)) == (kind, "protocol p broke")


async def test_its_traceback_is_shown_to_users_who_ask(monkeypatch):
    monkeypatch.setenv(TRACEBACK, "1")
    with pytest.raises(ProtocolError) as caught:
        await supervisor(OWN_FAILURE, BROKEN).run()
    assert str(caught.value) == BROKEN


async def test_the_callback_runs_between_a_death_and_the_restart():
    node, calls = supervisor(-9), []

    def before_restart():
        calls.append(node.restarts)
        node.released = node.restarts == 2

    node.before_restart = before_restart
    await node.run()
    assert calls == [1, 2]


async def test_any_other_exit_code_is_a_failure_of_the_node():
    with pytest.raises(NodeFailedError, match=r"node 2 failed \(exit code 1\): ours$"):
        await supervisor(1, "ours").run()


@pytest.mark.parametrize(("code", "restarts"), [(-9, 0), (-15, 0), (0, 0), (-11, 9)])
async def test_in_a_study_only_a_node_that_has_crashed_restarts(code, restarts):
    node = supervisor(code, restarts_killed=False)
    with pytest.raises(NodeFailedError):
        await node.run()
    assert node.restarts == restarts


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
