"""Data structures of the `links` model: links, multicast trees, messages in flight, and delivery counters."""

from array import array
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from quorbit.network.arrays import NOWHERE
from quorbit.network.clock import KeptAction
from quorbit.network.routes.mesh import LinkClass

ENDLESS_NS: Final = 1 << 62
"""The capacity of an unlimited buffer, expressed as transmission time."""


class Link:
    """A directed link, with its queue state and traffic counters."""

    __slots__ = (
        "_free_ns",
        "buffer_ns",
        "bytes",
        "claims",
        "clear_ns",
        "delay_ns",
        "dropped",
        "fed_by",
        "head",
        "jitter_ns",
        "kind",
        "longest_wait_ns",
        "messages",
        "ns_per_byte",
        "number",
        "open_ns",
        "others_ns",
        "present",
        "propagated_ns",
        "tail",
        "unsent_ns",
        "waited_ns",
    )

    def __init__(
        self,
        number: int,
        tail: int,
        head: int,
        kind: LinkClass,
        ns_per_byte: float,
        buffer_ns: int,
        others_ns: int,
        free_ns: array[float],
    ) -> None:
        """Create a link whose queue is `free_ns[number]`. All links share that array, so that numpy can read it."""
        self.number = number
        self._free_ns = free_ns
        self.tail = tail
        self.head = head
        self.kind = kind
        self.ns_per_byte = ns_per_byte
        self.buffer_ns = buffer_ns
        self.delay_ns = 0
        self.others_ns = others_ns
        """The part of the delay that is queueing behind background traffic, which is not simulated."""
        self.jitter_ns = 0
        """Mean of the random time that messages wait for access, on top of the delay."""
        self.open_ns = 0
        """Time at which the link next opens for the messages that wait for random access."""
        self.present = False
        self.clear_ns = 0
        """Time at which the last accepted byte reaches the far end. A later message that would arrive sooner is delayed
        until 1 ns after this time."""
        self.unsent_ns = 0.0
        """Transmission time of the queued data that was discarded when the link disappeared."""
        self.messages = 0
        self.bytes = 0
        self.waited_ns = 0
        self.longest_wait_ns = 0
        self.propagated_ns = 0
        self.dropped = 0
        # Only `link_skipping` uses the rest.
        self.claims: dict[Link | None, int] = {}
        """The number of connections with data under way over this link, by the link before it on their routes."""
        self.fed_by: Link | None = None
        """The link over which all of them come, if this link cannot make them wait; otherwise None."""

    @property
    def free_ns(self) -> float:
        """Time at which the link will have transmitted everything in its queue.

        It is kept to a fraction of a nanosecond: at 100 Gbps a byte takes 0.08 ns, and a link that rounded for every
        message would exceed its rate.
        """
        return self._free_ns[self.number]

    @free_ns.setter
    def free_ns(self, at_ns: float) -> None:
        self._free_ns[self.number] = at_ns

    def busy_ns(self, now_ns: int) -> int:
        """Return the time that the link has spent transmitting until `now_ns`."""
        return round(self.bytes * self.ns_per_byte - self.unsent_ns - max(0.0, self.free_ns - now_ns))

    def cut(self, now_ns: int) -> None:
        """Reset the link's queue because the link has disappeared."""
        self.unsent_ns += max(0.0, self.free_ns - now_ns)
        self.free_ns = 0.0
        self.clear_ns = 0


class Route:
    """The links from one endpoint to another, with their totals."""

    __slots__ = ("buffer_ns", "jitter_ns", "links", "relay_ns_per_byte", "slowest_ns_per_byte")

    def __init__(self, links: Sequence[Link]) -> None:
        slowest = total = 0.0
        jitter_ns, buffer_ns = 0, ENDLESS_NS
        for link in links:
            total += link.ns_per_byte
            jitter_ns += link.jitter_ns
            if link.ns_per_byte > slowest:
                slowest = link.ns_per_byte
            if link.buffer_ns < buffer_ns:
                buffer_ns = link.buffer_ns
        self.links = links
        self.slowest_ns_per_byte = slowest
        self.relay_ns_per_byte = total - slowest
        """The time per byte for which all links but the slowest transmit a packet."""
        self.jitter_ns = jitter_ns
        self.buffer_ns = buffer_ns
        """The capacity of the smallest buffer."""


class MulticastTree:
    """A multicast tree. For each node, it lists the outgoing links and the receivers at that node."""

    __slots__ = ("links", "members")

    def __init__(self, links: Mapping[int, Sequence[Link]], members: Mapping[int, Sequence[int]]) -> None:
        self.links = links
        self.members = members

    def below(self, link: Link) -> list[int]:
        """Return the receivers that the multicast reaches through `link`."""
        found: list[int] = []
        links = [link]
        while links:
            node = links.pop().head
            found += self.members.get(node, ())
            links += self.links.get(node, ())
        return found


Trail = tuple[tuple[Link, int], ...]
"""The links that a message's later packets are still crossing, each with the time in ns at which the last packet is
across."""


