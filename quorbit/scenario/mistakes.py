"""Scenario errors: each mistake is one message with its file, line, key and value."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date
from pathlib import Path
from typing import Final

from quorbit.scenario.base import UnreadableError
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.toml_line_numbers import line_of

_OVERLONG_WORD: Final = re.compile(r"(\S{300})\S{100,}")
ABSENT = sentinel("ABSENT")
"""Sentinel for "no value", such as in a mistake about a missing key."""


class ScenarioError(Exception):
    """Raised for an invalid scenario.

    `problems` has one message per mistake, in file order. `keys` has the paths of the keys concerned. `reasons`
    has the messages without the remedies that their mistakes state separately. Each message is one line, whereas
    the error's text has an indented line for each item of its `listings`, of which there is at most one per message.
    """

    def __init__(
        self,
        problems: Iterable[str],
        keys: Iterable[KeyPath] = (),
        reasons: Iterable[str] = (),
        listings: Iterable[Sequence[str]] = (),
    ) -> None:
        items = iter(listings)
        messages = [list(map(printable_text, (problem, *next(items, ())))) for problem in problems]
        self.problems = tuple(_on_one_line(first, rest) for first, *rest in messages)
        self.keys = tuple(keys)
        self.reasons = tuple(map(printable_text, reasons)) or self.problems
        self._text = "\n".join("\n    ".join(lines) for lines in messages)
        super().__init__("\n".join(self.problems))

    def __str__(self) -> str:
        return self._text


def _on_one_line(text: str, listing: Sequence[str]) -> str:
    return f"{text} {'; '.join(listing)}" if listing else text


@dataclass(frozen=True)
class Mistake:
    """One error in a scenario. `path` identifies the key, and `text` says what is wrong with its value."""

    path: KeyPath
    text: str
    value: object = ABSENT
    remedy: str = ""
    """Advice to follow `text` in an error, if it suits only a user who has written the key."""
    listing: Sequence[str] = ()
    """The items that the end of `text` announces."""
    is_as_written: bool = False
    """True for a mistake in how the file is written, which no preset or override can have caused."""
    line: int | None = None
    """The line of such a mistake."""
    is_unknown: bool = False
    """True for a key that its table does not have."""
    misspelt: str | None = None
    """The key of the same table from which an unknown one differs only by a typo."""

    @property
    def subject(self) -> str:
        """The key and its shortened value, as they appear in the message: `shell[0].planes = 0`."""
        key = key_text(self.path)
        shown = "" if self.value is ABSENT else value_text(self.value)
        return " = ".join(filter(None, (key, shown)))


def until_unreadable(mistakes: Iterable[Mistake]) -> Iterator[Mistake]:
    """Yield the items of `mistakes`, but stop silently if that iterator raises `UnreadableError`.

    That error means that a check has read an invalid scenario key, which has already been reported.
    """
    try:
        yield from mistakes
    except UnreadableError:
        return


@dataclass(frozen=True)
class Sources:
    """Records where each scenario key was set, so that error messages can point there.

    A key comes from a line of the scenario file, from an override, or from a row of the ground station file. `warnings`
    holds any warnings from reading that station file.
    """

    name: str
    lines: Mapping[KeyPath, int] = field(default_factory=dict)
    overrides: Mapping[KeyPath, str] = field(default_factory=dict)
    tables: Mapping[KeyPath, tuple[Path, int]] = field(default_factory=dict)
    warnings: tuple[str, ...] = ()
    station_tables: int = 0
    """The number of `[[ground_station]]` tables before loading added those of lists and cities."""
    written: frozenset[KeyPath] = frozenset()
    """The keys that the user has written, as opposed to those that are inherited or filled in."""
    base: str = ""
    inherited: frozenset[KeyPath] = frozenset()
    """The keys whose values come from the preset or example `base`, or from a constellation."""
    constellation_of: Mapping[KeyPath, str] = field(default_factory=dict)
    """The name of the built-in constellation, for each key that it has filled in."""
    dropped_tables: tuple[int, ...] = ()
    """The numbers of the host groups that `count = 0` has dropped, in ascending order."""
    file_name: str | None = None
    """The name of the scenario's file without its folder, if it has one."""
    is_stored: bool = False
    """True if the file has the values of a stored scenario."""

    def is_overridden(self, path: KeyPath) -> bool:
        """Return True if an override has set this key, or a table that has it."""
        return any(path[:length] in self.overrides for length in range(1, len(path) + 1))

    def error(self, mistakes: Iterable[Mistake], sentences: Iterable[str] = ()) -> ScenarioError:
        """Build a ScenarioError that lists the `mistakes` in file order, and then the extra messages `sentences`."""
        ordered = sorted(mistakes, key=self.order)
        others = list(sentences)
        problems = ["; ".join(filter(None, (self.sentence(each), each.remedy))) for each in ordered]
        reasons = [_on_one_line(self.sentence(each), each.listing) for each in ordered]
        listings = [each.listing for each in ordered]
        return ScenarioError(problems + others, [each.path for each in ordered], reasons + others, listings)

    def sentence(self, mistake: Mistake) -> str:
        """Format a mistake with its origin: `x.toml:12: shell[0].inclination_deg = 190: must be between 0 and 180
        degrees`."""
        override = self._override(mistake)
        if override is not None:
            path, written = override
            subject = "" if path == mistake.path else f"{mistake.subject}: "
            return f"{written}: {subject}{mistake.text}"
        file, line = self._place(mistake)
        place = f"{file}:{line}" if line is not None else file
        if self._is_inherited(mistake):
            # The base runs as it is, so the cause is among the user's changes.
            changes = [*([] if self.name == self.base else [place]), *self.overrides.values()]
            if changes:
                base = self.constellation_of.get(mistake.path, self.base)
                return f"{', '.join(changes)}: {mistake.subject}, inherited from {base}: {mistake.text}"
        return f"{place}: {mistake.subject}: {mistake.text}" if mistake.subject else f"{place}: {mistake.text}"

    def order(self, mistake: Mistake) -> tuple[bool, bool, int]:
        """Return a mistake's sort key: first the scenario file by line, then data files, then overrides."""
        overridden = self._override(mistake) is not None
        file, line = self._place(mistake)
        return overridden, file != self.name, line or 0

    def _is_inherited(self, mistake: Mistake) -> bool:
        """Return True if the user has written neither the mistake's key nor any key inside it."""
        has_base = self.base or mistake.path in self.constellation_of
        if mistake.is_as_written or not has_base or mistake.path not in self.inherited:
            return False
        return not self._written_inside(mistake.path)

    def _written_inside(self, path: KeyPath) -> list[KeyPath]:
        return [each for each in self.written if each[: len(path)] == path]

    def _override(self, mistake: Mistake) -> tuple[KeyPath, str] | None:
        if mistake.is_as_written:
            return None
        path = mistake.path
        for length in range(len(path), 0, -1):
            if path[:length] in self.overrides:
                return path[:length], self.overrides[path[:length]]
        return None

    def _place(self, mistake: Mistake) -> tuple[str, int | None]:
        if mistake.is_as_written:
            return self.name, mistake.line
        path = mistake.path
        for length in range(len(path), 0, -1):
            if path[:length] in self.tables:
                file, line = self.tables[path[:length]]
                return str(file), line
        own_line = line_of(path, dict(self.lines))
        if own_line is not None or not path:
            return self.name, own_line
        # An array that joins a preset's tables with the user's has no line of its own.
        inside = (self.lines[each] for each in self._written_inside(path) if each in self.lines)
        return self.name, min(inside, default=None)


def printable_text(text: str) -> str:
    """Make text safe to print on one terminal line: escape control characters and truncate very long words."""
    text = _OVERLONG_WORD.sub(r"\1…", text)
    if text.isprintable():
        return text
    return "".join(sign if sign.isprintable() else ascii(sign)[1:-1] for sign in text)


def key_text(path: KeyPath) -> str:
    """Format a key path for messages: `("shell", 0, "planes")` becomes `shell[0].planes`."""
    text = ""
    for part in path:
        text += f"[{part}]" if isinstance(part, int) else f".{part}" if text else part
    return text


def value_text(value: object) -> str:
    """Format a value in TOML syntax for messages. Tables are abbreviated, and the text is cut to 60 characters."""
    text = _format_toml(value)
    return text if len(text) <= 60 else f"{text[:57]}..."


def _format_toml(value: object) -> str:
    match value:
        case bool():
            return str(value).lower()
        case str():
            return f'"{value}"'
        case list() | tuple():
            return f"[{', '.join(map(_format_toml, value))}]"
        case dict():
            return "{ … }" if value else "{}"
        case float() if value.is_integer() and abs(value) < 1e15:
            return str(int(value))
        case date():
            return value.isoformat()
        case _:
            return str(value)
