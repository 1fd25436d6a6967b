"""Programs that run at the members' places: `[[program]]`, for `quorbit emulate`."""

import re
from collections.abc import Mapping, Sequence
from pathlib import Path, PurePath
from typing import Annotated, Final

from pydantic import AfterValidator, Field

from quorbit.scenario.base import Table
from quorbit.scenario.formulas import Formula
from quorbit.scenario.labels import Label
from quorbit.scenario.quantities import Allowed, Flag, Text, Verbatim, mistake, unfit

OF_ONE: Final = re.compile(r"(?<!\$)\{(number|address|place|folder)(?::(\d+))?\}")
"""The placeholder for something of a member: of the one whose number it has, else of the program's own."""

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


def _pattern(text: str) -> str:
    try:
        re.compile(text)
    except re.error as error:
        raise mistake(f"is no regular expression: {error}") from None
    return text


def _formula(text: str) -> str:
    try:
        Formula(text)
    except ValueError as error:
        raise mistake(str(error)) from None
    return text


Pattern = Annotated[Text, AfterValidator(_pattern)]
FormulaText = Annotated[Text, AfterValidator(_formula)]


class LogEvent(Table):
    """Something that a program tells in its log. Results then say how long after the first event about the same thing
    it came: how a block spreads, when it is final, how long a write takes. Formulas have numbers, brackets, `+`, `-`,
    `*`, `/`, `//`, `%` and names: the named groups of the pattern, such as `(?P<slot>[0-9]+)`; `start`, which is
    {start}; and `printed`, the Unix time at which the line was printed."""

    name: Annotated[Text, Label("Event")]
    """What has happened then, in a word or two that go before "after 118 ms", such as "received" or "final"."""
    pattern: Annotated[Pattern, Label("Log pattern")]
    """Regular expression, as Python has them, that is looked for in each line of the log; colours are left out."""
    key: Annotated[FormulaText, Label("Event key")]
    """What it is about: a name or a formula, such as a block's number, hash or slot. Events with the same key are about
    the same thing, whichever member or program tells them. Numbers may be hexadecimal (0x1c) or grouped (1,234)."""
    time_s: Annotated[FormulaText, Label("Event time")] = "printed"
    """Formula for when it happened, in seconds of Unix time, such as "start + 75 + slot * 12 + delay". A name may also
    stand for a timestamp: in ISO 8601, or as CometBFT, geth, Fabric and Go's log package write it."""
    up_to: Annotated[Flag, Label("Cumulative event")] = False
    """If true, it also happens to everything with a smaller number as its key, unless it has before. Such are
    checkpoints, which make all blocks before them final."""


class Program(Table):
    """A program that `quorbit emulate` starts at members of the committee, each with a network of its own. In `command`
    and `environment` {number}, {address}, {place} and {folder} stand for the member's own; {all} for the addresses of
    all members with commas between them, and {peers} for those of the others. {all:n{number}=http://{address}:2380}
    writes each of them in that way. {address:0} is that of member 0. {start} is the Unix time in whole seconds at which
    the run's first program starts, and {start+75} is 75 s later, the same for all. {scenario} is the folder of the
    scenario's file. ${start} is left to shells."""

    command: Annotated[Words, Label("Command")]
    """The program and its arguments."""
    at: Annotated[Members, Label("Program location")] = "all"
    """Members at which it runs: "all", or targets as in `fault.target`."""
    name: Annotated[Text | None, Label("Program")] = None
    """Name of the program in results and of its logs. When left out, it is that of the command."""
    environment: Annotated[Variables, Label("Environment")] = Field(default_factory=dict)
    """Variables of its environment, beside those of `quorbit emulate`, of which it does not get the proxies."""
    ready: Annotated[Text | None, Label("Ready text")] = None
    """Text in its log that says that it is ready. Programs of later tables start when it is, at all of its members."""

    install: Annotated[Remedies, Label("Required commands")] = Field(default_factory=dict)
    """Commands that it needs, each with how to get it, such as { curl = "apt install curl" }. Where one is missing,
    nothing starts, and the sentence says so."""
    event: tuple[LogEvent, ...] = ()
    """What its log tells, in `[[program.event]]` tables."""

    @property
    def title(self) -> str:
        """Its name, or its command's."""
        return self.name or PurePath(self.command[0]).name

    @property
    def targets(self) -> tuple[str, ...]:
        """The members at which it runs, as a list, also when there is one."""
        return (self.at,) if isinstance(self.at, str) else self.at


def name_folder(program: dict[str, object], folder: Path) -> None:
    """Write the scenario's folder for {scenario} in a `[[program]]` table: a copy of the scenario elsewhere then runs
    the same files."""

    def named(text: object) -> object:
        return _SCENARIO_FOLDER.sub(lambda _: str(folder.absolute()), text) if isinstance(text, str) else text

    if isinstance(command := program.get("command"), list | tuple):
        program["command"] = [named(word) for word in command]
    if isinstance(environment := program.get("environment"), dict):
        program["environment"] = {name: named(value) for name, value in environment.items()}


def program_of(command: Sequence[str]) -> Program:
    """A program that a command line gives instead of a scenario. Raises ValueError with a sentence for what no scenario
    could have: an emulation is kept with one."""
    program = Program(command=tuple(command))
    if (why := unfit(list(command), verbatim=True)) is not None:
        raise ValueError(why)
    if not names_file(program.title):
        raise ValueError(f"{command[0] or 'an empty text'}: is no program")
    return program


def names_file(name: str) -> bool:
    """True if a file can have this name."""
    return "/" not in name and name not in ("", ".", "..")
