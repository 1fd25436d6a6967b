"""Compute a contact plan from the orbits: when each link is up, and the link's delay and rate.

A contact is one period in which a link is up. With few satellites there is rarely an end-to-end route, so messages wait
for later contacts. To route such messages, all contacts of a run are computed in advance. A contact's delay uses the
link's greatest length, so no message is faster than light.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter, itemgetter
from typing import Final, NamedTuple

import numpy as np

from quorbit.network.arrays import FAR_NS, SECOND_NS, BoolArray, FloatArray, IntArray
from quorbit.network.delay_map import Outage
from quorbit.network.routes.ground_schedule import GroundSchedule, GroundWindow, assign_antennas, keep_booked
from quorbit.network.routes.handover import Handover, ReconfigurationSchedule
from quorbit.network.routes.routing_nodes import RoutingNodes
from quorbit.network.space.isl import NO_PAIRS, lengths_km, pairs_in
from quorbit.network.space.links import LinkRates, Links, Topology
from quorbit.network.space.passes import tracks_near_stations_km

BEGIN, END = 2, 3
"""Indices of `begin_ns` and `end_ns` in a `Contact` tuple."""
_SAMPLES_PER_BLOCK: Final = 20_000
"""Maximum number of (pair, instant) combinations whose geometry is computed in one array."""
_MANY_TIMES: Final = 2_000
"""Number of times from which it pays to propagate each satellite on its own, and only near the stations."""
_CACHED_TRACK_BYTES: Final = 100_000_000
"""Limit on the satellite positions that are cached for later searches: a month of 24 satellites."""
_Periods = tuple[IntArray, FloatArray, IntArray]
"""Arrays with a row per unbroken period of a link: its two ends, its greatest length, and the (begin, end) times."""


class Contact(NamedTuple):
    """A directed link between two nodes that is up during [begin_ns, end_ns)."""

    tail: int
    head: int
    begin_ns: int
    end_ns: int
    delay_ns: int
    """One-way delay of the link, excluding transmission time."""
    ns_per_byte: float


class _LinkSteps(NamedTuple):
    """The links of each step between two reconfigurations. A link that lasts three steps has three rows."""

    pairs: IntArray
    """The two ends of each link, int64[k, 2]."""
    step: IntArray
    carries_ns: IntArray
    """Time from which the link is usable, as far as is known in that step."""
    longest_km: FloatArray
    """The greater of the link's lengths at the start and at the end of the step."""


