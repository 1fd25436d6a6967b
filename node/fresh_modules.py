"""Imports the user's modules anew for one run, from the source that was recorded when they were first loaded."""

from __future__ import annotations

import sys
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import lru_cache
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from types import CodeType, ModuleType
from typing import Final, NamedTuple
from weakref import WeakKeyDictionary

from quorbit.node.contract import PROTOCOL_EXCEPTIONS, error_text
from quorbit.node.log_handlers import keeping_loggers_enabled
from quorbit.node.protocol_source import (
    Source,
    follow_loaded_modules,
    pinned_copies,
    pinned_sources,
    record_sources,
    repeatable_files,
)


class SecondImportError(BaseException):
    """A module that was imported before has failed. Like Ctrl-C, it passes the handlers that blame a protocol."""

    def __init__(self, module: str, why: str) -> None:
        super().__init__(module, why)
        self.module, self.why = module, why


class _Block(NamedTuple):
    """An open `with fresh_modules()`."""

    earlier: Mapping[str, ModuleType]
    failures: list[SecondImportError]


_BLOCKS: Final[list[_Block]] = []
_IMPORTED_ONCE: Final[WeakKeyDictionary[ModuleType, str]] = WeakKeyDictionary()
"""The first import of each module whose second one has failed, with the error."""


class RecordedCode(NamedTuple):
    """The user's modules as one process has loaded them, for its workers."""

    sources: Mapping[str, Source]
    files: Mapping[str, tuple[Path, bytes]]

    @classmethod
    def of_this_process(cls) -> RecordedCode | None:
        """Return None if there is no module to import anew."""
        files = repeatable_files()
        return cls(pinned_copies(), files) if files else None

    def install(self) -> None:
        """Make this process import the modules from this record, and not from their files."""
        record_sources(self.sources)
        sys.meta_path.insert(0, _RecordedFinder(self.files))


def executes_again(name: str) -> bool:
    """Return True if the top level of a loaded module runs once more, beside the other modules as they are now."""
    (file, content), spec = repeatable_files()[name], sys.modules[name].__spec__
    assert spec is not None, "it was imported"
    try:
        with keeping_loggers_enabled():
            exec(_compile(str(file), content), vars(module_from_spec(spec)))
    except PROTOCOL_EXCEPTIONS:
        return False
    return True


def keep_first_import(error: SecondImportError) -> None:
    """Note that the loaded module of that `error` cannot be imported again."""
    _IMPORTED_ONCE[sys.modules[error.module]] = error.why


def imported_once() -> dict[str, str]:
    """Return the error of each loaded module that cannot be imported again, by its name."""
    return {each.__name__: why for each, why in _IMPORTED_ONCE.items() if sys.modules.get(each.__name__) is each}


def is_shared() -> bool:
    """Return True if runs must share all of the user's modules. Otherwise some would hold copies that others lack."""
    return bool(imported_once())


def sharing_warnings() -> list[str]:
    """Return a warning if runs share the user's modules; otherwise none."""
    return [
        f"{module} cannot be imported a second time ({why}), so the runs and reruns of a process share the state of all"
        " your modules, which can falsify their figures; make its top level skip what an earlier import has done"
        for module, why in imported_once().items()
    ][:1]


def modules_set_aside() -> set[str]:
    """Return the names of the modules that any open `with fresh_modules()` has unloaded."""
    return {name for each in _BLOCKS for name in each.earlier}


@contextmanager
def fresh_modules() -> Iterator[Collection[str]]:
    """Set the user's loaded modules aside, so that the `with` block imports those that it needs a second time.

    Afterwards the earlier modules are back, unchanged. Objects from the block keep their classes and global variables.
    Only if one of the block's own modules cannot be imported again do they all stay instead.

    Yields the names of the modules that were set aside. Raises `SecondImportError` if one of those fails.
    """
    files = repeatable_files()
    if not files:
        yield ()
        return
    finder = _RecordedFinder(files)
    with ExitStack() as afterwards, pinned_sources():
        _BLOCKS.append(block := _Block(_remove_modules(files), []))
        sys.meta_path.insert(0, finder)
        try:
            yield modules_set_aside()
        finally:
            sys.meta_path.remove(finder)
            _BLOCKS.pop()
            if block.failures or not is_shared():
                _remove_modules(files.keys() | repeatable_files().keys())  # the block may have loaded further ones
                _restore_modules(block.earlier)
            else:
                afterwards.callback(follow_loaded_modules)
            if block.failures:
                raise block.failures[0]  # also if the user's code has caught it


def _remove_modules(names: Iterable[str]) -> dict[str, ModuleType]:
    """Unload those of the modules `names` that are loaded, and return them."""
    removed = {name: sys.modules.pop(name) for name in names if name in sys.modules}
    for name, module in removed.items():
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
        return spec_from_file_location(name, file, loader=_RecordedLoader(name, file, content))


class _RecordedLoader(SourceFileLoader):
    """Executes a module's recorded text. Its base class serves the data files of a package."""

    def __init__(self, name: str, file: Path, content: bytes) -> None:
        super().__init__(name, str(file))
        self._content = content

    def exec_module(self, module: ModuleType) -> None:
        if hasattr(module, "__path__"):
            _attach_submodules(module)
        code = _compile(self.path, self._content)
        if not any(self.name in block.earlier for block in _BLOCKS):
            exec(code, vars(module))
            return
        try:
            with keeping_loggers_enabled():
                exec(code, vars(module))
        except PROTOCOL_EXCEPTIONS as error:
            _BLOCKS[-1].failures.append(failure := SecondImportError(self.name, error_text(error)))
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
