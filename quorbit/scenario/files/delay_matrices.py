"""Parser for delay matrices, with labels on rows and columns, on columns only, or with no labels."""

from collections import Counter
from collections.abc import Iterator
from typing import Final

from quorbit.network.tables.table_files import TableError, TableFile
from quorbit.network.tables.table_formats import FORMATS
from quorbit.network.tables.written_numbers import NumberColumn
from quorbit.scenario.files.delay_labels import (
    Label,
    check_remarks,
    title_with_kind,
    unit_of_corner,
    unit_of_titles,
    with_unit,
)
from quorbit.scenario.files.delay_rows import NS_PER_MS, Pairs, TabledDelays, parse_delay_ns, without_fillers
from quorbit.scenario.files.host_names import two_spellings_error
from quorbit.scenario.files.matrix_layouts import MatrixLayout, find_layout
from quorbit.scenario.place_names import city_key, first_spellings

_BLANK_DIAGONAL: Final = frozenset({"-", "--", "\u2013", "\u2014", "x", "n/a", "na"})
"""Placeholders that are accepted on the diagonal, for the delay from a location to itself."""


def parse_delay_matrix(table: TableFile, round_trips: bool) -> TabledDelays:
    """Parse a matrix of delays between locations, and return one-way delays. Raises TableError.

    Round-trip times are halved. The top left cell can say whether the numbers are round-trip times, as in "RTT (ms)".
    If it does not, `round_trips` decides, and must agree with the titles.
    """
    matrix = _with_one_spelling(find_layout(table))
    _check_labels(table, matrix)
    unit = _find_unit(table, matrix)
    stated = _stated_kind(table, matrix, round_trips)
    round_trips = round_trips if stated is None else stated
    table.decide_numbers_by(lambda: [NumberColumn([*cells[1:] for _, cells in matrix.rows])])
    lines = {cells[0]: line for line, cells in matrix.rows}
    missing = [label for label in matrix.columns if label not in lines]
    pairs = dict(_parse_cells(table, matrix, round_trips, unit))
    # Only in a matrix of round-trip times may a location lack its row or its column.
    if missing and not round_trips:
        raise TableError(table.file, matrix.rows[-1][0], f'needs a row for the column "{missing[0]}"')
    if not round_trips:
        _check_both_triangles(table, matrix, pairs)
    _check_unmatched(table, matrix, pairs)
    pairs = without_fillers(table, pairs, lambda pair: lines[pair[0]], round_trips=round_trips)
    places = list(dict.fromkeys((*matrix.columns, *lines)))
    return TabledDelays(places, pairs, matrix.labelled, round_trips, kind_stated=stated is not None)


def _with_one_spelling(matrix: MatrixLayout) -> MatrixLayout:
    """Spell each row's label as its column does, unless some columns differ only in their spelling."""
    spelled = first_spellings((*matrix.columns, *(cells[0] for _, cells in matrix.rows)))
    if len({spelled[column] for column in matrix.columns}) != len(set(matrix.columns)):
        return matrix
    return matrix._replace(rows=[(line, [spelled[cells[0]], *cells[1:]]) for line, cells in matrix.rows])


def _check_labels(table: TableFile, matrix: MatrixLayout) -> None:
    head, columns = matrix.corner.line, matrix.columns
    if len(set(columns)) < len(columns) or not all(columns):
        table.check_name(head, Counter(columns).most_common(1)[0][0])
        raise TableError(table.file, head, "needs a different label over each column")
    if set(columns).isdisjoint(cells[0] for _, cells in matrix.rows):
        long = "or columns source, target, and one_way_ms or rtt_ms"
        raise TableError(
            table.file, head, f"needs the same labels over the columns and before the rows, {long}; {FORMATS}"
        )


def _find_unit(table: TableFile, matrix: MatrixLayout) -> str:
    """Return the unit of the corner, or else of the titles. Raises TableError if other text contradicts it."""
    remarks = [Label(*each) for each in table.remarks(matrix.corner.line)]
    if unit := unit_of_corner(table, matrix.corner):
        check_remarks(table, unit, [*matrix.titles, *remarks], "correct that, or the corner", by_name=True)
        return unit
    remedy = 'write the unit into the corner, as in "RTT (ms)" or "one way (us)"'
    unit = unit_of_titles(table, matrix.titles, remedy)
    check_remarks(table, unit, remarks, remedy, by_name=False)
    return unit


def _stated_kind(table: TableFile, matrix: MatrixLayout, round_trips: bool) -> bool | None:
    """Return whether the file calls its numbers round trips, or None. Raises TableError if a title is overruled."""
    if matrix.corner.says_round_trips is not None:
        return matrix.corner.says_round_trips
    title = title_with_kind(matrix.titles)
    if title is None:
        return None
    # A title is free text, such as "Derived from pings", so it cannot overrule the scenario as the corner does.
    if title.says_round_trips != round_trips:
        if round_trips:
            text = 'is read as round trips; write "one way (ms)" or "RTT (ms)" into its corner'
        else:
            text = 'is read as one-way delays; set network.round_trips = true, or write "one way (ms)" into its corner'
        raise TableError(table.file, title.line, f'has the title "{title.text}", but {text}')
    return round_trips


def _parse_cells(
    table: TableFile, matrix: MatrixLayout, round_trips: bool, unit: str
) -> Iterator[tuple[tuple[str, str], tuple[int, int]]]:
    columns, times = matrix.columns, Counter(cells[0] for _, cells in matrix.rows)
    scale = NS_PER_MS / (2 if round_trips else 1)
    for line, (source, *cells) in matrix.rows:
        if times[source] > 1 or not (source in columns or round_trips):
            raise TableError(table.file, line, f'label "{source}" must be one of the columns, and once')
        if len(cells) != len(columns):
            raise TableError(table.file, line, f"has {len(cells)} delays under {len(columns)} labels")
        for target, cell in zip(columns, with_unit(table, cells, unit), strict=True):
            if cell and not (source == target and cell.casefold() in _BLANK_DIAGONAL):
                yield (source, target), (parse_delay_ns(table, line, cell, scale), 0)


def _check_both_triangles(table: TableFile, matrix: MatrixLayout, pairs: Pairs) -> None:
    """Raise TableError if one-way delays fill exactly one triangle, so that no message could be answered."""
    hosts, links = len(matrix.columns), [pair for pair in pairs if pair[0] != pair[1]]
    if hosts > 2 and len(links) == hosts * (hosts - 1) // 2:
        places = {label: place for place, label in enumerate(matrix.columns)}
        if len({places[source] < places[target] for source, target in links}) == 1:
            text = "has one-way delays in only one triangle; fill in both directions, or give round trips"
            raise TableError(table.file, matrix.corner.line, text)


def _check_unmatched(table: TableFile, matrix: MatrixLayout, pairs: Pairs) -> None:
    """Raise TableError if a row without a column and a column without a row seem to be one host.

    Their cell is then that of the diagonal. Tables such as Azure's really lack a row and a column.
    """
    labels = {cells[0] for _, cells in matrix.rows}
    lone_columns = [(place, column) for place, column in enumerate(matrix.columns) if column not in labels]
    for row_place, (line, (label, *_)) in enumerate(matrix.rows):
        if label in matrix.columns:
            continue
        least = min((pairs[label, column] for column in matrix.columns if (label, column) in pairs), default=None)
        for place, column in lone_columns:
            delay = pairs.get((label, column))
            is_alike = place == row_place or city_key(label) == city_key(column)
            if delay == (0, 0) or (is_alike and delay in (None, least)):
                raise two_spellings_error(table, line, label, column)
