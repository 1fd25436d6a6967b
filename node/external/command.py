"""The command that starts a replica program, and the files that make up that program."""

from __future__ import annotations

import os
import shlex
from collections.abc import Sequence
from glob import glob
from hashlib import blake2b
from pathlib import Path
from typing import Any

import msgspec

from quorbit.node.protocol_source import is_kept


class Command(msgspec.Struct, frozen=True):
    """A replica program: the `words` that start it in `folder`, and the glob `patterns` and hash of its files."""

    words: tuple[str, ...]
    folder: str
    patterns: tuple[str, ...] = ()
    hash: str = ""

    def __str__(self) -> str:
        return shlex.join(self.words)

    def files(self) -> dict[str, Path]:
        """Return the program's files, by their path relative to its folder, or their absolute path if outside it.

        These are the files that the command's words name, and those that the patterns match.
        """
        folder = Path(self.folder)
        matched = [file for pattern in self.patterns for file in matching_files(pattern, folder)]
        files = (Path(os.path.abspath(file)) for file in (*named_files(self.words, folder), *matched))
        root = Path(os.path.abspath(folder))

        def name(file: Path) -> str:
            # A link, such as the interpreter of a virtual environment, would not work as a copy.
            return (file.relative_to(root) if root in file.parents and not file.is_symlink() else file).as_posix()

        return dict(sorted((name(file), file) for file in files))

    def hashed(self) -> Command:
        """Return this command with the current hash of its files. Raises OSError if a file cannot be read."""
        digest = blake2b(digest_size=16)
        for name, file in self.files().items():
            digest.update(blake2b(os.fsencode(name)).digest() + blake2b(file.read_bytes()).digest())
        return msgspec.structs.replace(self, hash=digest.hexdigest())

    def scenario_keys(self) -> dict[str, Any]:
        """Return the keys of a scenario's `[consensus]` table that select this program from any folder."""
        patterns = {"command_files": list(self.patterns)} if self.patterns else {}
        return {"command": list(self.words), **patterns, "protocol_folder": self.folder}


class CommandName(str):
    """The name of a protocol that a program implements, together with the command that starts the program.

    Protocols are loaded by name everywhere, also in worker processes. Programs in different folders may have the same
    name, so the name carries its command. `stored` is True if the name was read from a stored run, which is untrusted.
    """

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
    """Return the keys that select the protocol with the name `protocol` in a file: its name, and any command."""
    command = command_of(protocol)
    return {"protocol": str(protocol), **({} if command is None else command.scenario_keys())}


def named_files(words: Sequence[str], folder: Path) -> list[Path]:
    """Return the existing files that the words of a command name, when the command runs in `folder`."""
    return [folder / word for word in words if os.path.isfile(folder / word)]


def matching_files(pattern: str, folder: Path) -> list[Path]:
    """Return the files that a glob pattern matches in `folder`, except for the copies that stored runs keep."""
    names = map(Path, glob(pattern, root_dir=folder, recursive=True))
    return [
        folder / name
        for name in names
        if os.path.isfile(folder / name) and not any(is_kept(folder / above) for above in name.parents[:-1])
    ]
