"""Watches what the user's modules do to files during a run, and undoes what a rerun has overwritten or removed.

A rerun works on the real files, so it behaves as any run would. An audit hook moves each file aside just before that
would destroy it. The run's open files follow the move, so nothing that the rerun writes can reach them.

Appending and writing in place are left alone, because other processes may write to such a file at the same time. The
hook does not see what compiled libraries and other programs do.
"""

from __future__ import annotations

import gc
import io
import os
import shutil
import sys
from collections.abc import Collection, Iterator
from contextlib import ExitStack, contextmanager, suppress
from contextvars import ContextVar
from functools import cache
from pathlib import Path
from tempfile import mkdtemp
from types import FrameType
from typing import IO, Any, Final

_EVENTS: Final = frozenset({"open", "os.mkdir", "os.remove", "os.rename", "os.rmdir", "os.symlink", "shutil.rmtree"})


class WrittenFiles:
    """Observes what the user's `modules` write, and lets them write it."""

    def __init__(self, modules: Collection[str]) -> None:
        self._modules = modules
        self._seen: set[tuple[object, ...]] = set()
        self._has_opened = False
        self._created: set[Path] = set()
        self._overwritten: set[Path] = set()
        self._renamed: set[Path] = set()
        """The new names of what was renamed."""

    def list_overwritten(self) -> list[str]:
        """List the files whose earlier content an import has discarded, without its own temporary ones."""
        return sorted(str(path) for path in self._overwritten if path.is_file())

    def finish(self) -> None:
        """Write out the modules' buffers, which the garbage collector would write during a later run, or never."""
        if self._has_opened:
            _flush_open_files()

    def observe(self, event: str, arguments: tuple[Any, ...]) -> None:
        """Take an audit event, which comes before its operation."""
        # A protocol may open its log for every message.
        if isinstance(arguments[0], int) or (key := (event, os.getcwd(), *map(str, arguments))) in self._seen:
            return
        self._seen.add(key)
        if event == "open":
            if arguments[2] & (os.O_WRONLY | os.O_RDWR) and self._is_users():
                self._before_open(Path(os.path.realpath(os.fsdecode(arguments[0]))), arguments[2])
        elif arguments[-1] in (None, -1) and self._is_users():  # otherwise the path is relative to a descriptor
            self._before_change(event, _absolute(arguments[0]), arguments[1])

    def _before_change(self, event: str, path: Path, target: Any) -> None:
        """`target` is the new name of a link, or of what is renamed."""
        if event == "os.rename":
            self._before_loss(path, needs_content=True)
            self._renamed.add(_absolute(target))
        if event in ("os.rename", "os.symlink"):
            path = _absolute(target)
        if not os.path.lexists(path):
            if event in ("os.mkdir", "os.rename", "os.symlink"):
                self._before_creation(path, is_own=True)
        elif _destroys(event, path):
            self._before_loss(path, needs_content=False)

    def _before_open(self, path: Path, flags: int) -> None:
        self._has_opened = True
        if flags & os.O_TRUNC and path.is_file():
            self._before_loss(path, needs_content=False)
        elif flags & os.O_CREAT and not path.exists():
            self._before_creation(path, is_own=bool(flags & os.O_TRUNC))

    def _before_loss(self, path: Path, *, needs_content: bool) -> None:
        """Act on a file or folder that is about to be emptied, removed or renamed."""
        if path not in self._created and _find_importer() in self._modules and os.path.lexists(path):
            self._overwritten.add(path)

    def _before_creation(self, path: Path, *, is_own: bool) -> None:
        """Act on a new file or folder. `is_own` is False if other processes may append to it, or use it as a lock."""
        self._created.add(path)

    def _is_users(self) -> bool:
        """Return True if the user's code has caused the current call, other than by importing something."""
        for frame in _stack():
            name = str(frame.f_globals.get("__name__"))
            if name in self._modules:
                return True
            if "importlib" in name.partition(".")[0]:  # bytecode, or the files of a library that stays loaded
                return False
        return False


