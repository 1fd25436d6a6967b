"""Read files of element sets (TLE or OMM) and assign each set to a satellite.

The format is detected from the content, because downloads such as gp.php use one file name for all formats.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from math import inf
from pathlib import Path
from typing import Final

import numpy as np
from sgp4.api import Satrec

from quorbit.network.space.duplicate_element_sets import satellite_names
from quorbit.network.space.element_set import ParsedElements, epoch_of
from quorbit.network.space.omm import read_omm
from quorbit.network.space.omm_records import csv_records, json_records, kvn_records, xml_records
from quorbit.network.space.tle import read_tle
from quorbit.network.tables.table_files import TableError, TableFile
from quorbit.network.tables.text_files import cached_by_file, read_text

FORMS: Final = "TLE with two or three lines for each satellite, and OMM as CSV, JSON, XML or KVN"
"""The supported file formats, worded for error messages."""

MISTAKES_SHOWN: Final = 5
"""Maximum number of errors shown per file. A file in the wrong format often has one on every line."""

_TLE: Final = re.compile(r"^1 .{67}[ \t]*\n2 .{67}[ \t]*$", re.MULTILINE)
_WEB_PAGE: Final = re.compile(r"<(!doctype\s+)?html", re.IGNORECASE)
_KVN: Final = re.compile(r"^[ \t]*(CCSDS_OMM_VERS|MEAN_MOTION)\s*=", re.MULTILINE)
_TABLE: Final = re.compile(r"^(?=.*\bMEAN.?MOTION\b)(?=.*\bINCLINATION\b)", re.MULTILINE | re.IGNORECASE)


@dataclass(frozen=True, eq=False)
class ElementSets:
    """The orbital element sets of one TLE or OMM file, in file order.

    For each set, `names` has the satellite's catalogue number. `titles` has its name in the file, such as "IRIDIUM
    137", or "" if the file gives none.
    """

    # Uncatalogued satellites often share the number 0 or 99999. The second such satellite is then called 99999-2, and
    # the third 99999-3.

    models: tuple[Satrec, ...]
    names: tuple[str, ...]
    warnings: tuple[str, ...]
    titles: tuple[str, ...] = ()


@cached_by_file
def read_elements(file: Path) -> ElementSets:
    """Read all element sets of a file.

    Raises ValueError naming the file and every broken line or record (the first few, with a count of the rest), and
    OSError if the file cannot be read.
    """
    try:
        found, warnings = _parse_file(file)
    except TableError:
        raise  # it names the file and the line already
    except ValueError as error:
        raise ValueError(f"{file}: {error}") from None
    if found.mistakes:
        shown = [f"{file}:{place}: {what}" for place, what in found.mistakes[:MISTAKES_SHOWN]]
        rest = len(found.mistakes) - MISTAKES_SHOWN
        raise ValueError("\n".join([*shown, *([f"and {rest} more like these"] if rest > 0 else [])]))
    if not found.models:
        raise ValueError(f"{file}: holds no element set; what is read is {FORMS}")
    names = satellite_names(found.models)
    return ElementSets(tuple(found.models), names, (*warnings, *_warnings(file, found, names)), tuple(found.titles))


def median_epoch(files: Iterable[Path]) -> datetime:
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


def _parse_file(file: Path) -> tuple[ParsedElements, Sequence[str]]:
    """Detect the format of a TLE or OMM file and parse the file.

    Returns the parsed element sets, and warnings about anything that had to be guessed, such as the text encoding.
    Raises ValueError if the file as a whole is unreadable.
    """
    content = read_text(file)
    begin = content.text.lstrip()
    if _TLE.search(begin):  # names and remarks may surround the two lines
        found = read_tle(content.text)
    elif _WEB_PAGE.match(begin):
        raise ValueError("is a web page; if it shows element sets, save the page as text, not as HTML")
    elif begin.startswith("<"):
        found = read_omm(xml_records(begin))
    elif begin.startswith(("{", "[")):
        found = read_omm(json_records(begin))
    elif _KVN.search(begin):
        found = read_omm(kvn_records(begin))
    elif _TABLE.search(begin):
        table = TableFile(file)
        return read_omm(csv_records(table)), table.all_warnings()
    else:
        found = read_tle(content.text)
    return found, content.warnings


def _warnings(file: Path, found: ParsedElements, names: Iterable[str]) -> Iterator[str]:
    """Yield the warnings about a parsed file: incomplete records, and shared catalogue numbers."""
    yield from (f"{file}:{place}: {what}" for place, what in found.warnings[:MISTAKES_SHOWN])
    if len(found.warnings) > MISTAKES_SHOWN:
        yield f"{file}: {len(found.warnings) - MISTAKES_SHOWN} more warnings like these"
    several = Counter(name.partition("-")[0] for name in set(names))
    for number, count in several.items():
        if count > 1:
            yield (
                f"{file}: {count} satellites have the catalogue number {number}; in the order of the file they are"
                f" called {number}, {number}-2{' and so on' if count > 2 else ''}"
            )
