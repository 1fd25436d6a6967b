"""Lists of values in one line of text: `10,20,50`, and `10..100:10` for 10, 20, … 100."""

import re
from collections.abc import Iterator
from decimal import Decimal, InvalidOperation
from typing import Final

from quorbit.network.tables.json_and_toml import MAX_DIGITS

MAX_VALUES: Final = 10_000
"""Greatest number of values in one text."""
_RANGE: Final = re.compile(r"(?P<first>[^.]+(?:\.\d+)?)\.\.(?P<last>[^:]+)(?::(?P<step>.+))?")


def values_of(text: str, *, repeats: bool = False) -> list[str]:
    """Split a comma-separated list and expand its ranges into strings.

    Raises ValueError for an invalid value, and for a repeated one unless `repeats` is True.
    """
    values = [*_expand_range(part) for part in _split(text)]
    if len(values) > MAX_VALUES:
        raise ValueError(f"has {len(values):,} values; at most {MAX_VALUES:,} are possible")
    if not repeats and (
        repeated := next((value for place, value in enumerate(values) if value in values[:place]), None)
    ):
        raise ValueError(f"has {repeated} twice")
    return values


def _split(text: str) -> Iterator[str]:
    """Split text at the commas that are outside brackets and quotes."""
    depth, quoted, part = 0, "", ""
    for sign in text:
        if quoted:
            quoted = "" if sign == quoted else quoted
        elif sign in "\"'":
            quoted = sign
        else:
            depth += (sign in "[{") - (sign in "]}")
        if sign == "," and not depth and not quoted:
            yield part.strip()
            part = ""
        else:
            part += sign
    yield part.strip()


def _expand_range(part: str) -> list[str]:
    """Expand a range such as `10..100:10` into its values. Return any other text as a list of one."""
    found = _RANGE.fullmatch(part)
    if found is None:
        if not part:
            raise ValueError("has an empty value between its commas")
        return [part]
    try:
        first, last, step = (Decimal(found[name] or 1) for name in ("first", "last", "step"))
    except InvalidOperation:
        return [part]  # a text with two dots in it
    if not all(number.is_finite() and abs(number.adjusted()) < MAX_DIGITS for number in (first, last, step)):
        raise ValueError(f"{part} must have finite numbers of at most {MAX_DIGITS} digits")
    if step <= 0 or last < first:
        raise ValueError(f"{part} must go up, as 10..100:10 does")
    count = int((last - first) / step) + 1
    if count > MAX_VALUES:
        raise ValueError(f"{part} has {count:,} values; at most {MAX_VALUES:,} are possible")
    return [str(first + step * number) for number in range(count)]
