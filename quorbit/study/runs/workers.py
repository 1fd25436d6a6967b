"""Runs a study's jobs in a pool of local worker processes, by default one per core."""

from __future__ import annotations

import multiprocessing
import os
from collections.abc import Generator, Iterator, Sequence
from concurrent.futures import Future, ProcessPoolExecutor, wait
from concurrent.futures.process import BrokenProcessPool
from contextlib import contextmanager, suppress
from itertools import zip_longest
from pathlib import Path
from typing import Final

from quorbit.launch.worker_process import begin_worker, pool_size, shield_children_from_ctrl_c, start_context
from quorbit.node.fresh_modules import RecordedCode
from quorbit.node.run_isolation import is_isolating
from quorbit.scenario import Walker
from quorbit.study.runs.row import PROCESS_DIED, Job, Row, append_rows, error_row, run_jobs_in_worker

_LARGE: Final = 500
"""Number of satellites above which a few short runs search enough routes to repay the import of scipy."""


def on_all_cores(groups: Sequence[Sequence[Job]], file: Path, workers: int | None = None) -> Iterator[None]:
    """Run groups of jobs in local worker processes, and append each run's result to `file` as soon as it ends.

    This generator yields when a worker has started, and then about once per second.
    """
    # Killing the study loses only the runs in progress. If a worker dies, for example from lack of memory, the pool
    # ends. The jobs that were in progress are retried one by one, and a new pool goes on with the others.
    count, modules = pool_size(workers), _modules_for(groups)
    while groups:
        unfinished = yield from _run_in_pool(groups, file, count, modules)
        suspects, groups = unfinished[:count], unfinished[count:]  # a pool begins its groups in order
        for job in (job for group in suspects for job in group):
            if (yield from _run_in_pool([[job]], file, 1, modules)):
                append_rows(file, [error_row(job, PROCESS_DIED, outside=True)])
                yield


def _run_in_pool(
    groups: Sequence[Sequence[Job]], file: Path, workers: int, modules: list[str]
) -> Generator[None, None, list[Sequence[Job]]]:
    """Run groups of jobs in a new pool, and return those that are unfinished because a worker died."""
    started: list[Future[int]] = []
    futures: list[Future[list[Row]]] = []
    lost: set[Future[list[Row]]] = set()
    with _pool(min(workers, len(groups)), modules) as pool:
        with shield_children_from_ctrl_c(), suppress(BrokenProcessPool):
            started.append(pool.submit(os.getpid))  # any trivial call shows that a worker is ready
            for group in groups:
                futures.append(pool.submit(run_jobs_in_worker, group, file))
        wait(started)
        yield
        waiting = set(futures)
        while waiting:
            done, waiting = wait(waiting, timeout=1)
            lost.update(filter(_worker_died, done))
            yield
    return [group for group, future in zip_longest(groups, futures) if future is None or future in lost]


def _modules_for(groups: Sequence[Sequence[Job]]) -> list[str]:
    """List the modules that the fork server imports once, because otherwise every worker would."""
    shells = [shell for group in groups for job in group for shell in job.scenario.shell]
    large = any(not isinstance(each, Walker) or each.planes * each.satellites_per_plane > _LARGE for each in shells)
    modules = ["scipy.sparse.csgraph"] if large else []
    if shells:
        modules.append("skyfield.sgp4lib")
    return [*modules, "pyarrow", "quorbit.study.runs.row"]


@contextmanager
def _pool(workers: int, modules: list[str]) -> Iterator[ProcessPoolExecutor]:
    """Provide a process pool whose workers are terminated, even in mid-run, if the `with` block raises."""
    others = set(multiprocessing.active_children())  # those of the user's script or notebook
    # A script or a notebook that has edited a file probably means the new text, so its workers say to reload it.
    code = RecordedCode.of_this_process() if is_isolating() else None
    with ProcessPoolExecutor(workers, start_context(modules), _begin_with, (code,)) as pool:
        try:
            yield pool
        except BaseException:
            for process in set(multiprocessing.active_children()) - others:
                process.terminate()  # the pool treats this as a crash and shuts down
            raise


def _begin_with(code: RecordedCode | None) -> None:
    """Initialise a worker. It may start long after the study, when the user has edited the files of `code`."""
    begin_worker()
    if code is not None:
        code.install()


def _worker_died(made: Future[list[Row]]) -> bool:
    """Wait for a future, and return True if its worker process died before finishing."""
    try:
        made.result()
    except BrokenProcessPool:
        return True
    return False
