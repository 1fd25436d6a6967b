"""Shared drawing helpers for figures: colours, sizes, style, legends and the placement of labels."""

import re
import textwrap
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial, wraps
from io import BytesIO
from itertools import pairwise, product
from pathlib import Path
from typing import Any, Final
from warnings import catch_warnings, filterwarnings

import numpy as np
from matplotlib import rc_context, style
from matplotlib.figure import Figure
from matplotlib.transforms import Bbox
lazy from matplotlib.artist import Artist
lazy from matplotlib.axes import Axes
lazy from matplotlib.legend import Legend
lazy from matplotlib.lines import Line2D
lazy from matplotlib.text import Text

from quorbit.atomic_files import write_atomically
from quorbit.network.arrays import FloatArray
from quorbit.time_units import format_duration
lazy from quorbit.result.model import FaultReport

MOST_FAULT_SPANS: Final = 100
"""More shaded spans than this would hide a plot's data, and thousands take minutes to draw."""

COLOURS: Final[dict[str, tuple[str, str]]] = {
    name: (light, dark)
    for name, light, dark in re.findall(
        r"--(\w+): light-dark\((#\w{6}), (#\w{6})\)",
        Path(__file__).with_name("figures.css").read_text(encoding="utf-8"),
    )
}
"""The light-theme and dark-theme value of each colour. Figures are drawn in the light theme."""
PAPER, INK, DIM, RULE, FINAL, HELD, VOTE, OTHER, LOST, *SERIES = (light for light, _ in COLOURS.values())

HALF_IN: Final = 4.9
"""Width in inches of a figure that shares a row of the report with another figure."""
FULL_IN: Final = 10.0
"""Width in inches of a figure that spans the report."""

STYLE: Final = {
    "axes.facecolor": "none",
    "axes.edgecolor": RULE,
    "axes.grid": True,
    "axes.axisbelow": True,
    "axes.spines.top": False,
    "axes.spines.right": False,
    "axes.spines.left": False,
    "axes.titlesize": 8.5,
    "axes.titlecolor": DIM,
    "axes.titlepad": 7.0,
    "axes.labelcolor": DIM,
    "axes.labelpad": 2.0,
    "axes.formatter.useoffset": False,
    "font.size": 8.5,
    "grid.color": RULE,
    "grid.linewidth": 0.6,
    "legend.borderaxespad": 0.0,
    "legend.borderpad": 0.3,
    "legend.columnspacing": 1.4,
    "legend.frameon": False,
    "legend.handlelength": 1.2,
    "legend.handletextpad": 0.4,
    "legend.labelcolor": DIM,
    "lines.linewidth": 1.3,
    "lines.solid_capstyle": "butt",
    "text.color": INK,
    "text.parse_math": False,  # a $ in a station's name is a $
    "xaxis.labellocation": "right",
    "xtick.color": RULE,
    "xtick.labelcolor": DIM,
    "ytick.color": RULE,
    "ytick.labelcolor": DIM,
    "ytick.major.size": 0.0,
    "svg.fonttype": "none",
    "svg.hashsalt": "quorbit",
}
"""Overrides of matplotlib's defaults. The user's own matplotlib settings are ignored."""

LETTER_IN: Final = 0.07
"""Approximate width of one character of a label, in inches."""
NOTE_PT, NOTE_LINE_IN, NOTE_LETTER_IN = 7.0, 0.125, 0.056
MAX_LABEL_SHARE: Final = 0.6
"""Largest share of a figure's width that the labels left of its axes may take."""
DASHES: Final = (0, (4, 2))
"""Dash pattern of lines that show computed values, such as lower bounds, rather than measurements."""
_MARKERS: Final = "osD^vP<"
_SERIES_DASHES: Final = ("-", (0, (4, 1.5)), (0, (5, 1.5, 1, 1.5)), (0, (8, 2)))
MAX_WIDENINGS: Final = 3
"""Maximum number of times that an axis is extended to make space for line labels."""
_MARGINS_IN: Final = (0.46, 0.2, 0.3, 0.42)
"""Left, right, top and bottom margins in inches. They are fixed so that stacked figures align."""


_NO_GLYPH: Final = r"Glyph (\d+) .*missing from"
"""Pattern of matplotlib's warning that a font lacks a character."""


