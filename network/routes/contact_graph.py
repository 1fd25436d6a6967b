"""Contact graph routing (CCSDS 734.3-B-1): the earliest-arrival route for a message that may wait at any node.

A contact is a period in which a link is up. The search is Dijkstra's algorithm on arrival times. If a message does not
fit into the idle time of a contact, the search continues with the arrival time of the fragment that does fit.

A search for a single destination uses A*. The heuristic is the least delay to the destination over all links that ever
exist. A* finds the same route as Dijkstra's algorithm, and visits few nodes when messages need not wait.
"""

from bisect import bisect_right
from collections.abc import Collection, Iterable, Sequence
from functools import cached_property
from heapq import heappop, heappush
from typing import Final, NamedTuple

import numpy as np

from quorbit.network.arrays import FAR_NS, UNREACHABLE, IntArray
from quorbit.network.cache import Cache
from quorbit.network.routes.contacts import Contact, ContactPlan
from quorbit.network.routes.link_schedule import LinkSchedule

Edge = tuple[int, int]
"""A directed link, as a (tail, head) pair of nodes."""
NOTHING_OUT: Final[frozenset[Edge]] = frozenset()
_CACHED_NEIGHBOURS: Final = 50_000
"""Number of cached lists of a node's neighbours: about 15 MB. A long run would have one for each contact."""


class Leg(NamedTuple):
    """One hop of a route: from the node `before` to `node`, during one contact."""

    arrives_ns: int
    """Arrival time at `node`. For the start node of a search, it is the send time."""
    hops: int
    node: int
    before: int
    leaves_ns: int
    sent_ns: int
    contact: Contact | None
    complete: bool
    """False if only a fragment of the message fits into the contact."""


