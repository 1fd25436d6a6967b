"""What all figures share: colours, sizes, one style, and labels that stand beside their lines without colliding."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from functools import wraps
from io import BytesIO
from itertools import pairwise, product
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, ParamSpec, TypeVar
from warnings import catch_warnings, filterwarnings

import numpy as np
from matplotlib import style
from matplotlib.figure import Figure
from matplotlib.transforms import Bbox

from quorbit.atomic_files import write_whole
from quorbit.network.arrays import FloatArray

if TYPE_CHECKING:
    from matplotlib.artist import Artist
    from matplotlib.axes import Axes
    from matplotlib.legend import Legend
    from matplotlib.lines import Line2D
    from matplotlib.text import Text

    from quorbit.result.model import FaultReport

Arguments = ParamSpec("Arguments")
Drawn = TypeVar("Drawn")

COLOURS: Final[dict[str, tuple[str, str]]] = {
    name: (light, dark)
    for name, light, dark in re.findall(
        r"--(\w+): light-dark\((#\w{6}), (#\w{6})\)",
        Path(__file__).with_name("figures.css").read_text(encoding="utf-8"),
    )
}
"""The light and the dark value of each colour. Figures are drawn in the light ones."""
PAPER, INK, DIM, RULE, FINAL, HELD, VOTE, OTHER, LOST, *SERIES = (light for light, _ in COLOURS.values())

HALF_IN: Final = 4.9
"""Width of a figure that stands beside another one in the report."""
FULL_IN: Final = 10.0
"""Width of a figure that has the report's whole width."""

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
    "pdf.fonttype": 42,
    "svg.fonttype": "none",
    "svg.hashsalt": "quorbit",
}
"""What differs from matplotlib's own defaults; whatever people have set for themselves does not reach these figures."""

LETTER_IN: Final = 0.07
"""Width of a letter, for names beside the axes."""
MOST_FOR_NAMES: Final = 0.6
"""Share of a figure's width that names beside its axes may take."""
DASHES: Final = (0, (4, 2))
"""The line of whatever is computed, not measured."""
MOST_WIDENED: Final = 3
"""How often an axis is made longer so that labels have room."""
_MARGINS_IN: Final = (0.46, 0.2, 0.3, 0.42)
"""Left, right, top and bottom of the axes: fixed, so that figures below each other are in line."""


_NO_GLYPH: Final = r"Glyph (\d+) .*missing from"
"""How matplotlib says that a font lacks a sign."""


class Drawing(Figure):
    """A matplotlib figure that notebooks show as it is, without pyplot."""

    def _repr_png_(self) -> tuple[bytes, dict[str, int]]:
        """The picture at twice its size in pixels, for fine screens, and the size to show it at."""
        file = BytesIO()
        self.savefig(file, format="png", dpi=192)
        width, height = (round(96 * inches) for inches in self.get_size_inches())
        return file.getvalue(), {"width": width, "height": height}


def styled(draw: Callable[Arguments, Drawn]) -> Callable[Arguments, Drawn]:
    """Let a function draw or save in the style of all figures, and leave matplotlib's settings as they were."""

    @wraps(draw)
    def in_style(*args: Arguments.args, **kwargs: Arguments.kwargs) -> Drawn:
        with style.context(["default", STYLE]), catch_warnings():
            filterwarnings("ignore", _NO_GLYPH)  # in a page the browser has other fonts; see `save_figure` for the rest
            return draw(*args, **kwargs)

    return in_style


@styled
def save_figure(figure: Figure, file: Path) -> str:
    """Write a figure as its file's name says: pdf, svg or png. The same run gives the same bytes.

    Returns the signs of which the file has only boxes, as no font here has them: none for svg, which keeps text.
    """
    form = file.suffix[1:].lower()
    date = {"pdf": "CreationDate", "svg": "Date"}.get(form)
    content = BytesIO()  # matplotlib's own writer of pdf does not survive a full disk
    with catch_warnings(record=True) as warnings:
        filterwarnings("always", _NO_GLYPH)
        figure.savefig(content, format=form, dpi=300, metadata=None if date is None else {date: None})
    write_whole(file, content.getvalue())
    missing = [re.match(_NO_GLYPH, str(warning.message)) for warning in warnings]
    signs = dict.fromkeys(chr(int(found[1])) for found in missing if found is not None)
    return "" if form == "svg" else "".join(signs)


def blank(width_in: float, height_in: float, *, left_in: float = _MARGINS_IN[0]) -> tuple[Figure, Axes]:
    """An empty figure with one pair of axes."""
    _, right, top, bottom = _MARGINS_IN
    figure = Drawing(figsize=(width_in, height_in))
    size = (width_in - left_in - right) / width_in, (height_in - top - bottom) / height_in
    return figure, figure.add_axes((left_in / width_in, bottom / height_in, *size))


def names_beside(names: Sequence[str], width_in: float) -> tuple[list[str], float]:
    """Names as they stand beside the axes of a figure, and the width of the longest in inches. Whatever would leave no
    room for the axes loses its middle."""
    most = int(MOST_FOR_NAMES * width_in / LETTER_IN)
    lines = [" ".join(name.splitlines()) for name in names]
    shown = [line if len(line) <= most else f"{line[: most // 2]}…{line[1 - (most + 1) // 2 :]}" for line in lines]
    return shown, LETTER_IN * max(map(len, shown), default=0)


