"""Parse OMM files in JSON, XML, CSV or KVN into records of fields, each with its location in the file."""

import re
import xml.etree.ElementTree as ElementTree
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Final

from quorbit.network.space.omm import NUMBERS, ORBIT, TEXTS, Record
from quorbit.network.tables.json_and_toml import NestingError, parse_json
from quorbit.network.tables.table_columns import DEGREES, Column, name_key
from quorbit.network.tables.table_files import TableFile

_UNIT: Final = re.compile(r"\s*\[[^]]*\]$")
_ALSO: Final[Mapping[str, tuple[str, ...]]] = {
    "RA_OF_ASC_NODE": ("raan",),
    "ARG_OF_PERICENTER": ("argument of pericenter", "argument of perigee", "arg of perigee"),
    "NORAD_CAT_ID": ("norad id", "catalog number"),
}
_ANGLES: Final = ("INCLINATION", "RA_OF_ASC_NODE", "ARG_OF_PERICENTER", "MEAN_ANOMALY")
_COLUMNS: Final = tuple(
    Column(
        name,
        fallbacks=_ALSO.get(name, ()),
        units=DEGREES if name in _ANGLES else {},
        needed=name in ORBIT,
        holds="text" if name in TEXTS else "numbers",
    )
    for name in (*TEXTS, *NUMBERS)
)
_WITHOUT_EFFECT: Final = frozenset(
    name_key(name)
    for name in """
        CCSDS_OMM_VERS COMMENT CREATION_DATE ORIGINATOR CLASSIFICATION_TYPE ELEMENT_SET_NO REV_AT_EPOCH MEAN_MOTION_DOT
        MEAN_MOTION_DDOT SEMIMAJOR_AXIS PERIOD APOAPSIS PERIAPSIS APOGEE PERIGEE OBJECT_TYPE OBJECT_NUMBER RCS_SIZE
        COUNTRY_CODE LAUNCH_DATE SITE DECAY_DATE DECAYED FILE GP_ID ORDINAL INTLDES TLE_LINE0 TLE_LINE1 TLE_LINE2
    """.split()  # noqa: SIM905
)
"""Columns of CelesTrak and Space-Track that have no effect on an orbit in SGP4, and need no warning."""
_IF_EMPTY: Final = {
    "NORAD_CAT_ID": "the catalogue number is 0",
    **dict.fromkeys(
        ("EPHEMERIS_TYPE", "MEAN_ELEMENT_THEORY", "CENTER_NAME", "REF_FRAME", "TIME_SYSTEM"),
        "the elements are taken to be those of SGP4",
    ),
}


def json_records(text: str) -> Iterator[tuple[str, Record | None]]:
    """Parse OMM records from a JSON list, an object that contains one such list, or a single object.

    Raises ValueError for any other text.
    """
    try:
        records = parse_json(text)
    except NestingError:
        raise
    except ValueError as error:
        raise ValueError(f"is not JSON: {error}") from None
    if isinstance(records, dict):
        lists = [
            value for value in records.values() if isinstance(value, list) and value and isinstance(value[0], dict)
        ]
        records = lists[0] if len(lists) == 1 and "MEAN_MOTION" not in records else [records]
    if not all(record is None or isinstance(record, dict) for record in records):
        raise ValueError("must be a list of objects, one for each satellite")
    return _numbered(records)


def _numbered(records: Iterable[Record | None]) -> Iterator[tuple[str, Record | None]]:
    return ((f"record {number}", record) for number, record in enumerate(records, start=1))


def xml_records(text: str) -> Iterator[tuple[str, Record | None]]:
    """Parse one OMM record from each XML `segment` element. Raises ValueError if the text is not XML."""
    try:
        root = ElementTree.fromstring(text)
    except ElementTree.ParseError as error:
        raise ValueError(f"is not an OMM in XML: {error}") from None
    segments = [element for element in root.iter() if _name(element) == "segment"]
    return _numbered({_name(field): field.text for field in segment.iter() if not len(field)} for segment in segments)


def _name(element: ElementTree.Element) -> str:
    """Return an XML element's tag without its namespace."""
    return str(element.tag).rpartition("}")[2]


def csv_records(table: TableFile) -> Iterator[tuple[str, Record | None]]:
    """Yield (line number, OMM record) for each row of a table. Raises TableError if a required column is missing."""
    header = table.header(_COLUMNS)
    for line, cells in table.below(header, lambda cells: cells == list(header.names)):  # joined files repeat the header
        record: dict[str, object] = {}
        has_orbit = any(cells[header.places["MEAN_MOTION"] :][:1])  # `read_omm` warns of the other rows
        for name, place in header.places.items():
            cell = cells[place] if place < len(cells) else ""
            record[name] = cell
            if not cell and name in _IF_EMPTY and has_orbit:
                table.note_empty(line, header.names[place], _IF_EMPTY[name])
            if name in NUMBERS:
                with suppress(ValueError):  # `read_omm` reports the text
                    record[name] = table.quantity(cell, header.columns[name].units)
        yield str(line), record
    table.unread = {name: hint for name, hint in table.unread.items() if name_key(name) not in _WITHOUT_EFFECT}


def kvn_records(text: str) -> Iterator[tuple[str, Record | None]]:
    """Parse OMM records from key-value notation, with lines such as `MEAN_MOTION = 15.5 [rev/day]`."""
    return _numbered(_messages(text))


def unread_kvn_lines(text: str) -> Iterator[int]:
    """Yield the index of each line that has text, but is neither a key with its value nor a comment."""
    for index, line in enumerate(map(str.strip, text.splitlines())):
        if line and "=" not in line and not line.startswith(("COMMENT", "#")):
            yield index


def _messages(text: str) -> Iterator[Record]:
    record: dict[str, str] = {}
    for line in text.splitlines():
        key, equals, value = map(str.strip, line.partition("="))
        if not equals or key.startswith("COMMENT"):
            continue
        if key in record:  # each message begins with the same keys as the one before
            yield record
            record = {}
        record[key] = _UNIT.sub("", value)
    if record:
        yield record
