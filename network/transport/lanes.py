"""Lanes: separate connections for different types of messages, so that a vote does not wait behind a block."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from quorbit.network.arrays import IntArray
from quorbit.network.clock import Actions, Cargo
from quorbit.network.delivery.forwarding import Forwarding
from quorbit.network.transport.connections import Connections


class ByLane(Forwarding):
    """Selects the lane of each parcel before another forwarding carries it. Channels see sizes, but no parcels."""

    def __init__(self, inner: Forwarding, connections: Connections, lane_of: Callable[[object], int]) -> None:
        self._inner = inner
        self._connections = connections
        self._lane_of = lane_of

    def carry(
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        """See `Forwarding.carry`."""
        self._connections.lane = self._lane_of(parcel)
        return self._inner.carry(source, targets, size_bytes, parcel, actions, now_ns)

    def carry_few(
        self, source: int, targets: Sequence[int], size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> list[int]:
        """See `Forwarding.carry_few`."""
        self._connections.lane = self._lane_of(parcel)
        return self._inner.carry_few(source, targets, size_bytes, parcel, actions, now_ns)
