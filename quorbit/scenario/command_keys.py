"""Resolves `consensus.command`: hashes the program's files, starts it, and takes the protocol's name from it."""

import glob
import os
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import msgspec

from quorbit.node.external.command import Command, CommandName, matching_files, named_files
from quorbit.node.protocol_registry import BUILT_IN
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.models import Scenario
lazy from quorbit.node.external.protocol import protocol_of_command

_COMMAND: Final = ("consensus", "command")
_PROTOCOL: Final = ("consensus", "protocol")
_FILES: Final = ("consensus", "command_files")
_DETAILS: Final = ("command_files", "command_hash")
"""The keys that have an effect only together with `command`."""
_SCRIPTS: Final = (".js", ".mjs", ".cjs", ".ts", ".py", ".rb", ".lua", ".pl")
"""Suffixes of files that commonly import their neighbours."""


@dataclass
class ResolvedCommand:
    """The outcome of loading the external program that implements a scenario's protocol (`consensus.command`).

    `name` is the protocol's name. It is None if the scenario has no such program, or if the program is unusable.
    """

    name: CommandName | None = None
    failed: bool = False
    mistakes: list[Mistake] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)

    def bind(self, scenario: Scenario) -> None:
        """Link `scenario` to the external program that implements its protocol.

        The plain text in `consensus.protocol` is replaced by a name object that also carries the program's command.
        """
        if self.name is not None:
            scenario.consensus.__dict__["protocol"] = self.name
        elif self.failed:  # the checks that need the protocol are then skipped
            scenario.consensus.__dict__.pop("protocol", None)


def resolve_command(tables: dict[str, object], folder: Path, overridden: Collection[KeyPath]) -> ResolvedCommand:
    """Start the external program in `consensus.command` to learn which protocol it implements.

    The protocol's name and the program's folder and hash are written into the parsed scenario `tables`. `folder` is the
    scenario's folder, and `overridden` lists the keys that overrides have set.
    """
    keys = tables.get("consensus")
    if not isinstance(keys, dict):
        return ResolvedCommand()
    if isinstance(name := keys.get("protocol"), CommandName) and "command" not in keys:
        keys |= name.command.scenario_keys() | {"command_hash": name.command.hash}
        return ResolvedCommand(name)
    if "command" not in keys:
        unused = [
            Mistake(("consensus", key), "has no effect without command", keys[key]) for key in _DETAILS if key in keys
        ]
        return ResolvedCommand(mistakes=unused)
    command = _read_command(keys, folder, _COMMAND in overridden)
    if command is None:  # the validation of the keys reports why
        return ResolvedCommand(failed=True)
    if mistakes := list(_check_files(command)):
        return ResolvedCommand(failed=True, mistakes=mistakes)
    try:
        command = command.hashed()
        command.snapshot()  # read the files now, before the user can edit them
        name = CommandName(protocol_of_command(command).facts.name, command)
    except (LookupError, OSError) as error:
        return ResolvedCommand(failed=True, mistakes=[Mistake(_COMMAND, str(error), keys["command"])])
    if mistakes := list(_check_name(name, keys)):
        return ResolvedCommand(failed=True, mistakes=mistakes)
    warnings = list(_warn_of_files(command, keys.get("command_hash")))
    keys |= command.scenario_keys() | {"protocol": name, "command_hash": command.hash}
    return ResolvedCommand(name, warnings=warnings)


def bind_stored_command(scenario: Scenario) -> None:
    """Link a finished run's scenario to the external program of its protocol, without starting the program."""
    consensus: Any = getattr(scenario, "consensus", None)
    if getattr(consensus, "command", None) is None:
        return
    keys = {
        "words": consensus.command,
        "folder": str(consensus.protocol_folder),
        "patterns": consensus.command_files or (),
    }
    with suppress(msgspec.ValidationError):  # the keys of a stored scenario are not validated
        command = msgspec.convert(keys | {"hash": consensus.command_hash}, Command)
        ResolvedCommand(CommandName(consensus.protocol, command, stored=True)).bind(scenario)


def _read_command(keys: dict[str, Any], folder: Path, overridden: bool) -> Command | None:
    """Build the `Command` for an external protocol from the `keys` of `[consensus]`. Return None if a value is invalid.

    The program's files are not hashed yet.
    """
    try:
        words = msgspec.convert(keys["command"], tuple[str, ...])
        patterns = msgspec.convert(keys.get("command_files", ()), tuple[str, ...])
        place = Path(os.path.abspath(folder / msgspec.convert(keys.get("protocol_folder", "."), str)))
    except msgspec.ValidationError:
        return None
    if overridden and "protocol_folder" not in keys and not _own_files(words, place) and _own_files(words, Path()):
        place = Path.cwd()  # as for other file names in overrides
    if not words or not os.path.isdir(place):
        return None
    # A run's copy of the program is in another folder. So paths inside the folder are relative, and others absolute.
    patterns = tuple(
        os.path.join(glob.escape(str(place)), each) if each.startswith("..") else each for each in patterns
    )
    return Command(tuple(_portable_word(word, place) for word in words), str(place), patterns)


def _own_files(words: tuple[str, ...], folder: Path) -> list[Path]:
    return named_files([word for word in words if not os.path.isabs(word)], folder)


def _portable_word(word: str, folder: Path) -> str:
    """Rewrite a file path in a command line so that it still works after the program's `folder` is copied elsewhere.

    A `word` that names no file is returned unchanged.
    """
    for name in Command((word,), str(folder)).files():
        if os.path.isabs(name) != os.path.isabs(word):
            return os.path.join(os.curdir, name)
    return word


def _check_files(command: Command) -> Iterator[Mistake]:
    for index, pattern in enumerate(command.patterns):
        if "\0" in pattern or not matching_files(pattern, Path(command.folder)):
            is_folder = os.path.isdir(os.path.join(command.folder, pattern))
            remedy = f'; for a whole folder, write "{os.path.join(pattern, "**")}"' if is_folder else ""
            yield Mistake((*_FILES, index), f"matches no file in {command.folder}{remedy}", pattern)
    if not command.patterns and not command.files():
        if len(command.words) == 1 and " " in command.words[0]:
            remedy = 'give each argument separately, as in ["node", "replica.js"]'
        elif os.sep in command.words[0]:
            remedy = "build the program, or correct its path"
        else:
            remedy = 'correct it, or list the files, as in command_files = ["*.go"]'
        yield Mistake(_COMMAND, f"names no file in {command.folder}; {remedy}", list(command.words))


def _check_name(name: CommandName, keys: dict[str, Any]) -> Iterator[Mistake]:
    if name in BUILT_IN:
        text = f'the program calls itself "{name}", as a built-in protocol does; change the name in its facts'
        yield Mistake(_COMMAND, text, keys["command"])
    elif keys.get("protocol", name) != name:
        text = f'is not the protocol of command, which calls itself "{name}"; use that name, or leave one key out'
        yield Mistake(_PROTOCOL, text, keys["protocol"])


def _warn_of_files(command: Command, recorded_hash: object) -> Iterator[str]:
    """Warn if an external program has changed since `recorded_hash`, or if its hash may miss some source files."""
    if recorded_hash not in (None, command.hash):
        yield f"the files of {command} have changed since consensus.command_hash was written; the current ones are used"
    files = () if command.patterns else command.files().values()
    for file in files:
        if file.suffix in _SCRIPTS and set(file.parent.glob(f"*{file.suffix}")) - set(files):
            yield (
                f"the program's hash covers {file.name} but not the {file.suffix} files beside it, so studies would "
                "not notice changes to those; list the program's files in consensus.command_files"
            )
