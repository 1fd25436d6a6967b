"""Importing third-party protocols: where their modules are found, and which source files belong to them.

A protocol's folder and the working directory are on `sys.path` only while its module is imported. Otherwise any import
of Quorbit or of a library, such as pyarrow's attempt to import pandas, could execute a file from there.
"""

import ast
import os
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from copy import replace
from dataclasses import dataclass, field
from functools import cache
from importlib import import_module, invalidate_caches
from importlib.machinery import ModuleSpec, PathFinder, all_suffixes
from importlib.metadata import packages_distributions
from importlib.util import find_spec, resolve_name
from pathlib import Path
from types import ModuleType
from typing import Final

from quorbit.node.user_files.file_use import LIBRARY_FOLDERS, watch_files

KEPT: Final = "quorbit_kept-0.dist-info"
"""The name of a marker folder. A folder that contains it is a copy of a protocol that was stored with a run."""
_IMPORT_SYSTEM: Final = ("importlib", "_frozen_importlib")


@dataclass
class Source:
    """A copy of a protocol's module and of those that it imports from its folder, taken when it was loaded."""

    root: Path
    """The folder in which Python finds the module."""
    files: dict[str, tuple[Path, bytes]] = field(default_factory=dict)
    """The file and its content, by the name of the module."""
    specs: dict[str, object] = field(default_factory=dict)
    """The `__spec__` of the modules that are loaded. Reloading a module replaces it."""
    other_imports: set[str] = field(default_factory=set)
    """The names that these files import from elsewhere. Some may not be modules."""
    is_pinned: bool = False
    """True while its modules are imported from this copy, and not from their files."""
    loaded_ns: int = field(default_factory=time.time_ns)

    def add(self, names: Iterable[str], belongs: Callable[[str], bool]) -> None:
        """Record the source files of the modules `names` and of everything that they import, recursively.

        Modules outside the protocol's folder are skipped. So are modules whose top-level package the predicate
        `belongs` rejects.
        """
        waiting = list(names)
        while waiting:
            name = waiting.pop()
            if not name or name in self.files:
                continue
            waiting.append(name.rpartition(".")[0])
            file = module_file(self.root, name)
            if file is not None and belongs(name.partition(".")[0]):
                self.files[name] = file, file.read_bytes()
                if name in sys.modules:
                    self.specs[name] = sys.modules[name].__spec__
                waiting += list_imports(name, *self.files[name])
            else:
                self.other_imports.add(name)

    def modules_in(self, package: str) -> set[str]:
        """Return the names of the recorded modules that belong to a top-level `package`, or are that module."""
        return {name for name in self.files if name.partition(".")[0] == package}

    def is_current(self) -> bool:
        """Return True if no module has been reloaded or unloaded since its source was recorded."""
        return all(getattr(sys.modules.get(name), "__spec__", None) is spec for name, spec in self.specs.items())


_SOURCES: Final[dict[str, Source]] = {}
"""The source of each loaded protocol, by the name of its module."""
_SCRIPT: Final = ("__main__", "__mp_main__")
_SCRIPT_IN_USE: Final[set[str]] = set()
"""The names under which the running script was asked for a class or a function."""


def is_kept(folder: Path) -> bool:
    """Return True if `folder` holds a copy of a protocol that was stored with a run."""
    return os.path.isdir(folder / KEPT)


def is_ours(module: str) -> bool:
    return module.partition(".")[0] == "quorbit"


def is_script(module: str) -> bool:
    return module in _SCRIPT


def module_file(folder: Path, module: str) -> Path | None:
    """Find the file of a module in a folder, without importing anything."""
    parts = module.split(".")
    if not all(part and os.path.basename(part) == part for part in parts):
        return None
    stem = folder.joinpath(*parts)
    files = (stem / "__init__.py", *(stem.with_name(stem.name + suffix) for suffix in all_suffixes()))
    return next((file for file in files if os.path.isfile(file)), None)


def locate(module: str, folder: Path | None) -> Path | None:
    """Find the file that `import_protocol` would execute, without executing anything."""
    package = module.partition(".")[0]
    with _searching(folder), suppress(ImportError, ValueError):
        if (spec := find_spec(package)) is not None:
            roots = [Path(each).parent for each in spec.submodule_search_locations or [str(spec.origin)]]
            return next(filter(None, (module_file(root, module) for root in roots)), None)
    return None


