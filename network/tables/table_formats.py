"""Tables that are not delimited text, converted to rows of cells: JSON, GeoJSON, Markdown and aligned pass reports.

The content of a file decides its format, not its name.
"""

import json
import math
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import takewhile
from operator import attrgetter, itemgetter
from typing import Any, Final

import numpy as np

from quorbit.network.tables.json_and_toml import NestingError, parse_joined_json
from quorbit.network.tables.table_columns import ALTITUDE, LATITUDE, LONGITUDE, Header

type Row = tuple[int, list[str]]
"""A line number, from 1, and the cells on that line without surrounding spaces."""

FORMATS: Final = "tables are read from CSV, TSV, Markdown, JSON and GeoJSON"
PLAN_FORMATS: Final = (
    "a contact plan is read from ION's commands, HDTN's JSON, or a table of source, target, start, end"
)

JSON_START: Final = re.compile(r'\s*+(//.*+\s*+)*+(\{\s*["}]|\[\s*[\[{\]])')
_JSON_STRING: Final = re.compile(r'"(?:[^"\\]++|\\.)*+"')
_MARKUP: Final = re.compile(r"\s*<(\?xml|!--|!doctype|(\w+:)?(kml|gpx|html|table)\b)", re.IGNORECASE)
ION_COMMAND: Final = re.compile(r"^[ \t]*+a[ \t]+(contact|range)[ \t]+[-+\d]\S*[ \t]+[-+\d]", re.MULTILINE)
"""Matches the beginning of a line that adds a contact or a range to a contact plan of ION."""
_MARKDOWN_RULE: Final = re.compile(r"^(?=.*\|)[ \t]*+\|?+(?:[ \t]*+:?-++:?[ \t]*+(?:\||$))++[ \t]*+$", re.MULTILINE)
"""The line of dashes under the header row of a Markdown table."""
_EMPHASIS: Final = re.compile(r"(\*{1,3}|_{1,3}|`)(.+)\1|\[(.+)\]\(\S*\)")
_ALIGNED_HEADER: Final = re.compile(
    r"^(?=[^,;|\t\n]*+$)(?: *+AOS  ++TCA  |.*Start Time \(\w+\)  ++Stop Time)", re.MULTILINE
)
"""Matches the column names in a text report of gpredict, STK or GMAT."""
_NOT_READ: Final = {
    r"\A\s*+Pass details for .* \(orbit": 'is one pass of gpredict, which is not read; save "Future passes"',
    r"\A\s*+Target: .*+\s++(Pass Number  +)?Observer  ": (
        "is a contact report of GMAT in a layout that is not read; set the locator's ReportFormat to Legacy"
    ),
    r'^[ "]*+Time \(UTCG\)[ ",]++Azimuth \(deg\)': "is an AER report of STK; export its Access report instead",
    r"^node \d++ \S++ *+$(?s:.){,2000}?^contact( \d++){2} ": f"is a plan of A-SABR, which is not read; {PLAN_FORMATS}",
    r'\A\s*+\{\s*+"(vertices":\s*+\{|edges":\s*+\[\s*+\{\s*+"vertices")': (
        f"is a time-varying graph of dtn-tvg-util, which is not read; {PLAN_FORMATS}"
    ),
}
"""Patterns of formats that are recognised but not read, each with its error message."""
_NESTED_PLACES: Final = ("location", "position", "coordinates", "coords", "geo")
"""Keys of a JSON record whose nested object is flattened into the record's own columns."""


class FormatError(ValueError):
    """A file holds no table in a supported format. The message, such as "is not JSON", follows its name."""

    def __init__(self, line: int, text: str) -> None:
        super().__init__(text)
        self.line = line


@dataclass
class ConvertedTable:
    """The rows of a converted table, including any header row, and metadata about the file."""

    rows: list[Row] = field(default_factory=list)
    is_json: bool = True
    outer_keys: list[str] = field(default_factory=list)
    """The keys of the JSON objects that enclose the rows."""
    unread_keys: list[str] = field(default_factory=list)
    remarks: list[tuple[int, str]] = field(default_factory=list)
    """Text beside the table that may state a unit, with its line."""
    warnings: list[tuple[int, str]] = field(default_factory=list)


