"""The links of the `links` and `full` models: every message crosses its links one by one, and queues at each.

Rules of this file:

- A directed link is a FIFO queue. It transmits at its rate, and the propagation delay follows. Waiting data must fit
  its buffer.
- A link never reorders messages. Delays change in steps that approximate a smoothly changing distance. After a step
  down, a message that would overtake the one ahead is held back, to hardly more than the previous delay. The extra time
  counts as propagation, because it uses no transmitter and no buffer.
- Each copy in flight has exactly one pending event in the clock: `_arrive` at the end of a link, `_join` at the start
  of the next one, or `_complete` at its receiver. The clock thus shows which copies are in flight, and
  which are on a link that disappears. Such a copy is lost, or rerouted from the node before the link.
- Each copy that enters is counted exactly once: as delivered, or as dropped with a reason.

Routed messages are switched in packets of one MTU: a node forwards a message once its first packet has arrived. Packets
that follow each other without gaps share one event per link. On a link that is faster than the one before it, they
travel separately and interleave with other traffic. A relay that needs the entire message before forwarding it sends it
over one link at a time (`hop`).

The `full` model leaves out the events at links that cannot queue (`link_skipping`), and does not time the messages.
While all links are empty, it also postpones their changes. The next message then needs only the latest one.

Access to a ground link can add a random wait. The link opens at random instants, and all waiting messages leave then.
Messages thus stay in order, and those sent together wait together. Each wait is still exponentially distributed, as in
`channel.RouteJitter`, because the instants are memoryless.
"""

import random
from collections.abc import Callable, Sequence
from typing import Literal

import numpy as np

from quorbit.network.arrays import NEVER_NS, NOWHERE, UNREACHABLE, IntArray
from quorbit.network.clock import Action, Actions, VirtualClock
from quorbit.network.delivery.channel import Drop
from quorbit.network.delivery.direct_links import DirectLinks
from quorbit.network.delivery.hazards import Hazards
from quorbit.network.delivery.in_flight import (
    FabricCounters,
    Link,
    MessageInFlight,
    Packets,
    ignore_drop,
    unlimited_buffer,
)
from quorbit.network.delivery.link_loads import LinkLoads
from quorbit.network.delivery.link_skipping import LinkSkipping
from quorbit.network.delivery.link_table import LinkTable
from quorbit.network.delivery.meter import Meter
from quorbit.network.delivery.traffic import Loads, window_ns
from quorbit.network.delivery.wiring import Wiring
from quorbit.network.routes.handover import Handover
from quorbit.network.routes.mesh import LinkClass, MeshSource, PrivateLinks