class ContactGraph:
    """All contacts of a run (the periods in which each link is up), indexed by sending node for route searches."""

    def __init__(self, contacts: Iterable[Contact], nodes: int) -> None:
        self._links: dict[Edge, list[Contact]] = {}
        for contact in contacts:
            self._links.setdefault((contact.tail, contact.head), []).append(contact)
        self._into: list[list[tuple[int, int]]] = [[] for _ in range(nodes)]
        begins_ns: list[set[int]] = [set() for _ in range(nodes)]
        for (tail, head), there in self._links.items():
            self._into[head].append((tail, min(contact.delay_ns for contact in there)))
            begins_ns[tail].update(contact.begin_ns for contact in there)
        self._begins_ns = list(map(sorted, begins_ns))
        """For each node, the times at which a contact from it begins."""
        self._known_neighbours: Cache[tuple[int, int], tuple[tuple[int, ...], int]] = Cache(limit=_CACHED_NEIGHBOURS)
        self._remaining_ns: dict[int | None, list[int]] = {None: [0] * nodes}

    def _empty_schedules(self) -> list[dict[int, LinkSchedule]]:
        """Create a schedule without bookings for each link, indexed by sending node and then by receiving node."""
        schedules: list[dict[int, LinkSchedule]] = [{} for _ in self._into]
        for (tail, head), there in self._links.items():
            schedules[tail][head] = LinkSchedule(there)
        return schedules

    @cached_property
    def _booked(self) -> list[dict[int, LinkSchedule]]:
        return self._empty_schedules()

    @cached_property
    def _unbooked(self) -> list[dict[int, LinkSchedule]]:
        return self._empty_schedules()

    def _least_ns(self, goal: int | None) -> list[int]:
        """Return a lower bound on the delay from each node to the node `goal`. All bounds are 0 if `goal` is None."""
        if goal not in self._remaining_ns:
            assert goal is not None, "the bounds without a goal are known"
            least_ns = self._remaining_ns[goal] = [FAR_NS] * len(self._into)
            queue = [(0, goal)]
            while queue:
                delay_ns, node = heappop(queue)
                if delay_ns < least_ns[node]:
                    least_ns[node] = delay_ns
                    for tail, link_ns in self._into[node]:
                        heappush(queue, (delay_ns + link_ns, tail))
        return self._remaining_ns[goal]

    def arrivals(
        self,
        start: int,
        now_ns: int,
        size_bytes: int = 0,
        goal: int | None = None,
        out: Collection[Edge] = NOTHING_OUT,
        *,
        booked: bool = True,
        used_up: Collection[Contact] = (),
    ) -> dict[int, Leg]:
        """Find the fastest routes from node `start` for a message sent at `now_ns`, which may wait for links to come
        up.

        Returns a mapping from each node reached to the last hop of its route.

        - `goal`: if given, the search stops at this node
        - `out`: failed links to avoid
        - `booked`: if false, queueing and transmission take no time
        - `used_up`: contacts (periods in which a link is up) that may carry the whole message, but not a fragment
        """
        # With `booked` false, the arrival times are lower bounds.
        found: dict[int, Leg] = {}
        least_ns = self._least_ns(goal)
        schedules, size_bytes = (self._booked, size_bytes) if booked else (self._unbooked, 0)
        best_ns, feeders = {start: now_ns}, 0 if goal is None else len(self._into[goal])
        # Each entry is a lower bound on the arrival at the goal, followed by the fields of a `Leg`. Most links come up
        # too late to matter, so they wait behind one entry with -1 hops, at the time of their node's next contact.
        queue: list[tuple[int, int, int, int, int, int, int, Contact | None, bool]]
        queue = [(0, now_ns, 0, start, start, now_ns, now_ns, None, True)]
        while queue:
            entry = heappop(queue)
            _, here_ns, hops, node = entry[:4]
            links = schedules[node]
            if hops < 0:
                here_ns, hops = found[node][:2]
                heads: Iterable[int] = links
            elif node in found:
                continue
            else:
                found[node] = Leg._make(entry[1:])
                if node == goal:
                    break
                heads, next_ns = self._neighbours(node, here_ns)
                if next_ns < FAR_NS:
                    heappush(queue, (next_ns + least_ns[node], next_ns, -1, node, node, 0, 0, None, False))
                if goal in links:
                    heads, feeders = (*heads, goal), feeders - 1
                    if not feeders:  # all nodes with a link to the goal are reached, so no other node matters
                        heads, queue = (goal,), sorted(each for each in queue if each[3] == goal)
            for head in heads:
                if head in found or (out and (node, head) in out):
                    continue
                sent = links[head].earliest(here_ns, size_bytes, used_up)
                if sent is not None and sent[0] <= best_ns.get(head, FAR_NS):
                    due_ns = best_ns[head] = sent[0]
                    heappush(queue, (due_ns + least_ns[head], due_ns, hops + 1, head, node, *sent[1:]))
        return found

    def _neighbours(self, node: int, now_ns: int) -> tuple[tuple[int, ...], int]:
        """Return the nodes to which `node` may have a link, and when its next link comes up (or `FAR_NS`)."""
        begins_ns = self._begins_ns[node]
        index = bisect_right(begins_ns, now_ns)
        known = self._known_neighbours.get((node, index))
        if known is None:
            links = self._unbooked[node].items() if index else ()
            heads = tuple(head for head, link in links if link.is_idle(begins_ns[index - 1]))
            next_ns = begins_ns[index] if index < len(begins_ns) else FAR_NS
            known = self._known_neighbours.put((node, index), (heads, next_ns))
        return known

    def route(
        self,
        start: int,
        goal: int,
        now_ns: int,
        size_bytes: int,
        out: Collection[Edge],
        used_up: Collection[Contact] = (),
    ) -> list[Leg]:
        """Return the hops of the fastest route from node `start` to node `goal`, or an empty list if there is no route.

        `out` lists failed links to avoid. `used_up` lists contacts (periods in which a link is up) to avoid unless the
        whole message fits into them.
        """
        return route_to(goal, self.arrivals(start, now_ns, size_bytes, goal, out, used_up=used_up))

    def largest_fragment(self, route: Sequence[Leg], now_ns: int, size_bytes: int) -> tuple[int, list[Leg], Contact]:
        """Find the largest fragment of a message that can travel along `route` before one of its links goes down.

        The whole message, of `size_bytes`, must be too large for that. Returns the fragment's size in bytes, its hops
        with their times, and the contact (a period in which a link is up) that limits the size.
        """
        fits_bytes, too_many_bytes = 1, size_bytes
        while too_many_bytes - fits_bytes > 1:
            middle_bytes = (fits_bytes + too_many_bytes) // 2
            if len(self._follow(route, now_ns, middle_bytes)) == len(route):
                fits_bytes = middle_bytes
            else:
                too_many_bytes = middle_bytes
        limit = route[len(self._follow(route, now_ns, too_many_bytes))].contact
        assert limit is not None, "only the start of a search has none"
        return fits_bytes, self._follow(route, now_ns, fits_bytes), limit

    def _follow(self, route: Sequence[Leg], now_ns: int, size_bytes: int) -> list[Leg]:
        """Return the hops of `route` timed for a message, up to a link that goes down before it is transmitted."""
        legs = []
        for leg in route:
            assert leg.contact is not None, "only the start of a search has none"
            sent = self._booked[leg.before][leg.node].within(leg.contact, now_ns, size_bytes)
            if sent is None:
                break
            now_ns = sent[0]
            legs.append(Leg(now_ns, leg.hops, leg.node, leg.before, *sent[1:]))
        return legs

    def book(self, leg: Leg) -> None:
        """Reserve a link for the transmission of one hop, so that later searches find the link busy."""
        self._booked[leg.before][leg.node].book(leg.leaves_ns, leg.sent_ns)