def convert_table(text: str) -> ConvertedTable | None:
    """Convert a table to rows; None for delimited text. Raises FormatError if it is invalid or unsupported."""
    for pattern, why in _NOT_READ.items():
        if re.search(pattern, text[:100_000], re.MULTILINE):
            raise FormatError(1, why)
    if JSON_START.match(text):
        return _json_table(text)
    if "|" in text and _MARKDOWN_RULE.search(text):
        return _markdown_table(text)
    if _MARKUP.match(text):
        name = re.search(r"<(?:\w+:)?(kml|gpx|html)\b", text, re.IGNORECASE)
        raise FormatError(1, f"is {name[1].upper() if name else 'XML'}, which is not read; {FORMATS}")
    if plan := ION_COMMAND.search(text, 0, 100_000):
        why = 'is a contact plan of ION, which only network.file with model = "contacts" reads'
        raise FormatError(text.count("\n", 0, plan.start()) + 1, f"{why}; {FORMATS}")
    return _aligned_table(text) if _ALIGNED_HEADER.search(text, 0, 100_000) else None


def _aligned_table(text: str) -> ConvertedTable:
    """Split a report's lines at two or more spaces. Rules are dropped, and a title such as "Target: X" stays whole."""
    lines = ((number, line.strip()) for number, line in enumerate(text.split("\n"), start=1) if line.strip("-= \t"))
    rows = [(number, [line] if ": " in line else re.split(r"\s{2,}", line)) for number, line in lines if line[0] != "#"]
    return ConvertedTable(rows, is_json=False)


def _markdown_table(text: str) -> ConvertedTable:
    """Parse the first table in a Markdown text. The last line of text above the table is kept as a title row."""
    lines, table = text.split("\n"), ConvertedTable(is_json=False)
    rule, *others = (index for index, line in enumerate(lines) if _MARKDOWN_RULE.match(line))
    head = max(rule - 1, 0)
    titles = [(index + 1, [line.strip("# \t")]) for index, line in enumerate(lines[:head]) if line.strip("# \t")]
    body = list(takewhile(lambda index: "|" in lines[index], range(rule + 1, len(lines))))
    rows = ((index + 1, _markdown_cells(lines[index])) for index in (head, *body) if index not in others)
    table.rows = [*titles[-1:], *(row for row in rows if any(row[1]))]
    rest = range(max(body, default=rule) + 1, len(lines))
    table.remarks = [(index + 1, lines[index].strip()) for index in rest if lines[index].strip()][:1]
    if (more := next((index for index in rest if "|" in lines[index]), None)) is not None:
        table.remarks = [(line, text) for line, text in table.remarks if not _introduces_table(text)]
        table.warnings.append((more + 1, "only the first table of the page is read, and not the rows from here on"))
    return table


def _introduces_table(line: str) -> bool:
    """Return True for a heading, or a line that ends in a colon: both are about the table below them."""
    return line.startswith("#") or line.endswith(":")


def _markdown_cells(line: str) -> list[str]:
    cells = []
    for written in re.split(r"(?<!\\)\|", line.strip().removeprefix("|").removesuffix("|")):
        cell = written.strip()
        for _ in range(2):  # a link in bold
            if found := _EMPHASIS.fullmatch(cell):
                cell = (found[2] or found[3]).strip()
        cells.append(re.sub(r"\\([|_*\\])", r"\1", cell))
    return cells


class _Object(dict[str, Any]):
    __slots__ = ("line",)
    line: int


