"""The rule for every folder and file that Quorbit writes: it destroys no file of the user's, and no earlier result.

A folder holds one result, which is a run, a study or an emulation, with a `FileList`. Any other file is the user's, and
so is a stored one that has been edited. A result that differs moves the folder's own to `earlier-HASH/`.

At every step of that, each of the two results is complete in some folder:

1. The new one appears in `incoming-HASH/`.
2. The earlier one appears in `earlier-HASH/`, as hard links.
3. The earlier one's files are removed from the folder, and the new one's are linked into it.
4. `incoming-HASH/` disappears. If a killed writer has left it, the next one keeps it as an earlier result.
"""

import errno
import os
import shutil
import sys
import tomllib
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path, PurePosixPath
from typing import Final
lazy import filecmp

from quorbit.atomic_files import locked, staging_folder, try_lock, write_atomically
from quorbit.migrations.folders import find_unlisted_files
from quorbit.result.file_list import (
    LIST_FILE,
    NOT_OURS,
    FileList,
    files_at,
    hash_file,
    hash_value,
    is_inside,
    is_plain_file,
)

RUNNING_FILE: Final = "running.json"
"""The file that lists the members of a running emulation. It also serves as the folder's lock."""
PROGRAM_FOLDERS: Final = ("logs", "files")
"""The subfolders into which an emulation's programs write."""
ROWS_FILE: Final = "runs.jsonl"
"""The runs of all studies that were made in a folder. It only grows, and stays when a study moves."""
_MAIN_FILES: Final = ("result.json", "emulation.json", "study.json")
"""The files by which readers find a result. So they are the first to go and the last to come."""
_INCOMING: Final = "incoming-"
_HASH_DIGITS: Final = 8
_LARGEST_SCENARIO_BYTES: Final = 2**24


def check_folder(folder: Path, names: Collection[str]) -> None:
    """Raise FileExistsError if a result with files and subfolders at these paths would displace a user's file."""
    _check_names(folder, names, _read_stored(folder))


def list_taken_names(folder: Path) -> list[str]:
    """List the names that a run's copy of a data file must avoid.

    An edited copy is not among them, but refused. Otherwise the stored scenario would ignore the user's next edit.
    """
    stored = _read_stored(folder)
    present = os.listdir(folder) if folder.is_dir() else []
    users = [name for name in present if stored is None or stored.files.get(name, NOT_OURS) == NOT_OURS]
    return [*users, *_MAIN_FILES, *PROGRAM_FOLDERS, LIST_FILE, ROWS_FILE, RUNNING_FILE]


def find_free_name(folder: Path, name: str) -> str:
    """Return `name`, with as many underscores before it as it takes to avoid the user's files in `folder`."""
    stored = _read_stored(folder)
    while os.path.lexists(folder / name) and not (stored is not None and stored.is_unchanged(folder, name)):
        name = f"_{name}"
    return name


def write_scenario_file(folder: Path, stem: str, suffix: str, text: str) -> Path:
    """Write a scenario that belongs to no result, and return its path. If another has its name, it gets a number."""
    folder.mkdir(parents=True, exist_ok=True)
    files = (place.with_name(place.name + suffix) for place in _number_places(folder, stem))
    file = next(file for file in files if not file.exists() or file.read_bytes() == text.encode())
    write_atomically(file, text)
    return file


def is_emulating(folder: Path) -> bool:
    try:
        with (folder / RUNNING_FILE).open("r+", encoding="utf-8") as file:
            return not try_lock(file)
    except OSError:
        return False


def check_output_file(file: Path, inputs: Iterable[Path] = ()) -> None:
    """Raise FileExistsError if a page, figure or export may not replace `file`. The command reads `inputs`."""
    place = file.resolve()
    if not place.is_file() or not place.stat().st_size:
        return
    if _is_stored_file(place):
        raise _refusal("it belongs to a stored run or study; choose another name")
    if _is_scenario(place):
        raise _refusal("it is a scenario; choose another name")
    if place.suffix == ".py" or any(map(place.samefile, inputs)):
        raise _refusal("it is your code or a scenario's data; choose another name")


