"""Finds links that carried more than their rate allows, which a network model without queues does not prevent."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

import numpy as np

from quorbit.network.arrays import SECOND_NS, IntArray

if TYPE_CHECKING:
    from quorbit.network.delivery.traffic import Loads
    from quorbit.network.model import NetworkModel

MOST_WINDOWS: Final = 8
"""Number of time windows for which the links' rates are looked up, because that may compute their links again."""
SHORTEST_USE_NS: Final = 10 * SECOND_NS
"""The shortest time over which a link's load is averaged, unless the run is shorter. It smooths out short bursts."""


class Overload(NamedTuple):
    """The load of a directed link while it was in use, as a multiple of its rate."""

    load: float
    source: str
    target: str
    ns_per_byte: float
    used_ns: int


def most_overloaded_link(network: NetworkModel, loads: Loads, until_ns: int, largest_bytes: int) -> Overload | None:
    """Return the link that exceeded its rate most while it was in use, which a handover may end long before the run.

    A message counts when it is sent, though it may outlast the run. So a link may exceed its rate by one message of
    `largest_bytes`.
    """
    if not network.can_exceed_rates or not len(loads.bytes) or not until_ns:
        return None
    source = network.mesh()
    carried = np.bincount(loads.link, loads.bytes).astype(np.int64)[loads.link]
    used_ns = _times_in_use_ns(loads, until_ns)
    excess = (carried - largest_bytes) / used_ns

    def middle_ns(window: int) -> int:
        return (window * loads.window_ns + min(until_ns, (window + 1) * loads.window_ns)) // 2

    slowest = source.mesh(middle_ns(int(loads.window[loads.bytes.argmax()]))).ns_per_byte.max(initial=0.0)
    rows = np.flatnonzero(excess * slowest > 1)
    rows = rows[np.argsort(-excess[rows], kind="stable")]
    found = []
    for window in list(dict.fromkeys(loads.window[rows].tolist()))[:MOST_WINDOWS]:
        mesh, names = source.mesh(middle_ns(window)), source.node_names
        slow = np.flatnonzero(mesh.ns_per_byte * excess.max() > 1).tolist()
        rates = {(names[mesh.graph.tail[i]], names[mesh.graph.head[i]]): mesh.ns_per_byte.item(i) for i in slow}
        for row in rows[loads.window[rows] == window].tolist():
            link = loads.links[loads.link[row]]
            if excess[row] * rates.get(link, 0.0) > 1:
                load = carried.item(row) * rates[link] / used_ns.item(row)
                found.append(Overload(load, link[0], link[1], rates[link], used_ns.item(row)))
    return max(found, default=None)


def _times_in_use_ns(loads: Loads, until_ns: int) -> IntArray:
    """Return for each row of `loads` the time from its link's first window with traffic to the end of the last."""
    first, last = np.full(len(loads.links), loads.window.max()), np.zeros(len(loads.links), dtype=np.int64)
    np.minimum.at(first, loads.link, loads.window)
    np.maximum.at(last, loads.link, loads.window)
    span_ns = np.minimum((last + 1) * loads.window_ns, until_ns) - first * loads.window_ns
    used_ns: IntArray = np.maximum(span_ns, min(SHORTEST_USE_NS, until_ns))[loads.link]
    return used_ns
