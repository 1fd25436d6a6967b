"""Records what each run of a study was, so that any of them can be repeated without drawing it again.

A whole scenario for each run could take gigabytes. So a run keeps only the keys in which it differs from its variant's
scenario in `first-runs/`, whatever has changed them: a draw, a move to orbit, or the search for a load.
"""

import tomllib
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

import tomli_w
lazy import pyarrow as pa
lazy from pyarrow import ArrowException, Table

from quorbit.network.tables.json_and_toml import parse_toml
from quorbit.result.parquet_files import read_parquet, write_parquet
from quorbit.scenario.merge.changes import Change, apply_change, find_changes
from quorbit.study.runs.first_runs import FIRST_RUNS, find_first_run, kept_keys
lazy from quorbit.study.runs.row import Job, Row

DRAWS_FILE: Final = Path(FIRST_RUNS, "draws.parquet")
"""It has a row for each run: its variant and key, the key of the variant's stored scenario, and the changes as TOML."""


class StoredTables(NamedTuple):
    """A run's scenario as parsed TOML, and the folder from which its relative paths start."""

    tables: dict[str, Any]
    folder: Path


def write_draws(folder: Path, runs: Table, jobs: Sequence[Job]) -> None:
    """Record the `runs` in a study's `folder`, after `write_first_runs`. `jobs` has their scenarios. Raises OSError."""
    if not jobs or not len(runs):
        return
    scenarios = {job.key: job.scenario for job in jobs}
    keys_by_variant: dict[str, list[str]] = {}
    for variant, key in zip(runs["variant"].to_pylist(), runs["key"].to_pylist(), strict=True):
        keys_by_variant.setdefault(variant, []).append(key)
    draws = []
    for variant, first_key in kept_keys(runs).items():
        first = scenarios[first_key]._tables()
        for key in keys_by_variant[variant]:
            changes = list(find_changes(first, scenarios[key]._tables()))
            text = tomli_w.dumps({"changes": changes})
            draws.append({"variant": variant, "key": key, "first_key": first_key, "changes": text})
    write_parquet(folder / DRAWS_FILE, pa.Table.from_pylist(draws))


def read_run_tables(folder: Path, row: Row) -> StoredTables | None:
    """Return the scenario of a run of the study in `folder`, or None if the study has no record of it.

    An older study may have only the first run of each variant. Raises ValueError if the record is damaged.
    """
    try:
        first_key, changes = _read_draw(folder, row)
        file = find_first_run(folder, row.variant, first_key)
        if file is None:
            return None
        tables = parse_toml(file.read_text(encoding="utf-8"))
        for change in changes:
            apply_change(tables, change)
    except (OSError, ArrowException, ValueError, LookupError, TypeError, AttributeError) as error:
        raise ValueError(f"{folder / FIRST_RUNS}: is damaged") from error
    return StoredTables(tables, file.parent)


def _read_draw(folder: Path, row: Row) -> tuple[str, list[Change]]:
    """Return the key of the scenario from which a run differs, and how. Without a record, that is the run's own key."""
    if (folder / DRAWS_FILE).is_file():
        for draw in read_parquet(folder / DRAWS_FILE).to_pylist():
            if (draw["variant"], draw["key"]) == (row.variant, row.key):
                return draw["first_key"], tomllib.loads(draw["changes"])["changes"]
    return row.key, []