class Fabric:
    """Simulates messages crossing queued links, either routed between endpoints or over a single link."""

    def __init__(
        self,
        clock: VirtualClock,
        delays: MeshSource,
        until_ns: int,
        *,
        expected_ns: int | None = None,
        mtu_bytes: int = 9000,
        buffer_bytes: Callable[[LinkClass], float] = unlimited_buffer,
        processing_ns_per_hop: int = 0,
        vanished: Literal["lost", "rerouted"] = "lost",
        rng: random.Random | None = None,
        meter: Meter | None = None,
        lost: Callable[[object, str, int], None] = ignore_drop,
        blackholes: Sequence[Callable[[str | tuple[str, str], int], bool]] = (),
        hazards: Hazards | None = None,
        handover: Handover | None = None,
    ) -> None:
        """Set up the simulated links. `delays` says which links exist at each time until `until_ns`.

        `vanished` says what happens to messages on a link that disappears. The callback `lost(message, reason, time)`
        is told of every message that is dropped in flight. Each of `blackholes` is a `Blackhole.drops`. With
        `hazards`, routed messages skip the links that cannot queue them, and the counters have no times.
        `handover` is told of each postponed change, so that the result still counts its new links.
        """
        # After `until_ns`, the links stop changing.
        self._lost = lost
        self.blackholes = blackholes
        self.counters = FabricCounters()
        self.wiring: Wiring = (
            DirectLinks(delays, buffer_bytes) if isinstance(delays, PrivateLinks) else LinkTable(delays, buffer_bytes)
        )
        self.skipping = None if hazards is None else LinkSkipping(self.wiring, mtu_bytes, hazards, self._horizon_ns)
        self._free_ns = self.wiring.free_ns
        self._meter = meter
        self._handover = handover
        self._clock = clock
        self.mtu_bytes = mtu_bytes
        # This part of each link's delay is reported as processing.
        self.processing_ns_per_hop = processing_ns_per_hop
        self._reroutes = vanished == "rerouted"
        # `rng` draws the random waits for access to ground links.
        self._exponential = (rng or random.Random(0)).expovariate
        self._changes_ns = iter(delays.changes_ns(until_ns))
        self._postponed_ns: int | None = None
        """The time of the latest change, if `wiring` does not have it yet."""
        self._schedule_link_change()
        self.link_loads = LinkLoads(clock, self.wiring, until_ns, window_ns(expected_ns or until_ns))
        self.aside = 0
        """Number of in-flight copies that a batched engine handles and counts outside the fabric."""

    def under_way(self) -> int:
        """Return the number of message copies that are in flight: neither delivered nor dropped."""
        # A message that is split into packets still counts as one copy per receiver.
        parts: set[tuple[int, int]] = set()
        count = 0
        for flight in (
            *self._copies_awaiting(self._arrive),
            *self._copies_awaiting(self._join),
            *self._copies_awaiting(self._complete),
        ):
            if flight.message is None:
                count += len(flight.bound_for())
            else:
                lost = flight.message.lost
                parts.update((id(flight.message), member) for member in flight.bound_for() if member not in lost)
        return self.aside + count + len(parts)

    def loads(self) -> Loads:
        """Return the traffic of each link so far, per time window."""
        return self.link_loads.so_far()

    # Sending

    def admit(self, targets: IntArray, enters_ns: IntArray) -> list[tuple[int, IntArray]]:
        """Group the receivers of a message by the time at which it enters the network, and return (time, receivers)
        pairs.

        `enters_ns` has one time per receiver in `targets`. A negative time means that the message was dropped for that
        receiver, which is counted and left out.
        """
        times_ns: list[int] = np.unique(enters_ns).tolist()
        for enter_ns in times_ns:
            if enter_ns < 0:
                self.counters.refuse(Drop(enter_ns).name.lower(), int((enters_ns == enter_ns).sum()))
        return [(enter_ns, targets[enters_ns == enter_ns]) for enter_ns in times_ns if enter_ns >= 0]

    def when[Cargo](self, at_ns: int, action: Action[Cargo], parcel: Cargo) -> None:
        """Call `action` with `parcel` at `at_ns`, or at once if that time has been reached."""
        # `at_ns` is in the future when a busy replica sends, because its local time runs ahead of the clock.
        if at_ns <= self._clock.now_ns:
            action(parcel, at_ns)
        else:
            self._clock.at(at_ns, action, parcel)

    def send[Cargo](
        self, source: int, target: int, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> None:
        """Route a message between two endpoints. On arrival, call `actions[target]` with `parcel` and the time."""
        self.apply_postponed_change()
        self.counters.entered += 1
        node = self.wiring.senders[source]
        flight = MessageInFlight(
            parcel, size_bytes, actions, now_ns, target=self.wiring.receivers[target], member=target
        )
        if node == self.wiring.senders[target]:
            self._deliver_locally(flight, source, now_ns)
        elif self.skipping is not None and (route := self.skipping.claim(source, target)):
            flight.ahead, flight.revision = iter(route), self.wiring.revision
            self._cross(flight, next(flight.ahead), now_ns)
        else:
            self._route(flight, node, now_ns)

    def bring[Cargo](self, target: int, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], due_ns: int) -> None:
        """Deliver a copy at `due_ns` without taking it over any link."""
        self.counters.entered += 1
        flight = MessageInFlight(parcel, size_bytes, actions, self._clock.now_ns, member=target)
        self._clock.at(due_ns, self._complete, flight)

    def spread[Cargo](
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> None:
        """Multicast a message to several endpoints along a shortest-path tree, with one copy per link."""
        node = self.wiring.senders[source]
        branches, alone = self.wiring.tree(node, targets)
        for target in alone:
            self.send(source, target, size_bytes, parcel, actions, now_ns)
        self.counters.entered += len(targets) - len(alone)
        self._branch(MessageInFlight(parcel, size_bytes, actions, now_ns, branches=branches), node, now_ns)

    def hop[Cargo](self, link: Link, size_bytes: int, parcel: Cargo, action: Action[Cargo], now_ns: int) -> None:
        """Send an entire message over one link. On arrival, call `action` with `parcel` and the time."""
        self.counters.entered += 1
        # The copy has no receiver. `NOWHERE` is -1, so `actions[member]` finds the only action.
        self._cross(
            MessageInFlight(parcel, size_bytes, (action,), now_ns, target=link.head, member=NOWHERE), link, now_ns
        )

    # Messages in flight

    def _deliver_locally(self, flight: MessageInFlight, source: int, now_ns: int) -> None:
        """Deliver a message to an endpoint on the sender's own node, without crossing a link."""
        within_ns = self.wiring.within_ns(source)
        if within_ns == UNREACHABLE:
            self._drop(flight, Drop.NO_ROUTE, flight.bound_for())
            return
        flight.propagation_ns = within_ns
        self._clock.at(now_ns + within_ns, self._complete, flight)

    def _route(self, flight: MessageInFlight, node: int, now_ns: int) -> None:
        """Send `flight` from `node` over the next link of its route, or drop it if there is no route."""
        if flight.revision != self.wiring.revision:
            flight.ahead = None
        # Looking up the next link of a known route would take a search for each of a broadcast's targets.
        link = self.wiring.next_link(node, flight.target) if flight.ahead is None else next(flight.ahead)
        if link is None:
            self._drop(flight, Drop.NO_ROUTE, flight.bound_for())
        else:
            self._cross(flight, link, now_ns)

    def _branch(self, flight: MessageInFlight, node: int, now_ns: int) -> None:
        """Forward the multicast message `flight` over each link of its tree that leaves `node`."""
        assert flight.branches is not None, "it goes along a tree"
        for link in flight.branches.links.get(node, ()):
            self._cross(flight.copy(), link, now_ns)

    def _cross(self, flight: MessageInFlight, link: Link, now_ns: int) -> None:
        """Queue the message `flight` on `link`, and schedule its arrival at the far end of that link."""
        # This is one function with plain numbers, because every copy comes through here at every hop.
        if not link.present:
            # The link has disappeared since the multicast tree was built, or since this packet began to wait.
            flight.link = link
            self._reroute_or_drop(flight, link.tail, now_ns)
            return
        size, mtu, ns_per_byte, free_ns = flight.size, self.mtu_bytes, link.ns_per_byte, self._free_ns[link.number]
        start_ns = free_ns if free_ns > now_ns else now_ns
        # `complete_ns` is when the last byte has come in. What the link has not sent by then has to fit its buffer.
        # `due_ns` is when the packet that the next event waits for has left; `rest_ns` is how long the others take.
        complete_ns, due_ns, rest_ns = now_ns, now_ns, 0
        if flight.feed and size > mtu:
            if ns_per_byte < flight.feed and self._splits(flight, link, start_ns - now_ns):
                self._split_into_packets(flight, link, now_ns)
                return
            complete_ns += round((size - mtu) * flight.feed)
            if complete_ns > self._change_ns:  # if one of the links behind breaks before then, the rest never comes
                flight.trail = flight.still_coming(now_ns, complete_ns)
        if ns_per_byte:
            free_ns = start_ns + size * ns_per_byte
            due_ns = end_ns = round(free_ns)
            if size > mtu and link.head != flight.target:  # a node on the way passes it on with the first packet
                due_ns, rest_ns = round(start_ns + mtu * ns_per_byte), round((size - mtu) * ns_per_byte)
            if end_ns - complete_ns > link.buffer_ns:
                link.dropped += 1
                flight.link = link
                self._drop(flight, Drop.BUFFER_FULL, flight.bound_for())
                return
            self._free_ns[link.number] = free_ns
            flight.feed = ns_per_byte  # at the next node the message comes in as fast as this link sends it
        if self.wiring.behind:  # thousands of steps can pass without a message: delays are read when one comes
            self.wiring.catch_up()
        delay_ns = link.delay_ns
        if link.jitter_ns:
            if due_ns >= link.open_ns:  # otherwise others wait already, and the link opens for all at once
                link.open_ns = due_ns + round(self._exponential(1 / link.jitter_ns))
            delay_ns += link.open_ns - due_ns
        if due_ns + delay_ns < link.clear_ns:
            # The delay has fallen since the message ahead set out, and nothing overtakes: see the rules above.
            delay_ns = link.clear_ns + 1 - due_ns
        link.clear_ns = due_ns + delay_ns + rest_ns
        self.wiring.has_carried = True
        link.messages += 1
        link.bytes += size
        begin_ns = round(start_ns) if start_ns > now_ns else now_ns
        flight.link, flight.begin_ns = link, begin_ns
        if self.skipping is not None:
            due_ns, joins = self.skipping.advance(flight, link, due_ns + delay_ns, complete_ns, now_ns)
            self._clock.at(due_ns, self._join if joins else self._arrive, flight)
            return
        if wait_ns := begin_ns - now_ns + link.others_ns:
            flight.queueing_ns += begin_ns - now_ns
            link.waited_ns += wait_ns
            if wait_ns > link.longest_wait_ns:
                link.longest_wait_ns = wait_ns
        flight.delay_ns = propagation_ns = delay_ns - self.processing_ns_per_hop - link.others_ns
        link.propagated_ns += propagation_ns
        self._clock.at(due_ns + delay_ns, self._arrive, flight)

    def _splits(self, flight: MessageInFlight, link: Link, wait_ns: float) -> bool:
        """Decide whether a message goes on in packets, because `link` is faster than the link that feeds it.

        Its packets leave gaps, into which others fit. The `full` model ignores the gaps of a burst, unless the buffer
        would overflow if each connection over the link added such a burst in one piece.
        """
        if self.skipping is None or self.skipping.is_long(flight.size, flight.feed):
            return True
        return wait_ns + (1 + sum(link.claims.values())) * flight.size * link.ns_per_byte > link.buffer_ns

    def _split_into_packets(self, flight: MessageInFlight, link: Link, now_ns: int) -> None:
        """Split `flight` into packets, each of which joins the queue of `link` when it reaches the link's start."""
        size, mtu = flight.size, self.mtu_bytes
        count = -(-size // mtu)
        message = Packets(count)
        for number in range(count):
            packet = flight.copy()
            packet.message = message
            packet.size = min(mtu, size - number * mtu)
            packet.feed = 0.0
            # The first packet is here. Each later packet follows at the rate of the incoming link.
            came_ns = now_ns + round((number * mtu + packet.size - mtu) * flight.feed)
            packet.trail = flight.still_coming(now_ns, came_ns)
            packet.link, packet.begin_ns = link, now_ns
            self._clock.at(came_ns, self._join, packet)

    def _join(self, packet: MessageInFlight, now_ns: int) -> None:
        """Put a packet or burst into the queue of its next link, now that it has reached the link's start node."""
        if packet.link is not None and not packet.gone:
            self._cross(packet, packet.link, now_ns)

    def _arrive(self, flight: MessageInFlight, now_ns: int) -> None:
        """Deliver or forward a message copy that has just crossed a link. On a multicast tree, a node may do both."""
        link = flight.link
        if flight.gone or link is None:
            return
        flight.propagation_ns += flight.delay_ns
        flight.queueing_ns += link.others_ns
        flight.hops += 1
        if self.blackholes and self.swallows(link, now_ns, flight.message):
            self._drop(flight, Drop.FAULT_LOSS, flight.bound_for())
            return
        node = link.head
        branches = flight.branches
        if branches is None:
            if node == flight.target:
                self._complete(flight, now_ns)
            elif self.blackholes and self.swallows(node, now_ns, flight.message):
                self._drop(flight, Drop.FAULT_LOSS, flight.bound_for())
            else:
                self._route(flight, node, now_ns)
            return
        for member in branches.members.get(node, ()):
            copy = flight.copy()
            copy.branches, copy.member = None, member
            # This is the first packet; the member waits for the last one.
            rest_ns = round((flight.size - self.mtu_bytes) * flight.feed) if flight.size > self.mtu_bytes else 0
            copy.trail, copy.begin_ns = flight.still_coming(now_ns, now_ns + rest_ns), now_ns
            self._clock.at(now_ns + rest_ns, self._complete, copy)
        if self.blackholes and node in branches.links and self.swallows(node, now_ns, flight.message):
            beyond = [*branches.below(onward) for onward in branches.links[node]]
            self._drop(flight, Drop.FAULT_LOSS, beyond)
        else:
            self._branch(flight, node, now_ns)

    def swallows(self, place: int | Link, now_ns: int, message: Packets | None = None) -> bool:
        """Decide whether a blackhole drops a message that passes through the node or over the link `place`."""
        fates, names = {} if message is None else message.fates, self.wiring.node_names
        if place not in fates:
            name = (names[place.tail], names[place.head]) if isinstance(place, Link) else names[place]
            fates[place] = any(drops(name, now_ns) for drops in self.blackholes)
        return fates[place]

    def _complete(self, flight: MessageInFlight, now_ns: int) -> None:
        """Deliver a message to its receiver, unless some of its packets are still missing."""
        if flight.gone:
            return
        if self._meter is not None and flight.member != NOWHERE:
            self._meter.came[flight.member] += flight.size
        if flight.message is not None and not flight.message.completed_by(flight.member):
            return
        if self.skipping is None:
            self.counters.deliver(flight, flight.hops * self.processing_ns_per_hop, now_ns)
        else:
            self.counters.delivered += 1
        self._clock.delivered += 1
        flight.actions[flight.member](flight.parcel, now_ns)

    def _drop(self, flight: MessageInFlight, reason: Drop, members: Sequence[int]) -> None:
        """Count the message `flight` as dropped for `reason`, once for each receiver in `members`."""
        message = flight.message
        if message is not None:
            # A member that lacks several packets has lost one message.
            members = [member for member in members if member not in message.lost]
            message.lost.update(members)
        name = reason.name.lower()
        self.counters.drops[name] += len(members)
        for _ in members:
            self._lost(flight.parcel, name, self._clock.now_ns)

    # Link changes

    def apply_postponed_change(self) -> None:
        """Bring `wiring` up to date. Under the `full` model, call this before you read its links or routes."""
        if self._postponed_ns is not None:
            self._change(self._postponed_ns)
            self._postponed_ns = None

    def _schedule_link_change(self) -> None:
        self._change_ns = next(self._changes_ns, NEVER_NS)
        if self._change_ns != NEVER_NS:
            self._clock.before(self._change_ns, self._change_or_postpone)

    def _horizon_ns(self, now_ns: int) -> int:
        return min(self._change_ns, self.link_loads.window_end_ns(now_ns))

    def _change_or_postpone(self, _: object, now_ns: int) -> None:
        self._schedule_link_change()
        if self.skipping is None or not self._is_idle(now_ns):
            self._change(now_ns)
            return
        self._postponed_ns = now_ns
        if self._handover is not None:
            self._handover.count_if_reconfigured(now_ns)

    def _is_idle(self, now_ns: int) -> bool:
        """Return True if no copy is in flight, and all queues are empty."""
        if self._postponed_ns is not None:
            return True  # nothing was sent since the last change
        if self.counters.missing(under_way=0):
            return False
        # Light messages fill the queues too, but the counters do not have them.
        return bool(np.frombuffer(self._free_ns).max(initial=0) <= now_ns)

    def _change(self, now_ns: int) -> None:
        """Switch to the links and delays of `now_ns`, and reroute or drop the copies on vanished links."""
        revision = self.wiring.revision
        vanished = self.wiring.change(now_ns)
        if self.skipping is not None and self.wiring.revision != revision:
            self.skipping.reroute()
        if vanished:
            for flight in self._copies_awaiting(self._arrive):
                # The first packet is on this link, and the others may still be on the links before it.
                on = flight.link if flight.link in vanished else None
                self._evict_from_link(flight, flight.broken_by(vanished, now_ns) or on, now_ns)
            for flight in (*self._copies_awaiting(self._join), *self._copies_awaiting(self._complete)):
                self._evict_from_link(flight, flight.broken_by(vanished, now_ns), now_ns)

    def _evict_from_link(self, flight: MessageInFlight, link: Link | None, now_ns: int) -> None:
        """Reroute or drop `flight`, whose `link` disappeared while it was crossing. Does nothing for None."""
        # The time that the copy has spent on the aborted transmission counts as queueing.
        if link is None:
            return
        flight.queueing_ns += now_ns - flight.begin_ns
        flight.feed, flight.trail = 0.0, ()
        self._reroute_or_drop(flight, link.tail, now_ns)
        # The copy's next event cannot be taken out of the clock. It will find that there is nothing to do.
        flight.gone = True

    def _reroute_or_drop(self, flight: MessageInFlight, node: int, now_ns: int) -> None:
        """Send `flight` on a new route from `node`, or drop it if rerouting is turned off."""
        members = flight.bound_for()
        # A copy without a receiver crosses one link only, as in a flood, so it has no other route.
        if not self._reroutes or members == (NOWHERE,):
            self._drop(flight, Drop.LINK_LOST, members)
            return
        self.counters.rerouted += len(members)
        for member in members:
            copy = flight.copy()
            copy.branches, copy.member, copy.target = None, member, self.wiring.receivers[member]
            self._route(copy, node, now_ns)

    def _copies_awaiting(self, stage: Action[MessageInFlight]) -> list[MessageInFlight]:
        """Return the messages in flight whose next scheduled callback is `stage`, earliest first."""
        return [
            flight
            for action, flight in self._clock.pending()
            if action == stage and isinstance(flight, MessageInFlight) and not flight.gone
        ]