class Drawing(Figure):
    """A matplotlib figure that notebooks display without pyplot."""

    def savefig(self, *args: Any, **kwargs: Any) -> None:
        """Save with TrueType fonts, because publishers refuse matplotlib's default, Type 3."""
        with rc_context({"pdf.fonttype": 42}):
            super().savefig(*args, **kwargs)

    def _repr_png_(self) -> tuple[bytes, dict[str, int]]:
        """Return a PNG at double resolution, for high-density screens, and the size at which to display it."""
        file = BytesIO()
        self.savefig(file, format="png", dpi=192)
        width, height = (round(96 * inches) for inches in self.get_size_inches())
        return file.getvalue(), {"width": width, "height": height}


def styled[**Arguments, Drawn](draw: Callable[Arguments, Drawn]) -> Callable[Arguments, Drawn]:
    """Decorate a function so that it draws or saves in `STYLE`, and restore matplotlib's settings afterwards."""

    @wraps(draw)
    def in_style(*args: Arguments.args, **kwargs: Arguments.kwargs) -> Drawn:
        with style.context(["default", STYLE]), catch_warnings():
            filterwarnings("ignore", _NO_GLYPH)  # browsers use their own fonts; `save_figure` reports the others
            return draw(*args, **kwargs)

    return in_style


@styled
def save_figure(figure: Figure, file: Path) -> str:
    """Save a figure as PDF, SVG or PNG, according to the file's suffix. The output is reproducible byte for byte.

    Returns the characters that appear as boxes because no installed font has them. For SVG the result is empty, because
    the viewer renders the text.
    """
    form = file.suffix[1:].lower()
    date = {"pdf": "CreationDate", "svg": "Date"}.get(form)
    content = BytesIO()  # matplotlib's PDF writer crashes on a full disk
    with catch_warnings(record=True) as warnings:
        filterwarnings("always", _NO_GLYPH)
        figure.savefig(content, format=form, dpi=300, metadata=None if date is None else {date: None})
    write_atomically(file, content.getvalue())
    missing = [re.match(_NO_GLYPH, str(warning.message)) for warning in warnings]
    signs = dict.fromkeys(chr(int(found[1])) for found in missing if found is not None)
    return "" if form == "svg" else "".join(signs)


def new_figure(width_in: float, height_in: float, *, left_in: float = _MARGINS_IN[0]) -> tuple[Figure, Axes]:
    """Create an empty figure with one pair of axes."""
    _, right, top, bottom = _MARGINS_IN
    figure = Drawing(figsize=(width_in, height_in))
    size = (width_in - left_in - right) / width_in, (height_in - top - bottom) / height_in
    return figure, figure.add_axes((left_in / width_in, bottom / height_in, *size))


def add_axes_below(axes: Axes, more_in: float) -> Axes:
    """Add axes with the same x-axis below a figure's only axes. The figure grows by `more_in` inches."""
    figure = axes.get_figure()
    assert isinstance(figure, Figure)
    _, _, top, bottom = _MARGINS_IN
    _extend_bottom(figure, more_in)
    axes.tick_params(labelbottom=False)
    place, height_in = axes.get_position(), figure.get_figheight()
    return figure.add_axes((place.x0, bottom / height_in, place.width, (more_in - top) / height_in), sharex=axes)


def series_style(colour: int, marker: int, dashes: int) -> dict[str, Any]:
    """Return the looks of a data series, from the numbers of its colour, marker and dash pattern. Each wraps around."""
    return {
        "color": SERIES[colour % len(SERIES)],
        "marker": _MARKERS[marker % len(_MARKERS)],
        "markersize": 4.5,
        "linestyle": _SERIES_DASHES[dashes % len(_SERIES_DASHES)],
    }


def shorten_labels(names: Sequence[str], width_in: float) -> tuple[list[str], float]:
    """Shorten y-axis labels to fit a figure that is `width_in` inches wide, by replacing their middles with "…".

    Returns the labels, and the width of the longest one in inches.
    """
    most = int(MAX_LABEL_SHARE * width_in / LETTER_IN)
    lines = [" ".join(name.splitlines()) for name in names]
    shown = [line if len(line) <= most else f"{line[: most // 2]}…{line[1 - (most + 1) // 2 :]}" for line in lines]
    return shown, LETTER_IN * max(map(len, shown), default=0)


