"""One panel of a study's figure: curves or categories, with error bars, and hollow markers for values with caveats."""

import math
import textwrap
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from matplotlib import rcParams
from matplotlib.lines import Line2D
from matplotlib.text import Annotation
from matplotlib.ticker import FuncFormatter, LogLocator, MaxNLocator, NullLocator
from matplotlib.transforms import ScaledTranslation
from msgspec import UNSET
lazy from matplotlib.axis import Axis

from quorbit.report.figures.canvas import DIM, PAPER, RULE, SERIES, legend_labels, series_style, shorten_labels
from quorbit.scenario.labels import PERCENT
from quorbit.study.design.factors import AxisScale, Design
from quorbit.study.findings import Findings, Measure
from quorbit.study.metrics.families import family_of, label_family
from quorbit.study.metrics.labels import name_at_place
from quorbit.study.metrics.metric import SUCCESS, Metric
from quorbit.study.metrics.units import DisplayUnit
from quorbit.study.output.notable_runs import RunsByVariant
from quorbit.study.output.run_dots import BESIDE_PT, draw_dots, pairs_of, values_of

if TYPE_CHECKING:
    from matplotlib.axes import Axes

THEORY: Final[Mapping[str, Any]] = {"linestyle": (0, (1, 1.5)), "linewidth": 1.1}
"""Line style of a lower bound or a prediction."""
DECADES: Final = 20
"""Values get a logarithmic axis if the largest is at least this many times the smallest."""
DODGE_PT: Final = 3.0
"""The sideways distance between a few curves, so that their error bars do not hide each other."""
DODGE_WITH_DOTS_PT: Final = 9.0
MOST_TICKS: Final = 7
MOST_DASHES: Final = 3
"""Like metrics of several series share a panel only if there are at most this many of either."""
_LEGEND_FIGURE_IN: Final = 5.2
"""Names of like metrics are shortened as labels in a figure of this width are, so that they fit a paper's column."""
MARK_GAP: Final = 0.07
"""The smallest distance between two equal footnote marks, as a share of the panel's size."""

Place = tuple[float, float, float]
"""A coordinate, with the lower and the upper end of its interval."""
Line = tuple[tuple[float, float], ...]
_GAP: Final = math.nan, math.nan
"""A point at which Matplotlib breaks a line."""


def style_of(design: Design, series: int, *, line: bool) -> dict[str, Any]:
    """Return the colour, marker and dash pattern of a data series. The styles remain distinguishable in greyscale.

    If the series differ in several settings, the first setting selects the colour and the others select the dashes.
    """
    colour, dashes = series, series // len(SERIES)
    if len(design.others) > 1:
        places = [[design.variants[group[0]][index] for index in design.others] for group in design.groups()]
        colour, dashes = (
            places[series][0],
            sorted({tuple(each[1:]) for each in places}).index(tuple(places[series][1:])),
        )
    return series_style(colour, series, dashes) | ({} if line else {"linestyle": ""})


def group_like_metrics(findings: Findings, *, curves: bool) -> list[dict[str, Measure]]:
    """Divide the shown metrics into panels. Like metrics share one, if their series can still be told apart."""
    design, families = findings.design, dict[str, dict[str, Measure]]()
    for name, measure in findings.drawn.items():
        families.setdefault(family_of(Metric(measure.metric)), {})[name] = measure
    most = len(SERIES)  # a colour for each metric
    if len(design.groups()) > 1:  # colours are taken, and only curves have dashes
        has_dashes_left = curves and design.axis.numeric and len(design.others) == 1
        most = MOST_DASHES if has_dashes_left and len(design.groups()) <= MOST_DASHES else 1
    panels: dict[tuple[str, str], dict[str, Measure]] = {}
    for name, measure in findings.drawn.items():
        family = family_of(Metric(measure.metric))
        apart = name if len(families[family]) > most else ""
        panels.setdefault((family, apart), {})[name] = measure
    return list(panels.values())


class _Series(NamedTuple):
    """The values of one metric in the `variants` of one curve."""

    measure: Measure
    variants: Sequence[str]
    style: dict[str, Any]


