"""Gossip: each replica relays new messages to some of its peers, either at once or on request.

When a replica first receives a message and finds it valid, it sends the full message to some peers (eager push) and
announces it to others (lazy pull: a peer that lacks it requests it from the first that announced it). Gossipsub spreads
blocks this way; Bitcoin uses announcements only.

Sources: Demers et al., "Epidemic algorithms for replicated database maintenance", 1987; Vyzovitis et al., "GossipSub",
arXiv 2007.02754; Decker and Wattenhofer, IEEE P2P 2013, section III.
"""

import random
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from copy import copy as shallow_copy
from dataclasses import dataclass
from functools import lru_cache, partial
from typing import Annotated, NamedTuple

import numpy as np

from quorbit.network.arrays import NEVER_NS, IntArray
from quorbit.network.delivery.forwarding import UNDER_WAY
from quorbit.network.key_declarations import FromOne, FromZero, OptionalTimeNs, TableFile, TimeNs
from quorbit.network.spreading.dissemination import Dissemination, Medium, Peers, complete_graph


@dataclass(frozen=True)
class GossipRules:
    """The settings of gossip: `[network.gossip]`. `peers` and `peers_file` define the peer graph."""

    peers: Annotated[FromOne, "Gossip peers"] = 16
    """Number of peers of each replica, in a random graph. If there are fewer replicas, all others are peers.
    This is the degree of the P2P mesh: a replica's neighbours."""
    peers_file: Annotated[TableFile, "Peer table"] = None
    """CSV of pairs of peers to use instead: two replica numbers on each line, and each pair once."""
    push: Annotated[FromZero, "Push fanout"] = 8
    """Number of peers to which a replica sends the full message at once. They are chosen at random for each message."""
    lazy: Annotated[FromZero, "Announcement fanout"] = 6
    """Number of other peers that get only an announcement; a peer that lacks the message requests it. Values above the
    peer count mean all peers."""
    announcement_bytes: Annotated[FromZero, "Announcement size"] = 64
    """Size in bytes of an announcement. That of a smaller message has the size of the message."""
    request_bytes: Annotated[FromZero, "Request size"] = 64
    """Size in bytes of a request for an announced message."""
    heartbeat_ns: Annotated[TimeNs, "Heartbeat interval"] = 0
    """Interval in ms at whose multiples announcements are sent; 0 sends them at once. gossipsub has 1,000 ms."""
    retry_ns: Annotated[TimeNs, "Retry timeout"] = 1_000_000_000
    """Time in ms after which a replica whose request is unanswered asks the next peer that announced the message; 0
    disables retries. With a transport, an answer that is flowing counts, even if it takes longer."""
    rounds: Annotated[FromOne, "Gossip rounds"] = 1
    """Number of times that a replica pushes each message, each time to new random peers."""
    round_ns: Annotated[TimeNs, "Gossip round interval"] = 0
    """Time in ms between two pushes of the same message."""
    sleep_ns: Annotated[TimeNs, "Gossip sleep"] = 0
    """Time in ms for which the loop that serves a peer sleeps when it is idle, as CometBFT's peer_gossip_sleep_duration
    (100). Each push and announcement waits a uniformly random part of it, and is not sent if the peer has received the
    message meanwhile."""
    flush_ns: Annotated[TimeNs, "Gossip flush interval"] = 0
    """Interval in ms at which a connection's write buffer is flushed, as CometBFT's flush_throttle_timeout (100). Each
    push and announcement waits a uniformly random part of it, in addition to sleep_ms."""
    replace_ns: Annotated[OptionalTimeNs, "Peer replacement time"] = None
    """Time in ms after which a replica replaces a peer that is down or unreachable, until that peer is back; 0 never
    does. Peers that connect tell each other their tips. The peers of a peers_file reconnect, but are not replaced.
    When left out, it is 30,000 over TCP or QUIC. It is 0 without a transport, and with a peers_file."""

    def announced_bytes(self, size_bytes: int) -> int:
        """Return the size of the announcement of a message of `size_bytes`."""
        return min(self.announcement_bytes, size_bytes)

    def mistakes(self) -> dict[str, str]:
        """Check the gossip settings for conflicts, and return a mapping from setting name to error message."""
        found = {}
        if not self.push and not self.lazy:
            found["push"] = "must be at least 1 where lazy is 0: no message would be relayed"
        if self.rounds > 1 and not self.round_ns:
            found["rounds"] = "needs round_ms, the time between rounds"
        return found