class ContactFinder:
    """Computes and caches contacts: the periods in which each link of a satellite network is up."""

    def __init__(
        self,
        topology: Topology,
        nodes: RoutingNodes,
        rates: LinkRates,
        choices: ReconfigurationSchedule,
        acquisition_ns: int,
        bookings: Sequence[GroundWindow] | None = None,
    ) -> None:
        """Prepare to compute the periods in which each link of `topology` is up.

        `choices` has the times at which links are reconfigured. `acquisition_ns` is the set-up time of a new
        inter-satellite link. If `bookings` is given, ground links exist only during those time windows.
        """
        self._stations, self._bookings = topology.stations, bookings
        self._scheduled = bookings is not None or any(each.antennas is not None for each in self._stations)
        if self._scheduled:  # antennas are assigned to whole passes, after those have been found
            topology = topology.with_unlimited_antennas()
        self._topology = topology
        self._nodes = nodes
        self._rates = rates
        self._choices = choices
        self._acquisition_ns = acquisition_ns
        self._standing = topology.lasers_within_limits() if topology.ground.all_in_sight else None
        self._chosen = _ChosenLinks(topology, choices, acquisition_ns)
        self._track_km = np.empty((len(topology.constellation), 0, 3))
        """The satellites' positions at the first reconfigurations, indexed by [satellite, time, axis]."""
        self._periods: dict[int, tuple[_Periods, _Periods]] = {}

    def until(self, until_ns: int) -> list[Contact]:
        """Return all contacts up to `until_ns`, sorted by sending node, receiving node and time."""
        (isl, isl_km, isl_ns), (gsl, gsl_km, gsl_ns) = self._geometric_periods(until_ns)
        if self._scheduled:
            served = self.ground_schedule(until_ns).served
            rows = np.array([each[:4] for each in served], dtype=np.int64).reshape(-1, 4)
            gsl, gsl_km, gsl_ns = rows[:, 1:3], np.array([each.longest_km for each in served]), rows[:, [0, 3]]
        links = Links(isl, isl_km, gsl, gsl_km)
        tail, head = self._nodes.edges(links)
        always_ns = np.tile([0, until_ns], (self._nodes.fibres, 1))
        span_ns = np.concatenate((isl_ns, isl_ns, gsl_ns, gsl_ns, always_ns))
        delays_ns, ns_per_byte = self._nodes.delays_ns(links), self._nodes.ns_per_byte(links, self._rates)
        columns = tail, head, span_ns[:, 0], span_ns[:, 1], delays_ns, ns_per_byte
        return sorted(map(Contact, *(column.tolist() for column in columns)))

    def ground_schedule(self, until_ns: int) -> GroundSchedule:
        """Return the periods up to `until_ns` in which ground links are in view, booked, and served by an antenna."""
        pairs, longest_km, span_ns = (each.tolist() for each in self._geometric_periods(until_ns)[1])
        in_view = booked = [
            GroundWindow(begin_ns, station, satellite, end_ns, length_km)
            for (station, satellite), length_km, (begin_ns, end_ns) in zip(pairs, longest_km, span_ns, strict=True)
        ]
        if self._bookings is not None:
            booked = list(keep_booked(in_view, self._bookings, self._choices.interval_ns or 0))
        return GroundSchedule(in_view, booked, list(assign_antennas(booked, self._stations)))

    def _geometric_periods(self, until_ns: int) -> tuple[_Periods, _Periods]:
        """Return the periods up to `until_ns` that geometry allows: of inter-satellite links, and of ground links."""
        if until_ns not in self._periods:
            times_ns = np.array([0, *sorted(self._choices.until_ns(until_ns - 1)), until_ns], dtype=np.int64)
            if self._standing is None:
                isl, gsl = self._chosen.seen(times_ns)
            else:
                track_km = self._tracks_km(times_ns)
                isl, gsl = _find_links_vectorised(
                    self._topology, self._standing, self._acquisition_ns, times_ns, track_km
                )
            self._periods[until_ns] = _merge_into_contacts(isl, times_ns), _merge_into_contacts(gsl, times_ns)
        return self._periods[until_ns]

    def _tracks_km(self, times_ns: IntArray) -> FloatArray:
        """Return the satellites' positions at `times_ns`, indexed by [satellite, time, axis].

        A position may be NaN where the satellite has no link. Positions are cached between calls. For that to work,
        `times_ns` must list every link reconfiguration from time 0, followed by an end time.
        """
        known = min(self._track_km.shape[1], len(times_ns) - 1)
        topology, times_s = self._topology, times_ns[known:] / SECOND_NS
        if self._standing is None or len(self._standing) or len(times_s) < _MANY_TIMES:
            new_km = topology.constellation.tracks_itrs_km(times_s)
        else:  # without inter-satellite links, positions matter only near a station
            antennas = [index for index, station in enumerate(self._stations) if not station.customer]
            new_km = tracks_near_stations_km(topology.constellation, topology.ground, antennas, times_s)
        track_km = np.concatenate((self._track_km[:, :known], new_km), axis=1)
        if self._track_km.shape[1] < len(times_ns) - 1 and track_km.nbytes <= _CACHED_TRACK_BYTES:
            self._track_km = track_km[:, :-1]
        return track_km