@dataclass(frozen=True)
class Panel:
    """One subplot of a study's figure: a metric or several like ones, by their headings."""

    axes: Axes
    findings: Findings
    measures: Mapping[str, Measure]
    runs: RunsByVariant
    """The runs to draw as dots."""

    def draw_curves(self, x_scale: AxisScale, y_scale: AxisScale) -> None:
        """Plot this panel's metrics on the y-axis, with one curve per data series."""
        axes, design = self.axes, self.findings.design
        heading, unit = self._display()
        xs = self._set_key_axis(x_scale) if self.findings.x is None else self._set_metric_axis(self.findings.x, x_scale)
        theory: dict[Line, str] = {}
        drawn = self._places_of_family(unit)
        all_series = self._list_series(line=design.axis.numeric)
        hides_bars = self.findings.x is None and len(all_series) <= 4 and self.findings.repetitions > 1
        dodge_pt = 0.0
        if hides_bars:
            dodge_pt = DODGE_WITH_DOTS_PT if self.runs else DODGE_PT
        if self.runs:
            _widen_margins(axes, dodge_pt * (len(all_series) - 1) / 2 + 2 * BESIDE_PT)
        for index, series in enumerate(all_series):
            ys, points = _read_places(series.measure, unit.size), series.measure.points
            shift_pt = dodge_pt * (index - (len(all_series) - 1) / 2)
            places = {name: (xs[name], ys[name]) for name in series.variants if name in xs and name in ys}
            self._draw_series(series, places, shift_pt, _join(series, {name: y[0] for name, y in ys.items()}, xs))
            self._draw_dots_on_curve(series, xs, unit, shift_pt)
            predicted = {name: value / unit.size for name in series.variants if (value := points[name].predicted)}
            known = _join(series, predicted, xs)
            if any(point is not _GAP for point in known) and design.axis.numeric:
                # A line that holds for series of several colours must not seem to belong to one of them.
                colour = series.style["color"]
                is_own = (design.others or len(self.measures) > 1) and theory.get(known, colour) == colour
                theory[known] = colour if is_own else DIM
        for line, colour in theory.items():
            axes.plot(*zip(*line, strict=True), color=colour, zorder=1, **THEORY)
        drawn += [(y, y, y) for line in theory for _, y in line if y > 0]
        _scale_values(axes, "y", all_series[0].measure, drawn, y_scale, self._dots_of_family(unit))
        axes.set_ylabel(textwrap.fill(heading, 28), labelpad=4)
        axes.spines["left"].set_visible(True)
        _thin_marks(axes)
        self._name_metrics(line=design.axis.numeric)

    def draw_categories(self, names: Sequence[str], scale: AxisScale) -> None:
        """Draw this panel's metrics as a dot plot, with one row for each of `names` and one dot per series."""
        axes, design, order = self.axes, self.findings.design, self.findings.level_order
        heading, unit = self._display()
        drawn = self._places_of_family(unit)
        all_series = self._list_series(line=False)
        for index, series in enumerate(all_series):
            xs = _read_places(series.measure, unit.size)
            shift = min(0.4 if self.runs else 0.25, 0.8 / len(all_series)) * (index - (len(all_series) - 1) / 2)
            rows = {name: order.index(design.variants[name][design.main]) + shift for name in series.variants}
            places = {name: (xs[name], (row, row, row)) for name, row in rows.items() if name in xs}
            self._draw_series(series, places)
            dots = [(x, row) for name, row in rows.items() for x in values_of(self.runs, name, series.measure, unit)]
            draw_dots(axes, dots, series.style["color"], (0, -BESIDE_PT))
        for row in range(1, len(order)):
            axes.axhline(row - 0.5, color=RULE, linewidth=0.6, zorder=0)
        axes.grid(visible=False, axis="y")
        axes.set_yticks(range(len(order)), names)
        axes.set_ylim(len(order) - 0.5, -0.5)
        _scale_values(axes, "x", all_series[0].measure, drawn, scale, self._dots_of_family(unit))
        axes.set_xlabel(textwrap.fill(heading, 26) if len(self.findings.drawn) > 1 else heading, loc="center")
        self._name_metrics(line=False)

    def name_categories(self, heading: str) -> None:
        """Write `heading` above the names of the rows, as in a table."""
        offset_pt = (-rcParams["ytick.major.pad"], 1)
        self.axes.annotate(heading, (0, 1), offset_pt, "axes fraction", "offset points", ha="right", va="bottom")

    def _display(self) -> tuple[str, DisplayUnit]:
        """Return the heading and the unit of the axis of values."""
        (name, first), *others = self.measures.items()
        if not others:
            heading, unit = first.display(name)
            return unit.heading(self._name_metric(first)) if name == first.label else heading, unit
        label = label_family(Metric(first.metric))
        unit = DisplayUnit(1.0, label.unit)  # a heading that the user wrote may name this unit
        if label.unit == PERCENT or all(name == each.label for name, each in self.measures.items()):
            means = [point.mean for each in self.measures.values() for point in each.variants]
            unit = DisplayUnit.of(label.unit, [mean for mean in means if mean is not None])
        return unit.heading(label.text), unit

    def _places_of_family(self, unit: DisplayUnit) -> list[Place]:
        """Return the values that the axis must cover. Like metrics have one scale, even in separate panels."""
        return [*_read_places(each, unit.size).values() for each in self._family()]

    def _dots_of_family(self, unit: DisplayUnit) -> list[float]:
        dots = []
        for measure in self._family():
            for name in self.runs:
                dots += values_of(self.runs, name, measure, unit)
        return dots

    def _family(self) -> list[Measure]:
        family = family_of(Metric(next(iter(self.measures.values())).metric))
        return [each for each in self.findings.drawn.values() if family_of(Metric(each.metric)) == family]

    def _draw_dots_on_curve(self, series: _Series, xs: Mapping[str, Place], unit: DisplayUnit, shift_pt: float) -> None:
        """Draw the runs left of their variant's marker or, if the x-axis has a metric too, at their own values."""
        along, dots = self.findings.x, []
        for name in series.variants:
            if along is None:
                dots += [(xs[name][0], y) for y in values_of(self.runs, name, series.measure, unit)]
            else:
                _, x_unit = along.display(along.label)
                dots += pairs_of(self.runs, name, (along, x_unit), (series.measure, unit))
        draw_dots(self.axes, dots, series.style["color"], (0 if along else shift_pt - BESIDE_PT, 0))

    def _list_series(self, *, line: bool) -> list[_Series]:
        found = []
        for number, measure in enumerate(self.measures.values()):
            for index, group in enumerate(self.findings.design.groups()):
                style = style_of(self.findings.design, index, line=line) | self._style_of_metric(number, line=line)
                found.append(_Series(measure, group, style))
        return found

    def _style_of_metric(self, number: int, *, line: bool) -> dict[str, Any]:
        """Return what tells like metrics apart: their dashes if there are several series, or else all their looks."""
        if len(self.measures) == 1:
            return {}
        style = series_style(number, number, number)
        if len(self.findings.design.groups()) > 1:
            return {"linestyle": style["linestyle"]}
        return style if line else style | {"linestyle": ""}

    def _name_metric(self, measure: Measure) -> str:
        metric, places = Metric(measure.metric), self.findings.design.client_places
        at_place = None if places is UNSET else name_at_place(metric.key, places)
        return at_place or metric.label.text

    def _name_metrics(self, *, line: bool) -> None:
        """Add a legend of like metrics above the panel."""
        if len(self.measures) == 1:
            return
        names = [self._name_metric(each) if name == each.label else name for name, each in self.measures.items()]
        plain: dict[str, Any] = {"color": DIM}
        styles = [plain | self._style_of_metric(number, line=line) for number in range(len(names))]
        labels = legend_labels(shorten_labels(names, _LEGEND_FIGURE_IN)[0])
        marks = [Line2D([], [], **style) for style in styles]
        self.axes.legend(marks, labels, loc="lower right", bbox_to_anchor=(1, 1), handlelength=2.4, labelspacing=0.3)

    def _draw_series(
        self, series: _Series, places: Mapping[str, tuple[Place, Place]], shift_pt: float = 0.0, line: Line = ()
    ) -> None:
        axes, symbols, style, colour = self.axes, self.findings.marks, series.style, series.style["color"]
        earlier = {*axes.lines, *axes.collections}
        measures = [series.measure, *filter(None, [self.findings.x])]
        if style["linestyle"] and places:
            axes.plot(*zip(*line, strict=True), **{**style, "marker": ""})
        for name, (x, y) in places.items():
            marks = dict.fromkeys(symbols[each.text] for measure in measures for each in measure.marked_caveats(name))
            xerr, yerr = ([[mid - low], [high - mid]] if high > low else None for mid, low, high in (x, y))
            looks = {**style, "linestyle": "", "markerfacecolor": PAPER if marks else colour}
            drawn = axes.errorbar(x[0], y[0], yerr, xerr, elinewidth=0.9, capsize=1.8, zorder=3, **looks)
            drawn.lines[0].set(clip_on=False, label=name, in_layout=False)
            if marks:
                offset = (4 + shift_pt, 3)
                axes.annotate(" ".join(marks), (x[0], y[0]), offset, textcoords="offset points", color=colour, size=7)
        shift = ScaledTranslation(shift_pt / 72, 0, axes.figure.dpi_scale_trans)
        for artist in {*axes.lines, *axes.collections} - earlier if shift_pt else ():
            artist.set_transform(axes.transData + shift)

    def _set_metric_axis(self, measure: Measure, scale: AxisScale) -> dict[str, Place]:
        heading, unit = measure.display(measure.label)
        places = _read_places(measure, unit.size)
        dots = [*values_of(self.runs, name, measure, unit) for name in self.runs]
        _scale_values(self.axes, "x", measure, list(places.values()), scale, dots)
        self.axes.set_xlabel(heading, loc="center")
        return places

    def _set_key_axis(self, scale: AxisScale) -> dict[str, Place]:
        """Put the main varied setting on the x-axis, and return each variant's position by name."""
        axes, design = self.axes, self.findings.design
        label, levels = design.axis.label, design.axis.levels
        values = [level.number for level in levels if level.number is not None]
        ticks = [label.number(math.inf if level.number is None else level.number) for level in levels]
        if len(values) < len(levels):  # "unlimited" has no numeric position, so space the levels evenly
            values, scale = [float(index) for index in range(len(levels))], "linear"
        steps = [after - before for before, after in pairwise(values)]
        uneven = bool(steps) and max(steps) > 2.5 * min(steps) and values[0] > 0 and values[-1] >= 8 * values[0]
        logarithmic = set_axis_scale(axes, "x", values, scale == "log" or (scale == "auto" and uneven), label.number)
        along = [math.log(value) for value in values] if logarithmic and values[0] > 0 else values
        gap = min((after - before for before, after in pairwise(along)), default=1.0)
        if len(values) <= MOST_TICKS and 2 * gap * 20 >= (1 + max(map(len, ticks))) * (along[-1] - along[0]):
            axes.set_xticks(values, ticks)
        # A variant without a value, such as a halted chain's finality, keeps its place on the axis.
        axes.update_datalim([(value, 1.0) for value in values], updatey=False)
        axes.set_xlabel(label.heading, loc="center")
        return {name: (at := values[each[design.main]], at, at) for name, each in design.variants.items()}