@lru_cache(maxsize=1)  # the graph is built for validation, and again for the run
def regular_peers(count: int, degree: int, seed: int) -> Peers:
    """Return each replica's list of peers in a random graph where all `count` replicas have `degree` peers.

    If `count` and `degree` are both odd, no such graph exists, so `degree` is raised by one. If `degree` is `count - 1`
    or more, all replicas are peers of each other.
    """
    if count % 2 and degree % 2:
        degree += 1
    if degree >= count - 1:
        return complete_graph(count)
    rng = random.Random(seed)
    edges = None
    while edges is None:
        edges = _regular_edges(count, degree, rng)
    peers: list[list[int]] = [[] for _ in range(count)]
    for one, other in edges:
        peers[one].append(other)
        peers[other].append(one)
    return [sorted(some) for some in peers]


def _regular_edges(count: int, degree: int, rng: random.Random) -> set[tuple[int, int]] | None:
    """Try once to draw the edges of a random graph in which all nodes have `degree` neighbours; else None."""
    # Edge ends are paired at random, and loops and duplicate edges are redrawn. Source: Steger and Wormald, "Generating
    # random regular graphs quickly", 1999. The graphs equal those of networkx, which is avoided because it is slow to
    # import.
    edges: set[tuple[int, int]] = set()
    ends = list(range(count)) * degree
    while ends:
        rng.shuffle(ends)
        left: Counter[int] = Counter()
        for one, other in zip(ends[::2], ends[1::2], strict=True):
            edge = min(one, other), max(one, other)
            if one != other and edge not in edges:
                edges.add(edge)
            else:
                left.update(edge)
        if left and not _has_free_pair(edges, left):
            return None
        ends = list(left.elements())
    return edges


def _has_free_pair(edges: set[tuple[int, int]], left: Iterable[int]) -> bool:
    """Return True if the graph with these `edges` can still get a new edge between two of the vertices in `left`."""
    # This examines the same pairs as networkx, so that both draw the same graphs.
    for one in left:
        lowest = one
        for other in left:
            if lowest == other:
                break
            edge = min(lowest, other), max(lowest, other)
            if edge not in edges:
                return True
            lowest = edge[0]
    return False


class Rumour:
    """The state of one gossiped message: who has it, who has requested it, and who announced it."""

    __slots__ = ("announced_by", "asked", "have", "parcel", "size_bytes", "told_ns")

    def __init__(self, parcel: object, size_bytes: int, members: int) -> None:
        self.parcel = parcel
        self.size_bytes = size_bytes
        self.have = [False] * members
        self.asked = [False] * members
        self.announced_by: dict[int, list[int]] = {}
        """For each replica that awaits an answer, the peers that it can ask next, in the order of their announcing."""
        self.told_ns = [NEVER_NS] * members
        """Time at which each replica gets its first announcement of the message."""

    def with_parcel(self, parcel: object) -> Rumour:
        """Return a rumour that shares this one's state, but delivers the same message as the object `parcel`."""
        same = shallow_copy(self)
        same.parcel = parcel
        return same


class PendingRequest(NamedTuple):
    """A request for an announced message, whose retry timer is running."""

    asker: int
    peer: int
    rumour: Rumour
    sent_ns: int
    due_ns: int
    """Its arrival time; negative if it is lost, or the time is not known."""


SendTo = Callable[[int, Rumour, Sequence[int], int], None]
"""`send(sender, rumour, peers, now_ns)` pushes or announces a message."""


@dataclass
class GossipCounters:
    rumours: int = 0
    """Number of original broadcasts. The other counters are for the traffic that spreads them."""
    bodies: int = 0
    duplicates: int = 0
    announcements: int = 0
    requests: int = 0


