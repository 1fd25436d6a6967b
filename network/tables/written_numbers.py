"""Parse numbers that may have a decimal comma or thousands separators.

"1,234" alone is ambiguous, but a "56.4" in a column that is read settles it.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

_OTHER: Final = {",": ".", ".": ","}
"""Maps each decimal mark to the thousands separator that goes with it."""
_PLAIN: Final = {code: code - 0xFEE0 for code in range(0xFF01, 0xFF5F)} | str.maketrans("\u2212\u2009\u3000", "-  ")
"""Full-width characters, the typographic minus and thin spaces, with their ASCII forms. Superscripts, fractions and
circled digits are not among them: `5²` is a number with a footnote, not 52."""
_UNIT: Final = "(?:[mnuµμ]?s|k?m|ft|deg|[kMG]bps)?"
_UNCLEAR: Final = re.compile(r"[-+]?[1-9]\d{0,2}[.,]\d{3}")
"""Matches a number such as 1,234, whose mark could be a thousands separator or a decimal mark."""
_GROUPED: Final = {
    mark: re.compile(rf"[-+]?[1-9]\d{{0,2}}([{other} ]\d{{3}})+([{mark}]\d*)?") for mark, other in _OTHER.items()
}
"""Patterns for numbers with thousands separators, keyed by the decimal mark."""
_NUMBER_IN_CELL: Final = re.compile(r"\D*?([-+]?[.,]?\d(?:[\d., ]*\d)?(?:[eE][-+]?\d+)?)\D*")
"""Matches a cell with one number, which may have a unit, a currency sign or a hemisphere."""
_ONE_DIGIT: Final = str.maketrans("23456789", "11111111")
"""Leaves only the form of a number, so that a long column has few different ones to examine."""


class UnclearNumberError(ValueError):
    """A number is ambiguous, such as 1,234. The message gives both readings."""


class NumberColumn(NamedTuple):
    """The cells of a column that is read as numbers."""

    cells: Sequence[str]
    is_whole: bool = False
    """True if the column can only hold whole numbers, such as sizes in bytes."""
    is_small: bool = False
    """True if its numbers are below a thousand, such as angles, so that a mark in one is a decimal mark."""


@dataclass(frozen=True)
class _Evidence:
    """What the columns that are read show about a number such as 1,234."""

    marks: str
    """The marks that some number proves to be decimal marks."""
    has_commas: bool
    among_whole: frozenset[str]
    """The ambiguous numbers of those columns whose other numbers are all whole."""

    @classmethod
    def of(cls, columns: Iterable[NumberColumn]) -> _Evidence:
        marks, has_commas, among_whole = set[str](), False, set[str]()
        for cells, is_whole, is_small in columns:
            numbers = _numbers_in("\0".join(cells).translate(_ONE_DIGIT).split("\0"))
            proven = {mark for mark in _OTHER for number in numbers if _proves(mark, number)}
            if is_small:
                proven |= {number[-4] for number in numbers if _UNCLEAR.fullmatch(number)}
            has_whole = any(number.lstrip("-+0").isdecimal() for number in numbers)
            if not proven and (is_whole or has_whole) and any(map(_UNCLEAR.fullmatch, numbers)):
                among_whole.update(filter(_UNCLEAR.fullmatch, _numbers_in(cells)))
            marks |= proven
            has_commas |= any("," in number for number in numbers)
        return cls("".join(marks), has_commas, frozenset(among_whole))


class WrittenNumbers:
    """Reads the numbers in the cells of one table."""

    def __init__(self, text: str, separator: str) -> None:
        """Detect the decimal mark from `text`, the whole table, whose cells are divided by `separator`."""
        self._separator, self._marks = separator, "."
        self._columns: Callable[[], Iterable[NumberColumn]] | None = None
        self._evidence: _Evidence | None = None
        # Where commas separate cells, only quotes can hold a number with one.
        self._as_python = (separator == "," and '"' not in text) or not _has_commas(text, separator)
        if not self._as_python:
            self._marks = "".join(mark for mark in _OTHER if _is_decimal(mark, text, separator))
            if not self._marks and separator == ";":
                self._marks = ","  # semicolons between cells suggest decimal commas

    def decide_by(self, columns: Callable[[], Iterable[NumberColumn]]) -> None:
        """Let only `columns` settle ambiguous numbers. They are fetched when the first such number is read."""
        self._columns, self._evidence = columns, None

    def read(self, cell: str) -> float:
        """Parse the number in a cell. Raises ValueError if there is none, and UnclearNumberError if it is ambiguous."""
        if self._as_python and self._separator in ", ":
            try:
                return float(cell)
            except ValueError:
                pass
        if cell.isdecimal():
            return float(cell)
        cell, mark = _plain(cell), self._marks
        if _UNCLEAR.fullmatch(cell):
            mark = self._decimal_mark_for(cell)
            if len(mark) != 1:
                raise UnclearNumberError(f"may be {cell.replace(',', '.')} or {re.sub('[.,]', '', cell)}")
            return float(cell.replace(_OTHER[mark], "").replace(mark, "."))
        if self._as_python:
            return float(cell.replace(" ", "") if _GROUPED["."].fullmatch(cell) else cell)
        if len(mark) != 1:
            mark = max(_OTHER, key=cell.rfind) if cell.count(",") < 2 else "."
        if (_OTHER[mark] in cell or " " in cell) and _GROUPED[mark].fullmatch(cell):
            cell = cell.replace(_OTHER[mark], "").replace(" ", "")
        return float(cell.replace(mark, "."))

    def _decimal_mark_for(self, number: str) -> str:
        """Return the decimal mark that applies to an ambiguous `number`; none or both if nothing settles it."""
        if self._columns is None:
            return self._marks
        if self._evidence is None:
            self._evidence = _Evidence.of(self._columns())
        evidence, written = self._evidence, number[-4]
        if written == "." and self._separator == "," and not evidence.has_commas:
            return "."
        mark = evidence.marks or self._usual_mark(evidence)
        if mark != written or number not in evidence.among_whole:
            return mark
        # A program that writes 500 does not write 1,000 for one, and without a proof the semicolon is too weak a hint.
        return "" if number.endswith("000") or (not evidence.marks and self._separator == ";") else mark

    def _usual_mark(self, evidence: _Evidence) -> str:
        """Return the mark that goes with the separator, or "" if there is none, or an unread cell contradicts it."""
        if evidence.has_commas and self._separator != ";":
            return ""
        mark = "," if evidence.has_commas else "."
        return "" if self._marks == _OTHER[mark] else mark


def _numbers_in(cells: Iterable[str]) -> set[str]:
    found = (_NUMBER_IN_CELL.fullmatch(_plain(cell)) for cell in set(cells))
    return {each[1] for each in found if each}


def _proves(mark: str, number: str) -> bool:
    """Return True if `number` shows that `mark` is the decimal mark: "56,4" and "1.234.567" do so for the comma."""
    if _UNCLEAR.fullmatch(number):
        return False
    if _GROUPED[mark].fullmatch(number):
        return mark in number or _OTHER[mark] in number
    return number.count(mark) == 1 and _OTHER[mark] not in number


def _plain(cell: str) -> str:
    """Replace full-width characters, thin spaces and the typographic minus with ASCII."""
    return cell if cell.isascii() else cell.translate(_PLAIN)


def _has_commas(text: str, separator: str) -> bool:
    """Return whether any cell of the table is a number with a comma, as decimal mark or as thousands separator."""
    if "," not in text:
        return False
    begin = '"' if separator == "," else f'(?:^|{re.escape(separator)}|")'
    with_thousands = re.compile(rf"{begin} *[-+\u2212]?\d{{1,3}}(?:,\d{{3}})+\.\d", re.MULTILINE)
    return any(_numbers(text, separator, ",")) or with_thousands.search(text) is not None


def _is_decimal(mark: str, text: str, separator: str) -> bool:
    """Return whether the table `text` has a number that proves `mark`, a comma or a point, to be the decimal mark.

    For example, "56,4" proves it for the comma, but "1,234" does not. `separator` is the character between cells.
    """
    return mark in text and any(_proves(mark, number) for number in _numbers(text, separator, mark))


def _numbers(text: str, separator: str, mark: str) -> Iterator[str]:
    """Yield the numbers in the table `text` that have `mark` (a comma or a point) before their last group of digits.

    For example, if `mark` is a comma, the cell "59,91° N" yields "59,91". `separator` is the character between cells.
    """

    def written(signs: str) -> str:
        return rf" *([-+\u2212]?(?:\d[\d{signs}]*)?[{mark}]\d+(?:[eE][-+]?\d+)?) *(?:° *)?[NSEWO]?{_UNIT} *"

    pattern = f'"{written("., ")}"'
    if mark != separator:
        between = re.escape(separator)
        pattern += f"|(?:^|{between}){written('., '.replace(separator, ''))}(?=$|{between})"
    return (_plain(found[found.lastindex or 0]) for found in re.finditer(pattern, text, re.MULTILINE))
