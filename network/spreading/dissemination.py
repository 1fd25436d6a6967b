"""Dissemination: how a broadcast spreads. A scenario chooses; protocols cannot tell.

Every broadcast is one message to all other members. `Unicast` sends each its own copy; `Multicast` one copy over each
link of a tree; `Flood` one over every link, each node passing on what it has not seen. Gossip and shreds, whose members
pass on to members, are in `gossip` and `shreds`.
"""

from __future__ import annotations

import random
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, ClassVar

from quorbit.network.arrays import NOWHERE, UNREACHABLE, IntArray
from quorbit.network.clock import VirtualClock
from quorbit.network.delivery.channel import Channel, Drop
from quorbit.network.delivery.forwarding import Forwarding, entered
from quorbit.network.delivery.meter import Meter

if TYPE_CHECKING:
    from quorbit.network.delivery.fabric import Fabric
    from quorbit.network.delivery.in_flight import Link

Receiver = Callable[..., int | None]
"""`receive(parcel, due_ns)` takes what arrives at a member. It returns the time at which that has been found valid and
may be passed on, None for never. Hosts know what parcels are, the network does not, so their type is open here."""
Peers = Sequence[Sequence[int]]
"""Each member's peers, ascending."""


def everybody(count: int) -> Peers:
    """The peers of `count` members who are all each other's."""
    return [[other for other in range(count) if other != member] for member in range(count)]


@dataclass(frozen=True, eq=False)
class Medium:
    """The transports, links and members over which broadcasts spread in one run."""

    clock: VirtualClock
    transport: Forwarding
    """Takes messages from member to member."""
    receivers: Sequence[Receiver]
    """The receiver of what arrives at each member."""
    compact: Forwarding | None = None
    """Takes whole messages in the place of `transport`, where they travel compactly."""
    links: tuple[Fabric, Channel] | None = None
    """The single links, and the channel that says which copies enter them; None where delays are all there is."""
    meter: Meter | None = None
    """Counts what members send and receive, where it does not go by the transport."""
    validation_ns: int = 0
    """Time from a message's last byte until its receiver hands it over and passes it on."""
    up: Callable[[int], bool] = lambda member: True
    """`up(member)` is true while the member is running: one that is not neither asks, answers nor passes on."""
    peers: Callable[[], Peers] | None = None
    """Makes the graph of peers, who pass on to each other; None for everybody to everybody."""

    @property
    def bodies(self) -> Forwarding:
        """The transport for whole messages."""
        return self.transport if self.compact is None else self.compact


class Dissemination(ABC):
    """Spreads messages from one member to others.

    The class attributes are all that the rest of Quorbit needs to know of a way to spread (see `network.menu`).
    """

    name: ClassVar[str]
    """Its name in `network.dissemination`."""
    does: ClassVar[str]
    """A clause for the reference: the copies it makes."""
    rules: ClassVar[type | None] = None
    """A dataclass whose fields are the keys of the table `[network.NAME]`; see `network.menu.keys_of`."""
    over_links: ClassVar[bool] = False
    """True if it needs single links, and so `model = "links"`."""
    relayed: ClassVar[bool] = False
    """True if members pass on to members, so that a broadcast can be there sooner than over the direct route."""
    compacts: ClassVar[bool] = False
    """True if blocks can travel compactly."""
    delays: ClassVar[int] = 1
    """Number of one-way delays that a whole message may take, when nothing is lost and all members are peers."""

    @abstractmethod
    def __init__(self, medium: Medium, *rules_and_chance: object) -> None:
        """A way that has rules is handed them after the medium, and then a `random.Random`."""

    @classmethod
    def draw(cls, dice: random.Random) -> dict[str, float]:
        """The keys of its table that a scenario of `quorbit fuzz` has; the others keep their defaults."""
        return {}

    @abstractmethod
    def spread(self, source: int, targets: IntArray, size_bytes: int, parcel: object, now_ns: int) -> IntArray:
        """See `Forwarding.carry`; who receives is known already."""

    @abstractmethod
    def egress_bytes(self, source: int, targets: IntArray, size_bytes: int) -> int:
        """Bytes that the source itself sends, at once, to spread a message of this size."""


class Unicast(Dissemination):
    """Sends each receiver its own copy from the source."""

    name = "unicast"
    does = "a copy to each receiver over its own route"
    compacts = True

    def __init__(self, medium: Medium) -> None:
        self._transport = medium.bodies
        self._receivers = medium.receivers

    def spread(self, source: int, targets: IntArray, size_bytes: int, parcel: object, now_ns: int) -> IntArray:
        """See `Dissemination.spread`."""
        return self._transport.carry(source, targets, size_bytes, parcel, self._receivers, now_ns)

    def egress_bytes(self, source: int, targets: IntArray, size_bytes: int) -> int:
        """See `Dissemination.egress_bytes`."""
        return size_bytes * len(targets)


