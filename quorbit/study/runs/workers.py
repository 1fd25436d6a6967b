"""Runs a study's jobs in a pool of local worker processes, by default one per core.

A worker takes a whole group of jobs, which can then share a network. Once no group is left, it joins another worker's.
"""

import os
import time
from collections.abc import Generator, Iterator, Sequence
from concurrent.futures import Future, ProcessPoolExecutor
from concurrent.futures.process import BrokenProcessPool
from contextlib import suppress
from functools import partial
from pathlib import Path
from queue import Empty, SimpleQueue
from typing import Final

from quorbit.node.worker_process import shield_children_from_ctrl_c, start_context, worker_pool
from quorbit.scenario import Walker
from quorbit.study.runs.job_claims import JobClaims
from quorbit.study.runs.job_runner import run_jobs_in_worker
from quorbit.study.runs.row import PROCESS_DIED, Job, append_rows, error_row
from quorbit.study.runs.sweep import Rows
from quorbit.study.runs.worker_count import PoolSizer

_LARGE: Final = 500
"""Number of satellites above which a few short runs search enough routes to repay the import of scipy."""
_YIELD_S: Final = 1.0

_claims: JobClaims | None = None
"""In a worker, those of its pool. Shared memory can be handed to a process only when it starts."""


def on_all_cores(groups: Sequence[Sequence[Job]], file: Path, workers: int | None = None) -> Iterator[None]:
    """Run groups of jobs in local worker processes, and append each run's result to `file` as soon as it ends.

    This generator yields when a worker has started, and then about once per second.
    """
    sizer, modules = PoolSizer(groups, workers), _modules_for(groups)
    while firsts := sizer.choose_first_runs(groups):
        rows = Rows(file, resume=True)
        yield from _run_with_retries([[job] for job in firsts], file, len(firsts), modules)
        rows.read_new_rows()
        sizer.measure(firsts, rows.of(firsts))
        done = {job.key for job in firsts}
        rests = ([job for job in group if job.key not in done] for group in groups)
        groups = list(filter(None, rests))
    yield from _run_with_retries(groups, file, sizer.count(groups), modules)


def _run_with_retries(groups: Sequence[Sequence[Job]], file: Path, count: int, modules: list[str]) -> Iterator[None]:
    # Killing the study loses only the runs in progress. If a worker dies, for example from lack of memory, the pool
    # ends. The jobs that were in progress are retried one by one, and a new pool goes on with the others.
    while groups:
        unfinished = yield from _run_in_pool(groups, file, count, modules)
        suspects, groups = unfinished[:count], unfinished[count:]
        for job in (*group for group in suspects):
            if (yield from _run_in_pool([[job]], file, 1, modules)):
                append_rows(file, [error_row(job, PROCESS_DIED, outside=True)])
                yield


def _run_in_pool(
    groups: Sequence[Sequence[Job]], file: Path, workers: int, modules: list[str]
) -> Generator[None, None, list[Sequence[Job]]]:
    """Run groups of jobs in a new pool. If a worker dies, return the unfinished jobs, those in progress first."""
    context, workers = start_context(modules), min(workers, sum(map(len, groups)))
    claims = JobClaims(groups, context)
    with worker_pool(workers, context, partial(_keep_claims, claims)) as pool, suppress(BrokenProcessPool):
        tasks = _Tasks(pool, workers, groups, file, claims)
        tasks.begin()
        yield
        while tasks.unfinished:
            tasks.wait(_YIELD_S)
            yield
    return claims.unfinished(groups)


class _Tasks:
    """The tasks of a pool: one for each group, and then one for each worker that would otherwise idle.

    The methods raise what a task has raised, and `BrokenProcessPool` if a worker has died.
    """

    def __init__(
        self, pool: ProcessPoolExecutor, workers: int, groups: Sequence[Sequence[Job]], file: Path, claims: JobClaims
    ) -> None:
        self._pool, self._workers, self._groups, self._file, self._claims = pool, workers, groups, file, claims
        self._ended: SimpleQueue[Future[None]] = SimpleQueue()
        self.unfinished = 0

    def begin(self) -> None:
        """Submit all groups, and wait until a worker is ready."""
        with shield_children_from_ctrl_c():
            started = self._pool.submit(os.getpid)  # any trivial call shows that a worker is ready
            for number in range(len(self._groups)):
                self._submit(number, backwards=False)
        self._employ_idle_workers()
        started.result()

    def wait(self, longest_s: float) -> None:
        """Keep the workers busy until all tasks have ended, or for `longest_s`."""
        until_s = time.monotonic() + longest_s
        while self.unfinished and (left_s := until_s - time.monotonic()) > 0:
            try:
                task = self._ended.get(timeout=left_s)
            except Empty:
                return
            task.result()
            self.unfinished -= 1
            self._employ_idle_workers()

    def _employ_idle_workers(self) -> None:
        # They begin at a group's end, so that its first worker keeps the neighbouring variants, which most often share
        # a network. Most sweeps also end with their longest runs.
        while self.unfinished < self._workers and (number := self._claims.first_waiting_group()) is not None:
            with shield_children_from_ctrl_c():
                self._submit(number, backwards=True)

    def _submit(self, number: int, *, backwards: bool) -> None:
        task = self._pool.submit(_run_group, number, self._groups[number], self._file, backwards=backwards)
        task.add_done_callback(self._ended.put)
        self.unfinished += 1


def _modules_for(groups: Sequence[Sequence[Job]]) -> list[str]:
    """List the modules that the fork server imports once, because otherwise every worker would."""
    shells = [*job.scenario.shell for group in groups for job in group]
    large = any(not isinstance(each, Walker) or each.planes * each.satellites_per_plane > _LARGE for each in shells)
    modules = ["scipy.sparse.csgraph"] if large else []
    if shells:
        modules.append("skyfield.sgp4lib")
    return [*modules, "pyarrow", "quorbit.study.runs.job_runner"]


def _keep_claims(claims: JobClaims) -> None:
    global _claims
    _claims = claims


def _run_group(number: int, group: Sequence[Job], file: Path, *, backwards: bool) -> None:
    """Run those jobs of a group that no other worker takes first."""
    assert _claims is not None, "a worker gets them when it starts"
    run_jobs_in_worker(_claims.take(number, group, backwards=backwards), file)
