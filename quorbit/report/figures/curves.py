"""How soon: finality over blocks, and propagation over replicas, each beside the least that the network allows."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

import numpy as np
from matplotlib.ticker import PercentFormatter

from quorbit.measure.statistics import MS
from quorbit.network.arrays import BoolArray, FloatArray
from quorbit.report.digits import time_text
from quorbit.report.figures.block_times import at_shares, block_times
from quorbit.report.figures.canvas import (
    DASHES,
    DIM,
    FINAL,
    HALF_IN,
    HELD,
    OTHER,
    VOTE,
    blank,
    entitle,
    label_lines,
    styled,
    thinned,
)  # fmt: skip
from quorbit.report.figures.scales import number_axis, span_times, with_unit
from quorbit.report.repeating import finds_routes
from quorbit.scenario.places import place_of
from quorbit.time_units import unit_of

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure
    from matplotlib.lines import Line2D

    from quorbit.result.model import Result

MOST_STEPS: Final = 120
"""Number of steps of a curve: as many as can be told apart."""
APART: Final = 0.03
"""Share of the axis by which the first or the last replica must differ from the median one to have its own line."""
LIGHT_BLOCKS: Final = 12
"""Number of blocks, spread over the run, for which the way of light alone is looked up."""
MOST_LIGHT: Final = 400
"""Number of replicas up to which that is done: routes between more take seconds."""


# Finality


@styled
def finality(result: Result, width_in: float = HALF_IN) -> Figure:
    """Draw the share of blocks that are final after a time: for the first, the median and the last replica."""
    figure, axes = blank(width_in, 2.5)
    curves = finality_curves(result)
    unit = unit_of(max(_reached(ms)[-1] for ms in curves.values()))
    curves = {name: ms / unit.ms for name, ms in curves.items()}
    ends = [(values[0], _reached(values)[-1]) for values in curves.values()]
    spread = span_times(axes, min(ends)[0], float(np.median(curves["median"])), max(high for _, high in ends), unit)
    least = curves.pop("least possible", None)
    lines = [
        _shares(axes, values, name, color=FINAL, linewidth=2.4 if name not in ("first", "last") else 0.9)
        for name, values in _told_apart(curves, APART * spread).items()
    ]
    if least is not None:
        lines.append(_shares(axes, least, "least possible", color=DIM, linewidth=1.2, linestyle=DASHES))
    _percent(axes, "of blocks are final, by replica", with_unit(axes.xaxis, unit, "from proposal to commit"))
    label_lines(axes, lines)
    return figure


def _told_apart(curves: Mapping[str, FloatArray], least: float) -> dict[str, FloatArray]:
    """The curves of the first, median and last replica by their names; one that is nowhere `least` away from the median
    shares its line."""
    median = curves["median"]
    own = {name for name in ("first", "last") if name in curves and np.abs(curves[name] - median).max() >= least}
    same = [name for name in ("first", "median", "last") if name in curves and name not in own]
    together = "every" if len(same) == 3 else " and ".join(same)
    named = {"first": curves["first"]} if "first" in own else {}
    named[together] = median
    return named | ({"last": curves["last"]} if "last" in own else {})


def finality_curves(result: Result) -> dict[str, FloatArray]:
    """Times in ms until blocks were final, ascending: for the first, the median and the last replica, and the least
    possible for the median where a bound is known. Those that the last one never committed are infinite; it has no
    curve if it committed none."""
    finality_ns = result.blocks["finality_ns"].to_numpy()
    final = ~np.isnan(finality_ns.astype(np.float64))
    times = block_times(result)
    first, last = at_shares(times.committed_ms[final], times.base[final], np.array([0.0, 1.0])).T
    curves = {"first": first, "median": finality_ns[final] / MS}
    if np.isfinite(last).any():
        curves["last"] = last
    bound_ns = result.blocks["bound_ns"].drop_null().to_numpy()
    if len(bound_ns):
        curves["least possible"] = bound_ns / MS
    elif result.bound.finality_ms is not None:
        curves["least possible"] = np.array([result.bound.finality_ms])
    return {name: np.sort(ms) for name, ms in curves.items()}


def finality_summary(result: Result) -> str:
    """The figure in one sentence."""
    took, bound = result.consensus.finality_ms, result.bound.finality_ms
    assert took is not None
    least = "" if bound is None else f"; the least possible is {time_text(bound)} on average"
    return (
        f"Half of the {took.count:,} final blocks are final for the median replica within {time_text(took.p50)}, "
        f"99 % within {time_text(took.p99)}{least}."
    )


# Propagation


@styled
def propagation(result: Result, width_in: float = HALF_IN) -> Figure:
    """Draw the share of replicas that hold a block after a time: the median over blocks, with the middle 90 %."""
    figure, axes = blank(width_in, 2.5)
    curves = propagation_curves(result)
    light = light_curves(result)
    unit = unit_of(max(float(curve[-1, 3]) for curve in curves.values()))
    scale = unit.ms
    lines: list[Line2D] = []
    for colour, (place, curve) in zip((HELD, VOTE, OTHER), curves.items(), strict=False):
        share, low, median, high = np.vstack((curve[:1] * [0, 1, 0, 1], curve)).T / [[1], [scale], [scale], [scale]]
        axes.fill_betweenx(share, low, high, step="pre", color=colour, alpha=0.2, lw=0)
        name = place if len(curves) > 1 else "measured"
        lines += axes.plot(median, share, drawstyle="steps-post", color=colour, lw=1.8, label=name)
        if place in light:
            share, way = np.vstack(([0, 0], light[place][:, [0, 2]])).T
            dashed = axes.plot(way / scale, share, drawstyle="steps-post", color=DIM, lw=1.1, ls=DASHES)
            dashed[0].set_label("light alone" if result.network.storage is None else "contacts alone")
            lines += dashed if len(lines) == 1 else []  # one label is enough
    number_axis(axes.xaxis, unit)
    axes.set_xlim(0, None)
    _percent(axes, "of replicas hold the block", f"{unit.name} from its proposal")
    label_lines(axes, lines)
    return figure


def propagation_curves(result: Result) -> dict[str, FloatArray]:
    """When each share of the replicas at a class of place held a block: float64[shares, 4], the share, and the 5th,
    50th and 95th percentile in ms over the blocks that got so far."""
    times = block_times(result)
    curves = {place: _over_blocks(times.held_ms, times.base & there) for place, there in _places(result).items()}
    return {place: curve for place, curve in curves.items() if len(curve)}


def light_curves(result: Result) -> dict[str, FloatArray]:
    """The same, for the same replicas, with nothing but the delays of the least-delay routes, or the waits for
    contacts, over some blocks. Empty where there are no orbits, or too many replicas or satellites."""
    if not result.scenario.shell or len(result.replicas) > MOST_LIGHT or not finds_routes(result):
        return {}
    some = thinned(len(result.blocks), LIGHT_BLOCKS)
    chosen = result.blocks.take(some)
    proposed_ns, proposer = (chosen[name].to_numpy() for name in ("proposed_ns", "proposer"))
    ways_ms = result.sky.network.travel_ms(proposed_ns, proposer)[:, : len(result.replicas)]
    base = block_times(result).base[some]
    return {place: _over_blocks(ways_ms, base & there) for place, there in _places(result).items()}


def _places(result: Result) -> dict[str, BoolArray]:
    """The honest replicas at each class of place, bool[replicas]."""
    places = np.array([place_of(endpoint) for endpoint in result.replicas["endpoint"].to_pylist()])
    honest = result.replicas["honest"].to_numpy()
    return {str(place): honest & (places == place) for place in np.unique(places) if (honest & (places == place)).any()}


def _over_blocks(times_ms: FloatArray, base: BoolArray) -> FloatArray:
    """Each share of a base, and the 5th, 50th and 95th percentile of the time at which it was reached, over the blocks
    that got so far; without the shares that fewer than half of all blocks reached."""
    steps = thinned(int(base.sum(axis=1).max(initial=1)), MOST_STEPS)
    shares = (np.array(steps) + 1) / (steps[-1] + 1)
    reached = np.sort(at_shares(times_ms, base, shares), axis=0)
    count = np.isfinite(reached).sum(axis=0)
    usual = 2 * count >= max(1, len(reached))
    rank = np.ceil(np.array([[0.05], [0.5], [0.95]]) * count[usual]).astype(np.int64) - 1
    return np.vstack((shares[usual], np.take_along_axis(reached[:, usual], rank, axis=0))).T


def propagation_summary(result: Result) -> str:
    """The figure in one sentence."""
    shares = (("half", result.propagation.t50_ms), ("90 %", result.propagation.t90_ms))
    reached = [f"{share} of the replicas hold it within {time_text(ms.p50)}" for share, ms in shares if ms is not None]
    return f"Of a typical block, {' and '.join(reached)}."


# Both


def _shares(axes: Axes, ascending: FloatArray, label: str, **looks: Any) -> Line2D:
    """Draw the share of values that a value reaches."""
    reached = _reached(ascending)
    kept = np.array(thinned(len(reached), MOST_STEPS))
    x, y = [reached[0], *reached[kept]], [0.0, *(kept + 1) / len(ascending)]
    (line,) = axes.plot(x, y, drawstyle="steps-post", label=label, **looks)
    return line


def _reached(ms: FloatArray) -> FloatArray:
    """The times of what happened at all."""
    return ms[np.isfinite(ms)]


def _percent(axes: Axes, of: str, along: str) -> None:
    axes.set_ylim(0, 1.005)
    axes.set_yticks([0, 0.25, 0.5, 0.75, 1])
    axes.yaxis.set_major_formatter(PercentFormatter(1, symbol=" %"))
    entitle(axes, of)
    axes.set_xlabel(along)
