"""A flat map of the load on one shell's inter-satellite links."""

from collections.abc import Iterable, Mapping
from itertools import chain
from typing import Final, NamedTuple

import numpy as np
from matplotlib.figure import Figure

from quorbit.network.arrays import BoolArray, FloatArray, IntArray
from quorbit.report.figures.canvas import (
    FULL_IN,
    HELD,
    INK,
    PAPER,
    VOTE,
    add_legend,
    new_figure,
    segments,
    set_axes_title,
    styled,
)  # fmt: skip
from quorbit.report.figures.scales import format_axis_ticks
from quorbit.report.number_format import format_percent, number
from quorbit.scenario import WalkerDelta, WalkerStar
from quorbit.scenario.name_lookup import ORBIT, place_of
lazy from quorbit.result.model import Result

WIDTHS: Final = (0.5, 1.0, 1.6, 2.3)
"""Line widths of the links that are not highlighted, one per quarter of the smallest highlighted load."""


class ShellLayout(NamedTuple):
    """The positions of one orbital shell's satellites on a flat map that wraps around at its edges."""

    place: Mapping[str, tuple[float, float]]
    """The x and y of each satellite, by endpoint name."""
    satellites: int
    """Number of satellites in the shell, including those missing from `place`."""
    size: tuple[float, float]
    """Width and height of the map."""
    stub: float
    """Length of the stubs drawn for a link that wraps around an edge."""
    names: tuple[str, str]
    """Labels of the x-axis and the y-axis."""


class LaserMap(NamedTuple):
    """The data for a map of the traffic on the inter-satellite links of one orbital shell."""

    sky: ShellLayout
    """The layout of the shell's satellites."""
    lasers: list[tuple[str, str]]
    """The links as pairs of endpoints, each pair once."""
    megabytes: FloatArray
    """The traffic on each link, summed over both directions."""
    busy: BoolArray
    """For each link, True if either direction is among the busiest 10 %."""


@styled
def lasers(result: Result, width_in: float = FULL_IN) -> Figure:
    """Draw a flat map of the traffic on the inter-satellite links of the busiest orbital shell."""
    chart = laser_map(result)
    assert chart is not None, "see `applies` in the menu"
    sky, (across, up) = chart.sky, chart.sky.size
    figure, axes = new_figure(width_in, min(3.6, 1.2 + 0.12 * up) if width_in > 5 else 2.6)
    ends, laser = _link_segments(chart)
    busy = chart.busy
    least = chart.megabytes[busy].min(initial=chart.megabytes.max())
    level = np.minimum((len(WIDTHS) * chart.megabytes / least).astype(np.int64), len(WIDTHS) - 1)
    scale = min(1.0, width_in / FULL_IN * 1.4)
    entries = {}
    for step, width in enumerate(WIDTHS):
        lines = segments(*ends[(level == step)[laser] & ~busy[laser]].T)
        (entries["other ISLs"],) = axes.plot(*lines, color=VOTE, lw=width * scale, alpha=0.75, solid_capstyle="round")
    name = "busiest 10 % of used ISLs" if carried_by_few(result) else "busiest 10 %"
    (entries[name],) = axes.plot(*segments(*ends[busy[laser]].T), color=HELD, lw=3.0 * scale, solid_capstyle="round")
    members = [sky.place[name] for name in set(result.replicas["endpoint"].to_pylist()) if name in sky.place]
    if 0 < len(members) < sky.satellites:
        where = np.array(sorted(members)).T
        (entries["replica"],) = axes.plot(*where, "o", color=INK, mfc=PAPER, ms=4.0 * scale + 0.5, mew=0.9)
    axes.grid(visible=False)
    axes.set_xlim(-1.4 * sky.stub, across - 0.6 * sky.stub)
    axes.set_ylim(-1.6 * sky.stub, up - 0.4 * sky.stub)
    format_axis_ticks(axes.xaxis)
    format_axis_ticks(axes.yaxis)
    set_axes_title(axes, sky.names[1])
    axes.set_xlabel(sky.names[0])
    add_legend(axes, entries)
    return figure


def has_busy_lasers(result: Result) -> bool:
    """Return True if any inter-satellite link carried traffic."""
    links = zip(*(result.links[name].to_pylist() for name in ("from", "to", "bytes")), strict=True)
    return any(size and place_of(one) == place_of(other) == ORBIT for one, other, size in links)


