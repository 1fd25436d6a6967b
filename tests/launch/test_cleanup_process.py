"""The cleanup process keeps a command running while its launcher lives, and leaves nothing behind after that."""

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from quorbit.atomic_files import scratch_folder
from quorbit.launch.brokers import LOOPBACK, BrokerAccount, free_port
from quorbit.launch.cleanup import CleanupProcess, tail
from quorbit.launch.cleanup_process import list_processes
from tests.brokers import await_broker

SLEEP = ["sleep", "600"]
PATIENCE_S = 100.0
"""Far more than anything here takes, for machines that are busy."""
STUBBORN = ["sh", "-c", "trap '' TERM; echo deaf; while :; do sleep 600 & wait; done"]


@pytest.fixture
def cleanup(tmp_path: Path) -> Iterator[CleanupProcess]:
    with CleanupProcess.start(tmp_path / "run") as started:
        yield started


def eventually(condition: Callable[[], bool]) -> None:
    deadline_s = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < deadline_s, "it did not come to pass"
        time.sleep(0.02)


def alive(group: int) -> list[int]:
    """The running processes of a group."""
    return [pid for pid, its_group, state in list_processes() if its_group == group and state not in "ZX"]


def start_node(command: list[str], group: int) -> subprocess.Popen[str]:
    return subprocess.Popen(command, process_group=group, stdout=subprocess.PIPE, text=True)


def lines(log: Path) -> list[str]:
    return log.read_text().splitlines() if log.exists() else []


def test_it_starts_again_what_ends_and_waits_longer_each_time(cleanup: CleanupProcess) -> None:
    clock = "import time; print(time.monotonic(), flush=True)"
    cleanup.keep_running([sys.executable, "-I", "-S", "-c", clock])
    eventually(lambda: len(lines(cleanup.log)) >= 3)
    first, second, third = (float(line) for line in lines(cleanup.log)[:3])
    # The pauses are 0.3 s and 0.6 s, between an end and a start; a margin for what starting took less.
    assert second - first > 0.25
    assert third - second > 0.5


def test_it_restarts_only_the_command_that_is_named(cleanup: CleanupProcess) -> None:
    logs = cleanup.folder / "first.log", cleanup.folder / "second.log"
    for log in logs:
        cleanup.keep_running(["sh", "-c", "echo $$; exec sleep 600"], log)
    eventually(lambda: all(map(lines, logs)))
    cleanup.restart(logs[1])
    eventually(lambda: len(lines(logs[1])) == 2)
    running = alive(cleanup.process_group)
    assert [int(pid) in running for log in logs for pid in lines(log)] == [True, False, True]


def test_a_command_that_does_not_exist_is_said_in_the_log(cleanup: CleanupProcess) -> None:
    cleanup.keep_running(["/nowhere/broker"])
    eventually(lambda: len(lines(cleanup.log)) >= 2)
    assert lines(cleanup.log)[0] == (
        "/nowhere/broker did not start: [Errno 2] No such file or directory: '/nowhere/broker'"
    )
    with pytest.raises(TimeoutError, match=r"did not serve within 0.2 s; its log ends:\n/nowhere/broker did not"):
        await_broker(free_port(), BrokerAccount.fresh("a", (), ()), cleanup.log, timeout_s=0.2)


def test_a_port_that_is_open_is_not_yet_a_broker(tmp_path: Path) -> None:
    with socket.create_server((LOOPBACK, 0)) as silent:
        port = silent.getsockname()[1]
        with pytest.raises(TimeoutError, match=re.escape("its log ends:\n(it has printed nothing)")):
            await_broker(port, BrokerAccount.fresh("a", (), ()), tmp_path / "none.log", timeout_s=0.2)


@pytest.mark.validate
def test_stopping_ends_every_process_and_removes_the_folder(cleanup: CleanupProcess) -> None:
    cleanup.keep_running(SLEEP)
    nodes = [start_node(command, cleanup.process_group) for command in (SLEEP, STUBBORN, SLEEP)]
    assert nodes[1].stdout is not None
    assert nodes[1].stdout.readline() == "deaf\n"
    nodes[2].send_signal(signal.SIGSTOP)
    (cleanup.folder / "store").mkdir()
    (cleanup.folder / "store" / "votes").write_text("kept")
    eventually(lambda: len(alive(cleanup.process_group)) >= 6)
    cleanup.stop()
    assert alive(cleanup.process_group) == []
    assert [node.wait() for node in nodes] == [-signal.SIGTERM, -signal.SIGKILL, -signal.SIGTERM]
    assert not cleanup.folder.exists()
    for node in nodes:
        assert node.stdout is not None
        node.stdout.close()