def import_protocol(module: str, folder: Path | None) -> ModuleType:
    """Import a user's protocol module, and keep a copy of its source files. Exceptions from the module propagate.

    The module is searched for on `sys.path`, then in `folder`, then in the working directory. If `folder` holds a
    protocol that was saved with a run, it is searched first.
    """
    if is_ours(module):
        return import_module(module)
    watch_files()
    if module in _SOURCES and _SOURCES[module].is_pinned:
        if module not in sys.modules:
            with _searching(folder):  # for what has no source to record, such as a package without `__init__.py`
                import_module(module)
        return sys.modules[module]
    imported: set[str] = set()
    if module not in sys.modules:
        before = set(sys.modules)
        with _searching(folder):
            import_module(module)
        imported = sys.modules.keys() - before
    if imported or module not in _SOURCES or not _SOURCES[module].is_current():
        _note_source(module, imported)
        roots = _users_folders(folder)
        _note_other_folders(imported, roots)
        _note_awaited_modules([module, *sorted(imported)], roots)
    return sys.modules[module]


def import_if_awaited(module: str) -> None:
    """Import `module` if the user's code imports it, but perhaps lazily or in a function that has not run yet."""
    for source in filter(Source.is_current, list(_SOURCES.values())):
        if module not in sys.modules and (module in source.files or module in source.other_imports):
            with _searching(source.root):
                import_module(module)


def repeatable_files() -> dict[str, tuple[Path, bytes]]:
    """Return the file and the recorded content of each module of the user's that can be imported a second time.

    There are none if the running script has some of the code, because its classes would not match the new ones.
    """
    return {} if _SCRIPT_IN_USE else recorded_files()


def recorded_files() -> dict[str, tuple[Path, bytes]]:
    """Return the file and the recorded content of each module of the user's that has a source, by its name."""
    files = {}
    for source in filter(Source.is_current, _SOURCES.values()):
        for name, (file, content) in source.files.items():
            if file.suffix == ".py" and _resolves_to(name, file, source.root):
                files[name] = file, content
    return files


def _resolves_to(module: str, file: Path, root: Path) -> bool:
    """Return True if importing `module` gives the one in `file`, and not a library of the same name."""
    if module in sys.modules:
        return Path(getattr(sys.modules[module], "__file__", None) or "").absolute() == file
    return is_kept(root) or not _is_elsewhere(module.partition(".")[0], root)


def pinned_copies() -> dict[str, Source]:
    """Return copies of the recorded sources that do not depend on the loaded modules, by the name of the module."""
    return {module: replace(each, specs={}, is_pinned=True) for module, each in _SOURCES.items() if each.is_current()}


def record_sources(sources: Mapping[str, Source]) -> None:
    """Record `sources` as those of their modules, and let these import further modules from their folders."""
    _SOURCES.update(sources)
    if _LaterImports not in sys.meta_path:
        sys.meta_path.insert(0, _LaterImports)


@contextmanager
def pinned_sources() -> Iterator[None]:
    """Keep the recorded sources valid during the `with` block, in which their modules are imported from them."""
    before = _SOURCES.copy()
    record_sources(pinned_copies())
    try:
        yield
    finally:
        _SOURCES.clear()
        _SOURCES.update(before)


def unload_modules(*folders: Path) -> None:
    """Forget the modules and packages that were imported from below `folders`, so that their names are free."""
    prefixes = tuple(f"{folder}{os.sep}" for folder in folders)

    def is_inside(module: ModuleType) -> bool:
        # A package without `__init__.py` has no file, but keeps its modules as attributes.
        spec = getattr(module, "__spec__", None)
        try:
            places = () if spec is None else (spec.origin, *(spec.submodule_search_locations or ()))
        except ModuleNotFoundError:  # such a package asks its parent for its folders, and is of no use without it
            return True
        return any(str(place).startswith(prefixes) for place in places)

    modules = [name for name, module in sys.modules.copy().items() if is_inside(module)]
    for name in modules:
        del sys.modules[name]
    for name, source in _SOURCES.copy().items():
        if name in modules or f"{source.root}{os.sep}".startswith(prefixes):
            del _SOURCES[name]


def any_imported() -> bool:
    """Return True if this process has imported a user's protocol or application."""
    return bool(_SOURCES)


def loaded_source(module: str) -> Source | None:
    """Return the recorded source of a module that `import_protocol` has loaded.

    Returns None for Quorbit's own modules, for notebooks and for the running script.
    """
    return _SOURCES.get(module)


