"""The fabric: links that carry load. Every message crosses its links one by one, and waits its turn at each.

Rules of this file:

- A directed link is a server. It transmits at its rate, first come first served, and then light takes its time. What
  waits for it must fit its buffer.
- Nothing overtakes on a link. Delays change in steps, which stand for light's way growing longer or shorter little by
  little. After a step down, a message could arrive before the one ahead of it: then it flies for longer than the plan
  says now, though hardly longer than the plan said before. That counts as propagation, because it takes no transmitter
  and no buffer.
- Each copy under way has exactly one next event in the clock: `_arrive` at the end of a link, `_join` of a packet that
  a node still waits for, or `_complete` at its member. So the clock tells what is under way, and what is on a link when
  that vanishes. Such a copy is lost, or goes another way from the node before the link.
- Each copy that enters is counted once in the account: as delivered, or as dropped with a reason.

Routed messages are switched in packets of one MTU: a node passes a message on once the first packet is there. As long
as packets follow each other without gaps they stay one event per link; where a link is faster than what feeds it, they
go on one by one, and others pass in between. A relay that needs the whole message before it passes it on sends it over
one link at a time (`hop`).

Access to a ground link can take a random time on top of the link's delay. The link opens at random instants, and all
messages that wait for it go then. So messages stay in order, those sent together wait together, and yet each wait, seen
alone, is exponentially distributed, as the instants have no memory: just as in `channel.RouteJitter`.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from typing import Literal

import numpy as np

from quorbit.network.arrays import NOWHERE, UNREACHABLE, IntArray
from quorbit.network.clock import Action, Actions, Cargo, VirtualClock
from quorbit.network.delivery.channel import Drop
from quorbit.network.delivery.in_flight import FabricAccount, Link, MessageInFlight, Packets, endless, unheard
from quorbit.network.delivery.link_loads import LinkLoads
from quorbit.network.delivery.link_table import LinkTable
from quorbit.network.delivery.meter import Meter
from quorbit.network.delivery.traffic import Loads
from quorbit.network.routes.mesh import LinkClass, MeshSource


class Fabric:
    """Carries messages over the links of a plan, from member to member or over single links."""

    def __init__(
        self,
        clock: VirtualClock,
        plan: MeshSource,
        until_ns: int,
        *,
        mtu_bytes: int = 9000,
        buffer_bytes: Callable[[LinkClass], float] = endless,
        processing_ns_per_hop: int = 0,
        vanished: Literal["lost", "rerouted"] = "lost",
        dice: random.Random | None = None,
        meter: Meter | None = None,
        lost: Callable[[object, str, int], None] = unheard,
    ) -> None:
        """`vanished` says what becomes of messages on a link that goes away. Links stay the same after `until_ns`.

        `processing_ns_per_hop` is the part of every link's delay that the account shows as processing. `dice` draw the
        times at which links with jitter open.
        `lost(parcel, reason, now_ns)` is called for every copy that is dropped on its way.
        """
        self._lost = lost
        self.account = FabricAccount()
        self.wiring = LinkTable(plan, buffer_bytes)
        self._meter = meter
        self._clock = clock
        self._mtu = mtu_bytes
        self.processing_ns_per_hop = processing_ns_per_hop
        self._reroutes = vanished == "rerouted"
        self._exponential = (dice or random.Random(0)).expovariate
        self._changes_ns = iter(plan.changes_ns(until_ns))
        self._await_change()
        self.link_loads = LinkLoads(clock, self.wiring, until_ns)
        self.aside = 0
        """Copies under way that are brought by somebody else, who enters all of them in the books."""

    def under_way(self) -> int:
        """Number of copies that are neither delivered nor dropped. Those that the fabric brings are in the clock."""
        # A message whose packets travel alone is still one copy for each member.
        parts: set[tuple[int, int]] = set()
        count = 0
        for flight in (*self._awaiting(self._arrive), *self._awaiting(self._join), *self._awaiting(self._complete)):
            if flight.message is None:
                count += len(flight.bound_for())
            else:
                lost = flight.message.lost
                parts.update((id(flight.message), member) for member in flight.bound_for() if member not in lost)
        return self.aside + count + len(parts)

    def loads(self) -> Loads:
        """Everything that links have carried so far, window by window."""
        return self.link_loads.so_far()

    # What is sent

    def admit(self, targets: IntArray, enters_ns: IntArray) -> list[tuple[int, IntArray]]:
        """The times at which copies enter, each with their targets. A negative time is the `Drop` of a copy that the
        channel has lost: it is counted and left out."""
        times_ns: list[int] = np.unique(enters_ns).tolist()
        for enter_ns in times_ns:
            if enter_ns < 0:
                self.account.refuse(Drop(enter_ns).name.lower(), int((enters_ns == enter_ns).sum()))
        return [(enter_ns, targets[enters_ns == enter_ns]) for enter_ns in times_ns if enter_ns >= 0]

    def when(self, at_ns: int, action: Action[Cargo], parcel: Cargo) -> None:
        """Call an action when its time has come. That may be later, because hosts' own clocks run ahead."""
        if at_ns <= self._clock.now_ns:
            action(parcel, at_ns)
        else:
            self._clock.at(at_ns, action, parcel)

    def send(
        self, source: int, target: int, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> None:
        """Route a message from member to member; `actions[target](parcel, due_ns)` takes it."""
        self.account.entered += 1
        node = self.wiring.senders[source]
        flight = MessageInFlight(
            parcel, size_bytes, actions, now_ns, target=self.wiring.receivers[target], member=target
        )
        if node == self.wiring.senders[target]:
            self._stay(flight, source, now_ns)
        else:
            self._route(flight, node, now_ns)

    def spread(
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> None:
        """Send a message to several members along a tree of least delays, one copy per link."""
        node = self.wiring.senders[source]
        branches, alone = self.wiring.tree(node, targets)
        for target in alone:
            self.send(source, target, size_bytes, parcel, actions, now_ns)
        self.account.entered += len(targets) - len(alone)
        self._branch(MessageInFlight(parcel, size_bytes, actions, now_ns, branches=branches), node, now_ns)

    def hop(self, link: Link, size_bytes: int, parcel: Cargo, action: Action[Cargo], now_ns: int) -> None:
        """Send a whole message over one link; `action(parcel, due_ns)` takes it at the other end."""
        self.account.entered += 1
        # The copy is for no member. `NOWHERE` is -1, so that `actions[member]` finds the only action.
        self._cross(
            MessageInFlight(parcel, size_bytes, (action,), now_ns, target=link.head, member=NOWHERE), link, now_ns
        )

    # What happens on the way

    def _stay(self, flight: MessageInFlight, source: int, now_ns: int) -> None:
        """Hand a message to a member at the sender's own place, to which no link leads."""
        within_ns = self.wiring.within_ns(source)
        if within_ns == UNREACHABLE:
            self._drop(flight, Drop.NO_ROUTE, flight.bound_for())
            return
        flight.propagation_ns = within_ns
        self._clock.at(now_ns + within_ns, self._complete, flight)

    def _route(self, flight: MessageInFlight, node: int, now_ns: int) -> None:
        """Send a copy over the next link of its route, as routes are now."""
        link = self.wiring.towards(flight.target)[node]
        if link is None:
            self._drop(flight, Drop.NO_ROUTE, flight.bound_for())
        else:
            self._cross(flight, link, now_ns)

    def _branch(self, flight: MessageInFlight, node: int, now_ns: int) -> None:
        """Send a copy over each link on which its tree goes on from a node."""
        assert flight.branches is not None, "it goes along a tree"
        for link in flight.branches.links.get(node, ()):
            self._cross(flight.copy(), link, now_ns)

    def _cross(self, flight: MessageInFlight, link: Link, now_ns: int) -> None:
        """Queue for a link and cross it. The next event is when the first packet is at the other end; at the message's
        last node, when the last packet is there."""
        # This is one function with plain numbers, because every copy comes through here at every hop.
        if not link.present:
            # The link was there when a tree was made that leads over it, or when this packet began to wait.
            flight.link = link
            self._divert(flight, link.tail, now_ns)
            return
        size, ns_per_byte, free_ns = flight.size, link.ns_per_byte, link.free_ns
        if ns_per_byte < flight.feed and size > self._mtu:
            # The link is faster than what feeds it: packets leave gaps, into which others fit.
            self._scatter(flight, link, now_ns)
            return
        start_ns = free_ns if free_ns > now_ns else now_ns
        # `due_ns` is when the packet that the next event waits for has left; `rest_ns` is how long the others take.
        due_ns, rest_ns = now_ns, 0
        if ns_per_byte:
            # `whole_ns` is when the last byte has come in. What the link has not sent by then has to fit its buffer.
            whole_ns = now_ns
            free_ns = start_ns + size * ns_per_byte
            due_ns = end_ns = round(free_ns)
            if size > self._mtu:
                whole_ns += round((size - self._mtu) * flight.feed)
                # If one of the links behind breaks before then, the rest never comes.
                flight.trail = flight.still_coming(now_ns, whole_ns)
                if link.head != flight.target:
                    # A node on the way passes the message on with the first packet.
                    due_ns = round(start_ns + self._mtu * ns_per_byte)
                    rest_ns = round((size - self._mtu) * ns_per_byte)
            if end_ns - whole_ns > link.buffer_ns:
                link.dropped += 1
                flight.link = link
                self._drop(flight, Drop.BUFFER_FULL, flight.bound_for())
                return
            link.free_ns = free_ns
            # At the next node the message comes in as fast as this link sends it.
            flight.feed = ns_per_byte
        begin_ns, wait_ns = now_ns, link.others_ns
        if start_ns > now_ns:
            begin_ns = round(start_ns)
            flight.queueing_ns += begin_ns - now_ns
            wait_ns += begin_ns - now_ns
        if wait_ns:
            link.waited_ns += wait_ns
            if wait_ns > link.longest_wait_ns:
                link.longest_wait_ns = wait_ns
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
        link.messages += 1
        link.bytes += size
        propagation_ns = delay_ns - self.processing_ns_per_hop - link.others_ns
        link.propagated_ns += propagation_ns
        flight.link, flight.begin_ns, flight.delay_ns = link, begin_ns, propagation_ns
        self._clock.at(due_ns + delay_ns, self._arrive, flight)

    def _scatter(self, flight: MessageInFlight, link: Link, now_ns: int) -> None:
        """Let the packets of a message cross a link one by one, each when it has come in."""
        size, mtu = flight.size, self._mtu
        count = -(-size // mtu)
        message = Packets(count)
        for number in range(count):
            packet = flight.copy()
            packet.message = message
            packet.size = min(mtu, size - number * mtu)
            packet.feed = 0.0
            # The first packet is here; of each other one the last byte comes as much later as there are bytes between.
            came_ns = now_ns + round((number * mtu + packet.size - mtu) * flight.feed)
            packet.trail = flight.still_coming(now_ns, came_ns)
            packet.link, packet.begin_ns = link, now_ns
            self._clock.at(came_ns, self._join, packet)

    def _join(self, packet: MessageInFlight, now_ns: int) -> None:
        """Queue a packet for its next link: it has come in."""
        if packet.link is not None and not packet.gone:
            self._cross(packet, packet.link, now_ns)

    def _arrive(self, flight: MessageInFlight, now_ns: int) -> None:
        """Take a copy off the link that it has crossed, and hand it over or send it on."""
        link = flight.link
        if flight.gone or link is None:
            return
        flight.propagation_ns += flight.delay_ns
        flight.queueing_ns += link.others_ns
        flight.hops += 1
        node = link.head
        branches = flight.branches
        if branches is None:
            if node == flight.target:
                self._complete(flight, now_ns)
            else:
                self._route(flight, node, now_ns)
            return
        for member in branches.members.get(node, ()):
            copy = flight.copy()
            copy.branches, copy.member = None, member
            # This is the first packet; the member waits for the last one.
            rest_ns = round((flight.size - self._mtu) * flight.feed) if flight.size > self._mtu else 0
            copy.trail, copy.begin_ns = flight.still_coming(now_ns, now_ns + rest_ns), now_ns
            self._clock.at(now_ns + rest_ns, self._complete, copy)
        self._branch(flight, node, now_ns)

    def _complete(self, flight: MessageInFlight, now_ns: int) -> None:
        """Hand a message to its member, or wait for the other packets if they travel alone."""
        if flight.gone:
            return
        if self._meter is not None and flight.member != NOWHERE:
            self._meter.came[flight.member] += flight.size
        if flight.message is not None and not flight.message.completed_by(flight.member):
            return
        self.account.deliver(flight, flight.hops * self.processing_ns_per_hop, now_ns)
        self._clock.delivered += 1
        flight.actions[flight.member](flight.parcel, now_ns)

    def _drop(self, flight: MessageInFlight, reason: Drop, members: Sequence[int]) -> None:
        """Count a copy as dropped for each of these members that waits for it."""
        message = flight.message
        if message is not None:
            # A member that lacks several packets has lost one message.
            members = [member for member in members if member not in message.lost]
            message.lost.update(members)
        name = reason.name.lower()
        self.account.drops[name] += len(members)
        for _ in members:
            self._lost(flight.parcel, name, self._clock.now_ns)

    # What happens to the links

    def _await_change(self) -> None:
        change_ns = next(self._changes_ns, None)
        if change_ns is not None:
            self._clock.before(change_ns, self._change)

    def _change(self, _: object, now_ns: int) -> None:
        """Take over the links and delays of the next step, and look for copies on links that have vanished."""
        vanished = self.wiring.change(now_ns)
        if vanished:
            for flight in self._awaiting(self._arrive):
                # The first packet is on this link, and the others may still be on the links before it.
                on = flight.link if flight.link in vanished else None
                self._strand(flight, flight.broken_by(vanished, now_ns) or on, now_ns)
            for flight in (*self._awaiting(self._join), *self._awaiting(self._complete)):
                self._strand(flight, flight.broken_by(vanished, now_ns), now_ns)
        self._await_change()

    def _strand(self, flight: MessageInFlight, link: Link | None, now_ns: int) -> None:
        """Take a copy off a vanished link, if it is on one. If it goes on another way, the time since its transmission
        began counts as waiting."""
        if link is None:
            return
        flight.queueing_ns += now_ns - flight.begin_ns
        flight.feed, flight.trail = 0.0, ()
        self._divert(flight, link.tail, now_ns)
        # The copy's next event cannot be taken out of the clock. It will find that there is nothing to do.
        flight.gone = True

    def _divert(self, flight: MessageInFlight, node: int, now_ns: int) -> None:
        """Send a copy another way from the node before a missing link, or drop it where messages are not rerouted."""
        members = flight.bound_for()
        # A copy for no member crosses one link only, as in a flood: there is no other way.
        if not self._reroutes or members == (NOWHERE,):
            self._drop(flight, Drop.LINK_LOST, members)
            return
        self.account.rerouted += len(members)
        for member in members:
            copy = flight.copy()
            copy.branches, copy.member, copy.target = None, member, self.wiring.receivers[member]
            self._route(copy, node, now_ns)

    def _awaiting(self, stage: Action[MessageInFlight]) -> list[MessageInFlight]:
        """The copies whose next event is this one, the earliest first, without those that were given up."""
        return [
            flight
            for action, flight in self._clock.pending()
            if action == stage and isinstance(flight, MessageInFlight) and not flight.gone
        ]
