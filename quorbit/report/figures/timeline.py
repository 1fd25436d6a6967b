"""Figures of a run over time: the latency of each block with faults and view changes, and the tree of forks."""

import itertools
from collections.abc import Sequence
from typing import Final, NamedTuple

import numpy as np
import pyarrow.compute as pc
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
lazy from matplotlib.artist import Artist
lazy from matplotlib.axes import Axes

from quorbit.measure.stalls import Stalls
from quorbit.measure.statistics import MS
from quorbit.network.arrays import SECOND_NS, BoolArray, FloatArray, IntArray
from quorbit.report.figures.block_times import block_times, is_mined, times_to_reach_shares
from quorbit.report.figures.canvas import (
    DIM,
    FINAL,
    FULL_IN,
    LOST,
    PAPER,
    VOTE,
    add_axes_below,
    add_legends,
    fault_spans_s,
    label_faults,
    new_figure,
    segments,
    set_axes_title,
    styled,
)  # fmt: skip
from quorbit.report.figures.scales import LOG_SCALE_RATIO, format_axis_ticks, limits_for_equal_values, with_unit
from quorbit.report.figures.transaction_latency import (
    LATENCY_PANEL_IN,
    draw_transaction_latency,
    transaction_latency_summary,
)
from quorbit.report.membership_rows import epoch_starts_s
from quorbit.report.number_format import counted, format_seconds, format_time_range
from quorbit.result.outcome import on_main_chain, unsent_blocks
from quorbit.result.run_stalls import stalls_of
from quorbit.time_units import clock_unit, format_duration, unit_of
lazy from quorbit.result.model import Result

UNDECIDED: Final = "not final by the end"
MOST_CHANGES: Final = 40
"""Link changes and epochs get vertical lines only if there are at most this many; more would hide the data."""
CROWDED: Final = 80
"""Blocks per inch above which smaller markers are used."""
MOST_IN_TREE: Final = 80
"""Number of blocks in a fork tree that is ten inches wide. For a longer run, the part with most forks is shown."""


DATA_HEIGHT_SHARE: Final = 0.82
"""Share of the axes' height used for block latencies. The strip above it shows faults and unfinished blocks."""


# Every block


@styled
def blocks(result: Result, width_in: float = FULL_IN) -> Figure:
    """Draw each block's latency against the time of its proposal, with faults, view changes and link changes.

    A run with transactions has their latency in a second panel.
    """
    figure, axes = new_figure(width_in, 2.7)
    at_s, took_ms = block_durations(result)
    tree = block_tree(result)
    bound_ms = result.blocks["bound_ns"].to_numpy().astype(np.float64) / MS
    known = np.isfinite(took_ms)
    unit, clock = unit_of(took_ms[known].max(initial=0.0)), clock_unit(result.engine.virtual_s)
    at = at_s / clock.s
    size = 2.8 if len(at_s) < CROWDED * width_in else 1.6
    bounded = known & np.isfinite(bound_ms)
    if bounded.any():
        gaps = segments(at[bounded], bound_ms[bounded] / unit.ms, at[bounded], took_ms[bounded] / unit.ms)
        axes.plot(*gaps, color=DIM, lw=0.6, alpha=0.7, label="gap to lower bound")
    for chosen, marker, colour, inside, name in (
        (known & tree.final, "o", FINAL, FINAL, "final"),
        (known & tree.stale, "x", LOST, LOST, "stale"),
        (known & tree.undecided, "o", DIM, "none", UNDECIDED),
    ):
        gid = "dots" if name == "final" else None  # `themed_svg` merges these many markers into one path
        marks = at[chosen], took_ms[chosen] / unit.ms
        axes.plot(*marks, marker, color=colour, mfc=inside, ms=size, mew=0.9, label=name, gid=gid)
    if known.any() and took_ms[known].max() > LOG_SCALE_RATIO * np.median(took_ms[known]) > 0:
        axes.set_yscale("log")
    elif known.any():
        drawn = np.append(took_ms[known], bound_ms[bounded]) / unit.ms
        if (ends := limits_for_equal_values(drawn.min(), drawn.max())) is not None:
            axes.set_ylim(ends)
    format_axis_ticks(axes.yaxis, unit)
    if not known.any():
        axes.set_yticks([])
    until = "Propagation to 90 %" if is_mined(result) else "Finality"
    set_axes_title(axes, with_unit(axes.yaxis, unit, until))
    _mark_events(axes, result, at_s[~known & tree.stale], at_s[~known & ~tree.stale & ~_is_discarded(result)])
    end = result.engine.virtual_s / clock.s
    axes.set_xlim(-0.004 * end, 1.004 * end)
    format_axis_ticks(axes.xaxis, clock)
    if result.engine.lead_in_s:
        axes.axvspan(0, result.engine.lead_in_s / clock.s, color=DIM, alpha=0.14, lw=0, label="lead-in")
    since = f" since {flown_s:,.10g} s of flight" if (flown_s := result.scenario.flown_s) else ""
    panels = [axes, _add_transactions(axes, result)] if len(result.latency_windows) else [axes]
    panels[-1].set_xlabel(f"Time{since} ({clock.name})")
    _legend(*panels)
    return figure


