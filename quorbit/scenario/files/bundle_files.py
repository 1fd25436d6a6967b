"""Bundling of a scenario with the files that it refers to, for a run's folder or for another machine."""

import os
import stat
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from copy import replace
from pathlib import Path
from typing import Final, NamedTuple

from quorbit.node.applications.registry import application_source
from quorbit.node.attack_registry import attack_source
from quorbit.node.external.command import CommandName
from quorbit.node.protocol_registry import ENTRY_POINT_GROUP, entry_point_of, files_of, is_kept_in, source_of
from quorbit.node.protocol_source import KEPT, Source
from quorbit.node.user_files.file_use import use_of
from quorbit.node.user_files.opened_files import list_opened, list_still_unchanged, select_shareable
from quorbit.scenario.checks.protocol import attacks_of
from quorbit.scenario.files.code_files import CodeFiles, sources_beside_protocol
from quorbit.scenario.merge.key_sources import with_derived
from quorbit.scenario.models import Scenario

SCENARIO_FILE: Final = "scenario.toml"
PROTOCOL_FOLDER: Final = "protocol"
"""Name of the folder next to the scenario file that holds the source of a user's protocol, attacks and application."""
WRITTEN_FILE: Final = f"{KEPT}/written"
"""The file in that folder which names a file that the code has written. A later process might notice that too late."""
_EXECUTABLE: Final = (b"#!", b"\x7fELF", b"\xcf\xfa\xed\xfe", b"\xca\xfe\xba\xbe")
"""The first bytes of scripts, and of binaries for Linux and macOS."""


class Portable(NamedTuple):
    """A self-contained scenario: its TOML text, its data files, and the modules of the user's own code."""

    text: str
    """The scenario as TOML, with file paths that refer to the entries of `files`."""
    files: Mapping[str, bytes]
    """The contents of the bundled files, by path relative to the scenario file."""

    @classmethod
    def of(cls, scenario: Scenario, taken: Collection[str] = (), *, for_other_runs: bool = False) -> Portable:
        """Bundle a scenario with its data files and the user's own code. Raises OSError.

        `taken` lists file names that the bundle must avoid. Code is included only if it is already imported or was
        saved with a run. `for_other_runs` adds the files that the code names, but has not read so far.
        """
        station_files = [] if scenario._input is None else scenario._input.station_files()
        data_files = dict.fromkeys((*scenario.files(), *station_files))
        names = _distinct_names(data_files, (SCENARIO_FILE, PROTOCOL_FOLDER, *taken))
        files = {name: file.read_bytes() for file, name in names.items()}
        # No module is imported here, so code that is neither loaded nor saved with a run is not found. One folder holds
        # all kinds of code, because they may share modules.
        code = [
            ("consensus", "protocol_folder", _protocol_files(scenario, for_other_runs)),
            ("application", "folder", _application_files(scenario, for_other_runs)),
            *(
                ("consensus", "protocol_folder", _attack_files(scenario, name, for_other_runs))
                for name in attacks_of(scenario)
            ),
        ]
        written = None if for_other_runs else CodeFiles.of(scenario).find_output_of_runs()
        for table, key, found in code:
            if found is not None:
                root, contents = found
                names[root] = PROTOCOL_FOLDER
                files |= {f"{PROTOCOL_FOLDER}/{name}": content for name, content in contents.items()}
                scenario = with_derived(scenario, **{table: replace(getattr(scenario, table), **{key: root})})
        if written is not None and PROTOCOL_FOLDER in names.values():
            files[f"{PROTOCOL_FOLDER}/{WRITTEN_FILE}"] = os.fsencode(os.path.basename(written))
        return cls(scenario.toml(names), files)

    @property
    def has_protocol(self) -> bool:
        """True if the files include the source of a protocol, an attack or an application."""
        return any(name.startswith(f"{PROTOCOL_FOLDER}/{KEPT}/") for name in self.files)

    def write(self, folder: Path) -> Path:
        """Write the scenario and its files into a folder, and return the scenario file's path. Raises OSError."""
        for name, content in self.files.items():
            file = folder / name
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(content)
            if name.startswith(f"{PROTOCOL_FOLDER}/") and content.startswith(_EXECUTABLE):
                file.chmod(file.stat().st_mode | stat.S_IXUSR)
        folder.mkdir(parents=True, exist_ok=True)
        written = folder / SCENARIO_FILE
        written.write_text(self.text, encoding="utf-8")
        return written


