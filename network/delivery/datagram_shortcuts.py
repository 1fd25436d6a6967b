"""The shortcuts of the `full` model for copies that are sent without connections, such as shreds.

A calm message (`calm_traffic`) takes one step. Any other is queued link by link, and skips the links that cannot queue
it (`link_skipping`). Unlike a transport's bursts, a datagram can have any size, so a long one skips nothing.
"""

from typing import Final

from quorbit.network.clock import Actions, VirtualClock
from quorbit.network.delay_map import DelayMap
from quorbit.network.delivery.calm_traffic import CalmTraffic
from quorbit.network.delivery.channel import Channel, Propagation, Transmission
from quorbit.network.delivery.forwarding import HopByHop
from quorbit.network.delivery.meter import Meter
from quorbit.network.delivery.queued_links import Fabric

LARGEST_BURST_BYTES: Final = 65_536
"""A datagram up to this size is no coarser than the bursts of a transport."""


class DatagramShortcuts(HopByHop):
    """Chooses the way of each message when it enters the links."""

    def __init__(
        self, clock: VirtualClock, fabric: Fabric, delays: DelayMap, channel: Channel, meter: Meter | None
    ) -> None:
        super().__init__(fabric, channel, meter)
        assert fabric.skipping is not None, "both shortcuts go together"
        self._skipping = fabric.skipping
        self._skipping.burst_bytes = LARGEST_BURST_BYTES
        self._calm = CalmTraffic(clock, fabric, delays)
        self._idle_routes = Transmission(Propagation(delays), delays)

    def _enter[Cargo](self, copies: tuple[int, list[int], int, Cargo, Actions[Cargo]], now_ns: int) -> None:
        source, targets, size_bytes, parcel, actions = copies
        fabric = self._fabric
        # No connection says when a pair has fallen silent, so all pairs release their links when the network is empty.
        copies_under_way = fabric.counters.missing(under_way=0)
        if not copies_under_way:
            self._skipping.release_all()
        fabric.apply_postponed_change()
        is_calm = self._calm.offer(source, targets, size_bytes, now_ns)
        if not is_calm:
            super()._enter(copies, now_ns)
            return
        arrivals_ns = self._idle_routes.carry_few(source, targets, size_bytes, now_ns)
        for target, due_ns in zip(targets, arrivals_ns, strict=True):
            fabric.bring(target, size_bytes, parcel, actions, due_ns)