class MessageInFlight:
    """A copy of a message, or one packet, that travels over links to one receiver or along a multicast tree."""

    __slots__ = (
        "actions",
        "ahead",
        "begin_ns",
        "branches",
        "delay_ns",
        "entered_ns",
        "feed",
        "gone",
        "hops",
        "link",
        "member",
        "message",
        "parcel",
        "propagation_ns",
        "queueing_ns",
        "revision",
        "size",
        "target",
        "trail",
    )

    def __init__(
        self,
        parcel: object,
        size: int,
        actions: Sequence[KeptAction],
        now_ns: int,
        *,
        target: int = NOWHERE,
        member: int = NOWHERE,
        branches: MulticastTree | None = None,
    ) -> None:
        """Wrap the message `parcel`, of `size` bytes, for its trip over the links.

        - `actions` has the function to call at each receiver.
        - For a unicast, `member` is the receiver and `target` is the network node that hosts the receiver.
        - For a multicast, `branches` is the tree of links to follow.
        """
        self.parcel = parcel
        self.size = size
        self.actions = actions
        self.entered_ns = now_ns
        self.target = target
        self.member = member
        self.branches = branches
        self.link: Link | None = None
        """The link that the copy is on or has crossed last; None before the first link."""
        self.ahead: Iterator[Link] | None = None
        """The links of the route after `link`, for `link_skipping`; None if they must be looked up."""
        self.revision = NOWHERE
        """`Wiring.revision` when the copy was given its route."""
        self.begin_ns = now_ns
        """Time at which the copy's transmission on its current link begins."""
        self.delay_ns = 0
        """Propagation delay of the current link when the copy entered it."""
        self.feed = 0.0
        """Nanoseconds per byte at which the copy is arriving at its current node; 0 if it is there completely."""
        self.trail: Trail = ()
        """The links that the first packet has crossed but the last has not, each with the time at which the last packet
        will have."""
        self.hops = 0
        self.propagation_ns = 0
        self.queueing_ns = 0
        self.gone = False
        """True if the copy was dropped or rerouted, so that its pending event must be ignored."""
        self.message: Packets | None = None
        """The shared state of the message if this is one of its packets; otherwise None."""

    def copy(self) -> MessageInFlight:
        """Return a duplicate with the same progress and accumulated delays."""
        twin = MessageInFlight(
            self.parcel,
            self.size,
            self.actions,
            self.entered_ns,
            target=self.target,
            member=self.member,
            branches=self.branches,
        )
        twin.link, twin.feed, twin.hops, twin.message = self.link, self.feed, self.hops, self.message
        twin.trail = self.trail
        twin.propagation_ns, twin.queueing_ns = self.propagation_ns, self.queueing_ns
        return twin

    def still_coming(self, now_ns: int, complete_ns: int) -> Trail:
        """Return the links that this message still occupies, each with the time at which its last packet leaves.

        A long message spans several links at once. Its first packet reached the current node at `now_ns`, and its last
        packet will at `complete_ns`.
        """
        still = tuple(part for part in self.trail if part[1] > now_ns)
        return still if self.link is None or complete_ns <= now_ns else (*still, (self.link, complete_ns))

    def broken_by(self, vanished: set[Link], now_ns: int) -> Link | None:
        """Return one of the links that `vanished` at `now_ns` while this message was partway across it, or None."""
        # The trail has only links that the first packet has already crossed. The first match is returned.
        return next((link for link, until_ns in self.trail if link in vanished and until_ns > now_ns), None)

    def bound_for(self) -> Sequence[int]:
        """Return the indices of this message's receivers: for a multicast, all downstream of its current link."""
        if self.branches is None:
            return (self.member,)
        assert self.link is not None, "on a tree it is on a link"
        return self.branches.below(self.link)


class Packets:
    """The reassembly of a message: how many packets each receiver still lacks, and who has lost one."""

    __slots__ = ("count", "fates", "lost", "missing")

    def __init__(self, count: int) -> None:
        self.count = count
        self.missing: dict[int, int] = {}
        self.lost: set[int] = set()
        self.fates: dict[int | Link, bool] = {}
        """Whether a blackhole at a node or on a link drops this message, so that all its packets fare alike."""

    def completed_by(self, member: int) -> bool:
        """Record that a packet has reached `member`. Return True if that completes its message."""
        left = self.missing.get(member, self.count) - 1
        self.missing[member] = left
        return not left and member not in self.lost


@dataclass
class Delays:
    """The total delay of delivered messages, split into its parts, and the longest queueing time of any."""

    propagation_ns: int = 0
    transmission_ns: int = 0
    queueing_ns: int = 0
    processing_ns: int = 0
    longest_queueing_ns: int = 0


@dataclass
class FabricCounters:
    """Counters of the message copies sent over links: each is delivered, dropped with a reason, or in flight."""

    entered: int = 0
    delivered: int = 0
    drops: Counter[str] = field(default_factory=Counter)
    rerouted: int = 0
    delays: Delays = field(default_factory=Delays)

    def deliver(self, flight: MessageInFlight, processing_ns: int, now_ns: int) -> None:
        """Count a delivered copy and its delays. Transmission is what remains of the total after the others."""
        self.delivered += 1
        delays, queueing_ns = self.delays, flight.queueing_ns
        delays.propagation_ns += flight.propagation_ns
        delays.queueing_ns += queueing_ns
        delays.processing_ns += processing_ns
        delays.transmission_ns += now_ns - flight.entered_ns - flight.propagation_ns - queueing_ns - processing_ns
        if queueing_ns > delays.longest_queueing_ns:
            delays.longest_queueing_ns = queueing_ns

    def refuse(self, reason: str, copies: int) -> None:
        """Count copies that were dropped before they reached a link."""
        self.entered += copies
        self.drops[reason] += copies

    def missing(self, under_way: int) -> int:
        """Return how many sent copies are not delivered, dropped or `under_way`: 0, or negative if counted twice."""
        return self.entered - self.delivered - self.drops.total() - under_way


def unlimited_buffer(kind: LinkClass) -> float:
    return float("inf")


def ignore_drop(parcel: object, reason: str, now_ns: int) -> None:
    """Do nothing. This is the default callback for dropped copies."""
