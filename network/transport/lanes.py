"""Lanes: separate connections for different types of messages, so that a vote does not wait behind a block."""

from collections.abc import Callable, Sequence

from quorbit.network.arrays import IntArray
from quorbit.network.clock import Actions
from quorbit.network.delivery.forwarding import Forwarding
from quorbit.network.transport.connections import Connections


class ByLane(Forwarding):
    """A forwarding wrapper that selects the connection (lane) for each message by its type, and then sends it.

    The choice is made here because the layers below see only a message's size, not its content.
    """

    def __init__(self, inner: Forwarding, connections: Connections, lane_of: Callable[[object], int]) -> None:
        self._inner = inner
        self._connections = connections
        self._lane_of = lane_of

    def carry[Cargo](
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        self._connections.lane = self._lane_of(parcel)
        return self._inner.carry(source, targets, size_bytes, parcel, actions, now_ns)

    def carry_few[Cargo](
        self, source: int, targets: Sequence[int], size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> list[int]:
        self._connections.lane = self._lane_of(parcel)
        return self._inner.carry_few(source, targets, size_bytes, parcel, actions, now_ns)
