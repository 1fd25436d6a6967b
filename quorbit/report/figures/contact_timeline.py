"""The timeline of a store-and-forward run: passes, the routes of blocks across them, and faults.

A run does not store its contacts (the periods in which each link is up), so they are rebuilt from the scenario.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import numpy as np
from matplotlib.figure import Figure
from matplotlib.patches import Patch
lazy from matplotlib.artist import Artist
lazy from matplotlib.axes import Axes

from quorbit.network.arrays import SECOND_NS
from quorbit.network.delay_map import Outage
from quorbit.network.delivery.store_and_forward import IdleRoutes, StoreAndForwardRules
from quorbit.network.routes.contact_graph import Leg, route_to
from quorbit.network.routes.contacts import ContactPlan
from quorbit.report.figures.canvas import (
    DIM,
    FINAL,
    FULL_IN,
    HELD,
    INK,
    LOST,
    RULE,
    SERIES,
    VOTE,
    add_legend,
    evenly_spaced_indices,
    label_faults,
    new_figure,
    segments,
    set_axes_title,
    shorten_labels,
    styled,
)
from quorbit.report.figures.scales import format_axis_ticks
from quorbit.report.number_format import counted, time_text
from quorbit.time_units import clock_unit, format_duration
from quorbit.world.fault_windows import outages_of
lazy from quorbit.result.model import Result

MOST_ROWS: Final = 48
"""Maximum number of satellites and stations that get a row."""
BLOCKS_PER_IN: Final = 2
"""Number of blocks per inch of width whose routes are drawn; more would hide the passes."""
MOST_SPANS: Final = 500
"""Maximum number of blocks in the top row."""
THINNEST_BAR: Final = 0.001
"""Minimum width of a bar as a share of the time axis, so that a short pass stays visible."""
ROW_IN: Final = 0.22
"""Height of a row, in inches."""
STATION_COLOURS: Final = (VOTE, SERIES[2], SERIES[4], SERIES[0])
"""Colours of the passes over each station. With more stations than colours, all passes are grey."""
BLOCKS_ROW: Final = -1
Rows = Mapping[int, int]
"""The row of each node of the contact plan that is drawn."""


@styled
def timeline(result: Result, width_in: float = FULL_IN) -> Figure:
    """Draw the timeline of a store-and-forward run, with one row per ground station or satellite.

    The figure shows when links were up, how blocks travelled over them, and when faults were active.
    """
    contacts, until_ns = result.sky.network.contacts, round(result.engine.virtual_s * SECOND_NS)
    assert contacts is not None, "the figure applies only to store-and-forward runs"
    plan, clock = contacts(result.sky.network.duration_ns), clock_unit(result.engine.virtual_s)
    nodes = _nodes_in_order(result, plan)
    rows, unit_ns = {node: row for row, node in enumerate(nodes[:MOST_ROWS])}, clock.s * SECOND_NS
    names = [_row_label(plan.names[node], result.sky.contact_nodes) for node in rows]
    labels, left_in = shorten_labels(["Blocks", *names], width_in / 2)
    figure, axes = new_figure(width_in, 0.72 + ROW_IN * (len(rows) + 2), left_in=left_in + 0.2)
    axes.set_yticks(range(BLOCKS_ROW, len(rows)), labels)
    axes.set_ylim(len(rows) - 0.4, BLOCKS_ROW - (1.5 if result.faults else 0.7))
    axes.set_xlim(0, max(until_ns, 1) / unit_ns)
    format_axis_ticks(axes.xaxis, clock)
    axes.set_xlabel(f"Time ({clock.name})")
    shown = evenly_spaced_indices(len(result.blocks), round(BLOCKS_PER_IN * width_in)) if len(result.blocks) else []
    legend = _draw_passes(axes, plan, outages_of(result.scenario, result.sky.episodes), rows, unit_ns)
    legend |= _draw_blocks(axes, result, plan, rows, shown, unit_ns)
    legend |= _draw_faults(axes, result, plan, rows, unit_ns)
    omitted = []
    if len(shown) < len(result.blocks):
        omitted.append(f"routes of {len(shown)} of {len(result.blocks):,} blocks")
    if len(rows) < len(nodes):
        omitted.append(f"{len(rows)} of {len(nodes):,} rows")
    set_axes_title(axes, "; ".join(["Passes", *omitted]), from_edge=True)
    if legend:
        add_legend(axes, legend)
    return figure


def timeline_summary(result: Result) -> str:
    final, pause_ms = int(result.blocks["final"].to_numpy().sum()), result.consensus.longest_pause_ms
    gap = f"; the longest gap between commits lasted {time_text(pause_ms)}" if final and pause_ms else ""
    return f"In {format_duration(result.engine.virtual_s)} the chain grew by {counted(final, 'block')}{gap}."


def _row_label(endpoint: str, contact_nodes: Mapping[str, str]) -> str:
    """Return the label of a timeline row: the endpoint's name without its "sat/" or "gs/" prefix.

    If `contact_nodes` gives the endpoint another name, the label is "name (endpoint)".
    """
    if endpoint in contact_nodes:
        return f"{contact_nodes[endpoint]} ({endpoint})"
    return endpoint.removeprefix("sat/").removeprefix("gs/")


def _nodes_in_order(result: Result, plan: ContactPlan) -> list[int]:
    """Return the nodes that get a row in the timeline: those that host a replica or have a temporary link.

    Ground stations come first, then satellites with replicas, then other satellites.
    """
    replicas = set(plan.members[: len(result.replicas)])
    passing = {node for tail, head, _, _ in _passes(plan) for node in (tail, head)}
    order = {node: (plan.names[node].startswith("sat/"), node not in replicas, node) for node in replicas | passing}
    return sorted(order, key=order.__getitem__)


def _passes(plan: ContactPlan) -> list[tuple[int, int, int, int]]:
    """Return the periods in which temporary links are up, each as (node, other node, begin in ns, end in ns).

    The two directions of a link give a single entry. Permanent links are omitted.
    """
    temporary = (each for each in plan.contacts if each.begin_ns > 0 or each.end_ns < plan.until_ns)
    return sorted({(min(each[:2]), max(each[:2]), each.begin_ns, each.end_ns) for each in temporary})


def _draw_passes(
    axes: Axes, plan: ContactPlan, outages: Sequence[Outage], rows: Rows, unit_ns: float
) -> dict[str, Artist]:
    """Draw a bar for each pass (a period in which a link is up), and return the legend entries.

    The bar appears in the rows of both linked nodes, in the colour of the ground station. It is pale if an outage
    covers the whole pass.
    """
    passes = _passes(plan)
    stations = sorted({other for _, other, _, _ in passes if plan.names[other].startswith("gs/")})
    colours = dict(zip(stations, STATION_COLOURS, strict=False)) if len(stations) <= len(STATION_COLOURS) else {}
    bars: dict[str, list[tuple[float, int, float, int]]] = {}
    for one, other, begin_ns, end_ns in passes:
        ends = {plan.names[one], plan.names[other]}
        throughout = [outage for outage in outages if outage.active(begin_ns) and outage.active(end_ns - 1)]
        missed = any(ends & outage.endpoints or ends in map(set, outage.links) for outage in throughout)
        drawn_end_ns = max(end_ns, begin_ns + plan.until_ns * THINNEST_BAR)
        for row in (rows[node] for node in (one, other) if node in rows):
            bars.setdefault(RULE if missed else colours.get(other, DIM), []).append(
                (begin_ns / unit_ns, row, drawn_end_ns / unit_ns, row)
            )
    for colour, lines in bars.items():
        axes.plot(*segments(*zip(*lines, strict=True)), color=colour, lw=0.6 * 72 * ROW_IN, alpha=0.75, snap=False)
    for label, node in zip(axes.get_yticklabels()[1:], rows, strict=True):
        label.set_color(colours.get(node, DIM))
    entries = {"missed pass" if colour == RULE else "pass": colour for colour in sorted(bars, reverse=True)}
    return {name: Patch(color=entries[name], alpha=0.75, lw=0) for name in sorted(entries, reverse=True)}


def _draw_blocks(
    axes: Axes, result: Result, plan: ContactPlan, rows: Rows, shown: list[int], unit_ns: float
) -> dict[str, Artist]:
    """Draw on the timeline how blocks travelled, and when replicas received and committed them.

    `shown` lists the blocks to draw, as rows of `result.blocks`. Returns the legend entries.
    """
    if not shown:
        return {}
    n = len(result.replicas)
    row_of = np.array([rows.get(node, np.nan) for node in plan.members[:n]])
    held, committed = (
        result.arrivals[name].to_numpy().astype(np.float64).reshape(-1, n)[shown] / unit_ns
        for name in ("held_ns", "committed_ns")
    )
    proposed = result.blocks["proposed_ns"].to_numpy()[shown] / unit_ns
    _draw_block_spans(axes, result, unit_ns)
    lines = np.array(sorted(set(_route_lines(result, plan, rows, shown))), dtype=np.float64).reshape(-1, 4)
    (route,) = axes.plot(*segments(*(lines / (unit_ns, 1, unit_ns, 1)).T), color=HELD, lw=0.5, alpha=0.5, label="route")
    everywhere = np.tile(row_of, len(shown))
    (received,) = axes.plot(held.ravel(), everywhere, "o", color=HELD, ms=3, mew=0)
    (commit,) = axes.plot(committed.ravel(), everywhere + 0.36, "^", color=FINAL, ms=4, mew=0)
    (proposal,) = axes.plot(proposed, row_of[result.blocks["proposer"].to_numpy()[shown]], "D", color=INK, ms=3.4)
    return {"proposed": proposal, "route": route, "received": received, "committed": commit}


def _draw_block_spans(axes: Axes, result: Result, unit_ns: float) -> None:
    """Draw the top row, in which each block is a line from its proposal to its finality."""
    chosen = evenly_spaced_indices(len(result.blocks), MOST_SPANS)
    proposed, took = (result.blocks[name].to_numpy()[chosen] / unit_ns for name in ("proposed_ns", "finality_ns"))
    lane = BLOCKS_ROW + 0.28 * (np.arange(len(chosen)) % 3 - 1)  # blocks may overlap in time
    axes.plot(*segments(proposed, lane, proposed + took, lane), color=FINAL, lw=2.2)
    axes.plot(proposed, lane, "D", color=INK, ms=2.4)


def _route_lines(result: Result, plan: ContactPlan, rows: Rows, shown: list[int]) -> Iterator[tuple[int, ...]]:
    """Yield the line segments that show how the blocks in `shown` travelled from node to node on the timeline.

    Each segment is (start time, start row, end time, end row), with times in ns.
    """
    # Each wait and each hop gives one segment. The route drawn is the earliest one from the proposer. It is left out
    # unless the replica really received the block during the route's last contact.
    world, n = result.sky, len(result.replicas)
    routes = IdleRoutes(StoreAndForwardRules(plan, plan.until_ns, tuple(outages_of(world.scenario, world.episodes))))
    for block in shown:
        proposer, proposed_ns = (result.blocks[name][block].as_py() for name in ("proposer", "proposed_ns"))
        found = routes.from_member(proposer, proposed_ns)
        for node, held_ns in zip(
            plan.members, result.arrivals["held_ns"].slice(block * n, n).to_pylist(), strict=False
        ):
            legs = route_to(node, found)
            if legs and held_ns is not None and _arrived_over(legs[-1], held_ns):
                for leg in (leg for leg in legs if leg.before in rows and leg.node in rows):
                    yield found[leg.before].arrives_ns, rows[leg.before], leg.leaves_ns, rows[leg.before]
                    yield leg.leaves_ns, rows[leg.before], leg.arrives_ns, rows[leg.node]


def _arrived_over(leg: Leg, held_ns: int) -> bool:
    """Return True if a block received at time `held_ns` could have arrived over `leg`, one hop of a route."""
    return leg.contact is not None and leg.arrives_ns <= held_ns <= leg.contact.end_ns + leg.contact.delay_ns


def _draw_faults(axes: Axes, result: Result, plan: ContactPlan, rows: Rows, unit_ns: float) -> dict[str, Artist]:
    """Shade the rows of each fault's targets while the fault is active. Return the legend entries."""
    until_ns, row_of = result.engine.virtual_s * SECOND_NS, {plan.names[node]: row for node, row in rows.items()}
    bars = set()
    for episode in (*episodes for episodes in result.sky.episodes):
        target, (begin_ns, end_ns) = episode.target, (episode.window.begin_ns, episode.window.end_ns)
        names = {*target.endpoints, *(*link for link in target.links)}
        names |= {plan.names[plan.members[replica]] for replica in target.replicas}
        for row in {row_of[name] for name in names if name in row_of} or {BLOCKS_ROW}:
            bars.add((begin_ns / unit_ns, row, (until_ns if end_ns is None else end_ns) / unit_ns, row))
    if not bars:
        return {}
    axes.plot(*segments(*zip(*sorted(bars), strict=True)), color=LOST, lw=0.9 * 72 * ROW_IN, alpha=0.3, label="fault")
    label_faults(axes, result.faults, result.engine.virtual_s, unit_ns / SECOND_NS, 1.0)
    return {"fault": Patch(color=LOST, alpha=0.3, lw=0)}
