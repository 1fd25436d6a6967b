"""Packs a study's jobs for another machine, and runs them there.

Each job is sent with the files that its scenario refers to: element sets, delay tables and protocol modules.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

import msgspec

from quorbit.atomic_files import scratch_folder
from quorbit.launch.dask_client import check_same_code
from quorbit.launch.source_digest import source_digest
from quorbit.node.external.process import stop_programs
from quorbit.scenario import ScenarioError, load_scenario
from quorbit.scenario.files.bundle_files import Portable
from quorbit.study.runs.row import Job, Row, run_jobs
from quorbit.virtual.reruns.cross_check_plan import CrossCheckPlan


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
