"""Finds the files that this process has open for writing, and flushes or diverts them."""

from __future__ import annotations

import gc
import io
import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import IO, Any


def flush_open_files() -> None:
    for stream in gc.get_objects():
        if type(stream) in (io.TextIOWrapper, io.BufferedWriter):
            with suppress(OSError, ValueError, RuntimeError):  # it may be closed, or in use
                stream.flush()


def find_open_files() -> dict[io.FileIO, Path]:
    """Return the files that this process has opened by name for writing, with their paths."""
    streams = (each for each in gc.get_objects() if type(each) is io.FileIO and not each.closed and each.writable())
    named = (each for each in streams if isinstance(each.name, str | os.PathLike))
    return {each: Path(os.path.realpath(each.name)) for each in named}


@contextmanager
def muting_open_logs() -> Iterator[None]:
    """Discard what the `with` block writes to text files that are open already, as those of a first import are.

    Binary files are left alone, because a gap would corrupt a compressed one.
    """
    with ExitStack() as afterwards:
        for stream in filter(_is_open_log, gc.get_objects()):
            stream.flush()
            afterwards.callback(_unmute, stream, os.dup(stream.fileno()))
            _mute(stream.fileno())
        yield


def _is_open_log(stream: Any) -> bool:
    with suppress(ValueError):  # it may be detached
        if type(stream) is io.TextIOWrapper and type(stream.buffer) is io.BufferedWriter and not stream.closed:
            return isinstance(stream.name, str) and os.path.isfile(stream.name)
    return False


def divert_new_files(earlier: Mapping[io.FileIO, Path], is_affected: Callable[[Path], bool]) -> None:
    """Let affected text files that are not among the `earlier` ones go on at the end of what now has their name.

    A library may hold such a log for later runs. Binary files are muted, because a compressor writes when it is closed.
    """
    logs = {stream.buffer.raw for stream in gc.get_objects() if _is_open_log(stream)}
    first = {path: stream for stream, path in earlier.items() if not stream.closed}
    for stream, path in find_open_files().items():
        if stream in earlier or not is_affected(path):
            continue
        with suppress(OSError):
            if stream not in logs:
                _mute(stream.fileno())
            elif path in first:  # they must share a position
                os.dup2(first[path].fileno(), stream.fileno(), inheritable=False)
            else:
                with path.open("ab") as log:
                    os.dup2(log.fileno(), stream.fileno(), inheritable=False)


def _mute(descriptor: int) -> None:
    with open(os.devnull, "wb") as nowhere:
        os.dup2(nowhere.fileno(), descriptor, inheritable=False)


def _unmute(stream: IO[str], saved: int) -> None:
    if not stream.closed:
        stream.flush()
        os.dup2(saved, stream.fileno(), inheritable=False)
    os.close(saved)
