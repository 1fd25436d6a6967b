"""The tornado chart of a sensitivity study: a bar for each change, from the value as written to the new value."""

import math
import textwrap
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.transforms import blended_transform_factory
lazy from matplotlib.axes import Axes

from quorbit.report.figures.canvas import (
    DASHES,
    DIM,
    HELD,
    INK,
    LOST,
    PAPER,
    RULE,
    SERIES,
    VOTE,
    Drawing,
    wrap_footnotes,
    write_footnotes,
)
from quorbit.study.design.factors import AxisScale
from quorbit.study.findings import Effect, Findings, Sensitivity
from quorbit.study.metrics.units import DisplayUnit
from quorbit.study.output.notable_runs import RunsByVariant
from quorbit.study.output.panels import format_tick, set_axis_scale
from quorbit.study.output.run_dots import BESIDE_PT, draw_dots, values_of
from quorbit.time_units import three_digits

NARROW_IN: Final = 6.0
"""In a narrower figure, the texts of a row are above its bars instead of beside them."""
EDGE_IN, LEFT_IN, RIGHT_IN, FOOT_IN = 0.08, 2.65, 1.55, 0.46
TEXTS_IN, BAR_IN = 0.18, 0.13
"""Height in inches of a change's name, and of one bar."""
LINE_IN: Final = 0.125
"""Height in inches of one line of a verdict."""


def draw_tornado(
    findings: Findings, width_in: float, scale: AxisScale, runs: RunsByVariant, *, footnotes: bool
) -> Figure:
    """Draw a panel for each of `findings.sensitivity`, one below the other."""
    panels = [_Tornado(findings, each, width_in, runs) for each in findings.sensitivity]
    notes, notes_in = wrap_footnotes(findings.figure_keys() * footnotes, width_in)
    top_in = height_in = sum(each.head_in + each.rows_in + FOOT_IN for each in panels) + notes_in
    figure = Drawing(figsize=(width_in, height_in))
    for panel in panels:
        left_in, right_in = (EDGE_IN + 0.1, EDGE_IN + 0.1) if panel.narrow else (LEFT_IN, RIGHT_IN)
        top_in -= panel.head_in + panel.rows_in
        size = (width_in - left_in - right_in) / width_in, panel.rows_in / height_in
        panel.draw(figure.add_axes((left_in / width_in, top_in / height_in, *size)), scale)
        top_in -= FOOT_IN
    write_footnotes(figure, notes)
    return figure


