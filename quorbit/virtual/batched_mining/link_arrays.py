"""The links of a whole run in arrays: which there are at any time, and how long messages cross them.

A link that goes away forgets what waits for it, and begins anew if it comes back. So each link has one life or several,
and each life is a server of its own.
"""

from __future__ import annotations

from typing import Final

import numpy as np
import numpy.typing as npt

from quorbit.network.arrays import FAR_NS, FloatArray, IntArray
from quorbit.network.delivery.in_flight import Link
from quorbit.network.delivery.link_table import LinkTable
from quorbit.network.routes.routing import Graph, ShortestPaths
from quorbit.virtual.batched_mining.arrival_table import NeedsEventsError

_ROOM: Final = 8_000_000
"""Number of delays that are remembered."""
_MOST_EDGES: Final = 50_000_000
"""Number of links for which there is room, counted anew whenever some come or go."""


class LinkArrays:
    """All that links do between the start and `until_ns`, whoever sends over them.

    A step is a time between two changes of the plan, and an edge is the place of a link in its graph.
    """

    def __init__(self, wiring: LinkTable, until_ns: int) -> None:
        """`wiring` learns of all links that there are until then."""
        plan = self._plan = wiring.plan
        self._wiring = wiring
        self.steps_ns = np.array([0, *plan.changes_ns(until_ns), FAR_NS], np.int64)
        """When each step begins, and the end of the last one."""
        self._ways: list[ShortestPaths] = []
        """The ways over the links, whenever others are there."""
        self.links: list[Link] = []
        """The link of each life."""
        self._whole: dict[int, bool] = {}
        """Whether all members reach each other, by graph."""
        self._find()
        self.nodes = len(plan.node_names)
        self._first = np.stack([ways.graph.first_edge for ways in self._ways])
        self.tail = np.array([link.tail for link in self.links], np.int64)
        self.head = np.array([link.head for link in self.links], np.int64)
        self.ns_per_byte: FloatArray = np.array([link.ns_per_byte for link in self.links], np.float64)
        self.buffer_ns = np.array([link.buffer_ns for link in self.links], np.int64)
        self.others_ns = np.array([link.others_ns for link in self.links], np.int64)
        width = max(1, int(self._first[:, -1].max()))
        self._delay_ns = np.empty((max(1, min(len(self.steps_ns), _ROOM // width)), width), np.int64)
        self._measured = 0
        """Number of steps that stand in `_delay_ns`."""
        self._row = np.full(len(self.steps_ns), -1)
        """The row there of each step; -1 for none."""
        self._least_ns = np.zeros(len(self.steps_ns), np.int64)

    def _find(self) -> None:
        """Follow the links from change to change."""
        alive: dict[Link, int] = {}
        lives: list[npt.NDArray[np.int32]] = []
        ends_ns: list[int] = []
        graphs: list[int] = []
        ways = None
        for at_ns in self.steps_ns[:-1].tolist():
            mesh = self._plan.mesh(at_ns)
            if mesh.ways is not ways and (ways is None or not _same(mesh.graph, ways.graph)):
                for link in self._wiring.change(at_ns):
                    ends_ns[alive.pop(link)] = at_ns
                for link in self._wiring.present:
                    if link not in alive:
                        alive[link] = len(self.links)
                        self.links.append(link)
                        ends_ns.append(FAR_NS)
                self._ways.append(mesh.ways)
                lives.append(np.array([alive[link] for link in self._wiring.present], np.int32))
                if sum(map(len, lives)) > _MOST_EDGES:
                    raise NeedsEventsError("links come and go so often that there is no room for all of them")
            ways = mesh.ways
            graphs.append(len(lives) - 1)
        self.graph_at = np.array(graphs, np.int64)
        """The number of the graph in each step."""
        self.ends_ns = np.array(ends_ns, np.int64)
        """When each life ends, or `FAR_NS`."""
        self._lives = np.concatenate(lives)
        """The lives of each graph's edges, one graph after the other."""
        self._begin = np.cumsum([0, *map(len, lives[:-1])])

    def step(self, now_ns: IntArray) -> IntArray:
        """The step in force at each time."""
        following: IntArray = np.searchsorted(self.steps_ns, now_ns, side="right")
        return following - 1

    def leaving(self, step: IntArray, node: IntArray) -> tuple[IntArray, IntArray]:
        """All edges that leave some nodes, each at its step, with the place of its node among these."""
        graph = self.graph_at[step]
        first = self._first[graph, node]
        count = self._first[graph, node + 1] - first
        begin = np.cumsum(count) - count
        return np.repeat(np.arange(len(node)), count), np.arange(int(count.sum())) - np.repeat(begin - first, count)

    def life(self, step: IntArray, edge: IntArray) -> IntArray:
        """The lives of edges."""
        lives: IntArray = self._lives[self._begin[self.graph_at[step]] + edge].astype(np.int64)
        return lives

    def delay_ns(self, step: IntArray, edge: IntArray) -> IntArray:
        """The delays of edges, at steps of which `least_ns` was asked."""
        delay_ns: IntArray = self._delay_ns[self._row[step], edge]
        return delay_ns

    def least_ns(self, step: IntArray) -> IntArray:
        """The least delay of any link in each step. All others of these steps are measured with it."""
        if (self._row[step] < 0).any():
            needed = np.unique(step)
            new = needed[self._row[needed] < 0]
            if self._measured + len(new) > len(self._delay_ns):
                self._row[:], self._measured, new = -1, 0, needed
                if len(new) > len(self._delay_ns):
                    self._delay_ns = np.empty((len(new), self._delay_ns.shape[1]), np.int64)
            for each in new.tolist():
                delay_ns = self._plan.mesh(int(self.steps_ns[each])).delay_ns
                self._delay_ns[self._measured, : len(delay_ns)] = delay_ns
                self._least_ns[each] = delay_ns.min(initial=FAR_NS)
                self._row[each] = self._measured
                self._measured += 1
        least_ns: IntArray = self._least_ns[step]
        return least_ns

    def degree(self, at_ns: int, node: int) -> int:
        """The number of links that leave a node at some time."""
        first = self._first[self.graph_at[np.searchsorted(self.steps_ns, at_ns, side="right") - 1]]
        return int(first[node + 1] - first[node])

    def cut_off(self, at_ns: int, node: int) -> list[int]:
        """The members to which no way leads from a node at some time."""
        graph = int(self.graph_at[np.searchsorted(self.steps_ns, at_ns, side="right") - 1])
        wiring = self._wiring
        if graph not in self._whole:
            ends = np.array(wiring.senders), np.array(wiring.receivers)
            self._whole[graph] = self._ways[graph].detour_ns(*ends) is not None
        return [] if self._whole[graph] else self._ways[graph].cut_off(node, wiring.senders, wiring.receivers)


def _same(one: Graph, other: Graph) -> bool:
    return np.array_equal(one.tail, other.tail) and np.array_equal(one.head, other.head)