def _widen_margins(axes: Axes, room_pt: float) -> None:
    """Leave `room_pt` before the first x and after the last, so that the dots beside them are not cut off."""
    width_pt = 72 * axes.get_window_extent().width / axes.figure.dpi
    axes.set_xmargin(max(rcParams["axes.xmargin"], room_pt / (width_pt - 2 * room_pt)))


def _join(series: _Series, ys: Mapping[str, float], xs: Mapping[str, Place]) -> Line:
    """Return the line through a curve's variants. It breaks at one without a value, or whose chain stopped.

    Such a chain's times are those from before it stopped, and would look like a gain.
    """
    measure = series.measure
    stopped = {*each.variants for each in measure.caveats if each.kind == "stopped"}
    stopped |= {point.name for point in measure.variants if point.unranked and measure.metric != SUCCESS}
    joined = (ys.keys() & xs.keys()) - stopped
    return tuple((xs[name][0], ys[name]) if name in joined else _GAP for name in series.variants)


def _thin_marks(axes: Axes) -> None:
    """Remove footnote symbols from a plot where identical ones would overlap, and move different ones apart."""
    # The points that lose their symbol are still drawn hollow.
    kept: list[tuple[Annotation, Sequence[float]]] = []
    for mark in [each for each in axes.texts if isinstance(each, Annotation)]:
        at = (axes.transScale + axes.transLimits).transform(mark.xy).tolist()
        near = [other for other, place in kept if math.dist(at, place) < MARK_GAP]
        if any(other.get_text() == mark.get_text() for other in near):
            mark.remove()
            continue
        for other in near:
            lower = mark if mark.xy[1] < other.xy[1] else other
            lower.xyann = (lower.xyann[0], -9)
        kept.append((mark, at))


