"""The limits of emulated hosts on what they send: an uplink that their connections share, and a rate per connection."""

from collections import Counter
from dataclasses import dataclass, field
from heapq import heappop, heappush
from itertools import count
from typing import Any, Final, NamedTuple

import numpy as np

from quorbit.emulate.packet_forwarder import Packet
from quorbit.network.arrays import IntArray
from quorbit.network.clock import Actions, VirtualClock
from quorbit.network.delivery.channel import Drop
from quorbit.network.delivery.forwarding import UNDER_WAY, Forwarding
from quorbit.network.transport.uplinks import HostLimits

MOST_WAITING_BYTES: Final = 32_000_000
"""Limit on the packets that wait at one host. A simulation has none, and TCP's socket buffers hold far less. But a
program can send UDP at any rate."""


class _Waiting(NamedTuple):
    target: int
    packet: Packet
    actions: Actions[Any]


@dataclass
class _Uplink:
    """One host's queue. It serves connections by start-time fair queueing (Goyal, Vin and Cheng, SIGCOMM 1996).

    A single FIFO queue would put heartbeats and acknowledgements behind the whole window of a bulk transfer, which
    neither Linux nor a simulation does.
    """

    ns_per_byte: float
    waiting_bytes: int = 0
    queue: list[tuple[int, int, _Waiting]] = field(default_factory=list)
    """A heap, by the packets' start tags in bytes and then by their order of arrival."""
    served_tag: int | None = None
    """The start tag of the packet that is being sent; None while the uplink is idle."""
    finish_tags: dict[bytes, int] = field(default_factory=dict)
    """The tag at which each connection's latest packet ends."""
    paced_until_ns: dict[bytes, int] = field(default_factory=dict)
    """The time from which each connection's own rate allows its next packet."""


class HostUplinks(Forwarding):
    """Holds each packet until its sender's limits let it leave, and then passes it to the network `inner`."""

    def __init__(self, inner: Forwarding, clock: VirtualClock, limits: HostLimits) -> None:
        """`limits.mesh_factor` is not applied, because a program sends to all of its peers itself."""
        self.lost: Counter[str] = Counter()
        """Packets that found their host's queue full, or that `inner` dropped as they left it, by reason."""
        self._inner, self._clock = inner, clock
        self._uplinks = [_Uplink(ns_per_byte) for ns_per_byte in limits.uplink_ns_per_byte]
        self._connection_ns_per_byte = limits.connection_ns_per_byte
        self._arrivals = count()

    def carry[Cargo](
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        """Queue the packet `parcel` for each target. Return `UNDER_WAY` for each."""
        each = [self.carry_one(source, target, size_bytes, parcel, actions, now_ns) for target in targets.tolist()]
        return np.array(each, dtype=np.int64)

    def carry_one[Cargo](
        self, source: int, target: int, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> int:
        """Queue the packet `parcel` for `target`. Return `UNDER_WAY`; `lost` counts it if it is dropped."""
        assert isinstance(parcel, Packet), "an emulation carries nothing else"
        uplink = self._uplinks[source]
        if uplink.waiting_bytes + size_bytes > MOST_WAITING_BYTES:
            self.lost["uplink_full"] += parcel.packets
            return UNDER_WAY
        uplink.waiting_bytes += size_bytes
        if self._connection_ns_per_byte:
            connection = parcel.connection
            now_ns = max(now_ns, uplink.paced_until_ns.get(connection, 0))
            uplink.paced_until_ns[connection] = now_ns + round(size_bytes * self._connection_ns_per_byte)
        self._clock.at(now_ns, self._join, _Waiting(target, parcel, actions))
        return UNDER_WAY

    def _join(self, waiting: _Waiting, now_ns: int) -> None:
        packet = waiting.packet
        uplink, connection = self._uplinks[packet.source], packet.connection
        start_tag = max(uplink.served_tag or 0, uplink.finish_tags.get(connection, 0))
        uplink.finish_tags[connection] = start_tag + packet.size_bytes
        heappush(uplink.queue, (start_tag, next(self._arrivals), waiting))
        if uplink.served_tag is None:
            self._send_next(uplink, now_ns)

    def _send_next(self, uplink: _Uplink, now_ns: int) -> None:
        if not uplink.queue:
            uplink.served_tag = None
            uplink.finish_tags.clear()
            return
        uplink.served_tag, _, waiting = heappop(uplink.queue)
        self._clock.at(now_ns + round(waiting.packet.size_bytes * uplink.ns_per_byte), self._leave, waiting)

    def _leave(self, waiting: _Waiting, now_ns: int) -> None:
        target, packet, actions = waiting
        uplink = self._uplinks[packet.source]
        uplink.waiting_bytes -= packet.size_bytes
        due_ns = self._inner.carry_one(packet.source, target, packet.size_bytes, packet, actions, now_ns)
        if due_ns < 0 and due_ns != UNDER_WAY:
            self.lost[Drop(due_ns).name.lower()] += packet.packets
        self._send_next(uplink, now_ns)
