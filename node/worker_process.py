"""Set up the worker processes of a pool: their number, their start, ignoring Ctrl-C, and exiting with the parent."""

import gc
import multiprocessing
import signal
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from multiprocessing import resource_tracker
from multiprocessing.context import BaseContext
from multiprocessing.util import Finalize
from threading import Thread
from typing import Final

from quorbit.node.capacity import usable_cores
from quorbit.node.contract import end_process
from quorbit.node.external.process import stop_programs
from quorbit.node.fresh_modules import RecordedCode
from quorbit.node.run_isolation import is_isolating
from quorbit.node.signal_handlers import handling

_MOST_ON_WINDOWS: Final = 61
"""Largest pool that `ProcessPoolExecutor` allows on Windows."""
_PROBE: Final = "quorbit-probe"
"""The name of a process that only starts as a worker would, and ends."""
_UNGUARDED: Final = 3
"""The exit code of a probe whose main script starts workers again. Any other exception there gives 1."""
_LOST: Final = 255
"""The exit code that `multiprocessing` gives a process whose fork server has died."""


def pool_size(wanted: int | None) -> int:
    """Return the number of worker processes: `wanted`, or by default one per CPU core. Windows has an upper limit."""
    count = wanted or usable_cores()
    return min(count, _MOST_ON_WINDOWS) if sys.platform == "win32" else count


def start_context(modules: list[str]) -> BaseContext:
    """Return a ready fork server with `modules` preloaded, or `spawn` on a system without fork servers.

    Either way, a worker first imports the main script. Raises ValueError if that fails, or would start workers again.
    """
    if multiprocessing.current_process().name == _PROBE:  # a process has its name before it imports the script
        end_process(_UNGUARDED)
    can_fork = "forkserver" in multiprocessing.get_all_start_methods() and can_block_signals()
    context = multiprocessing.get_context("forkserver") if can_fork else multiprocessing.get_context("spawn")
    if can_fork:
        context.set_forkserver_preload(modules)
    probe = context.Process(target=int, name=_PROBE)
    with shield_children_from_ctrl_c():
        probe.start()
    probe.join()
    if 0 < (probe.exitcode or 0) < _LOST:  # a process that was killed says nothing about the script
        remedy = 'put the work of that script under `if __name__ == "__main__":`'
        if probe.exitcode != _UNGUARDED:
            remedy = "that failed as shown above; the script must be a file whose top level can run twice"
        raise ValueError(f"worker processes cannot start, because each of them runs the main script again; {remedy}")
    return context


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
def shield_children_from_ctrl_c() -> Iterator[None]:
    """Protect child processes started in this `with` block from Ctrl-C while they start up.

    Each child should then call `begin_worker`, to ignore Ctrl-C for good. A Ctrl-C pressed during the block reaches the
    parent when the block ends. On systems without signal masks (Windows), the children are not protected.
    """
    if not can_block_signals():
        with _defer_sigint():
            yield
        return
    resource_tracker.ensure_running()  # starting the tracker later would unblock SIGINT
    before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
    try:
        with _defer_sigint():
            yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


@contextmanager
def _defer_sigint() -> Iterator[None]:
    """Defer SIGINT until the context exits. A signal mask is not enough, because another thread can receive
    the signal."""
    heard: list[int] = []
    try:
        with handling(signal.SIGINT, lambda number, _: heard.append(number)):
            yield
    finally:
        if heard:
            signal.raise_signal(signal.SIGINT)


def begin_worker() -> None:
    """Initialise a worker process: ignore Ctrl-C, and exit when the parent exits or is killed.

    If Ctrl-C cut a worker's simulation short, the result would look like a stalled protocol.
    """
    leave_ctrl_c_to_parent()
    gc.freeze()  # the modules stay, and collections that visit them would copy the pages that forked workers share
    Finalize(None, stop_programs, exitpriority=0)  # forked workers skip `atexit`
    Thread(target=_end_with_parent, name="quorbit-orphan", daemon=True).start()


@contextmanager
def worker_pool(
    workers: int, context: BaseContext, begin: Callable[[], None] | None = None
) -> Iterator[ProcessPoolExecutor]:
    """Provide a process pool whose workers call `begin`, and are terminated, even in mid-run, if the block raises."""
    others = set(multiprocessing.active_children())  # those of the user's script or notebook
    # A script or a notebook that has edited a file probably means the new text, so its workers say to reload it.
    code = RecordedCode.of_this_process() if is_isolating() else None
    with ProcessPoolExecutor(workers, context, _begin_with, (code, begin)) as pool:
        try:
            yield pool
        except BaseException:
            # After `terminate_workers`, nothing could wait for the workers and the pool's thread to end.
            for process in set(multiprocessing.active_children()) - others:
                process.terminate()  # the pool treats this as a crash and shuts down
            raise


def _begin_with(code: RecordedCode | None, begin: Callable[[], None] | None) -> None:
    """Initialise a worker. It may start long after the command, when the user has edited the files of `code`."""
    begin_worker()
    if code is not None:
        code.install()
    if begin is not None:
        begin()


def call_in_new_process[Outcome](function: Callable[..., Outcome], *arguments: object) -> Outcome:
    """Return `function(*arguments)` from a process that has not imported the user's modules yet.

    Raises what it raises, or `BrokenProcessPool` if the process dies.
    """
    # A Dask worker is a daemon, which may start no process that could outlive it. Ours end with their parent.
    multiprocessing.current_process().daemon = False
    with worker_pool(1, start_context(["pyarrow", function.__module__])) as pool:
        with shield_children_from_ctrl_c():
            task = pool.submit(function, *arguments)
        return task.result()


def _end_with_parent() -> None:
    parent = multiprocessing.parent_process()
    assert parent is not None, "a worker was started by somebody"
    parent.join()
    end_process(1)
