"""Converts the data files of a scenario that 1.10.0 or earlier stored. Those releases guessed the encoding.

The stored files stay as they are. The scenario gets copies in UTF-8, in the user's cache.
"""

import os
from codecs import BOM_UTF8, BOM_UTF16_BE, BOM_UTF16_LE, BOM_UTF32_BE, BOM_UTF32_LE
from functools import cache
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from quorbit.atomic_files import write_atomically
from quorbit.scenario.merge.layers import table_at, tables_at

_FILE_KEYS: Final = (
    *("shell.file", "shell.isl", "consensus.epochs.file", "client.trace"),
    *("network.file", "network.bookings", "network.terrestrial", "network.regions_file", "network.gossip.peers_file"),
)


def convert_data_files(tables: dict[str, Any], folder: Path) -> None:
    """Let a scenario's `tables` name a converted copy of each file in `folder` that is no longer read as it was."""
    for dotted in _FILE_KEYS:
        *outer, key = dotted.split(".")
        for table in tables_at(tables, ".".join(outer)) or [table_at(tables, *outer)]:
            if isinstance(table.get(key), list):
                table[key] = [find_readable(name, folder) for name in table[key]]
            elif key in table:
                table[key] = find_readable(table[key], folder)


def find_readable(name: object, folder: Path) -> object:
    """Return the path of a converted copy of the stored file `name`, or else `name`. Its reader reports any damage."""
    if not isinstance(name, str) or Path(name).name != name:  # a file elsewhere is the user's, and was not stored
        return name
    try:
        text = _decode_as_guessed((folder / name).read_bytes()) if (folder / name).is_file() else None
        return name if text is None else str(write_cached(name, text.encode()))
    except OSError, ValueError:
        return name


def _decode_as_guessed(data: bytes) -> str | None:
    """Return the text that those releases read, or None if the readers need no conversion. Raises ValueError."""
    if data.startswith((BOM_UTF32_LE, BOM_UTF32_BE)):
        return data.decode("utf-32")
    if data.startswith((BOM_UTF16_LE, BOM_UTF16_BE)):
        return None
    if b"\0" in data.rstrip(b"\0"):
        even, odd = data[::2].count(0), data[1::2].count(0)
        return None if even and odd else data.decode("utf-16-be" if even else "utf-16-le")
    try:
        data.decode("utf-8")
    except UnicodeDecodeError:
        return data.removeprefix(BOM_UTF8).decode("windows-1252", errors="replace")
    return None


def write_cached(name: str, content: bytes) -> Path:
    """Write a copy whose path depends only on its name and content, because a study reuses runs by their scenarios."""
    try:
        home = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
        return _write_below(Path(home, "quorbit", "converted"), name, content)
    except OSError:  # a container may have no home, and the run must still repeat
        return _write_below(Path(_temporary_folder().name), name, content)


def _write_below(folder: Path, name: str, content: bytes) -> Path:
    copy = folder / sha256(content).hexdigest()[:16] / name
    if not copy.is_file() or copy.read_bytes() != content:
        copy.parent.mkdir(parents=True, exist_ok=True)
        write_atomically(copy, content)
    return copy


@cache
def _temporary_folder() -> TemporaryDirectory[str]:
    return TemporaryDirectory(prefix="quorbit-converted-", ignore_cleanup_errors=True)
