"""Parse numbers that may have a decimal comma or thousands separators.

The decimal mark is decided per table: "1,234" alone is ambiguous, but a "56.4" elsewhere in the table settles it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

_OTHER: Final = {",": ".", ".": ","}
"""Maps each decimal mark to the thousands separator that goes with it."""
_PLAIN: Final = {code: code - 0xFEE0 for code in range(0xFF01, 0xFF5F)} | str.maketrans("\u2212\u2009\u3000", "-  ")
"""Full-width characters, the typographic minus and thin spaces, with their ASCII forms. Superscripts, fractions and
circled digits are not among them: `5²` is a number with a footnote, not 52."""
_UNIT: Final = "(?:[mnuµμ]?s|k?m|ft|deg|[kMG]bps)?"
_UNCLEAR: Final = re.compile(r"[-+]?[1-9]\d{0,2}[.,]\d{3}")
"""Matches a number such as 1,234, whose mark could be a thousands separator or a decimal mark."""
_GROUPED: Final = {
    mark: re.compile(rf"[-+]?\d{{1,3}}([{other} ]\d{{3}})+([{mark}]\d*)?") for mark, other in _OTHER.items()
}
"""Patterns for numbers with thousands separators, keyed by the decimal mark."""


class UnclearNumberError(ValueError):
    """A number is ambiguous, such as 1,234. The message gives both readings."""


class WrittenNumbers:
    """Reads the numbers in the cells of one table."""

    def __init__(self, text: str, separator: str) -> None:
        """Detect the decimal mark from `text`, the whole table, whose cells are divided by `separator`."""
        self._marks = "."
        # Where commas separate cells, only quotes can hold a number with one.
        self._as_python = (separator == "," and '"' not in text) or not _has_commas(text, separator)
        if not self._as_python:
            self._marks = "".join(mark for mark in _OTHER if _is_decimal(mark, text, separator))
            if not self._marks and separator == ";":
                self._marks = ","  # semicolons between cells suggest decimal commas

    def read(self, cell: str) -> float:
        """Parse the number in a cell. Raises ValueError if there is none, and UnclearNumberError if it is ambiguous."""
        if self._as_python:
            try:
                return float(cell)
            except ValueError:
                return float(_plain(cell))
        cell, mark = _plain(cell), self._marks
        if len(mark) != 1:
            if _UNCLEAR.fullmatch(cell):
                raise UnclearNumberError(f"may be {cell.replace(',', '.')} or {re.sub('[.,]', '', cell)}")
            mark = max(_OTHER, key=cell.rfind) if cell.count(",") < 2 else "."
        if _GROUPED[mark].fullmatch(cell):
            cell = cell.replace(_OTHER[mark], "").replace(" ", "")
        return float(cell.replace(mark, "."))


def _plain(cell: str) -> str:
    """Replace full-width characters, thin spaces and the typographic minus with ASCII."""
    return cell.translate(_PLAIN)


def _has_commas(text: str, separator: str) -> bool:
    """Return whether any cell of the table is a number with a comma, as decimal mark or as thousands separator."""
    begin = '"' if separator == "," else f'(?:^|{re.escape(separator)}|")'
    with_thousands = re.compile(rf"{begin} *[-+\u2212]?\d{{1,3}}(?:,\d{{3}})+\.\d", re.MULTILINE)
    return any(_numbers(text, separator, ",")) or with_thousands.search(text) is not None


def _is_decimal(mark: str, text: str, separator: str) -> bool:
    """Return whether the table `text` has a number that proves `mark`, a comma or a point, to be the decimal mark.

    For example, "56,4" proves it for the comma, but "1,234" does not. `separator` is the character between cells.
    """
    return any(
        not _UNCLEAR.fullmatch(number) and (number.count(mark) == 1 or _GROUPED[mark].fullmatch(number))
        for number in _numbers(text, separator, mark)
    )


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
