"""A study as it stands in its folder: `study.json` with the comparison, `runs.parquet` with its runs, its page.

The three are replaced together, and the first two carry the same digest, so that files of two studies are told apart.
"""

from __future__ import annotations

import json
import re
import shutil
from collections.abc import Mapping
from hashlib import blake2b
from importlib.metadata import version
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import msgspec

from quorbit.atomic_files import whole_folder
from quorbit.stored_format import NewerFormatError, StoredFormat
from quorbit.study.design import VARIANT
from quorbit.study.findings import Caveat, Findings
from quorbit.study.tables import make_tables
from quorbit.study.variants import Variant, design_of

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


def _with_design(found: dict[str, Any]) -> dict[str, Any]:
    """Migrate a study of release 0.2.0, which had neither a design nor caveats."""
    variants = found["variants"]
    if found["varied"] and all(variant["at"] is not None for variant in variants):
        lines = len({variant["line"] for variant in variants}) > 1
        levels = [[(found["varied"], f"{one['at']:.12g}"), *[(VARIANT, one["line"])] * lines] for one in variants]
    elif all("row" in variant for variant in variants):
        levels = [[(VARIANT, variant["row"]), ("Series", variant["column"])] for variant in variants]
    else:
        levels = [[(VARIANT, variant["name"])] for variant in variants]
    design = design_of(
        [
            Variant(variant["name"], tuple(each[:1]) if each[0][0] != VARIANT else (), tuple(each))
            for variant, each in zip(variants, levels, strict=True)
        ]
    )
    columns = {name: _with_caveats(column) for name, column in found.get("columns", {}).items()}
    return {**_with_caveats(found), "columns": columns, "design": msgspec.to_builtins(design)}


def _with_caveats(found: dict[str, Any]) -> dict[str, Any]:
    caveats = []
    for variant in found["variants"]:
        failures = (
            variant.get("failures") and f"no value in {variant['failures']} of {found['repetitions']} repetitions"
        )
        for kind, clause in (("unranked", variant.get("unranked")), ("failed", failures)):
            if clause:
                caveats.append(msgspec.to_builtins(Caveat(kind, [variant["name"]], clause, f"{clause.capitalize()}.")))
    # Release 0.1.0 kept only the verdict, in which a name may look like the end of a sentence.
    sentences = found.get("sentences") or re.split(r"(?<=[.)]) (?=[A-Za-z])", found["verdict"])
    return {**found, "sentences": sentences, "caveats": caveats}


STUDY: Final = StoredFormat(
    "study",
    4,
    {1: _with_ends, 2: lambda found: {**found, "quorbit": "0.1.0", "asked": "", "runs": ""}, 3: _with_design},
    unnamed=lambda found: 1 if any("half" in variant for variant in found["variants"]) else 2,
)
"""The format of `study.json`. Number 1 is that of 18 December 2026, 2 that of 0.1.0, and 3 that of 0.2.0."""


def read_stored_study(folder: Path) -> Findings | None:
    """The comparison of the study in a folder, whichever release wrote it; None if it has none.

    Raises `NewerFormatError`, and ValueError with a sentence for a file that is broken.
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
        raise ValueError(f"{file}: is not whole; quorbit sweep writes it anew") from error


def check_replaceable(folder: Path) -> None:
    """Raise `NewerFormatError` if a later release has written the study in a folder; a broken one may be replaced."""
    try:
        read_stored_study(folder)
    except NewerFormatError:
        raise
    except ValueError:
        return


def is_of_other_runs(folder: Path, study: Findings) -> bool:
    """True if the table of runs beside a study is broken, or another study's. Those of 0.1.0 cannot be told apart."""
    from pyarrow import ArrowException, parquet

    if not study.runs or not (folder / TABLE_FILE).is_file():
        return False
    try:
        about = parquet.read_metadata(folder / TABLE_FILE).metadata or {}
    except (OSError, ArrowException):
        return True
    return bool(about.get(b"runs") != study.runs.encode())


def write_study(folder: Path, study: Findings, runs: Table, scenarios: Mapping[str, str]) -> Path | None:
    """Write a study with the table of its `runs` and some `scenarios`, by the names of their files.

    They replace what the same study has left there before, and the page that was drawn of it. The files of another one
    move to a folder of their own, which is returned. Raises OSError.
    """
    from pyarrow import parquet

    digest = digest_of(runs.select(["key", "digest", "error"]).to_pydict())
    about = {"schema": STUDY.name, "quorbit": version("quorbit"), "runs": digest}
    written = {**about, **study.to_dict(), **_layout_keys(study), **about}
    with whole_folder(folder) as unfinished:
        (unfinished / STUDY_FILE).write_text(json.dumps(written, ensure_ascii=False), encoding="utf-8")
        parquet.write_table(runs.replace_schema_metadata(about), unfinished / TABLE_FILE, compression="zstd")
        for name, scenario in scenarios.items():
            (unfinished / name).write_text(scenario, encoding="utf-8")
        return _keep_earlier(folder, unfinished, written)


def _layout_keys(findings: Findings) -> dict[str, Any]:
    """Return the keys that earlier releases wrote for their page and figure. Only other programs read them now."""
    design, (table, *_) = findings.design, make_tables(findings)
    variants = [
        msgspec.to_builtins(point)
        | {"at": design.level(point.name).number, "line": design.label(point.name, design.others)}
        for point in findings.variants
    ]
    varied = design.axis.key if design.axis.numeric else ""
    return {"varied": varied, "header": table.header, "cells": table.texts, "variants": variants}


def _keep_earlier(folder: Path, unfinished: Path, study: Mapping[str, Any]) -> Path | None:
    """Make room for a study: see `write_study`. A page that was drawn of the very same results may stay."""
    try:
        stored = read_stored_study(folder)
        earlier = None if stored is None else stored.to_dict()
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
