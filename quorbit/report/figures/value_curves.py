"""Figure of the values that a protocol has reported, over the time of the run."""

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

import numpy as np
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.ticker import FuncFormatter, MaxNLocator
lazy from matplotlib.axes import Axes

from quorbit.network.arrays import SECOND_NS, FloatArray, IntArray
from quorbit.report.figures.canvas import (
    DIM,
    FULL_IN,
    LETTER_IN,
    LOST,
    SERIES,
    Drawing,
    add_footnotes,
    fault_spans_s,
    label_faults,
    legend_labels,
    series_style,
    shorten_labels,
    styled,
)
from quorbit.report.figures.scales import format_axis_ticks
from quorbit.report.number_format import counted
from quorbit.report.value_rows import describe_values, family_of
from quorbit.scenario.quantities import seconds
from quorbit.time_units import clock_unit
lazy from quorbit.result.model import Result

MOST_PANELS: Final = 6
MOST_POINTS: Final = 60_000
"""Limit on the points of a panel, which keeps a page small however many values there are."""
_PANEL_IN, _GAP_IN, _LABEL_IN = 1.6, 0.3, 0.17


class Curve(NamedTuple):
    """A step function. Each value holds until the next time, and is NaN where there is none."""

    at_ns: IntArray
    value: FloatArray

    def at(self, times_ns: FloatArray) -> FloatArray:
        values: FloatArray = np.append(np.nan, self.value)[np.searchsorted(self.at_ns, times_ns, side="right")]
        return values


@styled
def values(result: Result, width_in: float = FULL_IN, name: str | None = None) -> Figure:
    """Draw a panel for each family of names, or only for the family or name `name`; ValueError if there is none."""
    families = _families(result, name)
    figure = Drawing(figsize=(width_in, 1.0))
    panels = [figure.add_axes((0, 0, 1, 1)) for _ in range(min(len(families), MOST_PANELS))]
    for axes, (title, names) in zip(panels, families.items(), strict=False):
        _draw_panel(axes, result, title, names, width_in)
    _stack(figure, panels)
    for axes in panels:
        label_faults(axes, result.faults, result.engine.virtual_s, clock_unit(result.engine.virtual_s).s, 0.98)
    panels[-1].set_xlabel(_time_label(result))
    if len(families) > MOST_PANELS:
        add_footnotes(figure, [f"{len(families) - MOST_PANELS:,} more are left out; quorbit plot --name chooses one."])
    return figure


def values_summary(result: Result) -> str:
    return f"The protocol reported {describe_values(result)}."


def _families(result: Result, wanted: str | None) -> dict[str, list[str]]:
    """Return the names of each panel, by its title."""
    families: dict[str, list[str]] = {}
    for name in result.measured or ():
        families.setdefault(family_of(name), []).append(name)
    if wanted is not None:
        if wanted not in families and wanted not in (result.measured or ()):
            raise ValueError(f"{wanted}: no value has this name; the run has {describe_values(result)}")
        families = {wanted: families.get(wanted, [wanted])}
    return {f"{family}, mean of replicas" if names[1:] else names[0]: names for family, names in families.items()}


def _shown_s(result: Result) -> float:
    """Return the length of the time axis. It goes on after replicas have finished, to show their last reports."""
    end_s = result.engine.virtual_s
    return end_s if result.outcome.done_ms is None else 1.05 * end_s or 1.0


def _curves(result: Result, names: Sequence[str]) -> dict[str, Curve]:
    """Return a curve for each name, or for each replica if there is only one name."""
    table = result.values
    coded = table["name"].combine_chunks().dictionary_encode()
    replicas, at_ns, until_ns, value = (table[each].to_numpy() for each in ("replica", "at_ns", "until_ns", "value"))
    keys, numbers = coded.indices.to_numpy(), {name: at for at, name in enumerate(coded.dictionary.to_pylist())}
    is_latest = np.append((np.diff(keys) != 0) | (np.diff(replicas) != 0), True)
    holds_on = is_latest & (until_ns == seconds(result.engine.virtual_s))
    columns = at_ns, np.where(holds_on, seconds(_shown_s(result)), until_ns), value
    labels = {numbers[name]: name for name in names}
    if len(names) == 1:
        keys = np.where(keys == numbers[names[0]], replicas, -1)
        labels = {replica: f"replica {replica}" for replica in np.unique(keys[keys >= 0]).tolist()}
    order = np.argsort(keys, kind="stable")
    ascending = keys[order]
    rows = {label: order[slice(*np.searchsorted(ascending, [key, key + 1]))] for key, label in labels.items()}
    return {label: mean_curve(*(column[own] for column in columns)) for label, own in rows.items()}


def mean_curve(at_ns: IntArray, until_ns: IntArray, value: FloatArray) -> Curve:
    """Return the mean of the values that hold at each time."""
    times_ns, place = np.unique(np.append(at_ns, until_ns), return_inverse=True)
    held = np.where(until_ns > at_ns, value, 0.0)  # a huge value that never held must not round the others away
    total = np.bincount(place, np.append(held, -held)).cumsum()
    holding = np.bincount(place, np.repeat([1, -1], len(value))).cumsum()
    mean = np.clip(total / np.where(holding > 0, holding, np.nan), value.min(), value.max())
    return Curve(times_ns, mean)


def thinned(curve: Curve, end_ns: float, periods: int) -> Curve:
    """Keep only the lowest, the highest and the last point of each of some equal periods, so that no peak is lost."""
    if len(curve.value) <= 3 * periods:
        return curve
    period = (curve.at_ns / end_ns * periods).astype(np.int64)
    lasts = np.flatnonzero(np.diff(period, append=-1))
    firsts = np.append(0, lasts[:-1] + 1)
    extremes = [np.lexsort((sign * curve.value, period))[firsts] for sign in (1, -1)]
    kept = np.unique(np.concatenate([[0], lasts, *extremes]))
    return Curve(curve.at_ns[kept], curve.value[kept])