def _add_transactions(above: Axes, result: Result) -> Axes:
    """Add the panel of transaction latency below that of the blocks, with the same faults and lead-in."""
    axes, clock = add_axes_below(above, LATENCY_PANEL_IN), clock_unit(result.engine.virtual_s)
    draw_transaction_latency(axes, result.latency_windows, clock)
    edges_s = np.array(fault_spans_s(result.faults, result.engine.virtual_s)).ravel()
    axes.vlines(edges_s / clock.s, 0, 1, color=LOST, alpha=0.4, lw=0.7, transform=axes.get_xaxis_transform())
    if result.engine.lead_in_s:
        axes.axvspan(0, result.engine.lead_in_s / clock.s, color=DIM, alpha=0.14, lw=0)
    return axes


def block_durations(result: Result) -> tuple[FloatArray, FloatArray]:
    """Return two arrays with one entry per block: the proposal time in seconds, and the latency in ms.

    Latency normally lasts until the median replica commits the block. For longest-chain protocols, it lasts until 90 %
    of the replicas have received the block. It is infinite if that never happened.
    """
    at_s = result.blocks["proposed_ns"].to_numpy() / SECOND_NS
    times = block_times(result)
    reached_ms, share = (times.held_ms, 0.9) if is_mined(result) else (times.committed_ms, 0.5)
    return at_s, times_to_reach_shares(reached_ms, times.base, np.array([share]))[:, 0]


def _is_discarded(result: Result) -> BoolArray:
    """Return a mask of the blocks that extend a chain past the end of their epoch, or were sent to nobody."""
    discarded: BoolArray = (result.blocks["height"].to_numpy() == 0) & (result.epochs is not None)
    return discarded | unsent_blocks(result.blocks, result.consensus.main_chain)


