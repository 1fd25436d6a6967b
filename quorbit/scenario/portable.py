"""A scenario that can go elsewhere: into a run's folder, or to a machine that has none of its files."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Final, NamedTuple

from quorbit.node.protocol_menu import ENTRY_POINT_GROUP, entry_point_of, is_kept_in, source_of
from quorbit.node.protocol_source import KEPT
from quorbit.scenario.models import Scenario

SCENARIO_FILE: Final = "scenario.toml"
PROTOCOL_FOLDER: Final = "protocol"
"""The folder beside the scenario that has the source of a protocol which is not Quorbit's own."""


class Portable(NamedTuple):
    """A scenario with all that it names: element sets, tables of delays, and the modules of the user's protocol."""

    text: str
    """The scenario as a file, which names the others as they are called here."""
    files: Mapping[str, bytes]
    """The content of the other files, by their paths beside it."""

    @classmethod
    def of(cls, scenario: Scenario, taken: Collection[str] = ()) -> Portable:
        """Gather a scenario and its files, none of which gets a name that is `taken`. Raises OSError.

        Nothing is imported: a protocol goes along if it was kept with a run, or is loaded.
        """
        files: dict[str, bytes] = {}
        names: dict[Path, str] = {}
        for file in scenario.files():
            name = file.name
            while name in (SCENARIO_FILE, PROTOCOL_FOLDER, *taken, *files):
                name = f"_{name}"
            names[file] = name
            files[name] = file.read_bytes()
        if (protocol := _protocol_files(scenario)) is not None:
            root, contents = protocol
            names[root] = PROTOCOL_FOLDER
            files |= {f"{PROTOCOL_FOLDER}/{name}": content for name, content in contents.items()}
            consensus = scenario.consensus.model_copy(update={"protocol_folder": root})
            scenario = scenario.model_copy(update={"consensus": consensus})
        return cls(scenario.toml(names), files)

    @property
    def has_protocol(self) -> bool:
        """True if the files include the source of a protocol."""
        return any(name.startswith(f"{PROTOCOL_FOLDER}/{KEPT}/") for name in self.files)

    def write(self, folder: Path) -> Path:
        """Write everything into a folder; returns the scenario's file. Raises OSError."""
        for name, content in self.files.items():
            file = folder / name
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(content)
        folder.mkdir(parents=True, exist_ok=True)
        written = folder / SCENARIO_FILE
        written.write_text(self.text, encoding="utf-8")
        return written


def _protocol_files(scenario: Scenario) -> tuple[Path, dict[str, bytes]] | None:
    """Return the folder of a scenario's protocol and the files to keep, if any, by their paths in it."""
    name, folder = scenario.consensus.protocol, scenario.consensus.protocol_folder
    if folder is not None and is_kept_in(name, folder):
        kept = (file for file in sorted(folder.rglob("*")) if file.is_file() and not file.is_symlink())
        named = {file.relative_to(folder).as_posix(): file for file in kept}
        return folder, {path: file.read_bytes() for path, file in named.items() if "__pycache__/" not in path}
    source = source_of(name, folder)
    if source is None:
        return None
    modules = {file.relative_to(source.root).as_posix(): content for file, content in source.files.values()}
    return source.root, modules | _as_package(name)


def _as_package(name: str) -> dict[str, bytes]:
    """The files that mark modules as kept with a run. They also let Python find a protocol by the name of its entry
    point, where its package is not installed."""
    files = {f"{KEPT}/METADATA": b"Metadata-Version: 2.1\nName: quorbit-kept\nVersion: 0\n"}
    path = entry_point_of(name)
    if path is not None:
        files[f"{KEPT}/entry_points.txt"] = f"[{ENTRY_POINT_GROUP}]\n{name} = {path}\n".encode()
    return files
