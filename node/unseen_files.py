"""Finds the files that the user's code may open where no audit hook sees it: in a compiled library, or in a program."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import Final

from quorbit.node.file_use import is_own_output
from quorbit.node.protocol_source import list_imports

_SEEN_PACKAGES: Final = (sys.stdlib_module_names - {"ctypes", "dbm", "shelve"}) | {
    *("quorbit", "msgspec", "networkx", "numpy"),
}
"""The packages that open files only through Python."""
_QUOTED_PATH: Final = re.compile(rb"""["'`]([\w./\\ ~\x80-\xff-]{1,200})(?=["'`{$%])""")
"""A string that could be a path, or its beginning up to a placeholder."""
_SOURCE_SUFFIXES: Final = (".py", ".pyc", ".toml")
"""Files that no library reads as data, but that users edit between two runs."""


def has_compiled_code(modules: Mapping[str, tuple[Path, bytes]]) -> bool:
    """Return True if one of the `modules` is compiled, or imports a library that may be."""
    known = _SEEN_PACKAGES | {name.partition(".")[0] for name in modules}
    for name, (file, content) in modules.items():
        if file.suffix != ".py" or not _list_packages(name, file, content) <= known:
            return True
    return False


@lru_cache(maxsize=256)
def _list_packages(module: str, file: Path, content: bytes) -> frozenset[str]:
    return frozenset(name.partition(".")[0] for name in list_imports(module, file, content))


def list_named_paths(texts: Mapping[Path, bytes], working_directory: Path) -> set[Path]:
    """Return what the strings in these source files would name, beside their file or in the working directory."""
    paths: set[Path] = set()
    for file, content in texts.items():
        for folder in {file.parent, working_directory}:
            paths.update(Path(os.path.abspath(folder / name)) for name in _list_quoted(content))
    return paths


@lru_cache(maxsize=256)
def _list_quoted(content: bytes) -> frozenset[str]:
    names = (os.fsdecode(name) for name in _QUOTED_PATH.findall(content))
    return frozenset(name for name in names if re.search(r"\w", name))


def list_data_files(folders: Iterable[Path]) -> Iterator[Path]:
    """Yield the files that lie directly in `folders`, apart from source, hidden files and this process's output."""
    for folder in folders:
        with suppress(OSError), os.scandir(folder) as entries:
            for entry in entries:
                is_data = not entry.name.startswith(".") and not entry.name.endswith(_SOURCE_SUFFIXES)
                with suppress(OSError):  # it may be gone
                    if is_data and entry.is_file() and not is_own_output(entry.stat()):
                        yield Path(entry)


def list_possible_outputs(texts: Mapping[Path, bytes], working_directory: Path) -> set[Path]:
    """Return the files that these source files name, and those nearby whose suffix they mention.

    The suffix tells their files from most of those that an editor or another command writes meanwhile.
    """
    named = list_named_paths(texts, working_directory)
    folders = {working_directory, *(file.parent for file in texts), *named, *(path.parent for path in named)}
    nearby = set(list_data_files(folders))
    suffixes = _find_mentioned({file.suffix for file in nearby if file.suffix}, texts.values())
    return {file for file in nearby if file in named or file.suffix in suffixes}


def _find_mentioned(suffixes: Collection[str], texts: Collection[bytes]) -> set[str]:
    endings = {suffix: re.compile(re.escape(os.fsencode(suffix)) + rb"""["'`\s]""") for suffix in suffixes}
    return {suffix for suffix, ending in endings.items() if any(map(ending.search, texts))}