def _find_links_vectorised(
    topology: Topology, standing: IntArray, acquisition_ns: int, times_ns: IntArray, track_km: FloatArray
) -> tuple[_LinkSteps, _LinkSteps]:
    """Find which links exist in each interval between consecutive `times_ns`, from range and line of sight alone.

    Returns one table of inter-satellite links and one of ground links.

    - `standing`: the satellite pairs that may be linked
    - `acquisition_ns`: the set-up time of a new inter-satellite link
    - `track_km`: the satellites' positions at `times_ns`
    """
    # This fast method is valid only if nothing but range and line of sight decides which links exist.
    lasers, ground = [_no_steps()], [_no_steps()]
    permanent = pairs_in(standing, topology.permanent)
    serving = np.flatnonzero(topology.ground.serving(len(track_km)))
    at_once = max(1, _SAMPLES_PER_BLOCK // len(times_ns))
    for first in range(0, len(standing), at_once):
        some = slice(first, first + at_once)
        one_km, other_km = (track_km[ends].reshape(-1, 3) for ends in standing[some].T)
        allowed = topology.rules.isl_limits.allow(one_km, other_km)
        wait_ns = np.where(permanent[some], 0, acquisition_ns)
        lasers.append(_linked_steps(standing[some], allowed, lengths_km(one_km, other_km), times_ns, wait_ns))
    for first in range(0, len(serving) if topology.stations else 0, at_once):
        satellites = serving[first : first + at_once]
        there_km, no_wait_ns = track_km[satellites].reshape(-1, 3), np.zeros_like(satellites)
        known = np.flatnonzero(~np.isnan(there_km[:, 0]))
        known_km, seen, range_km = there_km[known], np.zeros(len(there_km), np.bool_), np.full(len(there_km), np.nan)
        for station in range(len(topology.stations)):
            pairs = np.column_stack((np.full_like(satellites, station), satellites))
            seen[known], range_km[known] = topology.ground.in_sight(station, known_km)
            ground.append(_linked_steps(pairs, seen, range_km, times_ns, no_wait_ns))
    return _concatenate(lasers), _concatenate(ground)


def _linked_steps(
    pairs: IntArray, linked: BoolArray, length_km: FloatArray, times_ns: IntArray, wait_ns: IntArray
) -> _LinkSteps:
    """Build a table of the links that exist in each time step, from samples taken at the steps' boundaries `times_ns`.

    For each of the node `pairs` and each time, `linked` says whether the nodes can link, and `length_km` gives their
    distance. `wait_ns` is each pair's link set-up time.
    """
    # `linked` and `length_km` are flattened [pair, time] matrices.
    # A pair counts as linked in an interval if it is linked at its start. Links at time 0 need no set-up.
    pair, step = np.nonzero(linked.reshape(len(pairs), -1)[:, :-1])
    place = pair * len(times_ns) + step
    first = np.diff(place, prepend=-2) > 1
    begin_ns = times_ns[step[first]]
    ready_ns = np.where(begin_ns > 0, begin_ns + wait_ns[pair[first]], 0)[np.cumsum(first) - 1]
    longest_km = np.fmax(length_km[place], length_km[place + 1])
    return _LinkSteps(pairs[pair], step, np.maximum(times_ns[step], ready_ns), longest_km)


class _ChosenLinks:
    """Finds links by simulating each reconfiguration in turn, for nodes that choose among possible partners."""

    def __init__(self, topology: Topology, choices: ReconfigurationSchedule, acquisition_ns: int) -> None:
        self._topology = topology
        self._handover = Handover(topology, choices, acquisition_ns=acquisition_ns)
        self._choices: list[tuple[Links, IntArray]] = []
        """For each reconfiguration: its links, and the times at which its ISLs become usable."""
        self._steps: list[tuple[_LinkSteps, _LinkSteps]] = []
        """The ISLs and ground links of each interval between two reconfigurations."""

    def seen(self, times_ns: IntArray) -> tuple[_LinkSteps, _LinkSteps]:
        """Return two tables, of the inter-satellite links and of the ground links, that say which exist in each time
        step.

        `times_ns` has the boundaries of the steps: every link reconfiguration from time 0, and then an end time.
        """
        *whole, last = zip(times_ns[:-1].tolist(), times_ns[1:].tolist(), strict=True)
        for at_ns, next_ns in whole[len(self._steps) :]:
            self._steps.append(self._between(len(self._steps), at_ns, next_ns))
        lasers, ground = zip(*self._steps[: len(whole)], self._between(len(whole), *last), strict=True)
        return _concatenate(lasers), _concatenate(ground)

    def _between(self, step: int, at_ns: int, next_ns: int) -> tuple[_LinkSteps, _LinkSteps]:
        if step == len(self._choices):
            links, handover = self._handover.links(at_ns), self._handover
            begin_ns = np.full(len(links.isl), at_ns)
            self._choices.append(
                (links, np.maximum(handover.carries_ns(at_ns), at_ns) if handover.acquisition_ns else begin_ns)
            )
        links, laser_ns = self._choices[step]
        later = self._topology.measured_at(next_ns / SECOND_NS, links)
        lasers = _LinkSteps(links.isl, np.full(len(links.isl), step), laser_ns, np.fmax(links.isl_km, later.isl_km))
        ground_ns = np.full(len(links.gsl), at_ns)
        ground = _LinkSteps(links.gsl, np.full(len(links.gsl), step), ground_ns, np.fmax(links.gsl_km, later.gsl_km))
        return lasers, ground


def _no_steps() -> _LinkSteps:
    return _LinkSteps(NO_PAIRS, np.empty(0, np.int64), np.empty(0, np.int64), np.empty(0))


def _concatenate(found: Sequence[_LinkSteps]) -> _LinkSteps:
    return _LinkSteps(*(np.concatenate(column) for column in zip(*found, strict=True)))


def _merge_into_contacts(seen: _LinkSteps, times_ns: IntArray) -> _Periods:
    """Merge the consecutive time steps in which a link exists into unbroken periods, called contacts.

    `seen` lists the links of each step, and `times_ns` has the steps' boundaries. Returns three arrays: each contact's
    two nodes, its greatest length, and its (begin, end) times.
    """
    if not len(seen.step):
        return NO_PAIRS, np.empty(0), NO_PAIRS
    order = np.lexsort((seen.step, seen.pairs[:, 1], seen.pairs[:, 0]))
    pairs, step = seen.pairs[order], seen.step[order]
    goes_on = (np.diff(pairs, axis=0) == 0).all(axis=1) & (np.diff(step) == 1)
    first = np.flatnonzero(np.concatenate(([True], ~goes_on)))
    last = np.append(first[1:], len(step)) - 1
    begin_ns = np.minimum.reduceat(seen.carries_ns[order], first)
    span_ns = np.column_stack((begin_ns, times_ns[step[last] + 1]))
    carried = span_ns[:, 0] < span_ns[:, 1]
    longest_km = np.maximum.reduceat(seen.longest_km[order], first)
    return pairs[first][carried], longest_km[carried], span_ns[carried]


class ContactPlan(NamedTuple):
    """The schedule of when each link of a network is up, as plain data that can be sent to another process."""

    names: tuple[str, ...]
    """The endpoint at each node."""
    members: tuple[int, ...]
    """The node of each replica or client."""
    contacts: tuple[Contact, ...]
    within_ns: tuple[int, ...]
    """For each member, the delay to other members at the same endpoint."""
    until_ns: int
    """The time until which contacts are known."""
    complete: bool = False
    """True if the contacts come from a file that lists none after `until_ns`, so that waiting longer does not help."""
    instant_links: bool = True
    """True if every link is up in both directions at once, and its delay is negligible compared with the waits."""


def longest_wait_ns(plan: ContactPlan, members: int, until_ns: int) -> int | None:
    """Return the longest time that a message sent before `until_ns` can spend waiting for links to come up.

    `plan` says when each link is up. Only messages among the first `members` replicas or clients count. Returns None if
    some message cannot be delivered.
    """
    # Exception: if `plan.complete` is set, a message that misses its last route is ignored, unless it was sent at the
    # start.
    assert plan.instant_links, "this method ignores the delays and directions of links"
    # Work backwards from the last link change. A message reaches all currently connected nodes at once.
    there = np.unique(plan.members[:members])
    among = np.ix_(there, there)
    begins, ends = (sorted(plan.contacts, key=itemgetter(place)) for place in (BEGIN, END))
    changes_ns = sorted({0, *(contact.begin_ns for contact in begins), *(contact.end_ns for contact in ends)})
    arrives_ns = np.full((len(plan.names), len(plan.names)), FAR_NS)
    linked: set[tuple[int, int]] = set()
    longest_ns = 0
    for begin_ns in reversed(changes_ns):
        while ends and ends[-1].end_ns > begin_ns:
            linked.add(ends.pop()[:2])
        while begins and begins[-1].begin_ns > begin_ns:
            linked.discard(begins.pop()[:2])
        for together in map(np.array, _connected_components(linked)):
            earliest_ns = arrives_ns[together].min(axis=0)
            earliest_ns[together] = begin_ns
            arrives_ns[together] = earliest_ns
        np.fill_diagonal(arrives_ns, begin_ns)
        if begin_ns < until_ns:
            found_ns = arrives_ns[among]
            latest_ns = (
                found_ns.max(initial=0, where=found_ns < FAR_NS) if plan.complete and begin_ns else found_ns.max()
            )
            longest_ns = max(longest_ns, int(latest_ns) - begin_ns)
    return longest_ns if longest_ns < FAR_NS // 2 else None


def _connected_components(links: Iterable[tuple[int, int]]) -> list[list[int]]:
    """Return the connected components of the graph with the edges `links`, as lists of nodes."""
    group_of: dict[int, list[int]] = {}
    for one, other in links:
        ours, theirs = group_of.setdefault(one, [one]), group_of.setdefault(other, [other])
        if ours is not theirs:
            ours += theirs
            group_of.update(dict.fromkeys(theirs, ours))
    return list({id(group): group for group in group_of.values()}.values())


def contacts_cut(plan: ContactPlan, outages: Sequence[Outage]) -> int:
    """Count the contacts that `outages` shorten or prevent. Each direction of a link counts separately."""
    return sum(any(_outages_of(plan, contact, outages)) for contact in plan.contacts)


def links_in_contact(plan: ContactPlan, outages: Sequence[Outage], from_ns: int) -> IntArray:
    """Return the links that are up at some time after `from_ns` despite `outages`, as rows of (from, to)."""
    ascending, links = sorted(outages, key=attrgetter("begin_ns")), set()
    for contact in plan.contacts:
        if contact[:2] not in links and contact.end_ns > from_ns:
            up_ns = max(contact.begin_ns, from_ns)
            for outage in _outages_of(plan, contact, ascending):
                if outage.active(up_ns):
                    up_ns = contact.end_ns if outage.end_ns is None else outage.end_ns
            if up_ns < contact.end_ns:
                links.add(contact[:2])
    return np.array(sorted(links), dtype=np.int64).reshape(-1, 2)


def _outages_of(plan: ContactPlan, contact: Contact, outages: Sequence[Outage]) -> Iterator[Outage]:
    """Yield the outages that overlap `contact` in time and affect its link or a node at either end."""
    ends = {plan.names[contact.tail], plan.names[contact.head]}
    for outage in outages:
        overlaps = outage.begin_ns < contact.end_ns and (outage.end_ns is None or contact.begin_ns < outage.end_ns)
        if overlaps and (ends & outage.endpoints or any(set(link) == ends for link in outage.links)):
            yield outage
