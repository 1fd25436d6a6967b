"""Space-time diagram of all mined blocks of one height: a lane per replica, and a colour per block."""

from functools import partial
from typing import Final, NamedTuple

import numpy as np
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
lazy from matplotlib.axes import Axes

from quorbit.network.arrays import IntArray
from quorbit.report.figures.block_times import block_times
from quorbit.report.figures.canvas import (
    DIM,
    FINAL,
    FULL_IN,
    HELD,
    INK,
    LOST,
    OTHER,
    VOTE,
    add_legend,
    segments,
    set_axes_title,
    styled,
)
from quorbit.report.figures.lanes import MOST_NAMED, dot_size, new_lanes, set_time_axis
from quorbit.report.figures.message_log import MAX_DURATION_FACTOR
from quorbit.report.number_format import counted
from quorbit.report.race_tables import describe_race, list_heights
from quorbit.report.races import Race, Races
from quorbit.time_units import clock_unit, unit_of
lazy from quorbit.result.model import Result

MOST_LANES: Final = 40
"""Size of the sample of a larger committee. The proposers are added to it."""
NAMES_APART: Final = 0.05
"""Least distance between the names of two proposers, as a share of all lanes."""
STAR_ROOM_IN: Final = 0.15
"""Space before time 0, which keeps the first proposal's mark off its lane's name."""


class _Looks(NamedTuple):
    colour: str
    marker: str


_WINNER: Final = _Looks(FINAL, "s")
_OTHERS: Final = (_Looks(HELD, "o"), _Looks(VOTE, "^"), _Looks(OTHER, "D"), _Looks(INK, "v"), _Looks(LOST, "p"))
_UNLISTED: Final = _Looks(DIM, ".")


@styled
def race(result: Result, width_in: float = FULL_IN, block: int | None = None) -> Figure:
    """Draw how all blocks of one height spread.

    `block` is the row of one of them in `result.blocks`. By default a typical race is chosen. Raises ValueError if the
    block has no rival.
    """
    shown = _choose_race(result, block)
    replicas = shown.sample_replicas(MOST_LANES)
    named = _named_lanes(shown, replicas)
    endpoints = result.replicas["endpoint"].take(replicas[named]).to_pylist()
    figure, axes = new_lanes(width_in, len(replicas), dict(zip(named, endpoints, strict=True)))
    end_ms = _end_ms(result, shown)
    looks = _choose_looks(shown)
    for index, each in enumerate(looks):
        _draw_block(axes, shown, index, replicas, each, end_ms, dot_size(figure, len(replicas)))
    set_time_axis(axes, end_ms, "the first proposal")
    axes.set_xlim(left=-STAR_ROOM_IN / width_in * axes.get_xlim()[1])
    set_axes_title(axes, _title(result, shown, len(replicas)), from_edge=True)
    add_legend(axes, _legend_of_blocks(shown, looks) | _legend_of_marks(shown, replicas, end_ms))
    return figure


def race_summary(result: Result) -> str:
    races = Races(result)
    return f"{describe_race(races.typical())}; {list_heights(races)}."


def _choose_race(result: Result, block: int | None) -> Race:
    races = Races(result)
    if block is None:
        return races.typical()
    found = races.of_block(block)
    if found is None:
        raise ValueError(f"block {result.blocks['height'][block]} has no rival; {list_heights(races)}")
    return found


def _named_lanes(shown: Race, replicas: IntArray) -> list[int]:
    """Return the lanes that get a name: all of few, or else those of the proposers, where there is room."""
    if len(replicas) <= MOST_NAMED:
        return list(range(len(replicas)))
    has_proposed = np.isin(replicas, [rival.proposer for rival in shown.rivals])
    named: list[int] = []
    for lane in np.flatnonzero(has_proposed).tolist():
        if not named or lane - named[-1] >= NAMES_APART * len(replicas):
            named.append(lane)
    return named


