"""Figure of an emulation: the latency of events in the programs' logs, over the time of the run."""

from itertools import groupby
from typing import Final

import numpy as np
from matplotlib.figure import Figure
lazy from matplotlib.axes import Axes

from quorbit.emulate.event_times import later_rows, rows_in
from quorbit.measure.statistics import MS
from quorbit.network.arrays import SECOND_NS, FloatArray
from quorbit.report.figures.canvas import (
    DIM,
    FINAL,
    FULL_IN,
    LOST,
    fault_spans_s,
    label_faults,
    new_figure,
    segments,
    set_axes_title,
    styled,
)
from quorbit.report.figures.scales import LOG_SCALE_RATIO, format_axis_ticks, limits_for_equal_values, with_unit
from quorbit.report.number_format import time_text
from quorbit.time_units import clock_unit, unit_of
lazy from quorbit.emulate.emulation_result import EmulationResult

CAPTION: Final = (
    "The latency of an event, measured from the first log event with the same key, such as a block. The dot is the "
    "median member, and the line spans the first to the last member."
)
"""Caption of the event timeline on an emulation's page."""


@styled
def event_timeline(result: EmulationResult, event: str, width_in: float = FULL_IN) -> Figure:
    """Plot how the latency of one kind of log event, such as a commit, changes during an emulation.

    Each dot is one logged item, such as a block. Its x position is the time at which the item first appeared in a log.
    """
    figure, axes = new_figure(width_in, 2.5)
    at_s, took_ms = event_durations(result, event)
    unit, clock = unit_of(took_ms.max()), clock_unit(result.lasted_s)
    at, (soonest, middle, latest) = at_s / clock.s, took_ms.T / unit.ms
    axes.plot(*segments(at, soonest, at, latest), color=DIM, lw=0.9, alpha=0.7)
    axes.plot(at, middle, "o", color=FINAL, ms=2.8, gid="dots")
    if latest.max() > LOG_SCALE_RATIO * np.median(middle) and soonest.min() > 0:
        axes.set_yscale("log")
    elif (ends := limits_for_equal_values(soonest.min(), latest.max())) is not None:
        axes.set_ylim(ends)
    format_axis_ticks(axes.yaxis, unit)
    _shade_faults(axes, result, clock.s)
    end = result.lasted_s / clock.s
    axes.set_xlim(min(0.0, at.min()) - 0.004 * end, 1.004 * end)
    format_axis_ticks(axes.xaxis, clock)
    set_axes_title(axes, with_unit(axes.yaxis, unit, f"Time until {event}"))
    axes.set_xlabel(f"Time ({clock.name})")
    return figure


def event_durations(result: EmulationResult, event: str) -> tuple[FloatArray, FloatArray]:
    """Return start times (s) and latencies (ms) for the items, such as blocks, for which programs logged `event`.

    An item starts when it first appears in any log. Each item has three latencies: until the first, the median and the
    last node logged `event`.
    """
    rows = sorted(later_rows(rows_in(result.log_events))[event], key=lambda row: (row.key, row.after_ns))
    at_s, took_ms = [], []
    for _, group in groupby(rows, key=lambda row: row.key):
        own = list(group)
        at_s.append((own[0].at_ns - own[0].after_ns) / SECOND_NS)
        took_ms.append([own[place].after_ns / MS for place in (0, (len(own) - 1) // 2, -1)])
    return np.array(at_s), np.array(took_ms)


def event_summary(result: EmulationResult, event: str) -> str:
    took = next(each.after_ms for each in result.events if each.event == event)
    assert took is not None, "it has a figure"
    return f"Half of the {took.count:,} events came within {time_text(took.p50)}, 99 % within {time_text(took.p99)}."


def _shade_faults(axes: Axes, result: EmulationResult, unit_s: float) -> None:
    label_faults(axes, result.faults, result.lasted_s, unit_s, 0.98)
    for begin_s, end_s in fault_spans_s(result.faults, result.lasted_s):
        axes.axvspan(begin_s / unit_s, end_s / unit_s, color=LOST, alpha=0.09, lw=0)
