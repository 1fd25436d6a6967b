"""A tolerant reader for tables written by people, spreadsheets and other programs.

`TableFile` detects the format, skips titles, and finds the requested columns under various spellings. A mistake is a
`TableError` that names the file and the line. Columns that the reader does not use are listed in one warning.
"""

import csv
import math
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, islice, takewhile
from operator import itemgetter
from pathlib import Path
from typing import Final

from quorbit.network.tables.table_columns import Column, Header, Layout, Match, Units, name_key
from quorbit.network.tables.table_formats import FORMATS, FormatError, convert_table
from quorbit.network.tables.table_formats import Row as Row
from quorbit.network.tables.text_files import (
    CONTROLS_DROPPED,
    SAVE_AS_UTF8,
    EncodingError,
    Text,
    has_lost_letters,
    read_text,
    warning_on_lines,
    without_controls,
)
from quorbit.network.tables.written_numbers import NumberColumn, UnclearNumberError, WrittenNumbers

_SEPARATORS: Final = "\t;,|"
_SAMPLE: Final = 50
"""Number of rows sampled to detect the separator."""
_HEADER_SEARCH_ROWS: Final = 20
"""Number of leading rows that are searched for the header."""
_TITLE_CELLS: Final = 2
"""Maximum number of non-empty cells in a title row above a table without a header."""
_SEP_DIRECTIVE: Final = re.compile(r'\s*"?sep=(.)"?[\s,;]*', re.IGNORECASE)
"""Matches a first line such as `sep=;`, which declares the separator for spreadsheets."""
_ERROR: Final = re.compile(r"#([NН]/?[ADVД]|[^\s_a-zа-я,;]+[!?])")
"""Matches a spreadsheet error value in any language, such as #N/A, #DIV/0!, #NV or #¿NOMBRE?"""
_COMMENT: Final = re.compile(rf"(?!{_ERROR.pattern}([\s,;\"]|$))#.*")
_WITH_UNIT: Final = re.compile(r"(.*[\d.]) *+([a-zA-Zµμ°][a-zA-Z°/ ]*+)")
_ROUNDING: Final = 1e-3
"""Relative difference that rounding may cause between two columns that give one value in different units."""
_JSON_ESCAPE: Final = re.compile(r"\\[ubf]")
_NUMBER: Final = re.compile(r"[-+]?\d+([.,]\d+)?")
_ROW_NUMBER: Final = re.compile(r'"\d+"')
_LINE: Final = re.compile(r".*\n|.+")
_END: Final = "\0"
"""A line that is fed to the CSV reader after the text. It ends up inside a cell if a quote is never closed."""


class TableError(ValueError):
    """A table cannot be read. The message gives the file, the line and the reason."""

    def __init__(self, path: Path, line: int, text: str) -> None:
        super().__init__(f"{path}:{line}: {text}")
        self.path, self.line, self.text = path, line, text


