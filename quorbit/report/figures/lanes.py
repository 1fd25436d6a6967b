"""The frame of a space-time diagram: a horizontal lane per replica, their names, and the time axis."""

from collections.abc import Mapping
from typing import Final

from matplotlib.figure import Figure
lazy from matplotlib.axes import Axes

from quorbit.report.figures.canvas import DIM, RULE, new_figure, shorten_labels
from quorbit.report.figures.scales import format_axis_ticks
from quorbit.time_units import unit_of

MOST_NAMED: Final = 16
"""The largest number of lanes that leaves room for a name on each."""


def new_lanes(width_in: float, lanes: int, names: Mapping[int, str]) -> tuple[Figure, Axes]:
    """Create a figure with empty lanes, numbered from the top. `names` has the labels of some or all of them."""
    height_in = min(1.1 + 0.3 * lanes, 0.55 * width_in) if width_in > 5 else min(1.1 + 0.22 * lanes, 3.4)
    labels, labels_in = shorten_labels(list(names.values()), width_in)
    figure, axes = new_figure(width_in, height_in, left_in=0.12 + labels_in)
    across = axes.get_yaxis_transform()
    axes.hlines(range(lanes), 0, 1, color=RULE, lw=0.5, transform=across, gid="lanes")
    for lane, label in zip(names, labels, strict=True):
        axes.text(-0.008, lane, label, transform=across, ha="right", va="center", color=DIM, gid=f"lane{lane}")
    axes.set_yticks([])
    axes.set_ylim(lanes - 0.3, -0.7)
    return figure, axes


def dot_size(figure: Figure, lanes: int) -> float:
    return 3.6 if lanes < 12 * figure.get_figheight() else 2.4


def set_time_axis(axes: Axes, end_ms: float, since: str) -> None:
    """Let the x-axis run up to `end_ms`, in `unit_of(end_ms)`. `since` names the event at time 0."""
    unit = unit_of(end_ms)
    end = end_ms / unit.ms
    axes.grid(visible=True, axis="x")
    axes.set_xlim(-0.01 * end, 1.02 * end)
    axes.xaxis.set_gid("time")
    format_axis_ticks(axes.xaxis, unit)
    axes.set_xlabel(f"Time since {since} ({unit.name})")