def route_to(goal: int, arrivals: dict[int, Leg]) -> list[Leg]:
    """Return the hops to `goal` in order, or [] without a route. `arrivals` has the last hop into each node."""
    legs: list[Leg] = []
    while goal in arrivals and arrivals[goal].hops:
        legs.append(arrivals[goal])
        goal = arrivals[goal].before
    return legs[::-1]


class ContactDelays:
    """The delays of an idle store-and-forward network: with waits for links, but no queueing or transmission."""

    def __init__(self, plan: ContactPlan) -> None:
        self._plan = plan
        self._graph = ContactGraph(plan.contacts, len(plan.names))
        self._changes_ns = sorted({time_ns for each in plan.contacts for time_ns in (each.begin_ns, each.end_ns)})
        self._known: dict[tuple[int, int], IntArray] = {}
        self._steady: dict[tuple[int, int], tuple[IntArray, int]] = {}
        """Cache by (source, time of the next contact change): the delays of messages that arrive before it, and their
        maximum."""

    def from_member(self, source: int, sent_ns: int) -> IntArray:
        """Return the delay to each endpoint of a message sent at `sent_ns`, or `UNREACHABLE` if it never arrives."""
        if (source, sent_ns) in self._known:
            return self._known[source, sent_ns]
        passed = bisect_right(self._changes_ns, sent_ns)
        change_ns = self._changes_ns[passed] if passed < len(self._changes_ns) else 0
        steady = self._steady.get((source, change_ns))
        if steady is not None and sent_ns + steady[1] < change_ns:
            return steady[0]
        found_ns = self._search(source, sent_ns)
        delays_ns = self._known[source, sent_ns] = np.array(found_ns, dtype=np.int64)
        if UNREACHABLE not in found_ns and sent_ns + max(found_ns) < change_ns:
            self._steady[source, change_ns] = delays_ns, max(found_ns)
        return delays_ns

    def _search(self, source: int, sent_ns: int) -> list[int]:
        start, within_ns = self._plan.members[source], self._plan.within_ns[source]
        found = self._graph.arrivals(start, sent_ns, booked=False)
        delays_ns = [
            within_ns if node == start else found[node].arrives_ns - sent_ns if node in found else UNREACHABLE
            for node in self._plan.members
        ]
        delays_ns[source] = 0
        return delays_ns
