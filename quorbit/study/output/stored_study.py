"""Reads and writes a study's folder: `study.json` (findings), `runs.parquet` (runs) and `report.html`.

The files are replaced together. The first two carry the same digest, which reveals a mix of two studies' files.
"""

import json
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import msgspec
from pyarrow import ArrowException, Table

from quorbit.migrations.run_tables import upgrade_runs
from quorbit.migrations.studies import STUDY
from quorbit.result.output_folder import check_folder, storing
from quorbit.result.parquet_files import read_parquet, read_parquet_metadata, write_parquet
from quorbit.scenario.files.copied_data import tell_stored_data
from quorbit.stored_format import NewerFormatError, installed_version
from quorbit.study.findings import Findings
from quorbit.study.runs.first_runs import FIRST_RUNS, write_first_runs
from quorbit.study.runs.row import Job, Row
from quorbit.study.runs.run_draws import write_draws
from quorbit.study.runs.run_key import digest_of
from quorbit.study.runs.run_table import rows_in_table

STUDY_FILE: Final = "study.json"
"""Name of the file with a study's findings."""
TABLE_FILE: Final = "runs.parquet"
PAGE_FILE: Final = "report.html"


def read_stored_study(folder: Path) -> Findings | None:
    """Read the findings of the study in a folder, from any release. Returns None if there is no `study.json`.

    Raises `NewerFormatError`, or ValueError if the file is corrupt.
    """
    file = folder / STUDY_FILE
    if not file.is_file():
        return None
    try:
        study = STUDY.current({**json.loads(file.read_text(encoding="utf-8"))}, file)
        return msgspec.convert(study, Findings)
    except NewerFormatError:
        raise
    except (ValueError, TypeError, LookupError, AttributeError, msgspec.ValidationError) as error:
        raise ValueError(f"{file}: is damaged; quorbit sweep rewrites it") from error


def check_study_folder(folder: Path) -> None:
    """Raise OSError if a study in `folder` would displace a user's file, and `NewerFormatError` for a later release's.

    A damaged study raises no error.
    """
    check_folder(folder, (STUDY_FILE, TABLE_FILE, PAGE_FILE, FIRST_RUNS))
    try:
        read_stored_study(folder)
    except NewerFormatError:
        raise
    except ValueError:
        return


def has_mismatched_runs(folder: Path, study: Findings) -> bool:
    """Return True if the folder's `runs.parquet` is corrupt or belongs to a different study than `study`.

    A study without a digest to compare always gives False.
    """
    if not study.runs or not (folder / TABLE_FILE).is_file():
        return False
    try:
        about = read_parquet_metadata(folder / TABLE_FILE)
    except OSError, ArrowException:
        return True
    return bool(about.get(b"runs") != study.runs.encode())


def read_run_table(folder: Path) -> Table:
    """Read the table of runs of the study in a folder, from any release."""
    return upgrade_runs(read_parquet(folder / TABLE_FILE))


def read_rows(folder: Path, study: Findings) -> list[Row]:
    """Return the runs of the `study` in `folder`, or none if their table is missing, damaged or another study's."""
    if has_mismatched_runs(folder, study):
        return []
    try:
        return rows_in_table(read_run_table(folder), study.design)
    except OSError, ArrowException, KeyError, TypeError, msgspec.ValidationError:
        return []


def write_study(
    folder: Path, study: Findings, runs: Table, scenarios: Mapping[str, str], jobs: Sequence[Job] = ()
) -> None:
    """Save a study's findings and its table of runs in `folder`. Raises OSError if writing fails.

    `scenarios` holds extra files to write, as {file name: TOML text}. Of the `jobs`, enough is kept to repeat each
    run.
    """
    digest = digest_of(runs.select(["key", "digest", "error"]).to_pydict())
    about = {"schema": STUDY.name, "quorbit": installed_version(), "runs": digest}
    written = {**about, **study.to_dict(), **about}
    facts = {key: value for key, value in written.items() if key != "command"}
    with storing(folder, facts, [PAGE_FILE], partial(_is_continued, folder, study, runs)) as unfinished:
        (unfinished / STUDY_FILE).write_text(json.dumps(written, ensure_ascii=False), encoding="utf-8")
        write_parquet(unfinished / TABLE_FILE, runs.replace_schema_metadata(about))
        for name, scenario in scenarios.items():
            (unfinished / name).write_text(scenario, encoding="utf-8")
        data = write_first_runs(unfinished, runs, jobs)
        write_draws(unfinished, runs, jobs)
    tell_stored_data(data)


def _is_continued(folder: Path, study: Findings, runs: Table) -> bool:
    """Return True if `study` only adds runs to the one in `folder`, as after Ctrl-C, and that has no page to keep."""
    if (folder / PAGE_FILE).exists():
        return False
    try:
        earlier = json.loads((folder / STUDY_FILE).read_bytes())
        is_same_question = (earlier["quorbit"], earlier["asked"]) == (installed_version(), study.asked)
        return is_same_question and _identify_runs(read_parquet(folder / TABLE_FILE)) <= _identify_runs(runs)
    except OSError, ValueError, LookupError, TypeError:
        return False


def _identify_runs(runs: Table) -> set[tuple[str, str]]:
    return set(zip(runs["key"].to_pylist(), runs["digest"].to_pylist(), strict=True))
