"""Refuse a table in which an unread column changes what a row means, as `active` or a count does.

The cells decide, and not the heading alone: a list of validators of whom none is jailed has only one reading.
"""

import re
from collections.abc import Hashable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path
from typing import Final, NamedTuple

from quorbit.network.tables.table_columns import Header, name_key
from quorbit.network.tables.table_files import Row, TableError


class RowMeaning(NamedTuple):
    """A kind of column, and those of its cells which say that a row is not what the reader takes it for."""

    headings: str
    """A regular expression for the `name_key` of the column's heading."""
    cells: str
    """A regular expression for those cells, in lower case and with whole numbers as plain digits."""
    remedy: str = "delete such rows, or the column to use them all"
    only_if_varied: bool = False
    """True if a cell counts only where it differs from that of the first row."""


_FALSE: Final = "0|f|false|n|no|off|falsch|faux"
_TRUE: Final = "1|t|true|y|yes|wahr|vrai"
_STATUS: Final = "(validator|bond|link)?(status|state)"

NOT_IN_USE: Final = (
    RowMeaning("(validator)?(is)?(active|enabled|bonded|inactiveset)", _FALSE),
    RowMeaning("(validator)?(is)?(inactive|disabled|jailed|tombstoned|cancell?ed|deleted)", _TRUE),
    RowMeaning(_STATUS, "inactive|disabled|jailed|tombstoned|slashed|decommissioned|cancell?ed"),
    RowMeaning(_STATUS, "(bond_status_)?unbond(ed|ing)"),  # Cosmos
    RowMeaning(_STATUS, "exited|(pending|exited|withdrawal)_.*"),  # Ethereum
)
"""What says that a row is no member of its list. A station or validator that is only offline is still one."""
LINK_DOWN: Final = (
    *NOT_IN_USE,
    RowMeaning("(is)?(up|online|connected|available)", _FALSE),
    RowMeaning(_STATUS, "down|off|offline|disconnected|failed|false"),
)
NOT_ONE: Final = r"(?!1$)\d[\d.,' ]*(e[-+]?\d+)? ?([trq]ps|[a-z]*/s)?|\[.*"
"""Matches the cells of a count or a rate: a number other than 1, one with the unit of a rate, or a list in JSON."""
WINDOW: Final = "(start|begin|end|stop|until)(time)?(m?s|utc)?"
"""Matches the heading of a column with the start or end time of a link."""
_SNAPSHOT: Final = "(t|at|time|timestamp|timestep|step|snapshot|epoch|date|datetime)([mun]?s|sec|seconds|min|utc|id)?"
_DECIMAL_ZEROS: Final = re.compile(r"(?<=\d),0{1,2}$")
_IS_FINISHED_RUN: Final = ContextVar("reads the tables of a finished run", default=False)


@contextmanager
def reading_finished_run() -> Iterator[None]:
    """Ignore unread columns within the block. A finished run has used all rows, and its pages must show that."""
    before = _IS_FINISHED_RUN.set(True)
    try:
        yield
    finally:
        _IS_FINISHED_RUN.reset(before)


class RowGuard:
    """Checks the rows of a table for the `meanings` that its unread columns may have."""

    def __init__(self, file: Path, header: Header, each_row: str, meanings: Iterable[RowMeaning]) -> None:
        """`each_row` says what the reader takes a row for, as in "one transaction"."""
        self._file, self._header, self._each_row = file, header, each_row
        self._watched = [(place, each) for each in meanings for place in _find_unread(header, each.headings)]
        self._first_cells: dict[int, str] = {}

    def check(self, line: int, cells: Sequence[str]) -> None:
        """Raise TableError if a row that is to be used means something else."""
        for place, meaning in self._watched:
            cell = _plain_cell(cells, place)
            if meaning.only_if_varied and cell and self._first_cells.setdefault(place, cell) == cell:
                continue
            if re.fullmatch(meaning.cells, cell):
                raise self.refusal((line, list(cells)), place, meaning.remedy)

    def refusal(self, row: Row, place: int, remedy: str) -> TableError:
        """Build the error for the cell of `row` at `place`."""
        line, cells = row
        found = f'has "{cells[place][:40]}" under "{self._header.names[place]}"'
        return TableError(self._file, line, f"{found}, but each row counts as {self._each_row}; {remedy}")


class Snapshots(NamedTuple):
    """The rows of a table, grouped by the times in an unread column."""

    place: int
    contents: list[set[Hashable]]
    """What the rows of each time describe."""
    later_row: Row
    """The first row of the second time."""


def find_snapshots(header: Header, rows: Sequence[Row], described: Sequence[Hashable]) -> Iterator[Snapshots]:
    """Group `rows` by each unread column that has several times. `described` has what each row describes."""
    for place in _find_unread(header, _SNAPSHOT):
        contents: dict[str, set[Hashable]] = {}
        first_rows: dict[str, Row] = {}
        for row, each in zip(rows, described, strict=True):
            if time := _plain_cell(row[1], place):
                contents.setdefault(time, set()).add(each)
                first_rows.setdefault(time, row)
        if len(contents) > 1:
            yield Snapshots(place, list(contents.values()), list(first_rows.values())[1])


def _find_unread(header: Header, headings: str) -> list[int]:
    if _IS_FINISHED_RUN.get():
        return []
    read = {match.place for matches in header.matches.values() for match in matches}
    found = (place for place, name in enumerate(header.names) if re.fullmatch(headings, name_key(name)))
    return [place for place in found if place not in read]


def _plain_cell(cells: Sequence[str], place: int) -> str:
    """Return the cell at `place` in lower case. Equal numbers, such as 1, 1.0 and 1e+00, give the same text."""
    cell = _DECIMAL_ZEROS.sub("", cells[place]) if place < len(cells) else ""
    try:
        return repr(float(cell)).removesuffix(".0")
    except ValueError:
        return cell.casefold()
