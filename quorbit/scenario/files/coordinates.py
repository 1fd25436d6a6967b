"""Latitudes and longitudes as maps and spreadsheets write them: `33,15° S`, `78°13'48" N`."""

import re
from collections.abc import Iterable, Mapping
from typing import Final

from quorbit.consensus.float_sums import sum_in_order

_PART: Final = r"\d+(?:[.,]\d+)?"
_SECONDS: Final = rf"(?:({_PART}) ?(?:[\"”″]|''|’’|′′)? ?)?"
_MINUTES: Final = rf"(?:({_PART}) ?['’′´]? ?{_SECONDS})?"
_COORDINATE: Final = re.compile(rf"([NSEWO])? ?({_PART}) ?(?:[°º˚]|deg)? ?{_MINUTES}([NSEWO])?")
"""Matches degrees, minutes and seconds, with a hemisphere letter before or after them."""
_SIGNS: Final[Mapping[str, Mapping[str, int]]] = {"latitude_deg": {"N": 1, "S": -1}, "longitude_deg": {"E": 1, "W": -1}}
COORDINATE_FORMATS: Final = {
    "latitude_deg": "a number, or degrees with N or S",
    "longitude_deg": "a number, or degrees with E or W; O is east in German and west in French",
}
"""For each coordinate column, the description of valid values that error messages use."""


def hemisphere_signs(column: str, cells: Iterable[str]) -> Mapping[str, int]:
    """Return the sign (+1 or -1) of each hemisphere letter, such as N or S, for a latitude or longitude column.

    The letter O is ambiguous: it means east in German and west in French. It is read as east if the column's `cells`
    also use W, and as west if they also use E.
    """
    signs = dict(_SIGNS[column])
    letters = signs.keys() & {found[1] or found[5] for found in map(_COORDINATE.fullmatch, cells) if found}
    if column == "longitude_deg" and len(letters) == 1:
        signs["O"] = -signs[letters.pop()]
    return signs


def parse_degrees(cell: str, signs: Mapping[str, int]) -> float | None:
    """Parse a coordinate with a hemisphere letter into degrees north or east. Return None for any other cell.

    Raises KeyError if the letter is not in `signs`.
    """
    found = _COORDINATE.fullmatch(cell)
    if found is None or (found[1] is None) == (found[5] is None):
        return None
    parts = [part for part in found.group(2, 3, 4) if part]
    values = [float(part.replace(",", ".")) for part in parts]
    if not all(map(str.isdecimal, parts[:-1])) or any(value >= 60 for value in values[1:]):
        return None
    return signs[found[1] or found[5]] * sum_in_order(value / 60**power for power, value in enumerate(values))
