"""Delay maps: the delay and the route between any two members (replicas or clients) at any time.

All code outside the geometry sees the network through these types. A delay map gives integer nanoseconds, never
kilometres or degrees.
"""

from abc import ABC, abstractmethod
from bisect import bisect_right
from collections.abc import Callable, Collection, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final, NamedTuple, Protocol
from weakref import WeakKeyDictionary

import numpy as np

from quorbit.network.arrays import UNREACHABLE, BoolArray, FloatArray, IntArray
from quorbit.network.lazy_matrix import SharedRows, entries_of, map_entries, rows_of, share_rows


class FirstLink(NamedTuple):
    """The link over which a route leaves its sender."""

    head: int
    """The node at its other end. Unlike the link's own number, that stays the same when other links change."""
    ns_per_byte: float


NO_LINK: Final = FirstLink(-1, 0.0)
FirstLinks = Callable[[int, Sequence[int]], list[FirstLink]]
"""`first_links(source, targets)` gives the first link of the route to each target, or `NO_LINK`."""


def first_links_from(heads: IntArray, ns_per_byte: FloatArray) -> FirstLinks:
    """Return the first links whose fields are in these matrices, which are indexed [source, target]."""
    return lambda source, targets: [
        FirstLink(heads.item(source, target), ns_per_byte.item(source, target)) for target in targets
    ]


class Routes(Protocol):
    """The routes between replicas and clients during one period in which the links are not reconfigured."""

    def path(self, source: int, target: int) -> tuple[str, ...]:
        """Return the names of the endpoints along a route, including both ends; () if there is no route."""

    @property
    def names(self) -> Sequence[str]:
        """The name of each node in the network graph. Names do not change over time, and need not be unique."""

    @property
    def links(self) -> IntArray:
        """The directed links, as an array with one row (from node, to node) per link."""

    def load(self, amount: FloatArray) -> FloatArray:
        """Return the total traffic on each link, given the traffic `amount[source, target]` between each pair."""


@dataclass(frozen=True, eq=False)
class Jitter:
    """The random extra delay that is sampled for each message and added to its route's minimum delay.

    The extra delay is the sum of `draws` exponential random variables, each with the mean `mean_ns`. Both fields are
    matrices indexed [source, target]. `draws` is 0 for a pair without jitter.
    """

    draws: IntArray
    mean_ns: FloatArray

    def __post_init__(self) -> None:
        for array in (self.draws, self.mean_ns):
            array.setflags(write=False)

    def among(self, count: int) -> Jitter:
        """Return this jitter restricted to the first `count` senders and receivers."""
        return Jitter(self.draws[:count, :count], self.mean_ns[:count, :count])


