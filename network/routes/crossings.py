"""Counts how often each route passes through given satellites or over given links."""

from collections.abc import Collection

import numpy as np
import numpy.typing as npt

from quorbit.network.arrays import NOWHERE
from quorbit.network.routes.mesh import MeshSource


def count_crossings(
    source: MeshSource, at_ns: int, receivers: int, relays: Collection[str], links: Collection[tuple[str, str]]
) -> npt.NDArray[np.uint8]:
    """Return, as a matrix [sender, receiver], how many of `relays` and `links` each route at `at_ns` crosses.

    A route's own ends are no relays. Only the first `receivers` endpoints have routes to them; a route to a client is
    taken to be the reverse of the route from it. Counts are capped at 255.
    """
    ways, names, senders = source.mesh(at_ns).ways, source.node_names, source.senders
    tail, head, nodes = ways.graph.tail, ways.graph.head, np.arange(ways.graph.nodes)
    ends = {*relays, *(*link for link in links)}
    numbers: dict[str, list[int]] = {}
    for node, name in enumerate(names):
        if name in ends:
            numbers.setdefault(name, []).append(node)
    is_relay = np.isin(nodes, [*numbers.get(name, ()) for name in relays])
    pairs = [(a, b) for one, other in links for a in numbers.get(one, ()) for b in numbers.get(other, ())]
    keys = [key for a, b in pairs for key in (a * len(nodes) + b, b * len(nodes) + a)]
    on_link = np.isin(tail * len(nodes) + head, keys)
    found = np.zeros((len(senders), len(senders)), dtype=np.uint8)
    for receiver, target in enumerate(source.receivers[:receivers].tolist()):
        edge = ways.towards(target)
        moves = np.flatnonzero((edge != NOWHERE) & (nodes != target))
        following, count = nodes.copy(), np.zeros_like(nodes)
        following[moves] = head[edge[moves]]
        count[moves] = on_link[edge[moves]].astype(np.int64) + (is_relay & (nodes != target))[following[moves]]
        # Each round doubles the number of hops that `count` covers.
        while not np.array_equal(further := following[following], following):
            count, following = count + count[following], further
        found[:, receiver] = np.minimum(count[senders], 255) * (senders != senders[receiver])
    found[:receivers, receivers:] = found[receivers:, :receivers].T
    return found
