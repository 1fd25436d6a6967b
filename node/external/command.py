"""The command that starts a replica program, and the files that make up that program."""

import os
import shlex
from collections.abc import Mapping, Sequence
from copy import replace
from functools import cache
from glob import glob
from hashlib import blake2b, file_digest
from pathlib import Path
from typing import Any, Final

import msgspec

from quorbit.consensus.bounded_dict import BoundedDict
from quorbit.node.protocol_source import KEPT

_OUTPUT_FOLDERS: Final = (
    (KEPT,),
    ("result.json", "scenario.toml"),
    ("runs.jsonl",),
    ("emulation.json",),
    ("input.jsonl", "output.jsonl"),
)
"""For each kind of folder that Quorbit writes, the names of the entries that identify it."""
_snapshots: Final[BoundedDict[str, Mapping[str, bytes]]] = BoundedDict(16)
"""The contents of the most recently loaded programs, by their hash."""


class Command(msgspec.Struct, frozen=True):
    """The command line that starts an external replica program.

    `words` are the command's arguments, and `folder` is its working directory. The glob `patterns` select the program's
    files, and `hash` identifies their content.
    """

    words: tuple[str, ...]
    folder: str
    patterns: tuple[str, ...] = ()
    hash: str = ""

    def __str__(self) -> str:
        return shlex.join(self.words)

    def files(self) -> dict[str, Path]:
        """Return the files that make up the program: those on its command line, and those that match its glob patterns.

        Each key is a path relative to the program's folder. A file outside that folder has its absolute path as key.
        """
        folder = Path(self.folder)
        matched = [*matching_files(pattern, folder) for pattern in self.patterns]
        named = [Path(os.path.abspath(file)) for file in named_files(self.words, folder)]
        files = {*named, *(Path(os.path.abspath(file)) for file in matched)}
        root = Path(os.path.abspath(folder))
        # A link that the command names, such as the interpreter of a virtual environment, would not work as a copy.
        links = {file for file in named if file.is_symlink()}

        def name(file: Path) -> str:
            return (file.relative_to(root) if file.is_relative_to(root) and file not in links else file).as_posix()

        return dict(sorted((name(file), file) for file in files))

    def hashed(self) -> Command:
        """Return this command with the current hash of its files. Raises OSError if a file cannot be read."""
        digest = blake2b(digest_size=16)
        for name, file in self.files().items():
            with file.open("rb") as content:
                digest.update(blake2b(os.fsencode(name)).digest() + file_digest(content, "blake2b").digest())
        return replace(self, hash=digest.hexdigest())

    def snapshot(self) -> Mapping[str, bytes]:
        """Read the program's files, and return their contents by relative path. Raises OSError.

        Files outside the program's folder are left out. The result is cached, so editing a file during a run does not
        change it.
        """
        # The cache's key is the command's hash.
        if (contents := _snapshots.get(self.hash)) is None:
            contents = {name: file.read_bytes() for name, file in self.files().items() if not os.path.isabs(name)}
            _snapshots.put(self.hash, contents)
        return contents

    def scenario_keys(self) -> dict[str, Any]:
        """Return the keys of a scenario's `[consensus]` table that select this program from any folder."""
        patterns = {"command_files": list(self.patterns)} if self.patterns else {}
        return {"command": list(self.words), **patterns, "protocol_folder": self.folder}


class CommandName(str):
    """A protocol name with its program's command. One that is `stored` came from a stored run and is untrusted."""

    # Protocols are loaded by name everywhere, also in worker processes. Programs in different folders may have the same
    # name, so the name alone would be ambiguous.

    command: Command
    stored: bool

    def __new__(cls, name: str, command: Command, stored: bool = False) -> CommandName:
        self = super().__new__(cls, name)
        self.command, self.stored = command, stored
        return self

    def __reduce__(self) -> tuple[object, ...]:
        return CommandName, (str(self), self.command, self.stored)


def command_of(protocol: str) -> Command | None:
    """Return the command of the protocol with the name `protocol`, or None if the protocol is written in Python."""
    return protocol.command if isinstance(protocol, CommandName) else None


def protocol_keys(protocol: str) -> dict[str, Any]:
    """Return the settings that select `protocol` in a scenario file: its name, and its command if it is a program."""
    command = command_of(protocol)
    return {"protocol": str(protocol), **({} if command is None else command.scenario_keys())}


def named_files(words: Sequence[str], folder: Path) -> list[Path]:
    """Return the existing files that the words of a command name, when the command runs in `folder`."""
    return [folder / word for word in words if os.path.isfile(folder / word)]


def matching_files(pattern: str, folder: Path) -> list[Path]:
    """Return the files that a glob pattern matches in `folder`.

    Files that running the program creates are left out: stored runs and studies, saved lines and Python's bytecode.
    """

    @cache
    def is_output(subfolder: Path) -> bool:
        if subfolder == subfolder.parent or (folder / subfolder).resolve() in (home, *home.parents):
            return False
        is_ours = any(all(os.path.exists(folder / subfolder / name) for name in names) for names in _OUTPUT_FOLDERS)
        return is_ours or subfolder.name == "__pycache__" or is_output(subfolder.parent)

    home, names = folder.resolve(), map(Path, glob(pattern, root_dir=folder, recursive=True))
    return [folder / name for name in names if os.path.isfile(folder / name) and not is_output(name.parent)]