def _read_places(measure: Measure, size: float) -> dict[str, Place]:
    """Return the values to plot for one metric, as {variant name: (mean, low, high)}.

    `low` and `high` are the ends of the confidence interval. All three are divided by `size`, which converts them to
    the display unit. Variants without a value are omitted.
    """
    places = {}
    for point in measure.variants:
        if (mean := point.mean) is not None:
            low, high = (mean if end is None else end for end in (point.start, point.end))
            places[point.name] = mean / size, min(low, mean) / size, max(high, mean) / size
    return places


def _scale_values(
    axes: Axes, which: str, measure: Measure, places: Sequence[Place], scale: AxisScale, dots: Sequence[float]
) -> None:
    """Set the scale and limits of the axis `which` ("x" or "y") to fit the values in `places`.

    Each value is (mean, low, high). A linear axis always includes 0. Very wide confidence intervals are cut off,
    except those of a share: with few events, their upper end is the result. The `dots` of runs are never cut off.
    """
    if not places:
        return
    means, lows, highs = zip(*places, strict=True)
    success = measure.metric == SUCCESS
    wide = not success and min(means) > 0 and max(means) >= DECADES * min(means)
    logarithmic = set_axis_scale(axes, which, means, scale == "log" or (scale == "auto" and wide), format_tick)
    is_cut = max(means) > 0 and not Metric(measure.metric).is_share
    top = min(max(highs), 2 * max(means)) if is_cut else max(0.0, *highs)
    top = max([top, *dots])
    if success and not logarithmic:
        limits = -3.0, 103.0
    elif logarithmic and min(means) > 0:
        bottom = max(min(lows), min(means) / 3)
        limits = min([bottom, *(dot for dot in dots if dot > 0)]) / 1.25, top * 1.25
    else:
        limits = 1.06 * min(0.0, *lows, *dots), 1.08 * top or 1.0
    (axes.set_xlim if which == "x" else axes.set_ylim)(limits)


