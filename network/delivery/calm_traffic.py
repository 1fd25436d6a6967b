"""Lets a message pass without a look at its links, while no link of the network can have a long queue.

One imaginary link carries every copy, each at the rate of its route's slowest link. So no real link has
a longer queue. A message that even this link would hardly delay is *calm*. It takes its route's delay and the time of
its own data, and is counted on its links in bulk.

That leaves out its wait behind other copies, and the time in which each relay receives a packet. The limits below
bound both.
"""

from collections.abc import Sequence
from typing import Final

import numpy as np

from quorbit.network.arrays import IntArray
from quorbit.network.clock import VirtualClock
from quorbit.network.delay_map import DelayMap, Snapshot
from quorbit.network.delivery.link_table import LinkTable
from quorbit.network.delivery.queued_links import Fabric

CALM_SHARE: Final = 0.02
"""The share of its median delay within which a calm message has left the imaginary link."""
LONGEST_PACKET_NS: Final = 2_000
"""The longest time that a link may take for one packet of a calm message. Light covers 600 m in it."""


class CalmTraffic:
    """The queue of the imaginary link. On fibre nothing is calm, since a route's single link is quickly checked."""

    def __init__(self, clock: VirtualClock, fabric: Fabric, delays: DelayMap) -> None:
        assert fabric.skipping is not None, "a fabric without shortcuts times each copy at each link"
        self._clock = clock
        self._delays = delays
        self._table = fabric.wiring if isinstance(fabric.wiring, LinkTable) else None
        self._hazards = fabric.skipping.hazards
        self._mtu = fabric.mtu_bytes
        self._free_ns = 0.0
        """When the imaginary link will have sent all that it has."""

    @property
    def is_idle(self) -> bool:
        """True if the imaginary link has sent all that it was given."""
        return self._free_ns <= self._clock.now_ns

    def add(self, takes_ns: float) -> float:
        """Queue data that occupies a link for `takes_ns` at the imaginary link, and return how long it stays there."""
        now_ns = self._clock.now_ns
        self._free_ns = max(self._free_ns, now_ns) + takes_ns
        return self._free_ns - now_ns

    def offer(
        self, source: int, targets: Sequence[int] | IntArray, wire_bytes: int, leaves_ns: float, trips: int = 1
    ) -> bool:
        """Queue the copies of a message at the imaginary link. If they are calm, count them and return True.

        The message has left its sender by `leaves_ns`, and is then under way for at most `trips` one-way delays.
        """
        if self._table is None or not len(targets):
            return False
        now_ns = self._clock.now_ns
        snapshot = self._delays.at(now_ns)
        slowest_ns_per_byte = max(snapshot.rates_from[source].take(targets).tolist())
        # The copies load the links whether they are calm or not, so they are queued before any test.
        queue_ns = self.add(len(targets) * wire_bytes * slowest_ns_per_byte)
        may_overflow = queue_ns > self._table.least_buffer_ns
        if may_overflow:
            return False
        packet_ns = min(wire_bytes, self._mtu) * slowest_ns_per_byte
        if packet_ns > LONGEST_PACKET_NS:
            return False
        shortest_ns, median_ns, longest_ns = _spread_ns(snapshot.delays_from[source].take(targets))
        lacks_route = shortest_ns < 0
        waits_long = queue_ns > CALM_SHARE * median_ns
        if lacks_route or waits_long or _has_jitter(snapshot, source, targets):
            return False
        arrived_by_ns = leaves_ns + trips * longest_ns + queue_ns
        if self._hazards.between(now_ns, arrived_by_ns):  # a link may lose the message meanwhile
            return False
        self._table.count_routed(snapshot, source, targets, wire_bytes)
        return True


def _spread_ns(delays_ns: IntArray) -> tuple[int, int, int]:
    """Return the minimum, the median and the maximum. It sorts `delays_ns`."""
    delays_ns.sort()
    return delays_ns.item(0), delays_ns.item((len(delays_ns) - 1) // 2), delays_ns.item(-1)


def _has_jitter(snapshot: Snapshot, source: int, targets: Sequence[int] | IntArray) -> bool:
    return snapshot.jitter is not None and bool(snapshot.jitter.draws[source, np.asarray(targets)].any())
