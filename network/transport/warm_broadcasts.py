"""A fast path that sends a block over many warm TCP connections at once, without an object for each connection.

A thousand miners have a million connections. If these are warm, keep their window while idle and lose nothing, a
message that fits into the send buffer always leaves in one flight. The reason is that `Connection._warm_up` leaves a
window of twice the message, and warms up again for a message that is more than twice as large. Arrival times then
follow from the paths alone.

A sender's broadcasts are only noted here. Once it sends anything else, they are repeated on real connections.
"""

from typing import NamedTuple

import numpy as np

from quorbit.network.arrays import FloatArray, IntArray
from quorbit.network.transport.connection import Path
from quorbit.network.transport.connections import Connections


class WarmBroadcast(NamedTuple):
    """A message to many targets. Each array has one entry per target."""

    targets: IntArray
    size_bytes: int
    now_ns: int
    start_ns: float
    """The time at which the sender's link is free for the message."""
    one_way_ns: IntArray
    round_trip_ns: FloatArray
    ns_per_byte: FloatArray


class WarmBroadcasts:
    """The broadcasts of the senders that have no `Connection` objects yet."""

    def __init__(self, connections: Connections) -> None:
        self._connections = connections
        self._sent: dict[tuple[int, int], list[WarmBroadcast]] = {}
        """By sender and lane, the broadcasts that determine the connections' state: each that was larger than all
        before it, and the latest."""
        self._idle_from_ns: dict[tuple[int, int], float] = {}

    def takes(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> bool:
        """Return True if the connections from `source` would each send the message in one flight, given no loss."""
        rules, key = self._connections.rules, (source, self._connections.lane)
        if not rules.warm or rules.restarts or -(-size_bytes // rules.segment_bytes) > rules.buffer_segments:
            return False
        if key not in self._sent:
            return not self._connections.of(source)
        return now_ns >= self._idle_from_ns[key] and np.array_equal(targets, self._sent[key][-1].targets)

    def send(self, source: int, broadcast: WarmBroadcast) -> FloatArray:
        """Note a broadcast that `takes` has accepted, and return its arrival times."""
        key = source, self._connections.lane
        sent = self._sent.setdefault(key, [])
        if len(sent) > 1 and sent[-1].size_bytes <= sent[-2].size_bytes:
            sent.pop()
        sent.append(broadcast)
        left_ns = broadcast.start_ns + broadcast.size_bytes * broadcast.ns_per_byte
        self._idle_from_ns[key] = (left_ns + np.maximum(broadcast.round_trip_ns, broadcast.one_way_ns)).max()
        return left_ns + broadcast.one_way_ns

    def open(self, source: int) -> None:
        """Create the connections of `source`, in the state in which its broadcasts have left them."""
        if not self._sent:
            return
        packets = self._connections.counters.packets
        counted = packets.sent
        for sent in self._sent.pop((source, self._connections.lane), ()):
            columns = sent.targets, sent.one_way_ns, sent.round_trip_ns, sent.ns_per_byte
            for target, *path in zip(*(column.tolist() for column in columns), strict=True):
                connection = self._connections.between(source, target, sent.now_ns)
                connection.clock_ns = max(connection.clock_ns, sent.start_ns)
                connection.send(sent.now_ns, sent.size_bytes, Path(*path))
        packets.sent = counted  # those of the broadcasts were counted when they were sent
