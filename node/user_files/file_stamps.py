"""Tells whether a file has changed, and whether it only takes this process's output."""

import os
import stat
from contextlib import suppress
from functools import cache, lru_cache
from hashlib import blake2b
from io import FileIO
from pathlib import Path
from typing import Final

_MOST_HASHED_BYTES: Final = 2**24
"""A larger file is stamped by its size, because each worker would have to read it."""


def stamp(path: str | Path) -> str:
    """Return a text that changes when the file does, and is equal for a copy. It is empty for a missing file."""
    try:
        found = os.stat(path)
        if not stat.S_ISREG(found.st_mode) or found.st_size > _MOST_HASHED_BYTES:
            return str(found.st_size)
        return _hash_content(os.fspath(path), found.st_size, found.st_mtime_ns, found.st_ctime_ns, found.st_ino)
    except OSError, ValueError:
        return ""


@lru_cache(maxsize=4096)
def _hash_content(path: str, *version: object) -> str:
    with FileIO(path) as file:  # a wrapper of the user's around `open` would be recorded, and so end up here again
        return blake2b(file.readall(), digest_size=16).hexdigest()


def is_own_output(found: os.stat_result) -> bool:
    """Return True for a file into which this process's stdout or stderr is redirected, also through `tee`."""
    return (found.st_dev, found.st_ino) in list_own_outputs()


def list_own_outputs() -> set[tuple[int, int]]:
    """Return the device and the inode of each such file."""
    files = []
    for descriptor in (1, 2):
        with suppress(OSError):  # it may be closed
            output = os.fstat(descriptor)
            files += _list_piped_files(output.st_ino) if stat.S_ISFIFO(output.st_mode) else [output]
    return {(file.st_dev, file.st_ino) for file in files}


@cache
def _list_piped_files(pipe: int) -> list[os.stat_result]:
    """Return the files that are open for writing in the processes whose stdin is `pipe`. Only Linux shows them."""
    files = []
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # another user's, or one that has ended
            if os.readlink(process / "fd/0") == f"pipe:[{pipe}]":
                files += [link.stat() for link in (process / "fd").iterdir() if link.lstat().st_mode & stat.S_IWUSR]
    return files