def choose_named(curves: Mapping[str, Curve], end_ns: float) -> list[str]:
    """Return the curves that get a colour: all if there are few, or else those that lie farthest from the median."""
    if len(curves) <= len(SERIES):
        return list(curves)
    sampled = np.ma.masked_invalid(
        [curve.at(np.linspace(0, end_ns, 1000, endpoint=False)) for curve in curves.values()]
    )
    median = np.ma.median(sampled, axis=0)
    distance = np.ma.filled(abs(sampled - median).sum(axis=1), 0.0)
    farthest = np.argsort(-distance, kind="stable")[: len(SERIES)]
    # A curve that hardly differs from the rest would only hide them.
    return [list(curves)[index] for index in sorted(farthest) if distance[index] > 0.1 * distance.max()]


def _draw_panel(axes: Axes, result: Result, title: str, names: Sequence[str], width_in: float) -> None:
    end_s, curves = _shown_s(result), _curves(result, names)
    clock, named = clock_unit(result.engine.virtual_s), choose_named(curves, end_s * SECOND_NS)
    periods = min(500, max(2, MOST_POINTS // (6 * len(curves))))

    def draw(labels: Sequence[str], **looks: Any) -> Line2D:
        # Each curve ends with NaN, which separates it from the next.
        shown = [thinned(curves[label], end_s * SECOND_NS, periods) for label in labels]
        at_ns, heights = map(np.concatenate, zip(*shown, strict=True))
        return axes.add_line(Line2D(at_ns / SECOND_NS / clock.s, heights, drawstyle="steps-post", **looks))

    entries = {}
    for number, label in enumerate(named):
        entries[label] = draw([label], **series_style(number, 0, number) | {"marker": "", "zorder": 3})
    if others := [label for label in curves if label not in named]:
        label = counted(len(others), "other" if named else "name" if names[1:] else "replica")
        entries[label] = draw(others, color=DIM, lw=0.8, alpha=0.6)
    _add_heading(axes, title, entries, width_in)
    _scale_values(axes, has_faults=bool(result.active_faults))
    _mark_times(axes, result)


def _add_heading(axes: Axes, title: str, entries: Mapping[str, Line2D], width_in: float) -> None:
    """Write the title and the legend above a panel, in as many rows as they need."""
    labels, widest_in = shorten_labels(list(entries), width_in)
    columns = max(1, int((width_in - 1.0) / (widest_in + 0.4)))
    title = shorten_labels([title], width_in)[0][0]
    place: dict[str, Any] = {"loc": "lower left", "bbox_to_anchor": (0.0, 1.0), "alignment": "left"}
    axes.legend(entries.values(), legend_labels(labels), title=title, ncols=columns, handlelength=1.8, **place)


def _stack(figure: Figure, panels: Sequence[Axes]) -> None:
    """Place the panels below each other, and make the figure as high as they are with their headings."""
    letters = max(len(label.get_text()) for axes in panels for label in axes.get_yticklabels())
    width_in, left_in = figure.get_figwidth(), max(0.46, 0.12 + 1.1 * LETTER_IN * letters)
    headings_in = [legend.get_window_extent().height / figure.dpi for axes in panels if (legend := axes.get_legend())]
    height_in = sum(headings_in) + len(panels) * (_PANEL_IN + _GAP_IN) + _LABEL_IN
    figure.set_figheight(height_in)
    top_in = height_in - 0.05
    for axes, heading_in in zip(panels, headings_in, strict=True):
        bottom_in = top_in - heading_in - _PANEL_IN
        axes.set_position(
            (left_in / width_in, bottom_in / height_in, 1 - (left_in + 0.2) / width_in, _PANEL_IN / height_in)
        )
        top_in = bottom_in - _GAP_IN


def _scale_values(axes: Axes, *, has_faults: bool) -> None:
    """Set the y-axis, with room at the top for the names of faults."""
    low, high = axes.dataLim.intervaly if np.isfinite(axes.dataLim.intervaly).all() else (0.0, 0.0)
    span = high - low if high - low > max(1e-9 * abs(high), 1e-200) else abs(high) or 1.0
    bottom, top = low - 0.06 * span, high + 0.06 * span
    ticks = [tick for tick in MaxNLocator(5, steps=[1, 2, 5, 10]).tick_values(bottom, top) if bottom <= tick <= top]
    axes.set_yticks(ticks)
    axes.set_ylim(bottom, top + 0.16 * (top - bottom) * has_faults)
    axes.yaxis.set_major_formatter(FuncFormatter(lambda tick, _: f"{tick + 0.0:,.12g}"))


def _mark_times(axes: Axes, result: Result) -> None:
    end_s = result.engine.virtual_s
    clock = clock_unit(end_s)
    for begin_s, until_s in fault_spans_s(result.faults, end_s):
        axes.axvspan(begin_s / clock.s, until_s / clock.s, color=LOST, alpha=0.09, lw=0)
    if result.counts_from_s:
        axes.axvspan(0, result.counts_from_s / clock.s, color=DIM, alpha=0.14, lw=0)
    width = _shown_s(result) / clock.s
    axes.set_xlim(-0.004 * width, 1.004 * width)
    format_axis_ticks(axes.xaxis, clock)


def _time_label(result: Result) -> str:
    since = f" since {flown_s:,.10g} s of flight" if (flown_s := result.scenario.flown_s) else ""
    return f"Time{since} ({clock_unit(result.engine.virtual_s).name})"
