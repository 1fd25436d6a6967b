"""A study as it stands in its folder: `study.json` with the comparison, `runs.parquet` with its runs, its page.

The three are replaced together, and the first two carry the same digest, so that files of two studies are told apart.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Mapping
from hashlib import blake2b
from importlib.metadata import version
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import msgspec

from quorbit.atomic_files import whole_folder
from quorbit.stored_format import NewerFormatError, StoredFormat

if TYPE_CHECKING:
    from pyarrow import Table

STUDY_FILE: Final = "study.json"
"""The file in a study's folder that has its comparison."""
TABLE_FILE: Final = "runs.parquet"
PAGE_FILE: Final = "report.html"


def _with_ends(found: dict[str, Any]) -> dict[str, Any]:
    """A comparison of 18 December 2026, whose intervals had half their width in place of their ends."""
    variants = []
    for variant in found["variants"]:
        mean, half = variant["mean"], variant["half"]
        endless = mean is None or half is None
        ends = {"from": None, "to": None} if endless else {"from": mean - half, "to": mean + half}
        variants.append({**variant, **ends})
    return {**found, "variants": variants}


STUDY: Final = StoredFormat(
    "study",
    3,
    {1: _with_ends, 2: lambda found: {**found, "quorbit": "0.1.0", "asked": "", "runs": ""}},
    unnamed=lambda found: 1 if any("half" in variant for variant in found["variants"]) else 2,
)
"""The format of `study.json`. The first number is that of 18 December 2026, the second that of 0.1.0."""


class _Variant(msgspec.Struct, rename={"start": "from", "end": "to"}):
    name: str
    mean: float | None
    start: float | None
    end: float | None
    predicted: float | None = None


class _Compared(msgspec.Struct):
    metric: str
    label: str
    verdict: str
    variants: list[_Variant]


class _Whole(_Compared):
    """What the page and the chart cannot do without."""

    name: str
    question: str
    varied: str
    header: list[str]
    cells: list[list[str]]
    command: str
    asked: str
    """Hash of what is compared: two studies that differ in it are not versions of one."""
    runs: str
    """Hash of the runs; `runs.parquet` has the same in its metadata. Empty in studies of 0.1.0."""
    columns: dict[str, _Compared] = {}


def read_stored_study(folder: Path) -> dict[str, Any] | None:
    """The comparison of the study in a folder, whichever release wrote it; None if it has none.

    Raises `NewerFormatError`, and ValueError with a sentence for a file that is broken.
    """
    file = folder / STUDY_FILE
    if not file.is_file():
        return None
    try:
        study = STUDY.current({**json.loads(file.read_text(encoding="utf-8"))}, file)
        msgspec.convert(study, _Whole)
    except NewerFormatError:
        raise
    except (ValueError, TypeError, KeyError, msgspec.ValidationError) as error:
        raise ValueError(f"{file}: is not whole; quorbit sweep writes it anew") from error
    return study


def check_replaceable(folder: Path) -> None:
    """Raise `NewerFormatError` if a later release has written the study in a folder; a broken one may be replaced."""
    try:
        read_stored_study(folder)
    except NewerFormatError:
        raise
    except ValueError:
        return


def is_of_other_runs(folder: Path, study: Mapping[str, Any]) -> bool:
    """True if the table of runs beside a study is broken, or another study's. Those of 0.1.0 cannot be told apart."""
    from pyarrow import ArrowException, parquet

    if not study["runs"] or not (folder / TABLE_FILE).is_file():
        return False
    try:
        about = parquet.read_metadata(folder / TABLE_FILE).metadata or {}
    except (OSError, ArrowException):
        return True
    return bool(about.get(b"runs") != study["runs"].encode())


def write_study(folder: Path, study: Mapping[str, Any], runs: Table, scenarios: Mapping[str, str]) -> Path | None:
    """Write a study with the table of its `runs` and some `scenarios`, by the names of their files.

    They replace what the same study has left there before, and the page that was drawn of it. The files of another one
    move to a folder of their own, which is returned. Raises OSError.
    """
    from pyarrow import parquet

    digest = digest_of(runs.select(["key", "digest", "error"]).to_pydict())
    about = {"schema": STUDY.name, "quorbit": version("quorbit"), "runs": digest}
    written = {**about, **study, **about}
    with whole_folder(folder) as unfinished:
        (unfinished / STUDY_FILE).write_text(json.dumps(written, ensure_ascii=False), encoding="utf-8")
        parquet.write_table(runs.replace_schema_metadata(about), unfinished / TABLE_FILE, compression="zstd")
        for name, scenario in scenarios.items():
            (unfinished / name).write_text(scenario, encoding="utf-8")
        return _keep_earlier(folder, unfinished, written)


def _keep_earlier(folder: Path, unfinished: Path, study: Mapping[str, Any]) -> Path | None:
    """Make room for a study: see `write_study`. A page that was drawn of the very same results may stay."""
    try:
        earlier = read_stored_study(folder)
    except ValueError:
        earlier = {"asked": study["asked"], "runs": "of nobody knows what"}
    if earlier is None or all(earlier[key] == study[key] for key in ("runs", "asked")):
        return None
    moved = None
    if earlier["asked"] != study["asked"]:
        moved = folder / f"earlier-{earlier['asked'][:8] or digest_of(earlier)[:8]}"
        (unfinished / moved.name).mkdir()
        for file in (folder / name for name in (STUDY_FILE, TABLE_FILE, PAGE_FILE)):
            if file.is_file():
                shutil.copy2(file, unfinished / moved.name)
    # Whoever ends this process now loses a page that can be drawn again, and keeps no page of other runs.
    (folder / PAGE_FILE).unlink(missing_ok=True)
    return moved


def digest_of(value: object) -> str:
    """A hash of 32 hex digits over whatever fits into JSON."""
    return blake2b(json.dumps(value, sort_keys=True).encode(), digest_size=16).hexdigest()