class Multicast(Dissemination):
    """Sends one copy over each link of a least-delay tree, which routers multiply. What the channel loses grows no
    branch."""

    name = "multicast"
    does = "one copy over each link of a least-delay tree"
    over_links = True

    def __init__(self, medium: Medium) -> None:
        assert medium.links is not None, "a tree is made of links"
        self._fabric, self._channel = medium.links
        self._meter = medium.meter
        self._receivers = medium.receivers

    def spread(self, source: int, targets: IntArray, size_bytes: int, parcel: object, now_ns: int) -> IntArray:
        """See `Dissemination.spread`."""
        enters_ns = self._channel.carry(source, targets, size_bytes, now_ns)
        for enter_ns, some in self._fabric.admit(targets, enters_ns):
            self._fabric.when(enter_ns, self._enter, (source, some, size_bytes, parcel))
        return entered(enters_ns)

    def _enter(self, copies: tuple[int, IntArray, int, object], now_ns: int) -> None:
        source, targets, size_bytes, parcel = copies
        if self._meter is not None:
            self._meter.send(source, self.egress_bytes(source, targets, size_bytes), now_ns)
        self._fabric.spread(source, targets, size_bytes, parcel, self._receivers, now_ns)

    def egress_bytes(self, source: int, targets: IntArray, size_bytes: int) -> int:
        """See `Dissemination.egress_bytes`."""
        return size_bytes * self._fabric.wiring.forks(source, targets)


class Wave:
    """A message that floods, with the nodes that have it and the channel's decision for each member."""

    __slots__ = ("enters_ns", "now_ns", "parcel", "seen", "size_bytes", "source")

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
        self.seen = bytearray(nodes)
        self.enters_ns = dict(zip(members.tolist(), enters_ns.tolist(), strict=True))
        self.size_bytes = size_bytes
        self.parcel = parcel
        self.now_ns = now_ns


class Flood(Dissemination):
    """Every node passes a message on over all its links but the one it came by, when it has all of it and has found it
    valid.

    What the channel loses, its receiver never gets, though the satellite it sits on passes it on. What a satellite
    passes on, and all that comes for it, counts for the first of its members.
    """

    name = "flood"
    does = "one copy over every link, passed on by every node that has not seen it"
    over_links = True

    def __init__(self, medium: Medium) -> None:
        assert medium.links is not None, "a flood goes over links"
        self._fabric, self._channel = medium.links
        self._meter = medium.meter
        self._clock = medium.clock
        self._receivers = medium.receivers
        self._validation_ns = medium.validation_ns
        self._nodes = len(self._fabric.wiring.node_names)
        self._senders = self._fabric.wiring.senders
        self._members = by_node(self._fabric.wiring.receivers)
        self._beside = by_node(self._senders)

    def spread(self, source: int, targets: IntArray, size_bytes: int, parcel: object, now_ns: int) -> IntArray:
        """See `Dissemination.spread`."""
        enters_ns = self._channel.carry(source, targets, size_bytes, now_ns)
        self._fabric.admit(targets, enters_ns)
        wave = Wave(source, targets, enters_ns, size_bytes, parcel, self._nodes, now_ns)
        self._fabric.when(now_ns, self._begin, wave)
        return entered(enters_ns)

    def egress_bytes(self, source: int, targets: IntArray, size_bytes: int) -> int:
        """See `Dissemination.egress_bytes`."""
        return size_bytes * len(self._fabric.wiring.neighbours(self._senders[source]))

    def _begin(self, wave: Wave, now_ns: int) -> None:
        node = self._senders[wave.source]
        wave.seen[node] = 1
        for member in self._fabric.wiring.out_of_reach(node):
            if wave.enters_ns.pop(member, Drop.LOSS) >= 0:
                self._fabric.account.refuse(Drop.NO_ROUTE.name.lower(), 1)
        self._pass_on(wave, node, NOWHERE, wave.source, now_ns)
        within_ns = self._fabric.wiring.within_ns(wave.source)
        if within_ns != UNREACHABLE:
            for member in self._beside[node]:
                self._hand_over(wave, member, now_ns + within_ns)

    def _arrive(self, copy: tuple[Wave, Link], now_ns: int) -> None:
        wave, link = copy
        node = link.head
        if self._meter is not None and node in self._members:
            self._meter.came[self._members[node][0]] += wave.size_bytes
        if wave.seen[node]:
            return
        wave.seen[node] = 1
        if self._validation_ns:
            self._clock.at(now_ns + self._validation_ns, self._accept, copy)
        else:
            self._accept(copy, now_ns)

    def _accept(self, copy: tuple[Wave, Link], now_ns: int) -> None:
        wave, link = copy
        members = self._members.get(link.head, ())
        self._pass_on(wave, link.head, link.tail, members[0] if members else NOWHERE, now_ns)
        for member in members:
            self._hand_over(wave, member, now_ns)

    def _pass_on(self, wave: Wave, node: int, came_from: int, member: int, now_ns: int) -> None:
        hop, arrive = self._fabric.hop, self._arrive
        links = [link for link in self._fabric.wiring.neighbours(node) if link.head != came_from]
        if self._meter is not None and member != NOWHERE:
            self._meter.send(member, wave.size_bytes * len(links), now_ns)
        for link in links:
            hop(link, wave.size_bytes, (wave, link), arrive, now_ns)

    def _hand_over(self, wave: Wave, member: int, now_ns: int) -> None:
        """Give the message to a member, unless the channel has lost it, and as much later as the channel has made it
        enter.

        It does not come a second time to a station that is beside its source, nor before the source has finished its
        step.
        """
        enters_ns = wave.enters_ns.pop(member, Drop.LOSS)
        if enters_ns >= 0:
            self._clock.at(now_ns + enters_ns - wave.now_ns, self._receivers[member], wave.parcel)


def by_node(nodes: Sequence[int]) -> dict[int, list[int]]:
    """The members at each node."""
    members: dict[int, list[int]] = {}
    for member, node in enumerate(nodes):
        members.setdefault(node, []).append(member)
    return members
