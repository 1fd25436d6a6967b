"""Routes on demand: a sender's are searched when it first sends, and a delay is added up when it is read.

That serves two kinds of runs. If 16 of 1,584 hosts send, 16 searches are enough. If 10,000 hosts send, but each to a
few peers, their routes stay in a `ForwardingTable`, and only the pairs that talk cost more than a byte.
"""

import math
from array import array
from collections.abc import Callable, Sequence
from functools import cached_property
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from quorbit.network import lazy_matrix
from quorbit.network.arrays import NOWHERE, UNREACHABLE, BoolArray, FloatArray, IntArray
from quorbit.network.cache import Cache
from quorbit.network.delay_map import FirstLink, Jitter, Snapshot
from quorbit.network.lazy_matrix import LazyMatrix, Mapped, SparseRows, share_rows
from quorbit.network.routes.delay_bounds import DelayBounds
from quorbit.network.routes.orbit_interval import OrbitInterval
from quorbit.network.routes.shortest_paths import ForwardingTable
from quorbit.network.routes.source_tree import SourceTree

_MANY: Final = 8
"""To read at least one in this many entries of a row, computing the whole row is faster than walking each route."""
_RECENT_TREES: Final = 4
"""Number of trees that are kept of senders that do not broadcast. Each serves several matrices in turn."""
_SAMPLED_SENDERS: Final = 16
"""Number of evenly spaced senders from which the slowest route among very many hosts is sought."""