@contextmanager
def storing(
    folder: Path, facts: object, attached: Iterable[str], continues: Callable[[], bool] = lambda: False
) -> Iterator[Path]:
    """Yield an empty folder for a result's files, which `folder` gets if the `with` block succeeds. Raises OSError.

    Two results are identical if they have the same `facts`, scenarios, data files and code. `attached` is that of
    `FileList`. `continues()` says whether the new result has all of the one in `folder`, which then needs no copy.
    """
    folder.mkdir(parents=True, exist_ok=True)
    with staging_folder(folder) as work:
        (staged := work / "new").mkdir()
        yield staged
        new = _list_new(staged, facts, tuple(attached))
        new.write(staged)
        with locked(folder):
            old = _read_stored(folder)
            _check_names(folder, {*new.files, *new.attached}, old)
            is_same = old is not None and (old.identity == new.identity or continues())
            kept = list(_keep_interrupted(folder, work))
            incoming = staged.rename(_find_free(folder, f"{_INCOMING}{new.identity[:_HASH_DIGITS]}"))
            if old is not None and is_same:
                _remove(folder, old, old.files.keys() - new.files.keys())
            elif old is not None:
                kept += _move_out(folder, old, folder, work)
            _move_in(incoming, folder, work)
    for place in kept:
        print(f"the result that was there before is in {place}", file=sys.stderr)


def _refusal(why: str) -> FileExistsError:
    return FileExistsError(errno.EEXIST, why)


def _is_output(name: str) -> bool:
    """Return True for a file that only Quorbit writes. If that has changed, it is damaged and not edited."""
    return name in _MAIN_FILES or name.endswith(".parquet")


def _list_new(staged: Path, facts: object, attached: tuple[str, ...]) -> FileList:
    files = {name: hash_file(staged / name) for name in files_at(staged) if name not in attached}
    inputs = {name: digest for name, digest in files.items() if not _is_output(name)}
    return FileList(hash_value([facts, inputs]), files, attached)


def _read_stored(folder: Path) -> FileList | None:
    """List the result in a folder, if it has one. A result that is damaged or unlisted gets an identity of its own."""
    listed = FileList.read(folder)
    files = {} if listed is None else dict(listed.files)
    attached = [] if listed is None else list(listed.attached)
    for name, digest in files.items():
        if _is_output(name) and digest != NOT_OURS and is_plain_file(folder, name):
            files[name] = hash_file(folder / name)
    mains = [name for name in _MAIN_FILES if (folder / name).exists()]
    if listed is None or any(name not in files or files[name] != listed.files[name] for name in mains):
        unlisted = find_unlisted_files(folder)
        files |= {name: hash_file(folder / name) for name in unlisted.stored}
        files |= dict.fromkeys(unlisted.originals, NOT_OURS)
        attached += unlisted.attached
    if listed is not None and files == listed.files:
        return listed
    return FileList(hash_value(files), files, tuple(dict.fromkeys(attached))) if files or attached else None


def _check_names(folder: Path, names: Collection[str], stored: FileList | None) -> None:
    if set(PROGRAM_FOLDERS).isdisjoint(names) and is_emulating(folder):  # an emulation takes that lock itself
        raise _refusal("an emulation runs there; choose another folder")
    for name in sorted({PurePosixPath(each).parts[0] for each in names}):
        is_misplaced = (folder / name).is_dir() and "." in name  # a folder where a file must go
        files = [name] if is_misplaced else list(files_at(folder, name))
        if stored is not None and any(file != name and file in stored.files for file in files):
            # Other files in a stored subfolder just stay, such as the log that its code writes beside itself.
            needed = {str(place) for each in map(PurePosixPath, names) for place in (each, *each.parents)}
            files = [file for file in files if file in stored.files or file in needed]
        for file in files:
            if stored is not None and stored.is_unchanged(folder, file):
                continue
            if stored is not None and stored.is_attached(file) and is_inside(folder, name):
                continue
            why = "has been edited" if stored is not None and stored.files.get(file) else "is not from a stored result"
            raise _refusal(f"{folder / file} {why}, and would be lost; move it, or choose another folder")


def _find_free(folder: Path, name: str) -> Path:
    return next(place for place in _number_places(folder, name) if not os.path.lexists(place))


def _number_places(folder: Path, name: str) -> Iterator[Path]:
    yield folder / name
    for number in count(2):
        yield folder / f"{name}-{number}"


