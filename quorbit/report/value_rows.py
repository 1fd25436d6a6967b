"""Describes in words the values that a protocol has reported."""

from collections import Counter
from collections.abc import Iterator
from typing import Final

from quorbit.report.number_format import counted
from quorbit.scenario.quantities import in_short
lazy from quorbit.result.model import Result

_MOST_NAMED: Final = 6


def family_of(name: str) -> str:
    """Return the part of a name before its last slash, or the whole name if it has no such part."""
    return name.rpartition("/")[0] or name


def describe_values(result: Result) -> str:
    """Return a phrase such as "1,200 values of timeout_ms, reputation/… (10 names)"."""
    names = list(result.measured or ())
    sizes = Counter(map(family_of, names))
    one_of = {family_of(name): name for name in names}
    listed = [f"{family}/… ({size:,} names)" if size > 1 else one_of[family] for family, size in sizes.items()]
    return f"{counted(len(result.values), 'value')} of {in_short(listed, _MOST_NAMED)}"


def value_rows(result: Result) -> Iterator[tuple[str, str]]:
    if result.measured:
        yield "Measured", describe_values(result)
