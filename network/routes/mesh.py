"""The mesh: the links at one instant as a directed graph with delays and rates.

A `DelayMap` gives end-to-end delays. A mesh is for code that forwards messages hop by hop.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Protocol

import numpy as np

from quorbit.network.arrays import UNREACHABLE, FloatArray, IntArray
from quorbit.network.delay_map import MatrixDelays, Snapshot
from quorbit.network.routes.routing import Graph
from quorbit.network.routes.shortest_paths import DirectPaths, ShortestPaths


class LinkClass(IntEnum):
    """The kind of a link: between satellites (ISL), between ground and satellite (GSL), or terrestrial."""

    ISL_IN_PLANE = 0
    ISL_CROSS_PLANE = 1
    ISL_CROSS_SHELL = 2
    GSL_UP = 3
    GSL_DOWN = 4
    TERRESTRIAL = 5


@dataclass(frozen=True, eq=False)
class Mesh:
    """A read-only snapshot of a network's links, as a directed graph with a delay and a rate for each link."""

    # All arrays except `within_ns` have one entry per link, in the order of the graph's edges.

    ways: ShortestPaths
    """The graph and its shortest paths. This is the same object until the usable links change."""
    delay_ns: IntArray
    """The minimum delay, including processing."""
    ns_per_byte: FloatArray
    """The time to transmit one byte; 0 for an infinite rate."""
    link_class: IntArray
    """The kind of link, as a `LinkClass`."""
    within_ns: IntArray
    """For each replica or client, the delay to others at the same endpoint; `UNREACHABLE` while that endpoint is
    down."""
    jitter_ns: IntArray | None = None
    """The mean random delay added per message; None without jitter."""
    waits_ns: IntArray | None = None
    """The part of the delay that background traffic causes; None without such traffic."""

    @property
    def graph(self) -> Graph:
        return self.ways.graph

    def known_route(self, source: int, target: int) -> list[int] | None:
        """Return the edges that `ways` chooses between hosts at two endpoints; None if that takes a search."""
        return None


class MeshSource(Protocol):
    """Provides a network's graph of links (the mesh) at any time.

    Node numbers never change. Each replica or client has one node for sending and one for receiving.
    """

    @property
    def node_names(self) -> Sequence[str]:
        """The name of the satellite or ground site that each graph node represents.

        A site that does not relay messages appears twice: as a send-only node and as a receive-only node.
        """

    @property
    def senders(self) -> IntArray:
        """The index of the graph node from which each replica or client sends."""

    @property
    def receivers(self) -> IntArray:
        """The index of the graph node at which each replica or client receives."""

    def mesh(self, now_ns: int) -> Mesh:
        """Return the graph of links at `now_ns`. The same object is returned until links or delays are next updated."""

    def changes_ns(self, until_ns: int) -> list[int]:
        """Return the times in (0, `until_ns`] at which links or their delays may change, ascending."""


class PrivateLinks:
    """A matrix of delays as a graph, with a direct link from each sender to each receiver and no relaying."""

    def __init__(self, delays: MatrixDelays) -> None:
        self._delays = delays
        count = len(delays.endpoints)
        members = np.arange(count, dtype=np.int64)
        self.node_names: Sequence[str] = delays.endpoints * 2
        self.senders: IntArray = members
        self.receivers: IntArray = members + count
        self._within_ns = np.zeros(count, dtype=np.int64)
        self._meshes: dict[int, Mesh] = {}

    def snapshot(self, now_ns: int) -> Snapshot:
        """Return the links at `now_ns` as matrices, which unlike a graph need not have an entry for every pair."""
        return self._delays.at(now_ns)

    def mesh(self, now_ns: int) -> Mesh:
        """Return the graph of direct links at `now_ns`. The graph is cached for as long as the delays stay the same."""
        snapshot = self._delays.at(now_ns)
        mesh = self._meshes.get(id(snapshot))
        if mesh is None:
            # The delay map never frees its snapshots, so their ids are not reused.
            mesh = self._meshes[id(snapshot)] = self.mesh_from(slice(None), snapshot)
        return mesh

    def changes_ns(self, until_ns: int) -> list[int]:
        """Return the times in (0, `until_ns`] at which links or their delays may change, ascending."""
        return self._delays.changes_ns(until_ns)

    def mesh_from(self, senders: slice, snapshot: Snapshot) -> Mesh:
        """Build the graph of the links of `snapshot` that leave the `senders`."""
        count, members = len(self.senders), self.senders[senders]
        delay_ns, jitter = snapshot.delay_ns[senders], snapshot.jitter
        linked = (delay_ns != UNREACHABLE) & (members[:, None] != self.senders[: delay_ns.shape[1]])
        row, target = np.nonzero(linked)
        graph = Graph(2 * count, members[row], target + count)  # its edges keep this order
        link_ns = delay_ns[linked]
        return Mesh(
            ways=DirectPaths(graph, link_ns),
            delay_ns=link_ns,
            ns_per_byte=snapshot.ns_per_byte[senders][linked],
            link_class=np.full(len(link_ns), LinkClass.TERRESTRIAL, dtype=np.int64),
            within_ns=self._within_ns,
            jitter_ns=None if jitter is None else jitter.mean_ns[senders][linked].astype(np.int64),
        )
