"""Runs a study's jobs on the workers of a Dask cluster, which only need Quorbit installed."""

import math
import time
import warnings
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import CancelledError
from functools import cache
from itertools import pairwise
from pathlib import Path
from queue import SimpleQueue
from typing import Final

import msgspec
from distributed import Client, Future, KilledWorker, as_completed, get_worker
from distributed.comm.core import CommClosedError

from quorbit.launch.dask_client import connect, no_workers, worker_command
from quorbit.launch.forked_nodes import stop_idle_servers
from quorbit.study.runs.portable_jobs import PortableJob, pack, run_portable_jobs
from quorbit.study.runs.row import PROCESS_DIED, Job, Row, append_rows, error_row

CHECK_WORKERS_S: Final = 5.0
"""Seconds between two checks that the cluster still has workers."""
RESTART_S: Final = 30.0
"""Seconds that a cluster may lack workers during a study without a warning, because crashed workers are restarted."""
_TASKS_PER_WORKER: Final = 4
"""Number of tasks that each worker should get, so that none idles for long while another ends a slow one."""
_WORKERS_ON_DEMAND: Final = 16
"""Number of workers that a cluster without any is assumed to start."""
_ROWS_TOPIC: Final = "quorbit-rows"
"""The topic of the events in which workers send rows. All studies share it, because a scheduler keeps each topic."""


class SchedulerLostError(ValueError):
    """The connection to the scheduler has ended during a study."""


def on_cluster(
    groups: Sequence[Sequence[Job]], file: Path, address: str, warn: Callable[[str], None] = warnings.warn
) -> Iterator[None]:
    """Run groups of jobs on a Dask cluster, append each job's result to `file` when its run ends, and then yield.

    `address` is the scheduler's address, such as tls://host:8786. A job that repeatedly crashes its worker is recorded
    as an error. Raises ValueError if the cluster cannot be used, and `SchedulerLostError` if it is lost.

    A cluster without workers is waited for, because it may start them on demand. `warn` is told so once, and
    also if workers have several threads.
    """
    if groups:
        with connect(address) as client:
            yield  # its workers run already
            for row in _run_groups(client, groups, address, warn):
                append_rows(file, [row])
                yield


def split_groups(groups: Sequence[Sequence[Job]], workers: int) -> list[Sequence[Job]]:
    """Split groups until each worker has several, but no further, because the jobs of a group share a network."""
    wanted, total = _TASKS_PER_WORKER * (workers or _WORKERS_ON_DEMAND), sum(map(len, groups))
    parts: list[Sequence[Job]] = []
    for group in filter(None, groups):
        count = min(len(group), math.ceil(wanted * len(group) / total))
        ends = (len(group) * number // count for number in range(count + 1))
        parts += (group[first:end] for first, end in pairwise(ends))
    return parts


def _run_groups(
    client: Client, groups: Sequence[Sequence[Job]], address: str, warn: Callable[[str], None]
) -> Iterator[Row]:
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
        if not (workers := count_workers()):
            say_waiting()
        tasks = _Tasks(client, split_groups(groups, workers))
        while tasks.has_missing_rows:
            _wait_until(tasks.has_news, count_workers, say_waiting)
            yield from tasks.take_rows()
    except Exception as error:
        if client.status == "running" and not isinstance(error, CancelledError | CommClosedError):
            raise
        raise SchedulerLostError(f"{address}: the scheduler was lost") from error


class _Tasks:
    """The tasks of a study on a cluster, one for each group of jobs."""

    # If a worker dies, Dask reruns its groups, and gives up on one that was on several dead workers. Its jobs are then
    # retried separately. Dask also counts jobs that were only queued there, so an error needs a last try alone.
    def __init__(self, client: Client, groups: Sequence[Sequence[Job]]) -> None:
        self._client = client
        self._missing = {job.key for group in groups for job in group}
        self._groups: dict[object, Sequence[Job]] = {}
        """The jobs of each unfinished task, by its key."""
        self._suspects: list[Job] = []
        self._is_alone = False
        self._ended = as_completed(loop=client.loop)
        self._sent: SimpleQueue[bytes] = SimpleQueue()
        client.subscribe_topic(_ROWS_TOPIC, self._receive)
        self._begin(groups)

    @property
    def has_missing_rows(self) -> bool:
        return bool(self._missing)

    def has_news(self) -> bool:
        return not self._sent.empty() or bool(self._ended.has_ready())

    def take_rows(self) -> Iterator[Row]:
        """Yield the rows that have arrived, each only once. Raises what a task has raised."""
        # A task also returns the rows that it has sent, because Dask does not promise to deliver an event.
        rows = []
        while not self._sent.empty():
            rows.append(msgspec.msgpack.decode(self._sent.get(), type=Row))
        for row in rows or self._rows_of(next(self._ended)):
            if row.key in self._missing:
                self._missing.remove(row.key)
                yield row
        if self._suspects and not self._groups:
            self._is_alone = True
            self._begin([[self._suspects.pop()]])

    def _rows_of(self, task: Future[list[Row]]) -> list[Row]:
        """Return the rows of a task that has ended, or arrange for its jobs to be tried again."""
        group = self._groups.pop(task.key)
        if not isinstance(task.exception(), KilledWorker):
            return task.result()
        if len(group) > 1:
            self._begin([[job] for job in group if job.key in self._missing])
        elif self._is_alone:
            return [error_row(group[0], PROCESS_DIED, outside=True)]
        else:
            self._suspects.append(group[0])
        return []

    def _begin(self, groups: Sequence[Sequence[Job]]) -> None:
        parcels = [[pack(job) for job in group] for group in groups]
        tasks = self._client.map(_run_task, parcels, pure=False, key="quorbit", recipient=self._client.id)
        self._groups.update(zip((task.key for task in tasks), groups, strict=True))
        self._ended.update(tasks)

    def _receive(self, event: tuple[float, tuple[str, bytes]]) -> None:
        _, (recipient, row) = event
        if recipient == self._client.id:
            self._sent.put(row)


def _run_task(parcels: Sequence[PortableJob], recipient: str) -> list[Row]:
    """Run jobs on a worker, and send each row to the client `recipient` as soon as its run ends."""
    worker = get_worker()
    try:
        return run_portable_jobs(
            parcels, lambda row: worker.log_event(_ROWS_TOPIC, (recipient, msgspec.msgpack.encode(row)))
        )
    finally:
        stop_idle_servers()  # the worker may live for days after the study


def _wait_until(
    is_ready: Callable[[], bool], count_workers: Callable[[], int], without_workers: Callable[[], None]
) -> None:
    """Wait until `is_ready`. Meanwhile call `without_workers` if the cluster lacks workers for `RESTART_S`."""
    check_at_s = seen_at_s = time.monotonic()
    while not is_ready():
        if time.monotonic() >= check_at_s:
            check_at_s += CHECK_WORKERS_S
            if count_workers():
                seen_at_s = time.monotonic()
            elif time.monotonic() - seen_at_s >= RESTART_S:
                without_workers()
        time.sleep(0.02)