def set_axes_title(axes: Axes, text: str, *, from_edge: bool = False, **more: Any) -> None:
    """Write a left-aligned title above the axes, starting with `from_edge` at the figure's edge."""
    place, figure = axes.get_position(), axes.get_figure()
    assert isinstance(figure, Figure)
    begin = (0.12 / figure.get_figwidth() - place.x0) / place.width if from_edge else 0.0
    axes.set_title(text, x=begin, ha="left", **more)


def label_faults(axes: Axes, faults: Sequence[FaultReport], end_s: float, unit_s: float, height: float) -> None:
    """Write each fault's name on a time plot, at the time when the fault starts.

    `end_s` is the run's duration, and `unit_s` is the number of seconds per x-axis unit. `height` is the vertical
    position, from 0 (bottom) to 1 (top).
    """
    # A label that would extend past the end of the run is moved left. Overlapping labels are merged.
    figure = axes.get_figure()
    assert isinstance(figure, Figure)
    letter_s = LETTER_IN * end_s / (axes.get_position().width * figure.get_figwidth())
    named: list[tuple[float, str]] = []
    begun = [(on_s[0][0], _fault_name(fault)) for fault in faults if (on_s := fault.times_s(end_s))]
    for at_s, name in sorted(begun):
        if named and min(at_s, end_s - len(name) * letter_s) < named[-1][0] + (1 + len(named[-1][1])) * letter_s:
            at_s, before = named.pop()
            name = before if name in before.split(", ") else f"{before}, {name}"
        named.append((max(0.0, min(at_s, end_s - len(name) * letter_s)), name))
    for at_s, name in named:
        place = at_s / unit_s, height
        axes.annotate(name, place, (3, 0), axes.get_xaxis_transform(), "offset points", color=LOST, va="top")


def _fault_name(fault: FaultReport) -> str:
    name = (fault.behaviour or fault.kind).replace("_", " ")
    return name if fault.every_s is None else f"{name} every {format_duration(fault.every_s)}"


def fault_spans_s(faults: Sequence[FaultReport], end_s: float) -> list[tuple[float, float]]:
    """Return the times to shade for faults, in a run that lasts `end_s`."""
    # Repeating faults are joined only with each other, so that a single crash still shows among a dish's pauses.
    repeating = [fault for fault in faults if fault.every_s is not None]
    others = [fault for fault in faults if fault.every_s is None]
    return [*_joined_spans_s(repeating, end_s), *_joined_spans_s(others, end_s)]


def _joined_spans_s(faults: Sequence[FaultReport], end_s: float) -> list[tuple[float, float]]:
    """Return the faults' windows. If they are too many, those that lie too close to be told apart are joined."""
    windows = sorted({(begin_s, until_s) for fault in faults for begin_s, until_s in fault.times_s(end_s)})
    if len(windows) <= MOST_FAULT_SPANS:
        return windows
    spans = windows[:1]
    for begin_s, until_s in windows[1:]:
        if begin_s - spans[-1][1] < end_s / MOST_FAULT_SPANS:
            spans[-1] = (spans[-1][0], max(spans[-1][1], until_s))
        else:
            spans.append((begin_s, until_s))
    return spans


def evenly_spaced_indices(count: int, most: int) -> list[int]:
    """Return at most `most` evenly spaced indices below `count`, including the first and the last."""
    return sorted({round(place) for place in np.linspace(0, count - 1, min(most, count)).tolist()})


def legend_labels(names: Iterable[str]) -> list[str]:
    """Protect the names that begin with an underscore, which matplotlib would leave out of a legend."""
    return [f"\N{ZERO WIDTH SPACE}{name}" if name.startswith("_") else name for name in names]


