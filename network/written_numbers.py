"""Numbers as people and spreadsheets write them: with a decimal comma, or with their thousands set apart.

What a comma or a point means is for the whole table to say: "1,234" may be either, and "56.4" beside it settles that.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

_OTHER: Final = {",": ".", ".": ","}
"""The two decimal marks. Where one is, the other may set thousands apart."""
_PLAIN: Final = {code: code - 0xFEE0 for code in range(0xFF01, 0xFF5F)} | str.maketrans("\u2212\u2009\u3000", "-  ")
"""Full-width characters, the typographic minus and thin spaces, with their ASCII forms. Superscripts, fractions and
circled digits are not among them: `5²` is a number with a footnote, not 52."""
_UNIT: Final = "(?:[mnuµμ]?s|k?m|ft|deg|[kMG]bps)?"
_UNCLEAR: Final = re.compile(r"[-+]?[1-9]\d{0,2}[.,]\d{3}")
"""A number that may have thousands or decimals."""
_GROUPED: Final = {
    mark: re.compile(rf"[-+]?\d{{1,3}}([{other} ]\d{{3}})+([{mark}]\d*)?") for mark, other in _OTHER.items()
}
"""A number whose thousands are set apart, by the mark of its decimals."""


class UnclearNumberError(ValueError):
    """A cell may be one number or another; says which."""


class WrittenNumbers:
    """Reads the numbers in the cells of one table."""

    def __init__(self, text: str, separator: str) -> None:
        """`text` is all of the table, and `separator` stands between its cells."""
        self._marks = "."
        # Where commas separate cells, only quotes can hold a number with one.
        self._as_python = (separator == "," and '"' not in text) or not _has_commas(text, separator)
        if not self._as_python:
            self._marks = "".join(mark for mark in _OTHER if _is_decimal(mark, text, separator))
            if not self._marks and separator == ";":
                self._marks = ","  # semicolons separate cells where the comma is taken

    def read(self, cell: str) -> float:
        """The number in a cell. Raises ValueError if there is none, UnclearNumberError if it may be one of two."""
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
    """A cell with the digits and the minus of programs, where people may have typed full-width or typographic ones."""
    return cell.translate(_PLAIN)


def _has_commas(text: str, separator: str) -> bool:
    """True if a cell is a number with a comma, for whatever it stands."""
    begin = '"' if separator == "," else f'(?:^|{re.escape(separator)}|")'
    with_thousands = re.compile(rf"{begin} *[-+\u2212]?\d{{1,3}}(?:,\d{{3}})+\.\d", re.MULTILINE)
    return any(_numbers(text, separator, ",")) or with_thousands.search(text) is not None


def _is_decimal(mark: str, text: str, separator: str) -> bool:
    """True if a number of the table can only be read with this decimal mark."""
    return any(
        not _UNCLEAR.fullmatch(number) and (number.count(mark) == 1 or _GROUPED[mark].fullmatch(number))
        for number in _numbers(text, separator, mark)
    )


def _numbers(text: str, separator: str, mark: str) -> Iterator[str]:
    """The cells that are numbers and end in this mark and digits; those of coordinates may name a side: 59,91° N."""

    def written(signs: str) -> str:
        return rf" *([-+\u2212]?(?:\d[\d{signs}]*)?[{mark}]\d+(?:[eE][-+]?\d+)?) *(?:° *)?[NSEWO]?{_UNIT} *"

    pattern = f'"{written("., ")}"'
    if mark != separator:
        between = re.escape(separator)
        pattern += f"|(?:^|{between}){written('., '.replace(separator, ''))}(?=$|{between})"
    return (_plain(found[found.lastindex or 0]) for found in re.finditer(pattern, text, re.MULTILINE))
