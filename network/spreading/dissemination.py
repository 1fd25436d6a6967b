"""The interface for spreading broadcasts, and its unicast, multicast and flooding implementations.

A broadcast is one message to all other replicas. The scenario chooses how it spreads, which is invisible to protocols.
`Unicast` sends each replica its own copy, `Multicast` sends one copy over each link of a tree, and `Flood` sends one
over every link. The modules `gossip` and `shreds` have the methods in which replicas relay to each other.
"""

import random
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, ClassVar

from quorbit.network.arrays import NOWHERE, UNREACHABLE, IntArray
from quorbit.network.clock import Clock
from quorbit.network.delivery.channel import Channel, Drop
from quorbit.network.delivery.forwarding import Forwarding, entered
from quorbit.network.delivery.meter import Meter
lazy from quorbit.network.delivery.in_flight import Link

if TYPE_CHECKING:
    from quorbit.network.delivery.datagram_uplinks import DatagramUplinks
    from quorbit.network.delivery.queued_links import Fabric
    from quorbit.network.transport.connections import Connections

Receiver = Callable[..., int | None]
"""Callback `receive(parcel, due_ns)` for a message that reaches a replica.

It returns the time at which the message has been validated and may be relayed, or None for never. The parcel's type is
opaque to the network.
"""
Peers = Sequence[Sequence[int]]
"""Each replica's peers, in ascending order."""


def complete_graph(count: int) -> Peers:
    """Return the peer lists of a complete graph of `count` replicas."""
    return [[other for other in range(count) if other != member] for member in range(count)]


@dataclass(frozen=True, eq=False)
class Medium:
    """The network components that a `Dissemination` uses in one run: clock, forwarding, links and receivers."""

    clock: Clock
    forwarding: Forwarding
    """Delivers point-to-point messages between replicas."""
    receivers: Sequence[Receiver]
    """Each replica's callback for incoming messages."""
    compact: Forwarding | None = None
    """Replaces `forwarding` for message bodies if compact blocks are enabled."""
    links: tuple[Fabric, Channel] | None = None
    """The queued links, and the channel that decides which copies enter them; None outside the `links` model."""
    meter: Meter | None = None
    """Counts the bytes of replicas' messages that bypass `forwarding`."""
    validation_ns: int = 0
    """Time from the arrival of a message's last byte until its receiver delivers and relays it."""
    up: Callable[[int], bool] = lambda member: True
    """`up(replica)` is true while the replica is running. A replica that is down does not request, answer or relay."""
    peers: Callable[[], Peers] | None = None
    """Function that builds the peer graph for relaying; None for a complete graph."""
    connections: Connections | None = None
    """The connections of the transport, if there is one."""
    uplinks: DatagramUplinks | None = None
    """The hosts' uplinks without connections, for copies that bypass `forwarding`."""

    @property
    def bodies(self) -> Forwarding:
        """The forwarding for the full content of broadcasts, compact if enabled. Announcements do not use it."""
        return self.forwarding if self.compact is None else self.compact


class Dissemination(ABC):
    """Base class of the methods that spread a broadcast from one replica to all others.

    Its class attributes declare everything that the rest of Quorbit needs to know about a method (see
    `network.key_declarations`).
    """

    name: ClassVar[str]
    """The value of `network.dissemination` that selects this method."""
    does: ClassVar[str]
    """Short description of the method for the reference page."""
    rules: ClassVar[type | None] = None
    """A dataclass whose fields are the keys of the table `[network.NAME]`; see `key_declarations.keys_of`."""
    over_links: ClassVar[bool] = False
    """True if the method needs individual links, and therefore `model = "links"`."""
    datagrams: ClassVar[bool] = False
    """True if real systems send these messages without connections, so that a scenario gets no TCP by default."""
    relayed: ClassVar[bool] = False
    """True if replicas relay to each other, so that a broadcast can arrive sooner than over the direct route."""
    compacts: ClassVar[bool] = False
    """True if the method supports compact blocks."""
    delays: ClassVar[int] = 1
    """Number of one-way delays that a broadcast may take, if nothing is lost and all replicas are peers."""

    @abstractmethod
    def __init__(self, medium: Medium, *rules_and_rng: object) -> None:
        """Set up the broadcast method on `medium`, which holds the run's clock, forwarding and receivers.

        A method that has settings takes two more arguments: those settings and a random generator.
        """

    @classmethod
    def draw(cls, rng: random.Random) -> dict[str, float]:
        """Return random values for some of this broadcast method's scenario keys, for `quorbit fuzz`.

        The other keys keep their defaults.
        """
        return {}

    @abstractmethod
    def spread(self, source: int, targets: IntArray, size_bytes: int, parcel: object, now_ns: int) -> IntArray:
        """Broadcast the message `parcel` to `targets`, and return each target's arrival time.

        An entry is a `Drop` code if the copy was lost, or `UNDER_WAY` if its arrival time is not yet known.
        """

    @abstractmethod
    def egress_bytes(self, source: int, targets: IntArray, size_bytes: int) -> int:
        """Return how many bytes `source` uploads when it starts broadcasting a message of `size_bytes` to `targets`.

        Copies that other nodes relay, or that are requested later, do not count.
        """

    def first_receivers(self, targets: IntArray) -> Sequence[int]:
        """Return the `targets` of the latest broadcast to which its source sends a copy unasked, if it `compacts`."""
        receivers: list[int] = targets.tolist()
        return receivers


