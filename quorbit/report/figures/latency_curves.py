"""Cumulative curves of finality and block propagation: of one run with its lower bounds, or of several runs."""

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

import numpy as np
from matplotlib.figure import Figure
from matplotlib.ticker import PercentFormatter
lazy from matplotlib.axes import Axes
lazy from matplotlib.lines import Line2D

from quorbit.measure.running_chain import final_after
from quorbit.measure.statistics import MS
from quorbit.network.arrays import BoolArray, FloatArray
from quorbit.report.figures.block_times import BlockTimes, block_times, times_to_reach_shares
from quorbit.report.figures.canvas import (
    DASHES,
    DIM,
    FINAL,
    HALF_IN,
    HELD,
    OTHER,
    VOTE,
    evenly_spaced_indices,
    label_lines,
    new_figure,
    series_style,
    set_axes_title,
    styled,
)  # fmt: skip
from quorbit.report.figures.scales import format_axis_ticks, set_time_range, thin_time_labels, with_unit
from quorbit.report.number_format import time_text
from quorbit.report.replay import can_recompute_routes
from quorbit.report.run_tables import IN_FLIGHT, MOST
from quorbit.result.model import Result
from quorbit.scenario.name_lookup import place_of
from quorbit.scenario.quantities import seconds
from quorbit.time_units import TimeUnit, unit_of

MOST_STEPS: Final = 120
"""Maximum number of steps in a curve; more would not be visible."""
MIN_SEPARATION: Final = 0.03
"""The first or last replica gets its own curve if it differs from the median by this share of the axis."""
LONG_TAIL_RATIO: Final = 10
"""The axis of propagation is logarithmic if the slow blocks take this many times the median, as after a partition."""
BOUND_SAMPLE_BLOCKS: Final = 12
"""Number of blocks, spread over the run, for which the pure propagation delay is computed."""
MAX_BOUND_REPLICAS: Final = 400
"""Largest committee for which the pure propagation delay is drawn; routing for more replicas takes seconds."""
MARKERS_PER_CURVE: Final = 3


class RunCurve(NamedTuple):
    """The one curve that stands for a run beside others: by each of the times `ms`, it has risen to that `share`."""

    ms: FloatArray
    share: FloatArray
    notes: Sequence[str] = ()
    """Sentences on what the curve counts or leaves out."""


def _counted_times(result: Result) -> BlockTimes:
    """Return the times of all blocks, with no replica counting for those of a lead-in."""
    times = block_times(result)
    times.base[times.proposed_ns < seconds(result.engine.lead_in_s or 0.0)] = False
    return times


# Finality


@styled
def finality(result: Result, width_in: float = HALF_IN) -> Figure:
    """Plot the cumulative distribution of the time from a block's proposal to its commit."""
    figure, axes = new_figure(width_in, 2.5)
    curves = finality_curves(result)
    unit = unit_of(max(_finite(ms)[-1] for ms in curves.values()))
    curves = {name: ms / unit.ms for name, ms in curves.items()}
    ends = [(values[0], _finite(values)[-1]) for values in curves.values()]
    spread = set_time_range(axes, min(ends)[0], float(np.median(curves["median"])), max(high for _, high in ends), unit)
    least = curves.pop("lower bound", None)
    lines = [
        _draw_cdf(axes, values, name, color=FINAL, linewidth=2.4 if name not in ("first", "last") else 0.9)
        for name, values in _merge_similar_curves(curves, MIN_SEPARATION * spread).items()
    ]
    if least is not None:
        lines.append(_draw_cdf(axes, least, "lower bound", color=DIM, linewidth=1.2, linestyle=DASHES))
    state = "final" if result.running.depth is None else f"{result.running.depth:,} deep"
    scope = "after the first epoch" if result.running.warm_up_s else "by replica"
    _label_percent_axes(axes, f"Blocks {state} (%), {scope}", with_unit(axes.xaxis, unit, "Time since proposal"))
    label_lines(axes, lines)
    thin_time_labels(axes)
    return figure


def _merge_similar_curves(curves: Mapping[str, FloatArray], least: float) -> dict[str, FloatArray]:
    """Merge the finality curves that would be indistinguishable in a plot, and return the rest by label.

    The curves "first" and "last" are each merged into "median" if they stay closer to it than the distance `least`.
    """
    median = curves["median"]
    own = {name for name in ("first", "last") if name in curves and np.abs(curves[name] - median).max() >= least}
    same = [name for name in ("first", "median", "last") if name in curves and name not in own]
    together = "all" if len(same) == 3 else " and ".join(same)
    named = {"first": curves["first"]} if "first" in own else {}
    named[together] = median
    return named | ({"last": curves["last"]} if "last" in own else {})


