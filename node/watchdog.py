"""The watchdog, which ends a run with a `ProtocolError` if a protocol's handler does not return.

Each host records the event that its replica is handling, and a thread polls that about once per second. The thread ends
an overdue handler by raising an exception in it. If the exception cannot get through, as in a long computation in C,
the thread calls a last-resort function, which may end the process.
"""

import ctypes
import os
import signal
import sys
import threading
import traceback
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import partial
from typing import Any

from quorbit.node import contract
from quorbit.node.applications.execution import ApplicationCaller
from quorbit.node.contract import ProtocolError
from quorbit.node.handler_timeout import HANDLER_TIMEOUT_S, TIMEOUT_VARIABLE, OverdueError, patience_s, unqueued_time_s
from quorbit.node.host import Host
from quorbit.node.signal_handlers import handling

__all__ = [
    "HANDLER_TIMEOUT_S",
    "TIMEOUT_VARIABLE",
    "OverdueError",
    "give_up",
    "interrupt",
    "patience_s",
    "wakeable",
    "watched",
]

_TICKS = 10
"""Number of polls per handler timeout. However long the process is suspended, that counts as only one poll."""
_SHORTEST_TICK_S = 0.01
"""The shortest polling interval. Faster polling would starve the run."""
VALUES_PER_TIMEOUT = 10_000
"""A restart gets one more handler timeout for this many persisted values, because it reads the whole chain."""
_GRACE_TICKS = 3
"""Number of polls between interrupting a handler and the last resort, which gives the handler time to clean up."""


def give_up(sentence: str) -> None:
    """Print `sentence` and end the process at once with exit code 2. Any thread may call this.

    It is the usual last resort when a protocol's handler hangs and cannot be interrupted.
    """
    print(sentence, file=sys.stderr, flush=True)
    contract.end_process(2)


@contextmanager
def watched(
    hosts: Sequence[Host], patience_s: float = HANDLER_TIMEOUT_S, last_resort: Callable[[str], None] | None = None
) -> Iterator[None]:
    """Within this context, raise `ProtocolError` if a replica's handler runs longer than `patience_s` of wall time.

    The `hosts` must run in the calling thread. If the handler cannot be interrupted, another thread calls `last_resort`
    with the error message. On Linux, waiting for a CPU does not count.
    """
    watchdog = _Watchdog(hosts, patience_s, last_resort)
    try:
        with wakeable(), contract.intercept_exits():
            watchdog.start()
            try:
                yield
            finally:
                watchdog.stop()
    except OverdueError as error:
        raise watchdog.error from error


class _Watchdog(threading.Thread):
    """A thread that interrupts the thread of the hosts when a protocol's handler runs too long."""

    def __init__(self, hosts: Sequence[Host], patience_s: float, last_resort: Callable[[str], None] | None) -> None:
        super().__init__(name="quorbit-watchdog", daemon=True)
        self.error = ProtocolError("a handler has not returned")
        """The error for the handler that was interrupted."""
        self._hosts = hosts
        self._patience_s = patience_s
        self._last_resort = last_resort
        self._watched = threading.get_ident()
        self._time_s = partial(unqueued_time_s, os.getpid(), threading.get_native_id())
        self._over = threading.Event()

    def stop(self) -> None:
        """Stop polling, and wait until the thread can no longer interrupt anything."""
        try:
            self._over.set()
            self.join()
        except OverdueError:  # the handler returned just before the interrupt arrived
            self.join()

    def run(self) -> None:
        """Poll the hosts until stopped, and interrupt any protocol handler that exceeds its time limit.

        If the handler still runs after a grace period, call the `last_resort` callback.
        """
        tick_s = max(self._patience_s / _TICKS, _SHORTEST_TICK_S)
        seen: tuple[Host | ApplicationCaller, Any] | None = None
        ticks = 0
        while self._sleep(tick_s):
            callers = (each for host in self._hosts for each in (host, host.executor) if each is not None)
            busy = next(((each, event) for each in callers if (event := each.handling) is not None), None)
            # The same objects, not equal ones: an event is handled once.
            same = busy is not None and seen is not None and busy[0] is seen[0] and busy[1] is seen[1]
            ticks, seen = ticks + 1 if same else 0, busy
            if busy is None or ticks < (limit := _TICKS * count_timeouts(*busy)):
                continue
            if ticks == limit:
                self.error = self._overdue(*busy)
            interrupt(self._watched)
            if ticks >= limit + _GRACE_TICKS and self._last_resort is not None:
                self._last_resort(str(self.error))

    def _sleep(self, duration_s: float) -> bool:
        """Wait until the watched thread has had `duration_s` to run. Return False if the watchdog was stopped."""
        left_s, end_s = duration_s, self._time_s() + duration_s
        while not self._over.wait(left_s):
            left_s = end_s - self._time_s()
            if left_s < _SHORTEST_TICK_S:
                return True
        return False

    def _overdue(self, host: Host | ApplicationCaller, event: Any) -> ProtocolError:
        limit_s = self._patience_s * count_timeouts(host, event)
        fault = overdue_fault(limit_s)
        stack = traceback.extract_stack(sys._current_frames()[self._watched])
        return host.blame(event, fault, stack, "now at")


def overdue_fault(limit_s: float) -> str:
    return f"has not returned within {limit_s:g} s ({TIMEOUT_VARIABLE} sets how long it may take)"


def count_timeouts(caller: Host | ApplicationCaller, event: Any) -> int:
    """Return how many handler timeouts the handler of `event` may take: one, or more for a restart on a long chain."""
    if isinstance(caller, Host) and event == "on_start":
        return 1 + caller.recovered_values // VALUES_PER_TIMEOUT
    return 1


def interrupt(thread: int) -> None:
    """Raise `OverdueError` in `thread` as soon as it next executes Python code.

    On Unix, a sleeping main thread is woken up by a signal.
    """
    ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread), ctypes.py_object(OverdueError))
    if _can_wake() and thread == threading.main_thread().ident:
        signal.pthread_kill(thread, signal.SIGURG)


def wakeable() -> AbstractContextManager[object]:
    """Let `interrupt` wake this thread from a sleep. This works only in the main thread, on Unix."""
    # SIGURG is ignored by default; with a handler installed, it ends a sleep.
    return handling(signal.SIGURG, lambda number, frame: None) if _can_wake() else nullcontext()


def _can_wake() -> bool:
    return hasattr(signal, "SIGURG") and hasattr(signal, "pthread_kill")