def _distinct_names(files: Iterable[Path], taken: Iterable[str]) -> dict[Path, str]:
    """Give each file its own name in one folder. Where "a.csv" is taken, use "_a.csv", then "_2_a.csv" and so on."""
    names, tries = dict[Path, str](), Counter[str]()
    used = {name.casefold() for name in taken}  # some file systems ignore case
    for file in files:
        name = file.name
        while name.casefold() in used:
            tries[file.name] += 1
            name = f"_{file.name}" if tries[file.name] == 1 else f"_{tries[file.name]}_{file.name}"
        names[file] = name
        used.add(name.casefold())
    return names


def _protocol_files(scenario: Scenario, for_other_runs: bool) -> tuple[Path, dict[str, bytes]] | None:
    """Return the folder of a user's protocol and its source files' contents by relative path, or None."""
    name, folder = scenario.consensus.protocol, scenario.consensus.protocol_folder
    if folder is not None and is_kept_in(name, folder):
        return folder, _kept_files(folder)
    if isinstance(name, CommandName):
        if name.stored or folder is None:
            return None
        return folder, {**name.command.snapshot(), **_as_package(name)}
    source = source_of(name, folder)
    return None if source is None else (source.root, _modules(scenario, source, for_other_runs) | _as_package(name))


def _application_files(scenario: Scenario, for_other_runs: bool) -> tuple[Path, dict[str, bytes]] | None:
    """Return the folder of a user's application and its source files' contents by relative path, or None."""
    table = scenario.application
    if table is None:
        return None
    if table.folder is not None and is_kept_in(table.name, table.folder):
        return table.folder, _kept_files(table.folder)
    source = application_source(table.name, table.folder)
    if source is None:
        return None
    return source.root, _modules(scenario, source, for_other_runs) | _as_package(table.name)


def _attack_files(scenario: Scenario, name: str, for_other_runs: bool) -> tuple[Path, dict[str, bytes]] | None:
    """Return the folder of a user's attack and its source files' contents by relative path, or None."""
    folder = scenario.consensus.protocol_folder
    if folder is not None and is_kept_in(name, folder):
        return folder, _kept_files(folder)
    source = attack_source(name, folder)
    return None if source is None else (source.root, _modules(scenario, source, for_other_runs) | _as_package(name))


def _kept_files(folder: Path) -> dict[str, bytes]:
    """Read the code that was saved with a run in `folder`, as {relative path: content}, without its new logs."""
    kept = [file for file in sorted(folder.rglob("*")) if file.is_file() and not file.is_symlink()]
    use = use_of([os.path.abspath(file) for file in kept])
    logs = use.written - use.read.keys()
    named = {file.relative_to(folder).as_posix(): file for file in kept if os.path.abspath(file) not in logs}
    return {path: file.read_bytes() for path, file in named.items() if "__pycache__/" not in path}


def _modules(scenario: Scenario, source: Source, for_other_runs: bool) -> dict[str, bytes]:
    """Return the modules of `source` and the data files that they read, as {relative path: content}."""
    if scenario._opened is None or for_other_runs:
        opened = list_opened([source])
    else:  # a later run in this process may have read other files, or other versions
        opened = list_still_unchanged(source, scenario._opened)
    named = select_shareable(source, CodeFiles([source]).list_named()) if for_other_runs else {}
    data = {name: (source.root / name).read_bytes() for name in sorted(opened.keys() | named.keys())}
    return data | {file.relative_to(source.root).as_posix(): content for file, content in source.files.values()}


def input_files(scenario: Scenario) -> list[Path]:
    """List the files that a scenario's outcome depends on: its data, its code, and what that has read so far."""
    others = sorted(file for source in sources_beside_protocol(scenario) for file, _ in source.files.values())
    read = CodeFiles.of(scenario).list_read()
    return [*scenario.files(), *files_of(scenario.consensus.protocol), *others, *map(Path, read)]


def _as_package(name: str) -> dict[str, bytes]:
    """Build package metadata for a saved copy of the user's class `name`, as {path: content}.

    The metadata marks the code as a saved copy. It also lets Python find the code when the original package is not
    installed.
    """
    files = {f"{KEPT}/METADATA": b"Metadata-Version: 2.1\nName: quorbit-kept\nVersion: 0\n"}
    path = entry_point_of(name)
    if path is not None:
        files[f"{KEPT}/entry_points.txt"] = f"[{ENTRY_POINT_GROUP}]\n{name} = {path}\n".encode()
    return files
