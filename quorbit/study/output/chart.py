"""The figure of a study: a panel for each kind of metric, the legend above them, and what its symbols mean below."""

import math
from copy import replace
from typing import Final

from matplotlib.figure import Figure
from matplotlib.layout_engine import ConstrainedLayoutEngine
from matplotlib.lines import Line2D

from quorbit.report.figures.canvas import (
    DIM,
    FULL_IN,
    LETTER_IN,
    MAX_LABEL_SHARE,
    Drawing,
    shorten_labels,
    styled,
    wrap_footnotes,
    write_footnotes,
)
from quorbit.report.figures.themed_svg import themed_svg
from quorbit.study.design.factors import VARIANT, AxisScale, Factor
from quorbit.study.findings import Findings
from quorbit.study.metrics.metric import Metric
from quorbit.study.output.notable_runs import RunsByVariant
from quorbit.study.output.panels import THEORY, Panel, group_like_metrics, style_of
from quorbit.study.output.run_dots import NO_RUNS
from quorbit.study.output.tornado import draw_tornado

PHONE_IN: Final = 3.7
"""Width in inches of a figure that fits on a phone at the normal text size."""
CURVES_IN, DOTS_IN = 2.9, 1.7
"""Minimum width in inches of a panel of curves, and of a panel of categories."""
LINE_IN: Final = 0.17
"""The height of a line of the legend."""


def is_drawable(findings: Findings) -> bool:
    return any(measure.has_values for measure in findings.shown.values())


def chart_svg(findings: Findings, width_in: float = FULL_IN, runs: RunsByVariant = NO_RUNS) -> str:
    """Render a study's figure as SVG in the page's theme colours.

    The element ids depend on `width_in`, so that one page can embed the figure at several widths. The page has the
    footnotes itself.
    """
    name = "study" if width_in == FULL_IN else f"study-{width_in * 100:.0f}"
    return themed_svg(chart(findings, width_in, footnotes=False, runs=runs), name, findings.title, findings.verdict)


@styled
def chart(
    findings: Findings,
    width_in: float = FULL_IN,
    *,
    x_scale: AxisScale | None = None,
    y_scale: AxisScale | None = None,
    footnotes: bool = True,
    runs: RunsByVariant = NO_RUNS,
) -> Figure:
    """Draw a study's figure: curves if the x-axis is numeric, otherwise one row per category.

    `x_scale` and `y_scale` override the scales stored with the study. Each of the `runs` is drawn as a dot.
    """
    findings = findings.with_shown_theory()
    if findings.sensitivity:
        return draw_tornado(findings, width_in, x_scale or findings.x_scale, runs, footnotes=footnotes)
    design = findings.design.for_figures()
    findings = replace(findings, design=design)
    curves = findings.x is not None or design.axis.numeric
    shown = group_like_metrics(findings, curves=curves)
    heading = design.axis.label.text if not curves and _needs_heading(design.axis) else ""
    levels = [design.axis.levels[level].text for level in findings.level_order]
    (heading, *names), names_in = shorten_labels([heading, *levels], width_in)
    likes = max(map(len, shown))
    dots_in = DOTS_IN if likes == 1 else CURVES_IN  # for the legend
    columns = max(1, min(len(shown), int(width_in / CURVES_IN if curves else (width_in - names_in - 0.2) / dots_in)))
    rows = math.ceil(len(shown) / columns)
    columns = math.ceil(len(shown) / rows)
    if curves:
        panel_in = min(max(0.62 * width_in / columns, 2.3), 3.4)
    else:
        panel_in = 0.65 + len(names) * max(0.26, 0.1 + (0.16 if runs else 0.075) * len(design.groups()) * likes)
    panel_in += LINE_IN * (likes if likes > 1 else bool(heading))
    entries = _legend_entries(findings, width_in, curves=curves)
    per_line = max(1, int((width_in - 0.1) / (0.55 + 0.9 * LETTER_IN * max(map(len, entries), default=0))))
    others = [design.factors[index] for index in design.others]
    title = ", ".join(each.label.text for each in others) if any(map(_needs_heading, others)) else ""
    (title,), _ = shorten_labels([title], 0.95 * width_in / MAX_LABEL_SHARE)
    legend_in = LINE_IN * (math.ceil(len(entries) / per_line) + bool(title)) + 0.05 if entries else 0.0
    notes, notes_in = wrap_footnotes(
        [*findings.figure_keys() * footnotes, *_explain_theory(findings) * curves], width_in
    )
    height_in = legend_in + rows * panel_in + notes_in
    layout = ConstrainedLayoutEngine(rect=(0, notes_in / height_in, 1, rows * panel_in / height_in), w_pad=0.06)
    figure = Drawing(figsize=(width_in, height_in), layout=layout)
    for index, measures in enumerate(shown):
        panel = Panel(figure.add_subplot(rows, columns, index + 1), findings, measures, runs)
        scales = x_scale or findings.x_scale, y_scale or findings.y_scale
        if curves:
            panel.draw_curves(*scales)
        else:  # the values lie along x, so either scale applies to them
            scale = next((each for each in scales if each != "auto"), scales[0])
            panel.draw_categories(names if index % columns == 0 else [""] * len(names), scale)
            if heading and index % columns == 0:
                panel.name_categories(heading)
    if entries:
        _add_legend(figure, entries, title, per_line)
    if notes:
        write_footnotes(figure, notes)
    return figure


def _needs_heading(factor: Factor) -> bool:
    """Return True if a factor's values may not say what they are: names that a user chose, or "10 MB"."""
    if factor.named:
        return factor.label.text != VARIANT
    return factor.numeric and factor.label.unit not in ("", "%")


def _add_legend(figure: Figure, entries: dict[str, Line2D], title: str, per_line: int) -> None:
    figure.legend(
        list(entries.values()),
        list(entries),
        ncols=math.ceil(len(entries) / math.ceil(len(entries) / per_line)),
        loc="upper left",
        title=title or None,
        alignment="left",
        handlelength=2.4,
        labelspacing=0.3,
    )


def _explain_theory(findings: Findings) -> list[str]:
    """Return a footnote if a predicted rate lies outside the interval that was measured."""
    points = (*each.variants for each in findings.shown.values() if Metric(each.metric).is_share)
    known = ((point.start, point.predicted, point.end) for point in points if point.end and point.predicted)
    missed = findings.design.axis.numeric and any(not (low or 0) <= theory <= high for low, theory, high in known)
    return ["The theory assumes many small miners, and delays well below the block interval."] if missed else []


def _legend_entries(findings: Findings, width_in: float, *, curves: bool) -> dict[str, Line2D]:
    """Return the legend as {label: line}, for each series and prediction, or {} if it would have one entry."""
    design, entries = findings.design, {}
    labels = [design.label(group[0], design.others) or "simulated" for group in design.groups()]
    for index, label in enumerate(shorten_labels(labels, 1.5 * width_in)[0]):
        # Matplotlib hides a label that begins with an underscore.
        name = f"\N{ZERO WIDTH SPACE}{label}" if label.startswith("_") else design.capitalise(label)
        entries[name] = Line2D([], [], **style_of(design, index, line=curves))
    for measure in findings.shown.values():
        if curves and any(point.predicted is not None for point in measure.variants):
            entries[Metric(measure.metric).theory.capitalize()] = Line2D([], [], color=DIM, **THEORY)
    return entries if len(entries) > 1 else {}
