"""Records which files the user's modules read and write, and can keep them from writing.

An audit hook sees what Python opens. `unseen_files` covers what compiled libraries and other programs may write.
"""

import os
import stat
import sys
import sysconfig
import threading
import time
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from types import FrameType
from typing import Any, Final, NamedTuple
from weakref import WeakKeyDictionary

from quorbit.node.run_isolation import is_isolating
from quorbit.node.user_files.file_stamps import is_own_output, stamp

STARTED_NS: Final = time.time_ns()
"""A time before this process started any replica program."""
LIBRARY_FOLDERS: Final = ("site-packages", "dist-packages")
_REMOVALS: Final = ("os.remove", "os.rmdir", "shutil.rmtree")
_PROGRAMS: Final = ("os.posix_spawn", "os.system", "subprocess.Popen")
_TEMPORARY: Final = ("tempfile.mkdtemp", "tempfile.mkstemp")
_CHANGES: Final = ("os.mkdir", "os.rename", "os.truncate", "sqlite3.connect", *_REMOVALS)
_THREAD_START: Final = "_thread.start_joinable_thread"
_EVENTS: Final = frozenset({"open", _THREAD_START, *_CHANGES, *_PROGRAMS, *_TEMPORARY})
_IMPORT_SYSTEM: Final = ("importlib._bootstrap", "_frozen_importlib", "zipimport", "quorbit.node.fresh_modules")
_STANDARD_LIBRARY: Final = sysconfig.get_path("stdlib") + os.sep
_KERNEL: Final = ("/proc/", "/sys/")


class RefusedWriteError(BaseException):
    """Stops the user's code before it writes `path`. Like Ctrl-C, it passes the handlers that blame a protocol."""

    def __init__(self, path: str, *, is_too_late: bool = False) -> None:
        super().__init__(path)
        self.path = path
        self.is_too_late = is_too_late
        """True if a library, a program or an earlier thread has written the file all the same."""


@dataclass
class FileUse:
    """What a module has done to files, which are named by their absolute paths."""

    read: dict[str, str] = field(default_factory=dict)
    """The `stamp` that each file had when it was last opened."""
    written: set[str] = field(default_factory=set)
    written_on_import: set[str] = field(default_factory=set)
    discarded_on_import: set[str] = field(default_factory=set)
    """The files whose earlier content its top level has discarded, without reading it."""
    databases: set[str] = field(default_factory=set)
    """The files that it has given to SQLite, which may read or write them."""
    starts_programs: bool = False
    output: str | None = None
    """A file that changed during a run, and that a library, a program or a worker may have written."""


class _Callers(NamedTuple):
    modules: list[str]
    is_import: bool


@dataclass(eq=False)
class _Refusal:
    modules: Collection[str]
    error: RefusedWriteError | None = None
    """That of the first write."""


class _ThreadOrigin(NamedTuple):
    """The modules that have started a thread, and the refusal that held for them then."""

    modules: list[str]
    refusal: _Refusal | None


_USES: Final[defaultdict[str, FileUse]] = defaultdict(FileUse)
"""By the file of the module, or by its name if it has none, as in a notebook."""
_SCRATCH: Final[set[str]] = set()
"""The files and folders that `tempfile` has made for those modules."""
_REFUSAL: Final[ContextVar[_Refusal | None]] = ContextVar("refuses writes", default=None)
_REFUSALS: Final[list[_Refusal]] = []
"""Those that hold now, in any thread."""
_THREADS: Final[WeakKeyDictionary[threading.Thread, _ThreadOrigin]] = WeakKeyDictionary()


@cache
def watch_files() -> None:
    """Begin to record, once, because an audit hook cannot be removed."""
    sys.addaudithook(_on_audit)


def module_key(variables: dict[str, Any]) -> str:
    """Return the name under which the module with these global variables is recorded."""
    file = variables.get("__file__")
    return os.path.abspath(file) if isinstance(file, str) else str(variables.get("__name__"))


def use_of(modules: Collection[str]) -> FileUse:
    """Return what these modules have done together."""
    total = FileUse()
    for use in (_USES[module] for module in modules if module in _USES):
        total.read |= use.read
        total.written |= use.written
        total.written_on_import |= use.written_on_import
        total.discarded_on_import |= use.discarded_on_import
        total.databases |= use.databases
        total.starts_programs |= use.starts_programs
        total.output = total.output or use.output
    return total


def count_reads() -> int:
    """Return a number that grows when a module opens a file for the first time."""
    return sum(len(use.read) for use in list(_USES.values()))  # another thread may add a module


def add_reads(modules: Collection[str], read: Mapping[str, str]) -> None:
    """Record the files that these modules have read in another process."""
    for module in modules:
        _USES[module].read.update(read)


def add_output(modules: Collection[str], output: str) -> None:
    """Record a file that these modules have written where this process's audit hook did not see it."""
    for module in modules:
        _USES[module].output = output


@contextmanager
def refusing_writes(modules: Collection[str]) -> Iterator[None]:
    """End the `with` block with `RefusedWriteError` before one of the `modules` changes a file.

    That holds in this thread, and in those that the modules start within the block. Their earlier threads must go on
    afterwards, so a write of those is only reported.
    """
    watch_files()
    refusal = _Refusal(modules)
    before = _REFUSAL.set(refusal)
    _REFUSALS.append(refusal)
    try:
        yield
    finally:
        _REFUSAL.reset(before)
        _REFUSALS.remove(refusal)
        if refusal.error is not None:  # also if the user's code has caught it
            raise refusal.error