class Unicast(Dissemination):
    name = "unicast"
    does = "a copy to each receiver over its own route"
    compacts = True

    def __init__(self, medium: Medium) -> None:
        self._forwarding = medium.bodies
        self._receivers = medium.receivers

    def spread(self, source: int, targets: IntArray, size_bytes: int, parcel: object, now_ns: int) -> IntArray:
        """Send a separate copy to each target and return the arrival times."""
        return self._forwarding.carry(source, targets, size_bytes, parcel, self._receivers, now_ns)

    def egress_bytes(self, source: int, targets: IntArray, size_bytes: int) -> int:
        """Return the bytes that the source sends: one copy per target."""
        return size_bytes * len(targets)


class Multicast(Dissemination):
    """Broadcasts by sending one copy over each link of a shortest-path tree.

    If random loss or a fault drops the message for a receiver, the tree does not include that receiver.
    """

    name = "multicast"
    does = "one copy over each link of a least-delay tree"
    over_links = True
    datagrams = True

    def __init__(self, medium: Medium) -> None:
        assert medium.links is not None, "a tree is made of links"
        self._fabric, self._channel = medium.links
        self._meter = medium.meter
        self._uplinks = medium.uplinks
        self._receivers = medium.receivers

    def spread(self, source: int, targets: IntArray, size_bytes: int, parcel: object, now_ns: int) -> IntArray:
        """Send a message along a multicast tree. Return `UNDER_WAY` or a `Drop` code for each target."""
        enters_ns = self._channel.carry(source, targets, size_bytes, now_ns)
        for enter_ns, some in self._fabric.admit(targets, enters_ns):
            self._fabric.when(enter_ns, self._enter, (source, some, size_bytes, parcel))
        return entered(enters_ns)

    def _enter(self, copies: tuple[int, IntArray, int, object], now_ns: int) -> None:
        """Send a message down its tree. If the source's uplink is limited, each branch's copy first waits for that."""
        source, targets, size_bytes, parcel = copies
        if self._uplinks is None or not self._uplinks.limits(source):
            self._depart(source, targets, size_bytes, parcel, now_ns)
            return
        branches = self._fabric.wiring.branches(source, targets)
        departures = [partial(self._depart, source, some, size_bytes, parcel) for some in branches]
        self._uplinks.send(source, size_bytes, parcel, departures, now_ns)

    def _depart(self, source: int, targets: IntArray, size_bytes: int, parcel: object, now_ns: int) -> None:
        if self._meter is not None:
            self._meter.send(source, self.egress_bytes(source, targets, size_bytes), now_ns)
        self._fabric.spread(source, targets, size_bytes, parcel, self._receivers, now_ns)

    def egress_bytes(self, source: int, targets: IntArray, size_bytes: int) -> int:
        """Return the bytes that the source sends: one copy per link that leaves the tree's root."""
        return size_bytes * self._fabric.wiring.forks(source, targets)


class FloodedMessage:
    """The state of one flooded message: the nodes that it has reached, and the replicas that still await it."""

    __slots__ = ("enters_ns", "parcel", "seen", "sent_ns", "size_bytes", "source")

    def __init__(
        self,
        source: int,
        members: IntArray,
        enters_ns: IntArray,
        size_bytes: int,
        parcel: object,
        nodes: int,
        now_ns: int,
    ) -> None:
        self.source = source
        # Marks the network nodes that the message has reached.
        self.seen = bytearray(nodes)
        # For each target replica, the sending time plus any delay that a fault adds; negative if its copy is dropped.
        self.enters_ns = dict(zip(members.tolist(), enters_ns.tolist(), strict=True))
        self.size_bytes = size_bytes
        self.parcel = parcel
        self.sent_ns = now_ns


