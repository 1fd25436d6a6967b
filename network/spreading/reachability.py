"""Which hosts can hold a connection at any time, given their crashes, the network's faults and its routes."""

from bisect import bisect_right
from collections.abc import Sequence
from functools import cached_property

import numpy as np

from quorbit.network.arrays import NEVER_NS, BoolArray
from quorbit.network.cache import Cache
from quorbit.network.delay_map import DelayMap, Snapshot
from quorbit.network.delivery.faults import NetworkFault
from quorbit.network.transport.connections import Windows

_CACHED_PAIRS = 200_000_000
"""Enough for the routes of a hundred hosts over a day."""
_NO_PAIRS = np.zeros((1, 1), np.bool_)


class Reachability:
    """Answers with symmetric matrices of pairs of hosts, since a connection needs both directions."""

    def __init__(
        self, delays: DelayMap | None, faults: Sequence[NetworkFault], down: Sequence[Windows], end_ns: int
    ) -> None:
        """`delays` is None if a missing route separates no hosts, because messages wait for the next contact."""
        self._delays = delays
        self._faults = [fault for fault in faults if fault.on_packets[0] >= 1]
        """The faults that drop every packet of the pairs that they affect."""
        self._count = len(down)
        self._end_ns = end_ns
        self._routes = Cache[int, BoolArray](limit=1 + _CACHED_PAIRS // max(100, self._count) ** 2)
        self._last_unrouted: BoolArray = _NO_PAIRS
        rows = [
            (host, begin_ns, NEVER_NS if until_ns is None else until_ns)
            for host, windows in enumerate(down)
            for begin_ns, until_ns in windows
        ]
        self._downtimes = np.array(rows, np.int64).reshape(-1, 3).T
        _, begins_ns, ends_ns = self._downtimes
        self.crashes_ns: list[int] = np.unique(begins_ns).tolist()
        cut_edges_ns = (*fault.edges_ns for fault in self._faults)
        self.fault_edges_ns: list[int] = sorted({0, NEVER_NS, *self.crashes_ns, *ends_ns.tolist(), *cut_edges_ns})
        """The times at which a crash, or a fault that drops everything, begins or ends."""
        self.routes_change = delays is not None and not delays.keeps_routes

    @property
    def always_whole(self) -> bool:
        """True if it is certain that no pair is ever separated."""
        if self.routes_change or self._faults or self.crashes_ns:
            return False
        return self._delays is None or not self._delays.at(0).lacks_routes

    def _lacks_routes(self, at_ns: int) -> bool:
        return self._unrouted(at_ns) is not _NO_PAIRS

    def _unrouted(self, at_ns: int) -> BoolArray:
        """Mark the pairs that lack a route in either direction. The result is `_NO_PAIRS` itself if none does."""
        if self._delays is None:
            return _NO_PAIRS
        found = self._routes.get(at_ns)
        if found is None:
            # Times with the same links share one result.
            links_ns = self._delays.same_links_ns(at_ns)
            found = self._routes.get(links_ns)
            if found is None:
                found = self._routes.put(links_ns, self._unrouted_in(self._delays.at(at_ns)))
            self._routes.put(at_ns, found)
        return found

    def _unrouted_in(self, snapshot: Snapshot) -> BoolArray:
        if not snapshot.lacks_routes:
            return _NO_PAIRS
        reachable = np.asarray(snapshot.reachable)
        found = ~(reachable & reachable.T)
        if not np.array_equal(found, self._last_unrouted):  # a long gap keeps one matrix
            self._last_unrouted = found
        return self._last_unrouted

    def crashed(self, at_ns: int) -> BoolArray:
        """Mark the pairs of which a host is down."""
        if not self.crashes_ns:
            return np.zeros((self._count, self._count), np.bool_)
        hosts, begins_ns, ends_ns = self._downtimes
        down = np.zeros(self._count, np.bool_)
        down[hosts[(begins_ns <= at_ns) & (at_ns < ends_ns)]] = True
        return down[:, None] | down

    def separated(self, at_ns: int) -> BoolArray:
        """Mark the pairs that cannot exchange messages, for whatever reason."""
        found = self.crashed(at_ns)
        found |= self._unrouted(at_ns)
        for fault in self._faults:
            for each in fault.impairments(at_ns):
                touched = np.array([each.touched[host][: self._count] for host in range(self._count)])
                found |= touched | touched.T
        np.fill_diagonal(found, val=False)
        return found

    def separated_throughout(self, since_ns: int, until_ns: int) -> BoolArray:
        """Mark the pairs that were separated at all times of the run from `since_ns` to `until_ns`."""
        found = self.separated(until_ns)
        if found.any():
            edges_ns = self.edges_ns(until_ns)
            # Separations begin and end at edges, so one test serves the period between two. `found` covers the last.
            first = bisect_right(edges_ns, max(0, since_ns)) - 1
            last = bisect_right(edges_ns, max(0, until_ns)) - 1
            for edge_ns in edges_ns[first:last]:
                found &= self.separated(edge_ns)
        return found

    def next_edge_ns(self, at_ns: int) -> int:
        """Return a time until which no fault begins, and the pairs that are separated at `at_ns` stay so."""
        edges_ns = self.edges_ns(at_ns)
        return edges_ns[bisect_right(edges_ns, at_ns)]

    def edges_ns(self, at_ns: int) -> list[int]:
        """Return the times at which the separations of `at_ns` may have begun, or may end."""
        # The changes of a large constellation take long to compute, and rarely matter.
        return self.all_edges_ns if self._lacks_routes(at_ns) else self.fault_edges_ns

    @cached_property
    def all_edges_ns(self) -> list[int]:
        """`fault_edges_ns`, and the times at which links may come or go."""
        links_ns = () if self._delays is None else self._delays.link_changes_ns(self._end_ns)
        return sorted({*self.fault_edges_ns, *links_ns})