def is_recorded(module: str) -> bool:
    """Return True if the source of a loaded module is known, if only as a part of another module's source."""
    source = _SOURCES.get(module)
    return _loaded_file(module) is not None if source is None else source.is_current()


def _loaded_file(module: str) -> tuple[Path, bytes] | None:
    """Return the file of a loaded module with the content that was imported, or None if that was not recorded."""
    spec = getattr(sys.modules.get(module), "__spec__", None)
    found = (each.files[module] for each in _SOURCES.values() if spec is not None and each.specs.get(module) is spec)
    return next(found, None)


def find_other_version(module: str, folder: Path) -> tuple[Path, Path] | None:
    """Check whether this process has already loaded a version of `module` other than the one in `folder`.

    Returns the two conflicting files as (file in `folder`, loaded file), or None if there is no conflict.
    """
    wanted, loaded = module_file(folder, module), _SOURCES.get(module)
    if wanted is None or loaded is None or module not in loaded.files:
        return None
    # Compare paths, unless either version was saved with the results of a run: then compare contents.
    if not is_kept(folder) and not is_kept(loaded.root):
        found = loaded.files[module][0]
        return None if os.path.realpath(wanted) == os.path.realpath(found) else (wanted, found)
    there = Source(folder)
    there.add([module], lambda package: package not in sys.stdlib_module_names and not is_ours(package))
    for name, (file, content) in there.files.items():
        if name in loaded.files:
            found, found_content = loaded.files[name]
        elif os.path.isfile(origin := getattr(sys.modules.get(name), "__file__", None) or ""):
            found, found_content = Path(origin), Path(origin).read_bytes()
        else:
            continue
        if found_content != content:
            return file, found
    return None


@contextmanager
def _searching(folder: Path | None) -> Iterator[None]:
    """Put a protocol's folder and the working directory on `sys.path` for the duration of the block."""
    kept = folder is not None and is_kept(folder)
    first = [str(folder)] if kept else []
    last = [] if folder is None or kept else [str(folder)]
    with suppress(OSError):  # the working directory may have been deleted
        last.append(os.getcwd())
    last = [each for each in dict.fromkeys(last) if each not in sys.path]
    sys.path[:] = [*first, *sys.path, *last]
    wrote_none, sys.dont_write_bytecode = sys.dont_write_bytecode, sys.dont_write_bytecode or kept
    invalidate_caches()
    try:
        yield
    finally:
        sys.dont_write_bytecode = wrote_none
        for each in (*first, *last):
            with suppress(ValueError):
                sys.path.remove(each)


def _note_source(module: str, imported: Iterable[str]) -> None:
    """Save the source of the just imported `module`. `imported` names the other modules that this loaded."""
    file = getattr(sys.modules[module], "__file__", None)
    if module in _SCRIPT:
        _SCRIPT_IN_USE.add(module)
    if file is None or module in _SCRIPT:
        _SOURCES.pop(module, None)
        return
    file = Path(file).absolute()
    source = Source(file.parents[module.count(".") + (file.name == "__init__.py")])
    source.add([module, *imported], _belonging(module, source.root))
    # A module that was loaded earlier may have been edited since. The record that this one replaces has its text.
    source.files |= {name: loaded for name in source.files if (loaded := _loaded_file(name)) is not None}
    record_sources({module: source})


def _users_folders(folder: Path | None) -> list[Path]:
    """Return `folder` and the working directory, in the order of the search, unless they hold libraries."""
    folders = [] if folder is None else [os.path.abspath(folder)]
    with suppress(OSError):  # the working directory may have been deleted
        folders.append(os.getcwd())
    return [root for root in map(Path, dict.fromkeys(folders)) if root.name not in LIBRARY_FOLDERS]


def _note_other_folders(imported: Iterable[str], roots: Sequence[Path]) -> None:
    """Save the source of the `imported` modules that lie in one of the folders `roots`, and have no copy yet."""
    for name in sorted(imported):
        file = getattr(sys.modules.get(name), "__file__", None)
        if file is None or is_ours(name) or is_recorded(name):
            continue
        if any(module_file(root, name) == Path(os.path.abspath(file)) for root in roots):
            _note_source(name, ())


