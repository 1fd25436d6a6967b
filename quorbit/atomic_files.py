"""Atomic writes of files, and locks: a full disk or a killed process leaves the old contents intact.

Data is first written to a hidden staging folder next to its destination. The writer locks that folder, so the next
writer can recognise and remove staging folders that killed processes left behind.
"""

import os
import shutil
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import gettempdir, mkdtemp
from typing import IO, Final
lazy import fcntl  # Windows lacks it

STAGING_PREFIX: Final = ".quorbit-unfinished-"
_SCRATCH: Final = "quorbit-scratch-"


@contextmanager
def atomic_file(file: Path) -> Iterator[Path]:
    """Yield a temporary path that atomically replaces `file` if the `with` block succeeds. Raises OSError."""
    place = file.resolve()
    # Write directly to a device or pipe such as /dev/stdout, and to an existing file in a read-only folder.
    if file.exists() and not (place.is_file() and os.access(place.parent, os.W_OK)):
        yield file
        return
    with staging_folder(place.parent) as unfinished:
        yield unfinished / place.name
        if place.exists():
            shutil.copymode(place, unfinished / place.name)
        (unfinished / place.name).replace(place)


def write_atomically(file: Path, content: str | bytes) -> None:
    """Write a file atomically, encoding text as UTF-8. Raises OSError."""
    with atomic_file(file) as unfinished:
        unfinished.write_bytes(content.encode() if isinstance(content, str) else content)


@contextmanager
def scratch_folder() -> Iterator[Path]:
    """Yield a private temporary folder, and delete it afterwards. Raises OSError.

    Temporary folders that killed processes left behind are deleted too.
    """
    with staging_folder(Path(gettempdir()).resolve(), _SCRATCH) as made:
        yield made


@contextmanager
def staging_folder(folder: Path, prefix: str = STAGING_PREFIX) -> Iterator[Path]:
    """Yield a new, locked subfolder of `folder` for unfinished files, and delete the subfolder afterwards.

    Subfolders that killed processes left behind are deleted first. Their names begin with `prefix`.
    """
    with locked(folder):
        for left in [each for each in folder.iterdir() if each.name.startswith(prefix) and each.is_dir()]:
            if not _is_locked(left):
                shutil.rmtree(left, ignore_errors=True)
        made = Path(mkdtemp(dir=folder, prefix=prefix))
        lock = _lock(made)
    try:
        yield made
    finally:
        shutil.rmtree(made, ignore_errors=True)
        if lock is not None:
            os.close(lock)


@contextmanager
def locked(folder: Path) -> Iterator[None]:
    """Hold an exclusive lock on a folder for the duration of the `with` block."""
    lock = _lock(folder)
    try:
        yield
    finally:
        if lock is not None:
            os.close(lock)


def try_lock(file: IO[str]) -> bool:
    """Lock a file until it is closed or this process ends. Return False if the file is already locked."""
    if sys.platform == "linux":  # only emulations lock a file
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        except OSError:  # some network file systems have no locks
            pass
    return True


def _lock(folder: Path, *, wait: bool = True) -> int | None:
    """Lock a folder and return the file descriptor that holds the lock, or None if the system does not support locks.

    Raises BlockingIOError if the folder is already locked and `wait` is false.
    """
    try:
        flock = fcntl.flock
    except ImportError:  # Windows
        return None
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        flock(descriptor, fcntl.LOCK_EX if wait else fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(descriptor)
        raise
    except OSError:  # as on some network drives
        os.close(descriptor)
        return None
    return descriptor


def _is_locked(folder: Path) -> bool:
    """Return True if a writer holds the lock on this folder, or if that cannot be determined."""
    with suppress(OSError):
        lock = _lock(folder, wait=False)
        if lock is not None:
            os.close(lock)
            return False
    return True