@dataclass(frozen=True, eq=False)
class Snapshot:
    """The network's delays at one moment, as read-only matrices indexed [source, target].

    Clients only send, so they are the last rows and have no columns.
    """

    delay_ns: IntArray
    """The least one-way delay: propagation, processing at each hop, and the minimum access delay of ground links
    (`access_delay_ms`). It is `UNREACHABLE` without a route, and 0 on the diagonal."""
    hops: IntArray
    """The number of links on the route. It is 0 on the diagonal and without a route."""
    ns_per_byte: FloatArray
    """The time to transmit one byte on the route's slowest link; 0 for infinite rates."""
    routes: Routes | None = None
    """None for synthetic networks, which have delays but no links to report traffic on."""
    jitter: Jitter | None = None
    """The random extra delay; None if every message takes exactly `delay_ns`."""
    first_links: FirstLinks | None = None
    """None if each pair has a link of its own."""

    def __post_init__(self) -> None:
        for array in (self.delay_ns, self.hops, self.ns_per_byte):
            array.setflags(write=False)

    @cached_property
    def delays_from(self) -> Sequence[IntArray]:
        """For each source, its row of `delay_ns` without a copy. Its entry for the source itself is undefined."""
        rows: Sequence[IntArray] = rows_of(self.delay_ns)
        return rows

    @cached_property
    def rates_from(self) -> Sequence[FloatArray]:
        """What `delays_from` is for `ns_per_byte`."""
        rows: Sequence[FloatArray] = rows_of(self.ns_per_byte)
        return rows

    @property
    def slowest_ns(self) -> int:
        """The longest of the least one-way delays; 0 without any route."""
        return int(entries_of(self.delay_ns).max(initial=0))

    @property
    def lacks_routes(self) -> bool:
        return bool(entries_of(self.delay_ns).min(initial=0) < 0)

    @property
    def mean_delay_ns(self) -> FloatArray:
        """The matrix of mean one-way delays, including jitter. Pairs without a route have `UNREACHABLE`."""
        if self.jitter is None:
            means_ns: FloatArray = map_entries(lambda delay_ns: delay_ns.astype(np.float64), self.delay_ns)
            return means_ns
        return self.delay_ns + self.jitter.draws * self.jitter.mean_ns

    @property
    def routed(self) -> BoolArray:
        """Like `reachable`, but hosts may share their rows, and the diagonal is undefined."""
        routed: BoolArray = map_entries(lambda delay_ns: delay_ns >= 0, self.delay_ns)
        return routed

    @property
    def reachable(self) -> BoolArray:
        """A boolean matrix that is True at [source, target] if a route exists. The diagonal is True."""
        return _reachable(self.delay_ns)

    def fastest_ns_per_byte(self, source: int) -> float:
        """Return the time to transmit one byte on the fastest route from `source`; 0 if it has none."""
        row = self.ns_per_byte[source]
        return float(row.min(initial=row.max(), where=self.hops[source] > 0))

    def median_and_longest_ns(self, source: int) -> tuple[int, int]:
        """Return the median and the maximum of the positive delays from `source`; zeros if it has none."""
        found = self._medians_and_longest_ns.get(source)
        if found is None:
            delay_ns = self.delay_ns[source]
            routed_ns = delay_ns[delay_ns > 0]
            if not len(routed_ns):
                return 0, 0
            middle = len(routed_ns) // 2
            routed_ns.partition(middle)
            found = self._medians_and_longest_ns[source] = routed_ns.item(middle), int(routed_ns.max())
        return found

    def capped_median_ns(self, source: int, cap_ns: float) -> float:
        """Return the median of `median_and_longest_ns`, but at most `cap_ns`. A low cap may spare a search."""
        return min(self.median_and_longest_ns(source)[0], cap_ns)

    def longest_bound_ns(self, source: int) -> float:
        """Return at least the maximum of `median_and_longest_ns`, and more if that spares a search."""
        return self.median_and_longest_ns(source)[1]

    @cached_property
    def _medians_and_longest_ns(self) -> dict[int, tuple[int, int]]:
        return {}

    def among(self, count: int) -> Snapshot:
        """Return this snapshot restricted to the first `count` senders and receivers."""
        of = slice(count)
        jitter = None if self.jitter is None else self.jitter.among(count)
        matrices = self.delay_ns[of, of], self.hops[of, of], self.ns_per_byte[of, of]
        return Snapshot(*matrices, self.routes, jitter, self.first_links)


class OneHop(Snapshot):
    """The delays at one moment of a network in which every connected pair has a direct link.

    The matrices `hops` and `ns_per_byte` are computed on demand, and share their rows if `delay_ns` does.
    """

    def __init__(
        self, delay_ns: IntArray, ns_per_byte: float | FloatArray, routes: Routes | None, jitter_ns: FloatArray | None
    ) -> None:
        jitter = None if jitter_ns is None else Jitter(_where_linked(delay_ns, 1), jitter_ns)
        vars(self).update(delay_ns=delay_ns, routes=routes, jitter=jitter, _rates=ns_per_byte)
        delay_ns.setflags(write=False)

    @cached_property
    def hops(self) -> IntArray:
        """The hop count for each [source, target]: 1 if the two differ and are connected, otherwise 0."""
        hops: IntArray = _where_linked(self.delay_ns, 1)
        return hops

    @cached_property
    def ns_per_byte(self) -> FloatArray:
        """The time in ns to transmit one byte, as a matrix indexed by [source, target]. Pairs without a link have 0."""
        rates: FloatArray = _where_linked(self.delay_ns, vars(self)["_rates"])
        return rates

    def fastest_ns_per_byte(self, source: int) -> float:
        has_one_rate = not np.ndim(vars(self)["_rates"])
        return float(self.ns_per_byte[source].max()) if has_one_rate else super().fastest_ns_per_byte(source)

    def among(self, count: int) -> Snapshot:
        of, rates = slice(count), vars(self)["_rates"]
        jitter_ns = None if self.jitter is None else self.jitter.mean_ns[of, of]
        whole: Any = self.delay_ns
        delay_ns: Any = share_rows(whole.rows[:, of], whole.row_of[of]) if type(whole) is SharedRows else whole[of, of]
        return OneHop(delay_ns, rates[of, of] if np.ndim(rates) else rates, self.routes, jitter_ns)