class Gossip(Dissemination):
    """Broadcasts by gossip: a replica sends a message to some peers, and announces it to others, who may ask."""

    name = "gossip"
    does = "replicas relay messages to their peers"
    rules = GossipRules
    relayed = True
    compacts = True
    delays = 3  # announced, requested, sent

    def __init__(self, medium: Medium, rules: GossipRules, rng: random.Random) -> None:
        self.counters = GossipCounters()
        self._clock = medium.clock
        self._forwarding = medium.forwarding
        self._bodies = medium.bodies
        self._receivers = medium.receivers
        self._rules = rules
        self._waits = bool(rules.sleep_ns or rules.flush_ns)
        self._rng = rng
        self._validation_ns = medium.validation_ns
        self._up = medium.up
        self._connections = medium.connections
        if medium.connections is not None and rules.retry_ns:
            medium.connections.watch_stalls()
        count = len(medium.receivers)
        self.peers: Peers = complete_graph(count) if medium.peers is None else medium.peers()
        self.refresh_peers: Callable[[], None] | None = None
        """Called before a replica passes a message on, if `peers` may be out of date."""
        self._last_pushed: Sequence[int] = ()
        self._take_body = [partial(self._on_body, member) for member in range(count)]
        self._take_announcement = [partial(self._on_announcement, member) for member in range(count)]
        self._take_request = [partial(self._on_request, member) for member in range(count)]
        self._take_handed = [partial(self._on_handed, member) for member in range(count)]

    @classmethod
    def draw(cls, rng: random.Random) -> dict[str, float]:
        """Return random gossip settings for the fuzzer."""
        return {"push": rng.randint(0, 4), "lazy": 16}

    def spread(self, source: int, targets: IntArray, size_bytes: int, parcel: object, now_ns: int) -> IntArray:
        """Start gossiping a message, and return `UNDER_WAY` for every target."""
        rumour = self.begin(source, parcel, size_bytes)
        self._pass_on(source, (rumour, source), now_ns)
        return np.full(len(targets), UNDER_WAY, dtype=np.int64)

    def begin(self, source: int, parcel: object, size_bytes: int) -> Rumour:
        """Return the state of a new message that only `source` has."""
        rumour = self._new_rumour(source, parcel, size_bytes)
        rumour.have[source] = rumour.asked[source] = True
        self.counters.rumours += 1
        return rumour

    def hand(self, source: int, target: int, rumour: Rumour, now_ns: int) -> IntArray:
        """Send a message in full to `target` alone, which need not be a peer, and return `UNDER_WAY`.

        The copy is always delivered, like a direct message. If it is new to `target`, it spreads from there.
        """
        self.counters.bodies += 1
        self._bodies.carry_one(source, target, rumour.size_bytes, (rumour, source), self._take_handed, now_ns)
        return np.full(1, UNDER_WAY, dtype=np.int64)

    def _new_rumour(self, source: int, parcel: object, size_bytes: int) -> Rumour:
        return Rumour(parcel, size_bytes, len(self._receivers))

    def egress_bytes(self, source: int, targets: IntArray, size_bytes: int) -> int:
        """Return the bytes that `source` sends at once: full copies and announcements, but no requested copies."""
        pushed = min(self._rules.push, len(self.peers[source]))
        told = min(self._rules.lazy, len(self.peers[source]) - pushed)
        return pushed * size_bytes + told * self._rules.announced_bytes(size_bytes)

    def first_receivers(self, targets: IntArray) -> Sequence[int]:
        """Return the peers that the source has just chosen for its push. Their copies may leave after a wait."""
        return self._last_pushed

    def _pass_on(self, me: int, copy: tuple[Rumour, int], now_ns: int) -> None:
        """Send `copy`, a pair (message, peer that sent it), in full to some peers, and announce it to others."""
        rumour, sender = copy
        if self.refresh_peers is not None:
            self.refresh_peers()
        rules = self._rules
        peers = self.peers[me]
        not_pushed = peers
        if rules.push:
            others = [*peers]
            if sender in peers:
                others.remove(sender)
            pushed = set(self._push(me, rumour, others, now_ns))
            if rules.lazy:
                not_pushed = [peer for peer in peers if peer not in pushed]
        if rules.lazy:
            told = self._sample_peers(not_pushed, rules.lazy)
            announce_ns = now_ns
            if rules.heartbeat_ns:
                announce_ns += -now_ns % rules.heartbeat_ns  # rounds up to a multiple of the interval
            if announce_ns > now_ns:
                self._clock.at(announce_ns, self._announce_later, (me, rumour, told))
            else:
                self._announce(me, rumour, told, now_ns)
        if rules.rounds > 1:
            self._clock.at(now_ns + rules.round_ns, self._push_again, (me, rumour, rules.rounds - 1))

    def _push(self, me: int, rumour: Rumour, peers: Sequence[int], now_ns: int) -> Sequence[int]:
        """Send the full message to a random sample of `peers`, and return that sample."""
        chosen = self._sample_peers(peers, self._rules.push)
        self._last_pushed = chosen
        if self._waits:
            self._send_after_waits(self._send_bodies, me, rumour, chosen, now_ns)
        elif chosen:
            self._send_bodies(me, rumour, chosen, now_ns)
        return chosen

    def _send_bodies(self, me: int, rumour: Rumour, peers: Sequence[int], now_ns: int) -> None:
        self.counters.bodies += len(peers)
        self._bodies.carry_few(me, peers, rumour.size_bytes, (rumour, me), self._take_body, now_ns)

    def _push_again(self, push: tuple[int, Rumour, int], now_ns: int) -> None:
        me, rumour, rounds = push
        if self._up(me):
            self._push(me, rumour, self.peers[me], now_ns)
        if rounds > 1:
            self._clock.at(now_ns + self._rules.round_ns, self._push_again, (me, rumour, rounds - 1))

    def _announce_later(self, told: tuple[int, Rumour, Sequence[int]], now_ns: int) -> None:
        me, rumour, peers = told
        if self._up(me):
            self._announce(me, rumour, peers, now_ns)

    def _announce(self, me: int, rumour: Rumour, peers: Sequence[int], now_ns: int) -> None:
        if self._waits:
            self._send_after_waits(self._send_announcements, me, rumour, peers, now_ns)
        else:
            self._send_announcements(me, rumour, peers, now_ns)

    def _send_announcements(self, me: int, rumour: Rumour, peers: Sequence[int], now_ns: int) -> None:
        self.counters.announcements += len(peers)
        rules = self._rules
        if rules.retry_ns:
            # Each announcement names a further peer to ask, so it matters until the message is there.
            deaf = rumour.have
            first_ns = None
        else:
            # A replica asks only once, so only its first announcement matters.
            deaf = rumour.asked
            first_ns = rumour.told_ns
        size_bytes = rules.announced_bytes(rumour.size_bytes)
        self._forwarding.announce(me, peers, size_bytes, (rumour, me), self._take_announcement, now_ns, deaf, first_ns)

    def _sample_peers(self, peers: Sequence[int], count: int) -> Sequence[int]:
        return peers if count >= len(peers) else sorted(self._rng.sample(peers, count))

    # Waits for the sleep of a peer's loop and for the flush of its connection

    def _send_after_waits(self, send: SendTo, me: int, rumour: Rumour, peers: Sequence[int], now_ns: int) -> None:
        """Schedule `send` to pass `rumour` from `me` to each of `peers`, each after its own random delay."""
        # The delays model a sender that sleeps and flushes its buffers at intervals.
        sleep_ns = self._rules.sleep_ns
        flush_ns = self._rules.flush_ns
        draw = self._rng.random
        have = rumour.have
        skips_informed = sleep_ns > 0  # a sender that sleeps sends nothing to a peer that has the message
        waiting = [
            (now_ns + int(sleep_ns * draw() + flush_ns * draw()), peer)
            for peer in peers
            if not (skips_informed and have[peer])
        ]
        if waiting:
            waiting.sort(reverse=True)
            # Only the earliest send is scheduled here; each send then schedules the next.
            earliest_ns, _ = waiting[-1]
            self._clock.at(earliest_ns, self._on_wait_over, (send, me, rumour, waiting))

    def _on_wait_over(self, pending: tuple[SendTo, int, Rumour, list[tuple[int, int]]], now_ns: int) -> None:
        """Gossip a message to the peer whose random delay has just ended, and set a timer for the next peer.

        `pending` is (send function, sending replica, message, waiting peers). Those are pairs of (end of the wait,
        peer), with the earliest last.
        """
        send, me, rumour, waiting = pending
        # If the sender is down, none of the waiting peers gets the message.
        if not self._up(me):
            return
        have = rumour.have
        skips_informed = self._rules.sleep_ns > 0  # a sender that sleeps sends nothing to a peer that has the message
        _, peer = waiting.pop()
        if not (skips_informed and have[peer]):
            send(me, rumour, (peer,), now_ns)
        while waiting:
            next_ns, next_peer = waiting[-1]
            if not (skips_informed and have[next_peer]):
                self._clock.at(next_ns, self._on_wait_over, pending)
                return
            waiting.pop()  # it would be skipped, so it needs no timer

    # Incoming messages

    def _on_body(self, me: int, copy: tuple[Rumour, int], now_ns: int) -> None:
        rumour, _ = copy
        if rumour.have[me]:
            self.counters.duplicates += 1
            return
        if not self._up(me):
            # The replica is down. Its host counts this copy as missed, and a later copy may still reach it.
            self._receivers[me](rumour.parcel, now_ns)
            return
        rumour.have[me] = rumour.asked[me] = True
        rumour.announced_by.pop(me, None)
        if self._validation_ns:
            self._clock.at(now_ns + self._validation_ns, partial(self._accept, me), copy)
        else:
            self._accept(me, copy, now_ns)

    def _on_handed(self, me: int, copy: tuple[Rumour, int], now_ns: int) -> None:
        rumour, _ = copy
        if rumour.have[me]:
            # A handed copy is always delivered, but `_on_body` only counts a duplicate.
            self._clock.at(now_ns + self._validation_ns, self._receivers[me], rumour.parcel)
        self._on_body(me, copy, now_ns)

    def _accept(self, me: int, copy: tuple[Rumour, int], now_ns: int) -> None:
        """Deliver a new message to `me`, and relay it as soon as that replica has found it valid."""
        rumour, _ = copy
        valid_ns = self._receivers[me](rumour.parcel, now_ns)
        if valid_ns is None:
            return
        if valid_ns > now_ns:
            self._clock.at(valid_ns, partial(self._pass_on_later, me), copy)
        else:
            self._pass_on(me, copy, now_ns)

    def _pass_on_later(self, me: int, copy: tuple[Rumour, int], now_ns: int) -> None:
        if self._up(me):
            self._pass_on(me, copy, now_ns)

    def _on_announcement(self, me: int, copy: tuple[Rumour, int], now_ns: int) -> None:
        """Request an announced message. If a request is already open, remember the sender for a retry."""
        rumour, sender = copy
        if not rumour.asked[me]:
            if self._up(me):
                rumour.asked[me] = True
                self._ask(me, rumour, sender, now_ns)
        elif self._rules.retry_ns and not rumour.have[me] and self._up(me):
            rumour.announced_by.setdefault(me, []).append(sender)

    def _ask(self, me: int, rumour: Rumour, whom: int, now_ns: int) -> None:
        self.counters.requests += 1
        rules = self._rules
        due_ns = self._forwarding.carry_one(me, whom, rules.request_bytes, (rumour, me), self._take_request, now_ns)
        if rules.retry_ns:
            request = PendingRequest(me, whom, rumour, now_ns, due_ns)
            self._clock.at(now_ns + rules.retry_ns, self._ask_again, request)

    def _is_being_answered(self, request: PendingRequest, now_ns: int) -> bool:
        if self._connections is None:
            return False
        return self._connections.is_answering(request.asker, request.peer, request.sent_ns, now_ns)

    def _ask_again(self, request: PendingRequest, now_ns: int) -> None:
        """Handle a request's timeout: keep waiting for an answer that is flowing, or else ask the next peer."""
        me = request.asker
        rumour = request.rumour
        is_wanted = not rumour.have[me] and self._up(me)
        if is_wanted and self._is_being_answered(request, now_ns):
            self._clock.at(now_ns + self._rules.retry_ns, self._ask_again, request)
        elif is_wanted and (others := rumour.announced_by.get(me)):
            self._ask(me, rumour, others.pop(0), now_ns)
        else:
            # If the message is still missing, the next announcement triggers a request at once.
            rumour.asked[me] = rumour.have[me]

    def _on_request(self, me: int, copy: tuple[Rumour, int], now_ns: int) -> None:
        rumour, asker = copy
        if self._up(me):
            self.counters.bodies += 1
            self._bodies.carry_one(me, asker, rumour.size_bytes, (rumour, me), self._take_body, now_ns)
