"""Finds the columns that give a station's hemispheres apart from its degrees, as in `33.45,S,70.67,W`."""

import re
from collections.abc import Mapping, Sequence
from copy import replace
from typing import Final

from quorbit.network.tables.table_columns import Column, Header, Match, name_key
from quorbit.network.tables.table_files import TableError, TableFile

_LETTERS: Final[Mapping[str, str]] = {"latitude_deg": "NS", "longitude_deg": "EWO"}
_WORDS: Final = {
    word: letter
    for letter, words in {"N": "north nord", "S": "south sud süd", "E": "east est ost", "W": "west ouest"}.items()
    for word in words.split()
}
_HEMISPHERE: Final = "hem|hemi|hemis|hemisphere|halbkugel"
_HEADINGS: Final = {
    column: re.compile(rf"({letters})({_HEMISPHERE}|indicator)?|({stems})({letters}|{_HEMISPHERE}|dir|direction|ref)")
    for column, stems, letters in (
        ("latitude_deg", "lat|latitude", "ns|sn|nors|northsouth"),
        ("longitude_deg", "lon|lng|long|longitude", "ew|we|ow|eorw|eastwest"),
    )
}
"""Matches the `name_key` of a heading that belongs to one coordinate, such as "N/S" and "lon_dir"."""
_NEUTRAL: Final = re.compile(r"(dir|direction|ref|sign|l[ao][tn]h|unnamed)?\d*")
"""Matches the `name_key` of a heading that says nothing against a hemisphere."""
_NEGATIVE: Final = ("-", "\N{MINUS SIGN}")


def with_hemisphere_columns(table: TableFile, header: Header) -> Header:
    """Return `header` with the columns of hemispheres that the table has."""
    read = {match.place for matches in header.matches.values() for match in matches}
    unread = [place for place in range(len(header.names)) if place not in read]
    if not unread:
        return header
    places = [*unread, *(header.places[coordinate] for coordinate in _LETTERS)]
    cells = dict(zip(places, table.cells_under(header, places), strict=True))
    found = {coordinate: _find_column(header, coordinate, unread, cells) for coordinate in _LETTERS}
    paired = {name: _find_letters(header, name, unread, cells) if at is None else at for name, at in found.items()}
    if None not in paired.values():  # one column of such letters alone may name a region or a band
        found = paired
    matches = {_column_of(name): [Match(place, "")] for name, place in found.items() if place is not None}
    columns = {name: Column(name, holds="text") for name in matches}
    return replace(header, columns={**header.columns, **columns}, matches={**header.matches, **matches})


def join_hemispheres(
    table: TableFile, rows: Sequence[tuple[int, Mapping[str, str]]]
) -> list[tuple[int, dict[str, str]]]:
    """Move the hemispheres of each row into its coordinates: "33.45 S". `rows` has the filled cells of each line.

    Raises TableError if the two disagree, or if a row lacks the hemisphere that tells the others' sign.
    """
    for coordinate, letters in _LETTERS.items():
        column = _column_of(coordinate)
        if any(column in cells and not _is_signed(cells.get(coordinate, "-")) for _, cells in rows):
            for line, cells in rows:
                degrees = cells.get(coordinate, "")
                if column not in cells and re.search("[1-9]", degrees) and not _is_signed(degrees):
                    text = f'has no hemisphere for "{degrees}"; write {letters[0]} or {letters[1]} in every row'
                    raise TableError(table.file, line, text)
    return [(line, _join_row(table, line, cells)) for line, cells in rows]


def _is_signed(degrees: str) -> bool:
    """Return True if a coordinate has its own minus or hemisphere. The E of 7.067E+01 is none."""
    return degrees.startswith(_NEGATIVE) or re.search(r"[NSWO]|E(?![-+]\d)", degrees) is not None


def _join_row(table: TableFile, line: int, cells: Mapping[str, str]) -> dict[str, str]:
    joined = dict(cells)
    for coordinate, letters in _LETTERS.items():
        written, degrees = joined.pop(_column_of(coordinate), ""), joined.get(coordinate, "")
        if not (written and degrees):
            continue
        letter = _letter(written, coordinate)
        if letter is None:
            raise table.refusal(line, "hemisphere", written, f"{letters[0]} or {letters[1]}")
        if _is_signed(degrees):
            if letter not in degrees and not (degrees.startswith(_NEGATIVE) and letter in "SWO"):
                raise table.refusal(line, coordinate, degrees, f'in the hemisphere "{written}" that its row states')
        else:
            joined[coordinate] = f"{degrees.lstrip('+')} {letter}"
    return joined


def is_hemisphere(column: str) -> bool:
    return column in map(_column_of, _LETTERS)


def _column_of(coordinate: str) -> str:
    return f"hemisphere of {coordinate}"


def _letter(cell: str, coordinate: str) -> str | None:
    """Return the letter that a cell such as "S", "south" or "SW" has for `coordinate`, or None."""
    key = name_key(cell)
    letters = _WORDS.get(key.removesuffix("ern"), key.upper())
    if not re.fullmatch("[NS]?[EWO]?", letters):
        return None
    return next((letter for letter in letters if letter in _LETTERS[coordinate]), None)


def _find_column(
    header: Header, coordinate: str, unread: Sequence[int], cells: Mapping[int, Sequence[str]]
) -> int | None:
    """Return the place of the column whose heading makes it the hemisphere of `coordinate`."""
    for place in unread:
        key = name_key(header.names[place])
        # "S/N" may also be a serial number, or a ratio of signal to noise.
        if _HEADINGS[coordinate].fullmatch(key) and not any(re.search(r"\d", cell) for cell in cells[place]):
            return place
        if re.search(f"^({_HEMISPHERE})", key) and any(_letter(cell, coordinate) for cell in cells[place]):
            return place
    beside = header.places[coordinate] + 1
    if beside in unread and _NEUTRAL.fullmatch(name_key(header.names[beside])):
        return _find_letters(header, coordinate, [beside], cells)
    return None


def _find_letters(
    header: Header, coordinate: str, places: Sequence[int], cells: Mapping[int, Sequence[str]]
) -> int | None:
    """Return the first of the `places` whose column has only the letters of `coordinate`."""
    degrees = cells[header.places[coordinate]]
    return next((place for place in places if _has_letters(coordinate, cells[place], degrees)), None)


def _has_letters(coordinate: str, cells: Sequence[str], degrees: Sequence[str]) -> bool:
    """Return True if a column has only the letters of `coordinate`, whose `degrees` have no sign of their own."""
    written = set(filter(None, cells))
    if any(len(cell) == 2 for cell in written):  # SE and NO are also countries
        return False
    return bool(written) and all(_letter(cell, coordinate) for cell in written) and not any(map(_is_signed, degrees))