def _where_linked(delay_ns: IntArray, value: float | FloatArray) -> Any:
    """Return a matrix that has `value` at [source, target] if the two differ and a route connects them, and else 0."""
    found = map_entries(lambda some_ns: np.where(some_ns != UNREACHABLE, value, 0), delay_ns)
    if isinstance(found, np.ndarray):
        np.fill_diagonal(found, 0)
    return found


def _reachable(delay_ns: IntArray) -> BoolArray:
    if isinstance(delay_ns, SharedRows):
        return delay_ns.whole(delay_ns.rows != UNREACHABLE, diagonal=True)
    return np.not_equal(delay_ns, UNREACHABLE)


def count_changed_routes(before: Snapshot, now: Snapshot) -> IntArray:
    """Count, for each receiver of `before`, its routes that differ in `now` by their delay or their hops."""
    senders, receivers = before.delay_ns.shape
    counts = np.zeros(receivers, dtype=np.int64)
    for source in range(senders):  # a whole matrix of 10,000 hosts takes 800 MB
        changed = before.delay_ns[source] != now.delay_ns[source][:receivers]
        changed |= before.hops[source] != now.hops[source][:receivers]
        counts += changed
    return counts


class DelayMap(ABC):
    """Interface for the time-dependent delays between replicas, and from clients to replicas."""

    endpoints: tuple[str, ...]
    """The members' endpoints in replica order; two replicas may share one."""

    @property
    @abstractmethod
    def constant(self) -> bool:
        """True if the delays never change."""

    @property
    def keeps_routes(self) -> bool:
        """True if it is certain that the same pairs have a route at all times."""
        return self.constant

    @abstractmethod
    def at(self, now_ns: int) -> Snapshot:
        """Return the delays in effect at `now_ns`. The same object is returned until the delays are next updated."""

    @abstractmethod
    def changes_ns(self, until_ns: int) -> list[int]:
        """Return the times in (0, `until_ns`] at which the snapshot may change, ascending."""

    # The defaults below are for delays that do not follow from orbits.

    def link_changes_ns(self, until_ns: int) -> Collection[int]:
        """Return the times in (0, `until_ns`] at which links may come or go. Their delays may change more often."""
        return self.changes_ns(until_ns)

    def choices_ns(self, until_ns: int) -> Collection[int]:
        """Return the times in (0, `until_ns`] at which the network is reconfigured, that is, chooses which nodes to
        link.

        Links may also come up or go down between reconfigurations. The slower `link_changes_ns` includes those times.
        """
        return self.changes_ns(until_ns)

    def same_links_ns(self, now_ns: int) -> int:
        """Return a time that has the same usable links as `now_ns`. It is a key for what depends only on these."""
        return now_ns

    def acquired_ns(self, now_ns: int) -> int:
        """Return the time from `now_ns` on at which the ground links that are being acquired then have become usable.

        A sample that stands for a longer time is taken then, since round times fall into the gaps of handovers.
        """
        return now_ns

    def measured(self, now_ns: int) -> Snapshot:
        """Return the exact delays at `now_ns`. The method `at` may instead return those of the last periodic update."""
        return self.at(now_ns)

    def struck(self, begin_ns: int) -> IntArray | None:
        """Count, per receiver, the routes that the outage at `begin_ns` breaks or changes; None if unknown."""
        # After None, the caller must compare the delays with and without the outage.
        return None

    def detour_ns(self, now_ns: int = 0) -> int | None:
        """Return a quickly computed upper bound on all one-way delays at `now_ns`, or None if there is none."""
        return None

    def reuse_links(self, other: DelayMap, until_ns: int | None = None) -> None:
        """Save work by reusing the links already computed by `other`, a delay map of the same scenario.

        If the two maps have different outages, pass the time of the first difference as `until_ns`.
        """
        return

    def keeping_steps(self) -> AbstractContextManager[None]:
        """Keep more of the latest links and routes meanwhile, for simulations that go over nearly the same times."""
        return nullcontext()

    def forget(self) -> None:
        """Free the memory of delays that can be computed again."""
        return


