"""TCP or QUIC for network models in which a message's arrival time can be computed when it is sent.

`TransportChannel` replaces the channels that model transmission time, loss and faults. With connections, a loss, a
partition or an outage only delays a message. A message is dropped only if its connection gives up, is reset by a crash,
or is still down when the run ends.
"""

import math
from collections.abc import Collection, Iterable, Sequence
from typing import Final

import numpy as np

from quorbit.network.arrays import AFTER_ANY_RUN_NS, BoolArray, FloatArray, IntArray
from quorbit.network.delivery.channel import Channel, Drop
from quorbit.network.transport.connection import Connection, Path
from quorbit.network.transport.connections import Connections
from quorbit.network.transport.sender_links import SenderLinks, Turns
from quorbit.network.transport.silences import CUTTING_LOSS
from quorbit.network.transport.uplinks import Rates
from quorbit.network.transport.vectorised_votes import SparseRow
from quorbit.network.transport.warm_broadcasts import WarmBroadcast, WarmBroadcasts

ARRAYS_FROM: Final = 16
"""The number of receivers from which a message is sent with NumPy arrays, which is then faster than a loop."""


class TransportChannel(Channel):
    """Computes the time at which each message is delivered over its TCP or QUIC connection."""

    def __init__(
        self,
        latency: Channel,
        rates: Rates,
        connections: Connections,
        rng: np.random.Generator,
        links: SenderLinks | None = None,
    ) -> None:
        """Create a channel that sends messages over TCP or QUIC `connections`.

        `latency` computes each message's one-way delay, ignoring its size. `rates` gives the speeds of the links.
        `links` is None if the links have no rates, or queues of their own.
        """
        self.links = links
        self.latency = latency
        self._paths = paths = connections.paths
        self.rates = rates
        self._connections = connections
        self._segment_bytes = connections.rules.segment_bytes
        self._rng = rng
        self._members = len(paths.delays.endpoints)
        self._uplinks = connections.uplinks
        self._rows: dict[tuple[int, int], SparseRow] = {}
        self._never_crashes = ~np.isin(np.arange(self._members), list(connections.crashes_ns))
        self._warm = WarmBroadcasts(connections)

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        due_ns = self.latency.carry(source, targets, size_bytes, now_ns)
        if len(targets) >= ARRAYS_FROM and self._never_crashes[source]:
            if size_bytes <= self._segment_bytes:
                return self._send_small(source, targets, due_ns, size_bytes, now_ns)
            if (arrival_ns := self._send_warm(source, targets, due_ns, size_bytes, now_ns)) is not None:
                return arrival_ns
        return np.array(self._send_each(source, targets.tolist(), due_ns.tolist(), size_bytes, now_ns), np.int64)

    def carry_few(self, source: int, targets: Sequence[int], size_bytes: int, now_ns: int) -> list[int]:
        due_ns = self.latency.carry_few(source, targets, size_bytes, now_ns)
        return self._send_each(source, targets, due_ns, size_bytes, now_ns)

    def carry_one(self, source: int, target: int, size_bytes: int, now_ns: int) -> int:
        due_ns = self.latency.carry_one(source, target, size_bytes, now_ns)
        return self._send_each(source, (target,), (due_ns,), size_bytes, now_ns)[0]

    def lend(self, source: int, target: int, now_ns: int) -> None:
        """Bring the object of a connection up to date, so that other code can send over it until `take_back`."""
        self._warm.open(source)
        row = self._rows.get((source, self._connections.lane))
        if row is not None and self._never_crashes[target]:
            row.load(target, self._connections.between(source, target, now_ns))

    def take_back(self, source: int, target: int, lane: int, connection: Connection) -> None:
        if (row := self._rows.get((source, lane))) is not None:
            row.store(target, connection)

    def least_trips(self, source: int, targets: Sequence[int] | IntArray, size_bytes: int, now_ns: int) -> int:
        """Return how many one-way delays a message takes at least. No connection to `targets` may be lent."""
        rules = self._connections.rules
        flights = (size_bytes // rules.initial_window_bytes).bit_length()  # if each has twice the data of the last
        if flights <= 1 or (rules.warm and not rules.restarts):
            return 1
        listed = list(map(int, targets))
        for target, round_trip_ns in zip(listed, self._paths.round_trips_ns(source, listed, now_ns), strict=True):
            self.lend(source, target, now_ns)
            if not self._connections.between(source, target, now_ns).starts_slowly(now_ns, round_trip_ns):
                return 1
        return 2 * flights - 1

    def line_up_at_links(
        self, source: int, targets: Sequence[int], blocked: Collection[int], size_bytes: int, now_ns: int
    ) -> Turns | None:
        """Queue the copies of a message at the links over which they leave `source`; see `SenderLinks.line_up`."""
        if self.links is None:
            return None
        return self.links.line_up(source, targets, blocked, size_bytes, self.rates.of(source, now_ns)[0], now_ns)

    def _send_each(
        self, source: int, targets: Sequence[int], ideal_ns: Sequence[int], size_bytes: int, now_ns: int
    ) -> list[int]:
        """Send a copy of a message to each target, and return the arrival times, or `Drop` codes for lost copies.

        `ideal_ns` holds the time at which each copy would arrive if only latency delayed it.
        """
        self._warm.open(source)
        paths, connections, large = self._paths, self._connections, size_bytes > self._segment_bytes
        if paths.phase(now_ns).impairments:
            paths.count_affected(source, np.array(targets, np.int64), now_ns)
        own_ns_per_byte, rates = self.rates.of(source, now_ns)
        copy_ns = own_ns_per_byte * size_bytes
        blocked = connections.blocked(source, targets, ideal_ns, now_ns) if copy_ns or self.links else ()
        turns = self.line_up_at_links(source, targets, blocked, size_bytes, now_ns)
        leaving, turn = len(targets) - len(blocked), 0
        wait_ns = self._reserve(source, size_bytes, copy_ns, leaving, len(blocked), now_ns) if copy_ns else 0.0
        # Copies that fit in one packet leave one after another; larger ones share the sender's link equally.
        turn_ns, until_ns = 0.0 if large else copy_ns, self._shortcuts_until_ns(source, large, now_ns)
        round_trips_ns = paths.round_trips_ns(source, targets, now_ns) if until_ns > now_ns else [0.0] * len(targets)
        opened, found, is_behind = connections.of(source), list[int](), source in connections.behind_until_ns
        for index, target in enumerate(targets):
            one_way_ns, ns_per_byte, waits_ns = ideal_ns[index] - now_ns, rates.item(target), wait_ns + turn * turn_ns
            round_trip_ns, left_ns = round_trips_ns[index], None
            if target in blocked:  # when it leaves at last, it is one among all
                shared_ns_per_byte = own_ns_per_byte * len(targets)
            else:
                shared_ns_per_byte, turn = own_ns_per_byte * leaving, turn + 1
            if turns is not None:
                waits_ns = max(waits_ns, turns.waits_ns[index])
                shared_ns_per_byte = max(shared_ns_per_byte, turns.ns_per_byte[index])
            if round_trip_ns:
                connection = opened.get(target) or connections.between(source, target, now_ns)
                if large:
                    slower = ns_per_byte if ns_per_byte > shared_ns_per_byte else shared_ns_per_byte
                    left_ns = connection.send_idle(now_ns, waits_ns, size_bytes, round_trip_ns, slower, until_ns)
                    if connection.restarted_messages:
                        connections.counters.take_counts(connection)
                elif now_ns >= connection.sparse_from_ns:
                    left_ns = connection.send_sparse(now_ns, round_trip_ns, until_ns)
            if left_ns is None:
                path = paths.between(source, target, now_ns, ns_per_byte, one_way_ns)
                found.append(self._send(source, target, size_bytes, now_ns, path, waits_ns, shared_ns_per_byte))
                continue
            takes_ns = size_bytes * ns_per_byte
            arrival_ns = left_ns + one_way_ns if large else left_ns + (one_way_ns + waits_ns) + takes_ns
            if arrival_ns > connection.delivered_ns or connection.rules.quic:
                connection.delivered_ns = arrival_ns
            held = is_behind and connections.joins_backlog(source, target, ideal_ns[index], connection.delivered_ns)
            found.append(self._due_ns(large, now_ns, connection.delivered_ns, one_way_ns + takes_ns, held))
        self._note_unsent(blocked, targets, found, now_ns)
        if large and copy_ns:
            arriving = sum(0 <= due_ns <= paths.end_ns for due_ns in found)
            self._uplinks.count_waits(source, self.parcel, arriving, wait_ns + copy_ns * leaving)
        return found

    def _note_unsent(
        self, blocked: Collection[int], targets: Iterable[int], due_ns: Iterable[int], now_ns: int
    ) -> None:
        """Set `unsent` to those of the `blocked` targets that get no copy within the run."""
        self.unsent = blocked and {
            target
            for target, at_ns in zip(targets, due_ns, strict=True)
            if target in blocked and (not 0 <= at_ns <= self._paths.end_ns or self._connections.is_down(target, now_ns))
        }

    def _reserve(self, source: int, size_bytes: int, copy_ns: float, leaving: int, blocked: int, now_ns: int) -> float:
        """Reserve the link of `source` for the copies that can leave, and return how long the first of them waits."""
        if blocked:
            self._uplinks.count_work(source, size_bytes * blocked, copy_ns * blocked)
        small = size_bytes <= self._segment_bytes
        return self._uplinks.reserve(source, size_bytes * leaving, copy_ns * leaving, now_ns, small=small)

    def _shortcuts_until_ns(self, source: int, large: bool, now_ns: int) -> float:
        """Return until when the messages of `source` need no `Path`, because nothing disturbs its connections.

        The result is `now_ns` if they need one now. A shortcut gives the same arrival times as `_send`.
        """
        connections = self._connections
        if connections.crashes_ns or (source, connections.lane) in self._rows:
            return now_ns
        return now_ns if large and not connections.rules.sends_at_once else self._paths.undisturbed_until_ns(now_ns)

    def _send_warm(
        self, source: int, targets: IntArray, ideal_ns: IntArray, size_bytes: int, now_ns: int
    ) -> IntArray | None:
        """Send a large message to many targets with arrays. Returns None if `WarmBroadcasts` cannot take it."""
        paths = self._paths
        start_ns = now_ns + self._uplinks.wait_ns(source, now_ns)
        if start_ns >= self._shortcuts_until_ns(source, True, now_ns):
            return None
        if not self._warm.takes(source, targets, size_bytes, now_ns):
            return None
        if self.links is not None and not self.links.are_idle(source, start_ns):
            return None
        _, round_trip_ns, loss = paths.to_many(source, targets, now_ns)
        if loss.any():
            return None
        own_ns_per_byte, rates = self.rates.of(source, now_ns)
        takes_ns = own_ns_per_byte * size_bytes * len(targets)
        wait_ns = self._uplinks.reserve(source, size_bytes * len(targets), takes_ns, now_ns, small=False)
        self.unsent = ()
        one_way_ns, ns_per_byte = ideal_ns - now_ns, rates.take(targets)
        slower_ns = np.maximum(ns_per_byte, own_ns_per_byte * len(targets))
        if (turns := self.line_up_at_links(source, targets.tolist(), (), size_bytes, now_ns)) is not None:
            slower_ns = np.maximum(slower_ns, turns.ns_per_byte)
        sent = WarmBroadcast(targets, size_bytes, now_ns, start_ns, one_way_ns, round_trip_ns, slower_ns)
        arrival_ns, idle_ns = self._warm.send(source, sent), one_way_ns + size_bytes * ns_per_byte
        delay_ns, counted = np.maximum(arrival_ns - now_ns, idle_ns), arrival_ns <= paths.end_ns
        self._connections.counters.count_large(delay_ns[counted], idle_ns[counted])
        self._connections.counters.packets.sent += len(targets) * self._connections.rules.packets(size_bytes)
        self._uplinks.count_waits(source, self.parcel, int(counted.sum()), wait_ns + takes_ns)
        rounded_ns = np.where(counted, np.rint(delay_ns), np.ceil(np.minimum(delay_ns, AFTER_ANY_RUN_NS)))
        return rounded_ns.astype(np.int64) + now_ns

    def _send(
        self,
        source: int,
        target: int,
        size_bytes: int,
        now_ns: int,
        path: Path,
        wait_ns: float,
        shared_ns_per_byte: float = 0.0,
        *,
        lost: bool = False,
    ) -> int:
        """Send a message from `source` to `target` over TCP or QUIC, and return its arrival time or a `Drop` code.

        The message first queues for `wait_ns` at the sender's link. Set `lost` to make its first packet get lost.
        """
        connections = self._connections
        crashes = source in connections.crashes_ns or target in connections.crashes_ns
        if crashes and connections.is_down(target, now_ns):
            self._uplinks.count_unsent(source, size_bytes)
            due_ns = now_ns + round(path.delay_ns)
            return int(Drop.RESET) if connections.restarts_between(target, now_ns, due_ns) else due_ns
        connection = connections.between(source, target, now_ns)
        row = None if crashes or not self._rows else self._rows.get((source, connections.lane))
        if row is not None:
            row.load(target, connection)
        idle_ns, large = path.delay_ns + size_bytes * path.ns_per_byte, size_bytes > self._segment_bytes
        ideal_ns = now_ns + path.delay_ns
        if not large:
            path.delay_ns += wait_ns
        # The copies of a broadcast share the sender's link, so each byte takes at least `shared_ns_per_byte`.
        elif shared_ns_per_byte:
            connection.clock_ns = max(connection.clock_ns, now_ns + wait_ns)
            path.ns_per_byte = max(path.ns_per_byte, shared_ns_per_byte)
            path.later = self._paths.later(source, target, path.ns_per_byte)
        arrival_ns = self._transmit(source, target, connection, size_bytes, now_ns, path, lost)
        if row is not None:
            row.store(target, connection)
        if connection.retransmitted_bytes or connection.restarted_messages:
            connections.counters.take_counts(connection)
        if connection.stalls:
            connections.take_stalls(source, target, connection)
        if connection.unsent_bytes:
            self._uplinks.count_unsent(source, min(size_bytes, connection.unsent_bytes))
        if arrival_ns == math.inf:
            self._uplinks.count_unsent(source, size_bytes)
            return int(connections.why_lost(source, target, now_ns))
        if crashes and self._is_reset(source, target, now_ns, arrival_ns, path):
            crash_ns = min(connections.next_crash_ns(source, now_ns), connections.next_crash_ns(target, now_ns))
            unsent_share = (arrival_ns - crash_ns) / max(1.0, arrival_ns - now_ns - wait_ns)
            self._uplinks.count_unsent(source, size_bytes * min(1.0, unsent_share))
            return int(Drop.RESET)
        held = connections.joins_backlog(source, target, ideal_ns, arrival_ns)
        return self._due_ns(large, now_ns, arrival_ns, idle_ns, held)

    def _transmit(
        self, source: int, target: int, connection: Connection, size_bytes: int, now_ns: int, path: Path, lost: bool
    ) -> float:
        """Give a message to its connection. A subclass may first check that its arrival can be computed."""
        return connection.send(now_ns, size_bytes, path, lost=lost)

    def _due_ns(self, large: bool, now_ns: int, arrival_ns: float, idle_ns: float, held: bool) -> int:
        """Count a message that takes `idle_ns` on an idle route, unless a cut `held` it up, and round its arrival."""
        # A later route may be shorter, but the lower bounds know only the route at the time of sending.
        delay_ns = arrival_ns - now_ns
        if idle_ns > delay_ns:
            delay_ns = idle_ns
        if arrival_ns > self._paths.end_ns:
            return now_ns + math.ceil(min(delay_ns, AFTER_ANY_RUN_NS))
        if not held:
            self._connections.counters.count(large, 1, delay_ns, idle_ns)
        return now_ns + round(delay_ns)

    def _is_reset(self, source: int, target: int, now_ns: int, arrival_ns: float, path: Path) -> bool:
        """Return True if a message sent at `now_ns`, and due at `arrival_ns`, is lost because of a crash.

        This happens if the sender crashes before the message has left, or if the receiver restarts before the message
        arrives.
        """
        connections, left_ns = self._connections, arrival_ns - path.delay_ns
        crash_ns = connections.next_crash_ns(source, now_ns)
        return crash_ns < min(left_ns, path.end_ns) or connections.restarts_between(target, now_ns, arrival_ns)

    def _send_small(self, source: int, targets: IntArray, ideal_ns: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        """Send a one-packet message to each of `targets`. Returns each arrival time, or a negative `Drop` code for a
        loss.

        `ideal_ns` has the arrival times that the network's latency alone would give.
        """
        # Lightly used connections are handled together with array operations, and all others one by one.
        self._warm.open(source)
        paths, row = self._paths, self._row(source)
        ns_per_byte = self.rates.of(source, now_ns)[1].take(targets)
        paths.count_affected(source, targets, now_ns)
        added_ns, round_trip_ns, loss = paths.to_many(source, targets, now_ns)
        sparse = row.ready(targets, now_ns) & (loss < 1) & self._never_crashes.take(targets)
        suspects = ~sparse | (loss >= CUTTING_LOSS)
        waits_ns, blocked = self._line_up(source, targets, ideal_ns, suspects, size_bytes, now_ns)
        lost = sparse & (self._rng.random(len(targets)) < loss if loss.any() else False)
        sparse ^= lost
        idle_ns = (ideal_ns - now_ns) + added_ns + size_bytes * ns_per_byte
        arrival_ns = row.send(targets, sparse, now_ns, idle_ns + waits_ns, round_trip_ns, paths.phase(now_ns).until_ns)
        delay_ns = np.minimum(np.maximum(arrival_ns - now_ns, idle_ns), AFTER_ANY_RUN_NS)
        due_ns: IntArray = np.rint(delay_ns).astype(np.int64) + now_ns
        counted = sparse & (arrival_ns <= paths.end_ns)
        if (until_ns := self._connections.behind_until_ns.get(source)) is not None:
            for index in (sparse & (ideal_ns < until_ns.take(targets))).nonzero()[0].tolist():
                self._connections.joins_backlog(source, targets.item(index), ideal_ns.item(index), due_ns.item(index))
                counted[index] = False
        sums_ns = float(delay_ns[counted].sum()), float(idle_ns[counted].sum())
        self._connections.counters.count(False, int(np.count_nonzero(counted)), *sums_ns)
        for index in (~sparse).nonzero()[0].tolist():
            target = targets.item(index)
            path = paths.between(source, target, now_ns, ns_per_byte.item(index), ideal_ns.item(index) - now_ns)
            wait_ns = waits_ns.item(index)
            due_ns[index] = self._send(source, target, size_bytes, now_ns, path, wait_ns, lost=lost.item(index))
        self._connections.counters.packets.sent += int(np.count_nonzero(sparse))
        self._note_unsent(blocked, targets.tolist(), due_ns.tolist(), now_ns)
        return due_ns

    def _line_up(
        self, source: int, targets: IntArray, ideal_ns: IntArray, suspects: BoolArray, size_bytes: int, now_ns: int
    ) -> tuple[FloatArray, Collection[int]]:
        """Return how long each copy of a one-packet message waits for the link, and which `suspects` are blocked."""
        copy_ns, turns = self.rates.of(source, now_ns)[0] * size_bytes, np.arange(len(targets))
        blocked: Collection[int] = ()
        if (copy_ns or self.links) and suspects.any():
            blocked = self._connections.blocked(source, targets[suspects].tolist(), ideal_ns[suspects].tolist(), now_ns)
        if blocked:
            leaves = ~np.isin(targets, list(blocked))
            turns = leaves.cumsum() - leaves
        wait_ns = self._reserve(source, size_bytes, copy_ns, len(targets) - len(blocked), len(blocked), now_ns)
        waits_ns = wait_ns + turns * copy_ns
        at_links = self.line_up_at_links(source, targets.tolist(), blocked, size_bytes, now_ns)
        return waits_ns if at_links is None else np.maximum(waits_ns, at_links.waits_ns), blocked

    def _row(self, source: int) -> SparseRow:
        key = source, self._connections.lane
        if key not in self._rows:
            row = self._rows[key] = SparseRow(self._connections.rules, self._members)
            for target, connection in self._connections.of(source).items():
                row.store(target, connection)
        return self._rows[key]
