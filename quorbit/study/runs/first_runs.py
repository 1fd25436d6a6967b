"""Keeps the scenario of each variant's first run in a study's folder, so that this run can be repeated.

A scenario is stored as it ran, after the draw and with its files and code. So nothing has to be planned again.
"""

import os
import re
from collections.abc import Callable, Sequence
from copy import replace
from hashlib import blake2b
from pathlib import Path
from typing import Final

lazy from pyarrow import Table

from quorbit.node.handler_timeout import patience_s
from quorbit.node.isolated_calls import call_isolated_if_possible
from quorbit.report.replay import check_other_code_loaded, loaded_protocol
from quorbit.result.model import Result
from quorbit.scenario import Scenario
from quorbit.scenario.files.bundle_files import SCENARIO_FILE, Portable
from quorbit.scenario.files.copied_data import list_copied_data
from quorbit.virtual.event_loop import Progress
from quorbit.virtual.simulation import simulate
from quorbit.world.resource_estimate import check_needs
lazy from quorbit.study.runs.row import Job, Row

FIRST_RUNS: Final = "first-runs"
"""The folder of the scenarios. Those with the same data files and code share a subfolder."""
_LONGEST_NAME: Final = 40


def first_runs_in(runs: Table) -> Table:
    """Return the first row of each variant that has a result, from a study's table of runs."""
    firsts: dict[str, int] = {}
    for index, (variant, digest) in enumerate(
        zip(runs["variant"].to_pylist(), runs["digest"].to_pylist(), strict=True)
    ):
        if digest:
            firsts.setdefault(variant, index)
    return runs.take(list(firsts.values())) if firsts else runs.slice(0, 0)


def kept_keys(runs: Table) -> dict[str, str]:
    """Return the key of the run whose scenario is kept, by variant: its first with a result, or else its very first."""
    keys: dict[str, str] = {}
    for table in (first_runs_in(runs), runs):
        for variant, key in zip(table["variant"].to_pylist(), table["key"].to_pylist(), strict=True):
            keys.setdefault(variant, key)
    return keys


def write_first_runs(folder: Path, runs: Table, jobs: Sequence[Job]) -> set[str]:
    """Write the scenario of each variant's first run into a study's `folder`. Raises OSError.

    Returns the names of the data files that were stored with the user's modules.
    """
    data: set[str] = set()
    firsts = set(kept_keys(runs).values()) if jobs else set()
    for job in {(job.variant, job.key): job for job in jobs if job.key in firsts}.values():
        portable = Portable.of(job.scenario)
        data |= list_copied_data(job.scenario, portable)
        place = folder / FIRST_RUNS / _hash_files(portable)
        file = place / _file_name(job.variant, job.key)
        if place.is_dir():
            file.write_text(portable.text, encoding="utf-8")
        else:
            portable.write(place)
            (place / SCENARIO_FILE).replace(file)
    return data


def _hash_files(portable: Portable) -> str:
    digest = blake2b(digest_size=6)
    for name, content in sorted(portable.files.items()):
        digest.update(blake2b(name.encode()).digest() + blake2b(content).digest())
    return digest.hexdigest()


def _file_name(variant: str, key: str) -> str:
    words = "_".join(re.findall(r"[a-z0-9]+", variant.lower()))[:_LONGEST_NAME]
    return f"{words or 'variant'}-{blake2b(key.encode(), digest_size=6).hexdigest()}.toml"


def find_first_run(folder: Path, variant: str, key: str) -> Path | None:
    """Return the scenario file of a variant's run with that key, or None if the study in `folder` does not have it."""
    return next((folder / FIRST_RUNS).glob(f"*/{_file_name(variant, key)}"), None)


def check_repeatable(scenario: Scenario) -> None:
    """Raise ScenarioError if repeating a stored scenario would run code that is not loaded, or exceed a limit."""
    loaded_protocol(scenario)
    check_other_code_loaded(scenario)
    check_needs(scenario)


def repeat_run(scenario: Scenario, row: Row, progress: Callable[[Progress], None] | None = None) -> Result:
    """Repeat the run of `row`, once `check_repeatable` has passed. Raises KeyboardInterrupt if Ctrl-C stops it."""
    result = call_isolated_if_possible(lambda: simulate(scenario, progress=progress, patience_s=patience_s(os.environ)))
    # Some caveats depend on which keys the user wrote, and a stored scenario has them all.
    return replace(result, caveats=row.caveats) if result.digest == row.digest else result