def _json_table(text: str) -> ConvertedTable:
    documents, table = _parse_with_lines(text), ConvertedTable()
    content = _unwrap(documents[0], table) if len(documents) == 1 else _join_pages(documents, table)
    items = list(content.values()) if isinstance(content, dict) else content
    if all(isinstance(item, list) for item in items) and isinstance(content, list):
        table.rows = [(1, [_cell(value) for value in item]) for item in items]
        return table
    records = [item for item in items if item is not None]
    if not all(isinstance(record, _Object) for record in records):
        raise FormatError(1, "must be a list of objects, one for each row, or an object that has one for each name")
    if isinstance(content, dict):
        table.rows = _keyed_rows(content)
    elif any(record.get("type") == "Feature" for record in records):
        table.rows = _record_rows(_features(records, table))
    elif all("region" in record and isinstance(record.get("averages"), list) for record in records):
        table.rows = _record_rows(_cloudping_averages(records))
    elif (keys := _common_keys(records)) is not None:
        columns = (_cells(list(map(itemgetter(key), records))) for key in keys)
        rows = zip(map(attrgetter("line"), records), map(list, zip(*columns, strict=True)), strict=False)
        table.rows = [(1, list(map(_cell, keys))), *rows]
    else:
        table.rows = _record_rows((record.line, _flatten(record)) for record in records)
    return table


def _join_pages(documents: Sequence[Any], table: ConvertedTable) -> list[Any]:
    """Return the rows of several JSON documents, each of which is a list of rows, wraps one, or is a single row."""
    pages = [_unwrap(document, table) for document in documents]
    if not all(isinstance(page, list) for page in pages):
        raise FormatError(1, "has several JSON documents, which can be joined only if each has a list of rows")
    table.outer_keys = list(dict.fromkeys(table.outer_keys))
    rows = [*page for page in pages]
    # An empty page, such as {"results": []}, looks like a single row.
    return [row for row in rows if not (isinstance(row, dict) and any(row.get(key) == [] for key in table.outer_keys))]


def _common_keys(records: Sequence[_Object]) -> tuple[str, ...] | None:
    """Return the keys of the JSON `records` if all have the same keys in the same order, else None.

    Records with a key that may hold nested coordinates also give None, because they are not flat table rows.
    """
    keys, *others = set(map(tuple, records))
    return None if others or set(keys).intersection(_NESTED_PLACES) else keys


def _parse_with_lines(text: str) -> list[Any]:
    """Parse the JSON documents in `text`, and record in each JSON object the line on which it begins.

    Raises FormatError if the text is invalid, or if an object repeats a key with a different value.
    """
    objects: list[_Object] = []
    conflicts: list[tuple[_Object, str]] = []

    def make_object(pairs: list[tuple[str, Any]]) -> _Object:
        objects.append(made := _Object(pairs))
        if len(made) < len(pairs):
            conflicts.extend((made, key) for key, value in pairs if value is not made[key] and value != made[key])
        return made

    try:
        documents = parse_joined_json(text, object_pairs_hook=make_object)
    except NestingError as error:
        raise FormatError(1, str(error)) from None
    except json.JSONDecodeError as error:
        raise FormatError(error.lineno, f"is not JSON: {error.msg} (column {error.colno}); {FORMATS}") from None
    for made, line in zip(objects, _opening_lines(text, len(objects)), strict=True):
        made.line = line
    if conflicts:
        made, key = conflicts[0]
        raise FormatError(made.line, f'has the key "{key}" twice, with different values; keep one of them')
    return documents


def _opening_lines(text: str, count: int) -> list[int]:
    """Return the line number on which each JSON object in `text` begins. `count` is the number of objects."""
    # Objects are in the order of their closing braces, which is the order in which the parser creates them.
    marks = _braces_and_newlines(text)
    if len(marks) - marks.count(b"\n") > 2 * count:  # some strings contain braces
        marks = _braces_and_newlines(_JSON_STRING.sub("", text))
    codes = np.frombuffer(marks, dtype=np.uint8)
    braces = np.flatnonzero(codes != ord("\n"))
    lines, opens = 1 + braces - np.arange(len(braces)), codes[braces] == ord("{")
    # Among the braces of one depth, each opening brace is followed by the one that closes it.
    depth = np.cumsum(np.where(opens, 1, -1)) - opens
    opening, closing = np.argsort(depth, kind="stable").reshape(-1, 2).T
    found: list[int] = lines[opening[np.argsort(closing)]].tolist()
    return found


