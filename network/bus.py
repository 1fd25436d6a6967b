"""The bus: the interface through which hosts send unicast and broadcast messages."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol, TypeVar

import numpy as np

from quorbit.network.arrays import IntArray
from quorbit.network.delivery.forwarding import Forwarding
from quorbit.network.spreading.dissemination import Dissemination, Receiver

Payload = TypeVar("Payload", contravariant=True)
"""The type of the payloads (parcels) that a bus carries."""


class Bus(Protocol[Payload]):
    """Interface for sending parcels between members, independent of the underlying transport."""

    def broadcast(self, source: int, size_bytes: int, parcel: Payload, now_ns: int) -> IntArray:
        """Send to all other members. Returns the due times, int64[n-1] in member order; see `Forwarding.carry`."""

    def send(self, source: int, target: int, size_bytes: int, parcel: Payload, now_ns: int) -> IntArray:
        """Send to one other member, and return the due time, int64[1]. `target` must differ from `source`."""


class Directions:
    """Builds the array of recipients for a unicast or a broadcast."""

    def __init__(self, count: int) -> None:
        self._members = np.arange(count, dtype=np.int64)

    def targets(self, source: int, target: int | None) -> IntArray:
        """Return the recipients of a message, int64[targets] in member order; `target` None means all others."""
        if target is None:
            # Not cached: the arrays of all sources would be as large as the delay matrix.
            others = self._members[:-1].copy()
            others[source:] += 1
            return others
        if target == source:
            raise ValueError(f"member {source} sent a message to itself over the bus")
        return self._members[target : target + 1]


class VirtualBus:
    """Carries parcels between members in virtual time.

    `receivers[i](parcel, due_ns)` is called when a parcel arrives at member i. Without a `dissemination`, a broadcast
    sends a separate copy to each member.
    """

    def __init__(
        self, transport: Forwarding, receivers: Sequence[Receiver], dissemination: Dissemination | None = None
    ) -> None:
        self._transport = transport
        self._receivers = list(receivers)
        self._dissemination = dissemination
        self.directions = Directions(len(self._receivers))

    def broadcast(self, source: int, size_bytes: int, parcel: object, now_ns: int) -> IntArray:
        """Send to all other members, and return the due times, int64[n-1] in member order."""
        targets = self.directions.targets(source, None)
        if not len(targets):
            return targets
        if self._dissemination is None:
            return self._transport.carry(source, targets, size_bytes, parcel, self._receivers, now_ns)
        return self._dissemination.spread(source, targets, size_bytes, parcel, now_ns)

    def send(self, source: int, target: int, size_bytes: int, parcel: object, now_ns: int) -> IntArray:
        """Send to one other member, and return the due time, int64[1]. Raises ValueError for a message to oneself."""
        if target == source:
            raise ValueError(f"member {source} sent a message to itself over the bus")
        due_ns = self._transport.carry_one(source, target, size_bytes, parcel, self._receivers, now_ns)
        return np.array((due_ns,), np.int64)