@dataclass(frozen=True)
class Outage:
    """Endpoints and links that are down during [begin_ns, end_ns). An `end_ns` of None means for ever.

    A link is an unordered pair of endpoints: both directions are down.
    """

    begin_ns: int
    end_ns: int | None
    endpoints: frozenset[str] = frozenset()
    links: frozenset[tuple[str, str]] = frozenset()

    def active(self, now_ns: int) -> bool:
        return self.begin_ns <= now_ns and (self.end_ns is None or now_ns < self.end_ns)

    @property
    def boundaries_ns(self) -> tuple[int, ...]:
        """The times at which the network changes because of this outage."""
        return (self.begin_ns,) if self.end_ns is None else (self.begin_ns, self.end_ns)


def boundaries_ns(outages: Sequence[Outage], until_ns: int) -> list[int]:
    """Return the times in (0, `until_ns`] at which outages begin or end, ascending."""
    times_ns = {*outage.boundaries_ns for outage in outages}
    return sorted(time_ns for time_ns in times_ns if 0 < time_ns <= until_ns)


@dataclass(frozen=True)
class DirectRoutes:
    """The routes of a network in which each connected pair has its own direct link, as over fibre."""

    names: tuple[str, ...]
    delay_ns: IntArray

    @cached_property
    def links(self) -> IntArray:
        """The directed links, as rows of (source, target) indices. Endpoints that share a location need no link."""
        apart = np.not_equal.outer(self.places, self.places[: self.delay_ns.shape[1]])
        return np.argwhere(_reachable(self.delay_ns) & apart)

    @cached_property
    def places(self) -> IntArray:
        """For each member, a number that it shares with those at the same endpoint."""
        places: IntArray = np.unique(np.array(self.names), return_inverse=True)[1]
        return places

    def are_links(self, sources: IntArray, targets: IntArray) -> BoolArray:
        """Mark which of these pairs are among `links`, without listing those."""
        linked: BoolArray = self.delay_ns[sources, targets] != UNREACHABLE
        linked &= self.places[sources] != self.places[targets]
        return linked

    def path(self, source: int, target: int) -> tuple[str, ...]:
        """Return the names of `source` and `target`, only one if they are the same, or () without a link."""
        if source == target:
            return (self.names[source],)
        if self.delay_ns.item(source, target) == UNREACHABLE:
            return ()
        return self.names[source], self.names[target]

    def load(self, amount: FloatArray) -> FloatArray:
        """Return the traffic on each link, which is `amount[source, target]` for the pair that the link joins."""
        return amount[self.links[:, 0], self.links[:, 1]]


_NONE: Final = frozenset[int]()


class DelayStep(NamedTuple):
    """A change of a network's delays: the matrices of delay and mean jitter that apply from the time `at_ns` on."""

    at_ns: int
    delay_ns: IntArray
    jitter_ns: FloatArray | None