def laser_map(result: Result) -> LaserMap | None:
    """Build the map of the shell with the most inter-satellite traffic. Returns None if there was no such traffic."""
    links = zip(*(result.links[name].to_pylist() for name in ("from", "to", "bytes")), strict=True)
    directed = {(one, other): size / 1e6 for one, other, size in links if place_of(one) == place_of(other) == ORBIT}
    if not any(directed.values()):
        return None
    loads: dict[tuple[str, str], float] = {}
    carried: dict[str, float] = {}
    for (one, other), megabytes in directed.items():
        pair, shell = (min(one, other), max(one, other)), one.split("/")[1]
        loads[pair] = loads.get(pair, 0.0) + megabytes
        carried[shell] = carried.get(shell, 0.0) + megabytes
    shell = max(carried, key=lambda name: carried[name])
    named = {
        name for name in chain(*loads, result.replicas["endpoint"].to_pylist()) if name.startswith(f"sat/{shell}/")
    }
    sky = _lay_out_shell(result, shell, named)
    chosen = sorted(pair for pair in loads if pair[0] in sky.place and pair[1] in sky.place)
    busy = _busiest(result, directed)
    is_busy = np.array([pair in busy or pair[::-1] in busy for pair in chosen])
    return LaserMap(sky, chosen, np.array([loads[pair] for pair in chosen]), is_busy)


def carried_by_few(result: Result) -> bool:
    """Return True if at most 10 % of the inter-satellite links carried all inter-satellite traffic."""
    return result.network.busiest_lasers_share == 1.0


def _busiest(result: Result, directed: Mapping[tuple[str, str], float]) -> set[tuple[str, str]]:
    """Return the busiest 10 % of the links in `directed`, a mapping to traffic, as pairs of endpoints."""
    # The 10 % refers to all links, including idle ones. If at most 10 % were used at all, it refers to the used ones.
    # Idle links are not stored, so the size of the top 10 % is unknown here. The result does record their share of the
    # bytes, so links are taken, busiest first, until that share is reached.
    order = sorted(directed, key=lambda pair: (-directed[pair], pair))
    if carried_by_few(result):
        return set(order[: -(-len(order) // 10)])
    shares = np.cumsum([directed[pair] for pair in order]) / sum(directed.values())
    share = result.network.busiest_lasers_share or 0.0
    return set(order[: int(np.searchsorted(shares, share - 1e-6)) + 1])


def _lay_out_shell(result: Result, shell: str, satellites: Iterable[str]) -> ShellLayout:
    """Give each satellite of an orbital shell a position on a flat map.

    A Walker shell is laid out as a grid of planes and slots. Other shells use the ascending node as x, and the angle
    along the orbit as y.
    """
    table = next(each for each in result.scenario.shell if each.name == shell)
    if isinstance(table, WalkerDelta | WalkerStar):
        place = {name: (int(plane), int(index)) for name in satellites for *_, plane, index in [name.split("/")]}
        size = table.all_planes, table.satellites_per_plane
        return ShellLayout(place, size[0] * size[1], size, 0.5, (f"Plane of {shell}", "Slot in plane"))
    constellation = result.sky.constellation
    assert constellation is not None
    chosen = constellation.satellites_of(shell)
    planes_found = constellation.planes[constellation.shell_of[chosen[0]]]
    assert planes_found is not None
    angles = np.degrees((planes_found.elements.node_rad, planes_found.elements.phase_rad)).T.tolist()
    named = {constellation.endpoints[each]: (node, phase) for each, (node, phase) in zip(chosen, angles, strict=True)}
    return ShellLayout(named, len(named), (360, 360), 3.0, (f"Ascending node in {shell} (°)", "Angle along orbit (°)"))


def _link_segments(chart: LaserMap) -> tuple[FloatArray, IntArray]:
    """Return the line segments that draw the map's links, and the index of the link that each segment belongs to.

    Each segment is a row x0, y0, x1, y1. A link that wraps around the map has two short segments, one at each edge.
    """
    ends = np.array([[*chart.sky.place[one], *chart.sky.place[other]] for one, other in chart.lasers], dtype=np.float64)
    laser = np.arange(len(ends))
    away = ends[:, 2:] - ends[:, :2]
    round_it = np.abs(away) > np.array(chart.sky.size) / 2
    around = round_it.any(axis=1)
    step = np.where(round_it, -chart.sky.stub * np.sign(away), 0.0)[around]
    starts, arrivals = ends[around, :2], ends[around, 2:]
    halves = np.concatenate((np.hstack((starts, starts + step)), np.hstack((arrivals, arrivals - step))))
    return np.concatenate((ends[~around], halves)), np.concatenate((laser[~around], laser[around], laser[around]))


def lasers_summary(result: Result) -> str:
    chart = laser_map(result)
    assert chart is not None, "see `applies` in the menu"
    one, other = chart.lasers[int(chart.megabytes.argmax())]
    share = format_percent(result.network.busiest_lasers_share)
    return (
        f"The busiest 10 % of ISLs carried {share} of the inter-satellite traffic; "
        f"the busiest, between {one} and {other}, carried {number(float(chart.megabytes.max()))} MB."
    )
