"""The figure in which several runs have one curve each, with its legend and the footnotes of each run."""

import re
import textwrap
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from matplotlib.figure import Figure

from quorbit.network.tables.text_files import without_controls
from quorbit.report.figures.canvas import LETTER_IN, add_footnotes, add_legend, new_figure, styled
from quorbit.report.figures.caveat_keys import describe_briefly
from quorbit.report.figures.latency_curves import RunCurve, draw_run_curves, finality_of_run, propagation_of_run
from quorbit.report.number_format import mark_footnotes
from quorbit.report.run_tables import is_overloaded
from quorbit.result.model import Result
from quorbit.result.outcome import SPLIT, STOPPED, UNDECIDED, UNSAFE

MOST_CURVES: Final = 16
"""More curves than this cannot be told apart, and their legend would be larger than the plot."""
_HANDLE_IN: Final = 0.6
"""Width of a legend's entry without its text."""
_UNBROKEN: Final = "\N{NO-BREAK SPACE}"
_OUTCOMES: Final = {
    UNSAFE: "A safety check failed.",
    SPLIT: "The chain split.",
    STOPPED: "The chain stopped.",
    UNDECIDED: "The run ended while no blocks became final.",
}


class SharedFigure(NamedTuple):
    """A kind of figure that several runs can share."""

    title: str
    caption: str
    curve: Callable[[Result], RunCurve | None]
    lacking: str
    """Why a run has no curve."""
    metric: str
    """The key of `result.json` that says where the curve lies."""
    from_zero: bool = False


SHARED_FIGURES: Final[Mapping[str, SharedFigure]] = {
    "finality": SharedFigure(
        "Blocks final (%)",
        "Times are those of the median replica.",
        finality_of_run,
        "no block became final",
        "consensus.finality_ms.p50",
    ),
    "propagation": SharedFigure(
        "Replicas reached (%)",
        "Each curve is the median over a run's blocks.",
        propagation_of_run,
        "too few blocks spread",
        "propagation.t50_ms.p50",
        from_zero=True,
    ),
}


class LabelledRun(NamedTuple):
    """What a figure needs of a run. The result itself may be too large to keep beside many others."""

    label: str
    curve: RunCurve | None
    notes: Sequence[str]

    @classmethod
    def of(cls, label: str, result: Result, name: str, notes: Sequence[str] = ()) -> LabelledRun:
        """Take the curve of the figure `name` from a result, with the result's own caveats after `notes`."""
        curve = SHARED_FIGURES[name].curve(result)
        return cls(label, curve, [*notes, *_doubts(result), *(curve.notes if curve else ())])


def _doubts(result: Result) -> Iterator[str]:
    if result.invalid:
        yield "Invalid: real nodes were too late to say anything about the network."
    if result.partial:
        yield "Partial: stopped before its end."
    elif result.outcome.kind in _OUTCOMES:
        yield _OUTCOMES[result.outcome.kind]
    elif not result.ok:
        yield "A check failed."
    if is_overloaded(result):
        yield "The chain is overloaded."
    yield from (describe_briefly(each.kind, each.summary) for each in result.caveats or ())


def describe_missing(runs: Sequence[LabelledRun], name: str) -> list[str]:
    """Return a sentence that names the runs without a curve in the figure `name`, if there are any."""
    labels = "; ".join(run.label for run in runs if run.curve is None)
    return [f"No curve, because {SHARED_FIGURES[name].lacking}: {labels}."] if labels else []


@styled
def several_runs(runs: Sequence[LabelledRun], name: str, width_in: float, notes: Sequence[str] = ()) -> Figure:
    """Draw the figure `name` for runs of which at least one has a curve. `notes` hold for all of them."""
    drawn = [run for run in runs if run.curve is not None]
    own = list(dict.fromkeys(*run.notes for run in drawn))
    common = [note for note in own if all(note in run.notes for run in drawn)]
    marks = mark_footnotes(note for note in own if note not in common)
    figure, axes = new_figure(width_in, 2.5)
    kind, curves = SHARED_FIGURES[name], [run.curve for run in drawn if run.curve is not None]
    lines = draw_run_curves(axes, curves, kind.title, from_zero=kind.from_zero)
    entries = {}
    for number, (run, line) in enumerate(zip(drawn, lines, strict=True), 1):
        text = _legend_text(run.label, [mark for note, mark in marks.items() if note in run.notes], width_in)
        entries[f"{text} ({number})" if text in entries else text] = line
    add_legend(axes, entries, handlelength=3.0, labelspacing=0.3)
    marked = [f"{mark} {note}" for note, mark in marks.items()]
    general = " ".join([kind.caption, *notes, *common])
    add_footnotes(figure, [without_controls(each) for each in (general, *marked, *describe_missing(runs, name))])
    return figure


def _legend_text(label: str, marks: Sequence[str], width_in: float) -> str:
    """Break a label into lines, but not after a number or before a footnote's mark."""
    words = without_controls(" ".join(label.split()))
    joined = _UNBROKEN.join([re.sub(r"(?<=\d) ", _UNBROKEN, words), *marks])
    return textwrap.fill(joined, int((width_in - _HANDLE_IN) / LETTER_IN)).replace(_UNBROKEN, " ")
