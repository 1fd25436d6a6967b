"""Runs a study's jobs. Local and cluster workers both use this module."""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path

import msgspec

from quorbit.measure.result_structs import flat_numbers
from quorbit.network.clock import TimeStandsStillError
from quorbit.node.applications.registry import load_application
from quorbit.node.contract import ProtocolError
from quorbit.node.fresh_modules import sharing_warnings
from quorbit.node.handler_timeout import patience_s
from quorbit.node.isolated_calls import Purpose, isolated, overwrite_warnings
from quorbit.node.run_isolation import is_isolating, isolating_runs
from quorbit.scenario import Scenario, ScenarioError
from quorbit.scenario.checks.protocol import load_scenario_attacks, load_scenario_protocol
from quorbit.study.metrics.functions import MetricFunction
from quorbit.study.runs.failure_causes import is_outside, runs_only_our_code
from quorbit.study.runs.row import OUT_OF_MEMORY, Job, Row, append_rows, error_row, row_of, with_functions
from quorbit.study.runs.run_costs import CostReporter
from quorbit.study.runs.run_key import user_code
from quorbit.virtual.reruns.cross_check import run_cross_check
from quorbit.virtual.reruns.cross_check_plan import CrossCheckPlan
from quorbit.virtual.simulation import simulate
from quorbit.world.build import World, build_world, world_for


def run_jobs(jobs: Iterable[Job], file: Path | None = None) -> list[Row]:
    """Run jobs in order and return a summary row for each. Consecutive jobs with the same network build it only once.

    If `file` is given, each row is appended to the file as soon as its run ends. A run that Ctrl-C stops has no row.
    """
    world: World | None = None
    rows = []
    for job in jobs:
        try:
            _load_code(job)
            if (module := _edited_module(job)) is not None:
                why = f"{module} was edited after it was loaded; reload it, or start again"
                row = error_row(job, why, outside=True)
            elif job.cross_check is None:
                world = _world(job.scenario, world)
                row = _run(job, world, None if file is None else CostReporter(file, job.variant))
            else:
                row = _cross_check(job, job.cross_check)
        except (ScenarioError, ProtocolError, TimeStandsStillError, MemoryError, OSError) as error:
            why = " ".join(str(error).split()) or type(error).__name__
            row = error_row(job, why, outside=is_outside(error, job.scenario))
        if is_isolating() and (job.functions or not runs_only_our_code(job.scenario)):
            row = _with_warnings(row, sharing_warnings())
        rows.append(row)
        if file is not None:
            append_rows(file, [row])
    return rows


@isolating_runs()
def run_jobs_in_worker(jobs: Iterable[Job], file: Path | None = None) -> list[Row]:
    """Run jobs as `run_jobs` does, each with its own import of the user's modules."""
    return run_jobs(jobs, file)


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


def _cross_check(job: Job, plan: CrossCheckPlan) -> Row:
    errors: list[Exception] = []
    check = run_cross_check(job.scenario, plan, errors.append)
    outside = any(is_outside(error, job.scenario) for error in errors)
    return Row(key=job.key, variant=job.variant, repetition=job.repetition, ok=True, outside=outside, cross_check=check)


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


@isolated(Purpose.RUN)
def _run(job: Job, world: World, progress: CostReporter | None) -> Row:
    if job.probe is None:
        result, probed = simulate(job.scenario, sky=world, progress=progress, patience_s=patience_s(os.environ)), {}
    else:
        result, value = job.probe.run(job.scenario, world)
        probed = dict(flat_numbers({job.probe.statistic: value}))
    if result.engine.out_of_memory:
        return error_row(job, OUT_OF_MEMORY, outside=True)
    row = row_of(result, job.key, job.variant, job.repetition)
    row = with_functions(msgspec.structs.replace(row, numbers={**row.numbers, **probed}), result, job.functions)
    return _with_warnings(row, overwrite_warnings())


def _with_warnings(row: Row, warnings: Sequence[str]) -> Row:
    return msgspec.structs.replace(row, warnings=[*row.warnings, *warnings]) if warnings else row