class RestoredFiles(WrittenFiles):
    """Also keeps what the `modules` destroy, in a hidden folder. A process that is killed leaves it there."""

    def __init__(self, modules: Collection[str]) -> None:
        super().__init__(modules)
        self._changes: dict[Path, Path | None] = {}
        """In the order of their first change, the paths with where their originals are; None for new ones."""

    def restore(self) -> None:
        """Put the originals back, and remove what is new."""
        while self._changes:
            path, original = self._changes.popitem()
            with suppress(OSError):  # such as a new folder with a file that was appended to
                if _is_folder(path):
                    (os.rmdir if original is None and path not in self._renamed else shutil.rmtree)(path)
                elif original is None or _is_folder(original):
                    path.unlink(missing_ok=True)
                if original is None:
                    continue
                path.parent.mkdir(parents=True, exist_ok=True)
                original.replace(path)
                original.parent.rmdir()

    def keep_changes(self) -> None:
        """Discard the originals instead, because the modules stay in use with the files that they have opened."""
        for original in filter(None, self._changes.values()):
            shutil.rmtree(original.parent, ignore_errors=True)
        self._changes.clear()

    def _before_open(self, path: Path, flags: int) -> None:
        if not self._has_opened:
            _flush_open_files()  # what is appended must follow the run's own lines
        super()._before_open(path, flags)

    def _before_loss(self, path: Path, *, needs_content: bool) -> None:
        is_settled = path in self._changes or path in self._created or any(map(self._changes.get, path.parents))
        if is_settled or not (path.is_symlink() or path.is_file() or path.is_dir()):
            return
        if (original := _move_aside(path)) is not None:
            self._changes[path] = original
            _leave_stand_in(original, path, needs_content=needs_content)

    def _before_creation(self, path: Path, *, is_own: bool) -> None:
        self._created.add(path)
        if is_own:
            self._changes.setdefault(path, None)


def _destroys(event: str, path: Path) -> bool:
    """Return True if the operation will remove or replace what is at `path`, and not fail on it."""
    if not _is_folder(path):
        return event in ("os.remove", "os.rename")
    return event == "shutil.rmtree" or (event in ("os.rmdir", "os.rename") and not any(path.iterdir()))


def _move_aside(path: Path) -> Path | None:
    """Move `path` into a new hidden folder, and return where it is; None if it cannot move, as if open on Windows."""
    # The working directory comes first, because the user's code may list or clear the folder of `path`.
    for parent in (Path.cwd(), path.parent):
        with suppress(OSError):
            folder = Path(mkdtemp(prefix=".quorbit-before-rerun-", dir=parent))
            try:
                return path.rename(folder / path.name)
            except OSError:
                folder.rmdir()
    return None


def _leave_stand_in(original: Path, path: Path, *, needs_content: bool) -> None:
    if _is_folder(original):
        if needs_content:
            shutil.copytree(original, path, symlinks=True)
        else:
            path.mkdir()
    elif needs_content or original.is_symlink():
        shutil.copy2(original, path, follow_symlinks=False)
    else:
        path.touch()
        shutil.copymode(original, path)


def _is_folder(path: Path) -> bool:
    return path.is_dir() and not path.is_symlink()


def _absolute(name: str | bytes | os.PathLike[str]) -> Path:
    """Resolve the folder of a path, but not its last part, which may be a link."""
    path = Path(os.path.abspath(os.fsdecode(name)))
    return path.parent.resolve() / path.name


def _stack() -> Iterator[FrameType]:
    frame: FrameType | None = sys._getframe(1)
    while frame is not None:
        yield frame
        frame = frame.f_back


def _find_importer() -> str | None:
    """Return the name of the innermost module whose top level is running."""
    return next((frame.f_globals.get("__name__") for frame in _stack() if frame.f_code.co_name == "<module>"), None)


_ACTIVE: Final[ContextVar[WrittenFiles | None]] = ContextVar("watches file operations", default=None)


@contextmanager
def watching(files: WrittenFiles | None) -> Iterator[None]:
    """Tell `files` of the file operations of the `with` block, in this thread."""
    _add_hook()
    before = _ACTIVE.set(files)
    try:
        yield
    finally:
        _ACTIVE.reset(before)


def active_files() -> WrittenFiles | None:
    return _ACTIVE.get()


@cache
def _add_hook() -> None:
    """Add the audit hook once, because it cannot be removed."""
    sys.addaudithook(_on_audit)


def _on_audit(event: str, arguments: tuple[Any, ...]) -> None:
    if event in _EVENTS and (files := _ACTIVE.get()) is not None:
        with watching(None), suppress(OSError):  # an error would abort the user's own operation
            files.observe(event, arguments)


def _flush_open_files() -> None:
    for stream in gc.get_objects():
        if type(stream) in (io.TextIOWrapper, io.BufferedWriter):
            with suppress(OSError, ValueError, RuntimeError):  # it may be closed, or in use
                stream.flush()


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
