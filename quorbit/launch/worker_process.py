"""What every process of a pool does when it begins."""

from __future__ import annotations

import multiprocessing
import os
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from multiprocessing import resource_tracker
from threading import Thread, current_thread, main_thread
from typing import Final

from quorbit.node.contract import end_process

_MOST_ON_WINDOWS: Final = 61
"""Largest pool that `ProcessPoolExecutor` allows on Windows."""


def pool_size(wanted: int | None) -> int:
    """Return the number of processes for a pool: as wanted or one per core, within the system's limit."""
    count = wanted or os.cpu_count() or 1
    return min(count, _MOST_ON_WINDOWS) if sys.platform == "win32" else count


def can_block_signals() -> bool:
    """Return True on systems with signal masks. Windows has none."""
    return hasattr(signal, "pthread_sigmask")


def leave_ctrl_c_to_parent() -> None:
    """Make this process ignore Ctrl-C from now on."""
    if can_block_signals():
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
    else:
        signal.signal(signal.SIGINT, signal.SIG_IGN)


@contextmanager
def deaf_from_birth() -> Iterator[None]:
    """Let processes that are started in here never hear Ctrl-C, not even before `begin_worker`: a terminal sends it to
    them as well. This process hears it at the end. Without signal masks, they hear it until `begin_worker`."""
    if not can_block_signals():
        with _heard_later():
            yield
        return
    resource_tracker.ensure_running()  # whoever starts it lets Ctrl-C through again
    before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
    try:
        with _heard_later():
            yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


@contextmanager
def _heard_later() -> Iterator[None]:
    """Other threads take the signal when this one blocks it, and Python handles it in the main thread all the same."""
    if current_thread() is not main_thread():
        yield
        return
    heard: list[int] = []
    handler = signal.signal(signal.SIGINT, lambda number, _: heard.append(number))
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, handler)
        if heard:
            signal.raise_signal(signal.SIGINT)


def begin_worker() -> None:
    """Leave Ctrl-C to the process that started this one, and end when that one ends, even if it is killed.

    Not even a run's own handler may have Ctrl-C: a run that is cut short looks like a protocol that has come to a stop.
    """
    leave_ctrl_c_to_parent()
    Thread(target=_end_with_parent, name="quorbit-orphan", daemon=True).start()


def _end_with_parent() -> None:
    parent = multiprocessing.parent_process()
    assert parent is not None, "a worker was started by somebody"
    parent.join()
    end_process(1)