def _on_audit(event: str, arguments: tuple[Any, ...]) -> None:
    if event == "exec":
        _forget_reloaded(arguments[0])
    elif event in _EVENTS and (callers := _find_callers(sys._getframe().f_back)).modules:
        with suppress(OSError, ValueError):  # the user's own call reports a bad path
            _record(event, arguments, callers)


def _forget_reloaded(code: object) -> None:
    """Forget a module that the user's script loads again.

    A command or a worker remembers, because a library may cache what only its first run has read.
    """
    if _USES and getattr(code, "co_name", "") == "<module>" and not is_isolating():
        _USES.pop(getattr(code, "co_filename", ""), None)


def _find_callers(frame: FrameType | None) -> _Callers:
    """Return the modules that have caused the current call, up to the code of Quorbit that has called them."""
    modules: list[str] = []
    is_import = False
    while frame is not None:
        name = str(frame.f_globals.get("__name__"))
        if name.startswith("quorbit.") and not name.startswith(_IMPORT_SYSTEM):
            return _Callers(modules, is_import)
        if name == "tempfile" and frame.f_code.co_name == "_get_default_tempdir":  # it tries to write a file
            return _Callers([], is_import)
        # `pkgutil` reads data files with the loader's `get_data`, whose caller shows whether it is an import.
        if name.startswith(_IMPORT_SYSTEM) and frame.f_code.co_name == "get_data":
            pass
        elif name.startswith(_IMPORT_SYSTEM):
            is_import = True
            if not modules or _is_library(modules[-1]):  # bytecode, or a library that stays loaded
                return _Callers(modules, is_import)
        elif name.partition(".")[0] not in sys.stdlib_module_names:
            modules.append(module_key(frame.f_globals))
        if name == "__main__" and frame.f_code.co_name == "<module>":
            # What the user's script does between runs is no part of them, but the modules that it imports are.
            return _Callers(modules[:-1] if is_import else [], is_import)
        frame = frame.f_back
    return _Callers([*modules, *_find_thread_origin().modules], is_import)


def _find_thread_origin() -> _ThreadOrigin:
    return _THREADS.get(threading.current_thread(), _ThreadOrigin([], None))


def _is_library(file: str) -> bool:
    return file.startswith(_STANDARD_LIBRARY) or not set(Path(file).parts).isdisjoint(LIBRARY_FOLDERS)


def _record(event: str, arguments: tuple[Any, ...], callers: _Callers) -> None:
    if event == _THREAD_START:
        if isinstance(thread := getattr(arguments[0], "__self__", None), threading.Thread):
            _THREADS[thread] = _ThreadOrigin(callers.modules, _REFUSAL.get() or _find_thread_origin().refusal)
        return
    uses = [_USES[module] for module in callers.modules]
    if event in _PROGRAMS:
        for use in uses:
            use.starts_programs = True
        return
    if (path := _path_of(event, arguments)) is None:
        return
    if event in _TEMPORARY:
        _SCRATCH.add(path)
    elif event == "os.rename":
        for each in filter(None, (path, _path_of(event, arguments[1:]))):
            _record_write(each, callers, discards=each != path)
    elif _writes(event, arguments, path):
        discards = event in _REMOVALS or (event == "open" and bool(arguments[2] & os.O_TRUNC))
        _record_write(path, callers, discards=discards)
    elif event in ("open", "sqlite3.connect") and not _is_scratch(path):
        for use in uses:
            use.read[path] = stamp(path)
            if event == "sqlite3.connect":
                use.databases.add(path)


def _path_of(event: str, arguments: tuple[Any, ...]) -> str | None:
    """Return the file that an event concerns, or None if it is no file of the user's, or is not given by its path."""
    name = arguments[0]
    if not isinstance(name, str | bytes | os.PathLike):
        return None
    if event in ("os.mkdir", *_REMOVALS) and arguments[-1] not in (None, -1):  # relative to a descriptor
        return None
    text = os.fsdecode(name)
    if event == "sqlite3.connect":
        text, _, options = text.removeprefix("file:").partition("?")
        if text in ("", ":memory:") or "mode=memory" in options:
            return None
    path = os.path.abspath(text)
    if event == "open" and os.path.exists(path):
        found = os.stat(path)
        if not stat.S_ISREG(found.st_mode) or is_own_output(found):
            return None
    return None if path.startswith(_KERNEL) else path


def _writes(event: str, arguments: tuple[Any, ...], path: str) -> bool:
    if event == "open":
        return bool(arguments[2] & (os.O_WRONLY | os.O_RDWR))
    if event in ("os.mkdir", "sqlite3.connect"):
        return not os.path.lexists(path)
    return event in _CHANGES and os.path.lexists(path)


def _is_scratch(path: str) -> bool:
    return bool(_SCRATCH) and not _SCRATCH.isdisjoint(map(str, (path, *Path(path).parents)))


def _record_write(path: str, callers: _Callers, *, discards: bool) -> None:
    if _is_scratch(path):
        return
    _refuse_write(path, callers.modules)
    for use in (_USES[module] for module in callers.modules):
        use.written.add(path)
        if callers.is_import:
            use.written_on_import.add(path)
            if discards and path not in use.read and os.path.exists(path):
                use.discarded_on_import.add(path)


def _refuse_write(path: str, modules: Collection[str]) -> None:
    origin, own = _find_thread_origin(), _REFUSAL.get()
    for refusal in _REFUSALS[::-1]:
        is_stopped = refusal is (own or origin.refusal)
        if any(module in refusal.modules for module in (modules if is_stopped else origin.modules)):
            refusal.error = refusal.error or RefusedWriteError(path, is_too_late=not is_stopped)
            if is_stopped:
                raise RefusedWriteError(path) if own else SystemExit  # which ends a thread without a traceback