class SourceRoutes:
    """The routes of a satellite network during one period of constant links, computed for each sender on first use."""

    # Nothing here refers back to a matrix or a snapshot, since the collector of cycles is off during a run.

    def __init__(
        self, endpoints: tuple[str, ...], names: Sequence[str], find: Callable[[], OrbitInterval], *, exact: bool
    ) -> None:
        """Prepare the routes between replicas and clients, without searching any yet.

        - `endpoints` has the location of each replica and client.
        - `names` has the name of each node in the graph of links.
        - `find` returns the period's links, with that graph. They are large, so they are fetched and not stored here.
        - `exact` matters only where two routes are equally short. True chooses the one that `OrbitRoutes` does, and
          False the one that a multicast takes.
        """
        self._endpoints = endpoints
        self.names = names
        self.find = find
        self.exact = exact

        interval = find()
        self.senders = interval.senders
        self.receivers = interval.receivers
        self.within_ns = interval.within_ns
        self.by_pair = interval.by_pair

        # These caches fill as routes are read.
        self.broadcasters: dict[int, SourceTree] = {}
        """The tree of each sender that has read many routes at once. It will do so again, so its tree is kept."""
        self._recent: Cache[int, SourceTree] = Cache(limit=_RECENT_TREES)
        """The latest trees, which are all that is kept for other senders."""
        self._pairs: dict[int, Sequence[int]] = {}
        """The results of `edges`, with source and target packed into one key."""
        self.fastest_ns_per_byte: dict[int, float] = {}
        """The results of `SourceSnapshot.fastest_ns_per_byte` by sender, which all snapshots of the period share."""

    def path(self, source: int, target: int) -> tuple[str, ...]:
        """Return the endpoint names along the route from `source` to `target`, or () if there is no route."""
        if self.senders[source] == self.senders[target]:
            return (self._endpoints[source],)
        edges, head = self.edges(source, target), self.find().graph.head
        between = [self.names[head[edge]] for edge in edges[:0:-1]]
        return (self._endpoints[source], *between, self._endpoints[target]) if edges else ()

    @property
    def links(self) -> IntArray:
        """The directed links, as rows of (from, to) indices into `names`."""
        graph = self.find().graph
        return np.stack([graph.tail, graph.head], axis=1)

    def load(self, amount: FloatArray) -> FloatArray:
        """Return the load on each link: the sum of `amount[source, target]` over all routes that cross the link."""
        sources, targets = np.nonzero(amount)
        return np.asarray(self.loads_of_pairs(sources, targets, amount[None, sources, targets])[0])

    def loads_of_pairs(self, sources: IntArray, targets: IntArray, amounts: FloatArray) -> FloatArray:
        """Return `load` for each row of `amounts`, whose columns belong to these pairs. `sources` must ascend."""
        loads = np.zeros((len(amounts), len(self.find().used)))
        sent = np.bincount(sources)
        to_many = np.flatnonzero(_MANY * sent >= len(self.receivers))
        for source in to_many.tolist():
            tree, own = self.tree(source), slice(*sources.searchsorted([source, source + 1]))
            for load, amount in zip(loads, amounts, strict=True):
                to_each = np.bincount(targets[own], amount[own], len(self.receivers)).astype(np.float64)
                load[tree.edges] += tree.edge_loads(to_each)
        few = np.flatnonzero(~np.isin(sources, to_many))
        routes = list(map(self.edges, sources[few].tolist(), targets[few].tolist(), strict=True))
        edges = np.frombuffer(b"".join(routes), np.intc)  # type: ignore[arg-type]
        hops = np.array([len(each) for each in routes], dtype=np.int64)
        for load, amount in zip(loads, amounts, strict=True):
            load += np.bincount(edges, np.repeat(amount[few], hops), len(load))
        return loads

    def edges(self, source: int, target: int) -> Sequence[int]:
        """Return the edges of a route from the last to the first; none if both ends share an endpoint."""
        pair = source << 32 | target
        found = self._pairs.get(pair)
        if found is None:
            node = self.senders.item(source)
            is_apart = node != self.senders.item(target)
            edges = self._table.walk(node, self.receivers.item(target)) if is_apart else ()
            found = self._pairs[pair] = array("i", edges)
        return found

    def first_links(self, source: int, targets: Sequence[int]) -> list[FirstLink]:
        if source in self.broadcasters:
            return self.find().as_first_links(map(self.broadcasters[source].first_edges.item, targets))
        routes = (self.edges(source, target) for target in targets)
        return self.find().as_first_links(edges[-1] if edges else NOWHERE for edges in routes)

    def tree(self, source: int) -> SourceTree:
        """Return the routes from `source` to all receivers."""
        found = self.broadcasters.get(source) or self._recent.get(source)
        if found is None:
            node = self.senders.item(source)
            # A receiver at the sender's endpoint needs no route, so it is given the sender's own node.
            targets = np.where(self.senders[: len(self.receivers)] == node, node, self.receivers)
            found = self._recent.put(source, SourceTree(self._table.edges(node), self.find().graph.tail, targets))
        return found

    def tree_to(self, target: int) -> SourceTree:
        """Return the routes from all senders to `target`. They equal those of `tree` only if the routes are `exact`."""
        interval, node = self.find(), self.receivers.item(target)
        sources = np.where(self.senders == self.senders[target], node, self.senders)
        return SourceTree(interval.ways.towards(node), interval.graph.head, sources)

    def is_searched(self, source: int) -> bool:
        return self.senders.item(source) in self._table.trees

    def fastest_neighbour(self, source: int) -> int | None:
        """Return a receiver whose whole route is one of the fastest links of `source`; None if there is none."""
        interval = self.find()
        edges = interval.graph.outgoing.at(self.senders.item(source)).tolist()
        rates = [interval.ns_per_byte.item(edge) for edge in edges]
        fastest = min(rates, default=0.0)
        for edge, rate in zip(edges, rates, strict=True):
            target = self._receiver_at.get(interval.graph.head.item(edge))
            if rate == fastest and target is not None and len(self.edges(source, target)) == 1:
                return target
        return None

    @cached_property
    def _receiver_at(self) -> dict[int, int]:
        return {node: receiver for receiver, node in enumerate(self.receivers.tolist())}

    @property
    def _table(self) -> ForwardingTable:
        ways = self.find().ways
        return ways.by_source if self.exact else ways.multicast

    @cached_property
    def routed(self) -> BoolArray:
        """`Snapshot.routed`. Senders that reach each other share a row, so two searches usually suffice."""
        ways, row_of, rows = self.find().ways, np.full(len(self.senders), -1), list[BoolArray]()
        for source, node in enumerate(self.senders.tolist()):
            if row_of[source] >= 0:
                continue
            reached, together = ways.arrivals(node)[0] != UNREACHABLE, self.senders == node
            row_of[together] = len(rows)
            if ways.graph.entered[node]:
                row_of[(reached & (ways.towards(node) >= 0))[self.senders]] = len(rows)
            is_up = self.within_ns[source] != UNREACHABLE
            rows.append(np.where(together[: len(self.receivers)], is_up, reached[self.receivers]))
        routed: BoolArray = share_rows(np.array(rows), row_of)
        return routed


