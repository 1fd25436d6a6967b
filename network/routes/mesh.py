"""The mesh: the links at one instant as a directed graph with delays and rates.

A `DelayMap` gives end-to-end delays. A mesh is for code that forwards messages hop by hop.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Protocol

import numpy as np

from quorbit.network.arrays import UNREACHABLE, FloatArray, IntArray
from quorbit.network.delay_map import MatrixDelays, Snapshot
from quorbit.network.routes.routing import Graph, ShortestPaths


class LinkClass(IntEnum):
    """Kinds of link."""

    ISL_IN_PLANE = 0
    ISL_CROSS_PLANE = 1
    ISL_CROSS_SHELL = 2
    GSL_UP = 3
    GSL_DOWN = 4
    TERRESTRIAL = 5


@dataclass(frozen=True, eq=False)
class Mesh:
    """Links at one update step, in the order of the graph's edges; read-only.

    `ways`         the graph and its shortest paths; the same object until the usable links change
    `delay_ns`     int64[e], the link's minimum delay including processing, see `Snapshot`
    `ns_per_byte`  float64[e], the time to transmit one byte, 0 for infinite rates
    `link_class`   int64[e], see `LinkClass`
    `within_ns`    int64[members], the delay between two members at one endpoint; `UNREACHABLE` while it is down
    `jitter_ns`    int64[e], the mean random delay added per message; None without jitter
    `waits_ns`     int64[e], the part of the delay that is caused by background traffic; None without such traffic
    """

    ways: ShortestPaths
    delay_ns: IntArray
    ns_per_byte: FloatArray
    link_class: IntArray
    within_ns: IntArray
    jitter_ns: IntArray | None = None
    waits_ns: IntArray | None = None

    @property
    def graph(self) -> Graph:
        """The directed graph of the links."""
        return self.ways.graph


class MeshSource(Protocol):
    """Provides the mesh at any time. Node numbers are fixed, and each member has one sending and one receiving node."""

    @property
    def node_names(self) -> Sequence[str]:
        """The endpoint name of each node. An endpoint that does not relay has two nodes with the same name."""

    @property
    def senders(self) -> IntArray:
        """The node at which each member sends, int64[members]."""

    @property
    def receivers(self) -> IntArray:
        """The node at which each member receives, int64[members]."""

    def mesh(self, now_ns: int) -> Mesh:
        """Return the mesh at `now_ns`. It is the same object throughout an update step."""

    def changes_ns(self, until_ns: int) -> list[int]:
        """Return the times in (0, `until_ns`] at which the mesh may change, ascending."""


class PrivateLinks:
    """Presents a delay matrix as a mesh: each sender has a direct link to each receiver, and no member relays."""

    def __init__(self, plan: MatrixDelays) -> None:
        self._plan = plan
        count = len(plan.endpoints)
        members = np.arange(count, dtype=np.int64)
        self.node_names: Sequence[str] = plan.endpoints * 2
        self.senders: IntArray = members
        self.receivers: IntArray = members + count
        self._meshes: dict[int, Mesh] = {}

    def mesh(self, now_ns: int) -> Mesh:
        """Return the mesh of direct links at `now_ns`, cached per snapshot of the delays."""
        snapshot = self._plan.at(now_ns)
        mesh = self._meshes.get(id(snapshot))
        if mesh is None:
            # The delay map never frees its snapshots, so their ids are not reused.
            mesh = self._meshes[id(snapshot)] = self._mesh(snapshot)
        return mesh

    def changes_ns(self, until_ns: int) -> list[int]:
        """Return the times in (0, `until_ns`] at which the mesh may change, ascending."""
        return self._plan.changes_ns(until_ns)

    def _mesh(self, snapshot: Snapshot) -> Mesh:
        delay_ns, jitter = snapshot.delay_ns, snapshot.jitter
        count = len(delay_ns)
        source, target = np.nonzero((delay_ns != UNREACHABLE) & ~np.eye(*delay_ns.shape, dtype=np.bool_))
        graph = Graph(2 * count, source, target + count)
        link_ns = delay_ns[source, target][graph.order]
        return Mesh(
            ways=ShortestPaths(graph, link_ns),
            delay_ns=link_ns,
            ns_per_byte=snapshot.ns_per_byte[source, target][graph.order],
            link_class=np.full(len(link_ns), LinkClass.TERRESTRIAL, dtype=np.int64),
            within_ns=np.zeros(count, dtype=np.int64),
            jitter_ns=None if jitter is None else jitter.mean_ns[source, target][graph.order].astype(np.int64),
        )
