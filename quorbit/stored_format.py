"""Version numbers of the file formats that Quorbit writes, and migration of older files to the current version.

A file stored by one release must open in every later release, even if its scenario is no longer valid.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cache
from importlib.metadata import version
from pathlib import Path
from typing import Any

Migration = Callable[[dict[str, Any]], dict[str, Any]]
"""A function that converts a file's content from one format version to the next."""


def unchanged(found: dict[str, Any]) -> dict[str, Any]:
    """Migrate to a version that only adds optional keys."""
    return found


@cache
def installed_version() -> str:
    """Return the version of Quorbit, which is recorded in every file that it stores."""
    return version("quorbit")  # cached, because it searches all installed packages


class NewerFormatError(ValueError):
    """A file was written by a later release, whose format this one does not know."""

    def __init__(self, place: Path, writer: object) -> None:
        by = f"Quorbit {writer}" if writer else "a later release of Quorbit"
        super().__init__(f"{place}: written by {by}, and this is {installed_version()}: update Quorbit to read it")


class UnreadableRunError(ValueError):
    """A run's folder is damaged or incomplete, holds files of several runs, or has changed since it was opened."""


@dataclass(frozen=True)
class StoredFormat:
    """The versioned format of one kind of stored file.

    A file states its kind and version in its key `schema`, as in `quorbit/result/3`.
    """

    kind: str
    number: int
    """The current format version, which new files are written in. It must rise whenever the previous release would
    misread a new file, or drop a part of it. `tests/releases/test_format_numbers.py` tries that."""
    migrations: Mapping[int, Migration] = field(default_factory=dict)
    """For each earlier version, the function that converts it to the next version."""
    unnamed: Callable[[Mapping[str, Any]], int] = lambda _: 1
    """A function that infers the version of a file that has no `schema` key from its content."""

    @property
    def name(self) -> str:
        """The value of the `schema` key in new files, such as `quorbit/result/3`."""
        return f"quorbit/{self.kind}/{self.number}"

    def current(self, found: dict[str, Any], place: Path) -> dict[str, Any]:
        """Migrate a file's parsed content, `found`, to the current format version.

        `place` is the file's path, for error messages. Raises `NewerFormatError` for a later version, and ValueError
        for a file of another kind.
        """
        for number in range(self.number_of(found, place), self.number):
            found = self.migrations[number](found)
        return {**found, "schema": self.name}

    def number_of(self, found: Mapping[str, Any], place: Path) -> int:
        """Return the format version of a file's parsed content, `found`.

        `place` is the file's path, for error messages. Raises `NewerFormatError` for a later version, and ValueError
        for a file of another kind.
        """
        if "schema" not in found:
            return self.unnamed(found)
        named = re.fullmatch(rf"quorbit/{self.kind}/([1-9]\d{{0,5}})", str(found["schema"]))
        if named is None:
            raise ValueError(f"{place}: is not a Quorbit {self.kind}; its schema is {str(found['schema'])[:80]!r}")
        number = int(named[1])
        if number > self.number:
            raise NewerFormatError(place, found.get("quorbit"))
        return number
