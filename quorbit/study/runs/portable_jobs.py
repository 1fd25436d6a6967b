"""Packs a study's jobs for another machine, and runs them there so that they give the rows of this one.

Each job is sent with the files that its scenario refers to: element sets, delay tables and protocol modules.
"""

from __future__ import annotations

import os
import re
import threading
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import reduce
from multiprocessing.util import Finalize
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from quorbit.atomic_files import scratch_folder
from quorbit.launch.dask_client import check_same_code
from quorbit.launch.source_digest import source_digest
from quorbit.node.contract import error_text
from quorbit.node.external.process import stop_programs
from quorbit.node.fresh_modules import imported_once
from quorbit.node.protocol_source import UnloadedModules, unload_modules
from quorbit.scenario import ScenarioError, load_scenario
from quorbit.scenario.files.bundle_files import PROTOCOL_FOLDER, Portable
from quorbit.study.runs.job_runner import run_jobs_in_worker
from quorbit.study.runs.row import Job, Row
from quorbit.virtual.reruns.cross_check_plan import CrossCheckPlan

_ONE_AT_A_TIME: Final = threading.Lock()
"""A run needs its process for itself: the modules, `sys.path` and the replica programs are common to all threads of a
worker, whichever study they serve."""
_PROVENANCE: Final = ("_sources", "_excused", "_without_nodes")
"""The attributes of a scenario that say which keys the user wrote, and where. Its warnings and errors depend on them,
and its TOML text does not have them."""


class PortableJob(msgspec.Struct, frozen=True):
    """A job with its scenario as TOML and the contents of its files, for a worker on another machine."""

    key: str
    variant: str
    repetition: int
    scenario: str
    files: Mapping[str, bytes]
    provenance: Mapping[str, object]
    source: Mapping[str, str]
    """The `source_digest` of the machine that made `key`."""
    cross_check: CrossCheckPlan | None = None


class _FirstImport(NamedTuple):
    """Modules of which one cannot be imported again, so that a worker keeps them all for later jobs with their code."""

    code: UnloadedModules
    once: Collection[str]
    """The names of those that cannot."""
    folders: Sequence[Path]
    """Where their files are. These stay until the worker ends, because a function may import further modules."""

    def serves(self, parcels: Sequence[PortableJob]) -> bool:
        """Return True if the jobs need a module that cannot be imported again, and have no other text for any."""
        sent = {
            name: parcel.files[path] == content
            for source in self.code.sources.values()
            for name, (file, content) in source.files.items()
            for parcel in parcels
            if (path := f"{PROTOCOL_FOLDER}/{file.relative_to(source.root).as_posix()}") in parcel.files
        }
        return all(sent.values()) and any(name in sent for name in self.once)


_FIRST_IMPORTS: Final[list[_FirstImport]] = []


def pack(job: Job) -> PortableJob:
    """Bundle a job with the files that its scenario refers to."""
    text, files = Portable.of(job.scenario)
    provenance = {name: getattr(job.scenario, name) for name in _PROVENANCE}
    return PortableJob(job.key, job.variant, job.repetition, text, files, provenance, source_digest(), job.cross_check)


def run_portable_jobs(parcels: Sequence[PortableJob]) -> list[Row]:
    """Unpack jobs and their bundled files on a cluster worker, run the jobs, and return a result row for each."""
    check_same_code("a worker that joined later", source_digest(), parcels[0].source)
    try:
        with _ONE_AT_A_TIME, _workplace(parcels) as folders:
            return [reduce(_without_folder, folders, row) for row in _run_in(folders[0], parcels)]
    except (OSError, MemoryError) as error:  # such as a full disk
        return [_refused(parcel, error_text(error)) for parcel in parcels]


@contextmanager
def _workplace(parcels: Sequence[PortableJob]) -> Iterator[list[Path]]:
    """Yield a temporary folder for the jobs' files, followed by those of the modules that were kept for these jobs."""
    with ExitStack() as cleanup:
        folders = [cleanup.enter_context(scratch_folder())]
        if (kept := next((each for each in _FIRST_IMPORTS if each.serves(parcels)), None)) is not None:
            _FIRST_IMPORTS.remove(kept)
            kept.code.restore()
            folders += kept.folders
        try:
            yield folders
        finally:
            once = imported_once()
            code = unload_modules(*folders)  # the worker is reused, and the next protocol may have the same name
            if once:
                if is_new := any(each.root.is_relative_to(folders[0]) for each in code.sources.values()):
                    Finalize(None, cleanup.pop_all().close, exitpriority=0)  # forked workers skip `atexit`
                _FIRST_IMPORTS.append(_FirstImport(code, once, folders if is_new else folders[1:]))


def _run_in(folder: Path, parcels: Sequence[PortableJob]) -> list[Row]:
    jobs, refused = [], []
    try:
        for parcel in parcels:
            try:
                jobs.append(_unpack(parcel, folder / parcel.key))
            except ScenarioError as error:  # this machine lacks something, such as the program's interpreter
                refused.append(_refused(parcel, " ".join(str(error).split())))
        return [*run_jobs_in_worker(jobs), *refused]
    finally:
        stop_programs()


def _unpack(parcel: PortableJob, folder: Path) -> Job:
    scenario = load_scenario(Portable(parcel.scenario, parcel.files).write(folder))
    for name, value in parcel.provenance.items():
        setattr(scenario, name, value)
    return Job(parcel.key, parcel.variant, parcel.repetition, scenario, cross_check=parcel.cross_check)


def _refused(parcel: PortableJob, why: str) -> Row:
    """Return the row of a job that this worker could not begin."""
    error = f"on a worker: {why}"
    return Row(
        key=parcel.key, variant=parcel.variant, repetition=parcel.repetition, ok=False, error=error, outside=True
    )


def _without_folder(row: Row, folder: Path) -> Row:
    """Remove the temporary folder from the names of files in a row's texts. It is gone when the user reads them."""
    separator = re.escape(os.sep)
    prefix = re.compile(rf"[^\s(']*{re.escape(folder.name)}{separator}\w+{separator}({PROTOCOL_FOLDER}{separator})?")
    warnings = [prefix.sub("", warning) for warning in row.warnings]
    return msgspec.structs.replace(row, error=prefix.sub("", row.error), warnings=warnings)
