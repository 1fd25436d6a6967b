"""Searches the shortest paths between replicas in a period during which links change."""

from collections.abc import Sequence
from typing import Final

import numpy as np

from quorbit.bounds.zero_load import FAR
from quorbit.network.arrays import UNREACHABLE, FloatArray, IntArray
from quorbit.network.routes.mesh import Mesh, MeshSource
from quorbit.network.routes.routing import HOPS, Graph

UNKNOWN: Final = -1
"""The entry of a delay matrix whose route has not been searched."""


class FastestLinks:
    """A graph in which each link has its lowest delay of a period. No message of that period beats its paths."""

    def __init__(self, meshes: Sequence[Mesh], source: MeshSource, replicas: IntArray, slack_ns: int = 0) -> None:
        """Merge `meshes`, which are snapshots of `source`, and take `slack_ns` off each link.

        `replicas` are indices into the hosts of `source`.
        """
        self._graph, link_ns = _merge(meshes)
        self._cost: FloatArray = (np.maximum(link_ns - slack_ns, 0) * HOPS + 1).astype(np.float64)
        self._senders, self._receivers = source.senders[replicas], source.receivers[replicas]
        within_ns = np.array([mesh.within_ns[replicas] for mesh in meshes])
        self._within_ns = np.where(within_ns == UNREACHABLE, FAR, within_ns).min(axis=0)

    def fill(self, delay_ns: IntArray, sources: IntArray, targets: IntArray) -> None:
        """Write the least delays from `sources` to `targets` into the matrix `delay_ns`; `FAR` without a route.

        One search gives a whole row or column, so further entries are written too.
        """
        all_replicas = np.arange(len(delay_ns))
        # Where rows save little, columns are better, because later calls can complete them without an overlap.
        if 2 * len(sources) < len(targets):
            costs = [self._graph.costs_from(node, self._cost)[self._receivers] for node in self._senders[sources]]
            delay_ns[sources] = self._delays_ns(np.array(costs), sources, all_replicas)
        else:
            nodes, row = np.unique(self._receivers[targets], return_inverse=True)
            best = self._graph.costs_to(nodes, self._cost)[:, self._senders][row]
            delay_ns[:, targets] = self._delays_ns(best.T, all_replicas, targets)

    def detour_ns(self) -> int | None:
        """Return an upper bound on all finite delays, from two searches; None if some replica may be cut off."""
        detour_ns = self._graph.detour_ns(self._senders, self._receivers, self._cost)
        if detour_ns is None:
            return None
        return int(self._within_ns[self._within_ns < FAR].max(initial=detour_ns))

    def _delays_ns(self, costs: FloatArray, sources: IntArray, targets: IntArray) -> IntArray:
        """Convert the costs of paths, indexed [source, target], into delays between replicas."""
        delay_ns = np.full(costs.shape, FAR)
        reached = np.isfinite(costs)
        delay_ns[reached] = costs[reached].astype(np.int64) // HOPS
        together = self._senders[sources, None] == self._senders[targets]
        np.copyto(delay_ns, self._within_ns[sources, None], where=together)
        delay_ns[sources[:, None] == targets] = 0
        return delay_ns


def _merge(meshes: Sequence[Mesh]) -> tuple[Graph, IntArray]:
    """Return the graph of all links that any mesh has, and the lowest delay of each."""
    graph = meshes[0].graph
    if all(mesh.graph is graph for mesh in meshes):
        return graph, np.min([mesh.delay_ns for mesh in meshes], axis=0)
    ends = np.concatenate([mesh.graph.tail * graph.nodes + mesh.graph.head for mesh in meshes])
    links, place = np.unique(ends, return_inverse=True)
    link_ns = np.full(len(links), FAR)
    np.minimum.at(link_ns, place, np.concatenate([mesh.delay_ns for mesh in meshes]))
    return Graph(graph.nodes, *np.divmod(links, graph.nodes)), link_ns
