"""Finds links that carried more than their rate allows, which a network model without queues does not prevent."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

import numpy as np

from quorbit.network.arrays import SECOND_NS, IntArray
from quorbit.network.lazy_matrix import entries_of
from quorbit.network.routes.mesh import MeshSource, PrivateLinks

if TYPE_CHECKING:
    from quorbit.network.delivery.traffic import Loads
    from quorbit.network.model import NetworkModel

MOST_WINDOWS: Final = 8
"""Number of time windows for which the links' rates are looked up, because that may compute their links again."""
SHORTEST_USE_NS: Final = 10 * SECOND_NS
"""The shortest time over which a link's load is averaged, unless the run is shorter. It smooths out short bursts."""

Named = tuple[str, str]
"""A directed link, as the names of its ends."""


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

    slowest = _slowest_ns_per_byte(source, middle_ns(int(loads.window[loads.bytes.argmax()])))
    rows = np.flatnonzero(excess * slowest > 1)
    rows = rows[np.argsort(-excess[rows], kind="stable")]
    found = []
    for window in list(dict.fromkeys(loads.window[rows].tolist()))[:MOST_WINDOWS]:
        rows_now = rows[loads.window[rows] == window].tolist()
        links = [loads.links[loads.link[row]] for row in rows_now]
        rates = _rates_of(links, source, middle_ns(window), excess.max())
        for row, link in zip(rows_now, links, strict=True):
            if excess[row] * rates.get(link, 0.0) > 1:
                load = carried.item(row) * rates[link] / used_ns.item(row)
                found.append(Overload(load, link[0], link[1], rates[link], used_ns.item(row)))
    return max(found, default=None)


def _slowest_ns_per_byte(source: MeshSource, at_ns: int) -> float:
    links = source.snapshot(at_ns) if isinstance(source, PrivateLinks) else source.mesh(at_ns)
    return float(entries_of(links.ns_per_byte).max(initial=0.0))


def _rates_of(links: Sequence[Named], source: MeshSource, at_ns: int, bytes_per_ns: float) -> dict[Named, float]:
    """Return the time per byte of at least those `links` that exist at `at_ns` and cannot carry `bytes_per_ns`."""
    names = source.node_names
    if isinstance(source, PrivateLinks):  # its graph would have every pair
        member = {names[number]: number for number in reversed(range(len(source.senders)))}
        ns_per_byte = source.snapshot(at_ns).ns_per_byte
        return {link: ns_per_byte.item(member[link[0]], member[link[1]]) for link in links}
    mesh = source.mesh(at_ns)
    slow = np.flatnonzero(mesh.ns_per_byte * bytes_per_ns > 1).tolist()
    return {(names[mesh.graph.tail[i]], names[mesh.graph.head[i]]): mesh.ns_per_byte.item(i) for i in slow}


def _times_in_use_ns(loads: Loads, until_ns: int) -> IntArray:
    """Return for each row of `loads` the time from its link's first window with traffic to the end of the last."""
    first, last = np.full(len(loads.links), loads.window.max()), np.zeros(len(loads.links), dtype=np.int64)
    np.minimum.at(first, loads.link, loads.window)
    np.maximum.at(last, loads.link, loads.window)
    span_ns = np.minimum((last + 1) * loads.window_ns, until_ns) - first * loads.window_ns
    used_ns: IntArray = np.maximum(span_ns, min(SHORTEST_USE_NS, until_ns))[loads.link]
    return used_ns