def add_legend(axes: Axes, entries: Mapping[str, Artist], **looks: Any) -> Legend:
    """Add a one-row legend above the axes.

    If the legend would overlap the title, it goes below the axes instead, and the figure grows to fit.
    """
    figure = axes.get_figure()
    assert isinstance(figure, Figure)
    marks = list(entries.values())
    legend = partial(axes.legend, marks, legend_labels(entries), **looks)
    if (above := _add_legend_above(axes, entries, **looks)) is not None:
        return above
    corner = (0.1 / figure.get_figwidth(), 0.0)
    for columns in range(len(marks), 0, -1):
        below = legend(ncols=columns, loc="lower left", bbox_to_anchor=corner, bbox_transform=figure.transFigure)
        if below.get_window_extent().x1 <= figure.bbox.x1 or columns == 1:
            _extend_bottom(figure, below.get_window_extent().height / figure.dpi)
            break
    return below


def _add_legend_above(axes: Axes, entries: Mapping[str, Artist], **looks: Any) -> Legend | None:
    """Add a one-row legend beside the title of the axes. Return None, and add nothing, if it does not fit."""
    place: dict[str, Any] = {"ncols": len(entries), "loc": "lower right", "bbox_to_anchor": (1.0, 1.0)}
    legend = axes.legend(list(entries.values()), legend_labels(entries), **place, **looks)
    if legend.get_window_extent().x0 > axes.title.get_window_extent().x1:
        return legend
    legend.remove()
    return None


def add_legends(panels: Mapping[Axes, Mapping[str, Artist]]) -> None:
    """Add a legend above each of a figure's stacked panels. Those that do not fit there share one below the figure."""
    *upper, lowest = panels
    left_over: dict[str, Artist] = {}
    for axes in upper:
        if _add_legend_above(axes, panels[axes]) is None:
            left_over |= panels[axes]
    add_legend(lowest, left_over | dict(panels[lowest]))


@styled
def add_footnotes(figure: Figure, notes: Sequence[str]) -> None:
    """Write `notes` below a figure, which grows to fit."""
    lines, more_in = wrap_footnotes(notes, figure.get_figwidth())
    if lines:
        for axes in figure.axes:
            if (legend := axes.get_legend()) is not None:  # it must move up with the axes
                legend.set_bbox_to_anchor(
                    legend.get_bbox_to_anchor().transformed(axes.transAxes.inverted()), axes.transAxes
                )
        _extend_bottom(figure, more_in)
        write_footnotes(figure, lines)


def wrap_footnotes(notes: Sequence[str], width_in: float) -> tuple[list[str], float]:
    """Break footnotes into lines for a figure of that width. Returns the lines, and their height in inches."""
    lines = [*textwrap.wrap(note, int((width_in - 0.15) / NOTE_LETTER_IN)) for note in notes]
    return lines, NOTE_LINE_IN * len(lines) + 0.05 * bool(lines)


def write_footnotes(figure: Figure, lines: Sequence[str]) -> None:
    width_in, height_in = figure.get_size_inches()
    figure.text(0.06 / width_in, 0.04 / height_in, "\n".join(lines), size=NOTE_PT, color=DIM, va="bottom")


def _extend_bottom(figure: Figure, more_in: float) -> None:
    """Add `more_in` inches at the bottom of a figure without resizing its axes, and move its footnotes up."""
    width_in, height_in = figure.get_size_inches()
    taller_in = height_in + more_in
    figure.set_size_inches(width_in, taller_in)
    for axes in figure.axes:
        left, bottom, width, height = axes.get_position().bounds
        axes.set_position((left, (bottom * height_in + more_in) / taller_in, width, height * height_in / taller_in))
    for text in figure.texts:
        text.set_y((text.get_position()[1] * height_in + more_in) / taller_in)


def label_lines(axes: Axes, lines: Sequence[Line2D]) -> None:
    """Write each line's label next to the line, in a position where it covers no other label or line.

    If there is no such position, the x-axis is extended to make room. If that fails too, a legend is drawn instead, in
    which lines of the same style share an entry.
    """
    limits = axes.get_xlim()
    for _ in range(1 + MAX_WIDENINGS):
        texts = [_add_label(axes, line) for line in lines]
        if _place_labels(axes, texts, [_sample_line(axes, line) for line in lines]):
            return
        for text in texts:
            text.remove()
        _widen_x_axis(axes)
    axes.set_xlim(limits)
    alike: dict[tuple[object, ...], list[Line2D]] = {}
    for line in lines:
        alike.setdefault((line.get_color(), line.get_linewidth()), []).append(line)
    add_legend(axes, {" and ".join(str(line.get_label()) for line in same): same[0] for same in alike.values()})


