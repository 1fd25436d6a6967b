"""Exports a run as an Excel workbook, with a sheet of all metrics and a sheet for each table.

Unlike in CSV, numbers are read correctly whichever decimal mark the spreadsheet uses.
"""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from io import BytesIO
from typing import Final

from xlsxwriter import Workbook
lazy import pyarrow
lazy from xlsxwriter.worksheet import Worksheet

from quorbit.measure.result_structs import ReportPart
from quorbit.measure.statistics import Rate, Summary
from quorbit.report.answer.compose import answer
from quorbit.result.model import TABLES, Result
from quorbit.result.schema import definitions

MOST_ROWS: Final = 1_048_576
"""Number of rows that a sheet can have."""
LARGEST_STORED: Final = 2**53
"""Largest integer that a cell stores exactly. Larger ones are written as text."""
LARGEST_SHOWN: Final = 10**15 - 1
"""Largest integer that spreadsheets show with all digits. It applies to the sheet `result`, whose seed is copied."""
_WIDEST: Final = 50
"""Greatest width of a column in characters."""
_FIXED_DATE: Final = datetime(2000, 1, 1)
"""Fixed creation date, which makes the file reproducible."""

type Row = Sequence[object]


def workbook_of(result: Result, tables: Iterable[str]) -> bytes:
    """Return the bytes of an .xlsx workbook with the run's metrics and the named tables."""
    stream = BytesIO()
    with Workbook(stream, {"constant_memory": True}) as book:
        book.set_properties({"created": _FIXED_DATE})
        _fill(book.add_worksheet("result"), [("key", "value", "unit", "meaning"), *_numbers(result)], LARGEST_SHOWN)
        for name in tables:
            _fill(book.add_worksheet(name), _rows(name, getattr(result, name)), LARGEST_STORED)
    return stream.getvalue()


def _rows(name: str, table: pyarrow.Table) -> list[Row]:
    """Return a table's header and rows, or a note if the table is too long for a sheet."""
    if table.num_rows >= MOST_ROWS:
        return [(f"The {table.num_rows:,} rows are more than a sheet holds. Export {name}.csv instead.",)]
    return [table.column_names, *zip(*(column.to_pylist() for column in table.columns), strict=True)]


def _numbers(result: Result) -> Iterator[Row]:
    """Yield spreadsheet rows for a run's summary text and for each value in `result.json`, except the scenario.

    Each value comes with its unit and meaning.
    """
    yield "", answer(result).text
    meanings = {definition.key: definition for definition in definitions(Result)}
    for key, value in result.reported():
        if key not in (*TABLES, "scenario"):
            yield from _flatten(key, value, meanings[key].unit, meanings[key].meaning)


def _flatten(key: str, value: object, unit: str, meaning: str) -> Iterator[Row]:
    """Flatten a part of a result into rows of key, value, unit and meaning."""
    if isinstance(value, ReportPart):
        known = {definition.key: definition for definition in definitions(type(value))}
        for name, inner in value.reported():
            own = known[name]
            # A statistic inherits the meaning and unit of its metric. Counts have no unit.
            said = meaning if isinstance(value, Summary | Rate) else own.meaning
            yield from _flatten(f"{key}.{name}", inner, own.unit or unit * (own.type in (float, Summary)), said)
    elif isinstance(value, Mapping):
        for name, inner in value.items():
            yield from _flatten(f"{key}.{name}", inner, unit, meaning)
    elif isinstance(value, list | tuple):
        for place, inner in enumerate(value):
            yield from _flatten(f"{key}[{place}]", inner, unit, meaning)
    else:
        yield key, value, unit, meaning


def _fill(sheet: Worksheet, rows: Sequence[Row], largest: int) -> None:
    """Write `rows` to a spreadsheet, and keep the header row visible when scrolling.

    Numbers that a cell cannot hold are written as text: NaN, infinity, and integers beyond ±`largest`.
    """
    sheet.freeze_panes(1, 0)
    for place in range(len(rows[0])):
        widest = max(len(str(row[place])) for row in rows[:100] if place < len(row))
        sheet.set_column(place, place, min(widest + 2, _WIDEST))
    for number, row in enumerate(rows):
        for place, value in enumerate(row):
            if (isinstance(value, float) and not math.isfinite(value)) or (type(value) is int and abs(value) > largest):
                value = str(value)
            if isinstance(value, str):
                _write_text(sheet, number, place, value)
            elif value is not None:
                sheet.write(number, place, value)


def _write_text(sheet: Worksheet, row: int, column: int, text: str) -> None:
    """Write text as it is. XlsxWriter's `write` would take `{=1+1}` for a formula, whatever its options."""
    if text.startswith("<r>") and text.endswith("</r>"):  # `write_string` would copy this into the file as XML
        sheet.write_rich_string(row, column, text[0], text[1], text[2:])
    elif text:
        sheet.write_string(row, column, text)