def _mark_events(axes: Axes, result: Result, stale_s: FloatArray, never_s: FloatArray) -> None:
    """Annotate the plot of block latencies with events such as faults, view changes and stalls.

    `stale_s` and `never_s` are the proposal times of stale blocks and of unfinished blocks. These blocks have no
    latency, so they are marked along the top edge.
    """
    edge, unit_s = axes.get_xaxis_transform(), clock_unit(result.engine.virtual_s).s
    windows = fault_spans_s(result.faults, result.engine.virtual_s)
    discarded_s = result.blocks["proposed_ns"].to_numpy()[_is_discarded(result)] / SECOND_NS
    if windows or len(stale_s) or len(never_s) or len(discarded_s):
        axes.autoscale_view()
        low, high = (axes.transAxes + axes.transData.inverted()).transform([(0, 0), (0, 1 / DATA_HEIGHT_SHARE)])[:, 1]
        axes.set_ylim(low, high)
        _remove_top_ticks(axes)
    for begin_s, end_s in windows:
        axes.axvspan(begin_s / unit_s, end_s / unit_s, DATA_HEIGHT_SHARE, 1, color=LOST, alpha=0.14, lw=0)
        axes.vlines(
            [begin_s / unit_s, end_s / unit_s], 0, DATA_HEIGHT_SHARE, color=LOST, alpha=0.4, lw=0.7, transform=edge
        )
    label_faults(axes, result.faults, result.engine.virtual_s, unit_s, 0.91)
    never = "did not reach 90 %" if is_mined(result) else UNDECIDED
    usual_ms = None if is_mined(result) else result.running.finality_ms
    is_overdue = usual_ms is None or (never_s < result.engine.virtual_s - usual_ms.max / 1e3).any()
    waiting = LOST if is_overdue else DIM  # the last blocks of a healthy run are not final either
    marks = (stale_s, "x", LOST, "stale"), (never_s, "v", waiting, never), (discarded_s, "x", DIM, "discarded")
    for times_s, marker, colour, name in marks:
        if len(times_s):
            high = np.full(len(times_s), 0.95)
            axes.plot(
                times_s / unit_s, high, marker, color=colour, ms=3.8, mfc="none", mew=0.9, transform=edge, label=name
            )
    _mark_stalls(axes, stalls_of(result), unit_s)
    changed = _times_s(result, "view change")
    if len(changed):
        axes.plot(
            changed / unit_s, np.full(len(changed), 0.03), "|", color=LOST, ms=7, transform=edge, label="view change"
        )
    _mark_epochs(axes, epoch_starts_s(result), unit_s)
    turns = np.union1d(_times_s(result, "handover"), _times_s(result, "acquisition"))
    if 0 < len(turns) <= MOST_CHANGES:
        axes.vlines(turns / unit_s, 0, 1, color=VOTE, lw=0.9, ls=":", transform=edge, label="link change")


def _mark_stalls(axes: Axes, stalls: Stalls, unit_s: float) -> None:
    """Draw a bar on the time axis for each stall. The legend has the length, for which a short bar has no room."""
    if stalls.count:
        longest = format_seconds(stalls.longest_ms / 1e3, 0.01)
        label = f"stall of {longest}" if stalls.count == 1 else f"stalls of up to {longest}"
        begins, ends = np.array(stalls.periods_s).T / unit_s
        heights, edge = np.full(stalls.count, 0.015), axes.get_xaxis_transform()
        axes.hlines(heights, begins, ends, color=LOST, alpha=0.5, lw=3, transform=edge, label=label)


def _mark_epochs(axes: Axes, starts_s: Sequence[float], unit_s: float) -> None:
    """Mark the start of each epoch after the first with a vertical line, or with a tick if there are many epochs."""
    if len(starts_s) > 1:
        top = 1 if len(starts_s) <= MOST_CHANGES else 0.04
        at, edge = np.array(starts_s[1:]) / unit_s, axes.get_xaxis_transform()
        axes.vlines(at, 0, top, color=DIM, lw=0.9, ls="--", transform=edge, zorder=1, label="new epoch")


def _remove_top_ticks(axes: Axes) -> None:
    """Remove the y-axis ticks from the top strip of the latency plot, which is reserved for annotations."""
    if axes.get_yscale() == "linear":
        low, high = axes.get_ylim()
        axes.set_yticks([tick for tick in axes.get_yticks() if low <= tick <= low + DATA_HEIGHT_SHARE * (high - low)])


def _times_s(result: Result, event: str) -> FloatArray:
    found = result.events.filter(pc.equal(result.events["event"], event))
    at_ns: IntArray = found["at_ns"].to_numpy()
    return np.unique(at_ns) / SECOND_NS


def _legend(*panels: Axes) -> None:
    """Give each panel a legend of the markers that appear in it."""
    add_legends({axes: _legend_entries(axes) for axes in panels})


def _legend_entries(axes: Axes) -> dict[str, Artist]:
    handles, names = axes.get_legend_handles_labels()
    shown = zip(names, handles, strict=True)
    return {name: each for name, each in shown if not isinstance(each, Line2D) or np.size(each.get_xdata())}


def blocks_summary(result: Result) -> str:
    return f"{_describe_blocks(result)} {transaction_latency_summary(result)}".strip()


