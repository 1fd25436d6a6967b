"""Gossip for a replica that runs as a real process. It reuses the simulator's gossip logic."""

import random
import time
from collections.abc import Callable, Hashable
from itertools import count
from typing import Final

import msgspec

from quorbit.network.cache import Cache
from quorbit.network.spreading.dissemination import Medium
from quorbit.network.spreading.gossip import Gossip, GossipRules, PendingRequest, Rumour
from quorbit.network.spreading.peer_mesh import PeerChange
from quorbit.node.process.parcels import BatchParcel, GossipReceipt
from quorbit.node.transactions.client_intake import Batch
from quorbit.node.wire import Envelope, encode

MAX_RUMOURS: Final = 4096
"""Number of recent broadcasts that a process remembers. A later copy of an older one would be delivered again."""


class GossipConfig(msgspec.Struct, frozen=True):
    """The settings of gossip that the launcher sends to a node."""

    rules: GossipRules
    peers: list[list[int]]
    """Each replica's peers."""
    validation_ns: int
    changes: tuple[PeerChange, ...] = ()
    """The first change of any replica's peers, and all changes of this replica's, in order of time."""


class NamedRumour(Rumour):
    """A gossiped broadcast with its encoded content, which all processes identify by its origin and a number."""

    __slots__ = ("coming", "content", "number", "origin")

    def __init__(self, parcel: object, size_bytes: int, members: int, origin: int, number: int) -> None:
        super().__init__(parcel, size_bytes, members)
        self.origin = origin
        self.number = number
        self.coming: set[tuple[int, int]] = set()
        """The (sender, receiver) of each full copy that this process holds, or has held, until it is due."""
        assert isinstance(parcel, Envelope | Batch), "only protocol messages and batches are broadcast"
        self.content = encode(parcel.message) if isinstance(parcel, Envelope) else BatchParcel(*parcel)


Rumours = Cache[Hashable, NamedRumour]
"""The recent broadcasts that a process knows, by origin and number; also by content, if copies disagree on it."""


class NodeGossip(Gossip):
    """Sends and relays gossip for one replica, whose peers may run in other processes."""

    def __init__(
        self,
        medium: Medium,
        rules: GossipRules,
        rng: random.Random,
        rumours: Rumours,
        notify: Callable[[GossipReceipt, int], None],
        publishing_ns: int,
    ) -> None:
        """Set up gossip for one replica. `rumours` is this process's cache of recent broadcasts.

        `notify` is called when the replica receives a broadcast. It must tell all other processes at once.
        `publishing_ns` is the longest time until this process knows of a message that another has sent.
        """
        super().__init__(medium, rules, rng)
        self.handlers = (self._take_body, self._take_announcement, self._take_request, self._take_handed)
        """For full copies, announcements, requests and copies from `hand`: the handler of each receiver."""
        self._rumours = rumours
        self._notify = notify
        self._publishing_ns = publishing_ns
        # Starting from the current time keeps the numbers unique across restarts.
        self._numbers = count(time.time_ns())

    def _new_rumour(self, source: int, parcel: object, size_bytes: int) -> Rumour:
        rumour = NamedRumour(parcel, size_bytes, len(self._receivers), source, next(self._numbers))
        return self._rumours.put((source, rumour.number), rumour)

    def _is_being_answered(self, request: PendingRequest, now_ns: int) -> bool:
        """A process can also die unplanned. But a live one publishes its answer at once, long before that is due."""
        if not super()._is_being_answered(request, now_ns):
            return False
        assert isinstance(request.rumour, NamedRumour), "a node knows no others"
        is_published = (request.peer, request.asker) in request.rumour.coming
        return is_published or now_ns < request.due_ns + self._publishing_ns

    def _on_body(self, me: int, copy: tuple[Rumour, int], now_ns: int) -> None:
        rumour = copy[0]
        # A peer that sleeps before sending skips the replicas that have received the message meanwhile.
        if self._rules.sleep_ns and isinstance(rumour, NamedRumour) and not rumour.have[me] and self._up(me):
            self._notify(GossipReceipt(rumour.origin, rumour.number), now_ns)
        super()._on_body(me, copy, now_ns)
