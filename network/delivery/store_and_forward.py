"""Store and forward: a message without a route waits at its current node, and continues at the next contact.

Rules of this file:

- A message's position follows from the contacts, which are known in advance, and from outages and faults, which are
  not. Its entire journey is computed when it is sent: the route uses only what is known at each moment, and is
  replanned whenever something fails or recovers.
- A message that does not fit into a contact of its route is split (RFC 9171, section 5.8). The first fragment fills
  that contact, and the rest is routed anew. The message arrives with its last fragment, and is lost if any is lost.
- Routing treats a failed link as failed until it recovers. All nodes learn of failures at once, as in the other models.
  If every route has a failed link, a message goes as far as that link, unless the link stays down to the run's end.
- Messages between endpoints that a partition separates stay where they are until it ends.
- Every other fault applies at most once to a message, when the message crosses a link inside the fault's window.
  A fault that adds a delay applies once to each fragment.
- A message for a replica that is down waits at the replica's node until the replica restarts.
- Each node buffers up to `storage_bytes`. A message is lost if it finds no space, or is older than `lifetime_ns`.
"""

from bisect import bisect_right
from collections.abc import Callable, Mapping, Sequence
from copy import copy
from dataclasses import dataclass, field
from itertools import takewhile

import numpy as np

from quorbit.network.arrays import FAR_NS, IntArray
from quorbit.network.delay_map import Outage
from quorbit.network.delivery.channel import Channel, Drop
from quorbit.network.delivery.faults import FaultSpec, NetworkFault
from quorbit.network.delivery.relay_buffers import RelayBuffer, Stay, Waiting
from quorbit.network.delivery.traffic import Loads
from quorbit.network.routes.contact_graph import ContactGraph, Edge, Leg
from quorbit.network.routes.contacts import Contact, ContactPlan


@dataclass(frozen=True)
class StoreAndForwardRules:
    """The serialisable settings of a store-and-forward network: contacts, outages and buffer limits."""

    plan: ContactPlan
    duration_ns: int
    outages: tuple[Outage, ...] = ()
    down: tuple[tuple[tuple[int, int | None], ...], ...] = ()
    """The windows in which each replica is down."""
    storage_bytes: float = float("inf")
    lifetime_ns: float = float("inf")
    window_ns: int = 1_000_000_000
    """The length of the time windows in which link loads are reported."""
    jitter_ns: Mapping[str, int] = field(default_factory=dict)
    """Mean of the exponentially distributed extra delay on each station's links to satellites, by endpoint name."""


class _Outages:
    """Tells which links are down at each time of a run.

    Time is divided into numbered phases. A new phase starts whenever an outage or a partition begins or ends. Routes
    are planned anew at each *change*: at those times, and when any other fault begins or ends.
    """

    def __init__(self, rules: StoreAndForwardRules, faults: Sequence[tuple[FaultSpec, NetworkFault]]) -> None:
        edges = {*outage.boundaries_ns for outage in rules.outages}
        others: set[int] = set()
        for spec, fault in faults:
            times = (time for strike in spec.strikes for time in (strike.begin_ns, strike.end_ns) if time is not None)
            (edges if fault.divides else others).update(times)
        self.edges_ns = sorted(edges)
        self._changes_ns = sorted(edges | others)
        self._rules = rules
        self._links = {(contact.tail, contact.head) for contact in rules.plan.contacts}
        self._known: dict[int, frozenset[Edge]] = {}
        self._lasting: dict[int, frozenset[Edge]] = {}

    def phase(self, now_ns: int) -> int:
        """Return the index of the phase that contains `now_ns`."""
        return bisect_right(self.edges_ns, now_ns)

    def end_ns(self, phase: int) -> int:
        """Return the end time of `phase`, or `FAR_NS` if it never ends."""
        return self.edges_ns[phase] if phase < len(self.edges_ns) else FAR_NS

    def next_change_ns(self, now_ns: int) -> int:
        """Return the time of the first change after `now_ns`, or `FAR_NS` if there is none."""
        index = bisect_right(self._changes_ns, now_ns)
        return self._changes_ns[index] if index < len(self._changes_ns) else FAR_NS

    def last_change_ns(self, until_ns: int) -> int:
        """Return the time of the last change up to `until_ns`, or 0 if there is none."""
        index = bisect_right(self._changes_ns, until_ns)
        return self._changes_ns[index - 1] if index else 0

    def out(self, phase: int) -> frozenset[Edge]:
        """Return the links (from node, to node) that are down in `phase`; (node, node) is the node itself."""
        # No outage begins or ends within a phase.
        if not self._rules.outages:
            return frozenset()
        if phase not in self._known:
            at_ns = self.edges_ns[phase - 1] if phase else 0
            names = self._rules.plan.names
            active = [outage for outage in self._rules.outages if outage.active(at_ns)]
            down = frozenset().union(*(outage.endpoints for outage in active))
            cut = {frozenset(link) for outage in active for link in outage.links}
            self._known[phase] = frozenset(
                (tail, head)
                for tail, head in (*self._links, *((node, node) for node in range(len(names))))
                if names[tail] in down or names[head] in down or frozenset((names[tail], names[head])) in cut
            )
        return self._known[phase]

    def lasting(self, phase: int) -> frozenset[Edge]:
        """Return the links that are down from `phase` to the end of the run."""
        if not self._lasting:
            last = self.phase(self._rules.duration_ns - 1)
            down = self.out(last)
            for each in range(last, -1, -1):
                if down:  # otherwise the earlier phases need not be computed
                    down &= self.out(each)
                self._lasting[each] = down
        return self._lasting[phase]

    def interrupts(self, leg: Leg, phase: int) -> bool:
        """Return True if an outage after `phase` cuts the link of `leg` before the transmission ends."""
        while self.end_ns(phase) < leg.sent_ns:
            phase += 1
            if (leg.before, leg.node) in self.out(phase):
                return True
        return False