def finality_curves(result: Result) -> dict[str, FloatArray]:
    """Return the data of the finality plot, as {curve label: sorted times in ms from proposal to commit}.

    The labels "first", "median" and "last" say which replica's commit is timed. A "lower bound" curve is added if the
    bound is known.
    """
    # Only final blocks are included. A commit that never happened has an infinite time. "last" is omitted if no block
    # was committed by every replica.
    finality_ns = result.blocks["finality_ns"].to_numpy()
    final = final_after(result.blocks, result.counts_from_s)
    times = _counted_times(result)
    first, last = times_to_reach_shares(times.committed_ms[final], times.base[final], np.array([0.0, 1.0])).T
    curves = {"first": first, "median": finality_ns[final] / MS}
    if np.isfinite(last).any():
        curves["last"] = last
    bound_ns = result.blocks["bound_ns"].drop_null().to_numpy()
    if len(bound_ns):
        curves["lower bound"] = bound_ns / MS
    elif result.bound.finality_ms is not None:
        curves["lower bound"] = np.array([result.bound.finality_ms])
    return {name: np.sort(ms) for name, ms in curves.items()}


def finality_of_run(result: Result) -> RunCurve | None:
    """Return the curve of a run's median replica, or None if it has no final block."""
    running = result.running
    if not final_after(result.blocks, result.counts_from_s).any():
        return None
    notes = [] if running.depth is None else [f"A block counts as final when it is {running.depth:,} deep."]
    if running.warm_up_s:
        notes.append("The first epoch is left out.")
    return RunCurve(*_cdf_steps(finality_curves(result)["median"]), notes)


def finality_summary(result: Result) -> str:
    took, bound = result.running.finality_ms, result.bound.finality_ms
    assert took is not None
    least = "" if bound is None else f"; the lower bound is {time_text(bound)} on average"
    return (
        f"Half of the {took.count:,} final blocks are final for the median replica within {time_text(took.p50)}, "
        f"99 % within {time_text(took.p99)}{least}."
    )


# Propagation


@styled
def propagation(result: Result, width_in: float = HALF_IN) -> Figure:
    """Plot the fraction of replicas that have received a block against the time since its proposal.

    The plot shows the median over all blocks, and the range of the middle 90 % of blocks.
    """
    figure, axes = new_figure(width_in, 2.5)
    curves = propagation_curves(result)
    light = propagation_delay_curves(result)
    typical_ms, slow_ms = (max(float(curve[-1, column]) for curve in curves.values()) for column in (2, 3))
    unit = unit_of(slow_ms)
    scale = unit.ms
    lines: list[Line2D] = []
    for colour, (place, curve) in zip((HELD, VOTE, OTHER), curves.items(), strict=False):
        share, low, median, high = np.vstack((curve[:1] * [0, 1, 0, 1], curve)).T / [[1], [scale], [scale], [scale]]
        axes.fill_betweenx(share, low, high, step="pre", color=colour, alpha=0.2, lw=0)
        name = place if len(curves) > 1 else _name_sample(result, share[-1]) or "this run"
        lines += axes.plot(median, share, drawstyle="steps-post", color=colour, lw=1.8, label=name)
        if place in light:
            share, way = np.vstack(([0, 0], light[place][:, [0, 2]])).T
            dashed = axes.plot(way / scale, share, drawstyle="steps-post", color=DIM, lw=1.1, ls=DASHES)
            dashed[0].set_label("propagation delay only" if result.network.storage is None else "contacts only")
            lines += dashed if len(lines) == 1 else []  # one label is enough
    medians_ms = np.concatenate([curve[:, 2] for curve in (*curves.values(), *light.values())])
    _set_range_from_zero(axes, medians_ms, typical_ms, slow_ms, unit)
    _label_percent_axes(axes, "Replicas reached (%)", with_unit(axes.xaxis, unit, "Time since proposal"))
    label_lines(axes, lines)
    thin_time_labels(axes)
    return figure


