"""Finds the labels and the cells of a delay matrix among titles, row numbers, remarks and totals."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from quorbit.network.tables.table_columns import MILLISECONDS, name_key
from quorbit.network.tables.table_files import Row, TableError, TableFile
from quorbit.network.tables.table_formats import FORMATS
from quorbit.scenario.files.delay_labels import Label
from quorbit.scenario.place_names import SUMMARY_LABELS, place_key

_HOSTS_IN_THREE_PAIRS: Final = 6


class MatrixLayout(NamedTuple):
    """The parts of a matrix. Each of the `rows` begins with its label."""

    titles: list[Label]
    corner: Label
    columns: list[str]
    rows: list[Row]
    labelled: bool
    """False if the file has only numbers, so that its hosts are called 0, 1 and so on."""


def find_layout(table: TableFile) -> MatrixLayout:
    """Take a matrix apart. Raises TableError if the table is too short, or is a list of pairs without a header."""
    titles, rows = _split_titles(table, list(table.rows()))
    if rows and _is_bare_list(table, rows):
        text = "is a list of pairs without a header; add the line `source,target,rtt_ms` or `source,target,one_way_ms`"
        raise TableError(table.file, rows[0][0], f"{text} above it, separated like the rows")
    if len(rows) < 2:
        raise TableError(table.file, 1, "has no rows under its header" + (f"; {FORMATS}" if rows else ""))
    rows = _strip_remarks(table, _strip_row_numbers(_add_corner(table, rows)))
    head, first = rows[0]
    columns, rows, labelled = _split_labels(table, rows)
    corner = Label(head, first[0] if len(first) > len(columns) else "")
    return MatrixLayout([Label.of(row) for row in (*table.captions(), *titles)], corner, columns, rows, labelled)


def _is_delay(table: TableFile, cell: str) -> bool:
    return table.resembles_quantity(cell, MILLISECONDS)


def _is_all_text(table: TableFile, cells: Sequence[str]) -> bool:
    """Return True if the cells contain some text and no number."""
    return any(cells) and not any(_is_delay(table, cell) for cell in cells)


def _split_titles(table: TableFile, rows: list[Row]) -> tuple[list[Row], list[Row]]:
    width, top = max((len(cells) for _, cells in rows), default=0), 0
    while len(rows) - top > 2 and _is_title(table, rows[top][1], rows[top + 1][1], width):
        top += 1
    return rows[:top], rows[top:]


def _is_title(table: TableFile, cells: Sequence[str], below: Sequence[str], width: int) -> bool:
    """Return True if the row `cells` looks like a title above a matrix's column labels. `below` is the next row."""
    # A title is a row with a single filled cell, or a partly empty row above a row of text (the column labels).
    one = sum(map(bool, cells)) < 2 < width
    has_gaps = len(cells) < len(below) or not all(cells[1:])
    return one or (has_gaps and all(below[1:]) and _is_all_text(table, below[1:]))


def _is_bare_list(table: TableFile, rows: Sequence[Row]) -> bool:
    """Return True if each row has two hosts and a delay, and the rows do not make sense as a matrix."""
    triples = [cells for _, cells in rows]
    if not all(len(cells) == 3 and all(cells) and _is_delay(table, cells[2]) for cells in triples):
        return False
    if sorted(cells[0] for cells in triples[1:]) == sorted(triples[0][1:]):
        return False  # a matrix of two numbered hosts
    if len(triples) != 3 or not all(_is_delay(table, cell) for cells in triples for cell in cells):
        return True
    hosts = [*cells[:2] for cells in triples]
    if not all(len(host) == 1 and int(host) <= _HOSTS_IN_THREE_PAIRS for host in hosts):
        return False
    # In a matrix, the diagonal has the least delay of each row.
    delays = [[table.quantity(cell, MILLISECONDS) for cell in row if table.is_number(cell)] for row in triples]
    has_diagonal = all(row[place : place + 1] == [min(row)] for place, row in enumerate(delays))
    return not has_diagonal and all(cells[0] != cells[1] for cells in triples)