class TableFile:
    """A table file, read as rows of cells. Empty rows and comments (which begin with #) are skipped.

    Attributes for the code that interprets the table:

    - `number(cell)` parses a cell as a number, or raises ValueError.
    - `warnings` lists messages for the user. Add one whenever a meaning has to be guessed.
    - `unread` maps the name of each ignored column to a hint for the user, which may be empty.
    """

    number: Callable[[str], float]

    def __init__(self, file: Path, *, trailing_comments: bool = False, part: str | None = None) -> None:
        """Read `file`, or only the text `part` of it. Raises TableError.

        With `trailing_comments`, a # begins a comment anywhere in a line.
        """
        self.file = file
        try:
            read = read_text(file) if part is None else Text(part)
            self._converted = convert_table(read.text)
        except (EncodingError, FormatError) as error:
            raise TableError(file, error.line, str(error)) from None
        except OSError as error:
            raise TableError(file, 1, f"cannot be read as a table: {error.strerror}") from error
        except ValueError as error:
            raise TableError(file, 1, f"cannot be read as a table: it {error}; {FORMATS}") from error
        self.warnings = list(read.warnings)
        self._notes: dict[str, list[int]] = {}
        self.unread: dict[str, str] = {}
        if self._converted is not None:
            self.warnings += [f"{file}:{line}: {text}" for line, text in self._converted.warnings]
            self.unread = dict.fromkeys(self._converted.unread_keys, "")
            if self._converted.is_json and _JSON_ESCAPE.search(read.text):
                self._drop_escaped_controls(self._converted.rows)
            # JSON has no decimal commas.
            rows = [] if self._converted.is_json else self._converted.rows
            self._text = "\n".join("\t".join(cells) for _, cells in rows)
            self._separator = "," if self._converted.is_json else "\t"
        else:
            said = _SEP_DIRECTIVE.fullmatch(read.text.partition("\n")[0])
            # Keep the newline, so that line numbers stay right.
            self._text = read.text if said is None else read.text[said.end() :]
            if trailing_comments:
                self._text = _COMMENT.sub("", self._text)
            self._separator = self._likeliest_separator() if said is None else said[1]
            self._add_missing_corner()
        self._numbers = WrittenNumbers(self._text, self._separator)
        self.number = self._numbers.read

    def _add_missing_corner(self) -> None:
        """Put an empty heading over the quoted row numbers of R's `write.table`, whose first line has none."""
        lines = list(islice(_lines(self._text), _SAMPLE))
        if lines[1:] and all(_ROW_NUMBER.match(line) for line in lines[1:] if line.strip()):
            widths = [len(cells) for _, cells in islice(self._split(self._separator), _SAMPLE)]
            if widths[1:] and set(widths[1:]) == {widths[0] + 1}:
                self._text = f'""{self._separator}{self._text}'

    def _drop_escaped_controls(self, rows: list[Row]) -> None:
        for line, cells in rows:
            if (plain := list(map(without_controls, cells))) != cells:
                cells[:] = plain
                self.note(line, CONTROLS_DROPPED)

    def note(self, line: int, text: str) -> None:
        """Add a warning about one line. Equal texts become one warning that lists their lines."""
        lines = self._notes.setdefault(text, [])
        if not lines or lines[-1] != line:
            lines.append(line)

    def note_empty(self, line: int, column: str, meaning: str) -> None:
        """Warn that an empty cell gets a default. `meaning` completes the phrase "is empty, so …"."""
        self.note(line, f'"{column}" is empty, so {meaning}')

    def all_warnings(self) -> tuple[str, ...]:
        """Return all warnings about the file. If any columns were ignored, a final warning lists them."""
        warnings = (*self.warnings, *(warning_on_lines(self.file, lines, text) for text, lines in self._notes.items()))
        if not self.unread:
            return warnings
        names = ", ".join(f'"{name}" ({hint})' if hint else f'"{name}"' for name, hint in self.unread.items())
        these = "this column is" if len(self.unread) == 1 else "these columns are"
        return (*warnings, f"{self.file}: {these} not read: {names}")

    def rows(self, *, comments: bool = False) -> Iterator[Row]:
        """Yield (line number, cells) for each non-empty row. Comment rows are included only with `comments`."""
        if self._converted is not None:
            return ((line, list(cells)) for line, cells in self._converted.rows if any(cells))
        return self._split(self._separator, comments=comments, check_quotes=True)

    def captions(self) -> list[Row]:
        """Return the comment rows above the table or, for JSON, the keys under which the table is nested."""
        if self._converted is not None:
            return [(1, [key]) for key in self._converted.outer_keys]
        return list(takewhile(lambda row: _is_comment(row[1]), self.rows(comments=True)))

    def titles(self, header: Header) -> list[Row]:
        """Return the comments and other rows above `header` or, for JSON, the keys under which the table is nested."""
        above = takewhile(lambda row: row[0] < header.line, self.rows(comments=True))
        return [*(self.captions() if self._converted else ()), *above]

    def remarks(self, below: int) -> list[tuple[int, str]]:
        """Return the comments after the line `below`, the line after a Markdown table, or JSON's other texts."""
        if self._converted is not None:
            return self._converted.remarks
        lines = enumerate(_lines(self._text) if "\n#" in self._text else (), start=1)
        return [(line, text.strip()) for line, text in lines if line > below and text[0] == "#"]

    def comments_below(self, header: Header) -> Iterator[Row]:
        """Yield the comment rows below `header`, each without its #."""
        if self._converted is not None or "#" not in self._text:
            return
        for line, cells in self.rows(comments=True):
            if line > header.line and _is_comment(cells):
                is_apart = self._separator == " " and cells[0] == "#"
                yield line, cells[1:] if is_apart else [cells[0].lstrip("# "), *cells[1:]]

    def _split(self, separator: str, *, comments: bool = False, check_quotes: bool = False) -> Iterator[Row]:
        line = 0
        try:
            reader = csv.reader(chain(_lines(self._text), [_END]), delimiter=separator, skipinitialspace=True)
            for written in reader:
                if written and written[-1].endswith(_END):
                    written[-1] = written[-1].removesuffix(_END)
                    if check_quotes and "\n" in written[-1].strip():
                        raise TableError(self.file, line + 1, "opens a quote that is never closed")
                cells, line = list(map(str.strip, written)), reader.line_num
                if any(cells) and (comments or "#" not in cells[0] or not _is_comment(cells)):
                    yield line, cells
        except csv.Error as error:
            raise TableError(self.file, line + 1, f"cannot be read as CSV: {error}") from error

    def _likeliest_separator(self) -> str:
        """Return the separator that splits the most rows into equal numbers of cells. A space is the last resort.

        In `0,Oslo; Norway,59.9`, two separators do so equally well. The one that leaves more numbers whole wins.
        """
        alike, numbers = {}, {}
        for separator in (*_SEPARATORS, " "):
            rows = [cells for _, cells in islice(self._split(separator), _SAMPLE)]
            lacks_cell = separator == " " and rows[1:] and len(rows[1]) == len(rows[0]) + 1
            if lacks_cell and name_key(rows[1][0]) in map(name_key, (*rows[0], "1")):
                del rows[0]  # R writes no heading over the names or numbers of the rows
            widths = Counter(map(len, rows))
            alike[separator] = max((count for width, count in widths.items() if width > 1), default=0)
            numbers[separator] = sum(bool(_NUMBER.fullmatch(cell)) for cells in rows for cell in cells)
            if separator == " " and len(widths) > 1:
                alike[separator] = 0
        likeliest = max(_SEPARATORS, key=lambda separator: (alike[separator], numbers[separator]))
        return likeliest if alike[likeliest] else " " if alike[" "] else ","

    def find(self, columns: Sequence[Column], layouts: Sequence[Layout] = (), titles: int = 0) -> Header | None:
        """Find the table's header: the first row that names all the required `columns`. Returns None if there is none.

        If no ordinary row qualifies, the comments above the table are tried. The last resort is `layouts`, a list of
        known file formats that have no header row. `titles` is the number of leading rows that are known to be titles.
        """
        above = list(islice(self.rows(comments=True), titles + _HEADER_SEARCH_ROWS))
        is_comment = _is_comment if self._converted is None else lambda _: False
        rows = [row for row in above if not is_comment(row[1])]
        comments = takewhile(lambda row: is_comment(row[1]), above)
        headers = chain(
            (Header.of(line, cells, columns, count) for count, (line, cells) in enumerate(rows, start=1)),
            (Header.of(line, [cells[0].lstrip("# "), *cells[1:]], columns) for line, cells in comments),
            self._layout_headers(rows, columns, layouts),
        )
        found = next((header for header in headers if not header.missing), None)
        if found is None or found.rows_above >= len(rows):
            return found
        return found.with_units(rows[found.rows_above][1])

    def _layout_headers(
        self, rows: list[Row], columns: Sequence[Column], layouts: Sequence[Layout]
    ) -> Iterator[Header]:
        """Yield a `Header` for each of `layouts` that matches the first row of a table without a header.

        That row may have one wrong cell if the next has none, so that the reader can name the cell.
        """
        titles = sum(1 for _ in takewhile(lambda row: sum(map(bool, row[1])) <= _TITLE_CELLS, rows))
        if titles == len(rows):
            return
        line, cells = rows[titles]
        indent = next(place for place, cell in enumerate(cells) if cell)
        for layout in layouts:
            first, *later = (self._count_misfits(cells[indent:], layout) for _, cells in rows[titles : titles + 2])
            if first == 0 or (first == 1 and later == [0]):
                yield Header.of(max(line - 1, 1), [""] * indent + list(layout.names), columns, titles)

    def header(self, columns: Sequence[Column], layouts: Sequence[Layout] = ()) -> Header:
        """Find and return the table's header row, or raise a TableError that names the missing required `columns`.

        `layouts` are known formats to try if the file has no header row.
        """
        found = self.find(columns, layouts)
        if found is not None:
            return found
        headers = [Header.of(line, cells, columns) for line, cells in islice(self.rows(), _HEADER_SEARCH_ROWS)]
        if not headers:
            raise TableError(self.file, 1, "is empty")
        best = max(headers, key=lambda header: len(header.places))
        self.check_units(best)
        missing = best.missing
        needs = f"a column {missing[0]}" if len(missing) == 1 else f"columns called {', '.join(missing)}"
        # A file with none of the columns is probably the wrong file. Its content may be private, so do not show it.
        there = f"it has {', '.join(filter(None, best.names))}" if best.places else FORMATS
        raise TableError(self.file, best.line, f"needs {needs}; {there}")

    def check_units(self, header: Header) -> None:
        """Raise TableError if a heading's unit is not understood, or if only a title has a column's unit."""
        for column in (column for column in header.columns.values() if column.holds != "text"):
            match = next(iter(header.matches.get(column.name, ())), None)
            unclear = next(filter(column.has_unclear_unit, header.names), None)
            if unclear is not None and (match is None or header.names[match.place] == unclear):
                text = f'has the column "{unclear}", whose unit is not understood'
                raise TableError(self.file, header.line, f"{text}; write one such as {column.name} has")
            if match is not None and column.units and not match.unit:
                self._check_titles(header, column, header.names[match.place])

    def _check_titles(self, header: Header, column: Column, heading: str) -> None:
        subject = "|".join(map(re.escape, {heading, column.stem, *column.also, *column.in_titles}))
        for line, cells in self.titles(header):
            found = re.search(
                rf"(?i)(?<!trip |ight )(?<!way )\b(?:{subject})s?\b[^\d,;]*?(?:\bin |[(\[])([^\s,;.)\]]+)",
                " ".join(cells),
            )
            if found and not found[1].isupper() and column.units.get(name_key(found[1]), 1) != 1:
                text = f'gives the unit "{found[1]}" only in a title; call the column "{heading} ({found[1]})"'
                raise TableError(self.file, line, text)

    def decide_numbers_by(self, columns: Callable[[], Iterable[NumberColumn]]) -> None:
        """Name the cells that are read as numbers, so that no others decide what 1,234 means. `below` does so too."""
        self._numbers.decide_by(columns)

    def cells_under(self, header: Header, places: Sequence[int]) -> list[list[str]]:
        """Return the cells of the columns at `places`, as they are written."""
        columns: list[list[str]] = [[] for _ in places]
        for _, cells in islice(self.rows(), header.rows_above, None):
            for column, place in zip(columns, places, strict=True):
                column.append(cells[place] if place < len(cells) else "")
        return columns

    def _number_columns(self, header: Header) -> Iterator[NumberColumn]:
        read = [(header.columns[name], match) for name, matches in header.matches.items() for match in matches]
        read = [(column, match) for column, match in read if column.holds != "text"]
        for (column, match), cells in zip(
            read, self.cells_under(header, [each.place for _, each in read]), strict=True
        ):
            is_whole = column.holds == "whole numbers" and column.units.get(match.unit, 1) == 1
            yield NumberColumn(cells, is_whole, is_small=column.unit == "deg")

    def below(self, header: Header, skip: Callable[[list[str]], bool] | None = None) -> Iterator[Row]:
        """Yield (line number, cells) for each data row below `header`, except those for which `skip` is true.

        If a heading states a unit other than the default, the cells get that unit: "12" under `altitude_km` becomes "12
        km". Raises TableError if a row has too many cells, or if duplicate columns disagree.
        """
        self.check_units(header)
        self.decide_numbers_by(lambda: self._number_columns(header))
        # Ignored columns are recorded in `self.unread`.
        self.unread |= header.unread()
        width = len(header.names)
        # A first column without a name holds the row numbers of R or pandas.
        unnamed = [place for place, name in enumerate(header.names) if place and not name]
        unusual = [
            (header.columns[name], matches)
            for name, matches in header.matches.items()
            if len(matches) > 1 or header.columns[name].units.get(matches[0].unit, 1) != 1
        ]
        for line, cells in islice(self.rows(), header.rows_above, None):
            if skip is not None and skip(cells):
                continue
            if len(cells) > width and any(cells[width:]):
                raise TableError(self.file, line, f"has {len(cells)} cells under {width} column names")
            for place in unnamed:
                if any(cells[place : place + 1]):
                    self.unread[f"column {place + 1}"] = "it has no name"
            for column, matches in unusual:
                cells.extend([""] * (matches[0].place + 1 - len(cells)))
                cells[matches[0].place] = self._one_cell(header, column, matches, (line, cells))
            yield line, cells

    def _one_cell(self, header: Header, column: Column, matches: Sequence[Match], row: Row) -> str:
        """Return the value of `column` under the headings `matches`. Raises TableError if their cells disagree."""
        # A number that is not in the column's default unit gets its unit appended, as in "12 km".
        line, cells = row
        filled = [
            (header.names[place], f"{cell} {unit}" if column.units.get(unit, 1) != 1 and self.is_number(cell) else cell)
            for place, unit in matches
            for cell in cells[place : place + 1]
            if cell
        ]
        if len(filled) > 1 and column.units:
            numbers = [(name, cell) for name, cell in filled if self.is_quantity(cell, column.units)]
            if numbers:  # text beside them, such as degrees and minutes, cannot be compared
                hint = f'where "{numbers[0][0]}" has a number'
                self.unread |= {name: hint for name, cell in filled if (name, cell) not in numbers}
                filled = numbers
        in_one_unit = len({column.units.get(unit, 1) for _, unit in matches}) == 1
        for name, cell in filled[1:]:
            if not self._agree(filled[0][1], cell, column.units, 1e-9 if in_one_unit else _ROUNDING):
                both = f'"{filled[0][1]}" under "{filled[0][0]}" and "{cell}" under "{name}"'
                raise TableError(
                    self.file, line, f"has {both}, which both mean {column.name}; remove one of the columns"
                )
        return filled[0][1] if filled else ""

    def _agree(self, one: str, other: str, units: Units, tolerance: float) -> bool:
        try:
            return one == other or math.isclose(
                self.quantity(one, units), self.quantity(other, units), rel_tol=tolerance
            )
        except ValueError:
            return one.casefold() == other.casefold()

    def quantity(self, cell: str, units: Units) -> float:
        """Parse a cell such as "12 km" or "12", and return the number converted to the first of `units`.

        A number without a unit is not converted. Raises ValueError if the cell is not a number, or has an unknown unit.
        """
        try:
            return self.number(cell)
        except ValueError:
            found = _WITH_UNIT.fullmatch(cell)
            size = None if found is None else units.get(name_key(found[2]))
            if found is None or size is None:
                raise
        number = self.number(found[1])
        return number if size == 1 else float(f"{number * size:.15g}")  # 1.005 km is 1005 m, not 1004.9999999999999

    def is_quantity(self, cell: str, units: Units) -> bool:
        """Tell whether a cell holds a number, with one of these units or without any."""
        try:
            self.quantity(cell, units)
        except ValueError:
            return False
        return True

    def is_number(self, cell: str) -> bool:
        return self.is_quantity(cell, {})

    def resembles_quantity(self, cell: str, units: Units) -> bool:
        """Tell whether a cell holds a quantity, or would if its number were not ambiguous."""
        try:
            self.quantity(cell, units)
        except ValueError as error:
            return isinstance(error, UnclearNumberError)
        return True

    def check_name(self, line: int, name: str) -> None:
        """Raise TableError if a name has lost its letters, so that it may stand for several."""
        if has_lost_letters(name):
            raise TableError(self.file, line, f'has the name "{name}", which has lost letters; {SAVE_AS_UTF8}')

    def refusal(self, line: int, column: str, cell: str, wanted: str) -> TableError:
        """Build the error for an invalid cell. `wanted` completes the phrase "must be …"."""
        unclear = ""
        try:
            self.number(found[1] if (found := _WITH_UNIT.fullmatch(cell)) else cell)
        except UnclearNumberError as error:
            unclear = f"; it {error}"
        except ValueError:
            pass
        return TableError(self.file, line, f'{column} "{cell}" must be {wanted}{unclear}')

    def _count_misfits(self, cells: list[str], layout: Layout) -> float:
        """Return how many cells are of another type than `layout` says; infinity for a row of another width."""
        width = len(layout.names)
        if len(cells) < width or not cells[width - 1] or any(cells[width:]):
            return math.inf
        pairs = zip(layout.names, cells, strict=False)
        return sum(self.is_number(cell) == (name in layout.words) for name, cell in pairs)


SOURCE: Final = Column("source", fallbacks=("from", "src", "origin"), needed=True, holds="text")
TARGET: Final = Column("target", fallbacks=("to", "dst", "dest", "destination"), needed=True, holds="text")


def is_error(cell: str) -> bool:
    """Return whether a cell is a spreadsheet error value, such as #N/A."""
    return "#" in cell and _ERROR.fullmatch(cell) is not None


def _lines(text: str) -> Iterator[str]:
    """Return the lines of `text` with their newlines, lazily, because there may be millions."""
    return map(itemgetter(0), _LINE.finditer(text))


def _is_comment(cells: Sequence[str]) -> bool:
    """Return whether a row is a comment: it begins with #, but not with a spreadsheet error or overflow (#####)."""
    if not cells[0].startswith("#"):
        return False
    return not (_ERROR.fullmatch(cells[0]) or (not cells[0].strip("#") and any(cells[1:])))
