"""Finds the files that the user's code may open where no audit hook has seen it, by the names in its source.

A cluster needs the files that a run will read before that run. A compiled library or a program may write files. That is
noticed only afterwards, and only if the source mentions the file's name or suffix. So a trial run may have written the
file before its scenario is refused. Nothing notices a write at exit, as by an `atexit` handler.
"""

import ast
import os
import re
import sys
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from functools import lru_cache, partial
from pathlib import Path
from typing import Final

from quorbit.node.protocol_source import list_imports
from quorbit.node.user_files.file_stamps import list_own_outputs

_SEEN_PACKAGES: Final = (sys.stdlib_module_names - {"ctypes", "dbm", "shelve"}) | {
    *("quorbit", "msgspec", "networkx", "numpy"),
}
"""The packages that open files only through Python."""
_BEGINNING: Final = rb"""(?:["'`]|\}/)"""
"""A quote, or the end of a folder's placeholder, as in "{HERE}/delays.csv"."""
_QUOTED_PATH: Final = re.compile(_BEGINNING + rb"""([\w./\\ ~\x80-\xff-]{1,200})(?=["'`{$%])""")
"""A string that could be a path, or its beginning up to a placeholder."""
_QUOTED_TEMPLATE: Final = re.compile(_BEGINNING + rb"""(\w[\w./-]{0,200})(?:\$?\{[^{}]*\}|\*)([\w-]*\.\w+)["'`]""")
"""The parts of a file's name before and after a placeholder, as in "delays_{region}.csv" and "delays*.csv"."""
_SOURCE_SUFFIXES: Final = (".py", ".pyc", ".toml")
"""Files that no library reads as data, but that users edit between two runs."""
_STUDY_FILES: Final = ("runs.jsonl", "runs.parquet", "study.json")
_MOST_JOINS: Final = 4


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
            paths.update(_join_names(Path(os.path.abspath(folder)), _list_quoted(content), _MOST_JOINS))
    return paths


def list_templated_paths(texts: Mapping[Path, bytes], working_directory: Path) -> set[Path]:
    """Return the files that fit a name with a placeholder in these source files."""
    templates = {*_QUOTED_TEMPLATE.findall(content) for content in texts.values()}
    folders = {working_directory, *_list_folders(texts, working_directory)} if templates else ()
    patterns = [os.fsdecode(before + b"*" + after) for before, after in templates]
    return {*folder.glob(pattern) for folder in folders for pattern in patterns}


def _list_folders(texts: Mapping[Path, bytes], working_directory: Path) -> set[Path]:
    """Return the folders of these source files, and the subfolders that they name."""
    folders = {Path(os.path.abspath(file.parent)) for file in texts}
    return folders.union(_select_subfolders(list_named_paths(texts, working_directory), [*folders, working_directory]))


def _join_names(folder: Path, names: Collection[str], joins: int) -> set[Path]:
    """Return the `names` in `folder`, and again in each subfolder that is among them, as in `HERE / "data" / name`."""
    paths = {Path(os.path.abspath(folder / name)) for name in names}
    for subfolder in _select_subfolders(paths, [folder]) if joins > 1 else ():
        paths |= _join_names(subfolder, names, joins - 1)
    return paths


def _select_subfolders(paths: Iterable[Path], folders: Collection[Path]) -> list[Path]:
    return [path for path in paths if os.path.isdir(path) and any(folder in path.parents for folder in folders)]


@lru_cache(maxsize=256)
def strip_unused_text(content: bytes) -> bytes:
    """Remove comments, docstrings and the part for scripts from Python source. Other text stays as it is."""
    try:
        tree = ast.parse(content)
    except SyntaxError, ValueError:
        return content
    tree.body = [each for each in tree.body if not _is_for_scripts(each)]
    for node in ast.walk(tree):
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
            node.value.value = ""
    return ast.unparse(tree).encode(errors="replace")


def _is_for_scripts(statement: ast.stmt) -> bool:
    is_plain_if = isinstance(statement, ast.If) and not statement.orelse
    return is_plain_if and ast.unparse(statement).startswith("if __name__ == '__main__':")


@lru_cache(maxsize=256)
def _list_quoted(content: bytes) -> frozenset[str]:
    names = (os.fsdecode(name) for name in _QUOTED_PATH.findall(content))
    return frozenset(name for name in names if re.search(r"\w", name))


def _list_data_files(folder: str | Path) -> dict[str, os.stat_result]:
    """Return the files that lie directly in `folder`, apart from source, hidden files and Quorbit's output."""
    files, outputs = {}, list_own_outputs()
    skipped = _STUDY_FILES if os.path.exists(os.path.join(folder, _STUDY_FILES[0])) else ()
    with suppress(OSError), os.scandir(folder) as entries:
        for entry in entries:
            if (
                not entry.name.startswith(".")
                and not entry.name.endswith(_SOURCE_SUFFIXES)
                and entry.name not in skipped
            ):
                with suppress(OSError):  # it may be gone
                    if entry.is_file() and ((found := entry.stat()).st_dev, found.st_ino) not in outputs:
                        files[entry.path] = found
    return files


def list_possible_outputs(texts: Mapping[Path, bytes], working_directory: Path, since_ns: int) -> set[Path]:
    """Return the files that have changed after `since_ns`, if these source files name them, or mention their suffix.

    The suffix tells their files from most of those that an editor or another command writes meanwhile. That of a
    whole name, such as "params.json", says nothing of other files.
    """
    named = list_named_paths(texts, working_directory)
    folders = {working_directory, *(file.parent for file in texts), *named, *(path.parent for path in named)}
    nearby = (*_list_data_files(folder).items() for folder in folders)
    changed = {Path(file) for file, found in nearby if found.st_mtime_ns > since_ns}
    whole = {path.name for path in named if changed and os.path.isfile(path)}
    rests = [_QUOTED_PATH.sub(partial(_drop_name, whole), content) for content in texts.values()] if changed else []
    suffixes = _find_mentioned({file.suffix for file in changed if file.suffix}, rests)
    return {file for file in changed if file in named or file.suffix in suffixes}


def _drop_name(names: Collection[str], quoted: re.Match[bytes]) -> bytes:
    return b"" if os.path.basename(os.fsdecode(quoted[1])) in names else quoted[0]


def _find_mentioned(suffixes: Collection[str], texts: Collection[bytes]) -> set[str]:
    endings = {suffix: re.compile(re.escape(os.fsencode(suffix)) + rb"""["'`\s]""") for suffix in suffixes}
    return {suffix for suffix, ending in endings.items() if any(map(ending.search, texts))}
