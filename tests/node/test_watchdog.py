"""The watchdog of a node: what breaks in a protocol ends its run, and not only the event it was in."""

import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from importlib.util import find_spec, module_from_spec
from pathlib import Path
from typing import Any

import pytest

from quorbit.consensus.protocols.hotstuff import HotStuff
from quorbit.network.mqtt.realtime import RealTimeClock
from quorbit.node.contract import Contract, ProtocolError
from quorbit.node.cpu import Cpu
from quorbit.node.host import Host
from quorbit.node.keys import Modelled, Notary
from quorbit.node.store import MemoryStore
from quorbit.node.trace_observers import Trace
from quorbit.node.watchdog import HANDLER_TIMEOUT_S, TIMEOUT_VARIABLE, patience_s, watched
from quorbit.protocol import Effect, ReplicaId, SetTimer


class Lazy:
    """A replica that sets a timer and does something when it fires."""

    def __init__(self, deed: Callable[[], Any]) -> None:
        self._deed = deed

    def start(self, recovered: Any, now_ns: int) -> Sequence[Effect]:
        return (SetTimer("late", 1_000_000),)

    def receive(self, sender: ReplicaId, message: Any, now_ns: int) -> Sequence[Effect]:
        return ()

    def fire(self, timer: str, now_ns: int) -> Sequence[Effect]:
        self._deed()
        return ()


def give_up() -> None:
    raise GeneratorExit


async def live(deed: Callable[[], Any], watched: Callable[..., Any] = watched) -> None:
    """A host on a clock that runs in real time, as a node has it, for a second."""
    clock = RealTimeClock(time.time_ns(), 1_000_000_000)
    host = Host(
        ReplicaId(2),
        lambda: Lazy(deed),
        clock=clock,
        notary=Notary(Modelled(4, b"seed"), b"d"),
        store=MemoryStore(),
        trace=Trace([]),
        cpu=Cpu(),
        contract=Contract("lazy", HotStuff, 4),
    )
    host.power_on()
    with watched([host], 0.2):
        await clock.run(lambda: None)


@pytest.mark.parametrize(
    ("deed", "why"),
    [
        (lambda: [].pop(), "raised IndexError: pop from empty list"),
        (lambda: sys.exit(0), "raised SystemExit: 0"),
        (lambda: os._exit(0), "raised SystemExit: os._exit(0)"),
        (give_up, "raised GeneratorExit"),
        (lambda: time.sleep(60), f"has not returned within 0.2 s ({TIMEOUT_VARIABLE} sets how long it may take)"),
    ],
)
async def test_a_node_whose_protocol_breaks_ends_with_one_sentence(deed: Callable[[], Any], why: str) -> None:
    with pytest.raises(ProtocolError) as caught:
        await live(deed)
    assert str(caught.value) == f"protocol lazy, replica 2, on_timer('late') at 0.001 s: {why}"


async def test_a_restart_may_take_longer_the_more_it_has_to_read(monkeypatch) -> None:
    monkeypatch.setattr(MemoryStore, "recover", lambda _: range(10**9))
    monkeypatch.setattr(Lazy, "start", lambda *_: time.sleep(0.4) or ())  # twice the limit of other handlers
    await live(lambda: None)


@pytest.mark.validate
async def test_waiting_for_a_cpu_does_not_count(monkeypatch) -> None:
    def always_queued(path):
        assert path.name == "schedstat"
        return b"5 %d 7" % time.monotonic_ns()

    monkeypatch.setattr(Path, "read_bytes", always_queued)
    await live(lambda: time.sleep(0.6))  # three times the limit


def test_the_patience_is_the_environments() -> None:
    assert patience_s({}) == HANDLER_TIMEOUT_S
    assert patience_s({TIMEOUT_VARIABLE: "2.5"}) == 2.5
    for text in ("", "0", "-1", "nan", "ten"):
        with pytest.raises(ValueError, match=f"{TIMEOUT_VARIABLE}={text}: must be a number of seconds, more than 0"):
            patience_s({TIMEOUT_VARIABLE: text})


# The fork beside the watchdog's thread is what is tested, and the child takes no lock.
@pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")
def test_a_process_that_a_protocol_has_forked_may_end_itself() -> None:
    with watched([]):
        child = os.fork()
        if not child:
            os._exit(7)
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 7


def test_a_thread_that_was_there_before_the_run_may_end_the_process(monkeypatch):
    codes, running = [], threading.Event()
    monkeypatch.setattr(os, "_exit", lambda code: codes.append(code) or sys.exit())

    def watch_parent():
        running.wait()
        with suppress(SystemExit):
            os._exit(7)

    thread = threading.Thread(target=watch_parent)
    thread.start()
    with watched([]):
        running.set()
        thread.join()
    assert codes == [7]


LEAVES_A_THREAD = """
import threading
import time

from quorbit.consensus.protocols.hotstuff import HotStuff


class Careless(HotStuff):
    def on_start(self, *details):
        threading.Thread(target=time.sleep, args=(1000,)).start()
        return super().on_start(*details)
"""


@pytest.mark.validate
def test_threads_that_a_protocol_has_left_keep_nobody_waiting(tmp_path: Path) -> None:
    (tmp_path / "careless.py").write_text(LEAVES_A_THREAD)
    command = [sys.executable, "-m", "quorbit", "run", "smoke", "--out", "out", "--set"]
    settings = ["consensus.protocol=careless:Careless", "duration_s=1"]
    ended = subprocess.run([*command, *settings], cwd=tmp_path, capture_output=True, text=True, timeout=600)
    assert ended.returncode == 0, ended.stderr
    assert "checks" in ended.stdout


def test_what_is_no_protocols_fault_is_left_alone() -> None:
    for error in (KeyboardInterrupt, ZeroDivisionError):
        with pytest.raises(error), watched([]):
            raise error


async def test_a_host_that_has_nothing_to_do_is_not_overdue() -> None:
    """Its last event is five patiences ago by then."""
    await live(lambda: None)


def spins() -> None:
    while True:
        pass


def naps() -> None:
    """Sleeps longer than the limit, and again if the watchdog's thread was late."""
    for _ in range(120):
        time.sleep(0.5)


async def test_where_nothing_can_wake_a_sleeper_handlers_end_when_they_run_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """As on Windows, which has neither this signal nor a way to send one to a thread."""
    monkeypatch.delattr(signal, "SIGURG")
    monkeypatch.delattr(signal, "pthread_kill")
    spec = find_spec("quorbit.node.watchdog")
    assert spec is not None
    assert spec.loader is not None
    imported_there = module_from_spec(spec)
    spec.loader.exec_module(imported_there)
    for deed in (spins, naps):
        with pytest.raises(ProtocolError, match=r"on_timer\('late'\) at 0.001 s: has not returned within 0.2 s"):
            await live(deed, imported_there.watched)
    await live(lambda: None, imported_there.watched)