def _add_corner(table: TableFile, rows: list[Row]) -> list[Row]:
    """Add the empty corner that R's `write.table` leaves out."""
    (head, first), *below = rows
    is_short = all(len(cells) == len(first) + 1 for _, cells in below)
    labels = {name_key(cells[0]) for _, cells in below}  # R writes the column of "us-east-1" as "us.east.1"
    if is_short and name_key(first[0]) in labels and not _is_all_text(table, below[0][1][-1:]):
        return [(head, ["", *first]), *below]
    return rows


def _strip_row_numbers(rows: list[Row]) -> list[Row]:
    """Remove a first column without a heading, if it only numbers the rows, as pandas and R write it."""
    (_, (corner, *headings)), *below = rows
    numbers = [cells[0] for _, cells in below]
    if corner or not headings or not all(map(str.isdecimal, numbers)) or headings[0] in numbers:
        return rows
    second = {*cells[1:2] for _, cells in below}
    has_labels = 2 * len(second.intersection(headings[1:])) > len(below)
    is_counted = numbers in ([str(start + place) for place in range(len(headings))] for start in (0, 1))
    if has_labels or (is_counted and set(headings).isdisjoint(numbers)):
        return [(line, cells[1:] or [""]) for line, cells in rows]
    return rows


def _strip_remarks(table: TableFile, rows: list[Row]) -> list[Row]:
    """Drop the rows and columns of remarks or totals. A matrix that is written from right to left is mirrored."""
    width = max(len(cells) for _, cells in rows)
    if len(rows) > 2 and place_key(rows[-1][1][0]) in SUMMARY_LABELS:
        line, (label, *_) = rows.pop()
        table.warnings.append(f'{table.file}:{line}: the row "{label}" summarises the others, and is not read')
    columns = [[cells[place] if place < len(cells) else "" for _, cells in rows] for place in range(width)]
    places = list(range(width))
    if _is_all_text(table, columns[-1][1:]) and not any(_is_all_text(table, column[1:]) for column in columns[:-1]):
        places.reverse()
    labels = columns[places[0]]
    kept = [places[0], *(place for place in places[1:] if not _is_extra_column(table, columns[place], labels))]
    for place in sorted(set(places) - set(kept)):
        if any(columns[place]):
            name = columns[place][0]
            table.unread[name or f"column {place + 1}"] = "" if name else "it has no name"
    return [(line, [cells[place] for place in kept if place < len(cells)]) for line, cells in rows]


def _is_extra_column(table: TableFile, column: Sequence[str], labels: Sequence[str]) -> bool:
    """Return True if a column is not part of the matrix: it is empty, or has remarks or totals."""
    if column[0] in labels[1:]:
        return not any(column)
    return not any(column) or place_key(column[0]) in SUMMARY_LABELS or _is_all_text(table, column[1:])


def _split_labels(table: TableFile, rows: list[Row]) -> tuple[list[str], list[Row], bool]:
    """Return a matrix's column labels, its data rows with their labels in front, and whether the file has labels."""
    # A matrix of only numbers gets the labels 0, 1 and so on. If only the columns have labels, the rows get the same.
    (head, first), *below = rows
    numbers = [all(not cell or table.resembles_quantity(cell, {}) for cell in cells) for _, cells in rows]
    if all(numbers) and len(first) == len(rows) and (first[0] or not all(map(str.isdecimal, first[1:]))):
        names = [str(place) for place in range(len(rows))]
        return names, [(line, [name, *cells]) for name, (line, cells) in zip(names, rows, strict=True)], False
    if all(first) and len(first) == len(below) and all(numbers[1:]) and not any(map(table.is_number, first)):
        return first, [(line, [name, *cells]) for name, (line, cells) in zip(first, below, strict=True)], True
    counted = [str(int(first[1:2] == ["1"]) + place) for place in range(len(first) - 1)]
    if (
        all(numbers)
        and first[1:] != counted
        and not any(cells[place : place + 1] != [""] for place, (_, cells) in enumerate(rows))
    ):
        # This may instead be an unlabelled matrix with an empty diagonal.
        table.warnings.append(
            f"{table.file}:{head}: the first row and column are read as names, though they are numbers"
        )
    return first[1:], below, True