def _note_awaited_modules(importers: Iterable[str], roots: Sequence[Path]) -> None:
    """Save the source of the modules in the folders `roots` that `importers` import lazily or in a function.

    They stay unloaded. `_LaterImports` finds them by this record, when their folder is no longer searched.
    """
    sources = [_SOURCES[name] for name in dict.fromkeys(importers) if name in _SOURCES]
    for importer in sources:  # the list grows, because such a module may await further ones
        for name in sorted(importer.other_imports):
            is_known = name in sys.modules or any(name in each.files for each in sources)
            root = None if is_known else _users_folder_of(name, roots)
            if root is not None:
                source = Source(root)
                source.add([name], _belonging(name, root))
                record_sources({name: source})
                sources.append(source)


def _users_folder_of(module: str, roots: Sequence[Path]) -> Path | None:
    """Return the first of `roots` that has `module`; None if there is none, or if a library has that name."""
    package = module.partition(".")[0]
    if is_ours(package) or package in sys.stdlib_module_names:
        return None
    root = next((each for each in roots if module_file(each, module) is not None), None)
    return None if root is None or _is_elsewhere(package, root) else root


def _belonging(module: str, root: Path) -> Callable[[str], bool]:
    """Return a function that tells a protocol's own packages from the libraries that it imports.

    The function takes the name of a top-level package, and returns True if the package is part of the protocol.
    `module` is the protocol's module, and `root` is the folder from which it was imported.
    """
    own, owners_of = module.partition(".")[0], cache(packages_distributions)

    def belongs(package: str) -> bool:
        if package == own:
            return True
        if is_ours(package) or package in sys.stdlib_module_names:
            return False
        if root.name in LIBRARY_FOLDERS:  # the libraries that it uses are there, too
            owners = owners_of()
            return not set(owners.get(package, ())).isdisjoint(owners.get(own, ()))
        file = getattr(sys.modules.get(package), "__file__", None)
        return file is None or Path(file).absolute() == module_file(root, package)

    return belongs


def list_imports(module: str, file: Path, content: bytes) -> Iterator[str]:
    """List the names that a module imports anywhere in its text, also in functions. Some may not be modules."""
    try:
        nodes = list(ast.walk(ast.parse(content))) if file.suffix == ".py" else []
    except SyntaxError, ValueError, RecursionError:
        return
    package = module if file.name == "__init__.py" else module.rpartition(".")[0]
    for node in nodes:
        match node:
            case ast.Import():
                yield from (alias.name for alias in node.names)
            case ast.ImportFrom():
                with suppress(ImportError):  # a relative import that leads out of the package
                    base = resolve_name("." * node.level + (node.module or ""), package)
                    yield from (f"{base}.{alias.name}" for alias in node.names)
            case ast.Call(
                func=ast.Name(id="import_module" | "__import__") | ast.Attribute(attr="import_module"),
                args=[ast.Constant(value=str(name)), *_],
            ):
                yield name


class _LaterImports:
    """Finds the imports that a protocol makes after loading, when its folder is no longer on `sys.path`."""

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None = None, target: object = None) -> ModuleSpec | None:
        """Search a protocol's folder for the module `name`, if the import comes from that protocol's code."""
        frame = sys._getframe(1)
        while frame.f_back is not None and str(frame.f_globals.get("__name__")).startswith(_IMPORT_SYSTEM):
            frame = frame.f_back
        importer, spec = frame.f_globals.get("__name__"), None
        sources = _SOURCES.copy()
        is_users_import = any(importer in source.files for source in sources.values())
        # The last find counts, so the importer's own folder comes last.
        for module, source in sorted(sources.items(), key=lambda each: importer in each[1].files):
            recorded = source.modules_in(name)
            # Anybody's code may resolve a lazy import, as msgspec does when it reads an annotation.
            is_awaited = bool(recorded if is_users_import else recorded & sys.lazy_modules)
            is_own = importer in source.files or is_awaited
            if not is_own or name in sys.stdlib_module_names or not source.is_current():
                continue
            if path is None:
                if not is_kept(source.root) and _is_elsewhere(name, source.root):
                    continue
                spec = PathFinder.find_spec(name, [str(source.root)]) or spec
            source.add([name], _belonging(module, source.root))
        return spec


def _is_elsewhere(package: str, root: Path) -> bool:
    """Return True if `sys.path` resolves `package` to a different file than the one in `root`."""
    spec = PathFinder.find_spec(package)
    return spec is not None and spec.origin is not None and Path(spec.origin).absolute() != module_file(root, package)
