"""Runs a study's jobs on the workers of a Dask cluster, which only need Quorbit installed.

Each job is sent with the files that its scenario refers to: element sets, delay tables and protocol modules.
"""

from __future__ import annotations

import os
import sys
import time
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import CancelledError
from functools import cache
from pathlib import Path
from typing import Final

import msgspec
from distributed import Client, Future, KilledWorker, as_completed
from distributed.comm.core import CommClosedError

from quorbit.atomic_files import scratch_folder
from quorbit.launch.dask_client import check_same_code, connect, no_workers
from quorbit.launch.source_digest import source_digest
from quorbit.node.external.process import stop_programs
from quorbit.scenario import ScenarioError, load_scenario
from quorbit.scenario.files.bundle_files import Portable
from quorbit.study.runs.row import PROCESS_DIED, Job, Row, append_rows, error_row, run_jobs
from quorbit.virtual.reruns.cross_check_plan import CrossCheckPlan

CHECK_WORKERS_S: Final = 5.0
"""Seconds between two checks that the cluster still has workers."""
RESTART_S: Final = 30.0
"""Seconds that a cluster may lack workers during a study without a warning, because crashed workers are restarted."""


class PortableJob(msgspec.Struct, frozen=True):
    """A job with its scenario as TOML and the contents of its files, for a worker on another machine."""

    key: str
    variant: str
    repetition: int
    scenario: str
    files: Mapping[str, bytes]
    source: Mapping[str, str]
    """The `source_digest` of the machine that made `key`."""
    cross_check: CrossCheckPlan | None = None


def on_cluster(
    groups: Sequence[Sequence[Job]], file: Path, address: str, warn: Callable[[str], None] = warnings.warn
) -> Iterator[None]:
    """Run groups of jobs on a Dask cluster, append each job's result to `file`, and yield after each group.

    `address` is the scheduler's address, such as tcp://host:8786. A job that repeatedly crashes its worker is recorded
    as an error. Raises ValueError if the cluster cannot be used, or is lost.

    A cluster without workers is waited for, because it may start them on demand. `warn` is told so once.
    """
    if groups:
        with connect(address) as client:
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

    try:
        if not client.nthreads():
            say_waiting()
        begin(groups)
        while groups_of or suspects:
            if not groups_of:
                alone = True
                begin([[suspects.pop()]])
            future = _next_done(client, waiting, say_waiting)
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


def _next_done(client: Client, waiting: as_completed, without_workers: Callable[[], None]) -> Future[list[Row]]:
    """Wait for the next group to end. Meanwhile call `without_workers` if the cluster lacks workers for `RESTART_S`."""
    check_at_s = seen_at_s = time.monotonic()
    while not waiting.has_ready():
        if time.monotonic() >= check_at_s:
            check_at_s += CHECK_WORKERS_S
            if client.nthreads():
                seen_at_s = time.monotonic()
            elif time.monotonic() - seen_at_s >= RESTART_S:
                without_workers()
        time.sleep(0.02)
    future: Future[list[Row]] = next(waiting)
    return future


def pack(job: Job) -> PortableJob:
    """Bundle a job with the files that its scenario refers to."""
    return PortableJob(
        job.key, job.variant, job.repetition, *Portable.of(job.scenario), source_digest(), job.cross_check
    )


def run_portable_jobs(parcels: Sequence[PortableJob]) -> list[Row]:
    """Unpack jobs and their bundled files on a cluster worker, run the jobs, and return a result row for each."""
    check_same_code("a worker that joined later", source_digest(), parcels[0].source)
    with scratch_folder() as folder:
        try:
            jobs, refused = [], []
            for one in parcels:
                try:
                    scenario = load_scenario(Portable(one.scenario, one.files).write(folder / one.key))
                    jobs.append(Job(one.key, one.variant, one.repetition, scenario, cross_check=one.cross_check))
                except ScenarioError as error:  # this machine lacks something, such as the program's interpreter
                    why = " ".join(f"on a worker: {error}".replace(f"{folder / one.key}{os.sep}", "").split())
                    refused.append(
                        Row(
                            key=one.key,
                            variant=one.variant,
                            repetition=one.repetition,
                            ok=False,
                            error=why,
                            outside=True,
                        )
                    )
            return [*run_jobs(jobs), *refused]
        finally:
            stop_programs()
            # Unload the protocol's modules: the worker is reused, and the next protocol may have the same name.
            for module, loaded in list(sys.modules.items()):
                if folder in Path(getattr(loaded, "__file__", None) or "").parents:
                    del sys.modules[module]
