"""The files that a scenario's own code reads and writes: its protocol, its attacks and its application."""

import io
import os
import sys
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path

from quorbit.node.applications.registry import application_source
from quorbit.node.attack_registry import attack_source
from quorbit.node.external.command import CommandName
from quorbit.node.protocol_registry import BUILT_IN, source_of
from quorbit.node.protocol_source import Source, is_ours, is_script
from quorbit.node.user_files.file_stamps import is_own_output
from quorbit.node.user_files.file_use import STARTED_NS, add_output, module_key, use_of
from quorbit.node.user_files.opened_files import list_opened
from quorbit.node.user_files.unseen_files import (
    has_compiled_code,
    list_named_paths,
    list_possible_outputs,
    list_templated_paths,
    strip_unused_text,
)
from quorbit.scenario.checks.protocol import attacks_of
from quorbit.scenario.models import Scenario


def named_code(scenario: Scenario) -> list[str]:
    """List the names of a scenario's protocol, attacks and application."""
    table = scenario.application
    return [scenario.consensus.protocol, *attacks_of(scenario), *(() if table is None else (table.name,))]


def sources_beside_protocol(scenario: Scenario) -> list[Source]:
    """Return the recorded source of the user's application and attacks, as far as they are loaded."""
    table, folder = scenario.application, scenario.consensus.protocol_folder
    sources = [] if table is None else [application_source(table.name, table.folder)]
    sources += [attack_source(name, folder) for name in attacks_of(scenario)]
    return [source for source in sources if source is not None]


def own_sources(scenario: Scenario) -> list[Source]:
    """Return the recorded source of all of the user's modules that a scenario names, as far as they are loaded."""
    name, sources = scenario.consensus.protocol, sources_beside_protocol(scenario)
    is_module = name not in BUILT_IN and not isinstance(name, CommandName)
    protocol = source_of(name, scenario.consensus.protocol_folder) if is_module else None
    return sources if protocol is None else [protocol, *sources]


def with_opened_files(scenario: Scenario) -> Scenario:
    """Return the scenario of a run that has just ended, with a record of the files that its code has opened."""
    sources = own_sources(scenario)
    if not sources:
        return scenario
    finished = scenario.model_copy()
    finished._opened = list_opened(sources)
    return finished


class CodeFiles:
    """The files of some of the user's code. `unrecorded` names modules without a source, such as the script."""

    def __init__(
        self, sources: Sequence[Source], unrecorded: Iterable[str] = (), program: CommandName | None = None
    ) -> None:
        self._modules = {**source.files for source in sources}
        self._texts = {file: strip_unused_text(content) for file, content in self._modules.values()}
        self._program = program
        self.loaded_ns = min((source.loaded_ns for source in sources), default=STARTED_NS)
        self._loaded = [name for name in (*self._modules, *unrecorded) if name in sys.modules and not is_ours(name)]
        self.modules = {*map(os.path.abspath, self._texts)}
        """The names under which `file_use` records these modules."""
        self.modules.update(module_key(vars(sys.modules[name])) for name in self._loaded)
        self._keys = self.modules if program is None else {*self.modules, str(program)}

    @classmethod
    def of(cls, scenario: Scenario, protocol: type | None = None, more: Sequence[Source] = ()) -> CodeFiles:
        """`protocol` is a class that runs instead of the scenario's, and `more` has further code, such as metrics."""
        name = scenario.consensus.protocol
        unrecorded = [each.partition(":")[0] for each in named_code(scenario) if ":" in each]
        if protocol is not None:
            bases = (each.__module__ for each in protocol.__mro__)
            unrecorded += (each for each in bases if each.partition(".")[0] not in sys.stdlib_module_names)
        program = name if isinstance(name, CommandName) and protocol is None else None
        return cls([*own_sources(scenario), *more], unrecorded, program)

    @property
    def is_empty(self) -> bool:
        return not self.modules and self._program is None

    @property
    def has_unloaded_modules(self) -> bool:
        """True if a function may still import one of the modules."""
        return any(name not in sys.modules for name in self._modules)

    def note_output(self, output: str | None) -> None:
        """Record a file that a run has written through a library or a program, or in a worker."""
        if output is not None:
            add_output(self._keys, output)

    def find_output_of_runs(self) -> str | None:
        """Return a file that the code has written. Unlike `find_written`, this ignores changes between its runs."""
        use = use_of(self._keys)
        return min(use.written, default=use.output)

    def find_written(self, since_ns: int) -> str | None:
        """Return a file that the code has written: at any time if Python did it, and else after `since_ns`."""
        return min(use_of(self.modules).written, default=None) or self.find_unseen_write(since_ns)

    def find_unseen_write(self, since_ns: int) -> str | None:
        """Return a file that has changed after `since_ns`, and that a library or a program may have written."""
        files: set[Path] = set()
        if self._acts_unseen():
            files |= list_possible_outputs(self._texts, _working_directory(), since_ns)
        if self._program is not None:
            folder = Path(self._program.command.folder)
            texts = {folder / name: content for name, content in self._program.command.snapshot().items()}
            files |= list_possible_outputs(texts, folder, since_ns) - texts.keys()
        return min({*map(str, files)} | self._list_written_databases(since_ns), default=None)

    def _list_written_databases(self, since_ns: int) -> set[str]:
        databases = use_of(self.modules).databases
        changed = {path for path in databases if _has_changed(Path(path), since_ns)}
        logged = {path for path in databases if _has_changed(Path(f"{path}-wal"), since_ns)}
        return changed | logged

    def find_open_log(self) -> str | None:
        """Return a file that the loaded modules may have open for writing, which no further audit event would show."""
        # A script's own files are more likely its results than its protocol's logs.
        modules = (vars(sys.modules[name]) for name in self._loaded if not is_script(name))
        held = (value.name for variables in modules for value in variables.values() if _is_log(value))
        return min((*use_of(self.modules).written_on_import, *map(os.path.abspath, held)), default=None)

    def list_read(self) -> list[str]:
        """List the files that Python has opened for the code, unless that also writes them."""
        use = use_of(self.modules)
        others = use.written | use.databases | self.modules
        return sorted(filter(os.path.isfile, use.read.keys() - others))

    def list_named(self) -> list[str]:
        """List the files that the source names, or that fit a name with a placeholder. A run may never open them."""
        folder = _working_directory()
        named = list_named_paths(self._texts, folder) | list_templated_paths(self._texts, folder)
        return [str(path) for path in named if os.path.isfile(path) and not is_own_output(os.stat(path))]

    def _acts_unseen(self) -> bool:
        return use_of(self.modules).starts_programs or has_compiled_code(self._modules)


def _working_directory() -> Path:
    return Path(os.path.abspath(os.curdir))


def _has_changed(file: Path, since_ns: int) -> bool:
    with suppress(OSError):
        return file.stat().st_mtime_ns > since_ns
    return False


def _is_log(value: object) -> bool:
    if not isinstance(value, io.TextIOWrapper | io.BufferedWriter) or value.closed or not value.writable():
        return False
    name = getattr(value, "name", None)
    return isinstance(name, str) and os.path.isfile(name) and not is_own_output(os.stat(name))