def entitle(axes: Axes, text: str, *, from_edge: bool = False, **more: Any) -> None:
    """Write above the axes what they show, which takes the place of an upright label. It begins where they begin or,
    where long names stand before them, at the figure's edge."""
    place, figure = axes.get_position(), axes.get_figure()
    assert isinstance(figure, Figure)
    begin = (0.12 / figure.get_figwidth() - place.x0) / place.width if from_edge else 0.0
    axes.set_title(text, x=begin, ha="left", **more)


def name_faults(axes: Axes, faults: Sequence[FaultReport], end_s: float, unit_s: float, height: float) -> None:
    """Write what faults are at this height of the axes: each name begins with its fault, or earlier if it would not end
    with the run. Names that would cover each other are one."""
    figure = axes.get_figure()
    assert isinstance(figure, Figure)
    letter_s = LETTER_IN * end_s / (axes.get_position().width * figure.get_figwidth())
    named: list[tuple[float, str]] = []
    begun = [(on_s[0][0], fault.behaviour or fault.kind) for fault in faults if (on_s := fault.times_s(end_s))]
    for begin_s, kind in sorted(begun):
        at_s, name = begin_s, kind.replace("_", " ")
        if named and min(at_s, end_s - len(name) * letter_s) < named[-1][0] + (1 + len(named[-1][1])) * letter_s:
            at_s, before = named.pop()
            name = before if name in before.split(", ") else f"{before}, {name}"
        named.append((max(0.0, min(at_s, end_s - len(name) * letter_s)), name))
    for at_s, name in named:
        place = at_s / unit_s, height
        axes.annotate(name, place, (3, 0), axes.get_xaxis_transform(), "offset points", color=LOST, va="top")


def thinned(count: int, most: int) -> list[int]:
    """At most `most` of the numbers below `count`, evenly spread, the first and the last among them."""
    return sorted({round(place) for place in np.linspace(0, count - 1, min(most, count)).tolist()})


def add_legend(axes: Axes, entries: Mapping[str, Artist]) -> Legend:
    """Name marks in one line above the axes or, where the title needs that room, below them in a taller figure."""
    figure = axes.get_figure()
    assert isinstance(figure, Figure)
    marks, names = list(entries.values()), list(entries)
    above = axes.legend(marks, names, ncols=len(marks), loc="lower right", bbox_to_anchor=(1.0, 1.0))
    if above.get_window_extent().x0 > axes.title.get_window_extent().x1:
        return above
    corner = (0.1 / figure.get_figwidth(), 0.0)
    for columns in range(len(marks), 0, -1):
        below = axes.legend(
            marks, names, ncols=columns, loc="lower left", bbox_to_anchor=corner, bbox_transform=figure.transFigure
        )
        if below.get_window_extent().x1 <= figure.bbox.x1 or columns == 1:
            _grow(figure, axes, below.get_window_extent().height / figure.dpi)
            break
    return below


def _grow(figure: Figure, axes: Axes, more_in: float) -> None:
    """Make a figure taller at its bottom; its axes stay as large as they are."""
    width_in, height_in = figure.get_size_inches()
    left, bottom, width, height = axes.get_position().bounds
    taller_in = height_in + more_in
    figure.set_size_inches(width_in, taller_in)
    axes.set_position((left, (bottom * height_in + more_in) / taller_in, width, height * height_in / taller_in))


def label_lines(axes: Axes, lines: Sequence[Line2D]) -> None:
    """Write each line's label beside it, where it covers neither another label nor a line. The horizontal axis becomes
    longer if there is no such place; if that does not help either, a legend names the lines, those that look the same
    together."""
    limits = axes.get_xlim()
    for _ in range(1 + MOST_WIDENED):
        texts = [_text(axes, line) for line in lines]
        if _place(axes, texts, [_track(axes, line) for line in lines]):
            return
        for text in texts:
            text.remove()
        _widen(axes)
    axes.set_xlim(limits)
    alike: dict[tuple[object, ...], list[Line2D]] = {}
    for line in lines:
        alike.setdefault((line.get_color(), line.get_linewidth()), []).append(line)
    add_legend(axes, {" and ".join(str(line.get_label()) for line in same): same[0] for same in alike.values()})


def _text(axes: Axes, line: Line2D) -> Text:
    weight = "bold" if line.get_linewidth() > 2 else "normal"
    return axes.text(0, 0, str(line.get_label()), color=str(line.get_color()), weight=weight, va="center")


def _widen(axes: Axes) -> None:
    """Make room of a tenth of the axis at both ends, but none below zero."""
    left, right = (axes.transAxes + axes.transData.inverted()).transform([(-0.1, 0), (1.1, 0)])[:, 0]
    axes.set_xlim(left if left > 0 else None, right)


def _place(axes: Axes, texts: Sequence[Text], tracks: Sequence[FloatArray]) -> bool:
    """Move labels to their lines, each to the best place that is left; False if one covers something there."""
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


def _track(axes: Axes, line: Line2D) -> FloatArray:
    """Points all along a stepped line in pixels, float64[points, 2]."""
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
    """The best of many places for a label along its line, and what is wrong with it: 1 and more if it covers something.

    `boxes` are the axes' frame and the labels there.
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
    """Coordinates of one line that draws many segments: `x0, y0, x1, y1` with a gap after each. It takes a tenth of
    the room that as many lines take."""
    x0, y0, x1, y1 = (np.asarray(each, dtype=np.float64) for each in ends)
    gap = np.full(len(x0), np.nan)
    return np.column_stack((x0, x1, gap)).ravel(), np.column_stack((y0, y1, gap)).ravel()
