"""A bar chart of the busiest links, and of a host's uplink where that is busier."""

from typing import Final, NamedTuple

import numpy as np
from matplotlib.figure import Figure

from quorbit.measure.network_load import uplink_if_busiest
from quorbit.report.figures.canvas import FULL_IN, HELD, VOTE, new_figure, set_axes_title, shorten_labels, styled
from quorbit.report.figures.laser_map import has_busy_lasers
from quorbit.report.figures.scales import format_axis_ticks
from quorbit.report.number_format import format_percent, number
lazy from quorbit.result.model import Result

MOST_BARS: Final = 12
LABEL_IN: Final = 1.0
"""The room for a bar's utilisation."""


class LinkBar(NamedTuple):
    name: str
    megabytes: float
    utilisation: float | None = None


def has_link_bars(result: Result) -> bool:
    if uplink_if_busiest(result.network) is not None:
        return True
    return len(result.links) > 0 and not has_busy_lasers(result)


@styled
def links(result: Result, width_in: float = FULL_IN) -> Figure:
    """Draw the load of the busiest links as bars."""
    bars = _bars(result)
    shown, names_in = shorten_labels([bar.name for bar in bars], width_in)
    figure, axes = new_figure(width_in, 0.75 + 0.19 * len(bars), left_in=0.2 + names_in)
    drawn = axes.barh(range(len(bars)), [bar.megabytes for bar in bars], height=0.62, color=VOTE)
    title = f"Busiest {len(bars)} of {len(result.links):,} links"
    if uplink_if_busiest(result.network) is not None:
        title = "Busiest uplink and links" if len(bars) > 1 else "Busiest uplink"
        drawn[0].set_facecolor(HELD)
        labels = ["" if bar.utilisation is None else f"{format_percent(bar.utilisation)} busy" for bar in bars]
        axes.bar_label(drawn, labels, padding=3, fontsize="small")
        axes.set_xmargin(LABEL_IN / max(LABEL_IN / 2, width_in - names_in - LABEL_IN))
    axes.set_yticks(range(len(bars)), shown)
    axes.set_ylim(len(bars) - 0.4, -0.6)
    axes.grid(visible=False, axis="y")
    format_axis_ticks(axes.xaxis)
    set_axes_title(axes, title, from_edge=True)
    axes.set_xlabel("Total traffic (MB)")
    return figure


def _bars(result: Result) -> list[LinkBar]:
    network = result.network
    if (uplink := uplink_if_busiest(network)) is not None:
        bars = [LinkBar(f"uplink of replica {uplink.replica}", uplink.bytes / 1e6, network.uplink_utilisation)]
        bars += (
            LinkBar(f"{link.source} → {link.target}", link.bytes / 1e6, link.utilisation)
            for link in network.busiest_links
        )
        return bars
    megabytes = result.links["bytes"].to_numpy() / 1e6
    order = np.argsort(-megabytes, kind="stable")[:MOST_BARS]
    source, target = (result.links[end].to_pylist() for end in ("from", "to"))
    return [LinkBar(f"{source[row]} → {target[row]}", float(megabytes[row])) for row in order]


def links_summary(result: Result) -> str:
    first = _bars(result)[0]
    carried = f"carried {number(first.megabytes)} MB"
    if (uplink := uplink_if_busiest(result.network)) is not None:
        return f"The {first.name}, at {uplink.endpoint}, was {format_percent(first.utilisation)} busy and {carried}."
    return f"The busiest of {len(result.links):,} links, {first.name}, {carried}."
