"""Tables with two names in each row: satellites that are linked, or replicas that are peers."""

import re
from copy import replace
from dataclasses import dataclass
from itertools import dropwhile
from pathlib import Path
from typing import Final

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

    If the table has columns named `source` and `target`, only those are read. Otherwise every cell counts as a name.
    """
    # Text after a # is a comment. The separator may differ from line to line.
    table = TableFile(file, trailing_comments=True)
    header = table.find(_COLUMNS)
    if header is None:
        table.decide_numbers_by(lambda: [NumberColumn([*row for _, row in table.rows()], is_whole=True)])
    rows = [(line, _names(table, cells)) for line, cells in (table.rows() if header is None else table.below(header))]
    if header is None:
        rows = [(line, list(filter(None, names))) for line, names in rows]
        rows = list(dropwhile(lambda row: _is_title(row[1]), rows))
    else:
        places = header.places.values()
        rows = [(line, [name for place in places for name in names[place : place + 1] if name]) for line, names in rows]
    return PairRows(rows, table.all_warnings())


def _names(table: TableFile, cells: list[str]) -> list[str]:
    if cells[0] and not any(cells[1:]):
        cells = [cell.strip('"') for cell in re.split(r"[\s,;]+", cells[0])]
    return [_integer(table, cell) for cell in cells]


def _integer(table: TableFile, cell: str) -> str:
    """Return a whole number in `cell` as a plain integer ("12.0" becomes "12"), and any other cell unchanged."""
    if (cell.isascii() and cell.isdecimal()) or not table.is_number(cell):
        return cell
    number = table.number(cell)
    return f"{number:.0f}" if number.is_integer() and abs(number) < 1e15 else cell


def _is_title(names: list[str]) -> bool:
    """Return True if a row at the top of a table looks like a title or header, and not like data.

    `names` has the row's cells. A data row has two names, of which one may be mistyped.
    """
    valid = [bool(_NAME.fullmatch(name)) or is_error(name) for name in names]
    return not (all(valid) or all(valid[:2]) or (len(names) == 2 and any(valid)))