def _braces_and_newlines(text: str) -> bytes:
    return text.encode(errors="replace").translate(None, bytes(set(range(256)).difference(b"{}\n")))


def _unwrap(document: Any, table: ConvertedTable) -> Any:
    """Return the part of a JSON `document` that holds the table's rows, such as the list in `{"data": [...]}`.

    The keys that enclose the rows, and any keys that are ignored, are recorded in `table`.
    """
    if not isinstance(document, _Object):
        return document
    if document.get("type") == "Feature":
        return [document]
    if document.get("type") == "FeatureCollection" and isinstance(document.get("features"), list):
        if document.get("crs") and not re.search(r"CRS84|4326|4979", json.dumps(document["crs"])):
            raise FormatError(1, 'has a "crs" other than WGS 84; export longitudes and latitudes in EPSG:4326')
        return document["features"]
    inner = [key for key, value in document.items() if _holds_rows(value)]
    if len(inner) > 1:
        raise FormatError(1, f'has several tables, such as "{inner[0]}" and "{inner[1]}"; keep one of them')
    if not inner and [] in document.values() and not any(document.values()):
        return []  # an empty page of an export
    if not inner:
        return document if _holds_rows(document) else [document]
    if any(key in document for key in ("lat", "latitude", "latitude_deg")):
        return [document]  # one station, with a list of antennas
    table.outer_keys += inner
    table.unread_keys += [key for key in document if key != inner[0]]
    table.remarks += [(1, f"{key}: {value}") for key, value in document.items() if isinstance(value, str)]
    return document[inner[0]] if isinstance(document[inner[0]], list) else _unwrap(document[inner[0]], table)


def _holds_rows(value: object) -> bool:
    if isinstance(value, dict):
        return bool(value) and all(isinstance(item, dict) for item in value.values())
    return isinstance(value, list) and any(isinstance(item, dict | list) for item in value)


type _Fields = Sequence[tuple[str, Any]]


def _flatten(record: _Object) -> _Fields:
    if record.keys().isdisjoint(_NESTED_PLACES):
        return list(record.items())
    nested = [key for key in _NESTED_PLACES if isinstance(record.get(key), dict)]
    own = [(key, value) for key, value in record.items() if key not in nested]
    inner = ((outer, key, value) for outer in nested for key, value in record[outer].items())
    return [*own, *((f"{outer}.{key}" if key in record else key, value) for outer, key, value in inner)]


def _features(features: Iterable[_Object], table: ConvertedTable) -> Iterator[tuple[int, _Fields]]:
    """Yield (line number, fields) for each GeoJSON point: its longitude, latitude, any altitude, and its properties.

    Features that are not points are skipped, with a warning in `table`.
    """
    skipped, points = [], []
    for feature in features:
        geometry, properties = feature.get("geometry") or {"type": "Point"}, feature.get("properties") or {}
        if not isinstance(geometry, dict) or not isinstance(properties, dict):
            raise FormatError(feature.line, 'needs an object as "geometry" and as "properties"')
        position = geometry.get("coordinates", [])
        if geometry.get("type") == "MultiPoint" and isinstance(position, list) and len(position) == 1:
            position = position[0]
        elif geometry.get("type") != "Point":
            skipped.append(feature.line)
            continue
        if not isinstance(position, list):
            raise FormatError(feature.line, 'needs "coordinates" as [longitude, latitude]')
        points.append((feature, position, properties))
    has_heights = any(any(position[2:3]) for _, position, _ in points)
    for feature, position, properties in points:
        # Converters write a height of 0 where there is none, and a property may have the real one.
        if position[2:3] == [0] and (not has_heights or _has_altitude(properties)):
            position = position[:2]
        if position:
            properties = _without_position(feature.line, position, properties)
        fields = list(zip(("longitude_deg", "latitude_deg", "altitude_m"), position, strict=False))
        if "id" in feature and "id" not in properties:
            fields.append(("id", feature["id"]))
        yield feature.line, [*fields, *properties.items()]
    if skipped:
        table.warnings.append((skipped[0], f"features that are not points are not read: {len(skipped):,} in all"))


