"""Chooses readable time units and formats times for tables, messages, figures and the globe.

Machine-readable output is not affected: it always uses the unit in the key's name.
"""

import math
import re
from collections.abc import Iterable, Sequence
from itertools import pairwise
from statistics import median
from typing import Final, NamedTuple


class TimeUnit(NamedTuple):
    """A unit of time: its length in ms and its symbol."""

    ms: float
    name: str

    @property
    def s(self) -> float:
        return self.ms / 1e3


MILLISECONDS: Final = TimeUnit(1.0, "ms")
SECONDS: Final = TimeUnit(1e3, "s")
UNITS: Final = (
    (0.0, TimeUnit(1e-3, "µs")),
    (0.001, MILLISECONDS),
    (10_000.0, SECONDS),
    (600_000.0, TimeUnit(60e3, "min")),
    (7_200_000.0, TimeUnit(3_600e3, "h")),
    (172_800_000.0, TimeUnit(86_400e3, "days")),
)
"""Pairs of (threshold in ms, unit used from that threshold up). The thresholds are 1 µs, 10 s, 10 minutes, 2 hours and
2 days."""


MAX_IN_COLUMN: Final = 1e6
"""Upper limit on the numbers in a column of times; above it, a larger unit is chosen."""


def unit_of(time_ms: float) -> TimeUnit:
    """Choose a readable unit for a time, or for an axis that ends at that time. Zero and infinity get ms."""
    if not time_ms or not math.isfinite(time_ms):
        return MILLISECONDS
    return next(unit for least_ms, unit in reversed(UNITS) if abs(time_ms) >= least_ms)


def column_unit(typical_ms: Iterable[float], longest_ms: float = 0.0) -> TimeUnit:
    """Choose one readable time unit for a table column that holds the times `typical_ms`.

    The unit is also large enough to write the column's longest time, `longest_ms`, with at most six digits.
    """
    there = [time_ms for time_ms in typical_ms if 0 < time_ms < math.inf]
    if not there:
        return MILLISECONDS
    # Suit the geometric mean of the extremes, but take a larger unit if a value would have more than six digits.
    least, most = unit_of(math.sqrt(min(there) * max(there))), max(*there, longest_ms) / MAX_IN_COLUMN
    return next((unit for _, unit in UNITS if unit >= least and unit.ms > most), UNITS[-1][1])


def format_duration(length_s: float, digits: int | None = None) -> str:
    """Format a duration with its unit. Durations below ten minutes are given in seconds, as in scenario files."""
    rounded_s = length_s if digits is None else float(f"{length_s:.{digits}g}")
    unit = unit_of(1e3 * rounded_s)
    if unit.ms <= SECONDS.ms:
        return f"{rounded_s:g} s"
    shown_s = length_s if digits == 3 else rounded_s  # rounding to three digits twice could change the last one
    return f"{three_digits(1e3 * shown_s / unit.ms)} {unit.name}"


def parse_seconds(text: str) -> float:
    """Parse a duration such as `2400`, `40min` or `2.5 h` into seconds. Raises ValueError for invalid text."""
    number, unit = re.split(r" *(?=[a-zµ]*$)", text.strip(), maxsplit=1)
    named = {each.name: each.s for _, each in UNITS} | {"": 1.0, "day": 86_400.0}
    try:
        length_s = float(number) * named[unit]
    except ValueError, KeyError:
        length_s = math.nan
    if not 0 <= length_s < math.inf:
        raise ValueError(f"{text}: must be seconds, 0 or more, or a time such as 40min or 2.5h")
    return length_s


def clock_unit(length_s: float) -> TimeUnit:
    """Choose the unit for timestamps in a run of the given length: seconds or larger."""
    return max(SECONDS, unit_of(1e3 * length_s))


def format_timestamps(moments_s: Sequence[float]) -> list[str]:
    """Format timestamps for a column, in one unit that suits the median gap between them."""
    gaps_s = [after - before for before, after in pairwise(sorted(moments_s)) if after - before >= 0.001]
    unit = clock_unit(median(gaps_s or moments_s or [0.0]))
    return [f"{moment_s / unit.s:.3f} {unit.name}" for moment_s in moments_s]


def three_digits(value: float) -> str:
    """Format a number with three significant digits and thousands separators."""
    return f"{float(f'{value:.3g}'):,.10g}"