def _describe_blocks(result: Result) -> str:
    at_s, took_ms = block_durations(result)
    known = took_ms[np.isfinite(took_ms)]
    outcome = "reached 90 % of the replicas" if is_mined(result) else "became final"
    if not len(known):
        return f"None of the {len(took_ms):,} blocks {outcome}."
    early = (np.isfinite(took_ms) & (at_s < result.counts_from_s)).sum()
    period = "warm-up" if result.running.warm_up_s == result.counts_from_s else "lead-in"
    rest = f", {early:,} of them from the {period}" if early else ""
    tree, discarded = block_tree(result), _is_discarded(result)
    fates = {
        "stale": tree.stale,
        "sent to nobody": tree.unsent,
        "discarded at the end of an epoch": discarded & ~tree.unsent,
        "final all the same" if is_mined(result) else "final at fewer than half of the replicas": tree.final,
        "still open at the end of the run": tree.undecided & ~discarded,
    }
    others = [f"{count:,} {fate}" for fate, mask in fates.items() if (count := mask[np.isinf(took_ms)].sum())]
    rest += f"; the others: {', '.join(others)}" if others else ""
    handovers = len(epoch_starts_s(result)) - 1
    faults = len(result.active_faults)
    disturbed = {"handover": handovers, "view change": result.consensus.view_changes, "fault": faults}
    there = " and ".join(counted(count, what) for what, count in disturbed.items() if count)
    return (
        f"{len(known):,} blocks {outcome} after {format_time_range(float(known.min()), float(known.max()))}"
        f"{rest}.{f' The run had {there}.' if there else ''}"
    )


# The tree


class Tree(NamedTuple):
    """The layout of a run's block tree for drawing. Each array has one element per block."""

    at_s: FloatArray
    parent: IntArray
    """Index of the block's parent, or -1 if the parent is the genesis block."""
    lane: IntArray
    """The block's vertical position. Lane 0 holds the main chain."""
    final: BoolArray
    stale: BoolArray
    """True if the block is marked as stale in the result's table `blocks`."""
    unsent: BoolArray
    """True if the block would be stale if it had been sent to another replica."""

    @property
    def undecided(self) -> BoolArray:
        """A mask of the blocks that were neither final nor stale when the run ended."""
        return ~self.final & ~self.stale & ~self.unsent


@styled
def forks(result: Result, width_in: float = FULL_IN) -> Figure:
    """Draw a run's block tree over time. The final chain is a horizontal line, from which stale forks branch off."""
    tree = block_tree(result)
    begin_s, end_s = forks_window(result, tree, width_in)
    shown = (tree.at_s >= begin_s) & (tree.at_s <= end_s)
    lanes, clock = tree.lane[shown], clock_unit(result.engine.virtual_s)
    figure, axes = new_figure(width_in, 1.15 + 0.24 * int(np.ptp(lanes)) if shown.any() else 1.15, left_in=0.12)
    child = np.flatnonzero(shown & (tree.parent >= 0))
    parent = tree.parent[child]
    begin, end, at = begin_s / clock.s, end_s / clock.s, tree.at_s / clock.s
    # Draw each edge along the parent's lane and then across, so that it is easy to follow.
    bend = np.maximum(at[parent], at[child] - 0.012 * (end - begin))
    axes.plot(*segments(at[parent], tree.lane[parent], bend, tree.lane[parent]), color=DIM, lw=1.0)
    axes.plot(*segments(bend, tree.lane[parent], at[child], tree.lane[child]), color=DIM, lw=1.0)
    for chosen, marker, colour, edge, name in (
        (tree.final, "s", FINAL, PAPER, "final"),
        (tree.stale, "X", LOST, PAPER, "stale"),
        (tree.unsent, "X", DIM, PAPER, "sent to nobody"),
        (tree.undecided, "s", PAPER, DIM, UNDECIDED),
    ):
        axes.plot(
            at[chosen & shown], tree.lane[chosen & shown], marker, color=colour, ms=5.6, mec=edge, mew=0.8, label=name
        )
    axes.set_xlim(begin, end)
    format_axis_ticks(axes.xaxis, clock)
    axes.set_yticks([])
    axes.set_ylim(lanes.min(initial=0) - 0.7, lanes.max(initial=0) + 0.7)
    places = 0 if end - begin >= 20 else 1
    part = f"{begin:,.{places}f} to {end:,.{places}f} {clock.name} of {format_duration(result.engine.virtual_s)}"
    where = ", where forks are most frequent" if result.consensus.stale_blocks else ""
    set_axes_title(axes, part + where if shown.sum() < len(shown) else "Whole run")
    axes.set_xlabel(f"Time ({clock.name})")
    _legend(axes)
    return figure