class StoreAndForward(Channel):
    """A channel over links that are up only at scheduled times. Messages wait in node buffers in between."""

    def __init__(
        self,
        rules: StoreAndForwardRules,
        faults: Sequence[tuple[FaultSpec, NetworkFault]] = (),
        loss: float = 0.0,
        rng: np.random.Generator | None = None,
        jitter_rng: np.random.Generator | None = None,
    ) -> None:
        """Prepare routing over the link schedule in `rules`.

        Each message is lost with probability `loss`, drawn from `rng`. Without `jitter_rng`, links have no jitter.
        """
        self._jitter_rng = jitter_rng
        self._loss = loss
        self._rng = rng
        self.rules = rules
        self.graph = ContactGraph(rules.plan.contacts, len(rules.plan.names))
        self.outages = _Outages(rules, faults)
        self.parting = [fault for _, fault in faults if fault.divides]
        self.striking = [fault for _, fault in faults if not fault.divides]
        self.stores: dict[int, RelayBuffer] = {}
        """The buffer of each node at which a message has waited."""
        self.late_bytes = [0] * len(rules.plan.members)
        """Bytes for each receiver that are still in flight when the run ends."""
        self.on_message: Callable[[int, int, int, int], None] | None = None
        """A function that gets the source, target, size and sending time of each message that enters the network."""
        self._crossed: dict[tuple[int, int, int], list[int]] = {}

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        """Return the arrival time of a message at each target, or a negative `Drop` code where the message is lost."""
        return np.array(self.carry_few(source, targets.tolist(), size_bytes, now_ns), dtype=np.int64)

    def carry_few(self, source: int, targets: Sequence[int], size_bytes: int, now_ns: int) -> list[int]:
        """Return the arrival time or `Drop` code of a message at each target, as a list."""
        return [self.carry_one(source, target, size_bytes, now_ns) for target in targets]

    def carry_one(self, source: int, target: int, size_bytes: int, now_ns: int) -> int:
        """Simulate a message's whole journey from `source` to `target`, and return the arrival time.

        Returns a `Drop` code if the message is lost, and `FAR_NS` if it is still in flight when the run ends.
        """
        if self._rng is not None and self._rng.random() < self._loss:
            return int(Drop.LOSS)
        if self.on_message is not None:
            self.on_message(source, target, size_bytes, now_ns)
        due_ns, fragments = 0, [_Journey(self, source, target, size_bytes, now_ns)]
        while fragments:
            arrives_ns = fragments.pop().due_ns(fragments)
            if arrives_ns < 0:
                return arrives_ns
            due_ns = max(due_ns, arrives_ns)
        if due_ns == FAR_NS:
            self.late_bytes[target] += size_bytes
        return due_ns

    def cross(self, leg: Leg, size_bytes: int) -> int:
        """Book and count a transmission on one hop, whose link is busy meanwhile. Return the arrival time."""
        self.graph.book(leg)
        amounts = self._crossed.setdefault((leg.leaves_ns // self.rules.window_ns, leg.before, leg.node), [0, 0])
        amounts[0] += 1
        amounts[1] += size_bytes
        if self._jitter_rng is not None:
            station, other = sorted((self.rules.plan.names[leg.before], self.rules.plan.names[leg.node]))  # gs/ first
            if station in self.rules.jitter_ns and other.startswith("sat/"):
                return leg.arrives_ns + round(self._jitter_rng.exponential(self.rules.jitter_ns[station]))
        return leg.arrives_ns

    def loads(self) -> Loads:
        """Return the traffic of each link, per time window."""
        rows = np.array([(*key, *amounts) for key, amounts in self._crossed.items()], dtype=np.int64).reshape(-1, 5)
        return Loads.summed(self.rules.plan.names, rows[:, 1:3], rows[:, 0], rows[:, 3:], self.rules.window_ns)

    def waiting(self) -> dict[str, Waiting]:
        """Return the statistics of each node's buffer, by endpoint name."""
        return {self.rules.plan.names[node]: self.stores[node].waiting() for node in sorted(self.stores)}


class IdleRoutes:
    """Finds the fastest routes in an idle store-and-forward network, with outages but without message sizes."""

    def __init__(self, rules: StoreAndForwardRules) -> None:
        self._channel = StoreAndForward(rules)
        self._members = rules.plan.members

    def from_member(self, source: int, now_ns: int) -> dict[int, Leg]:
        """Find the fastest routes from the endpoint `source` to all nodes, starting at `now_ns`.

        The result maps each reachable node to the last hop of its route. The routes avoid links that are down now.
        """
        out = self._channel.outages.out(self._channel.outages.phase(now_ns))
        return self._channel.graph.arrivals(self._members[source], now_ns, out=out)

    def first_reached(self, source: int, n: int, now_ns: int) -> int:
        """Return the endpoint below `n` that a message from `source` can reach soonest, or 0 if there is none."""
        found = self.from_member(source, now_ns)
        arrivals_ns = [found[node].arrives_ns if node in found else FAR_NS for node in self._members[:n]]
        return arrivals_ns.index(min(arrivals_ns))

    def arrival_ns(self, source: int, target: int, now_ns: int) -> int:
        """Return when a message from `source` reaches `target`, or `FAR_NS` if it does not during the run."""
        return self._channel.carry_one(source, target, 0, now_ns)


class _Journey:
    """The journey of a message or fragment to one receiver, including waits, buffers and faults."""

    def __init__(self, channel: StoreAndForward, source: int, target: int, size_bytes: int, now_ns: int) -> None:
        self._channel = channel
        self._rules = channel.rules
        self._ends = source, np.array([target])
        self._size_bytes = size_bytes
        self._node, self._goal = (channel.rules.plan.members[member] for member in (source, target))
        self._sent_ns = now_ns
        within_ns = channel.rules.plan.within_ns[source] if self._node == self._goal else 0
        self._now_ns = self._since_ns = now_ns + within_ns
        """The journey's current time, and the time at which the copy reached its current node."""
        self._end_ns = min(channel.rules.duration_ns, now_ns + channel.rules.lifetime_ns)
        """The deadline for delivery: the end of the run or of the message's lifetime."""
        self._down = channel.rules.down[target] if target < len(channel.rules.down) else ()
        self._struck: set[int] = set()
        """Indices of the faults that have already been applied to this copy. Its fragments share the set."""
        self._delayed: frozenset[int] = frozenset()
        """Indices of the faults that have delayed this fragment."""
        self._used_up: set[Contact] = set()
        """The contacts that a fragment of this copy was cut to fill. Its fragments share the set."""

    def due_ns(self, fragments: list[_Journey]) -> int:
        """Simulate this message's journey through the network, and return its arrival time.

        Returns a negative `Drop` code if it is lost, and `FAR_NS` if it is still in flight when the run ends. If the
        message has to be split, the other parts are appended to `fragments`.
        """
        outages = self._channel.outages
        while self._now_ns < self._end_ns:
            phase = outages.phase(self._now_ns)
            out = outages.out(phase)
            held_ns = self._held_ns()
            if (self._node, self._node) in out:
                held_ns = max(held_ns, outages.end_ns(phase))
            if held_ns:
                self._now_ns = held_ns
            elif self._node == self._goal:
                return int(self._stay_until(self._now_ns) or self._now_ns)
            elif drop := self._travel(phase, out, fragments):
                return int(drop)
        drop = self._stay_until(int(self._end_ns))
        if drop is None and self._end_ns < self._rules.duration_ns:
            drop = Drop.EXPIRED
        return int(drop or FAR_NS)

    def _held_ns(self) -> int:
        """Return the time until which a partition or a receiver that is down holds the message back, or 0."""
        held_ns = 0
        for fault in self._channel.parting:
            if fault.on(self._now_ns) and self._apply_fault(fault, self._now_ns) < 0:
                held_ns = max(held_ns, FAR_NS if fault.off_ns is None else fault.off_ns)
        if self._node == self._goal:
            for begin_ns, end_ns in self._down:
                if begin_ns <= self._now_ns and (end_ns is None or self._now_ns < end_ns):
                    held_ns = max(held_ns, FAR_NS if end_ns is None else end_ns)
        return held_ns

    def _travel(self, phase: int, out: frozenset[Edge], fragments: list[_Journey]) -> Drop | None:
        """Move the message along its route until it arrives or must be rerouted. Return a `Drop` reason if it is lost.

        - `phase` is the index of the current period, in which no outage or partition begins or ends.
        - `out` has the links that are down in this period.
        - `fragments` collects any part of the message that is split off to travel separately.
        """
        outages, graph, size_bytes, limit = self._channel.outages, self._channel.graph, self._size_bytes, None
        route = self._plan_route(phase, out)
        # While the message waits, each change would confirm its plan, and a dish makes thousands of them per day.
        confirmed_ns = outages.last_change_ns(min(_first_departure_ns(route), outages.end_ns(phase)))
        if confirmed_ns > self._now_ns:
            self._now_ns = confirmed_ns
            return None
        changes_ns = outages.next_change_ns(self._now_ns)
        route = list(takewhile(lambda leg: (leg.before, leg.node) not in out, route))
        if not all(leg.complete for leg in route):
            size_bytes, route, limit = graph.largest_fragment(route, self._now_ns, size_bytes)
        for leg in route:
            if leg.leaves_ns >= changes_ns or outages.interrupts(leg, phase):
                self._now_ns = max(self._now_ns, changes_ns)  # it may be on its way then
                return None
            if leg.leaves_ns >= self._end_ns:
                self._now_ns = FAR_NS
                return None
            if limit is not None and size_bytes < self._size_bytes:
                fragments.append(self._split(size_bytes, limit))
            if drop := self._stay_until(leg.leaves_ns):
                return drop
            self._node, self._now_ns = leg.node, self._channel.cross(leg, size_bytes)
            if drop := self._apply_faults(leg.leaves_ns):
                return drop
            self._since_ns = self._now_ns
            if self._now_ns > leg.arrives_ns:  # it may have missed the next contact
                return None
        if not route:
            self._now_ns = changes_ns
        return None

    def _plan_route(self, phase: int, out: frozenset[Edge]) -> list[Leg]:
        """Return a route that avoids the links `out`, or else one whose working start the message should take."""
        graph = self._channel.graph
        route = graph.route(self._node, self._goal, self._now_ns, self._size_bytes, out, self._used_up)
        if route or not out:
            return route
        # A message that stayed would miss its sender's pass. One for a receiver that never returns would waste storage.
        lasting = self._channel.outages.lasting(phase)
        elsewhere = lasting | {link for link in out if self._goal not in link}
        for avoided in dict.fromkeys((elsewhere, lasting)):
            if avoided != out and not route:
                route = graph.route(self._node, self._goal, self._now_ns, self._size_bytes, avoided, self._used_up)
        return route

    def _split(self, size_bytes: int, limit: Contact) -> _Journey:
        """Keep `size_bytes`, and return a new journey for the rest, for which the contact `limit` is too short."""
        # Without this, a contact that the fragment misses because of a fault would split the rest again and again.
        self._used_up.add(limit)
        rest = copy(self)
        rest._size_bytes, self._size_bytes = self._size_bytes - size_bytes, size_bytes
        return rest

    def _apply_faults(self, left_ns: int) -> Drop | None:
        """Apply the faults active at `left_ns`, when the last hop began. Return the `Drop` reason if it is lost."""
        # Each fault is applied at most once per message, or once per fragment if it adds a delay.
        for place, fault in enumerate(self._channel.striking):
            if place not in self._struck and place not in self._delayed and fault.on(left_ns):
                due_ns = self._apply_fault(fault, left_ns)
                if due_ns < 0:
                    return Drop(due_ns)
                if due_ns > self._now_ns:
                    self._delayed |= {place}
                else:
                    self._struck.add(place)
                self._now_ns = due_ns
        return None

    def _apply_fault(self, fault: NetworkFault, left_ns: int) -> int:
        due_ns = np.array([self._now_ns], dtype=np.int64)
        fault.strike(*self._ends, due_ns, left_ns)
        return int(due_ns[0])

    def _stay_until(self, end_ns: int) -> Drop | None:
        """Reserve space at the current node from arrival until `end_ns`. Return `Drop.STORAGE_FULL`, or None."""
        if end_ns <= self._since_ns:
            return None
        if self._node not in self._channel.stores:
            self._channel.stores[self._node] = RelayBuffer(self._rules.storage_bytes)
        stay = Stay(self._since_ns, end_ns, self._size_bytes)
        return None if self._channel.stores[self._node].try_reserve(stay, self._sent_ns) else Drop.STORAGE_FULL


def _first_departure_ns(route: Sequence[Leg]) -> int:
    """Return the time before which no part of a message begins its `route`; `FAR_NS` if it has none."""
    if not route:
        return FAR_NS
    if all(leg.complete for leg in route):
        return route[0].leaves_ns
    assert route[0].contact is not None, "only the start of a search has none"
    return route[0].contact.begin_ns  # a fragment may fit into an earlier gap than the whole message
