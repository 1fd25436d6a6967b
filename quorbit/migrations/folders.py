"""Finds the files of a stored result that has no list of them, as none had up to release 1.10.0.

Without hashes, an edited file cannot be told from a stored one. So it counts as the result's, and is kept with it.
"""

import json
import os
import re
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple

from quorbit.result.file_list import files_at, is_plain_file
from quorbit.result.parquet_files import read_parquet_metadata

_TABLES: Final = {
    "result": (
        *("blocks", "arrivals", "links", "loads", "replicas"),
        *("messages", "events", "values", "transactions", "latency_windows", "records"),
    ),
    "emulation": ("log_events", "links", "loads"),
    "study": ("runs",),
}
_ATTACHED: Final = {
    "result": ("report.html", "view.html"),
    "emulation": ("report.html", "view.html", "logs", "files"),
    "study": ("report.html",),
}
_FAILED_RUN: Final = re.compile(r"failed-[0-9a-f]{8}\.toml")


class UnlistedFiles(NamedTuple):
    """The files of the results in a folder. One folder could hold a run and a study."""

    stored: list[str]
    originals: list[str]
    """The user's data files that a run into their own folder named, instead of a copy."""
    attached: list[str]


def find_unlisted_files(folder: Path) -> UnlistedFiles:
    found = UnlistedFiles([], [], [])
    for kind, tables in _TABLES.items():
        content = _read_json(folder / f"{kind}.json")
        is_ours = _has_schema(content, kind)
        if not is_ours and not _is_table_of(folder / f"{tables[0]}.parquet", kind):
            continue
        names = [f"{kind}.json", *(f"{table}.parquet" for table in tables)]
        if kind == "study":
            names += [*files_at(folder, "first-runs"), *filter(_FAILED_RUN.fullmatch, os.listdir(folder))]
        else:
            copies, originals = _find_inputs(folder, content.get("scenario"))
            names += ["scenario.toml", *copies]
            found.originals.extend(originals)
        found.stored.extend(name for name in names if is_plain_file(folder, name))
        found.attached.extend(_ATTACHED[kind])
    if (folder / "running.json").is_file() and is_list_of_members(folder / "running.json"):  # a killed emulation
        found.attached.extend(("logs", "files"))
    return found


def _read_json(file: Path) -> dict[str, Any]:
    try:
        content = json.loads(file.read_bytes())
    except OSError, ValueError, RecursionError:
        return {}
    return content if isinstance(content, dict) else {}


def _has_schema(content: dict[str, Any], kind: str) -> bool:
    if kind == "study" and "schema" not in content:  # release 0.1.0
        return {"verdict", "variants", "repetitions"} <= content.keys()
    return str(content.get("schema")).startswith(f"quorbit/{kind}/")


def _is_table_of(file: Path, kind: str) -> bool:
    """Recognise a result whose JSON file is damaged or gone."""
    if not file.is_file():
        return False
    try:
        return read_parquet_metadata(file).get(b"schema", b"").startswith(f"quorbit/{kind}/".encode())
    except OSError, ValueError:
        return False


def is_list_of_members(file: Path) -> bool:
    """Return True if an emulation wrote this `running.json`, which is empty until it has taken its lock."""
    content = file.read_bytes()
    return content in (b"", b"[]") or content.startswith(b'[{"number"')


def _find_inputs(folder: Path, as_run: object) -> tuple[list[str], list[str]]:
    """Return the copies of code and data that a stored scenario names, and the originals among its data files.

    `as_run` is the scenario in the JSON file, which has the paths from which they were copied.
    """
    try:
        stored = dict(_list_texts(tomllib.loads((folder / "scenario.toml").read_text(encoding="utf-8-sig"))))
    except OSError, ValueError, RecursionError:
        return [], []
    copies, originals = list[str](), list[str]()
    if "protocol" in (stored.get(".consensus.protocol_folder"), stored.get(".application.folder")):
        copies += files_at(folder, "protocol")
    for key, source in _list_texts(as_run):
        name = stored.get(key, source)
        if name == source or Path(name).name != name or not is_plain_file(folder, name):
            continue
        if Path(source).resolve() == (folder / name).resolve():
            originals.append(name)
        else:
            copies.append(name)
    return copies, originals


def _list_texts(value: object, key: str = "") -> Iterator[tuple[str, str]]:
    """Yield each string in parsed JSON or TOML, after its dotted key."""
    if isinstance(value, str):
        yield key, value
    elif isinstance(value, dict | list):
        for name, inner in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _list_texts(inner, f"{key}.{name}")
