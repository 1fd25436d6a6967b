"""Erasure-coded broadcast: a message is cut into pieces (shreds), and replicas relay each shred along its own tree.

The source cuts a message into `data` shreds and adds `parity` Reed-Solomon shreds; any `data` shreds rebuild the
message. Each shred goes to the root of a different random tree of replicas, which relay it at once. This is Solana's
Turbine (docs.solanalabs.com, "Turbine block propagation"). If the root relays to all replicas directly, it is
Alpenglow's Rotor. Encoding and decoding add no simulated time.
"""

import random
from dataclasses import dataclass
from functools import partial
from typing import Annotated

import numpy as np

from quorbit.network.arrays import IntArray
from quorbit.network.delivery.forwarding import UNDER_WAY
from quorbit.network.key_declarations import FromOne, FromZero
from quorbit.network.spreading.dissemination import Dissemination, Medium


@dataclass(frozen=True)
class ShredRules:
    """The settings of erasure-coded broadcast: `[network.shreds]`."""

    data: Annotated[FromOne, "Data shreds"] = 32
    """Number of shreds that are enough to rebuild a message, whichever they are."""
    parity: Annotated[FromZero, "Parity shreds"] = 32
    """Number of additional shreds, which make up for lost ones."""
    fanout: Annotated[FromOne, "Shred fanout"] = 200
    """Number of replicas to which each replica relays a shred."""
    header_bytes: Annotated[FromZero, "Shred header size"] = 88
    """Size in bytes of each shred's header: its index, and the proof that it belongs to the message."""
    whole_below_bytes: Annotated[FromZero, "Shredding threshold"] = 4096
    """Messages smaller than this many bytes are not cut into shreds: the source sends a copy to each replica."""


class Shredded:
    """The state of one erasure-coded message: each shred's relay tree, and which shreds each replica has."""

    __slots__ = ("parcel", "places", "received", "size_bytes", "trees")

    def __init__(self, parcel: object, size_bytes: int, members: int, trees: IntArray) -> None:
        """Start tracking the message `parcel`, which has been cut into pieces (shreds) of `size_bytes` each.

        `members` is the number of replicas. `trees` has a row per shred, which lists the replicas of its relay tree in
        breadth-first order.
        """
        self.parcel = parcel
        self.size_bytes = size_bytes
        self.trees = trees
        self.places = np.zeros((len(trees), members), dtype=np.int32)
        """`places[shred, replica]` is the position of the replica in `trees[shred]`. The root has 0."""
        positions = np.arange(trees.shape[1], dtype=np.int32)
        np.put_along_axis(self.places, trees, positions[None, :], axis=1)
        self.received = [0] * members
        """For each replica, a bit for each shred that it has."""


class Shreds(Dissemination):
    """Spreads broadcasts as erasure-coded shreds over random relay trees, like Solana's Turbine."""

    name = "shreds"
    does = "erasure-coded pieces of each message, which replicas relay"
    rules = ShredRules
    datagrams = True
    relayed = True
    delays = 2  # to the root of a shred's tree, and from there

    def __init__(self, medium: Medium, rules: ShredRules, rng: random.Random) -> None:
        self._forwarding = medium.forwarding
        self._receivers = medium.receivers
        self._rules = rules
        self._rng = np.random.default_rng(rng.getrandbits(64))
        self._up = medium.up
        self._take = [partial(self._on_shred, member) for member in range(len(medium.receivers))]

    def spread(self, source: int, targets: IntArray, size_bytes: int, parcel: object, now_ns: int) -> IntArray:
        """Relay each shred of a message along its own random tree. A small message goes whole to every target."""
        rules = self._rules
        if size_bytes < rules.whole_below_bytes:
            return self._forwarding.carry(source, targets, size_bytes, parcel, self._receivers, now_ns)
        shreds = rules.data + rules.parity
        # Sorting a row of random numbers gives a random order of the targets, one for each shred.
        trees = targets[self._rng.random((shreds, len(targets))).argsort(axis=1)]
        shred_bytes = self._shred_bytes(size_bytes)
        message = Shredded(parcel, shred_bytes, len(self._receivers), trees)
        roots = trees[:, 0].tolist()
        for number, root in enumerate(roots):
            self._forwarding.carry_one(source, root, shred_bytes, (message, number), self._take, now_ns)
        return np.full(len(targets), UNDER_WAY, dtype=np.int64)

    def egress_bytes(self, source: int, targets: IntArray, size_bytes: int) -> int:
        """Return the bytes that the source sends: each shred once, or one copy per target for a small message."""
        if size_bytes < self._rules.whole_below_bytes:
            return size_bytes * len(targets)
        return self._shred_bytes(size_bytes) * (self._rules.data + self._rules.parity)

    def _shred_bytes(self, size_bytes: int) -> int:
        payload_bytes = -(-size_bytes // self._rules.data)  # rounded up
        return payload_bytes + self._rules.header_bytes

    def _on_shred(self, me: int, shred: tuple[Shredded, int], now_ns: int) -> None:
        """Relay a new shred to the children of `me` in its tree, and deliver the message once it can be decoded."""
        message, number = shred
        if not self._up(me):
            # Its host counts what it misses.
            self._receivers[me](message.parcel, now_ns)
            return
        bit = 1 << number
        is_duplicate = message.received[me] & bit != 0
        if is_duplicate:
            return
        message.received[me] |= bit
        # The tree is in breadth-first order. With a fanout of 3, place 0 relays to 1 to 3, and place 1 to 4 to 6.
        fanout = self._rules.fanout
        first_child = int(message.places[number, me]) * fanout + 1
        children = message.trees[number, first_child : first_child + fanout]
        if len(children):
            self._forwarding.carry(me, np.sort(children), message.size_bytes, (message, number), self._take, now_ns)
        # Later shreds are still relayed, but the message is delivered only once.
        if message.received[me].bit_count() == self._rules.data:
            self._receivers[me](message.parcel, now_ns)