def _without_position(line: int, position: list[Any], properties: dict[str, Any]) -> dict[str, Any]:
    """Drop the properties that repeat a point's `position`, often rounded or from an older survey.

    Raises FormatError if they show that the point has its latitude first.
    """
    repeated = {column: value for key, value in properties.items() if (column := _coordinate_named(key))}
    stated = [repeated.get(LONGITUDE.name), repeated.get(LATITUDE.name)]
    if _is_near(position[:2], stated[::-1]) and not _is_near(position[:2], stated):
        raise FormatError(line, 'needs "coordinates" as [longitude, latitude], but its properties have them reversed')
    return {key: value for key, value in properties.items() if not _coordinate_named(key)}


@lru_cache(maxsize=1000)
def _coordinate_named(key: str) -> str:
    """Return the name of the column of coordinates that a property's `key` stands for, or ""."""
    return next(iter(Header.of(1, [key], [LATITUDE, LONGITUDE]).places), "")


def _is_near(one: Sequence[Any], other: Sequence[Any]) -> bool:
    """Return True if both are pairs of coordinates, and within a degree of each other."""
    try:
        return math.dist([*map(float, one)], [*map(float, other)]) < 1
    except TypeError, ValueError, OverflowError:
        return False


def _has_altitude(properties: dict[str, Any]) -> bool:
    return bool(Header.of(1, [key for key, value in properties.items() if _cell(value)], [ALTITUDE]).places)


def _cloudping_averages(regions: Iterable[_Object]) -> Iterator[tuple[int, _Fields]]:
    """Yield (line number, fields) for each round-trip time between two cloud regions in data from cloudping.co.

    `regions` is the parsed response of that site's older API, `/averages`.
    """
    names = {"regionTo": "target", "average": "rtt_ms"}
    for region in regions:
        for average in region["averages"]:
            if not isinstance(average, _Object):
                raise FormatError(region.line, 'needs objects with "regionTo" and "average" in "averages"')
            fields = [(names.get(key, key), value) for key, value in average.items()]
            yield average.line, [("source", region["region"]), *fields]


def _keyed_rows(content: dict[str, _Object]) -> list[Row]:
    """Convert a JSON object of objects to rows: one per inner object, with its key in the first column."""
    keys = {key.lower() for record in content.values() for key in record}
    corner = next((name for name in ("name", "id") if name not in keys), "")
    records = [(record.line, [(corner, key), *_flatten(record)]) for key, record in content.items()]
    inner = {*record for record in content.values()}
    return _record_rows(records, first=[corner, *(key for key in content if key in inner)])


def _record_rows(records: Iterable[tuple[int, _Fields]], first: Iterable[str] = ()) -> list[Row]:
    """Convert `records` to table rows: a header row with all their keys, then one row per record.

    The columns named in `first` come first. A key that occurs twice in a record gets two columns.
    """
    places = {(name, 0): place for place, name in enumerate(first)}
    filled = []
    for line, fields in records:
        cells: dict[int, str] = {}
        for name, value in fields:
            place = places.setdefault((name, 0), len(places))
            cells[places.setdefault((name, 1), len(places)) if place in cells else place] = _cell(value)
        filled.append((line, cells))
    if not filled:
        return []
    if len(filled) * len(places) > 50_000_000:
        raise FormatError(1, f"has {len(filled):,} objects with {len(places):,} different keys, which is not a table")
    rows = [(line, [cells.get(place, "") for place in range(len(places))]) for line, cells in filled]
    return [(1, [_cell(name) for name, _ in places]), *rows]


def _cells(values: Sequence[object]) -> Iterator[str]:
    """Convert the JSON values of one column to the text of its cells."""
    return map(repr if set(map(type, values)) == {int} else _cell, values)


def _cell(value: object) -> str:
    if type(value) is int or (type(value) is float and math.isfinite(value)):
        return repr(value)  # the same text as `json.dumps`, ten times faster
    if isinstance(value, str):
        return value.strip().encode(errors="replace").decode()  # JSON can escape half of a surrogate pair
    return "" if value is None or value != value else json.dumps(value)  # pandas writes NaN for an empty cell
