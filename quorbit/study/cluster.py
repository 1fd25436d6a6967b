"""Clusters: the same runs on the workers of a Dask scheduler, which need Quorbit installed and nothing else.

What a scenario names travels with it: element sets, tables of delays, and the modules of the user's own protocol.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec
from distributed import Client, Future, KilledWorker, as_completed

from quorbit.atomic_files import scratch_folder
from quorbit.scenario import Scenario, load_scenario
from quorbit.scenario.portable import Portable
from quorbit.study.row import GONE, Job, Row, append_rows, failed, rows_of

ANSWER_S: Final = 10
"""Seconds that a scheduler has to answer."""


class Parcel(msgspec.Struct, frozen=True):
    """A run as text and bytes, for a machine that has none of its files."""

    key: str
    variant: str
    repetition: int
    scenario: str
    files: Mapping[str, bytes]


def check_scheduler(address: str) -> None:
    """Raise ValueError with a sentence if nobody answers at an address, before anybody waits for more."""
    try:
        Client(address, timeout=ANSWER_S).close()
    except (OSError, ValueError) as error:
        raise ValueError(f"{address}: no Dask scheduler answers there") from error


def on_cluster(groups: Sequence[Sequence[Job]], file: Path, address: str) -> Iterator[None]:
    """Make groups of runs on the workers of the scheduler at an address, such as tcp://host:8786 or tls://host:8786,
    and write their rows into a file.

    A worker that goes away costs time only: its groups are made again elsewhere. Where several went away with one
    group, its runs are made alone, and one that still ends its workers is a row with that error.
    """
    with Client(address) as client:
        groups_of: dict[object, Sequence[Job]] = {}

        def begin(some: Sequence[Sequence[Job]]) -> list[Future[list[Row]]]:
            parcels = [[pack(job) for job in group] for group in some]
            futures: list[Future[list[Row]]] = client.map(rows_there, parcels, pure=False, key="quorbit")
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
                append_rows(file, [failed(group[0], GONE, outside=True)])
            yield


def pack(job: Job) -> Parcel:
    """Put a run and all its files into a parcel."""
    return Parcel(job.key, job.variant, job.repetition, *Portable.of(job.scenario))


def rows_there(parcels: Sequence[Parcel]) -> list[Row]:
    """Unpack runs and make them: the function that runs on the cluster's workers."""
    with scratch_folder() as folder:
        try:
            jobs = [Job(one.key, one.variant, one.repetition, _unpack(one, folder)) for one in parcels]
            return rows_of(jobs)
        finally:
            # The worker lives on, and the next study's protocol may have the same name.
            for module, loaded in list(sys.modules.items()):
                if folder in Path(getattr(loaded, "__file__", None) or "").parents:
                    del sys.modules[module]


def _unpack(parcel: Parcel, folder: Path) -> Scenario:
    return load_scenario(Portable(parcel.scenario, parcel.files).write(folder / parcel.key))
