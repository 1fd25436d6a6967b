"""The registry of a run's figures: title, caption, drawing function and the runs to which each applies."""

from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

import numpy as np
from matplotlib.figure import Figure

from quorbit.bounds.run_setup import SHORT_RUN_NS
from quorbit.report.answer.chainless_sentences import has_no_chain
from quorbit.report.figures.block_times import is_mined
from quorbit.report.figures.canvas import FULL_IN, HALF_IN, add_footnotes
from quorbit.report.figures.caveat_keys import describe_briefly
from quorbit.report.figures.contact_timeline import timeline, timeline_summary
from quorbit.report.figures.laser_map import has_busy_lasers, lasers, lasers_summary
from quorbit.report.figures.latency_curves import finality, finality_summary, propagation, propagation_summary
from quorbit.report.figures.link_bars import has_link_bars, links, links_summary
from quorbit.report.figures.message_diagram import has_lines, messages, messages_summary
from quorbit.report.figures.race_diagram import race, race_summary
from quorbit.report.figures.themed_svg import themed_svg
from quorbit.report.figures.timeline import block_durations, blocks, blocks_summary, forks, forks_summary
from quorbit.report.figures.value_curves import values, values_summary
from quorbit.report.races import Races
from quorbit.result.model import Result


class FigureEntry(NamedTuple):
    """Describes one kind of figure: its title and caption, how to draw it, and which runs it suits."""

    title: str
    caption: str
    """Text that explains what the figure shows and how to read it."""
    draw: Callable[..., Figure]
    """Function that draws the figure from a result. Its argument `width_in` is the width in inches."""
    applies: Callable[[Result], bool]
    """Returns True if the figure can be drawn for a run."""
    summary: Callable[[Result], str]
    """Returns a one-sentence description of the figure with its numbers, for screen readers."""
    width_in: float = FULL_IN
    """Width of the figure in the report, in inches."""
    is_informative: Callable[[Result], bool] = lambda result: True
    """Returns False if the figure can be drawn for a run but would be uninformative. Reports then omit it."""


FIGURES: Final[Mapping[str, FigureEntry]] = {
    "timeline": FigureEntry(
        "Timeline",
        "Each pass is a bar in the rows of its satellite and its station. A line follows a block from its proposer to "
        "each replica that received it by the earliest route. The top row spans each block from proposal to finality.",
        timeline,
        lambda result: result.network.storage is not None and not has_no_chain(result),
        timeline_summary,
        is_informative=lambda result: result.engine.virtual_s > SHORT_RUN_NS / 1e9,
    ),
    "race": FigureEntry(
        "A fork: the blocks of one height",
        "Each replica has a lane, grouped by the block that it received first. A line runs from a block's proposal to "
        "its reception, whatever route it took. The block on the final chain has won.",
        race,
        lambda result: bool(Races(result).heights),
        race_summary,
    ),
    "finality": FigureEntry(
        "Finality",
        "The share of blocks that are final within a given time, at the first, the median and the last replica.",
        finality,
        lambda result: result.consensus.finality_ms is not None,
        finality_summary,
        HALF_IN,
    ),
    "propagation": FigureEntry(
        "Propagation",
        "The share of replicas that have received a block within a given time. The line is the median over the "
        "blocks that got as far as its end, and the band covers the middle 90 %.",
        propagation,
        lambda result: result.propagation.t50_ms is not None,
        propagation_summary,
        HALF_IN,
        is_informative=lambda result: len(result.replicas) > 1,
    ),
    "blocks": FigureEntry(
        "Latency over time",
        "The latency of each block, against the time of its proposal. Below it, if transactions have submission times, "
        "is their latency against that time. Shading from the top is the share of them that did not become final.",
        blocks,
        lambda result: len(result.blocks) > 0,
        blocks_summary,
        is_informative=lambda result: bool(np.isfinite(block_durations(result)[1]).any()),
    ),
    "values": FigureEntry(
        "Values that the protocol measured",
        "A name has a curve for each honest replica. Names that differ only after a slash share a panel, and each "
        "has the mean of the replicas. Of many curves, those farthest from the median are coloured.",
        values,
        lambda result: bool(result.measured),
        values_summary,
    ),
    "forks": FigureEntry(
        "Forks",
        "The block tree. Each block is joined to its parent, and competing blocks are in separate lanes.",
        forks,
        lambda result: len(result.blocks) > 0 and (is_mined(result) or result.consensus.stale_blocks > 0),
        forks_summary,
    ),
    "messages": FigureEntry(
        "One block, message by message",
        "Each replica has a lane, in the order in which they received the block. A line runs from the sending of a "
        "message to its arrival. Faint lines are messages about other blocks. A broadcast that replicas relay, as in "
        "gossip, has no lines.",
        messages,
        lambda result: result.recorded.blocks > 0 and len(result.messages) > 0,
        messages_summary,
        is_informative=has_lines,
    ),
    "lasers": FigureEntry(
        "Load of inter-satellite links",
        "A flat map of the shell with the most inter-satellite traffic. Each column is an orbital plane. Thicker "
        "lines carried more bytes.",
        lasers,
        has_busy_lasers,
        lasers_summary,
    ),
    "links": FigureEntry(
        "Load of the busiest links",
        "The total traffic of each link during the run.",
        links,
        has_link_bars,
        links_summary,
    ),
}
"""All figures, in the order of the report."""


def figures_of(result: Result) -> list[str]:
    """Return the names of the figures that can be drawn for a run."""
    return [name for name, entry in FIGURES.items() if entry.applies(result)]


def standalone_figure(result: Result, name: str, /, **options: Any) -> Figure:
    """Draw the figure `name` for use outside the report, with the run's caveats below it."""
    entry = FIGURES[name]
    figure = entry.draw(result, **{"width_in": entry.width_in, **options})
    briefs = dict.fromkeys(describe_briefly(each.kind, each.summary) for each in result.caveats or ())
    add_footnotes(figure, [" ".join(briefs)] if briefs else [])
    return figure


def figure_svg(result: Result, name: str, id_suffix: str = "", **options: Any) -> str:
    """Render the figure `name` of a run as SVG. The output is reproducible, and follows a page's light or dark theme.

    To embed one figure twice in a page, pass an `id_suffix` that keeps its element ids unique.
    """
    # The colours are the CSS variables of `figures.css`.
    entry = FIGURES[name]
    figure = entry.draw(result, **{"width_in": entry.width_in, **options})
    return themed_svg(figure, name + id_suffix, entry.title, entry.summary(result))


class Gallery:
    """The figures of one run as methods: `result.plot.finality()`, or `result.plot.messages(block=3, width_in=7)`."""

    def __init__(self, result: Result) -> None:
        self._result = result

    def __getattr__(self, name: str) -> Callable[..., Figure]:
        if name not in FIGURES:
            raise AttributeError(f"there is no figure {name!r}, only {', '.join(FIGURES)}")
        return self._draw(name)

    def __dir__(self) -> list[str]:
        """Return the names of the run's figures, for tab completion."""
        return figures_of(self._result)

    def _draw(self, name: str) -> Callable[..., Figure]:
        entry = FIGURES[name]

        def draw(**options: Any) -> Figure:
            if not entry.applies(self._result):
                raise ValueError(f"this run has no figure {name!r}, only {', '.join(figures_of(self._result))}")
            return standalone_figure(self._result, name, **options)

        draw.__doc__ = entry.caption
        return draw
