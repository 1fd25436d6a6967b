"""Connections as a channel, for networks in which the arrival of a message can be computed when it is sent.

This channel takes the place of those for transmission, loss and faults. A loss, a partition or an outage delays a
message. It is dropped only if its connection gives up, is reset by a crash, or is still down when the run ends.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Final

import numpy as np

from quorbit.network.arrays import AFTER_ANY_RUN_NS, IntArray
from quorbit.network.delivery.channel import Channel, Drop
from quorbit.network.transport.connection import Path
from quorbit.network.transport.connections import Connections
from quorbit.network.transport.paths import Paths
from quorbit.network.transport.sparse import SparseRow
from quorbit.network.transport.uplinks import Rates, Uplinks

ARRAYS_FROM: Final = 16
"""Number of receivers from which a small message is faster to send with arrays."""


class TransportChannel(Channel):
    """Computes when a message is delivered over its connection; see `Channel`."""

    def __init__(
        self, latency: Channel, paths: Paths, rates: Rates, connections: Connections, rng: np.random.Generator
    ) -> None:
        """`latency` gives the one-way delay of each message, whatever its size."""
        self._latency = latency
        self._paths = paths
        self._rates = rates
        self._connections = connections
        self._segment_bytes = connections.rules.segment_bytes
        self._rng = rng
        self._members = len(paths.plan.endpoints)
        self._uplinks = Uplinks(self._members)
        self._rows: dict[tuple[int, int], SparseRow] = {}
        self._never_crashes = ~np.isin(np.arange(self._members), list(connections.crashes_ns))

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        """See `Channel.carry`."""
        due_ns = self._latency.carry(source, targets, size_bytes, now_ns)
        if size_bytes <= self._segment_bytes and len(targets) >= ARRAYS_FROM and self._never_crashes[source]:
            return self._send_small(source, targets, due_ns, size_bytes, now_ns)
        return np.array(self._send_each(source, targets.tolist(), due_ns.tolist(), size_bytes, now_ns), np.int64)

    def carry_few(self, source: int, targets: Sequence[int], size_bytes: int, now_ns: int) -> list[int]:
        """See `Channel.carry_few`."""
        due_ns = self._latency.carry_few(source, targets, size_bytes, now_ns)
        return self._send_each(source, targets, due_ns, size_bytes, now_ns)

    def carry_one(self, source: int, target: int, size_bytes: int, now_ns: int) -> int:
        """See `Channel.carry_one`."""
        due_ns = self._latency.carry_one(source, target, size_bytes, now_ns)
        return self._send_each(source, (target,), (due_ns,), size_bytes, now_ns)[0]

    def _send_each(
        self, source: int, targets: Sequence[int], ideal_ns: Sequence[int], size_bytes: int, now_ns: int
    ) -> list[int]:
        """Send a copy to each target. Small copies leave one after another; large ones share the link equally."""
        own_ns_per_byte, ns_per_byte = self._rates.of(source, now_ns)
        between, small = self._paths.between, size_bytes <= self._segment_bytes
        if self._paths.phase(now_ns).impairments:
            self._paths.count_affected(source, np.array(targets, np.int64), now_ns)
        wait_ns = step_ns = shared_ns_per_byte = 0.0
        if own_ns_per_byte:
            copy_ns = own_ns_per_byte * size_bytes
            wait_ns = self._uplinks.reserve(source, copy_ns * len(targets), now_ns, small=small)
            step_ns, shared_ns_per_byte = (copy_ns, 0.0) if small else (0.0, own_ns_per_byte * len(targets))
        found = []
        for index, (target, at_ns) in enumerate(zip(targets, ideal_ns, strict=True)):
            path = between(source, target, now_ns, max(ns_per_byte.item(target), shared_ns_per_byte), at_ns - now_ns)
            if small:
                path.delay_ns += wait_ns + index * step_ns
            found.append(self._send(source, target, size_bytes, now_ns, path, 0.0 if small else wait_ns))
        return found

    def _send(
        self, source: int, target: int, size_bytes: int, now_ns: int, path: Path, wait_ns: float, *, lost: bool = False
    ) -> int:
        """Send one copy, which can begin to leave after `wait_ns`, and return its due time or why it is dropped."""
        connections = self._connections
        crashes = source in connections.crashes_ns or target in connections.crashes_ns
        if crashes and connections.is_down(target, now_ns):
            due_ns = now_ns + round(path.delay_ns)
            return due_ns if connections.is_down(target, due_ns) else int(Drop.RESET)
        connection = connections.between(source, target, now_ns)
        row = None if crashes or not self._rows else self._rows.get((source, connections.lane))
        if row is not None:
            row.load(target, connection)
        if wait_ns:
            connection.clock_ns = max(connection.clock_ns, now_ns + wait_ns)
        arrival_ns = connection.send(now_ns, size_bytes, path, lost=lost)
        if row is not None:
            row.store(target, connection)
        if connection.retransmitted_bytes:
            connections.account.retransmitted_bytes += connection.retransmitted_bytes
            connection.retransmitted_bytes = 0.0
        if arrival_ns == math.inf:
            return int(self._paths.why_down(source, target, now_ns))
        if crashes and self._is_reset(source, target, now_ns, arrival_ns, path):
            return int(Drop.RESET)
        # A later route may be shorter, but the lower bounds know only the route at the time of sending.
        least_ns = path.delay_ns + size_bytes * path.ns_per_byte if path.loss < 1 else 0.0
        return now_ns + round(min(max(arrival_ns - now_ns, least_ns), AFTER_ANY_RUN_NS))

    def _is_reset(self, source: int, target: int, now_ns: int, arrival_ns: float, path: Path) -> bool:
        """Return whether the sender crashes before a message has left, or the receiver restarts before it arrives."""
        connections = self._connections
        if connections.next_crash_ns(source, now_ns) < arrival_ns - path.delay_ns:
            return True
        return connections.next_crash_ns(target, now_ns) <= arrival_ns and not connections.is_down(target, arrival_ns)

    def _send_small(self, source: int, targets: IntArray, ideal_ns: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        """Do what `_send_each` does for a message of one segment, with arrays wherever it is a sparse one."""
        paths, row = self._paths, self._row(source)
        own_ns_per_byte, ns_per_byte = self._rates.of(source, now_ns)
        ns_per_byte = ns_per_byte.take(targets)
        copy_ns = own_ns_per_byte * size_bytes
        wait_ns = self._uplinks.reserve(source, copy_ns * len(targets), now_ns, small=True)
        waits_ns = wait_ns + np.arange(len(targets)) * copy_ns
        paths.count_affected(source, targets, now_ns)
        added_ns, round_trip_ns, loss = paths.to_many(source, targets, now_ns)
        sparse = row.ready(targets, now_ns) & (loss < 1) & self._never_crashes.take(targets)
        lost = sparse & (self._rng.random(len(targets)) < loss if loss.any() else False)
        sparse ^= lost
        travel_ns = (ideal_ns - now_ns) + added_ns + waits_ns + size_bytes * ns_per_byte
        arrival_ns = row.send(targets, sparse, now_ns, travel_ns, round_trip_ns, paths.phase(now_ns).until_ns)
        due_ns: IntArray = np.rint(np.clip(arrival_ns - now_ns, travel_ns, AFTER_ANY_RUN_NS)).astype(np.int64) + now_ns
        for index in np.flatnonzero(~sparse).tolist():
            target = targets.item(index)
            path = paths.between(source, target, now_ns, ns_per_byte.item(index), ideal_ns.item(index) - now_ns)
            path.delay_ns += waits_ns.item(index)
            due_ns[index] = self._send(source, target, size_bytes, now_ns, path, 0.0, lost=lost.item(index))
        return due_ns

    def _row(self, source: int) -> SparseRow:
        key = source, self._connections.lane
        if key not in self._rows:
            row = self._rows[key] = SparseRow(self._connections.rules, self._members)
            for target, connection in self._connections.of(source).items():
                row.store(target, connection)
        return self._rows[key]
