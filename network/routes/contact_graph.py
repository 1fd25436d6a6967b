"""Contact graph routing (CCSDS 734.3-B-1): the earliest-arrival route for a message that may wait at any node.

A contact is a period in which a link is up. The search is Dijkstra's algorithm on arrival times. A link transmits
messages in the order in which they were booked. A message that no longer fits into a contact waits for the link's next
contact.

A search for a single destination uses A*. The heuristic is the least delay to the destination over all links that ever
exist. A* finds the same route as Dijkstra's algorithm, and visits few nodes when messages need not wait.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Collection, Iterable
from heapq import heappop, heappush
from typing import Final, NamedTuple

import numpy as np

from quorbit.network.arrays import FAR_NS, UNREACHABLE, IntArray
from quorbit.network.routes.contacts import Contact, ContactPlan

Edge = tuple[int, int]
"""A directed link, as a (tail, head) pair of nodes."""
NOTHING_OUT: Final[frozenset[Edge]] = frozenset()


class BookedContact:
    """A contact (a period in which a link is up), with the state of its transmission queue.

    `free_ns` is the time at which all messages booked on the contact have been transmitted.
    """

    __slots__ = ("begin_ns", "delay_ns", "edge", "end_ns", "free_ns", "ns_per_byte")

    def __init__(self, contact: Contact) -> None:
        self.edge = contact.tail, contact.head
        self.begin_ns = self.free_ns = contact.begin_ns
        self.end_ns = contact.end_ns
        self.delay_ns = contact.delay_ns
        self.ns_per_byte = contact.ns_per_byte


class Leg(NamedTuple):
    """One hop of a message's route: from node `before` to `node`, during one contact (a period in which the link is
    up)."""

    arrives_ns: int
    """Arrival time at `node`. For the start node of a search, it is the send time."""
    hops: int
    node: int
    before: int
    leaves_ns: int
    sent_ns: int
    contact: BookedContact | None


class ContactGraph:
    """All contacts of a run (the periods in which each link is up), indexed by sending node for route searches."""

    def __init__(self, contacts: Iterable[Contact], nodes: int) -> None:
        links: dict[Edge, list[BookedContact]] = {}
        for contact in contacts:
            links.setdefault((contact.tail, contact.head), []).append(BookedContact(contact))
        self._out: list[list[tuple[int, list[int], list[BookedContact]]]] = [[] for _ in range(nodes)]
        self._into: list[list[tuple[int, int]]] = [[] for _ in range(nodes)]
        for (tail, head), there in links.items():
            there.sort(key=lambda contact: contact.begin_ns)
            self._out[tail].append((head, [contact.end_ns for contact in there], there))
            self._into[head].append((tail, min(contact.delay_ns for contact in there)))
        self._remaining_ns: dict[int | None, list[int]] = {None: [0] * nodes}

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
    ) -> dict[int, Leg]:
        """Find the earliest-arrival routes from node `start` for a message that is sent at `now_ns`.

        The result maps each node reached to the last hop of the route to that node.

        - `goal`: if given, the search stops once it reaches this node
        - `out`: failed links, which the routes avoid
        - `booked`: if false, queues and transmission times are ignored, which gives lower bounds on the arrival times
        """
        found: dict[int, Leg] = {}
        least_ns = self._least_ns(goal)
        # Each entry is a lower bound on the arrival at the goal, followed by the fields of a `Leg`.
        queue: list[tuple[int, int, int, int, int, int, int, BookedContact | None]]
        queue = [(0, now_ns, 0, start, start, now_ns, now_ns, None)]
        while queue:
            entry = heappop(queue)
            _, here_ns, hops, node = entry[:4]
            if node in found:
                continue
            found[node] = Leg._make(entry[1:])
            if node == goal:
                break
            for head, ends_ns, there in self._out[node]:
                if head in found or (out and (node, head) in out):
                    continue
                for place in range(bisect_right(ends_ns, here_ns), len(there)):
                    contact = there[place]
                    leaves_ns = max(here_ns, contact.free_ns if booked else contact.begin_ns)
                    sent_ns = leaves_ns + (round(size_bytes * contact.ns_per_byte) if booked else 0)
                    if sent_ns < contact.end_ns:
                        due_ns = sent_ns + contact.delay_ns
                        at_goal_ns = due_ns + least_ns[head]
                        heappush(queue, (at_goal_ns, due_ns, hops + 1, head, node, leaves_ns, sent_ns, contact))
                        break
        return found

    def route(self, start: int, goal: int, now_ns: int, size_bytes: int, out: Collection[Edge]) -> list[Leg]:
        """Return the hops of the earliest-arrival route from node `start` to node `goal`, avoiding the links in `out`.

        Returns an empty list if there is no route.
        """
        found = self.arrivals(start, now_ns, size_bytes, goal, out)
        legs: list[Leg] = []
        node = goal if goal in found else start
        while node != start:
            legs.append(found[node])
            node = found[node].before
        return legs[::-1]


class ContactDelays:
    """Computes message delays in an idle store-and-forward network.

    Messages wait for links to come up, but have no queueing or transmission time.
    """

    def __init__(self, plan: ContactPlan) -> None:
        self._plan = plan
        self._graph = ContactGraph(plan.contacts, len(plan.names))
        self._changes_ns = sorted({time_ns for each in plan.contacts for time_ns in (each.begin_ns, each.end_ns)})
        self._known: dict[tuple[int, int], IntArray] = {}
        self._steady: dict[tuple[int, int], tuple[IntArray, int]] = {}
        """Cache by (source, time of the next contact change): the delays of messages that arrive before it, and their
        maximum."""

    def from_member(self, source: int, sent_ns: int) -> IntArray:
        """Return the delay to each replica or client of a message that `source` sends at `sent_ns`.

        The entry is `UNREACHABLE` for a receiver that the message never reaches.
        """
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