class MatrixDelays(DelayMap):
    """A delay map given by matrices of one-way delays, for synthetic networks and terrestrial fibre.

    Every pair has its own link, and nobody relays. Traffic is therefore never rerouted around an outage.
    """

    def __init__(
        self,
        endpoints: Sequence[str],
        delay_ns: IntArray | Callable[[], IntArray],
        *,
        ns_per_byte: float | FloatArray = 0.0,
        jitter_ns: FloatArray | None = None,
        outages: Sequence[Outage] = (),
        accounted: bool = False,
        receivers: int | None = None,
        later: Sequence[DelayStep] = (),
        row_of: IntArray | None = None,
    ) -> None:
        """Build the delay map from `delay_ns`, a matrix of one-way delays that is `UNREACHABLE` where there is no link.

        - `jitter_ns`: a matrix of the mean random delay added to each message
        - `accounted`: whether to keep traffic statistics per link
        - `receivers`: if given, only this many endpoints, counted from the first, can receive
        - `later`: changes of the delays and jitter during the run, in time order
        - `row_of`: if given, `delay_ns` has a row for each site, and this is each endpoint's. The network must then
          have one rate, and neither jitter nor later changes.
        """
        # Matrices are indexed by [source, target], and the diagonal of `delay_ns` is taken as 0. If `delay_ns` is a
        # function that builds the matrix, `forget` can free the memory.
        self.endpoints = tuple(endpoints)
        count = len(self.endpoints)
        self._shape = count, count if receivers is None else receivers
        self._make = delay_ns if callable(delay_ns) else lambda: delay_ns
        self._row_of = row_of
        self._delay_ns: IntArray | None = self._build()
        rates = np.asarray(ns_per_byte, dtype=np.float64)
        self._ns_per_byte = np.broadcast_to(rates, self._shape) if rates.ndim else float(rates)
        self._jitter_ns = jitter_ns
        self._outages = tuple(outages)
        self._accounted = accounted
        self._later = [step._replace(delay_ns=_checked_delays(step.delay_ns, *self._shape)) for step in later]
        self._later_ns = [step.at_ns for step in later]
        self._snapshots: dict[tuple[int, frozenset[int]], Snapshot] = {}
        self._only: Snapshot | None = None
        """The snapshot of a constant map. Each message asks for it several times."""

    @property
    def constant(self) -> bool:
        """True if the delays never change: there are no outages, and no scheduled changes of the delay matrix."""
        return not self._outages and not self._later

    def at(self, now_ns: int) -> Snapshot:
        """Return the snapshot of delays with the outages that are active at `now_ns`."""
        if self._only is not None:
            return self._only
        active = _NONE
        if self._outages:
            active = frozenset(index for index, outage in enumerate(self._outages) if outage.active(now_ns))
        key = bisect_right(self._later_ns, now_ns), active
        if key not in self._snapshots:
            self._snapshots[key] = self._snapshot(*key)
            self._only = self._snapshots[key] if self.constant else None
        return self._snapshots[key]

    def changes_ns(self, until_ns: int) -> list[int]:
        """Return the times in (0, `until_ns`] at which delays change or outages begin or end, ascending."""
        steps_ns = self._later_ns[: bisect_right(self._later_ns, until_ns)]
        return sorted({*boundaries_ns(self._outages, until_ns), *steps_ns})

    def forget(self) -> None:
        """Free the delay matrix, which takes 800 MB for 10,000 replicas. It is rebuilt on next use."""
        self._delay_ns = self._only = None
        self._snapshots.clear()

    def _build(self) -> IntArray:
        return _checked_delays(self._make(), *self._shape) if self._row_of is None else self._make()

    def _snapshot(self, step: int, active: frozenset[int]) -> Snapshot:
        if self._delay_ns is None:
            self._delay_ns = self._build()
        _, rows_ns, jitter_ns = self._later[step - 1] if step else (0, self._delay_ns, self._jitter_ns)
        outages = [self._outages[index] for index in active]
        if self._row_of is not None:
            delay_ns = share_rows(*self._cut(rows_ns, self._row_of, outages) if outages else (rows_ns, self._row_of))
        elif outages:
            delay_ns, _ = self._cut(rows_ns, np.arange(len(rows_ns)), outages)
            np.fill_diagonal(delay_ns, 0)
        else:
            delay_ns = rows_ns.view()
        routes = DirectRoutes(self.endpoints, delay_ns) if self._accounted else None
        return OneHop(delay_ns, self._ns_per_byte, routes, jitter_ns)

    def _cut(self, rows_ns: IntArray, row_of: IntArray, outages: Sequence[Outage]) -> tuple[IntArray, IntArray]:
        """Return the rows of delays during `outages`, and each member's row. Those that fare alike still share one."""
        receivers = self._shape[1]
        gone = frozenset().union(*(outage.endpoints for outage in outages))
        out = np.array([endpoint in gone for endpoint in self.endpoints], dtype=np.bool_)
        links = {*outage.links for outage in outages}
        cut_ends = sorted({*link for link in links})
        # A member's fate is 1 if it is down. Otherwise it is its endpoint's own number if that has lost a link, or 0.
        own = {end: number for number, end in enumerate(cut_ends, start=2)}
        ends = np.array([own.get(endpoint, 0) for endpoint in self.endpoints], dtype=np.int64)
        kinds = row_of * (2 + len(own)) + np.where(out, 1, ends)
        _, first, row_now = np.unique(kinds, return_index=True, return_inverse=True)
        rows_ns = rows_ns[row_of[first]]
        rows_ns[out[first]] = rows_ns[:, out[:receivers]] = UNREACHABLE
        for one, other in links:
            for tail, head in ((own[one], own[other]), (own[other], own[one])):
                rows_ns[np.ix_(ends[first] == tail, ends[:receivers] == head)] = UNREACHABLE
        return rows_ns, row_now


