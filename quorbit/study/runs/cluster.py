"""Runs a study's jobs on the workers of a Dask cluster, which only need Quorbit installed."""

from __future__ import annotations

import time
import warnings
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import CancelledError
from functools import cache
from pathlib import Path
from typing import Final

from distributed import Client, Future, KilledWorker, as_completed
from distributed.comm.core import CommClosedError

from quorbit.launch.dask_client import connect, no_workers, worker_command
from quorbit.study.runs.portable_jobs import pack, run_portable_jobs
from quorbit.study.runs.row import PROCESS_DIED, Job, Row, append_rows, error_row

CHECK_WORKERS_S: Final = 5.0
"""Seconds between two checks that the cluster still has workers."""
RESTART_S: Final = 30.0
"""Seconds that a cluster may lack workers during a study without a warning, because crashed workers are restarted."""


def on_cluster(
    groups: Sequence[Sequence[Job]], file: Path, address: str, warn: Callable[[str], None] = warnings.warn
) -> Iterator[None]:
    """Run groups of jobs on a Dask cluster, append each job's result to `file`, and yield after each group.

    `address` is the scheduler's address, such as tls://host:8786. A job that repeatedly crashes its worker is recorded
    as an error. Raises ValueError if the cluster cannot be used, or is lost.

    A cluster without workers is waited for, because it may start them on demand. `warn` is told so once, and
    also if workers have several threads.
    """
    if groups:
        with connect(address) as client:
            yield  # its workers run already
            for rows in _run_groups(client, groups, address, warn):
                append_rows(file, rows)
                yield


def _run_groups(
    client: Client, groups: Sequence[Sequence[Job]], address: str, warn: Callable[[str], None]
) -> Iterator[list[Row]]:
    # If a worker dies, Dask reruns its groups, and gives up on one that was on several dead workers. Its jobs are then
    # retried separately. Dask also counts jobs that were only queued there, so an error needs a last try alone.
    groups_of: dict[object, Sequence[Job]] = {}
    suspects: list[Job] = []
    alone = False
    waiting = as_completed(loop=client.loop)

    def begin(some: Sequence[Sequence[Job]]) -> None:
        parcels = [[pack(job) for job in group] for group in some]
        futures: list[Future[list[Row]]] = client.map(run_portable_jobs, parcels, pure=False, key="quorbit")
        groups_of.update(zip((future.key for future in futures), some, strict=True))
        waiting.update(futures)

    @cache
    def say_waiting() -> None:
        warn(f"{no_workers(address)}. The study waits for them, since a cluster may start its workers on demand")

    @cache
    def say_threads() -> None:
        found = "a worker has several threads, but makes one run at a time, which may leave cores idle"
        warn(f"{address}: {found}; start the workers with: {worker_command(address)}")

    def count_workers() -> int:
        threads = client.nthreads()
        if any(count > 1 for count in threads.values()):
            say_threads()
        return len(threads)

    try:
        if not count_workers():
            say_waiting()
        begin(groups)
        while groups_of or suspects:
            if not groups_of:
                alone = True
                begin([[suspects.pop()]])
            future = _next_done(count_workers, waiting, say_waiting)
            group = groups_of.pop(future.key)
            if not isinstance(future.exception(), KilledWorker):
                yield future.result()
            elif len(group) > 1:
                begin([[job] for job in group])
            elif alone:
                yield [error_row(group[0], PROCESS_DIED, outside=True)]
            else:
                suspects.append(group[0])
    except Exception as error:
        if client.status == "running" and not isinstance(error, CancelledError | CommClosedError):
            raise
        raise ValueError(f"{address}: the scheduler was lost; restart it, and the same command resumes") from error


def _next_done(
    count_workers: Callable[[], int], waiting: as_completed, without_workers: Callable[[], None]
) -> Future[list[Row]]:
    """Wait for the next group to end. Meanwhile call `without_workers` if the cluster lacks workers for `RESTART_S`."""
    check_at_s = seen_at_s = time.monotonic()
    while not waiting.has_ready():
        if time.monotonic() >= check_at_s:
            check_at_s += CHECK_WORKERS_S
            if count_workers():
                seen_at_s = time.monotonic()
            elif time.monotonic() - seen_at_s >= RESTART_S:
                without_workers()
        time.sleep(0.02)
    future: Future[list[Row]] = next(waiting)
    return future
