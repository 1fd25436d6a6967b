"""Stores the links of an entire run in arrays: which links exist at each time, and their delays.

A link that disappears loses its queue, and starts empty if it returns. Each uninterrupted period in which a link exists
therefore has its own queue. The code calls such a period a lifetime, or `life`.
"""

from typing import Final

import numpy as np
import numpy.typing as npt

from quorbit.network.arrays import FAR_NS, FloatArray, IntArray
from quorbit.network.delivery.in_flight import Link
from quorbit.network.delivery.wiring import Wiring
from quorbit.network.routes.routing import Graph
from quorbit.network.routes.shortest_paths import ShortestPaths
from quorbit.virtual.batched_mining.arrival_table import NeedsEventsError

_DELAY_CACHE_SIZE: Final = 8_000_000
"""Maximum number of link delays in the cache."""
_MAX_EDGES: Final = 50_000_000
"""Maximum number of stored edges, summed over all successive link graphs."""


class LinkArrays:
    """The topology, rates and delays of all links during a run, stored in arrays. They do not depend on traffic.

    A *step* is the period between two updates of the links or their delays. An *edge* is the index of a link among the
    links that exist in one step.
    """

    def __init__(self, wiring: Wiring, until_ns: int) -> None:
        """Build the arrays of links for the time from 0 to `until_ns`.

        As a side effect, all link changes up to `until_ns` are applied to the link table `wiring`.
        """
        delays = self._delays = wiring.delays
        self._wiring = wiring
        self.steps_ns = np.array([0, *delays.changes_ns(until_ns), FAR_NS], np.int64)
        """Start time of each step, followed by the end of the last step."""
        self._paths: list[ShortestPaths] = []
        """The shortest paths of each distinct link graph."""
        self.links: list[Link] = []
        """The `Link` object of each link lifetime."""
        self._connected: dict[int, bool] = {}
        """Cache of whether all replicas can reach each other, by graph number."""
        self._scan_plan()
        self.nodes = len(delays.node_names)
        self._first = np.stack([ways.graph.first_edge for ways in self._paths])
        self.tail = np.array([link.tail for link in self.links], np.int64)
        self.head = np.array([link.head for link in self.links], np.int64)
        self.ns_per_byte: FloatArray = np.array([link.ns_per_byte for link in self.links], np.float64)
        self.buffer_ns = np.array([link.buffer_ns for link in self.links], np.int64)
        self.others_ns = np.array([link.others_ns for link in self.links], np.int64)
        width = max(1, int(self._first[:, -1].max()))
        self._delay_ns = np.empty((max(1, min(len(self.steps_ns), _DELAY_CACHE_SIZE // width)), width), np.int64)
        self._measured = 0
        """Number of steps whose delays are cached in `_delay_ns`."""
        self._row = np.full(len(self.steps_ns), -1)
        """Each step's row in `_delay_ns`; -1 if it is not cached."""
        self._least_ns = np.zeros(len(self.steps_ns), np.int64)

    def _scan_plan(self) -> None:
        """Scan the whole run for link changes, and record each new topology and the lifetime of each link."""
        alive: dict[Link, int] = {}
        lives: list[npt.NDArray[np.int32]] = []
        ends_ns: list[int] = []
        graphs: list[int] = []
        ways = None
        for at_ns in self.steps_ns[:-1].tolist():
            mesh = self._delays.mesh(at_ns)
            if mesh.ways is not ways and (ways is None or not _have_same_edges(mesh.graph, ways.graph)):
                for link in self._wiring.change(at_ns):
                    ends_ns[alive.pop(link)] = at_ns
                for link in self._wiring.present:
                    if link not in alive:
                        alive[link] = len(self.links)
                        self.links.append(link)
                        ends_ns.append(FAR_NS)
                self._paths.append(mesh.ways)
                lives.append(np.array([alive[link] for link in self._wiring.present], np.int32))
                if sum(map(len, lives)) > _MAX_EDGES:
                    raise NeedsEventsError("the links change too often to store them all")
            ways = mesh.ways
            graphs.append(len(lives) - 1)
        self.graph_at = np.array(graphs, np.int64)
        """The number of the graph in each step."""
        self.ends_ns = np.array(ends_ns, np.int64)
        """End time of each link lifetime, or `FAR_NS`."""
        self._lives = np.concatenate(lives)
        """The lifetime index of every edge, concatenated over all graphs."""
        self._begin = np.cumsum([0, *map(len, lives[:-1])])

    def step(self, now_ns: IntArray) -> IntArray:
        """Return, for each time in `now_ns`, the index of the step (period between link updates) that contains it."""
        following: IntArray = np.searchsorted(self.steps_ns, now_ns, side="right")
        return following - 1

    def leaving(self, step: IntArray, node: IntArray) -> tuple[IntArray, IntArray]:
        """List the outgoing links of each `node[i]` during the time step `step[i]`.

        Returns two arrays with an entry per link: the i that the link belongs to, and the link's index within that
        step.
        """
        graph = self.graph_at[step]
        first = self._first[graph, node]
        count = self._first[graph, node + 1] - first
        begin = np.cumsum(count) - count
        return np.repeat(np.arange(len(node)), count), np.arange(int(count.sum())) - np.repeat(begin - first, count)

    def life(self, step: IntArray, edge: IntArray) -> IntArray:
        """Return a permanent id for each link `edge[i]` of the time step `step[i]`. The id is an index into
        `self.links`.

        This is needed because each time step numbers its links separately.
        """
        # A step is a period between link updates. A link that disappears and returns has a new entry in `self.links`.
        lives: IntArray = self._lives[self._begin[self.graph_at[step]] + edge].astype(np.int64)
        return lives

    def delay_ns(self, step: IntArray, edge: IntArray) -> IntArray:
        """Return the delay of each link `edge[i]` during `step[i]`. Call `least_ns(step)` first, to load them."""
        delay_ns: IntArray = self._delay_ns[self._row[step], edge]
        return delay_ns

    def least_ns(self, step: IntArray) -> IntArray:
        """Return the delay of the shortest link, for each time step in `step`.

        The delays of all links in these time steps are cached for later lookups.
        """
        if (self._row[step] < 0).any():
            needed = np.unique(step)
            new = needed[self._row[needed] < 0]
            if self._measured + len(new) > len(self._delay_ns):
                self._row[:], self._measured, new = -1, 0, needed
                if len(new) > len(self._delay_ns):
                    self._delay_ns = np.empty((len(new), self._delay_ns.shape[1]), np.int64)
            for each in new.tolist():
                delay_ns = self._delays.mesh(int(self.steps_ns[each])).delay_ns
                self._delay_ns[self._measured, : len(delay_ns)] = delay_ns
                self._least_ns[each] = delay_ns.min(initial=FAR_NS)
                self._row[each] = self._measured
                self._measured += 1
        least_ns: IntArray = self._least_ns[step]
        return least_ns

    def degree(self, at_ns: int, node: int) -> int:
        """Return the number of links that leave `node` at `at_ns`."""
        first = self._first[self.graph_at[np.searchsorted(self.steps_ns, at_ns, side="right") - 1]]
        return int(first[node + 1] - first[node])

    def cut_off(self, at_ns: int, node: int) -> list[int]:
        """Return the replicas that have no route from `node` at `at_ns`."""
        graph = int(self.graph_at[np.searchsorted(self.steps_ns, at_ns, side="right") - 1])
        wiring = self._wiring
        if graph not in self._connected:
            ends = np.array(wiring.senders), np.array(wiring.receivers)
            self._connected[graph] = self._paths[graph].detour_ns(*ends) is not None
        return [] if self._connected[graph] else self._paths[graph].cut_off(node, wiring.senders, wiring.receivers)


def _have_same_edges(one: Graph, other: Graph) -> bool:
    return np.array_equal(one.tail, other.tail) and np.array_equal(one.head, other.head)