@pytest.mark.parametrize("harmless", [signal.SIGINT, signal.SIGHUP])
def test_what_a_terminal_sends_does_not_end_it_and_sigterm_does(
    cleanup: CleanupProcess, harmless: signal.Signals
) -> None:
    cleanup.keep_running(SLEEP)
    eventually(lambda: len(alive(cleanup.process_group)) == 2)
    os.kill(cleanup.process_group, harmless)
    cleanup.keep_running(["sh", "-c", "echo still here; sleep 600"])
    eventually(lambda: lines(cleanup.log) == ["still here"])
    os.kill(cleanup.process_group, signal.SIGTERM)
    eventually(lambda: not cleanup.folder.exists())
    eventually(lambda: alive(cleanup.process_group) == [])


def test_if_the_cleanup_process_itself_is_killed_stopping_does_its_work(cleanup: CleanupProcess) -> None:
    cleanup.keep_running(SLEEP)
    with start_node(SLEEP, cleanup.process_group) as node:
        eventually(lambda: len(alive(cleanup.process_group)) == 3)
        os.kill(cleanup.process_group, signal.SIGKILL)
        cleanup.stop()
        assert node.wait() == -signal.SIGKILL
    eventually(lambda: alive(cleanup.process_group) == [])
    assert not cleanup.folder.exists()


LAUNCHER = """
import json, subprocess, time
from quorbit.launch.brokers import BrokerAccount, choose_broker, free_port
from quorbit.launch.cleanup import CleanupProcess
from quorbit.atomic_files import scratch_folder
from tests.brokers import await_broker

scratch = scratch_folder()
cleanup = CleanupProcess.start(scratch.__enter__())
account, port = BrokerAccount.fresh("launcher", ("t/#",), ("t/#",)), free_port()
cleanup.keep_running(choose_broker().prepare(cleanup.folder, port, [account]))
await_broker(port, account, cleanup.log)
subprocess.Popen(["sleep", "600"], process_group=cleanup.process_group)
print(json.dumps({"group": cleanup.process_group, "port": port, "folder": str(cleanup.folder)}), flush=True)
time.sleep(600)
"""


def test_a_launcher_that_is_killed_leaves_no_process_no_listener_and_no_folder() -> None:
    command, root = [sys.executable, "-c", LAUNCHER], Path(__file__).parents[2]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, cwd=root) as launcher:
        try:
            assert launcher.stdout is not None
            run = json.loads(launcher.stdout.readline())
            assert len(alive(run["group"])) == 3, "the cleanup process, the broker and a node"
            assert Path(run["folder"]).exists()
        finally:
            launcher.kill()
    eventually(lambda: alive(run["group"]) == [])
    eventually(lambda: not Path(run["folder"]).exists())
    with pytest.raises(OSError, match="refused"):
        socket.create_connection((LOOPBACK, run["port"]), timeout=5)


def test_a_log_that_had_no_room_says_so(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert tail(tmp_path / "0.log") == "(it has printed nothing)"
    monkeypatch.setattr(shutil, "disk_usage", lambda folder: SimpleNamespace(free=4096))
    assert tail(tmp_path / "0.log") == f"(it has printed nothing: the disk with {tmp_path} is full)"


def test_a_folder_of_a_runs_own_is_nobody_elses() -> None:
    with scratch_folder() as folder, CleanupProcess.start(folder):
        assert folder.stat().st_mode & 0o777 == 0o700
    assert not folder.exists()


@pytest.mark.skipif(shutil.which("ps") is None, reason="ps is not installed")
def test_processes_are_found_where_there_is_no_proc(cleanup: CleanupProcess) -> None:
    cleanup.keep_running(SLEEP)
    eventually(lambda: len(alive(cleanup.process_group)) == 2)
    by_ps = [pid for pid, group, _ in list_processes(Path("/nowhere")) if group == cleanup.process_group]
    assert sorted(by_ps) == sorted(alive(cleanup.process_group))
