"""Watches the files that the user's modules write during a run, and gives a rerun temporary files in their place.

The run's own files are never moved or emptied, so a process that is killed during a rerun loses nothing. Only Python's
functions for files are intercepted: a compiled library or another program that opens a file by name is not seen.
"""

from __future__ import annotations

import gc
import io
import os
import shutil
import sys
from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, contextmanager, suppress
from contextvars import ContextVar
from functools import cached_property, partial, update_wrapper
from pathlib import Path
from tempfile import TemporaryDirectory
from types import FrameType
from typing import IO, Any, Final, NamedTuple
from weakref import WeakKeyDictionary

_WRITING: Final = os.O_WRONLY | os.O_RDWR
_REPLACING: Final = os.O_WRONLY | os.O_CREAT | os.O_TRUNC
_UPDATING: Final = os.O_RDWR | os.O_CREAT


class _Caller(NamedTuple):
    """How the user's code takes part in a call."""

    is_importing: bool
    """True if the innermost import in progress is that of one of the user's modules."""
    is_direct: bool
    """True if no library but Python's own stands between the user's code and the call."""


class WrittenFiles:
    """Observes what the user's `modules` write, and lets them write it."""

    def __init__(self, modules: Collection[str]) -> None:
        self._modules = modules
        self._emptied: set[str] = set()
        self._made: set[str] = set()
        """The files and folders that were not there before."""
        self.streams: WeakKeyDictionary[IO[Any], str] = WeakKeyDictionary()
        """The files that were opened for writing, with their real paths."""

    def find_caller(self) -> _Caller | None:
        """Return None if the current call is Quorbit's own."""
        frames = [(str(each.f_globals.get("__name__")), each.f_code.co_name) for each in _stack()]
        if not any(module in self._modules for module, _ in frames):
            return None
        outside = (module for module, _ in frames if module != __name__)
        nearest = next(each for each in outside if each in self._modules or not _is_standard(each))
        importing = next((module for module, function in frames if function == "<module>"), None)
        return _Caller(importing in self._modules, nearest in self._modules)

    def redirect(self, path: str, flags: int) -> str | None:
        """Return the file to open with `flags` in place of the real `path`, or None to open that."""
        if flags & os.O_CREAT and not os.path.exists(path) and path not in self._emptied:
            self._made.add(path)
        elif flags & os.O_TRUNC and os.path.isfile(path) and (caller := self.find_caller()) and caller.is_importing:
            self._emptied.add(path)
        return None

    def list_overwritten(self) -> list[str]:
        """List the files whose earlier content an import has discarded, without its own temporary ones."""
        return sorted(filter(os.path.isfile, self._emptied - self._made))

    def spares_folder(self, path: str) -> bool:
        """Return True if the folder must stay, although the caller wants to remove or rename it."""
        return False

    def has_folder(self, path: str) -> bool:
        """Return True if the folder that the caller wants to make is only still there because it was spared."""
        return False

    def flush(self) -> None:
        """Write out the buffers, which the garbage collector would write during a later run, or never."""
        for stream in list(self.streams):
            with suppress(OSError, ValueError):  # it may be closed
                stream.flush()