class Among(DelayMap):
    """A view of a delay map that keeps only the first `count` endpoints: the replicas, without the clients."""

    def __init__(self, delays: DelayMap, count: int) -> None:
        self.endpoints = delays.endpoints[:count]
        self._delays = delays
        self._snapshots: WeakKeyDictionary[Snapshot, Snapshot] = WeakKeyDictionary()

    @property
    def constant(self) -> bool:
        return self._delays.constant

    @property
    def keeps_routes(self) -> bool:
        return self._delays.keeps_routes

    def same_links_ns(self, now_ns: int) -> int:
        return self._delays.same_links_ns(now_ns)

    def at(self, now_ns: int) -> Snapshot:
        """Return the delays at `now_ns` between the replicas only, without the clients."""
        whole = self._delays.at(now_ns)
        snapshot = self._snapshots.get(whole)
        if snapshot is None:
            snapshot = self._snapshots[whole] = whole.among(len(self.endpoints))
        return snapshot

    def changes_ns(self, until_ns: int) -> list[int]:
        """Return the times in (0, `until_ns`] at which the underlying delay map may change, ascending."""
        return self._delays.changes_ns(until_ns)


class Selected(DelayMap):
    """The minimum delays of some endpoints of a delay map, renumbered from 0, without routes, rates or jitter."""

    def __init__(self, delays: DelayMap, members: Sequence[int]) -> None:
        self.endpoints = tuple(delays.endpoints[member] for member in members)
        self._delays = delays
        self._members = np.array(members, dtype=np.int64)

    @property
    def constant(self) -> bool:
        return self._delays.constant

    def at(self, now_ns: int) -> Snapshot:
        """Return the minimum delays at `now_ns` between the selected endpoints."""
        delay_ns = self._delays.at(now_ns).delay_ns[self._members][:, self._members]
        return OneHop(delay_ns, 0.0, None, None)

    def changes_ns(self, until_ns: int) -> list[int]:
        """Return the times in (0, `until_ns`] at which the underlying delay map may change, ascending."""
        return self._delays.changes_ns(until_ns)


def _checked_delays(delay_ns: IntArray, count: int, receivers: int) -> IntArray:
    delays = np.asarray(delay_ns, dtype=np.int64)
    if delays.shape != (count, receivers):
        raise ValueError(f"a delay matrix for {count} members must be {count} x {receivers}, not {delays.shape}")
    if delays.min(initial=0) < UNREACHABLE:
        raise ValueError("a delay must be at least 0 ns, or UNREACHABLE for no link")
    if delays.diagonal().any():
        delays = delays.copy()
        np.fill_diagonal(delays, 0)
    return delays
