"""Compute a contact plan from the orbits: when each link is up, and the link's delay and rate.

A contact is one period in which a link is up. With few satellites there is rarely an end-to-end route, so messages wait
for later contacts. To route such messages, all contacts of a run are computed in advance. A contact's delay uses the
link's greatest length, so no message is faster than light.
"""

from collections.abc import Iterable, Iterator, Sequence
from copy import replace
from operator import attrgetter, itemgetter
from typing import Any, Final, NamedTuple

import numpy as np
import numpy.typing as npt

from quorbit.network.arrays import FAR_NS, IntArray
from quorbit.network.delay_map import Outage
from quorbit.network.routes.ground_schedule import GroundSchedule, GroundWindow, assign_antennas, keep_booked
from quorbit.network.routes.handover import ReconfigurationSchedule
from quorbit.network.routes.link_periods import LinkPeriods, PeriodFinder
from quorbit.network.routes.routing_nodes import RoutingNodes
from quorbit.network.space.links import LinkRates, Links, Topology

BEGIN, END = 2, 3
"""Indices of `begin_ns` and `end_ns` in a `Contact` tuple."""
_ROWS_AT_ONCE: Final = 200_000


class Contact(NamedTuple):
    """A directed link between two nodes that is up during [begin_ns, end_ns)."""

    tail: int
    head: int
    begin_ns: int
    end_ns: int
    delay_ns: int
    """One-way delay of the link, excluding transmission time."""
    ns_per_byte: float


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
        self._nodes = nodes
        self._rates = rates
        self._choices = choices
        self._periods = PeriodFinder(topology, choices, acquisition_ns)
        self._longest: list[Contact] = []
        """The longest result so far. Later results share its objects, because a month can have a million contacts."""

    def until(self, until_ns: int) -> list[Contact]:
        """Return all contacts up to `until_ns`, sorted by sending node, receiving node and time."""
        contacts = list(_reusing(self._longest, _as_contacts(self._columns(until_ns))))
        self._longest = max(self._longest, contacts, key=len)
        return contacts

    def _columns(self, until_ns: int) -> list[npt.NDArray[Any]]:
        """Return an array for each field of `Contact`, with a row for each contact up to `until_ns`."""
        isl, gsl = self._periods.until(until_ns)
        isl_ns, gsl_ns = (np.column_stack((each.carries_ns, each.end_ns)) for each in (isl, gsl))
        links = Links(isl.pairs, isl.longest_km, gsl.pairs, gsl.longest_km)
        if self._scheduled:
            served = self._schedule(gsl).served
            rows = np.array([each[:4] for each in served], dtype=np.int64).reshape(-1, 4)
            links = replace(links, gsl=rows[:, 1:3], gsl_km=np.array([each.longest_km for each in served]))
            gsl_ns = rows[:, [0, 3]]
        always_ns = np.tile([0, until_ns], (self._nodes.fibres, 1))
        span_ns = np.concatenate((isl_ns, isl_ns, gsl_ns, gsl_ns, always_ns))
        delays_ns, ns_per_byte = self._nodes.delays_ns(links), self._nodes.ns_per_byte(links, self._rates)
        return [*self._nodes.edges(links), *span_ns.T, delays_ns, ns_per_byte]

    def ground_schedule(self, until_ns: int) -> GroundSchedule:
        """Return the periods up to `until_ns` in which ground links are in view, booked, and served by an antenna."""
        return self._schedule(self._periods.until(until_ns)[1])

    def _schedule(self, gsl: LinkPeriods) -> GroundSchedule:
        columns = gsl.carries_ns, *gsl.pairs.T, gsl.end_ns, gsl.longest_km
        in_view = booked = list(map(GroundWindow, *(column.tolist() for column in columns), strict=True))
        if self._bookings is not None:
            booked = list(keep_booked(in_view, self._bookings, self._choices.interval_ns or 0))
        return GroundSchedule(in_view, booked, list(assign_antennas(booked, self._stations)))


def _as_contacts(columns: Sequence[npt.NDArray[Any]]) -> Iterator[Contact]:
    """Yield the rows of `columns` in ascending order. Equal numbers share an object, which saves memory."""
    order = np.lexsort(columns[::-1])
    for first in range(0, len(order), _ROWS_AT_ONCE):
        rows = order[first : first + _ROWS_AT_ONCE]
        distinct = (np.unique(column[rows], return_inverse=True) for column in columns)
        yield from map(Contact, *(values.astype(object)[index] for values, index in distinct), strict=True)


def _reusing(known: Iterable[Contact], contacts: Iterable[Contact]) -> Iterator[Contact]:
    """Yield `contacts`, but in place of each the equal one of `known`, if there is one. Both must ascend."""
    others = iter(known)
    other = next(others, None)
    for contact in contacts:
        while other is not None and other < contact:
            other = next(others, None)
        yield other if other == contact else contact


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
    there = np.unique(plan.members[:members])
    groups = _connected_components({contact[:2] for contact in plan.contacts})
    if len(there) > 1 and not any(np.isin(there, group).all() for group in groups):
        return None  # groups that never meet need no search
    # Work backwards from the last link change. A message reaches all currently connected nodes at once.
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
