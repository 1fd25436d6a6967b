"""Reads and writes a study's folder: `study.json` (findings), `runs.parquet` (runs) and `report.html`.

The files are replaced together. The first two carry the same digest, which reveals a mix of two studies' files.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import msgspec

from quorbit.atomic_files import atomic_folder
from quorbit.migrations.studies import STUDY
from quorbit.result.parquet_files import read_parquet, read_parquet_metadata, write_parquet
from quorbit.stored_format import NewerFormatError, installed_version
from quorbit.study.findings import Findings
from quorbit.study.runs.first_runs import FIRST_RUNS, write_first_runs
from quorbit.study.runs.run_draws import write_draws
from quorbit.study.runs.run_key import digest_of
from quorbit.study.runs.run_table import rows_in_table

if TYPE_CHECKING:
    from pyarrow import Table

    from quorbit.study.runs.row import Job, Row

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


def check_replaceable(folder: Path) -> None:
    """Raise `NewerFormatError` if a later release wrote the study in `folder`, to prevent overwriting it.

    A corrupt study raises no error and may be overwritten.
    """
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
    from pyarrow import ArrowException

    if not study.runs or not (folder / TABLE_FILE).is_file():
        return False
    try:
        about = read_parquet_metadata(folder / TABLE_FILE)
    except (OSError, ArrowException):
        return True
    return bool(about.get(b"runs") != study.runs.encode())


def read_rows(folder: Path, study: Findings) -> list[Row]:
    """Return the runs of the `study` in `folder`, or none if their table is missing, damaged or another study's."""
    from pyarrow import ArrowException

    if has_mismatched_runs(folder, study):
        return []
    try:
        return rows_in_table(read_parquet(folder / TABLE_FILE), study.design)
    except (OSError, ArrowException, TypeError, msgspec.ValidationError):
        return []


def write_study(
    folder: Path, study: Findings, runs: Table, scenarios: Mapping[str, str], jobs: Sequence[Job] = ()
) -> Path | None:
    """Save a study's findings and its table of runs in `folder`. Raises OSError if writing fails.

    `scenarios` holds extra files to write, as {file name: TOML text}. Of the `jobs`, enough is kept to repeat each
    run. If `folder` holds a different study or that of another release, it is backed up, and that path is returned.
    """
    # Older files of the same study are replaced, and an outdated HTML report is deleted.
    digest = digest_of(runs.select(["key", "digest", "error"]).to_pydict())
    about = {"schema": STUDY.name, "quorbit": installed_version(), "runs": digest}
    written = {**about, **study.to_dict(), **about}
    with atomic_folder(folder) as unfinished:
        (unfinished / STUDY_FILE).write_text(json.dumps(written, ensure_ascii=False), encoding="utf-8")
        write_parquet(unfinished / TABLE_FILE, runs.replace_schema_metadata(about))
        for name, scenario in scenarios.items():
            (unfinished / name).write_text(scenario, encoding="utf-8")
        write_first_runs(unfinished, runs, jobs)
        write_draws(unfinished, runs, jobs)
        return _back_up_earlier_study(folder, unfinished, written)


def _back_up_earlier_study(folder: Path, unfinished: Path, study: Mapping[str, Any]) -> Path | None:
    """Back up the study in `folder`, if the `study` that replaces it has another question or another release.

    The backup is written to the staging folder `unfinished`. Returns the path that it will have in the end, or None
    without a backup. An outdated HTML report is deleted.
    """
    try:
        earlier = _read_identity(folder)
    except ValueError:  # a damaged study is only replaced
        earlier = {"quorbit": study["quorbit"], "asked": study["asked"], "runs": None}
    if earlier is None or all(earlier[key] == study[key] for key in earlier):
        return None
    moved = None
    if earlier["quorbit"] != study["quorbit"]:
        # A later backup of this release's answer to the same question must not replace it.
        moved = folder / f"earlier-{digest_of(earlier)[:8]}"
    elif earlier["asked"] != study["asked"]:
        moved = folder / f"earlier-{earlier['asked'][:8]}"
    if moved is not None:
        _copy_study(folder, unfinished / moved.name)
    # Delete the page first: an interruption then loses a page that can be rebuilt, but never leaves a stale one.
    (folder / PAGE_FILE).unlink(missing_ok=True)
    return moved


def _read_identity(folder: Path) -> dict[str, Any] | None:
    """Return the release and the hashes of the study in `folder`, or None without one. Raises ValueError."""
    stored = read_stored_study(folder)
    if stored is None:
        return None
    written = json.loads((folder / STUDY_FILE).read_bytes())
    asked = stored.asked or digest_of(written)  # the oldest studies have no hashes
    return {"quorbit": written.get("quorbit"), "asked": asked, "runs": stored.runs}


def _copy_study(folder: Path, target: Path) -> None:
    target.mkdir()
    for file in (folder / name for name in (STUDY_FILE, TABLE_FILE, PAGE_FILE)):
        if file.is_file():
            shutil.copy2(file, target)
    if (folder / FIRST_RUNS).is_dir():
        shutil.copytree(folder / FIRST_RUNS, target / FIRST_RUNS, symlinks=True)
