"""Limits, ticks and units of the axes of figures."""

import math
from collections.abc import Sequence
from itertools import count, pairwise
from typing import Final

import numpy as np
from matplotlib.ticker import FixedLocator, FuncFormatter, LogLocator, MaxNLocator, NullLocator
lazy from matplotlib.axes import Axes
lazy from matplotlib.axis import Axis

from quorbit.time_units import TimeUnit

LOG_SCALE_RATIO: Final = 5
"""An axis becomes logarithmic if the longest time exceeds the typical time by this factor."""
EQUAL_TOLERANCE: Final = 1e-4
"""Times with a smaller relative difference than this are drawn as equal."""
CLOCK_STEPS: Final = {
    "min": (1, 2, 5, 10, 15, 20, 30, 60, 120, 180, 240, 360, 720, 1440),
    "h": (1, 2, 3, 6, 12, 24, 48, 72, 96, 120, 240),
}
"""Allowed tick spacings for time units that are not decimal."""
LOG_TIME_TICKS: Final = {
    "1 µs": 0.001,
    "10 µs": 0.01,
    "100 µs": 0.1,
    "1 ms": 1.0,
    "10 ms": 10.0,
    "100 ms": 100.0,
    "1 s": 1e3,
    "10 s": 10e3,
    "1 min": 60e3,
    "10 min": 600e3,
    "1 h": 3_600e3,
    "10 h": 36_000e3,
    "4 days": 345_600e3,
    "40 days": 3_456_000e3,
}
"""Tick labels and their values in ms, for logarithmic time axes that span many orders of magnitude."""
NARROW_RANGE_RATIO: Final = 20
"""Ratio of a logarithmic axis's limits below which it gets three ticks per decade."""
WIDE_RANGE_RATIO: Final = 1_000
"""Ratio of an axis's upper to its lower limit above which `LOG_TIME_TICKS` are used as ticks."""


class _ClockLocator(MaxNLocator):
    """Tick locator for minutes and hours, with spacings such as 5 min, 15 min and 6 h."""

    def __init__(self, steps: Sequence[int]) -> None:
        super().__init__("auto", steps=[1, 2, 5, 10])
        self._hands = steps

    def tick_values(self, vmin: float, vmax: float) -> Sequence[float]:
        assert self.axis is not None
        most = min(max(self.axis.get_tick_space(), 2), 9)  # as many as matplotlib would draw
        step = next((step for step in self._hands if vmax - vmin <= most * step), None)
        if step is None or vmax - vmin < 3 * self._hands[0]:
            between: Sequence[float] = super().tick_values(vmin, vmax)
            return between
        return [float(step * number) for number in range(math.floor(vmin / step), math.ceil(vmax / step) + 1)]


def format_axis_ticks(axis: Axis, unit: TimeUnit | None = None) -> None:
    """Place a few ticks on an axis at convenient values, and label them with plain numbers such as 10,000.

    If `unit` is minutes or hours, the ticks use clock spacings such as 15 min.
    """
    if axis.get_scale() == "log":
        axis.set_minor_locator(NullLocator())
        low, high = axis.axes.get_xlim() if axis is axis.axes.xaxis else axis.axes.get_ylim()
        if unit is not None and high > WIDE_RANGE_RATIO * low:
            seen = {name: ms / unit.ms for name, ms in LOG_TIME_TICKS.items() if low <= ms / unit.ms <= high}
            axis.set_ticks(list(seen.values()), list(seen))
            return
        axis.set_major_locator(LogLocator(subs=[1, 2, 5] if high < NARROW_RANGE_RATIO * low else [1, 3]))
    elif unit is not None and unit.name in CLOCK_STEPS:
        axis.set_major_locator(_ClockLocator(CLOCK_STEPS[unit.name]))
    else:
        axis.set_major_locator(MaxNLocator("auto", steps=[1, 2, 5, 10]))
    axis.set_major_formatter(FuncFormatter(lambda value, _: f"{round(value, 9):,.10g}"))


def thin_time_labels(axes: Axes) -> None:
    """Keep only every second or third label of the x-axis if they would touch. Call this after `with_unit`."""
    low, high = axes.get_xlim()
    shown = [label for label in axes.get_xticklabels() if low <= label.get_position()[0] <= high]
    boxes = [label.get_window_extent().padded(2) for label in shown]
    step = next(step for step in count(1) if not any(one.overlaps(other) for one, other in pairwise(boxes[::step])))
    if step > 1:
        texts = ["" if number % step else label.get_text() for number, label in enumerate(shown)]
        axes.set_xticks([label.get_position()[0] for label in shown], texts)


def limits_for_equal_values(low: float, high: float) -> tuple[float, float] | None:
    """Return limits with a 5 % margin if `low` and `high` are almost, but not exactly, equal; else None."""
    return (0.95 * low, 1.05 * high) if 0 < high - low < EQUAL_TOLERANCE * high else None


def with_unit(axis: Axis, unit: TimeUnit, text: str) -> str:
    """Return an axis label with its unit, unless the ticks already carry units."""
    named = isinstance(axis.get_major_locator(), FixedLocator) and len(axis.get_majorticklocs())
    return text if named else f"{text} ({unit.name})"


def set_time_range(axes: Axes, low: float, typical: float, high: float, unit: TimeUnit | None = None) -> float:
    """Set the x-axis to cover the times from `low` to `high`. Returns the approximate length of that range.

    The axis becomes logarithmic if `high` is far above `typical`, a representative time such as the median.
    """
    # Callers use the width to judge which time differences are visible. A logarithmic axis has no uniform scale, so its
    # width is computed from the scale at `low`.
    format_axis_ticks(axes.xaxis, unit)
    if low > 0 and high > LOG_SCALE_RATIO * typical:
        room = (high / low) ** 0.04
        axes.set_xscale("log")
        axes.set_xlim(low / room, high * room)
        format_axis_ticks(axes.xaxis, unit)
        return low * float(np.log(high / low))
    if (ends := limits_for_equal_values(low, high)) is not None:
        axes.set_xlim(ends)
        return ends[1] - ends[0]
    room = 0.04 * (high - low) or 0.1 * high or 1.0
    axes.set_xlim(max(0.0, low - room), high + room)
    return high - low
