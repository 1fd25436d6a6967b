"""The lower panel of the figure `blocks`: the latency of transactions, against the time of their submission."""

from typing import Any, Final

import numpy as np
lazy from matplotlib.axes import Axes
lazy from pyarrow import Table

from quorbit.measure.statistics import MS
from quorbit.network.arrays import SECOND_NS, FloatArray
from quorbit.report.figures.canvas import DIM, LOST, VOTE, segments, set_axes_title
from quorbit.report.figures.scales import format_axis_ticks, with_unit
from quorbit.report.number_format import counted, format_time_range
from quorbit.time_units import TimeUnit, unit_of
lazy from quorbit.result.model import Result

LATENCY_PANEL_IN: Final = 1.7
"""Height of the panel in inches, with its title."""
_OVERDUE: Final = 2
"""A transaction is overdue after this many times the 90th percentile of the windows' longest latencies."""
_MOST_IN_FLIGHT: Final = 0.25
"""Largest share of a run, at its end, whose transactions can be on their way without being overdue."""


def draw_transaction_latency(axes: Axes, windows: Table, clock: TimeUnit) -> None:
    """Draw the median and the longest latency of each window, and shade the share that did not become final.

    The shade hangs from the top and may fill the panel, so that a few quick transactions cannot make a run look well.
    """
    begin, end = (_column(windows, name) / SECOND_NS / clock.s for name in ("begin_ns", "end_ns"))
    median_ms, longest_ms = (_column(windows, name) / MS for name in ("median_ns", "longest_ns"))
    top_ms = float(np.nan_to_num(longest_ms).max())
    unit, middle = unit_of(top_ms), (begin + end) / 2
    if top_ms:
        _draw_latencies(axes, middle, median_ms / unit.ms, longest_ms / unit.ms)
    axes.set_ylim(0, 1.08 * top_ms / unit.ms or 1)
    format_axis_ticks(axes.yaxis, unit)
    if not top_ms:
        axes.set_yticks([])
    set_axes_title(axes, with_unit(axes.yaxis, unit, "Transaction latency"))
    share = np.maximum(0, 1 - _column(windows, "final") / _column(windows, "submitted"))
    if share.any():
        colour = LOST if _is_overdue(windows, share) else DIM
        edges, lower = np.column_stack((begin, end)).ravel(), np.repeat(1 - share, 2)
        looks: dict[str, Any] = {"color": colour, "alpha": 0.25, "lw": 0, "transform": axes.get_xaxis_transform()}
        axes.fill_between(edges, lower, 1, where=(lower < 1).tolist(), label="share not final by the end", **looks)


def _draw_latencies(axes: Axes, at: FloatArray, median: FloatArray, longest: FloatArray) -> None:
    """Draw a line through the medians, with a dot where one has no neighbour, and a stroke up to each longest time."""
    is_known = np.pad(np.isfinite(median), 1)
    is_alone = is_known[1:-1] & ~is_known[:-2] & ~is_known[2:]
    axes.plot(at, median, color=VOTE, lw=1.2, label="median", zorder=3)
    axes.plot(at[is_alone], median[is_alone], "o", color=VOTE, ms=2.2, zorder=3)
    axes.plot(*segments(at, median, at, longest), color=VOTE, alpha=0.45, lw=0.8, label="longest")


def _is_overdue(windows: Table, unfinished_share: FloatArray) -> bool:
    """Return False if the unfinished transactions are only the last ones, as in every healthy run."""
    end_ns, longest_ns = _column(windows, "end_ns"), _column(windows, "longest_ns")
    if np.isnan(longest_ns).all():
        return True
    waited_ns = end_ns[-1] - end_ns[unfinished_share > 0][0]
    return bool(waited_ns > min(_OVERDUE * np.nanquantile(longest_ns, 0.9), _MOST_IN_FLIGHT * end_ns[-1]))


def _column(windows: Table, name: str) -> FloatArray:
    """Return a column of the table `latency_windows`, with NaN for null."""
    values: FloatArray = windows[name].to_numpy().astype(np.float64)
    return values


def transaction_latency_summary(result: Result) -> str:
    """Describe the panel in a sentence; "" for a run without it."""
    windows = result.latency_windows
    if not len(windows):
        return ""
    submitted, final = (int(_column(windows, name).sum()) for name in ("submitted", "final"))
    counts = f"Of {counted(submitted, 'transaction')}, {final:,} became final"
    if not final:
        return f"{counts}."
    median_ms = _column(windows, "median_ns") / MS
    span = format_time_range(float(np.nanmin(median_ms)), float(np.nanmax(median_ms)))
    return f"{counts}; over time, their median latency was {span}."
