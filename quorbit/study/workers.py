"""Workers: processes that stay warm and make runs, as many at once as there are cores."""

from __future__ import annotations

import multiprocessing
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ProcessPoolExecutor, wait
from concurrent.futures.process import BrokenProcessPool
from contextlib import contextmanager
from multiprocessing.context import BaseContext
from pathlib import Path

from quorbit.launch.worker_process import begin_worker, can_block_signals, pool_size, shield_children_from_ctrl_c
from quorbit.scenario import Scenario
from quorbit.study.row import GONE, Job, Row, append_rows, failed, rows_of


def on_all_cores(groups: Sequence[Sequence[Job]], file: Path, workers: int | None = None) -> Iterator[None]:
    """Make groups of runs in processes of their own, and yield every second.

    Each row is in `file` as soon as its run is over: a study that is killed loses only runs under way. A run that ends
    its process, or takes more memory than there is, is made once more alone, and then a row with that error; the
    others go on.
    """
    suspects: list[Sequence[Job]] = []
    count = min(pool_size(workers), len(groups) or 1)
    with _pool(count) as pool:
        with shield_children_from_ctrl_c():
            groups_of = {pool.submit(rows_of, group, file): group for group in groups}
        waiting = set(groups_of)
        while waiting:
            done, waiting = wait(waiting, timeout=1)
            suspects += [groups_of[future] for future in done if _has_ended(future)]
            yield
    for job in (job for group in suspects for job in group):  # one of them ended the process, and took others with it
        with _pool(1) as pool:
            with shield_children_from_ctrl_c():
                alone = pool.submit(rows_of, [job], file)
            if _has_ended(alone):
                append_rows(file, [failed(job, GONE, outside=True)])
        yield


def map_on_all_cores(
    function: Callable[[Scenario], float], scenarios: Sequence[Scenario], workers: int | None = None
) -> list[float]:
    """Apply a function to each scenario in worker processes, and return its values in order."""
    with _pool(min(pool_size(workers), len(scenarios))) as pool:
        with shield_children_from_ctrl_c():
            futures = [pool.submit(function, scenario) for scenario in scenarios]
        return [future.result() for future in futures]


def _start_context() -> BaseContext:
    """Start a fork server that has loaded the simulator or, where the system has none (Windows), choose `spawn`."""
    if "forkserver" not in multiprocessing.get_all_start_methods() or not can_block_signals():
        return multiprocessing.get_context("spawn")
    from multiprocessing import forkserver

    context = multiprocessing.get_context("forkserver")
    context.set_forkserver_preload(["quorbit.study.row"])
    with shield_children_from_ctrl_c():
        forkserver.ensure_running()
    first = context.Process(target=int)  # does nothing; once it runs, workers start in no time, and in one piece
    first.start()
    first.join()
    return context


@contextmanager
def _pool(workers: int) -> Iterator[ProcessPoolExecutor]:
    """Processes that end with what is done with them, also in the middle of a run."""
    with ProcessPoolExecutor(workers, _start_context(), initializer=begin_worker) as pool:
        try:
            yield pool
        except BaseException:
            for process in multiprocessing.active_children():  # the pool takes that for a crash, and ends at once
                process.terminate()
            raise


def _has_ended(made: Future[list[Row]]) -> bool:
    """True if the process that made these runs has ended before they were over; waits for either."""
    try:
        made.result()
    except BrokenProcessPool:
        return True
    return False
