"""Splits a file of element sets into its parts, each in one format.

Downloads are often joined into one file. They mix formats, because a catalogue number of six digits fits no TLE.
"""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from quorbit.network.tables.json_and_toml import parse_json_at

TLE, JSON, XML, KVN, TABLE = "tle", "json", "xml", "kvn", "table"

_TLE_PAIR: Final = r"1 .{67}[ \t]*\n2 .{67}[ \t]*$"
_WEB_PAGE: Final = re.compile(r"<(!doctype\s+)?html", re.IGNORECASE)
_KVN: Final = re.compile(r"^[ \t]*(CCSDS_OMM_VERS|MEAN_MOTION)\s*=", re.MULTILINE)
_COLUMNS: Final = r"(?i:(?=.*\bMEAN.?MOTION\b)(?=.*\bINCLINATION\b))"
_BEGIN: Final = re.compile(
    rf"""[ \t]*+(?P<{JSON}>\[\s*+\{{|\[\]|\{{\s*+")"""
    rf"|[ \t]*+(?P<{XML}><(?:\?xml|(?:\w+:)?(?:ndm|omm)\b))"
    rf"|[ \t]*+(?P<{KVN}>CCSDS_OMM_VERS\s*=)"
    rf"|(?P<{TABLE}>(?!#)(?=(?:[^\n,;|\t]*+[,;|\t]){{6}})(?=.*(?i:\bEPOCH\b)){_COLUMNS}.*)"
    rf"|(?P<{TLE}>(?:[^\n,;|\t=]++\n)?{_TLE_PAIR})",
    re.MULTILINE,
)
"""Matches the start of a line with which a format begins. A TLE may begin with its name."""
_XML_ROOT: Final = re.compile(r"<([\w:]+)")


class Part(NamedTuple):
    """A piece of a file in one format. `line` is the number of its first line."""

    format: str
    text: str
    line: int = 1


def parts_of(text: str) -> list[Part]:
    """Split a file's text by format. Raises ValueError if it is a web page."""
    if _WEB_PAGE.match(text.lstrip()) and not re.search(f"^{_TLE_PAIR}", text, re.MULTILINE):
        raise ValueError("is a web page; if it shows element sets, save the page as text, not as HTML")
    begins = [] if _WEB_PAGE.match(text.lstrip()) else list(_begins(text))
    if len(begins) < 2:
        return [Part(_only_format(text), text)]
    parts, line = [], 1
    starts = [0, *(start for start, _ in begins[1:]), len(text)]
    for (_, form), start, end in zip(begins, starts, starts[1:], strict=False):
        parts.append(Part(form, text[start:end], line))
        line += text.count("\n", start, end)
    return parts


def _only_format(text: str) -> str:
    begin = text.lstrip()
    if re.search(f"^{_TLE_PAIR}", begin, re.MULTILINE):  # names and remarks may surround the two lines
        return TLE
    if begin.startswith("<"):
        return XML
    if begin.startswith(("{", "[")):
        return JSON
    if _KVN.search(begin):
        return KVN
    return TABLE if re.search(f"^{_COLUMNS}", begin, re.MULTILINE) else TLE


def _begins(text: str) -> Iterator[tuple[int, str]]:
    """Yield the position and the format of each part."""
    start, current, header = 0, "", ""
    while start < len(text):
        end = text.find("\n", start) + 1 or len(text)
        found = _BEGIN.match(text, start)
        form = None if found is None else found.lastgroup
        if form in (JSON, XML):
            if not current and text[:start].strip():
                yield 0, KVN if _KVN.search(text, 0, start) else TLE
            yield start, form
            end, current = _document_end(text, start, form), form
        elif found is not None and form is not None:
            if form != current or (form == TABLE and found[0] != header):
                if not current and form != KVN and _KVN.search(text, 0, start):
                    yield 0, KVN
                yield start, form
            current, header = form, found[0]
        elif current in (JSON, XML) and text[start:end].strip():
            # The TLE reader reports the lines that it cannot use.
            current = TLE
            yield start, TLE
        start = end


def _document_end(text: str, start: int, form: str) -> int:
    """Return where a JSON or XML document ends. A broken one takes the rest of the text, and its parser reports it."""
    if form == JSON:
        try:
            return parse_json_at(text, start)[1]
        except ValueError:
            return len(text)
    root = _XML_ROOT.search(text, start)
    closing = None if root is None else re.compile(rf"</{root[1]}\s*>").search(text, start)
    return len(text) if closing is None else closing.end()
