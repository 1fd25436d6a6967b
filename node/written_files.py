"""Watches what the user's modules do to files during a run, and puts back the logs that a rerun has overwritten.

A rerun works on the real files, so it behaves as any run would. An audit hook keeps a file's original just before an
import would destroy it.

Other processes and libraries may rely on any other file, such as a new one, or one that is read and updated.
Those are left alone. The hook does not see what compiled libraries and other programs do.
"""

from __future__ import annotations

import io
import os
import shutil
import sys
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from enum import Enum, auto
from functools import cache
from pathlib import Path
from tempfile import mkdtemp
from types import FrameType
from typing import Any, Final

from quorbit.node.open_files import divert_new_files, find_open_files, flush_open_files

_CHANGES: Final = ("os.mkdir", "os.remove", "os.rename", "os.rmdir", "shutil.rmtree")
_EVENTS: Final = frozenset({"open", "sqlite3.connect", *_CHANGES})
_SQLITE_SUFFIXES: Final = ("-wal", "-shm")
"""An open database has a part of its content in files with these suffixes."""


class _Loss(Enum):
    """What is about to happen to a file or folder."""

    EMPTIED = auto()
    REMOVED = auto()
    RENAMED = auto()


class WrittenFiles:
    """Observes what the user's `modules` write, and lets them write it."""

    def __init__(self, modules: Collection[str]) -> None:
        self._modules = modules
        self._seen: set[tuple[object, ...]] = set()
        self._has_changed = False
        self._created: set[Path] = set()
        self._read: set[Path] = set()
        self._overwritten: set[Path] = set()

    def list_overwritten(self) -> list[str]:
        """List the files whose earlier content an import has discarded, without its own temporary ones."""
        return sorted(str(path) for path in self._overwritten if path.is_file())

    def finish(self) -> None:
        """Write out the modules' buffers, which the garbage collector would write during a later run, or never."""
        if self._has_changed:
            flush_open_files()

    def observe(self, event: str, arguments: tuple[Any, ...]) -> None:
        """Take an audit event, which comes before its operation."""
        if not isinstance(arguments[0], str | bytes | os.PathLike):
            return
        # A protocol may open its log for every message.
        if (key := (event, os.getcwd(), *map(str, arguments))) in self._seen:
            return
        self._seen.add(key)
        if not self._is_users():
            return
        if event not in _CHANGES:
            flags = arguments[2] if event == "open" else os.O_RDWR | os.O_CREAT
            self._before_open(Path(os.path.realpath(os.fsdecode(arguments[0]))), flags)
        elif arguments[-1] in (None, -1):  # otherwise the path is relative to a descriptor
            self._before_change(event, _absolute(arguments[0]), arguments[1])

    def _before_change(self, event: str, path: Path, new_name: Any) -> None:
        self._note_change()
        if event == "os.rename":
            self._before_loss(path, _Loss.RENAMED)
            path = _absolute(new_name)
        if not os.path.lexists(path):
            if event in ("os.mkdir", "os.rename"):
                self._created.add(path)
        elif _destroys(event, path):
            self._before_loss(path, _Loss.REMOVED)

    def _before_open(self, path: Path, flags: int) -> None:
        if not flags & (os.O_WRONLY | os.O_RDWR):
            if not any(frame.f_globals.get("__name__") == "shutil" for frame in _stack()):  # a backup is no update
                self._read.add(path)
            return
        self._note_change()
        if flags & os.O_TRUNC and path.is_file():
            self._before_loss(path, _Loss.EMPTIED)
        elif flags & os.O_CREAT and not path.exists():
            self._created.add(path)

    def _note_change(self) -> None:
        if not self._has_changed:
            self._before_first_change()
        self._has_changed = True

    def _before_first_change(self) -> None:
        """Act before the modules first write, rename or remove anything."""

    def _before_loss(self, path: Path, loss: _Loss) -> None:
        if self._is_discarded_on_import(path):
            self._overwritten.add(path)

    def _is_discarded_on_import(self, path: Path) -> bool:
        """Return True if an import is running, and has neither made nor read what is at `path`."""
        is_known = path in self._read or not self._created.isdisjoint((path, *path.parents))
        return not is_known and _find_importer() in self._modules and os.path.lexists(path)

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
    """Keeps what the `modules` destroy on import, and the open logs that they empty at any time.

    The originals lie in a hidden folder, where a process that is killed leaves them.
    """

    def __init__(self, modules: Collection[str]) -> None:
        super().__init__(modules)
        self._process, self._working_directory = os.getpid(), Path.cwd()
        self._open_before: dict[io.FileIO, Path] = {}
        """The run's own open files."""
        self._hidden: dict[Path, Path] = {}
        """The hidden folders, by their parents."""
        self._originals: dict[Path, Path] = {}
        """Where each path's original is, in the order of their loss."""
        self._copied: set[Path] = set()
        """The files that were only emptied. They keep their inode, because other processes may lock them."""

    def restore(self) -> None:
        """Put the originals back. Ctrl-C takes effect only afterwards."""
        try:
            for path, original in reversed(self._originals.items()):
                with suppress(OSError):  # the original then stays in the hidden folder
                    self._put_back(path, original)
            if self._originals:
                divert_new_files(self._open_before, self._is_kept)
        except KeyboardInterrupt:
            self.restore()
            raise
        for folder in self._hidden.values():
            with suppress(OSError):
                folder.rmdir()

    def keep_changes(self) -> None:
        """Discard the originals instead, because the modules stay in use with the files that they have opened."""
        self._originals.clear()
        for folder in self._hidden.values():
            shutil.rmtree(folder, ignore_errors=True)

    def _is_kept(self, path: Path) -> bool:
        return not self._originals.keys().isdisjoint((path, *path.parents))

    def _put_back(self, path: Path, original: Path) -> None:
        if not os.path.lexists(original):
            return
        if _is_folder(path):
            shutil.rmtree(path)
        elif _is_folder(original):
            path.unlink(missing_ok=True)
        path.parent.mkdir(parents=True, exist_ok=True)
        if path in self._copied:
            shutil.copyfile(original, path)
        else:
            original.replace(path)
        original.unlink(missing_ok=True)  # a rename also leaves it if both are links to one file

    def _before_first_change(self) -> None:
        flush_open_files()  # what is appended must follow the run's own lines
        self._open_before = find_open_files()

    def _before_loss(self, path: Path, loss: _Loss) -> None:
        is_open_log = loss is _Loss.EMPTIED and path in self._open_before.values()
        is_wanted = is_open_log or self._is_discarded_on_import(path)
        if not is_wanted or self._is_kept(path) or os.getpid() != self._process:
            return
        if loss is _Loss.EMPTIED:
            self._copied.add(path)
        if self._set_aside(path, loss) and loss is _Loss.REMOVED:
            for part in (Path(f"{path}{suffix}") for suffix in _SQLITE_SUFFIXES):
                if part.is_file() and self._set_aside(part, loss):
                    part.unlink()

    def _set_aside(self, path: Path, loss: _Loss) -> bool:
        """Keep the original of `path`. Return False if that cannot be done, as for an open file on Windows."""
        name = f"{len(self._originals)}-{path.name}"
        # It must stay on its file system. Its own folder comes last, because the user's code may list or clear that.
        for parent in (self._working_directory, path.parent.parent, path.parent):
            with suppress(OSError):
                if parent not in self._hidden:
                    self._hidden[parent] = Path(mkdtemp(prefix=".quorbit-before-rerun-", dir=parent))
                original = self._originals[path] = self._hidden[parent] / name
                _keep_original(path, original, loss)
            if os.path.lexists(self._originals.get(path) or ""):
                return True
        return False


def _destroys(event: str, path: Path) -> bool:
    """Return True if the operation will remove or replace what is at `path`, and not fail on it."""
    if not _is_folder(path):
        return event in ("os.remove", "os.rename")
    return event == "shutil.rmtree" or (event in ("os.rmdir", "os.rename") and not any(path.iterdir()))


def _keep_original(path: Path, original: Path, loss: _Loss) -> None:
    """Keep what is at `path` as `original`, and leave in its place what the operation needs."""
    if loss is _Loss.EMPTIED:
        shutil.copyfile(path, f"{original}.partial")
        os.rename(f"{original}.partial", original)
        return
    if loss is _Loss.REMOVED and not _is_folder(path):
        # With a hard link, readers see no gap before a replacement. Systems without such links move the file instead.
        with suppress(OSError, NotImplementedError):
            os.link(path, original, follow_symlinks=False)
            return
    path.rename(original)
    if _is_folder(original):
        if loss is _Loss.RENAMED:
            shutil.copytree(original, path, symlinks=True)
        else:
            path.mkdir()
    else:
        shutil.copy2(original, path, follow_symlinks=False)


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
