"""Runs a study's jobs on the workers of a Dask cluster, which only need Quorbit installed.

Each job is sent with the files that its scenario refers to: element sets, delay tables and protocol modules.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import msgspec
from distributed import Client, Future, KilledWorker, as_completed

from quorbit.atomic_files import scratch_folder
from quorbit.node.external.process import stop_programs
from quorbit.scenario import ScenarioError, load_scenario
from quorbit.scenario.files.bundle_files import Portable
from quorbit.study.row import PROCESS_DIED, Job, Row, append_rows, error_row, run_jobs


class PortableJob(msgspec.Struct, frozen=True):
    """A job with its scenario as TOML and the contents of its files, for a worker on another machine."""

    key: str
    variant: str
    repetition: int
    scenario: str
    files: Mapping[str, bytes]


def on_cluster(groups: Sequence[Sequence[Job]], file: Path, address: str) -> Iterator[None]:
    """Run groups of jobs on a Dask cluster, append each job's result to `file`, and yield after each group.

    `address` is the scheduler's address, such as tcp://host:8786. A job that repeatedly crashes its worker is recorded
    as an error.
    """
    # If a worker dies, Dask reruns its groups. If a group kills several workers, its jobs are retried one by one.
    with Client(address) as client:
        groups_of: dict[object, Sequence[Job]] = {}

        def begin(some: Sequence[Sequence[Job]]) -> list[Future[list[Row]]]:
            parcels = [[pack(job) for job in group] for group in some]
            futures: list[Future[list[Row]]] = client.map(run_portable_jobs, parcels, pure=False, key="quorbit")
            groups_of.update(zip((future.key for future in futures), some, strict=True))
            return futures

        waiting = as_completed(begin(groups))
        for future in waiting:
            group = groups_of.pop(future.key)
            if not isinstance(future.exception(), KilledWorker):
                append_rows(file, future.result())
            elif len(group) > 1:
                waiting.update(begin([[job] for job in group]))
            else:
                append_rows(file, [error_row(group[0], PROCESS_DIED, outside=True)])
            yield


def pack(job: Job) -> PortableJob:
    """Bundle a job with the files that its scenario refers to."""
    return PortableJob(job.key, job.variant, job.repetition, *Portable.of(job.scenario))


def run_portable_jobs(parcels: Sequence[PortableJob]) -> list[Row]:
    """Unpack jobs and their bundled files on a cluster worker, run the jobs, and return a result row for each."""
    with scratch_folder() as folder:
        try:
            jobs, refused = [], []
            for one in parcels:
                try:
                    scenario = load_scenario(Portable(one.scenario, one.files).write(folder / one.key))
                    jobs.append(Job(one.key, one.variant, one.repetition, scenario))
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