def _name_sample(result: Result, share: float) -> str:
    """Count the blocks of a curve that ends at `share` of the replicas, or return "" unless many are left out."""
    times = _counted_times(result)
    count = int(np.isfinite(times_to_reach_shares(times.held_ms, times.base, np.array([share]))).sum())
    proposed = result.consensus.proposed_blocks
    return f"{count:,} of {proposed:,} blocks" if count + IN_FLIGHT < MOST * proposed else ""


def propagation_of_run(result: Result) -> RunCurve | None:
    """Return the curve of a run's median block over all its honest replicas, or None if no block spread."""
    if result.propagation.t50_ms is None:
        return None
    times = _counted_times(result)
    curve = _percentiles_over_blocks(times.held_ms, times.base)
    if not len(curve):
        return None
    share, _, median_ms, _ = curve.T
    notes = [] if share[-1] == 1 else [f"Most blocks reached no more than {100 * share[-1]:.3g} % of the replicas."]
    if sample := _name_sample(result, share[-1]):
        notes.append(f"Only {sample} got as far as the curve's end.")
    return RunCurve(np.r_[median_ms[0], median_ms], np.r_[0.0, share], notes)


def propagation_curves(result: Result) -> dict[str, FloatArray]:
    """Return curves of how fast blocks spread, one for each kind of replica location, such as orbit or ground.

    Each row of a curve is (fraction of replicas, p5, p50, p95). The percentiles are of the time in ms that blocks took
    to reach that fraction.
    """
    times = _counted_times(result)
    is_public = (np.isfinite(times.held_ms) & times.base).any(axis=1)  # a selfish miner may keep most blocks secret
    curves = {
        place: _percentiles_over_blocks(times.held_ms[is_public], (times.base & there)[is_public])
        for place, there in _replicas_by_location(result).items()
    }
    return {place: curve for place, curve in curves.items() if len(curve)}


def propagation_delay_curves(result: Result) -> dict[str, FloatArray]:
    """Return the fastest possible block propagation, as one curve for each kind of location, such as orbit or ground.

    Each row of a curve is a fraction of the replicas, then the 5th, 50th and 95th percentile of the time in ms to reach
    it. Returns {} if the run has no satellites or is too large.
    """
    # These lower bounds count only signal travel time and waiting for a link. They use a sample of the blocks.
    if not result.scenario.shell or result.committee_size > MAX_BOUND_REPLICAS or not can_recompute_routes(result):
        return {}
    some = evenly_spaced_indices(len(result.blocks), BOUND_SAMPLE_BLOCKS)
    chosen = result.blocks.take(some)
    proposed_ns, proposer = (chosen[name].to_numpy() for name in ("proposed_ns", "proposer"))
    ways_ms = np.take_along_axis(result.sky.network.travel_ms(proposed_ns, proposer), result.voters[some], axis=1)
    base = _counted_times(result).base[some]
    return {
        place: _percentiles_over_blocks(ways_ms, base & there[some])
        for place, there in _replicas_by_location(result).items()
    }


def _replicas_by_location(result: Result) -> dict[str, BoolArray]:
    """Return a mask of the honest voters for each kind of location, such as orbit or ground.

    Each mask is indexed [block, voter], because the committee may change between blocks.
    """
    places = np.array([place_of(endpoint) for endpoint in result.replicas["endpoint"].to_pylist()])
    honest = result.replicas["honest"].to_numpy()
    masks = {str(place): (honest & (places == place))[result.voters] for place in np.unique(places)}
    return {place: mask for place, mask in masks.items() if mask.any()}


def _percentiles_over_blocks(times_ms: FloatArray, base: BoolArray) -> FloatArray:
    """Return a curve of block propagation: how long blocks took to reach each fraction of the replicas.

    Each row is (fraction, 5th percentile, median, 95th percentile). `times_ms[block, replica]` has the arrival times,
    and the mask `base` selects those that count.
    """
    # A fraction that most blocks never reached gets no row. All rows are of the same blocks, namely those that reached
    # the last row's fraction: otherwise the curve would run backwards where slow blocks drop out.
    times_ms, base = times_ms[base.any(axis=1)], base[base.any(axis=1)]
    steps = evenly_spaced_indices(int(base.sum(axis=1).max(initial=1)), MOST_STEPS)
    shares = (np.array(steps) + 1) / (steps[-1] + 1)
    reached = times_to_reach_shares(times_ms, base, shares)
    usual = 2 * np.isfinite(reached).sum(axis=0) >= max(1, len(reached))
    if not usual.any():
        return np.zeros((0, 4))
    reached = reached[:, usual]
    complete = reached[np.isfinite(reached[:, -1])]
    return np.vstack((shares[usual], np.quantile(complete, [0.05, 0.5, 0.95], axis=0, method="inverted_cdf"))).T