def set_axis_scale(axes: Axes, which: str, values: Sequence[float], log: bool, write: Callable[[float], str]) -> bool:
    """Set the scale and the ticks of the axis `which` ("x" or "y"). Returns True if the scale is logarithmic.

    If `log` is set and only some values are positive, matplotlib's symmetric log scale is used.
    """
    axis: Axis = axes.xaxis if which == "x" else axes.yaxis
    set_scale = axes.set_xscale if which == "x" else axes.set_yscale
    positive = [value for value in values if value > 0]
    if not (log and positive):
        axis.set_major_locator(MaxNLocator(5 if which == "x" else "auto", steps=[1, 2, 5, 10], min_n_ticks=3))
    elif len(positive) < len(values):
        set_scale("symlog", linthresh=10.0 ** math.floor(math.log10(min(positive))))
    else:
        set_scale("log")
        span = max(values) / min(values)
        subs = (1,) if span > 150 else (1, 3) if span > 15 else (1, 2, 5) if span > 3 else range(1, 10)
        axis.set_major_locator(LogLocator(subs=subs))
    axis.set_minor_locator(NullLocator())
    axis.set_major_formatter(FuncFormatter(lambda value, _: write(round(value, 9))))
    return log and bool(positive)


def format_tick(value: float) -> str:
    return f"{value:,.10g}"
