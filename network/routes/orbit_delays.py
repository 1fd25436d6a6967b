"""The delay map of a satellite network: replicas and clients at satellites and stations, routed over the current links.

Rules of this file:

- Time goes in steps of two kinds. An *interval* begins when links and routes are chosen anew: on the reconfiguration
  grid, and at once when an outage begins or ends. It also begins when a link has been acquired: then the links stay,
  and the routes over them are new (see `quorbit.network.routes.handover`). Within an interval the delays are refreshed
  at multiples of the *update* interval. In a run that joins a flight, both may have begun before time 0.
- Two times identify a step. `begin_ns`, when the interval began, is the key of links and routes; `instant_ns`,
  when delays were refreshed last, is the key of delays.
- Results depend only on the time, so times can be queried in any order.
- Everything is computed on demand. Links are cached for the latest few steps. Delays are cached up to a memory limit,
  because bounds and outage reports query them again.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import cached_property, partial
from typing import ClassVar, Final

import numpy as np

from quorbit.network import lazy_matrix
from quorbit.network.arrays import SECOND_NS, UNREACHABLE, IntArray
from quorbit.network.cache import Cache
from quorbit.network.delay_map import DelayMap, Outage, Snapshot, count_changed_routes
from quorbit.network.routes.contacts import ContactFinder, ContactPlan
from quorbit.network.routes.ground_schedule import GroundSchedule, GroundWindow
from quorbit.network.routes.handover import Handover, ReconfigurationSchedule, grid_ns
from quorbit.network.routes.isl_cache import CACHE_BYTES, CACHED_STEPS
from quorbit.network.routes.mesh import LinkClass, Mesh
from quorbit.network.routes.orbit_interval import LazyMesh, OrbitInterval, OrbitRoutes
from quorbit.network.routes.route_cache import RecentSearches
from quorbit.network.routes.routing import Graph
from quorbit.network.routes.routing_nodes import Fibre, RoutingNodes
from quorbit.network.routes.source_routes import SourceRoutes, SourceSnapshot
from quorbit.network.space.constants import DAY_S
from quorbit.network.space.isl import crosses_planes, pairs_in
from quorbit.network.space.links import LinkRates, Links, Topology

BY_PAIR_FROM: Final = 1_500
"""Number of miners from which routes by pair are as fast as those of all pairs. They take a third of the memory."""
BY_PAIR_WITH_OUTAGES_FROM: Final = 500
"""The same under outages, where a connection that is cut off needs a route in many periods."""
MOST_KEPT_STEPS: Final = 64
"""The limit of `keeping_steps`. At the usual rate of updates, it covers a minute of outage and retransmissions."""
_STEP_BYTES_PER_ROUTE: Final = 32
"""Roughly the memory of an interval for each pair of a node and a receiver."""
_STEP_BYTES_PER_NODE: Final = 400
"""The same for the links of each node."""


class OrbitDelays(DelayMap):
    """The delays and routes between replicas and clients at any time, computed from satellite orbits.

    If `reconfiguration_interval_ns` is None, links are not reconfigured regularly. If `update_interval_ns` is None,
    delays are not refreshed between link changes.
    """

    _make_routes: ClassVar[Callable[..., OrbitRoutes | SourceRoutes]] = OrbitRoutes

    def __init__(
        self,
        endpoints: Sequence[str],
        topology: Topology,
        *,
        rates: LinkRates | None = None,
        ground_relay: bool = False,
        fibre: Fibre | None = None,
        processing_ns_per_hop: int = 0,
        isl_wait_ns: int | IntArray = 0,
        update_interval_ns: int | None = SECOND_NS,
        reconfiguration_interval_ns: int | None = 15 * SECOND_NS,
        reconfiguration_offset_ns: int = 0,
        isl_acquisition_ns: int = 0,
        gsl_acquisition_ns: int = 0,
        outages: Sequence[Outage] = (),
        receivers: int | None = None,
        bookings: Sequence[GroundWindow] | None = None,
        by_passes: bool = False,
        joins_flight: bool = False,
    ) -> None:
        """Set up routing between `endpoints`, the locations of the replicas and clients, over the links of `topology`.

        - `receivers`: if given, only this many endpoints, counted from the first, can receive
        - `bookings`: if given, ground links exist only during these time windows
        - `by_passes`: if true, an antenna keeps its satellite for a whole pass, not only until the next reconfiguration
        - `joins_flight`: if true, the network has existed since the constellation's start, and `outages` may begin
          before time 0. Otherwise time 0 is a reconfiguration whose links need no set-up.

        Raises ValueError for an unknown endpoint, or for an update or reconfiguration interval that is not positive.
        """
        if any(each is not None and each <= 0 for each in (update_interval_ns, reconfiguration_interval_ns)):
            raise ValueError("the update and reconfiguration intervals must be more than 0 ns")
        self.endpoints = tuple(endpoints)
        self.topology = topology
        self._bookings = bookings
        self._rates = LinkRates() if rates is None else rates
        self._nodes = RoutingNodes(
            topology.constellation.endpoints,
            topology.stations,
            ground_relay=ground_relay,
            fibre=fibre,
            processing_ns=processing_ns_per_hop,
            isl_wait_ns=isl_wait_ns,
            isl_delay_ns=topology.rules.isl_delay_ns,
        )
        self.node_names = self._nodes.names
        self.senders = self._nodes.senders(self.endpoints)
        self.receivers = self._nodes.receivers(self.senders)
        self._receiving = len(self.endpoints) if receivers is None else receivers
        self._update_interval_ns = update_interval_ns
        self.outages = tuple(outages)
        has_clients = len(self.endpoints) > self._receiving
        self._by_pair = self.keeps_routes_by_pair(self._receiving, has_outages=bool(outages), is_busy=has_clients)
        boundaries_ns = tuple(sorted({*outage.boundaries_ns for outage in outages}))
        choices = ReconfigurationSchedule(reconfiguration_interval_ns, reconfiguration_offset_ns, boundaries_ns)
        flown_ns = round(topology.constellation.epoch.flown_s * SECOND_NS)
        choices = choices.joined_at(flown_ns) if joins_flight else choices.after(flown_ns)
        self._scheduled = bookings is not None or (by_passes and any(each.antennas for each in topology.stations))
        self._served: tuple[int, IntArray] = 0, np.empty((0, 4), dtype=np.int64)
        """A time, and the ground links until then as rows of (begin in ns, station, satellite, end in ns)."""
        linkable = topology.with_unlimited_antennas() if self._scheduled else topology
        self.handover = Handover(linkable, choices, outages, isl_acquisition_ns, gsl_acquisition_ns)
        self._create_caches()

    @classmethod
    def keeps_routes_by_pair(cls, hosts: int, *, has_outages: bool, is_busy: bool) -> bool:
        """Return `OrbitInterval.by_pair`. The lower bound of voters reads all pairs, which is slow one by one."""
        return hosts >= lazy_matrix.LARGE_FROM

    def _create_caches(self) -> None:
        self._now = (0, 0, 0)
        """The most recently queried step, as (`begin_ns`, `instant_ns`, end time)."""
        self._intervals: Cache[int, OrbitInterval] = Cache(limit=CACHED_STEPS)
        self._searches = RecentSearches(self._receiving)
        self._fibre_alone: OrbitInterval | None = None
        self._fibre_alone_ns = 0
        """The time for which `_fibre_alone` was built."""
        self._routes: Cache[int, OrbitRoutes | SourceRoutes] = Cache(limit=CACHED_STEPS)
        self._snapshots: Cache[int, Snapshot] = Cache(limit=CACHED_STEPS)
        self._latest: tuple[int, Snapshot] | None = None
        """The argument and the result of the latest call of `at`. Each message asks several times for one instant."""
        self._meshes: Cache[int, Mesh] = Cache(limit=CACHED_STEPS)
        self._contacts: dict[int, ContactPlan] = {}
        self._struck: dict[int, IntArray] = {}
        """Cached results of `struck`, by the start time of the outage."""

    @cached_property
    def _lone_outage_starts_ns(self) -> set[int]:
        """The start times of the outages that do not coincide with the start or end of another outage."""
        begins = Counter(*outage.boundaries_ns for outage in self.outages)
        return {outage.begin_ns for outage in self.outages if outage.begin_ns > 0 and begins[outage.begin_ns] == 1}

    @property
    def constant(self) -> bool:
        """True if links and delays never change."""
        moves = self._update_interval_ns is not None or self.handover.choices.interval_ns is not None
        return not moves and not self.outages

    @property
    def keeps_routes(self) -> bool:
        has_only_lasers = not (self.outages or self.topology.stations)
        return self.constant or (has_only_lasers and self.handover.constant_isls is not None)

    def at(self, now_ns: int) -> Snapshot:
        """Return the delays at `now_ns`. The same object is returned until delays are next updated."""
        latest = self._latest
        if latest is not None and latest[0] == now_ns:
            return latest[1]
        begin_ns, instant_ns = self._step(now_ns)
        snapshot = self._snapshots.get(instant_ns)
        if snapshot is None:
            found = self._snapshot(begin_ns, instant_ns)
            size_bytes = found.delay_ns.nbytes + found.hops.nbytes + found.ns_per_byte.nbytes
            self._snapshots.limit = max(CACHED_STEPS, CACHE_BYTES // size_bytes)
            snapshot = self._snapshots.put(instant_ns, found)
            if instant_ns in self._lone_outage_starts_ns:
                before = self._routes.get(self.handover.span_ns(instant_ns - 1)[0])
                if isinstance(before, OrbitRoutes):  # compute it while all previous routes are cached
                    self.struck(instant_ns)
        self._latest = now_ns, snapshot
        return snapshot

    @contextmanager
    def keeping_steps(self) -> Iterator[None]:
        step_bytes = len(self._nodes) * (_STEP_BYTES_PER_NODE + _STEP_BYTES_PER_ROUTE * self._receiving)
        self._limit_steps(max(CACHED_STEPS, min(MOST_KEPT_STEPS, CACHE_BYTES // step_bytes)))
        try:
            yield
        finally:
            self._limit_steps(CACHED_STEPS)

    def _limit_steps(self, count: int) -> None:
        self._intervals.resize(count)
        self._meshes.resize(count)

    def forget(self) -> None:
        self._snapshots.clear()
        self._latest = None

    def measured(self, now_ns: int) -> Snapshot:
        """Return the exact delays along the routes in use at `now_ns`; `at` returns those of the latest update."""
        return self._snapshot(self._step(now_ns)[0], now_ns)

    def struck(self, begin_ns: int) -> IntArray | None:
        """Measure the effect of the outage that starts at `begin_ns`: for each receiver, count the senders whose route
        changes.

        A lost route counts as changed. Returns None if links also change at that time for another reason.
        """
        if begin_ns not in self._lone_outage_starts_ns or self.handover.changes_anyway(begin_ns):
            return None
        if begin_ns not in self._struck:
            # Without the outage the routes of just before would have stayed.
            now, before = self.at(begin_ns), self._snapshot(self.handover.span_ns(begin_ns - 1)[0], begin_ns)
            self._struck[begin_ns] = count_changed_routes(before, now)
        return self._struck[begin_ns]

    def mesh(self, now_ns: int) -> Mesh:
        """Return the graph of links at `now_ns`. The same object is returned until links or delays are next updated."""
        begin_ns, instant_ns = self._step(now_ns)
        mesh = self._meshes.get(instant_ns)
        if mesh is None:
            interval = self._interval(begin_ns)
            mesh = LazyMesh(interval, partial(self._delays_ns, interval, begin_ns, instant_ns))
            self._meshes.put(instant_ns, mesh)
        return mesh

    def contacts(self, until_ns: int) -> ContactPlan:
        """Return the schedule of when each link is up until `until_ns`, for store-and-forward routing.

        Links are chosen only at the regular reconfigurations. Outages are ignored, because routers cannot predict them.
        """
        if until_ns in self._contacts:
            return self._contacts[until_ns]
        self._contacts[until_ns] = ContactPlan(
            names=tuple(self.node_names),
            members=tuple(self.senders.tolist()),
            contacts=tuple(self._contact_finder.until(until_ns)),
            within_ns=tuple(self._nodes.within_ns(endpoint) for endpoint in self.endpoints),
            until_ns=until_ns,
            complete=self._bookings is not None and all(each.end_ns <= until_ns for each in self._bookings),
        )
        return self._contacts[until_ns]

    def ground_schedule(self, until_ns: int) -> GroundSchedule:
        """Return the periods up to `until_ns` in which ground links are in view, booked, and served by an antenna."""
        return self._contact_finder.ground_schedule(until_ns)

    @cached_property
    def _contact_finder(self) -> ContactFinder:
        choices = self.handover.choices
        foreseen = ReconfigurationSchedule(choices.interval_ns, choices.offset_ns % (choices.interval_ns or 1))
        acquisition_ns = self.handover.acquisition_ns
        return ContactFinder(self.topology, self._nodes, self._rates, foreseen, acquisition_ns, self._bookings)

    def detour_ns(self, now_ns: int = 0) -> int | None:
        """Return an upper bound on the delay between any two endpoints, by routing all pairs through one hub node.

        This is much cheaper than computing all routes. Returns None if some pair cannot be routed that way.
        """
        mesh = self.mesh(now_ns)
        detour_ns = mesh.ways.detour_ns(self.senders, self.receivers)
        if detour_ns is None or (mesh.within_ns == UNREACHABLE).any():
            return None
        return max(detour_ns, int(mesh.within_ns.max()))

    def changes_ns(self, until_ns: int) -> list[int]:
        """Return the times in (0, `until_ns`] at which links change or delays are updated, ascending."""
        times_ns = sorted(self.handover.changes_ns(until_ns))
        if self._update_interval_ns is None:
            return times_ns
        # As arrays, since there may be millions.
        updates_ns = np.arange(self._updated_ns(0) + self._update_interval_ns, until_ns + 1, self._update_interval_ns)
        both_ns: list[int] = np.union1d(updates_ns, np.array(times_ns, dtype=np.int64)).tolist()
        return both_ns

    def link_changes_ns(self, until_ns: int) -> set[int]:
        """Return the times in (0, `until_ns`] at which links may come up or go down."""
        return self.handover.changes_ns(until_ns)

    def choices_ns(self, until_ns: int) -> set[int]:
        """Return the times in (0, `until_ns`] at which links are reconfigured."""
        return self.handover.choices.until_ns(until_ns)

    def same_links_ns(self, now_ns: int) -> int:
        begin_ns = self._step(now_ns)[0]
        return begin_ns if self._unlinked(begin_ns) is None else self._fibre_alone_ns

    def acquired_ns(self, now_ns: int) -> int:
        if not self.handover.gsl_acquisition_ns:
            return now_ns
        return int(self.handover.gsl_carries_ns(self.handover.choices.last_ns(now_ns)).max(initial=now_ns))

    def reuse_links(self, other: DelayMap, until_ns: int | None = None) -> None:
        """Reuse the inter-satellite links that `other` chose for the same scenario, before `until_ns` if given."""
        if not isinstance(other, OrbitDelays):
            return
        if until_ns is None:
            self.handover.share(other.handover)
        else:
            self.handover.follow(other.handover, until_ns)
        if self.endpoints == other.endpoints:
            self._contacts = other._contacts  # they do not depend on outages

    def _step(self, now_ns: int) -> tuple[int, int]:
        """Return the times, at or before `now_ns`, of the last change of links and the last update of delays."""
        # Called for every message, and nearly always for the same step as last time.
        begin_ns, instant_ns, until_ns = self._now
        if not instant_ns <= now_ns < until_ns:
            begin_ns, until_ns = self.handover.span_ns(now_ns)
            instant_ns = max(begin_ns, self._updated_ns(now_ns))
            if self._update_interval_ns is not None:
                until_ns = min(until_ns, self._updated_ns(now_ns) + self._update_interval_ns)
            self._now = begin_ns, instant_ns, until_ns
        return begin_ns, instant_ns

    def _updated_ns(self, now_ns: int) -> int:
        """Return the time of the last regular update of delays, at or before `now_ns`."""
        start_ns = self.handover.choices.start_ns
        return grid_ns(now_ns, self._update_interval_ns, start_ns, start_ns)

    def _interval(self, begin_ns: int) -> OrbitInterval:
        """Return the cached links and routes that apply from `begin_ns` until the next link change."""
        interval = self._intervals.get(begin_ns)
        if interval is None:
            interval = self._intervals.put(begin_ns, self._unlinked(begin_ns) or self._build_interval(begin_ns))
        return interval

    def _unlinked(self, begin_ns: int) -> OrbitInterval | None:
        """Return the one interval for all times at which no satellite has a link; None at other times.

        A lone satellite is out of contact for most of a day, and the routes over fibre are then always the same.
        """
        chosen_ns = self.handover.choices.last_ns(begin_ns)
        has_links = len(self.handover.lasers(chosen_ns).pairs) or len(self.handover.links(chosen_ns).gsl)
        if has_links or any(outage.active(begin_ns) for outage in self.outages):
            return None
        if self._fibre_alone is None:
            self._fibre_alone, self._fibre_alone_ns = self._build_interval(begin_ns), begin_ns
        return self._fibre_alone

    def _delays_ns(self, interval: OrbitInterval, begin_ns: int, instant_ns: int) -> IntArray:
        """Return the delay at `instant_ns` of each link in `interval`, which starts at `begin_ns`."""
        if instant_ns == begin_ns:
            return interval.delay_ns
        links = self.topology.measured_at(instant_ns / SECOND_NS, interval.links)
        return self._nodes.delays_ns(links)[interval.used]

    def _snapshot(self, begin_ns: int, instant_ns: int) -> Snapshot:
        """Compute all delays from the routes chosen at `begin_ns` and the link delays at `instant_ns`."""
        interval = self._interval(begin_ns)
        routes = self._routes.get(begin_ns)
        if routes is None:
            routes = self._routes.put(
                begin_ns, type(self)._make_routes(self.endpoints, self.node_names, partial(self._interval, begin_ns))
            )
        if isinstance(routes, SourceRoutes):
            return SourceSnapshot(routes, self._delays_ns(interval, begin_ns, instant_ns))
        return Snapshot(
            delay_ns=interval.delays_ns(self._delays_ns(interval, begin_ns, instant_ns)),
            hops=interval.hops,
            ns_per_byte=interval.slowest,
            routes=routes,
            jitter=interval.jitter,
            first_links=routes.first_links,
        )

    def _build_interval(self, begin_ns: int) -> OrbitInterval:
        """Build the graph of the chosen links that are set up and not in an outage, from `begin_ns` on."""
        active = [outage for outage in self.outages if outage.active(begin_ns)]
        down = self._nodes.down(*outage.endpoints for outage in active)
        chosen_ns = self.handover.choices.last_ns(begin_ns)
        links = self.handover.links(chosen_ns)
        if begin_ns > chosen_ns:
            # A link was acquired after the reconfiguration: keep the chosen links, but update their lengths.
            links = self.topology.measured_at(begin_ns / SECOND_NS, links)
        tail, head = self._nodes.edges(links)
        up = ~(down[tail] | down[head])
        if self.handover.acquisition_ns:
            # The edges begin with the ISLs, all in one direction and then all in the other. Those that are still being
            # acquired carry nothing yet.
            up[: 2 * len(links.isl)] &= np.tile(self.handover.carries_ns(chosen_ns) <= begin_ns, 2)
        ground = slice(2 * len(links.isl), 2 * (len(links.isl) + len(links.gsl)))  # uplinks, then downlinks
        if self.handover.gsl_acquisition_ns:
            up[ground] &= np.tile(self.handover.gsl_carries_ns(chosen_ns) <= begin_ns, 2)
        if self._scheduled:
            up[ground] &= np.tile(pairs_in(links.gsl, self._served_links(begin_ns)), 2)
        # Grouped by one end, because an outage between two planes names all pairs of their satellites.
        cut: dict[str, list[str]] = {}
        for one, other in {*outage.links for outage in active}:
            cut.setdefault(one, []).append(other)
        for one, others in cut.items():
            at_one, at_other = self._nodes.down([one]), self._nodes.down(others)
            up &= ~(at_one[tail] & at_other[head]) & ~(at_other[tail] & at_one[head])
        chosen = np.flatnonzero(up)
        graph = Graph(len(self._nodes), tail[chosen], head[chosen])
        # The graph sorts its edges. All other arrays about edges have to be in the same order.
        used = chosen[graph.order]
        within_ns = np.array([self._nodes.within_ns(endpoint) for endpoint in self.endpoints], dtype=np.int64)
        within_ns[down[self.senders]] = UNREACHABLE
        jitter_ns, waits_ns = self._nodes.jitter_ns(links), self._nodes.waits_ns(links)
        direct = self._nodes.direct(links)
        return OrbitInterval(
            links=links,
            used=used,
            graph=graph,
            delay_ns=self._nodes.delays_ns(links)[used],
            ns_per_byte=self._nodes.ns_per_byte(links, self._rates)[used],
            link_class=self._classes(links)[used],
            jitter_ns=None if jitter_ns is None else jitter_ns[used],
            waits_ns=None if waits_ns is None else waits_ns[used],
            within_ns=within_ns,
            senders=self.senders,
            receivers=self.receivers[: self._receiving],
            routes_all_pairs=type(self)._make_routes is OrbitRoutes,
            by_pair=self._by_pair,
            searched=partial(self._searches.of, begin_ns),
            direct=None if direct is None else direct[used],
        )

    def _served_links(self, now_ns: int) -> IntArray:
        """Return the sorted (station, satellite) pairs whose pass is booked and has an antenna at `now_ns`."""
        if now_ns >= self._served[0]:
            until_ns = max(2 * now_ns, round(DAY_S) * SECOND_NS)
            served = [each[:4] for each in self.ground_schedule(until_ns).served]
            self._served = until_ns, np.array(served, dtype=np.int64).reshape(-1, 4)
        rows = self._served[1]
        return np.unique(rows[(rows[:, 0] <= now_ns) & (now_ns < rows[:, 3]), 1:3], axis=0)

    def _classes(self, links: Links) -> IntArray:
        """Return the `LinkClass` of each directed link, in the order of `RoutingNodes.edges`."""
        shell_of = self.topology.constellation.shell_of
        isl = np.where(
            shell_of[links.isl[:, 0]] != shell_of[links.isl[:, 1]],
            LinkClass.ISL_CROSS_SHELL,
            np.where(
                crosses_planes(self.topology.constellation, links.isl),
                LinkClass.ISL_CROSS_PLANE,
                LinkClass.ISL_IN_PLANE,
            ),
        )
        up, down = (np.full(len(links.gsl), kind) for kind in (LinkClass.GSL_UP, LinkClass.GSL_DOWN))
        fibre = np.full(self._nodes.fibres, LinkClass.TERRESTRIAL)
        return np.concatenate((isl, isl, up, down, fibre)).astype(np.int64)


class OrbitDelaysBySender(OrbitDelays):
    """`OrbitDelays` that compute a sender's routes on demand, which is faster if few of many endpoints send."""

    _make_routes = partial(SourceRoutes, exact=False)


class LazyOrbitDelays(OrbitDelays):
    """Like `OrbitDelaysBySender`, but with exactly the routes of `OrbitDelays`: equally short ones are chosen alike."""

    _make_routes = partial(SourceRoutes, exact=True)

    @classmethod
    def keeps_routes_by_pair(cls, hosts: int, *, has_outages: bool, is_busy: bool) -> bool:
        """Miners have no lower bound, so it pays from fewer, unless clients or many peers make the network busy."""
        if has_outages and hosts >= BY_PAIR_WITH_OUTAGES_FROM:
            return True
        return hosts >= lazy_matrix.LARGE_FROM or (hosts >= BY_PAIR_FROM and not is_busy)
