"""The bus: what hosts speak into. A message to one is carried there; a message to all spreads as the scenario says."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol, TypeVar

import numpy as np

from quorbit.network.arrays import IntArray
from quorbit.network.delivery.forwarding import Forwarding
from quorbit.network.spreading.dissemination import Dissemination, Receiver

Spoken = TypeVar("Spoken", contravariant=True)
"""The type of the parcels that a bus takes."""


class Bus(Protocol[Spoken]):
    """Carries parcels between members, whatever brings them."""

    def broadcast(self, source: int, size_bytes: int, parcel: Spoken, now_ns: int) -> IntArray:
        """Send to every other member; returns int64[n-1] in member order: see `Forwarding.carry`."""

    def send(self, source: int, target: int, size_bytes: int, parcel: Spoken, now_ns: int) -> IntArray:
        """Send to one other member; returns int64[1]. The bus refuses messages to oneself."""


class Directions:
    """The receivers of each member's messages: everybody else, or one."""

    def __init__(self, count: int) -> None:
        self._members = np.arange(count, dtype=np.int64)

    def targets(self, source: int, target: int | None) -> IntArray:
        """The receivers of a message, int64[targets] in member order; `target` None means all others."""
        if target is None:
            # Not kept: together they would be as large as the matrix of delays.
            others = self._members[:-1].copy()
            others[source:] += 1
            return others
        if target == source:
            raise ValueError(f"member {source} sent a message to itself over the bus")
        return self._members[target : target + 1]


class VirtualBus:
    """Carries parcels between members in virtual time.

    `receivers[i](parcel, due_ns)` takes what arrives at member i. Without a `dissemination` a broadcast is a copy for
    each.
    """

    def __init__(
        self, transport: Forwarding, receivers: Sequence[Receiver], dissemination: Dissemination | None = None
    ) -> None:
        self._transport = transport
        self._receivers = list(receivers)
        self._dissemination = dissemination
        self.directions = Directions(len(self._receivers))

    def broadcast(self, source: int, size_bytes: int, parcel: object, now_ns: int) -> IntArray:
        """See `Bus.broadcast`."""
        targets = self.directions.targets(source, None)
        if not len(targets):
            return targets
        if self._dissemination is None:
            return self._transport.carry(source, targets, size_bytes, parcel, self._receivers, now_ns)
        return self._dissemination.spread(source, targets, size_bytes, parcel, now_ns)

    def send(self, source: int, target: int, size_bytes: int, parcel: object, now_ns: int) -> IntArray:
        """See `Bus.send`."""
        if target == source:
            raise ValueError(f"member {source} sent a message to itself over the bus")
        due_ns = self._transport.carry_one(source, target, size_bytes, parcel, self._receivers, now_ns)
        return np.array((due_ns,), np.int64)
