"""The `[[program]]` table: external programs that `quorbit emulate` runs at the committee's endpoints."""

import re
from collections.abc import Mapping, Sequence
from pathlib import Path, PurePath
from typing import Annotated, Final

from pydantic import AfterValidator, Field

from quorbit.scenario.base import Table
from quorbit.scenario.formulas import Formula
from quorbit.scenario.labels import Label
from quorbit.scenario.quantities import Allowed, Flag, Text, Verbatim, invalid_value_reason, mistake

NODE_PLACEHOLDER: Final = re.compile(r"(?<!\$)\{(number|address|place|folder)(?::(\d+))?\}")
"""Matches a placeholder such as {address} (the program's own node) or {address:3} (node 3)."""

_SCENARIO_FOLDER: Final = re.compile(r"(?<!\$)\{scenario\}")

Words = Annotated[
    tuple[Text, ...],
    Field(min_length=1),
    Allowed('a list of texts, such as ["ping", "10.0.0.1"]', kind=""),
    Verbatim,
]
Members = Annotated[Text | tuple[Text, ...], Allowed("a name in quotes, or a list of names", kind="")]
Variables = Annotated[Mapping[str, Text], Allowed("", kind='a table of texts, such as { LANG = "C" }')]
Remedies = Annotated[Mapping[str, Text], Allowed("", kind='a table of texts, such as { curl = "apt install curl" }')]


def _validate_pattern(text: str) -> str:
    try:
        re.compile(text)
    except RecursionError:
        raise mistake("is not a regular expression: its brackets are nested too deeply") from None
    except (re.error, OverflowError, ValueError, MemoryError) as error:  # such as a{9999999999}, or (?a)(?u)
        raise mistake(f"is not a regular expression: {error}") from None
    return text


def _validate_formula(text: str) -> str:
    try:
        Formula(text)
    except ValueError as error:
        raise mistake(str(error)) from None
    return text


Pattern = Annotated[Text, AfterValidator(_validate_pattern)]
FormulaText = Annotated[Text, AfterValidator(_validate_formula)]


class LogEvent(Table):
    """An event to extract from a program's log. Results report its delay after the first event with the same key, which
    measures block propagation, finality or write latency. Formulas have numbers, brackets, `+`, `-`, `*`, `/`, `//`,
    `%` and names: the named groups of the pattern, such as `(?P<slot>[0-9]+)`; `start`, which is {start}; and
    `printed`, the Unix time at which the line was printed."""

    name: Annotated[Text, Label("Event")]
    """Name of the event, in a word or two that fit before "after 118 ms", such as "received" or "final"."""
    pattern: Annotated[Pattern, Label("Log pattern")]
    """Python regular expression to search for in each log line, after colour codes are removed."""
    key: Annotated[FormulaText, Label("Event key")]
    """Name or formula that identifies the event's subject, such as a block's number, hash or slot. Events with the same
    key are matched across all nodes and programs. Numbers may be hexadecimal (0x1c) or grouped (1,234)."""
    time_s: Annotated[FormulaText, Label("Event time")] = "printed"
    """Formula for the event's timestamp, in seconds of Unix time, such as "start + 75 + slot * 12 + delay". A name may
    also stand for a timestamp: in ISO 8601, or as CometBFT, geth, Fabric and Go's log package write it."""
    up_to: Annotated[Flag, Label("Cumulative event")] = False
    """If true, the event also applies to all smaller numeric keys that have not had it yet. An example is a checkpoint,
    which makes all earlier blocks final."""


class Program(Table):
    """A program that `quorbit emulate` starts at the committee's endpoints. Each copy is a node with its own network.

    `command` and `environment` can contain placeholders. {number}, {address}, {place} and {folder} refer to the node
    itself, and {address:0} refers to node 0. {all} is the comma-separated addresses of all nodes, and {peers} those of
    the other nodes. {all:n{number}=http://{address}:2380} formats each node with that template. {start} is the Unix
    time in whole seconds at which the run's first program starts, and {start+75} is 75 s later. {scenario} is the
    folder of the scenario file. ${start} is left for the shell to expand.
    """

    command: Annotated[Words, Label("Command")]
    """The program and its arguments."""
    at: Annotated[Members, Label("Program location")] = "all"
    """Endpoints at which the program runs: "all", or targets as in `fault.target`."""
    name: Annotated[Text | None, Label("Program")] = None
    """Name of the program in results and log file names. When left out, it is the command's name."""
    environment: Annotated[Variables, Label("Environment")] = Field(default_factory=dict)
    """Additional environment variables. The program also inherits those of `quorbit emulate`, except proxy settings."""
    ready: Annotated[Text | None, Label("Ready text")] = None
    """Text in the program's log that shows that it is ready. Later programs start once all of its copies are ready."""

    install: Annotated[Remedies, Label("Required commands")] = Field(default_factory=dict)
    """Required commands, each with how to install it, such as { curl = "apt install curl" }. If one is missing, nothing
    starts, and the error shows this advice."""
    event: tuple[LogEvent, ...] = ()
    """Events to extract from the program's log, as `[[program.event]]` tables."""

    @property
    def title(self) -> str:
        """The program's `name`, or else the file name of its command."""
        return self.name or PurePath(self.command[0]).name

    @property
    def targets(self) -> tuple[str, ...]:
        """The places at which the program runs (the key `at`), as a tuple even if there is only one."""
        return (self.at,) if isinstance(self.at, str) else self.at


def expand_scenario_folder(program: dict[str, object], folder: Path) -> None:
    """Replace {scenario} in a `[[program]]` table by the scenario's folder, so that a copied scenario runs the same
    files."""

    def named(text: object) -> object:
        return _SCENARIO_FOLDER.sub(lambda _: str(folder.absolute()), text) if isinstance(text, str) else text

    if isinstance(command := program.get("command"), list | tuple):
        program["command"] = [named(word) for word in command]
    if isinstance(environment := program.get("environment"), dict):
        program["environment"] = {name: named(value) for name, value in environment.items()}


def program_of(command: Sequence[str]) -> Program:
    """Build a `Program` from a command given on the command line.

    Raises ValueError if the command would be invalid in a scenario file. It must be valid there, because every
    emulation is saved with its scenario.
    """
    program = Program(command=tuple(command))
    if (why := invalid_value_reason(list(command), verbatim=True)) is not None:
        raise ValueError(why)
    if not is_file_name(program.title):
        raise ValueError(f"{command[0] or 'an empty text'}: is not a program")
    return program


def is_file_name(name: str) -> bool:
    """Return True if `name` is a valid file name without a folder."""
    return "/" not in name and name not in ("", ".", "..")
