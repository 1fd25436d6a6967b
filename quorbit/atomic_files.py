"""Files that take their place only when they are whole: a full disk or a killed process leaves the old ones.

What is written stands in a hidden folder beside its place until then. Its writer keeps that folder locked, so that
whoever writes there next can tell what a killed writer has left, and removes it.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import gettempdir, mkdtemp
from typing import Final

_PREFIX: Final = ".quorbit-unfinished-"
_PREFIXES: Final = (_PREFIX, ".unfinished-")
"""How such folders are called in a run's folder; the second name is that of release 0.1.0."""

_SCRATCH: Final = "quorbit-scratch-"


@contextmanager
def whole_file(file: Path) -> Iterator[Path]:
    """A path to write to, which becomes `file` when the block ends without an error. Raises OSError."""
    place = file.resolve()
    # A device or a pipe, such as /dev/stdout, whose place may be none; or a file that may be written in a folder that
    # may not.
    if file.exists() and not (place.is_file() and os.access(place.parent, os.W_OK)):
        yield file
        return
    with _unfinished(place.parent, (_PREFIX,)) as unfinished:
        yield unfinished / place.name
        if place.exists():
            shutil.copymode(place, unfinished / place.name)
        (unfinished / place.name).replace(place)


def write_whole(file: Path, content: str | bytes) -> None:
    """Write a file, text as UTF-8, so that it is never there in part. Raises OSError."""
    with whole_file(file) as unfinished:
        unfinished.write_bytes(content.encode() if isinstance(content, str) else content)


@contextmanager
def whole_folder(folder: Path) -> Iterator[Path]:
    """A folder to write files to, which move to `folder` together when the block ends without an error.

    Of two processes that write there at once, the files of the later one replace all of the earlier one's that have
    their names. Raises OSError.
    """
    folder.mkdir(parents=True, exist_ok=True)
    with _unfinished(folder, _PREFIXES) as unfinished:
        yield unfinished
        with _locked(folder):
            for file in sorted(unfinished.iterdir()):
                if file.is_dir():
                    shutil.rmtree(folder / file.name, ignore_errors=True)
                file.replace(folder / file.name)


@contextmanager
def scratch_folder() -> Iterator[Path]:
    """A folder of one's own, among the system's temporary ones, for what nobody needs afterwards.

    It goes at the end, with those that killed processes have left. Raises OSError.
    """
    with _unfinished(Path(gettempdir()).resolve(), (_SCRATCH,)) as made:
        yield made


@contextmanager
def _unfinished(folder: Path, prefixes: tuple[str, ...]) -> Iterator[Path]:
    """A folder for what is not whole yet, called by the first prefix. It goes at the end, with those of all prefixes
    that killed writers have left."""
    with _locked(folder):
        for left in [each for each in folder.iterdir() if each.name.startswith(prefixes) and each.is_dir()]:
            if not _is_locked(left):
                shutil.rmtree(left, ignore_errors=True)
        made = Path(mkdtemp(dir=folder, prefix=prefixes[0]))
        lock = _lock(made)
    try:
        yield made
    finally:
        shutil.rmtree(made, ignore_errors=True)
        if lock is not None:
            os.close(lock)


@contextmanager
def _locked(folder: Path) -> Iterator[None]:
    """Let no other process move files into a folder, nor clear it, meanwhile."""
    lock = _lock(folder)
    try:
        yield
    finally:
        if lock is not None:
            os.close(lock)


def _lock(folder: Path, *, wait: bool = True) -> int | None:
    """Lock a folder until the descriptor is closed; None where the system or its disk has no such locks.

    Raises BlockingIOError if somebody has it and this is not to `wait`.
    """
    try:
        import fcntl
    except ImportError:  # Windows
        return None
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX if wait else fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(descriptor)
        raise
    except OSError:  # as on some network drives
        os.close(descriptor)
        return None
    return descriptor


def _is_locked(folder: Path) -> bool:
    """True if a writer has this folder, or if nobody can tell."""
    with suppress(OSError):
        lock = _lock(folder, wait=False)
        if lock is not None:
            os.close(lock)
            return False
    return True
