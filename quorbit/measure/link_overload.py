"""Finds links that carried more than their rate allows, which a network model without queues does not prevent."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

import numpy as np

if TYPE_CHECKING:
    from quorbit.network.delivery.traffic import Loads
    from quorbit.network.model import NetworkModel

MOST_WINDOWS: Final = 8
"""Number of time windows for which the links' rates are looked up, because that may compute their links again."""


class Overload(NamedTuple):
    """The load of a directed link over a run, as a multiple of its rate."""

    load: float
    source: str
    target: str
    ns_per_byte: float


def most_overloaded_link(network: NetworkModel, loads: Loads, until_ns: int, largest_bytes: int) -> Overload | None:
    """Return the link that exceeded its rate most over the run.

    A message counts when it is sent, though it may outlast the run. So a link may exceed its rate by one message of
    `largest_bytes`.
    """
    if not network.can_exceed_rates or not len(loads.bytes) or not until_ns:
        return None
    source = network.mesh()
    carried = np.bincount(loads.link, loads.bytes).astype(np.int64)[loads.link]
    excess = carried - largest_bytes

    def middle_ns(window: int) -> int:
        return (window * loads.window_ns + min(until_ns, (window + 1) * loads.window_ns)) // 2

    slowest = source.mesh(middle_ns(int(loads.window[loads.bytes.argmax()]))).ns_per_byte.max(initial=0.0)
    rows = np.flatnonzero(excess * slowest > until_ns)
    rows = rows[np.argsort(-excess[rows], kind="stable")]
    found = []
    for window in list(dict.fromkeys(loads.window[rows].tolist()))[:MOST_WINDOWS]:
        mesh, names = source.mesh(middle_ns(window)), source.node_names
        slow = np.flatnonzero(mesh.ns_per_byte * excess.max() > until_ns).tolist()
        rates = {(names[mesh.graph.tail[i]], names[mesh.graph.head[i]]): mesh.ns_per_byte.item(i) for i in slow}
        for row in rows[loads.window[rows] == window].tolist():
            link = loads.links[loads.link[row]]
            if excess[row] * rates.get(link, 0.0) > until_ns:
                found.append(Overload(carried.item(row) * rates[link] / until_ns, link[0], link[1], rates[link]))
    return max(found, default=None)