def propagation_summary(result: Result) -> str:
    shares = (("half", result.propagation.t50_ms), ("90 %", result.propagation.t90_ms))
    reached = [f"{share} of the replicas within {time_text(ms.p50)}" for share, ms in shares if ms is not None]
    return f"A typical block reaches {' and '.join(reached)}."


# Helpers of both figures


def draw_run_curves(axes: Axes, curves: Sequence[RunCurve], title: str, *, from_zero: bool) -> list[Line2D]:
    """Draw the curves of several runs, so that they stay apart in greyscale and where they coincide."""
    slow_ms = max(float(curve.ms[-1]) for curve in curves)
    medians_ms = [float(curve.ms[np.searchsorted(curve.share, curve.share[-1] / 2)]) for curve in curves]
    typical_ms = min(filter(None, medians_ms), default=0.0)
    unit = unit_of(slow_ms)
    lines: list[Line2D] = []
    for number, curve in enumerate(curves):
        parts = (np.arange(MARKERS_PER_CURVE) + (number + 1) / (len(curves) + 1)) / MARKERS_PER_CURVE
        ms, share, marked = _with_points_at(curve, parts)
        looks = series_style(number, number, number)
        lines += axes.plot(ms / unit.ms, share, drawstyle="steps-post", markevery=marked, **looks)
    drawn_ms = np.concatenate([curve.ms for curve in curves])
    if from_zero:
        _set_range_from_zero(axes, drawn_ms, typical_ms, slow_ms, unit)
    else:
        set_time_range(axes, drawn_ms.min() / unit.ms, typical_ms / unit.ms, slow_ms / unit.ms, unit)
    scale = ", logarithmic" if axes.get_xscale() == "log" else ""
    _label_percent_axes(axes, title, with_unit(axes.xaxis, unit, "Time since proposal") + scale)
    thin_time_labels(axes)
    return lines


def _with_points_at(curve: RunCurve, parts: FloatArray) -> tuple[FloatArray, FloatArray, list[int]]:
    """Add points to a curve's steps, at `parts` of its rise. Returns its times, its shares, and the new indices."""
    at_once = curve.share[curve.ms == 0].max(initial=0.0)  # the proposer's step lies on the axis, or off a log axis
    heights = at_once + parts * (curve.share[-1] - at_once)
    places = np.searchsorted(curve.share, heights)
    added = places + np.arange(len(heights))
    return np.insert(curve.ms, places, curve.ms[places]), np.insert(curve.share, places, heights), added.tolist()


def _set_range_from_zero(axes: Axes, drawn_ms: FloatArray, typical_ms: float, slow_ms: float, unit: TimeUnit) -> None:
    """Let the time axis begin at zero, or make it logarithmic if `slow_ms` would hide what happens at `typical_ms`."""
    if 0 < LONG_TAIL_RATIO * typical_ms < slow_ms:
        set_time_range(axes, drawn_ms[drawn_ms > 0].min() / unit.ms, typical_ms / unit.ms, slow_ms / unit.ms, unit)
    else:
        format_axis_ticks(axes.xaxis, unit)
        axes.set_xlim(0, None)


def _draw_cdf(axes: Axes, ascending: FloatArray, label: str, **looks: Any) -> Line2D:
    """Draw the empirical cumulative distribution of sorted values."""
    (line,) = axes.plot(*_cdf_steps(ascending), drawstyle="steps-post", label=label, **looks)
    return line


def _cdf_steps(ascending: FloatArray) -> tuple[FloatArray, FloatArray]:
    reached = _finite(ascending)
    kept = np.array(evenly_spaced_indices(len(reached), MOST_STEPS))
    return np.r_[reached[0], reached[kept]], np.r_[0.0, (kept + 1) / len(ascending)]


def _finite(ms: FloatArray) -> FloatArray:
    """Return the finite times, dropping those of events that never happened."""
    return ms[np.isfinite(ms)]


def _label_percent_axes(axes: Axes, of: str, along: str) -> None:
    axes.set_ylim(0, 1.005)
    axes.set_yticks([0, 0.25, 0.5, 0.75, 1])
    axes.yaxis.set_major_formatter(PercentFormatter(1, symbol=""))
    set_axes_title(axes, of)
    axes.set_xlabel(along)