class RouteMatrix(LazyMatrix):
    """The sums, or maxima, of a value of each link along the routes. It keeps only the lines of broadcasters."""

    def __init__(
        self,
        routes: SourceRoutes,
        shape: tuple[int, int],
        per_edge: npt.NDArray[Any],
        operation: np.ufunc = np.add,
        *,
        are_delays: bool = False,
    ) -> None:
        """A pair without links has 0. Delays are `UNREACHABLE` then, or those within an endpoint."""
        self.shape = shape
        self.nbytes = 8 * lazy_matrix.USUAL_SENDERS * shape[1]
        self._routes, self._per_edge, self._operation, self._are_delays = routes, per_edge, operation, are_delays
        self._fold, self._value_of = sum if operation is np.add else max, per_edge.data.__getitem__
        self._rows: dict[int, npt.NDArray[Any]] = {}
        self._columns: dict[int, npt.NDArray[Any]] = {}

    def __getitem__(self, key: Any) -> Any:
        if type(key) is int:
            # Among many hosts, a statistic may read each one's row. A client reads its own for each transaction.
            is_client = key >= len(self._routes.receivers)
            return self._row(key, keep=is_client or not self._routes.by_pair)
        sources, targets = key if type(key) is tuple else (key, slice(None))
        if type(sources) is slice or type(targets) is slice:
            return super().__getitem__(key)
        routes = self._routes
        if not np.ndim(sources) and np.ndim(targets) and self.are_many(np.size(targets)):
            return self._row(int(sources), keep=True).take(targets)
        if np.ndim(sources) and not np.ndim(targets) and routes.exact and self.are_many(np.size(sources)):
            return self._column(int(targets)).take(sources)
        if np.ndim(sources) and np.ndim(targets) and not routes.by_pair:
            return self._dense[key]
        sources, targets = np.broadcast_arrays(sources, targets)
        entries = map(self.item, sources.ravel().tolist(), targets.ravel().tolist(), strict=True)
        return np.fromiter(entries, self._per_edge.dtype, sources.size).reshape(sources.shape)[()]

    def item(self, *index: Any) -> Any:
        source, target = index if len(index) == 2 else index[0]
        routes = self._routes
        if source in routes.broadcasters:
            return self._row(source).item(target)
        if target in routes.broadcasters and routes.exact:  # its other receivers need their way back too
            return self._column(target).item(source)
        if edges := routes.edges(int(source), int(target)):
            return self._fold(map(self._value_of, edges))
        if not self._are_delays or source == target:
            return self._per_edge.dtype.type(0).item()
        return routes.within_ns.item(source) if routes.senders[source] == routes.senders[target] else UNREACHABLE

    def are_many(self, entries: int) -> bool:
        """Return True if this many entries of a row or a column justify computing all of it."""
        return not self._routes.by_pair or _MANY * entries >= len(self._routes.receivers)

    def keeps_row(self, source: int) -> bool:
        return source in self._routes.broadcasters

    def _row(self, source: int, *, keep: bool = False) -> npt.NDArray[Any]:
        row = self._rows.get(source)
        if row is None:
            tree = self._routes.tree(source)
            row = self._line(tree, source)[: self.shape[1]]
            if keep or self.keeps_row(source):
                self._routes.broadcasters[source], self._rows[source] = tree, row
        return row

    def _column(self, target: int) -> npt.NDArray[Any]:
        column = self._columns.get(target)
        if column is None:
            column = self._line(self._routes.tree_to(target), target)[: self.shape[0]]
            if target in self._routes.broadcasters:
                self._columns[target] = column
        return column

    def _line(self, tree: SourceTree, host: int) -> npt.NDArray[Any]:
        """Return the entries between `host` and the ends of its `tree`."""
        line, routes = tree.combine(self._per_edge, self._operation), self._routes
        if self._are_delays:
            line[~tree.reached] = UNREACHABLE
            line[routes.senders[: len(line)] == routes.senders[host]] = routes.within_ns[host]
            line[host : host + 1] = 0
        line.setflags(write=False)
        return line

    def _whole(self) -> npt.NDArray[Any]:
        if not (self._are_delays and self._routes.exact and self.shape[1] < lazy_matrix.LARGE_FROM):
            return super()._whole()
        # Faster, and other snapshots and runs share the trees.
        return self._routes.find().delays_ns(self._per_edge)[: self.shape[0], : self.shape[1]]


