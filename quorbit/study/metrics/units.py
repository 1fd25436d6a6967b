"""Chooses the display unit and the number of digits for a study's values."""

import math
from collections.abc import Iterable, Mapping, Sequence
from copy import replace
from typing import Final, NamedTuple

from quorbit.scenario.labels import PERCENT, Label
from quorbit.time_units import column_unit, three_digits

_MS_PER: Final = {"ms": 1.0, "s": 1e3}
_PREFIXES: Final = ((1e9, "G"), (1e6, "M"), (1e3, "k"))
MOST_DECIMALS: Final = 6
_SMALLEST_PLAIN, _LARGEST_PLAIN = 1e-5, 1e15
"""Outside this range, values without a unit are displayed as multiples of a power of ten."""


class DisplayUnit(NamedTuple):
    """A unit in which values are displayed. Stored values are divided by `size` to convert them."""

    size: float
    name: str

    @classmethod
    def of(cls, unit: str, values: Iterable[float]) -> DisplayUnit:
        """Choose a readable unit for displaying `values`, which are stored in `unit`."""
        values = list(values)
        known = [value for value in values if 0 < value < math.inf]
        if unit == PERCENT:
            return cls(0.01, unit)
        if known and unit in _MS_PER:
            longer = column_unit(_MS_PER[unit] * value for value in known)
            if longer.ms > _MS_PER[unit]:
                return cls(longer.ms / _MS_PER[unit], longer.name)
        if known and unit in ("B", "B/s"):
            typical = math.sqrt(min(known) * max(known))
            return next((cls(size, prefix + unit) for size, prefix in _PREFIXES if typical >= size), cls(1.0, unit))
        largest = max((abs(value) for value in values if math.isfinite(value)), default=0.0)
        if not unit and (1e-300 < largest < _SMALLEST_PLAIN or largest >= _LARGEST_PLAIN):
            exponent = math.floor(math.log10(largest))
            return cls(10.0**exponent, f"× 1e{exponent}")
        return cls(1.0, unit)

    @property
    def suffix(self) -> str:
        """The unit as it is printed after a number, such as " ms"; "" if there is no unit."""
        return f" {self.name}" if self.name else ""

    @property
    def most(self) -> float:
        """The largest value that a share can have in this unit."""
        return 100.0 if self.name == PERCENT else math.inf

    def format_difference(self, difference: float) -> str:
        """Format an absolute difference of stored values, with two significant digits and this unit."""
        if math.isinf(difference):
            return "an unknown amount"
        size = three_digits(float(f"{min(difference / self.size, self.most):.2g}"))
        if not self.name:  # a bare number would read as a factor
            return f"an amount of {size}"
        return f"{size} percentage points" if self.name == PERCENT else f"{size}{self.suffix}"

    def heading(self, text: str) -> str:
        """Append the unit to the name of a column or an axis."""
        return f"{text} ({self.name})" if self.name else text


def rescale_label(label: Label, values: Sequence[float]) -> tuple[Label, float]:
    """Switch a time axis to a larger unit if that shortens its `values`, for example from 20,000 ms to 20 s.

    Returns the new label, and the number by which to divide `values` (1 if the unit stays).
    """
    unit = DisplayUnit.of(label.unit, values) if label.unit in _MS_PER else DisplayUnit(1.0, label.unit)
    if unit.size > 1 and all(round(value / unit.size, 1) == value / unit.size for value in values):
        return replace(label, unit=unit.name), unit.size
    return label, 1.0


def count_decimals(means: Sequence[float], halves: Sequence[float] = ()) -> int:
    """Choose the decimals of a column of `means`: three significant digits, or fewer if `halves` are wide."""
    # The smallest mean keeps at least one digit.
    sizes = sorted(abs(mean) for mean in means if mean)
    known = [half for half in halves if 0 < half < math.inf]
    if not sizes or (not known and all(math.isclose(size, round(size), rel_tol=1e-9) for size in sizes)):
        return 0
    decimals = 2 - math.floor(math.log10(sizes[(len(sizes) - 1) // 2]))
    if known:
        half = sorted(known)[(len(known) - 1) // 2]
        decimals = min(1 - math.floor(math.log10(half)), decimals + (half < 10 ** (1 - decimals)))
    return min(max(decimals, -math.floor(math.log10(sizes[0])), 0), MOST_DECIMALS)


def limit_decimals(decimals: int, low: float | None, high: float | None) -> int:
    """Reduce a column's `decimals` for one value, so that its margin of error has at most three significant digits.

    `low` and `high` are the ends of the value's confidence interval. Whole digits are always kept.
    """
    if low is None or high is None or not 0 < high - low < math.inf:
        return decimals
    return min(decimals, max(0, 2 - math.floor(math.log10((high - low) / 2))))


def format_estimate(
    mean: float, low: float | None, high: float | None, decimals: int, most: float = math.inf
) -> tuple[str, str]:
    """Format a mean, and its interval as `format_interval` does.

    At 0 or at the `most` that is possible, the other end is all that is known. It then has two significant digits,
    whatever the `decimals`: `0` and `(0 to 0.85)`.
    """
    if low == high == 0:  # an exact 0, as where a protocol cannot fork
        return "0", ""
    if low is None or high is None or not 0 < high - low < math.inf or not (low == mean == 0 or high == mean == most):
        return f"{mean:,.{decimals}f}", format_interval(mean, low, high, decimals, most)
    decimals = max(0, 1 - math.floor(math.log10(high - low)))
    ends = (f"{end:,.{0 if end == mean else decimals}f}" for end in (low, high))
    return f"{mean:.0f}", f"({' to '.join(ends)})"


def format_estimates(
    estimates: Mapping[str, tuple[float, float | None, float | None]], unit: DisplayUnit
) -> dict[str, tuple[str, str]]:
    """Format a column of (mean, low, high) in `unit`, with the same decimals except where an interval is much wider."""
    scaled = {
        name: (mean / unit.size, low and low / unit.size, high and high / unit.size)
        for name, (mean, low, high) in estimates.items()
    }
    halves = [(high - low) / 2 for _, low, high in scaled.values() if low is not None and high is not None]
    decimals = count_decimals([mean for mean, _, _ in scaled.values()], halves)
    return {
        name: format_estimate(mean, low, high, limit_decimals(decimals, low, high), unit.most)
        for name, (mean, low, high) in scaled.items()
    }


def format_ratio(ratio: float) -> str:
    return "∞" if math.isinf(ratio) else f"{ratio:,.{2 if ratio < 10 else 1 if ratio < 100 else 0}f}"


def format_interval(mean: float, low: float | None, high: float | None, decimals: int, most: float = math.inf) -> str:
    """Format a confidence interval as `± 3.7`, or as `(96 to 333)` if it is asymmetric. Returns "" if there is none.

    `±` is not used if it would suggest values below 0, or above the `most` that is possible.
    """
    if low is None or high is None or not math.isfinite(high - low):
        return ""
    half = (high - low) / 2
    if half < 0.5 * 10**-decimals:
        return ""
    impossible = low >= 0 > mean - half or high <= most < mean + half
    if impossible or abs(low + high - 2 * mean) > max(half / 2, 10**-decimals):
        return f"({low:,.{decimals}f} to {high:,.{decimals}f})"
    return f"± {half:,.{decimals}f}"