def _end_ms(result: Result, shown: Race) -> float:
    """Return the length of the time axis. It leaves out very late receptions, as by a replica that was down."""
    held_ms = block_times(result).held_ms
    spread_ms = held_ms.max(axis=1, initial=0.0, where=np.isfinite(held_ms))
    limit_ms = shown.rivals[-1].proposed_ms + MAX_DURATION_FACTOR * np.median(spread_ms)
    return float(shown.held_ms[shown.held_ms <= limit_ms].max()) or 1.0


def _choose_looks(shown: Race) -> list[_Looks]:
    """Return each block's colour and marker. Those after the first few look alike, except for the winner."""
    unused = iter(_OTHERS)
    return [_WINNER if rival.fate == "won" else next(unused, _UNLISTED) for rival in shown.rivals]


def _draw_block(
    axes: Axes, shown: Race, index: int, replicas: IntArray, looks: _Looks, end_ms: float, size: float
) -> None:
    """Draw the proposal of the rival `index`, and a line from there to each reception."""
    rival = shown.rivals[index]
    unit_ms = unit_of(end_ms).ms
    proposed = rival.proposed_ms / unit_ms
    source = replicas.tolist().index(rival.proposer)
    held_ms = shown.held_ms[index, replicas]
    visible = (held_ms <= end_ms) & (replicas != rival.proposer)
    is_first = shown.first_received[replicas] == index
    plot = partial(axes.plot, color=looks.colour, clip_on=False)
    for name, chosen, alpha, fill in (("first", is_first, 0.8, looks.colour), ("later", ~is_first, 0.25, "none")):
        lanes = np.flatnonzero(chosen & visible)
        held = held_ms[lanes] / unit_ms
        plot(*segments(*np.broadcast_arrays(proposed, source, held, lanes)), lw=0.6, alpha=alpha)
        plot(held, lanes, looks.marker, ms=1.2 * size, mfc=fill, mew=0.8, zorder=4, gid=f"{name}{index}")
    beyond = np.flatnonzero(np.isfinite(held_ms) & (held_ms > end_ms))
    plot(np.full(len(beyond), 1.015 * end_ms / unit_ms), beyond, ">", ms=size, gid=f"beyond{index}")
    plot([proposed], [source], "*", ms=11, mew=0, zorder=5, gid=f"proposed{index}")


def _title(result: Result, shown: Race, lanes: int) -> str:
    if lanes < result.committee_size:
        return f"Height {shown.height}, {lanes} of {result.committee_size:,} replicas"
    clock = clock_unit(result.engine.virtual_s)
    return f"Height {shown.height} at {shown.begin_s / clock.s:,.2f} {clock.name}"


def _legend_of_blocks(shown: Race, looks: list[_Looks]) -> dict[str, Line2D]:
    entries = {}
    for rival, each in zip(shown.rivals, looks, strict=True):
        if each != _UNLISTED:
            entries[f"{rival.name} of replica {rival.proposer}: {rival.fate}"] = _sample(each)
    if _UNLISTED in looks:
        entries[counted(looks.count(_UNLISTED), "other block")] = _sample(_UNLISTED)
    return entries


def _legend_of_marks(shown: Race, replicas: IntArray, end_ms: float) -> dict[str, Line2D]:
    entries = {
        "proposed": Line2D([], [], color=DIM, ls="", marker="*", ms=9, mew=0),
        "received first": Line2D([], [], color=DIM, ls="", marker="o", ms=4),
        "after a rival": Line2D([], [], color=DIM, ls="", marker="o", ms=4, mfc="none"),
    }
    held_ms = shown.held_ms[:, replicas]
    if (held_ms[np.isfinite(held_ms)] > end_ms).any():
        entries["beyond the axis"] = Line2D([], [], color=DIM, ls="", marker=">", ms=4)
    return entries


def _sample(looks: _Looks) -> Line2D:
    return Line2D([], [], color=looks.colour, marker=looks.marker, ms=4.5)