def block_tree(result: Result) -> Tree:
    table = result.blocks
    row = {block: number for number, block in enumerate(table["block"].to_pylist())}
    parent = np.array([row.get(block, -1) for block in table["parent"].to_pylist()], dtype=np.int64)
    final, height = table["final"].to_numpy(), table["height"].to_numpy()
    at_s = table["proposed_ns"].to_numpy() / SECOND_NS
    # The highest block that builds on the final chain will win if nothing else happens.
    kept = on_main_chain(table, result.consensus.main_chain)
    main, tip = kept.copy(), -1
    if len(height) and result.consensus.main_chain is None:
        tip = int(np.lexsort((-at_s, height))[-1])
    while tip >= 0 and not main[tip]:
        main[tip] = True
        tip = int(parent[tip])
    unsent = unsent_blocks(table, result.consensus.main_chain)
    return Tree(at_s, parent, _lanes(at_s, parent, main), final, table["stale"].to_numpy(), unsent)


def _lanes(at_s: FloatArray, parent: IntArray, main: BoolArray) -> IntArray:
    """Return each block's vertical position (lane) in the drawing of the block tree.

    The main chain has lane 0. A side branch keeps its lane until its last block. Where it forks, the part that grows
    longest stays in the lane. Parents must come before their children.
    """
    side = np.flatnonzero(~main).tolist()
    last = np.arange(len(at_s))  # the latest descendant of each block, or the block itself
    for block in reversed(side):
        if parent[block] >= 0:
            last[parent[block]] = max(last[parent[block]], last[block])
    lane = np.zeros(len(at_s), dtype=np.int64)
    busy_until: dict[int, float] = {}
    room_s = 0.02 * float(np.ptp(at_s)) / max(1.0, len(at_s) / MOST_IN_TREE) if len(at_s) else 0.0
    for block in side:
        parent_lane = int(lane[parent[block]]) if parent[block] >= 0 else 0
        if parent_lane and last[block] == last[parent[block]]:
            lane[block] = parent_lane
        else:
            busy_until = {each: until_s for each, until_s in busy_until.items() if until_s > at_s[block]}
            lane[block] = _free_lane(parent_lane, {0, *busy_until})
            busy_until[int(lane[block])] = at_s[last[block]] + room_s
    return lane


def _free_lane(parent_lane: int, busy: set[int]) -> int:
    """Return the nearer of the first free lanes below and above a parent's, so that few branches are crossed."""
    below = next(each for each in itertools.count(parent_lane - 1, -1) if each not in busy)
    above = next(each for each in itertools.count(parent_lane + 1) if each not in busy)
    return min(below, above, key=lambda each: (abs(each - parent_lane), abs(each)))


def forks_window(result: Result, tree: Tree, width_in: float) -> tuple[float, float]:
    """Return the time window of the fork figure in seconds: the whole run, or the part with most stale blocks."""
    end_s, most = result.engine.virtual_s, MOST_IN_TREE * width_in / FULL_IN
    if len(tree.at_s) <= most:
        return 0.0, end_s
    span_s = end_s * most / len(tree.at_s)
    stale_s = np.sort(tree.at_s[tree.stale])
    within = np.searchsorted(stale_s, stale_s + 0.9 * span_s, side="right") - np.arange(len(stale_s))
    begin_s = max(0.0, min(stale_s[within.argmax()] - 0.07 * span_s, end_s - span_s)) if len(stale_s) else 0.0
    return begin_s, begin_s + span_s


def forks_summary(result: Result) -> str:
    stale, depth = result.consensus.stale_rate, result.consensus.max_reorg_depth
    took_back = f"the deepest reorganisation reverted {counted(depth, 'block')}"
    return f"{stale.count:,} of {stale.of:,} blocks went stale; {took_back}."
