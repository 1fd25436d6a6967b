"""Formats of the files that Quorbit writes: each has a number that grows, and a way from earlier numbers to today's.

Reading is not running: what a release has stored opens in every later one, whatever a scenario may contain by then.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from importlib.metadata import version
from pathlib import Path
from typing import Any

Migration = Callable[[dict[str, Any]], dict[str, Any]]
"""Turns the content of a file into what the next number of its format would have written."""


class NewerFormatError(ValueError):
    """A file was written by a later release, whose format this one does not know."""

    def __init__(self, place: Path, writer: object) -> None:
        by = f"Quorbit {writer}" if writer else "a later release of Quorbit"
        super().__init__(f"{place}: written by {by}, and this is {version('quorbit')}: update Quorbit to read it")


class UnreadableRunError(ValueError):
    """A run's folder is damaged or incomplete, or holds files of several runs."""


@dataclass(frozen=True)
class StoredFormat:
    """The format of one kind of file, named as `quorbit/result/3` in the file's key `schema`."""

    kind: str
    number: int
    """The number that is written today."""
    migrations: Mapping[int, Migration] = field(default_factory=dict)
    """For each earlier number, the way to the next."""
    unnamed: Callable[[Mapping[str, Any]], int] = lambda _: 1
    """The number of a file without the key `schema`, told by its content."""

    @property
    def name(self) -> str:
        """What stands in the files."""
        return f"quorbit/{self.kind}/{self.number}"

    def current(self, found: dict[str, Any], place: Path) -> dict[str, Any]:
        """The content of a file as today's number would have it; `place` is for the error.

        Raises `NewerFormatError`, and ValueError for what is no file of this kind.
        """
        for number in range(self.number_of(found, place), self.number):
            found = self.migrations[number](found)
        return {**found, "schema": self.name}

    def number_of(self, found: Mapping[str, Any], place: Path) -> int:
        """The number of a file's format. Raises as `current` does."""
        if "schema" not in found:
            return self.unnamed(found)
        named = re.fullmatch(rf"quorbit/{self.kind}/([1-9]\d{{0,5}})", str(found["schema"]))
        if named is None:
            raise ValueError(f"{place}: is no {self.kind} of Quorbit's, but {str(found['schema'])[:80]!r}")
        number = int(named[1])
        if number > self.number:
            raise NewerFormatError(place, found.get("quorbit"))
        return number
