"""The bus: the interface through which hosts send unicast and broadcast messages."""

from collections.abc import Sequence
from typing import Protocol, runtime_checkable

import numpy as np

from quorbit.network.arrays import IntArray
from quorbit.network.delivery.forwarding import Forwarding
from quorbit.network.spreading.dissemination import Dissemination, Receiver


class Bus[Payload](Protocol):
    """Interface for sending messages between replicas and clients, whatever the transport."""

    def broadcast(self, source: int, size_bytes: int, parcel: Payload, now_ns: int) -> IntArray:
        """Send the message `parcel` from `source` to all other replicas, and return the arrival time at each.

        The times are in order of replica index. A time is negative if that copy was dropped, or if the time is not yet
        known.
        """

    def send(self, source: int, target: int, size_bytes: int, parcel: Payload, now_ns: int) -> IntArray:
        """Send the message `parcel` to `target`, which must differ from `source`.

        Returns the arrival time in a one-element array; it is negative if the message was dropped or the time is not
        yet known.
        """


@runtime_checkable
class Multicasts(Protocol):
    """Interface of a bus that can send one message to a list of receivers in a single call."""

    def multicast(self, source: int, targets: IntArray, size_bytes: int, parcel: object, now_ns: int) -> IntArray:
        """Send a copy of the message `parcel` to each of `targets`, and return the arrival time at each."""


class Directions:
    """Builds the array of recipients for a unicast or a broadcast."""

    def __init__(self, count: int) -> None:
        self._members = np.arange(count, dtype=np.int64)

    def targets(self, source: int, target: int | None) -> IntArray:
        """Return the index `target` as an array or, if it is None, all indices but `source` in ascending order."""
        if target is None:
            # Not cached: the arrays of all sources would be as large as the delay matrix.
            others = self._members[:-1].copy()
            others[source:] += 1  # skips `source`
            return others
        if target == source:
            raise ValueError(f"member {source} sent a message to itself over the bus")
        return self._members[target : target + 1]


class VirtualBus:
    """Delivers messages between replicas and clients in simulated time.

    When a message arrives at replica i, the bus calls `receivers[i](message, arrival time in ns)`. `dissemination` is
    the broadcast method; without one, a broadcast sends a separate copy to each receiver.
    """

    def __init__(
        self, forwarding: Forwarding, receivers: Sequence[Receiver], dissemination: Dissemination | None = None
    ) -> None:
        self._forwarding = forwarding
        self._receivers = list(receivers)
        self._dissemination = dissemination
        self.directions = Directions(len(self._receivers))

    def broadcast(self, source: int, size_bytes: int, parcel: object, now_ns: int) -> IntArray:
        targets = self.directions.targets(source, None)
        if not len(targets):
            return targets
        if self._dissemination is None:
            return self._forwarding.carry(source, targets, size_bytes, parcel, self._receivers, now_ns)
        return self._dissemination.spread(source, targets, size_bytes, parcel, now_ns)

    def multicast(self, source: int, targets: IntArray, size_bytes: int, parcel: object, now_ns: int) -> IntArray:
        """Send a copy of the message `parcel` to each of `targets`, which must not include `source`."""
        return self._forwarding.carry(source, targets, size_bytes, parcel, self._receivers, now_ns)

    def send(self, source: int, target: int, size_bytes: int, parcel: object, now_ns: int) -> IntArray:
        """Send `parcel`, and return its arrival time in an array. Raises ValueError if `target` is `source`."""
        if target == source:
            raise ValueError(f"member {source} sent a message to itself over the bus")
        due_ns = self._forwarding.carry_one(source, target, size_bytes, parcel, self._receivers, now_ns)
        return np.array((due_ns,), np.int64)