class SourceSnapshot(Snapshot):
    """The delays along `SourceRoutes` at one moment. Only a use of a whole matrix costs memory for all pairs."""

    routes: SourceRoutes

    def __init__(self, routes: SourceRoutes, link_delay_ns: IntArray, count: int | None = None) -> None:
        """With `count`, it has only this many senders and receivers."""
        interval, shape = routes.find(), (len(routes.senders[:count]), len(routes.receivers[:count]))

        def along(per_edge: npt.NDArray[Any], operation: np.ufunc = np.add, *, are_delays: bool = False) -> Any:
            return RouteMatrix(routes, shape, per_edge, operation, are_delays=are_delays)  # type: ignore[abstract]

        jitter = None
        if interval.jitter_ns is not None:
            draws = along((interval.jitter_ns > 0).astype(np.int64))
            mean_ns: Any = Mapped(_mean_of_draws, along(interval.jitter_ns), draws)  # type: ignore[abstract]
            jitter = Jitter(draws, mean_ns)
        delay_ns = along(link_delay_ns, are_delays=True)
        delay_ns.nbytes += link_delay_ns.nbytes
        hops = along(np.broadcast_to(np.int64(1), len(link_delay_ns)))
        super().__init__(delay_ns, hops, along(interval.ns_per_byte, np.maximum), routes, jitter, routes.first_links)
        vars(self)["_link_delay_ns"] = link_delay_ns

    @cached_property
    def delays_from(self) -> Any:
        return SparseRows(self.delay_ns)

    @cached_property
    def rates_from(self) -> Any:
        return SparseRows(self.ns_per_byte)

    @cached_property
    def slowest_ns(self) -> int:
        """Among very many hosts it rests on a sample, and may be a little too low. Use it only for warnings."""
        if not self.routes.by_pair:
            return super().slowest_ns
        senders: Sequence[int] = range(len(self.delay_ns))
        if self.delay_ns.shape[1] >= lazy_matrix.LARGE_FROM:
            # The slowest route usually begins at a host that is the farthest from some other.
            sample = senders[:: math.ceil(len(senders) / _SAMPLED_SENDERS)]
            senders = [*sample, *(int(self.delay_ns[source].argmax()) for source in sample)]
        return max(self.median_and_longest_ns(source)[1] for source in senders)

    def capped_median_ns(self, source: int, cap_ns: float) -> float:
        if self._may_spare_search(source) and self._bounds.proves_median_from(self.routes.senders.item(source), cap_ns):
            return cap_ns
        return super().capped_median_ns(source, cap_ns)

    def longest_bound_ns(self, source: int) -> float:
        node = self.routes.senders.item(source)
        bound_ns = self._bounds.most_longest_ns(node) if self._may_spare_search(source) else math.inf
        return bound_ns if bound_ns < math.inf else super().longest_bound_ns(source)

    def _may_spare_search(self, source: int) -> bool:
        is_known = source in self._medians_and_longest_ns  # the fastest test, for each message to random peers
        return not is_known and self.routes.by_pair and not self.routes.is_searched(source)

    @cached_property
    def _bounds(self) -> DelayBounds:
        receivers = self.routes.receivers[: self.delay_ns.shape[1]]
        return DelayBounds(self.routes.find().ways, vars(self)["_link_delay_ns"], receivers)

    @property
    def routed(self) -> BoolArray:
        whole: Any = self.routes.routed
        senders, receivers = self.delay_ns.shape
        routed: BoolArray = share_rows(whole.rows[:, :receivers], whole.row_of[:senders])
        return routed

    @property
    def lacks_routes(self) -> bool:
        routed: Any = self.routed
        return not routed.rows.all() and bool(np.any(~routed.rows & (routed.totals(np.ones(len(routed))) > 0)))

    @property
    def reachable(self) -> BoolArray:
        routed: Any = self.routed
        reachable: BoolArray = routed.whole(routed.rows, diagonal=True)
        return reachable

    @property
    def mean_delay_ns(self) -> Any:
        if self.jitter is None:
            return Mapped(np.float64, self.delay_ns)  # type: ignore[abstract]
        return Mapped(_with_mean_jitter, self.delay_ns, self.jitter.draws, self.jitter.mean_ns)  # type: ignore[abstract]

    def fastest_ns_per_byte(self, source: int) -> float:
        known = self.routes.fastest_ns_per_byte
        if source not in known:
            target = self.routes.fastest_neighbour(source) if self._may_spare_search(source) else None
            if target is not None and target < self.delay_ns.shape[1]:
                known[source] = self.ns_per_byte.item(source, target)
            else:
                known[source] = super().fastest_ns_per_byte(source)
        return known[source]

    def among(self, count: int) -> Snapshot:
        return SourceSnapshot(self.routes, vars(self)["_link_delay_ns"], count)


def _mean_of_draws(total_ns: Any, draws: Any) -> Any:
    return total_ns / np.maximum(draws, 1)


def _with_mean_jitter(delay_ns: Any, draws: Any, mean_ns: Any) -> Any:
    return delay_ns + draws * mean_ns