def _keep_interrupted(folder: Path, work: Path) -> Iterator[Path]:
    """Keep the results that killed writers have left in `folder`, and yield their new places."""
    for incoming in sorted(folder.glob(f"{_INCOMING}*")):
        listed = FileList.read(incoming)
        if listed is not None and incoming.name.startswith(f"{_INCOMING}{listed.identity[:_HASH_DIGITS]}"):
            yield from _move_out(incoming, listed, folder, work)
            with suppress(OSError):  # the user has put something there
                incoming.rmdir()


def _move_out(source: Path, listed: FileList, folder: Path, work: Path) -> list[Path]:
    """Move the result in `source` to `earlier-HASH` in `folder`. Return that place, or none if there were no files."""
    files = [name for name in listed.files if is_plain_file(source, name)]
    attached = [name for name in listed.attached if is_inside(source, name)]
    if not files and not attached:
        return []
    listed.write(work)  # with it, the next writer can finish this move
    (work / LIST_FILE).replace(source / LIST_FILE)
    places = _number_places(folder, f"earlier-{listed.identity[:_HASH_DIGITS]}")
    target = next(place for place in places if _can_take(place, source, listed, files, attached))
    if not target.exists():
        (copy := work / target.name).mkdir()
        for name in (*files, LIST_FILE):
            is_users = name != LIST_FILE and not listed.is_unchanged(source, name)  # it stays, and may change again
            _link(source / name, copy / name, as_copy=is_users)
        copy.rename(target)
    for name in attached:
        if (target / name).exists():  # an equal file
            (source / name).unlink()
        else:
            (target / name).parent.mkdir(parents=True, exist_ok=True)
            (source / name).rename(target / name)
    _remove(source, listed, files)
    (source / LIST_FILE).unlink()
    return [target]


def _can_take(target: Path, source: Path, listed: FileList, files: list[str], attached: list[str]) -> bool:
    """Return True if `target` is free, or already has an intact copy of the result in `source` and no other pages."""
    if not os.path.lexists(target):
        return True
    there = FileList.read(target)
    if there is None or there.identity != listed.identity:
        return False

    def is_equal(name: str) -> bool:
        return is_plain_file(target, name) and filecmp.cmp(source / name, target / name, shallow=False)

    has_files = all(there.is_unchanged(target, name) or is_equal(name) for name in files)
    return has_files and all(not os.path.lexists(target / name) or is_equal(name) for name in attached)


def _remove(folder: Path, listed: FileList, names: Iterable[str]) -> None:
    """Delete the named files unless they are edited, and the subfolders that this empties."""
    subfolders = set[PurePosixPath]()
    for name in sorted(names, key=lambda name: name not in _MAIN_FILES):
        if listed.is_unchanged(folder, name):
            (folder / name).unlink()
            subfolders.update(PurePosixPath(name).parents[:-1])
    for subfolder in sorted(subfolders, reverse=True):
        shutil.rmtree(folder / subfolder / "__pycache__", ignore_errors=True)
        with suppress(OSError):
            (folder / subfolder).rmdir()


def _move_in(incoming: Path, folder: Path, work: Path) -> None:
    for name in sorted(files_at(incoming), key=lambda name: (name != LIST_FILE, name in _MAIN_FILES)):
        _link(incoming / name, work / "next")
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (work / "next").replace(folder / name)
    incoming.rename(work / "done")


def _link(file: Path, target: Path, *, as_copy: bool = False) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    if not as_copy:
        with suppress(OSError):  # some file systems have no hard links
            target.hardlink_to(file)
            return
    shutil.copy2(file, target)


def _is_stored_file(file: Path) -> bool:
    if file.name in (LIST_FILE, ROWS_FILE):
        return True
    for folder in file.parents:
        name = file.relative_to(folder).as_posix()
        if not any(os.path.exists(folder / each) for each in (LIST_FILE, *_MAIN_FILES)):
            continue
        stored = _read_stored(folder)
        if stored is not None and (name in stored.files or (stored.is_attached(name) and file.suffix != ".html")):
            return True
    return False


def _is_scenario(file: Path) -> bool:
    """Return True for any TOML file, since a scenario needs no suffix, and may be one with mistakes."""
    if file.suffix == ".toml":
        return True
    try:
        return file.stat().st_size < _LARGEST_SCENARIO_BYTES and bool(tomllib.loads(file.read_text("utf-8-sig")))
    except OSError, ValueError, RecursionError:
        return False