class DivertedFiles(WrittenFiles):
    """Gives the user's `modules` temporary copies of the files that they change. They read back what they wrote.

    New files are made as usual unless they are appended to, because locks and other programs need them by name.
    With `before_run`, so are the files that a library opens after the import, because it may keep them for the run.
    """

    def __init__(self, modules: Collection[str], cleanup: ExitStack, *, before_run: bool) -> None:
        super().__init__(modules)
        self._cleanup, self._before_run = cleanup, before_run
        self._copies: dict[str, str] = {}
        self._tails: set[str] = set()
        """The files whose copies have only the appended part, because a long log is slow to copy and rarely read."""
        self._spared: set[str] = set()

    @cached_property
    def _folder(self) -> str:
        return self._cleanup.enter_context(TemporaryDirectory(prefix="quorbit-", ignore_cleanup_errors=True))

    def redirect(self, path: str, flags: int) -> str | None:
        is_appending = bool(flags & os.O_APPEND and flags & os.O_WRONLY)
        if path not in self._copies:
            if not flags & _WRITING or not self._needs_copy(path, is_appending):
                return None
            self._copies[path] = os.path.join(self._folder, str(len(self._copies)))
            if os.path.isfile(path):
                Path(self._copies[path]).touch()
                self._tails.add(path)
        elif self.find_caller() is None:
            return None
        if path in self._tails and not is_appending:
            self._tails.remove(path)
            if not flags & os.O_TRUNC:
                _prepend(path, self._copies[path])
        return self._copies[path]

    def _needs_copy(self, path: str, is_appending: bool) -> bool:
        if not self._is_diverted_call():
            return False
        if not os.path.exists(path) and not is_appending:
            self._made.add(path)
        if os.path.dirname(path) in self._made or (path in self._made and not is_appending):
            return False
        return os.path.isfile(path) or (not os.path.exists(path) and os.path.isdir(os.path.dirname(path)))

    def _is_diverted_call(self) -> bool:
        caller = self.find_caller()
        return caller is not None and (caller.is_importing or caller.is_direct or not self._before_run)

    def spares_folder(self, path: str) -> bool:
        if path in self._made or not os.path.isdir(path) or not self._is_diverted_call():
            return False
        self._spared.add(path)
        return True

    def has_folder(self, path: str) -> bool:
        if not os.path.exists(path):
            self._made.add(path)
        return any(map(Path(path).is_relative_to, self._spared)) and os.path.isdir(path)

    def reconnect(self) -> None:
        """Make the files that are still open append to the real ones, for modules that stay in use."""
        self.flush()
        for stream, path in list(self.streams.items()):
            if path in self._copies and not stream.closed:
                with open(path, "a+b", buffering=0) as real:
                    os.dup2(real.fileno(), stream.fileno(), inheritable=False)


def _stack() -> Iterator[FrameType]:
    frame: FrameType | None = sys._getframe(1)
    while frame is not None:
        yield frame
        frame = frame.f_back


def _is_standard(module: str) -> bool:
    return module.partition(".")[0] in sys.stdlib_module_names


def _prepend(real: str, copy: str) -> None:
    """Put the content of `real` before that of `copy`, which may be open for appending."""
    tail = Path(copy).read_bytes()
    shutil.copyfile(real, copy)
    with open(copy, "ab") as stream:
        stream.write(tail)


_ACTIVE: Final[ContextVar[WrittenFiles | None]] = ContextVar("intercepts file operations", default=None)
"""Without one, our functions only pass their calls on: in other threads, and where a library has kept them."""


@contextmanager
def intercepting(files: WrittenFiles) -> Iterator[None]:
    """Pass the file operations of the `with` block through `files`, and flush what it has opened at the end."""
    with ExitStack() as afterwards:
        for module, name, wrapper in _WRAPPERS if active_files() is None else ():
            if (original := getattr(sys.modules.get(module), name, None)) is not None:
                afterwards.callback(setattr, sys.modules[module], name, original)
                setattr(sys.modules[module], name, update_wrapper(partial(wrapper, original), original))
        afterwards.callback(files.flush)
        with _intercepting_as(files):
            yield


@contextmanager
def _intercepting_as(files: WrittenFiles | None) -> Iterator[None]:
    before = _ACTIVE.set(files)
    try:
        yield
    finally:
        _ACTIVE.reset(before)


def active_files() -> WrittenFiles | None:
    return _ACTIVE.get()


def _real(path: Any) -> str:
    with _intercepting_as(None):
        return os.path.realpath(os.fsdecode(path))


def _redirect(path: Any, flags: int) -> Any:
    files = active_files()
    with _intercepting_as(None):
        return path if files is None else files.redirect(_real(path), flags) or path


def _open(original: Callable[..., IO[Any]], file: Any, *arguments: Any, **options: Any) -> IO[Any]:
    files = active_files()
    if files is None or isinstance(file, int) or len(arguments) > 6 or options.get("opener") is not None:
        return original(file, *arguments, **options)
    # With an opener, the stream keeps the name that was asked for.
    stream = original(file, *arguments, **options | {"opener": lambda path, flags: os.open(path, flags, 0o666)})
    if stream.writable():
        files.streams[stream] = _real(file)
    return stream