class Flood(Dissemination):
    """Broadcasts by flooding: each node validates a new message, then forwards it over all its other links.

    If random loss or a fault drops the message for a replica, that replica's satellite still forwards it.
    """

    # The statistics count a satellite's traffic towards the first replica that it hosts.

    name = "flood"
    does = "one copy over every link, passed on by every node that has not seen it"
    over_links = True
    datagrams = True

    def __init__(self, medium: Medium) -> None:
        assert medium.links is not None, "a flood goes over links"
        self._fabric, self._channel = medium.links
        self._meter = medium.meter
        self._uplinks = medium.uplinks
        self._clock = medium.clock
        self._receivers = medium.receivers
        self._validation_ns = medium.validation_ns
        self._nodes = len(self._fabric.wiring.node_names)
        self._senders = self._fabric.wiring.senders
        self._receiving_at = by_node(self._fabric.wiring.receivers)
        self._sending_at = by_node(self._senders)

    def spread(self, source: int, targets: IntArray, size_bytes: int, parcel: object, now_ns: int) -> IntArray:
        """Start flooding a message. Return `UNDER_WAY` or a `Drop` code for each target."""
        enters_ns = self._channel.carry(source, targets, size_bytes, now_ns)
        self._fabric.admit(targets, enters_ns)  # only to count the copies that the channel has dropped
        wave = FloodedMessage(source, targets, enters_ns, size_bytes, parcel, self._nodes, now_ns)
        self._fabric.when(now_ns, self._begin, wave)
        return entered(enters_ns)

    def egress_bytes(self, source: int, targets: IntArray, size_bytes: int) -> int:
        """Return the bytes that the source sends: one copy per link of its node."""
        return size_bytes * len(self._fabric.wiring.neighbours(self._senders[source]))

    def _begin(self, wave: FloodedMessage, now_ns: int) -> None:
        """Start the flood at the node of its source."""
        node = self._senders[wave.source]
        wave.seen[node] = 1
        # A copy without a route counts as dropped now, unless the channel has already dropped it.
        for member in self._fabric.wiring.out_of_reach(node):
            was_awaited = wave.enters_ns.pop(member, Drop.LOSS) >= 0
            if was_awaited:
                self._fabric.counters.refuse(Drop.NO_ROUTE.name.lower(), 1)
        self._pass_on(wave, node, came_from=NOWHERE, member=wave.source, now_ns=now_ns)
        # Replicas at the source's own endpoint need no link.
        within_ns = self._fabric.wiring.within_ns(wave.source)
        if within_ns != UNREACHABLE:
            for member in self._sending_at[node]:
                self._hand_over(wave, member, now_ns + within_ns)

    def _arrive(self, copy: tuple[FloodedMessage, Link], now_ns: int) -> None:
        wave, link = copy
        node = link.head
        # A duplicate is traffic too, so it is counted before it is discarded.
        if self._meter is not None and node in self._receiving_at:
            first_member = self._receiving_at[node][0]
            self._meter.came[first_member] += wave.size_bytes
        if wave.seen[node]:
            return
        wave.seen[node] = 1
        if self._validation_ns:
            self._clock.at(now_ns + self._validation_ns, self._accept, copy)
        else:
            self._accept(copy, now_ns)

    def _accept(self, copy: tuple[FloodedMessage, Link], now_ns: int) -> None:
        """Relay a new message that a node has validated, and deliver it to the replicas there."""
        wave, link = copy
        node = link.head
        members = self._receiving_at.get(node, ())
        # A blackhole drops only what the node would relay. Its own replicas still get the message.
        is_swallowed = self._fabric.swallows(node, now_ns) if self._fabric.blackholes else False
        if not is_swallowed:
            first_member = members[0] if members else NOWHERE
            self._pass_on(wave, node, link.tail, first_member, now_ns)
        for member in members:
            self._hand_over(wave, member, now_ns)

    def _pass_on(self, wave: FloodedMessage, node: int, came_from: int, member: int, now_ns: int) -> None:
        """Send a copy over each link of `node`, except back to the node `came_from`.

        The copies use the uplink of the replica `member`, and count as its traffic. It is `NOWHERE` at a mere relay.
        """
        links = [link for link in self._fabric.wiring.neighbours(node) if link.head != came_from]
        if self._uplinks is not None and member != NOWHERE and self._uplinks.limits(member):
            departures = [partial(self._depart, wave, link, member) for link in links]
            self._uplinks.send(member, wave.size_bytes, wave.parcel, departures, now_ns)
            return
        if self._meter is not None and member != NOWHERE:
            self._meter.send(member, wave.size_bytes * len(links), now_ns)
        hop = self._fabric.hop
        arrive = self._arrive
        for link in links:
            hop(link, wave.size_bytes, (wave, link), arrive, now_ns)

    def _depart(self, wave: FloodedMessage, link: Link, member: int, now_ns: int) -> None:
        """Send a copy that has left the uplink of `member`, unless its link has gone meanwhile."""
        if link not in self._fabric.wiring.neighbours(link.tail):
            self._fabric.counters.refuse(Drop.LINK_LOST.name.lower(), 1)
            return
        if self._meter is not None:
            self._meter.send(member, wave.size_bytes, now_ns)
        self._fabric.hop(link, wave.size_bytes, (wave, link), self._arrive, now_ns)

    def _hand_over(self, wave: FloodedMessage, member: int, now_ns: int) -> None:
        """Schedule the delivery of `wave` to `member`, unless its copy was dropped or is already scheduled."""
        enters_ns = wave.enters_ns.pop(member, Drop.LOSS)
        if enters_ns >= 0:
            fault_delay_ns = enters_ns - wave.sent_ns
            # Delivery is always a separate event, so that it never interrupts the sender's handler.
            self._clock.at(now_ns + fault_delay_ns, self._receivers[member], wave.parcel)


def by_node(nodes: Sequence[int]) -> dict[int, list[int]]:
    """Group endpoint indices by their node. `nodes[i]` is the node of endpoint i."""
    members: dict[int, list[int]] = {}
    for member, node in enumerate(nodes):
        members.setdefault(node, []).append(member)
    return members
