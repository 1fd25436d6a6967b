"""Tables with two names in each row: satellites that are linked, or replicas that are peers."""

import re
from collections.abc import Sequence
from copy import replace
from dataclasses import dataclass
from itertools import takewhile
from math import inf
from pathlib import Path
from typing import Final

from quorbit.network.tables.row_meanings import LINK_DOWN, WINDOW, RowGuard, RowMeaning, find_snapshots
from quorbit.network.tables.table_columns import METRES, Header
from quorbit.network.tables.table_files import SOURCE, TARGET, Row, TableFile, is_error
from quorbit.network.tables.text_files import cached_by_file
from quorbit.network.tables.written_numbers import NumberColumn

_ENDS: Final = ("sat", "satellite", "node", "peer", "replica", "")
_COLUMNS: Final = tuple(
    replace(
        column,
        fallbacks=(*column.fallbacks, *(end + mark for end in _ENDS for mark in marks if end or mark > "9")),
        holds="whole numbers",
    )
    for column, marks in ((SOURCE, "1a"), (TARGET, "2b"))
)
_NAME: Final = re.compile(r"[-+]?\d+|(sat|gs|net|replica)/.*")
_NO_VALUE: Final = re.compile(r"(?i)nan|n/?a|null|none|-")
_WITH_ATTRIBUTES: Final = re.compile(r"(\S+) (\S+) (\{.*\}) *")
"""Matches a line of an edge list of networkx, such as `0 1 {'weight': 2.5}`."""
_ATTRIBUTE: Final = re.compile(r"'([^']+)': (?:np\.\w+\()?'?([^\s')}]*)")
_ONE_TIME: Final = "keep only the rows of one time, or delete the column to use them all"
_ROW_MEANINGS: Final = (
    *LINK_DOWN,
    RowMeaning("status|state", "0"),
    RowMeaning(WINDOW, ".+", _ONE_TIME, only_if_varied=True),
)
NAME_THE_COLUMNS: Final = "if the file has other columns, call these two source and target in a line above"
"""The remedy for a row with more than two names."""


@dataclass(frozen=True)
class PairRows:
    """The rows read from a table of name pairs, and any warnings.

    The rows are not validated: the caller must check that each has exactly two valid names.
    """

    rows: list[Row]
    warnings: tuple[str, ...]


@cached_by_file
def read_pair_rows(file: Path) -> PairRows:
    """Read a table file with a pair of names in each row. Raises TableError if it cannot be read.

    If the table has columns named `source` and `target`, only those are read. Otherwise every cell counts as a name,
    except for lengths, weights and networkx's attributes behind the first two.
    """
    # Text after a # is a comment. The separator may differ from line to line.
    table = TableFile(file, trailing_comments=True)
    header = table.find(_COLUMNS)
    if header is None:
        header, rows = _read_without_header(table)
    else:
        rows = [(line, _split(cells)) for line, cells in table.below(header)]

    pairs = [(line, _names(table, header, cells)) for line, cells in rows]
    if header is not None:
        _check_meanings(file, header, rows, [frozenset(names) for _, names in pairs])
    return PairRows(pairs, table.all_warnings())


def _read_without_header(table: TableFile) -> tuple[Header | None, list[Row]]:
    """Return the rows below any titles. If they have more than names, also return a header that says so."""
    table.decide_numbers_by(lambda: [NumberColumn([*row for _, row in table.rows()], is_whole=True)])
    rows = [(line, _split_edge(cells) or list(filter(None, _split(cells)))) for line, cells in table.rows()]
    titles = list(takewhile(lambda row: _is_title(table, row[1]), rows))
    rows = rows[len(titles) :]

    if rows and all(len(cells) == 3 and cells[2].startswith("{") for _, cells in rows):
        headings, rows = _unpack_attributes(rows)
    elif _has_measures(table, rows):
        width = max(len(cells) for _, cells in rows)
        is_named = titles and len(titles[-1][1]) == width
        headings = titles[-1][1][2:] if is_named else [f"column {place + 1}" for place in range(2, width)]
    else:
        return None, rows
    table.unread |= dict.fromkeys(headings, "")
    return Header.of(1, [SOURCE.name, TARGET.name, *headings], _COLUMNS), rows


