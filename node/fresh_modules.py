"""Imports the user's modules anew for one run, from the source that was recorded when they were first loaded.

A module may fail at its second import, as when it registers a name with a library. Each run of a study then gets a new
process, and the cross-check makes no reruns. If the scenario names a class in `__main__`, nothing is imported anew.
"""

import os
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import lru_cache
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import spec_from_file_location
from pathlib import Path
from types import CodeType, ModuleType
from typing import Final, NamedTuple

from quorbit.node.contract import PROTOCOL_EXCEPTIONS, error_text
from quorbit.node.log_handlers import keeping_loggers_enabled
from quorbit.node.protocol_source import (
    Source,
    pinned_copies,
    pinned_sources,
    record_sources,
    recorded_files,
    repeatable_files,
)


class SecondImportError(BaseException):
    """A module that was imported before has failed. Like Ctrl-C, it passes the handlers that blame a protocol."""

    def __init__(self, module: str, why: str) -> None:
        super().__init__(module, why)
        self.module, self.why = module, why


_FAILURES: Final[list[list[SecondImportError]]] = []
"""The second imports that have failed, for each open `with fresh_modules()`."""
_EXECUTED: Final[set[tuple[str, str]]] = set()
"""The name and the file of each module that this process has imported, and has set aside or dropped since."""


class RecordedCode(NamedTuple):
    """The user's modules as one process has loaded them, for its workers and nodes."""

    sources: Mapping[str, Source]
    files: Mapping[str, tuple[Path, bytes]]

    @classmethod
    def of_this_process(cls) -> RecordedCode | None:
        """Return None if there is no module to import anew."""
        files = repeatable_files()
        return cls(pinned_copies(), files) if files else None

    @classmethod
    def for_nodes(cls) -> RecordedCode:
        """Return the record also if the running script has some of the code, because a node has none of its classes."""
        return cls(pinned_copies(), recorded_files())

    def install(self) -> None:
        """Make this process import the modules from this record, and not from their files."""
        record_sources(self.sources)
        sys.meta_path.insert(0, _RecordedFinder(self.files))


@contextmanager
def fresh_modules() -> Iterator[None]:
    """Set the user's loaded modules aside, so that the `with` block imports those that it needs a second time.

    Afterwards the earlier modules are back, unchanged. Objects from the block keep their classes and global variables.
    Raises `SecondImportError` if a module fails that this process has imported before.
    """
    files = repeatable_files()
    if not files:
        yield
        return
    finder = _RecordedFinder(files)
    with pinned_sources():
        earlier = _remove_modules(files)
        failures: list[SecondImportError] = []
        _FAILURES.append(failures)
        sys.meta_path.insert(0, finder)
        try:
            yield
        finally:
            sys.meta_path.remove(finder)
            _FAILURES.pop()
            _remove_modules(files.keys() | repeatable_files().keys())  # the block may have loaded further ones
            _restore_modules(earlier)
            if failures:
                raise failures[0]  # also if the user's code has caught it


def _remove_modules(names: Iterable[str]) -> dict[str, ModuleType]:
    """Unload those of the modules `names` that are loaded, and return them."""
    removed = {name: sys.modules.pop(name) for name in names if name in sys.modules}
    for name, module in removed.items():
        _EXECUTED.add((name, os.path.abspath(module.__file__ or "")))
        package, _, attribute = name.rpartition(".")
        # A package without `__init__.py` stays, and `from package import module` would find its attribute.
        if getattr(sys.modules.get(package), attribute, None) is module:
            delattr(sys.modules[package], attribute)
    return removed


def _restore_modules(modules: Mapping[str, ModuleType]) -> None:
    sys.modules.update(modules)
    for name, module in modules.items():
        package, _, attribute = name.rpartition(".")
        if package in sys.modules and package not in modules:
            vars(sys.modules[package]).setdefault(attribute, module)


class _RecordedFinder:
    """Finds modules without looking at their files, which may have been edited or deleted."""

    def __init__(self, files: Mapping[str, tuple[Path, bytes]]) -> None:
        self._files = files

    def find_spec(self, name: str, path: Sequence[str] | None = None, target: object = None) -> ModuleSpec | None:
        if name not in self._files:
            return None
        file, content = self._files[name]
        loader = _RecordedLoader(name, file, content)
        # The stubs still ask for `load_module`, which Python has removed.
        return spec_from_file_location(name, file, loader=loader)  # type: ignore[arg-type]


class _RecordedLoader(SourceFileLoader):
    """Executes a module's recorded text. Its base class serves the data files of a package."""

    def __init__(self, name: str, file: Path, content: bytes) -> None:
        super().__init__(name, str(file))
        self._content = content

    def exec_module(self, module: ModuleType) -> None:
        if hasattr(module, "__path__"):
            _attach_submodules(module)
        code = _compile(self.path, self._content)
        if not _FAILURES or (self.name, os.path.abspath(self.path)) not in _EXECUTED:
            exec(code, vars(module))
            return
        try:
            with keeping_loggers_enabled():
                exec(code, vars(module))
        except PROTOCOL_EXCEPTIONS as error:
            _FAILURES[-1].append(failure := SecondImportError(self.name, error_text(error)))
            raise failure from error


def _attach_submodules(package: ModuleType) -> None:
    """Give a new package those of its modules that stay loaded, such as compiled extensions."""
    for name, module in sys.modules.copy().items():
        parent, _, attribute = name.rpartition(".")
        if parent == package.__name__:
            setattr(package, attribute, module)


@lru_cache(maxsize=256)
def _compile(file: str, content: bytes) -> CodeType:
    return compile(content, file, "exec", dont_inherit=True)