def _add_label(axes: Axes, line: Line2D) -> Text:
    weight = "bold" if line.get_linewidth() > 2 else "normal"
    return axes.text(0, 0, str(line.get_label()), color=str(line.get_color()), weight=weight, va="center")


def _widen_x_axis(axes: Axes) -> None:
    """Extend the x-axis by a tenth at both ends, but not below zero."""
    left, right = (axes.transAxes + axes.transData.inverted()).transform([(-0.1, 0), (1.1, 0)])[:, 0]
    axes.set_xlim(left if left > 0 else None, right)


def _place_labels(axes: Axes, texts: Sequence[Text], tracks: Sequence[FloatArray]) -> bool:
    """Move each label in `texts` to a free spot next to its plotted line.

    `tracks` holds the points of each line, in pixels. Returns False if some label found no free spot.
    """
    taken = [axes.get_window_extent()]
    worst = 0.0
    for text, track in zip(texts, tracks, strict=True):
        cost, box = _best_place(text, track, taken, tracks)
        x, y = axes.transData.inverted().transform((box.x0, (box.y0 + box.y1) / 2))
        text.set_position((x, y))
        if cost >= 1:
            text.set_bbox({"facecolor": PAPER, "edgecolor": "none", "alpha": 0.85, "pad": 0.5})
        taken.append(box)
        worst = max(worst, cost)
    return worst < 1


def _sample_line(axes: Axes, line: Line2D) -> FloatArray:
    """Return points sampled along a plotted line, as an array of (x, y) rows in pixels."""
    corners = line.get_path().vertices if line.get_drawstyle() == "default" else _steps(line)
    corners = axes.transData.transform(corners)
    parts = [np.linspace(one, other, 24) for one, other in pairwise(corners)]
    return np.concatenate([corners, *parts])


def _steps(line: Line2D) -> FloatArray:
    x, y = line.get_xydata().T  # type: ignore[union-attr]
    return np.column_stack((np.repeat(x, 2)[1:], np.repeat(y, 2)[:-1]))


def _best_place(
    text: Text, track: FloatArray, boxes: Sequence[Bbox], tracks: Sequence[FloatArray]
) -> tuple[float, Bbox]:
    """Find the best position for the label `text` next to a plotted line, and return (cost, bounding box).

    `track` has the points of that line, and `tracks` those of all lines. `boxes` holds the frame of the axes, followed
    by the other labels. A cost below 1 means that the label fits in the frame and overlaps nothing.
    """
    figure = text.get_figure()
    assert figure is not None
    size = text.get_window_extent()
    gap = figure.dpi * 5 / 72
    frame, *taken = boxes
    places: list[tuple[float, Bbox]] = []
    for share, side in product((0.5, 0.6, 0.4, 0.7, 0.3, 0.8, 0.2, 0.9, 0.1), (1, -1)):
        height = frame.y0 + share * frame.height
        x = track[np.abs(track[:, 1] - height).argmin(), 0]
        left = x + gap if side > 0 else x - gap - size.width
        box = Bbox.from_bounds(left, height - size.height / 2, size.width, size.height)
        outside = max(0.0, frame.x0 - box.x0) + max(0.0, box.x1 - frame.x1)
        hidden = sum(_inside(box, other) for other in tracks)
        cost = 1e4 * outside + 1e3 * sum(box.overlaps(other) for other in taken) + 10 * hidden + abs(share - 0.5)
        places.append((cost, box))
    return min(places, key=lambda place: place[0])


def _inside(box: Bbox, track: FloatArray) -> bool:
    x, y = track.T
    return bool(((x > box.x0 - 2) & (x < box.x1 + 2) & (y > box.y0) & (y < box.y1)).any())


def segments(*ends: Any) -> tuple[FloatArray, FloatArray]:
    """Combine segments, given as arrays x0, y0, x1 and y1, into the x and y of one line, separated by NaN."""
    # One such line takes a tenth of the file size of separate lines.
    x0, y0, x1, y1 = (np.asarray(each, dtype=np.float64) for each in ends)
    gap = np.full(len(x0), np.nan)
    return np.column_stack((x0, x1, gap)).ravel(), np.column_stack((y0, y1, gap)).ravel()