def _split_edge(cells: Sequence[str]) -> list[str]:
    """Return the two names and the attributes of a line of networkx, whatever has divided it; else an empty list."""
    found = _WITH_ATTRIBUTES.fullmatch(" ".join(cells))
    return [] if found is None else list(found.groups())


def _unpack_attributes(edges: Sequence[Row]) -> tuple[list[str], list[Row]]:
    """Return the names of the attributes in an edge list of networkx, and rows that have a cell for each."""
    attributes = [dict(_ATTRIBUTE.findall(cells[2])) for _, cells in edges]
    headings = list(dict.fromkeys(*each for each in attributes))
    rows = [
        (line, [*cells[:2], *(own.get(heading, "") for heading in headings)])
        for (line, cells), own in zip(edges, attributes, strict=True)
    ]
    return headings, rows


def _has_measures(table: TableFile, rows: Sequence[Row]) -> bool:
    """Return True if the rows have lengths or weights behind two names.

    Three whole numbers may instead be a time and a pair, or a satellite and two of its neighbours.
    """
    names, others = [*cells[:2] for _, cells in rows], [*cells[2:] for _, cells in rows]
    if not (others and all(_is_measure(table, cell) for cell in others)):
        return False
    has_snapshots = len({tuple(cells[:2]) for _, cells in rows}) < len({tuple(cells) for _, cells in rows})
    if has_snapshots:
        return False

    largest = max((float(name) for name in names if name.isdecimal()), default=0)
    thirds = [_integer(table, cell) for _, cells in rows for cell in cells[2:3]]
    has_fractions = any(not cell.isdecimal() and table.resembles_quantity(cell, METRES) for cell in thirds)
    are_too_large = all(float(cell) > 2 * (largest + 1) for cell in thirds if cell.isdecimal())
    has_own_notation = all(map(_NAME.fullmatch, names)) and not any(map(_NAME.fullmatch, others))  # such as 1.0
    return has_fractions or has_own_notation or are_too_large


def _is_measure(table: TableFile, cell: str) -> bool:
    """Return True for a length or a weight, also a missing one. But 0 and infinity may mark an absent link."""
    if _NO_VALUE.fullmatch(cell) or is_error(cell):
        return True
    if table.is_quantity(cell, METRES):
        return 0 < table.quantity(cell, METRES) < inf
    return table.resembles_quantity(cell, METRES)


def _check_meanings(file: Path, header: Header, rows: Sequence[Row], links: Sequence[frozenset[str]]) -> None:
    """Raise TableError if an unread column says that some of the `links` do not exist, or not at all times."""
    guard = RowGuard(file, header, "a link for the whole run", _ROW_MEANINGS)
    for line, cells in rows:
        guard.check(line, cells)
    for place, contents, later_row in find_snapshots(header, rows, links):
        if any(each != contents[0] for each in contents):
            raise guard.refusal(later_row, place, _ONE_TIME)


def _split(cells: list[str]) -> list[str]:
    if cells[0] and not any(cells[1:]):
        return [cell.strip('"') for cell in re.split(r"[\s,;]+", cells[0])]
    return cells


def _names(table: TableFile, header: Header | None, cells: Sequence[str]) -> list[str]:
    if header is not None:
        cells = [*cells[place : place + 1] for place in header.places.values()]
    return [_integer(table, cell) for cell in cells if cell]


def _integer(table: TableFile, cell: str) -> str:
    """Return a whole number in `cell` as a plain integer ("12.0" becomes "12"), and any other cell unchanged."""
    if (cell.isascii() and cell.isdecimal()) or not table.is_number(cell):
        return cell
    number = table.number(cell)
    return f"{number:.0f}" if number.is_integer() and abs(number) < 1e15 else cell


def _is_title(table: TableFile, cells: Sequence[str]) -> bool:
    """Return True if a row at the top of a table looks like a title or header, and not like data.

    A data row has two names, of which one may be mistyped.
    """
    names = [_integer(table, cell) for cell in cells]
    valid = [bool(_NAME.fullmatch(name)) or is_error(name) for name in names]
    return not (all(valid) or all(valid[:2]) or (len(names) == 2 and any(valid)))