@dataclass(frozen=True)
class _Tornado:
    """One panel. Its y axis runs downwards, in inches."""

    findings: Findings
    found: Sensitivity
    width_in: float
    runs: RunsByVariant
    """The runs to draw as dots."""

    @property
    def narrow(self) -> bool:
        return self.width_in < NARROW_IN

    @property
    def compared(self) -> bool:
        return len(self.found.labels) > 1

    @property
    def effects(self) -> list[Effect]:
        return [self.found.as_written, *self.found.effects]

    @property
    def per_line(self) -> int:
        """The number of legend entries on a line."""
        return max(1, int(self.width_in / (0.5 + 0.065 * max(map(len, self.found.labels)))))

    @property
    def head_in(self) -> float:
        lines = math.ceil(len(self.found.labels) / self.per_line) + bool(self.found.subject)
        return 0.1 + 0.18 * lines * self.compared

    @property
    def bars_in(self) -> float:
        return BAR_IN * len(self.found.labels)

    def wrap(self, summary: str) -> list[str]:
        return textwrap.wrap(summary, int((self.width_in - EDGE_IN) / 0.058) if self.narrow else 24)

    @cached_property
    def row_in(self) -> float:
        lines = max(len(self.wrap(each.summary)) for each in self.effects)
        if self.narrow:
            return 0.08 + TEXTS_IN + LINE_IN * (lines - (not self.compared)) + self.bars_in
        return 0.08 + max(TEXTS_IN, self.bars_in, LINE_IN * lines)

    @property
    def rows_in(self) -> float:
        return self.row_in * len(self.effects)

    def draw(self, axes: Axes, scale: AxisScale) -> None:
        heading, unit = self.findings.display(self.findings.label)
        means = {name: each.mean / unit.size for name, each in self.findings.points.items() if each.mean is not None}
        for row, effect in enumerate(self.effects):
            axes.axhline(row * self.row_in, color=RULE, linewidth=0.6, zorder=0)
            self._write_texts(axes, effect, row * self.row_in)
            first_in = (row + 1) * self.row_in - 0.05 - self.bars_in
            first_in = first_in if self.narrow else (row + 0.5) * self.row_in - self.bars_in / 2
            for index, name in enumerate(effect.variants):
                if name in means:
                    self._draw_bar(axes, effect, index, first_in + (index + 0.5) * BAR_IN, unit)
        names = [*effect.variants for effect in self.effects]
        shown = [means[name] for name in names if name in means]
        if shown:
            wide = scale == "log" or (scale == "auto" and max(shown) > 3 * min(shown) > 0)
            logarithmic = set_axis_scale(axes, "x", shown, wide, format_tick) and min(shown) > 0
            low, high = max(axes.dataLim.x0, min(shown) / 2), min(axes.dataLim.x1, 2 * max(shown))
            dots = [*values_of(self.runs, name, self.findings, unit) for name in names]
            low, high = min([low, *(x for x in dots if x > 0 or not logarithmic)]), max([high, *dots])
            axes.set_xlim((low / 1.12, high * 1.12) if logarithmic else (0.88 * low, 1.1 * high or 1.0))
        axes.set(ylim=(self.rows_in, 0), yticks=[])
        axes.grid(visible=not self.narrow, axis="x")
        axes.set_xlabel(heading, loc="center")
        if self.compared:
            self._add_legend(axes)

    def _draw_bar(self, axes: Axes, effect: Effect, index: int, y: float, unit: DisplayUnit) -> None:
        """Draw one variant's value under a change, with the interval of its paired difference from as written."""
        point, written = (self.findings.points[each.variants[index]] for each in (effect, self.found.as_written))
        mean, ratio, size = point.mean or 0.0, effect.ratios[index], unit.size
        start = mean if written.mean is None else written.mean
        ends = [mean if end is None else end for end in (point.start, point.end)]
        if point is not written and ratio is not None and ratio[0]:
            ends = [mean * end / ratio[0] for end in ratio[1:]]
        colour = DIM
        if effect.outcome in ("large", "stops"):
            moves = "more" if mean > start else "less"
            colour = INK if not self.findings.better else VOTE if moves == self.findings.better else HELD
        colour = SERIES[index % len(SERIES)] if self.compared else colour
        axes.barh(y, (mean - start) / size, 0.72 * BAR_IN, start / size, color=colour, alpha=0.55, linewidth=0)
        axes.plot([end / size for end in ends], [y, y], color=colour if self.compared else INK, linewidth=0.8)
        face = PAPER if self.findings.marked_caveats(point.name) else colour
        axes.plot(mean / size, y, **self._marker(index, colour), markerfacecolor=face, label=point.name)
        dots = [(x, y) for x in values_of(self.runs, point.name, self.findings, unit)]
        draw_dots(axes, dots, colour, (0, -BESIDE_PT))
        if self.narrow or point is written:
            span = (y - BAR_IN / 2, y + BAR_IN / 2) if self.narrow else (y, self.rows_in)
            line: dict[str, Any] = {"linewidth": 0.8, "linestyle": "-" if self.narrow else DASHES, "zorder": 1}
            axes.plot([start / size] * 2, span, color=colour if self.compared else DIM, **line)

    def _marker(self, index: int, colour: str) -> dict[str, Any]:
        return {"marker": "osD^vP<"[index % 7], "markersize": 4, "color": colour, "linestyle": ""}

    def _write_texts(self, axes: Axes, effect: Effect, top_in: float) -> None:
        findings, figure = self.findings, axes.figure
        change = next((each for each in findings.changes if each.name == effect.change), None)
        caveats = [each for each in findings.caveats if each.marked and set(each.variants) & set(effect.variants)]
        caveats += [each for each in findings.caveats if change and change.refused == each.summary and each.marked]
        marks = " ".join(dict.fromkeys(findings.marks[each.text] for each in caveats))
        place = blended_transform_factory(figure.dpi_scale_trans, axes.transData)
        name_in = top_in + (0.12 if self.narrow else self.row_in / 2)
        name = f"{findings.design.capitalise(effect.change)} {marks}".strip()
        axes.text(EDGE_IN, name_in, name, transform=place, va="center")
        summary = effect.summary
        if not self.compared and effect.outcome != "stops" and any(effect.ratios):
            summary = f"× {effect.clause if self.narrow else summary}"
        if not self.compared and change is None and (mean := findings.points[effect.variants[0]].mean) is not None:
            unit = findings.display(findings.label)[1]
            summary = three_digits(mean / unit.size) + unit.suffix
        important = {"stops": LOST, "other_verdict": LOST, "large": INK}
        look: dict[str, Any] = {"transform": place, "va": "center", "color": important.get(effect.outcome, DIM)}
        if not self.narrow:
            at = self.width_in - RIGHT_IN + 0.1, top_in + self.row_in / 2
            axes.text(*at, "\n".join(self.wrap(summary)), size=7.5, **look)
        elif self.compared or len(summary) > 10:
            lines = self.wrap(summary)
            middle_in = name_in + 0.13 + LINE_IN * (len(lines) - 1) / 2
            axes.text(EDGE_IN, middle_in, "\n".join(lines), size=7.5, **look)
        else:
            axes.text(self.width_in - EDGE_IN, name_in, summary, ha="right", **look)

    def _add_legend(self, axes: Axes) -> None:
        labels = [f"\N{ZERO WIDTH SPACE}{self.findings.design.capitalise(each)}" for each in self.found.labels]
        lines = [Line2D([], [], **self._marker(at, SERIES[at % len(SERIES)])) for at in range(len(labels))]
        place = blended_transform_factory(axes.figure.dpi_scale_trans, axes.transAxes)
        title = self.findings.design.capitalise(self.found.subject) or None
        where: dict[str, Any] = {"loc": "lower left", "bbox_to_anchor": (0.03, 1), "bbox_transform": place}
        axes.legend(lines, labels, ncols=self.per_line, title=title, alignment="left", labelspacing=0.3, **where)
