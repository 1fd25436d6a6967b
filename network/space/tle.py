"""Parse two-line element sets (TLE), with or without a name line.

Element lines are checked strictly, including their checksums, because SGP4 silently accepts nonsense. Blanks, empty
lines, quotes and table separators around the lines are ignored. A table row may hold both lines.
"""

import re
from collections.abc import Iterator, Sequence
from typing import Final

from sgp4.api import WGS72, Satrec

from quorbit.network.space.element_set import UNREAD_LINE, ParsedElements, orbit_mistake, theory_mistake

LENGTH: Final = 69
# Columns (from 0) of what must be a number; the decimal point of the eccentricity is implied.
_NUMBERS: Final[dict[str, dict[str, slice]]] = {
    "1": {"epoch": slice(18, 32)},
    "2": {
        "inclination": slice(8, 16),
        "right ascension": slice(17, 25),
        "eccentricity": slice(26, 33),
        "argument of perigee": slice(34, 42),
        "mean anomaly": slice(43, 51),
        "mean motion": slice(52, 63),
    },
}
_SATELLITE: Final = slice(2, 7)
_EPHEMERIS_TYPE: Final = 62
_BETWEEN: Final = re.compile(r"[\t,;]")
_AROUND: Final = " \"'"
"""Characters stripped from both ends of a TLE line: blanks and quotes."""
_ELEMENTS: Final = re.compile(r"[12] ([ \dA-Z][ \d]{4}|.{50})")
"""Recognises an element line by its catalogue number or its length, since a name may also begin with "1 " or "2 "."""
_EMPTY_OR_COMMENT: Final = re.compile(r"""(?:[\s,;"']|<[^<>]*+>)*+(#|$)""")
"""Matches a line that has only separators or the tags of a web page, and perhaps a comment."""
_MOST_NAME_CELLS: Final = 4
"""An orbit has at least seven values, so a row with fewer cells can only be a name, or the names of columns."""
_ALONE: Final = {
    "1": "line 1 of an element set is not followed by its line 2",
    "2": "line 2 of an element set does not follow its line 1",
}


def read_tle(text: str, first_line: int = 1) -> ParsedElements:
    """Parse all element sets. A line that is neither one of theirs, a name nor a comment gets a warning."""
    found, rows, used = ParsedElements(), ["", *text.splitlines()], set[int]()
    offset = first_line - 1
    for number, lines in _pair_lines(text):
        used.update(number)
        if len(lines) < 2:
            found.mistakes.append((str(offset + number[0]), _ALONE[lines[0][0]]))
            continue
        model, wrong = element_set(*lines)
        found.mistakes.extend((str(offset + number[line]), what) for line, what in wrong)
        if model is not None:
            found.models.append(model)
            above = rows[number[0] - 1].strip(_AROUND)
            found.titles.append("" if number[0] == number[1] or element_line(above) else above.removeprefix("0 "))
            used.add(_name_line(rows, number[0]))
    unused = (number for number, row in enumerate(rows) if number not in used and not _EMPTY_OR_COMMENT.match(row))
    found.warnings.extend((str(offset + number), UNREAD_LINE) for number in unused)
    return found


def _name_line(rows: Sequence[str], first: int) -> int:
    """Return the line that may name the element set which begins on line `first`, or 0 if it is a table's row."""
    number = first - 1
    while number and not rows[number].strip():
        number -= 1
    return number if sum(map(bool, _BETWEEN.split(rows[number]))) <= _MOST_NAME_CELLS else 0


def element_set(first: str, second: str) -> tuple[Satrec | None, list[tuple[int, str]]]:
    """Parse the two lines of a TLE into an SGP4 model.

    Returns (model, []) on success, otherwise (None, errors). Each error is a pair: the line's index (0 or 1) and a
    message.
    """
    wrong = [(0, _line_mistake(first)), (1, _line_mistake(second))]
    if first[_SATELLITE] != second[_SATELLITE]:
        above = first[_SATELLITE].strip()
        wrong.append((1, f"is for satellite {second[_SATELLITE].strip()}, but line 1 above it for {above}"))
    model = None
    if not any(what for _, what in wrong):
        model = Satrec.twoline2rv(first, second, WGS72)
        wrong.append((1, orbit_mistake(model)))
    wrong = [(line, what) for line, what in wrong if what]
    return None if wrong else model, wrong


def element_line(text: str) -> str:
    """Strip quotes, blanks and a trailing remark from a TLE line. Returns "" if `text` is not an element line."""
    line = text.strip(_AROUND)
    if line[LENGTH : LENGTH + 1] == " ":
        line = line[:LENGTH]
    return line if _ELEMENTS.match(line) else ""


def _pair_lines(text: str) -> Iterator[tuple[list[int], list[str]]]:
    """Yield (line numbers, lines) for each pair of TLE lines and for each unpaired one. Name lines are skipped."""
    pending: tuple[int, str] | None = None
    cells = ((number, cell) for number, row in enumerate(text.splitlines(), start=1) for cell in _BETWEEN.split(row))
    for number, cell in cells:
        line = element_line(cell)
        if not cell.strip(_AROUND):
            continue
        if pending is not None:
            before, first = pending
            pending = None
            if line.startswith("2"):
                yield [before, number], [first, line]
                continue
            yield [before], [first]
        if line.startswith("1"):
            pending = number, line
        elif line:
            yield [number], [line]
    if pending is not None:
        yield [pending[0]], [pending[1]]


def _line_mistake(line: str) -> str:
    """Return an error message for an invalid TLE line, or "" for a valid one."""
    if len(line) != LENGTH:
        return f"has {len(line)} characters, where a TLE line has {LENGTH}"
    digits = sum(int(character) for character in line[:-1] if character in "0123456789")
    expected = (digits + line[:-1].count("-")) % 10
    if line[-1] != str(expected):
        return f"ends in the checksum {line[-1]}, but its characters sum to {expected}"
    for name, columns in _NUMBERS[line[0]].items():
        if not re.fullmatch(r" *[0-9]*\.?[0-9]+ *", line[columns]):
            return f"has {line[columns].strip()!r} where the {name} should be a number"
    kind = line[_EPHEMERIS_TYPE]
    return theory_mistake(int(kind)) if line[0] == "1" and kind.isdecimal() else ""
