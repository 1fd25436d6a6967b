"""Read files of element sets (TLE or OMM) and assign each set to a satellite.

The format is detected from the content, because downloads such as gp.php use one file name for all formats.
"""

import json
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from math import inf
from pathlib import Path
from typing import Final, NamedTuple

import numpy as np
from sgp4.api import Satrec

from quorbit.network.space.duplicate_element_sets import satellite_names
from quorbit.network.space.element_formats import JSON, KVN, TABLE, TLE, XML, Part, parts_of
from quorbit.network.space.element_set import UNREAD_LINE, ParsedElements, epoch_of
from quorbit.network.space.omm import read_omm
from quorbit.network.space.omm_records import csv_records, json_records, kvn_records, unread_kvn_lines, xml_records
from quorbit.network.space.tle import read_tle
from quorbit.network.tables.table_files import TableError, TableFile
from quorbit.network.tables.text_files import (
    EncodingError,
    Files,
    cached_by_file,
    describe_files,
    each_file,
    read_text,
    warning_on_lines,
)

FORMS: Final = "TLE with two or three lines for each satellite, and OMM as CSV, JSON, XML or KVN"
"""The supported file formats, worded for error messages."""

MISTAKES_SHOWN: Final = 5
"""Maximum number of errors shown per file. A file in the wrong format often has one on every line."""

ROSTER_SUFFIX: Final = ".roster"


class Roster(NamedTuple):
    """The satellites that a stored run had. A migration may add it to the files of a shell, as JSON."""

    names: Sequence[str]
    """The satellite of each element set."""
    kept: Sequence[int]
    """The places of the sets whose satellites are not left out, even if their orbits are unusable at the start."""


@dataclass(frozen=True, eq=False)
class ElementSets:
    """The orbital element sets of TLE or OMM files, in file order.

    For each set, `names` has the satellite's catalogue number. `titles` has its name in the file, such as "IRIDIUM
    137", or "" if the file gives none.
    """

    # Uncatalogued satellites often share the number 0 or 99999. The second such satellite is then called 99999-2, and
    # the third 99999-3.

    models: tuple[Satrec, ...]
    names: tuple[str, ...]
    warnings: tuple[str, ...]
    titles: tuple[str, ...] = ()
    kept: Sequence[int] = ()
    """As in `Roster`."""


@cached_by_file
def read_elements(file: Files) -> ElementSets:
    """Read all element sets of one file or several.

    Raises ValueError naming the file and every broken line or record (the first few, with a count of the rest), and
    OSError if a file cannot be read.
    """
    models, titles, warnings = list[Satrec](), list[str](), list[str]()
    roster = None
    for one in each_file(file):
        if one.suffix == ROSTER_SUFFIX:
            roster = Roster(*json.loads(one.read_bytes()))
            continue
        found, about_text = _read_file(one)
        models += found.models
        titles += found.titles
        warnings += (*about_text, *_record_warnings(one, found))
        if not found.models:
            warnings.append(f"{one}: holds no element set")
    if not models:
        raise ValueError(f"{describe_files(file)}: holds no element set; what is read is {FORMS}")
    if roster is None or len(roster.names) != len(models):  # the files may have been edited since
        roster = Roster(satellite_names(models, titles), kept=())
    warnings += _number_warnings(file, roster.names)
    return ElementSets(tuple(models), tuple(roster.names), tuple(warnings), tuple(titles), roster.kept)


def _read_file(file: Path) -> tuple[ParsedElements, list[str]]:
    """Parse all parts of a file. Also return the warnings about its text and its tables."""
    found = ParsedElements()
    try:
        content = read_text(file)
        warnings, parts = list(content.warnings), parts_of(content.text)
        for part in parts:
            parsed, more = _parse_part(file, part, alone=len(parts) == 1)
            found.extend(parsed)
            warnings += more
    except TableError:
        raise  # it names the file and the line already
    except EncodingError as error:
        raise TableError(file, error.line, str(error)) from None
    except ValueError as error:
        raise ValueError(f"{file}: {error}") from None
    if found.mistakes:
        shown = [f"{file}:{place}: {what}" for place, what in found.mistakes[:MISTAKES_SHOWN]]
        rest = len(found.mistakes) - MISTAKES_SHOWN
        raise ValueError("\n".join([*shown, *([f"and {rest} more like these"] if rest > 0 else [])]))
    return found, list(dict.fromkeys(warnings))


def median_epoch(files: Iterable[Files]) -> datetime:
    """Return the median epoch of the satellites in the TLE or OMM `files`, rounded to seconds.

    Only each satellite's newest element set counts. The result is the default start time of a run.
    """
    epochs: list[float] = []
    for file in files:
        found, newest = read_elements(file), dict[str, float]()
        for name, model in zip(found.names, found.models, strict=True):
            newest[name] = max(newest.get(name, -inf), epoch_of(model).timestamp())
        epochs += newest.values()
    return datetime.fromtimestamp(round(float(np.median(epochs))), tz=UTC)


def _parse_part(file: Path, part: Part, *, alone: bool) -> tuple[ParsedElements, Sequence[str]]:
    """Return the element sets of one part of a file, and the warnings of a table."""
    if part.format == TLE:
        return read_tle(part.text, part.line), ()
    if part.format == TABLE:
        table = TableFile(file, part="\n" * (part.line - 1) + part.text)
        return read_omm(csv_records(table)), table.all_warnings()
    try:
        records = list({XML: xml_records, JSON: json_records, KVN: kvn_records}[part.format](part.text.lstrip()))
    except ValueError as error:
        if alone:
            raise
        raise ValueError(f"the text from line {part.line} on {error}") from None
    found = read_omm((place if alone else f"{part.line}: {place}", record) for place, record in records)
    if part.format == KVN:
        found.warnings.extend((str(part.line + index), UNREAD_LINE) for index in unread_kvn_lines(part.text))
    return found, ()


def _record_warnings(file: Path, found: ParsedElements) -> Iterator[str]:
    """Yield the warnings about a file's incomplete records and unread lines."""
    others = [(place, what) for place, what in found.warnings if what != UNREAD_LINE]
    yield from (f"{file}:{place}: {what}" for place, what in others[:MISTAKES_SHOWN])
    if len(others) > MISTAKES_SHOWN:
        yield f"{file}: {len(others) - MISTAKES_SHOWN} more warnings like these"
    if unread := [int(place) for place, what in found.warnings if what == UNREAD_LINE]:
        yield warning_on_lines(file, unread, UNREAD_LINE)


def _number_warnings(file: Files, names: Iterable[str]) -> Iterator[str]:
    several = Counter(name.partition("-")[0] for name in set(names))
    for number, count in several.items():
        if count > 1:
            yield (
                f"{describe_files(file)}: {count} satellites have the catalogue number {number};"
                f" in the order of the file they are called {number}, {number}-2{' and so on' if count > 2 else ''}"
            )