def _open_descriptor(original: Callable[..., int], path: Any, flags: int, *arguments: Any, **options: Any) -> int:
    is_by_name = options.get("dir_fd") is None
    return original(_redirect(path, flags) if is_by_name else path, flags, *arguments, **options)


def _inspect(original: Callable[..., object], path: Any, *arguments: Any, **options: Any) -> object:
    is_by_name = not isinstance(path, int) and options.get("dir_fd") is None and options.get("follow_symlinks", True)
    return original(_redirect(path, os.O_RDONLY) if is_by_name else path, *arguments, **options)


def _connect(original: Callable[..., object], database: Any, *arguments: Any, **options: Any) -> object:
    # A copy would lack what a write-ahead log still holds.
    is_whole_file = database not in ("", ":memory:") and not options.get("uri") and not _has_wal(database)
    return original(_redirect(database, _UPDATING) if is_whole_file else database, *arguments, **options)


def _has_wal(database: Any) -> bool:
    return os.path.exists(f"{os.fsdecode(database)}-wal")


def _remove(original: Callable[..., None], path: Any, *, dir_fd: int | None = None) -> None:
    is_file = dir_fd is None and not os.path.islink(path)
    original(_redirect(path, os.O_WRONLY | os.O_TRUNC) if is_file else path, dir_fd=dir_fd)


def _rename(original: Callable[..., None], src: Any, dst: Any, **folders: int | None) -> None:
    if (files := active_files()) is None or any(folders.values()) or os.path.islink(src):
        original(src, dst, **folders)
    elif not files.spares_folder(_real(src)):
        moved = _redirect(src, os.O_RDWR), _redirect(dst, _REPLACING)
        with _intercepting_as(None):  # the temporary folder may be on another file system
            (original if moved == (src, dst) else shutil.move)(*moved)


def _remove_tree(original: Callable[..., None], path: Any, *arguments: Any, **options: Any) -> None:
    if (files := active_files()) is None or not files.spares_folder(_real(path)):
        original(path, *arguments, **options)


def _make_folder(original: Callable[..., None], path: Any, *arguments: Any, **options: Any) -> None:
    if (files := active_files()) is None or not files.has_folder(_real(path)):
        original(path, *arguments, **options)


_WRAPPERS: Final[tuple[tuple[str, str, Callable[..., object]], ...]] = (
    ("builtins", "open", _open),
    ("io", "open", _open),
    ("os", "open", _open_descriptor),
    ("os", "stat", _inspect),
    ("os", "utime", _inspect),
    ("os", "remove", _remove),
    ("os", "unlink", _remove),
    ("os", "rename", _rename),
    ("os", "replace", _rename),
    ("os", "mkdir", _make_folder),
    ("shutil", "rmtree", _remove_tree),
    ("sqlite3", "connect", _connect),
)


@contextmanager
def muting_open_logs() -> Iterator[None]:
    """Discard what the `with` block writes to text files that are open already, as those of a first import are.

    Binary files are left alone, because a gap would corrupt a compressed one.
    """
    with ExitStack() as afterwards, open(os.devnull, "wb") as nowhere:
        for stream in filter(_is_open_log, gc.get_objects()):
            stream.flush()
            descriptor = stream.fileno()
            afterwards.callback(_unmute, stream, os.dup(descriptor))
            os.dup2(nowhere.fileno(), descriptor, inheritable=False)
        yield


def _is_open_log(stream: Any) -> bool:
    with suppress(ValueError):  # it may be detached
        if type(stream) is io.TextIOWrapper and type(stream.buffer) is io.BufferedWriter and not stream.closed:
            return isinstance(stream.name, str) and os.path.isfile(stream.name)
    return False


def _unmute(stream: IO[str], saved: int) -> None:
    if not stream.closed:
        stream.flush()
        os.dup2(saved, stream.fileno(), inheritable=False)
    os.close(saved)
