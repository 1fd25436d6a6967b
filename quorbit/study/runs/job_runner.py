"""Runs a study's jobs. Local and cluster workers both use this module."""

import os
import time
from collections.abc import Callable, Iterable
from concurrent.futures.process import BrokenProcessPool
from contextlib import nullcontext, suppress
from copy import replace
from pathlib import Path
from typing import Final

from quorbit.launch import LaunchError
from quorbit.measure.result_structs import flat_numbers
from quorbit.network.clock import TimeStandsStillError
from quorbit.node.applications.registry import load_application
from quorbit.node.contract import ProtocolError
from quorbit.node.fresh_modules import SecondImportError
from quorbit.node.handler_timeout import patience_s
from quorbit.node.isolated_calls import flush_logs, isolated
from quorbit.node.protocol_source import loaded_source
from quorbit.node.run_isolation import is_isolating, isolating_runs
from quorbit.node.user_files.file_use import use_of
from quorbit.node.user_files.opened_files import list_opened
from quorbit.node.worker_process import call_in_new_process
from quorbit.scenario import Scenario, ScenarioError
from quorbit.scenario.checks.protocol import load_scenario_attacks, load_scenario_protocol
from quorbit.scenario.files.code_files import CodeFiles, named_code, own_sources
from quorbit.study.metrics.functions import MetricFunction
from quorbit.study.runs.failure_causes import is_outside
from quorbit.study.runs.row import (
    OUT_OF_MEMORY,
    PROCESS_DIED,
    Job,
    Row,
    append_rows,
    error_row,
    row_of,
    with_functions,
    with_warnings,
)
from quorbit.study.runs.run_costs import CostReporter
from quorbit.study.runs.run_key import user_code
from quorbit.virtual.simulation import simulate
from quorbit.virtual.unasked_runs import short_path
from quorbit.world.build import World, build_world, world_for
lazy from quorbit.study.runs.node_runs import run_on_nodes

_IMPORTED_ONCE: Final[set[frozenset[str]]] = set()
"""The code of the jobs that need a new process. Another attempt here would only write a part of a run's logs."""


def run_jobs(jobs: Iterable[Job], file: Path | None = None, on_row: Callable[[Row], None] | None = None) -> list[Row]:
    """Run jobs in order and return a summary row for each. Consecutive jobs with the same network build it only once.

    As soon as a run ends, its row is appended to `file` and passed to `on_row`. A run that Ctrl-C stops has no row.
    """
    runner, rows = _Runner(file), []
    for job in jobs:
        rows.append(runner.run(job))
        if file is not None:
            append_rows(file, rows[-1:])
        if on_row is not None:
            on_row(rows[-1])
    return rows


@isolating_runs()
def run_jobs_in_worker(
    jobs: Iterable[Job], file: Path | None = None, on_row: Callable[[Row], None] | None = None
) -> list[Row]:
    """Run jobs as `run_jobs` does, each with its own import of the user's modules."""
    return run_jobs(jobs, file, on_row)


@isolating_runs()
def run_first_job(job: Job, file: Path | None = None) -> Row:
    """Run a job with the first import of the user's modules, in a process that will make no other run."""
    try:
        return _Runner(file, uses_first_import=True).run(job)
    finally:
        flush_logs()


class _Runner:
    def __init__(self, file: Path | None, *, uses_first_import: bool = False) -> None:
        self._file, self._uses_first_import = file, uses_first_import
        self._world: World | None = None

    def run(self, job: Job) -> Row:
        """Return a job's row, from a new process if its modules allow only one import."""
        code = frozenset([*named_code(job.scenario), *(each.name for each in job.functions)])
        if not (code in _IMPORTED_ONCE and is_isolating()):
            with suppress(SecondImportError):
                return self._run_here(job)
        _IMPORTED_ONCE.add(code)
        try:
            return call_in_new_process(run_first_job, job, self._file)
        except BrokenProcessPool:
            return error_row(job, PROCESS_DIED, outside=True)

    def _run_here(self, job: Job) -> Row:
        began_ns = None
        try:
            _load_code(job)
            if (module := _edited_module(job)) is not None:
                why = f"{module} was edited after it was loaded; reload it, or start again"
                return error_row(job, why, outside=True)
            began_ns = time.time_ns()
            row = self._simulate(job)
        except (ScenarioError, ProtocolError, TimeStandsStillError, LaunchError, MemoryError, OSError) as error:
            why = " ".join(str(error).split()) or type(error).__name__
            row = error_row(job, why, outside=is_outside(error, job.scenario))
        row = replace(row, series=job.series)
        if began_ns is None or (code := _code_of(job)).is_empty:
            return row
        opened, written = list_opened(own_sources(job.scenario)), code.find_written(began_ns)
        row = replace(row, opened=opened, written=written, shares_modules=not is_isolating())
        return with_warnings(row, _overwrite_warnings(code))

    def _simulate(self, job: Job) -> Row:
        self._world = _world(job.scenario, self._world)
        progress = None if self._file is None else CostReporter(self._file, job.variant)
        with nullcontext() if self._uses_first_import else isolated():
            return _run(job, self._world, progress)


def _load_code(job: Job) -> None:
    """Load the user's code, so that its source is recorded for this run and all later ones. Raises ScenarioError."""
    load_scenario_protocol(job.scenario)
    load_scenario_attacks(job.scenario)
    if (table := job.scenario.application) is not None:
        with suppress(LookupError):  # the run reports it
            load_application(table.name, table.folder)
    for function in job.functions:
        if function.held is None:
            with suppress(ValueError):  # calling it reports it
                MetricFunction.load(function.name, function.folder)


def _code_of(job: Job) -> CodeFiles:
    sources = (loaded_source(function.name.partition(":")[0]) for function in job.functions)
    return CodeFiles.of(job.scenario, more=list(filter(None, sources)))


def _overwrite_warnings(code: CodeFiles) -> list[str]:
    """Return a warning if importing the modules for each run discards the content of files; otherwise none."""
    overwritten = sorted(filter(os.path.isfile, use_of(code.modules).discarded_on_import))
    if not overwritten or not is_isolating():
        return []
    found = f"each run imports your modules anew, and so overwrites {', '.join(map(short_path, overwritten))}"
    return [f'{found}; to keep a log of all runs, only append, with mode "a"']


def _world(scenario: Scenario, before: World | None) -> World:
    if before is not None:
        try:
            return world_for(scenario, before)
        except ValueError:  # a different network, which may still reuse the constellation
            pass
    return build_world(scenario, before=before)


def _edited_module(job: Job) -> str | None:
    """Return the name of a module that this process has loaded with another text than the job's key stands for."""
    loaded = user_code(job.scenario) if job.code else {}
    return next((module for module, digest in job.code.items() if loaded.get(module, digest) != digest), None)


def _run(job: Job, world: World, progress: CostReporter | None) -> Row:
    probed: dict[str, float] = {}
    if job.on_nodes:
        result = run_on_nodes(world, progress)
    elif job.probe is None:
        result = simulate(job.scenario, sky=world, progress=progress, patience_s=patience_s(os.environ))
    else:
        result, value = job.probe.run(job.scenario, world)
        probed = dict(flat_numbers({job.probe.statistic: value}))
    if result.engine.out_of_memory:
        return error_row(job, OUT_OF_MEMORY, outside=True)
    row = row_of(result, job.key, job.variant, job.repetition)
    return with_functions(replace(row, numbers={**row.numbers, **probed}), result, job.functions)
