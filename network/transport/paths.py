"""The network conditions (delay, round-trip time, loss) that each connection sees, from its route and any faults.

Acknowledgements need the return route, so a connection's path is down if either direction is down. Random loss of
acknowledgements is ignored, because the next acknowledgement covers a lost one.
"""

import math
from bisect import bisect_right
from collections.abc import Callable, Sequence
from functools import cached_property, partial
from typing import Final, NamedTuple

import numpy as np

from quorbit.network.arrays import BoolArray, FloatArray, IntArray
from quorbit.network.cache import Cache
from quorbit.network.delay_map import DelayMap, Snapshot
from quorbit.network.delivery.channel import Drop
from quorbit.network.delivery.faults import Impairment, NetworkFault
from quorbit.network.lazy_matrix import rows_of
from quorbit.network.transport.connection import Path
from quorbit.network.transport.silences import CUTTING_LOSS

LEAST_ROUND_TRIP_NS: Final = 1_000.0
"""The minimum round-trip time. It ensures that waiting for an acknowledgement takes time even on a route
without delay."""
_CACHED_PAIRS: Final = 1 << 14


class Phase(NamedTuple):
    """A period in which the links and the active faults, whose effects are `impairments`, stay the same."""

    begin_ns: float
    until_ns: float
    impairments: Sequence[Impairment]

    def cuts(self, source: int, target: int) -> bool:
        """Return True if a fault loses too much of a connection's data, or all of its acknowledgements."""
        return any(
            (each.loss >= CUTTING_LOSS and each.touched[source][target])
            or (each.loss >= 1 and each.touched[target][source])
            for each in self.impairments
        )


class Paths:
    """Computes the delay, round-trip time and packet loss between a sender and its receivers at any time of a run."""

    def __init__(self, delays: DelayMap, faults: Sequence[NetworkFault], loss: float, end_ns: int) -> None:
        self.delays = delays
        self.end_ns = end_ns
        self._faults = faults
        self._loss = loss
        self._snapshot: Snapshot | None = None
        self._pairs_ns: dict[tuple[int, int], tuple[float, float]] = {}
        """A cache of the delays in both directions between pairs of endpoints, according to `_snapshot`."""
        self.find_phases()

    def __deepcopy__(self, memo: object) -> Paths:
        """A copy of a connection sees the same network."""
        return self

    def find_phases(self) -> None:
        """List the times at which paths change. Call this again when `delays` have been extended."""
        end_ns, faults = self.end_ns, self._faults
        edges_ns = {*self.delays.link_changes_ns(end_ns), *(*fault.edges_ns for fault in faults)}
        self._edges_ns = [0, *sorted(edge_ns for edge_ns in edges_ns if 0 < edge_ns <= end_ns), math.inf]
        self._phases: Cache[int, Phase] = Cache(limit=64)
        self._phase = Phase(0, 0, ())
        self._routed: Cache[float, Sequence[BoolArray]] = Cache(limit=64)
        """By the beginning of a phase, the pairs that have a route in it."""

    def phase(self, at_ns: float) -> Phase:
        """Return the phase that contains `at_ns`."""
        phase = self._phase
        if not phase.begin_ns <= at_ns < phase.until_ns:
            index = max(1, bisect_right(self._edges_ns, at_ns))
            if index not in self._phases:
                begin_ns, until_ns = self._edges_ns[index - 1 : index + 1]
                found = [*fault.impairments(int(begin_ns)) for fault in self._faults]
                self._phases.put(index, Phase(begin_ns, until_ns, found))
            phase = self._phase = self._phases[index]
        return phase

    def between(self, source: int, target: int, now_ns: int, ns_per_byte: float, delay_ns: int | None = None) -> Path:
        """Return the network conditions (delay, round-trip time, loss) from `source` to `target` at `now_ns`.

        `delay_ns`, if given, is the one-way delay sampled for this message, and replaces the route's mean delay.
        """
        phase, loss = self.phase(now_ns), self._loss
        snapshot = self._snapshot_at(now_ns)
        pair_ns = self._pairs_ns.get((source, target))
        if pair_ns is None:
            pair_ns = self._pairs_ns[source, target] = _delays_ns(snapshot, source, target)
        there_ns, back_ns = pair_ns
        if there_ns < 0 or back_ns < 0:
            # The sender's timers still follow the round trip that it measured before.
            before_ns = _delays_ns(self.delays.at(max(0, int(phase.begin_ns) - 1)), source, target)
            loss, delay_ns, there_ns, back_ns = 1.0, None, max(before_ns[0], 0), max(before_ns[1], 0)
        one_way_ns, round_trip_ns = there_ns if delay_ns is None else delay_ns, there_ns + back_ns
        for each in phase.impairments:
            there, back = each.touched[source][target], each.touched[target][source]
            if there:
                loss, one_way_ns = 1 - (1 - loss) * (1 - each.loss), one_way_ns + each.delay_ns
                round_trip_ns += each.delay_ns
            if back:
                loss, round_trip_ns = 1.0 if each.loss >= 1 else loss, round_trip_ns + each.delay_ns
        later = self.later(source, target, ns_per_byte)
        round_trip_ns = max(round_trip_ns, LEAST_ROUND_TRIP_NS)
        path = Path(one_way_ns, round_trip_ns, ns_per_byte, loss, phase.until_ns, later, self.end_ns)
        if phase.impairments and 0 < loss < 1:
            path.earlier_loss = self._loss_at_start(source, target)
        return path

    def _loss_at_start(self, source: int, target: int) -> float:
        """Return the random loss at time 0, under which a warm connection is taken to have been used before."""
        loss = self._loss
        for each in self._impairments_at_start:
            if each.loss < 1 and each.touched[source][target]:
                loss = 1 - (1 - loss) * (1 - each.loss)
        return loss

    @cached_property
    def _impairments_at_start(self) -> Sequence[Impairment]:
        return [*fault.impairments(0) for fault in self._faults]

    def _snapshot_at(self, now_ns: int) -> Snapshot:
        """Return the delays at `now_ns`, and empty the cache of pairs if it is full or belongs to other delays."""
        snapshot = self.delays.at(now_ns)
        if snapshot is not self._snapshot or len(self._pairs_ns) > _CACHED_PAIRS:
            self._snapshot, self._pairs_ns = snapshot, {}
        return snapshot

    def undisturbed_until_ns(self, now_ns: int) -> float:
        """Return until when all paths stay as they are, free of loss and faults; `now_ns` if they are not so now."""
        phase = self.phase(now_ns)
        return now_ns if self._loss or phase.impairments else min(phase.until_ns, self.end_ns)

    def round_trips_ns(self, source: int, targets: Sequence[int], now_ns: int) -> list[float]:
        """Return the round-trip time to each target without faults, or 0 if there is no route in either direction."""
        snapshot, found = self._snapshot_at(now_ns), []
        for target in targets:
            pair_ns = self._pairs_ns.get((source, target))
            if pair_ns is None:
                pair_ns = self._pairs_ns[source, target] = _delays_ns(snapshot, source, target)
            there_ns, back_ns = pair_ns
            if there_ns < 0 or back_ns < 0:
                found.append(0.0)
            else:
                found.append(there_ns + back_ns if there_ns + back_ns > LEAST_ROUND_TRIP_NS else LEAST_ROUND_TRIP_NS)
        return found

    def later(self, source: int, target: int, ns_per_byte: float) -> Callable[[float], Path]:
        """Return a function that gives the network conditions from `source` to `target` at a later time."""
        return partial(self._later, source, target, ns_per_byte)

    def _later(self, source: int, target: int, ns_per_byte: float, at_ns: float) -> Path:
        # One snapshot stands for a whole phase: routes of the future take long to compute.
        return self.between(source, target, int(self.phase(at_ns).begin_ns), ns_per_byte)

    def to_many(self, source: int, targets: IntArray, now_ns: int) -> tuple[FloatArray, FloatArray, FloatArray]:
        """Return three arrays with one entry per target: the delay that faults add, the round-trip time, and the loss
        rate.

        The round-trip time is meaningless where the loss rate is 1.
        """
        snapshot = self.delays.at(now_ns)
        there_ns = back_ns = _means_ns(snapshot, snapshot.delays_from[source].take(targets), source, targets)
        if source < snapshot.delay_ns.shape[1]:
            back_ns = _means_ns(snapshot, snapshot.delay_ns[targets, source], targets, source)
        loss = np.where(np.minimum(there_ns, back_ns) < 0, 1.0, self._loss)
        added_ns, round_trip_ns = np.zeros(len(targets)), there_ns + back_ns
        for each in self.phase(now_ns).impairments:
            there, back = each.touched[source].take(targets), each.touched.to(source).take(targets)
            loss = np.where(there, 1 - (1 - loss) * (1 - each.loss), loss)
            if each.loss >= 1:
                loss[back] = 1.0
            added_ns += there * each.delay_ns
            round_trip_ns += there * each.delay_ns + back * each.delay_ns
        return added_ns, np.maximum(round_trip_ns, LEAST_ROUND_TRIP_NS), loss

    def count_affected(self, source: int, targets: IntArray | int, now_ns: int) -> None:
        """Count a message in the statistics of each fault that affects it, once per affected target."""
        for each in self.phase(now_ns).impairments:
            hit = each.touched[source][targets]
            if each.loss >= 1:
                hit = hit | each.touched.to(source)[targets]
            each.fault.affected += each.counts * int(np.count_nonzero(hit))

    def cuts(self, source: int, target: int, begin_ns: float, end_ns: float) -> list[tuple[float, float]]:
        """List the parts (begin, end) of a period in which the path is down, or a fault loses too much on it."""
        found: list[tuple[float, float]] = []
        while begin_ns < end_ns:
            phase = self.phase(begin_ns)
            if self._is_down(source, target, phase):
                goes_on = found and found[-1][1] == begin_ns
                found.append((found.pop()[0] if goes_on else begin_ns, min(phase.until_ns, end_ns)))
            begin_ns = phase.until_ns
        return found

    def _is_down(self, source: int, target: int, phase: Phase) -> bool:
        if self._loss >= 1 or phase.cuts(source, target):
            return True
        return not self.has_route(source, target, phase.begin_ns)

    def has_route(self, source: int, target: int, begin_ns: float) -> bool:
        """Return True if there are routes in both directions in the phase that begins at `begin_ns`."""
        routed = self._routed.get(begin_ns)
        if routed is None:
            routed = self._routed.put(begin_ns, rows_of(self.delays.at(int(begin_ns)).routed))
        there = routed[source]
        return bool(there[target] and (source >= len(there) or routed[target][source]))

    def why_down(self, source: int, target: int, at_ns: int) -> Drop:
        """Return why a message sent at `at_ns` was not delivered: a partition, packet loss or a missing route."""
        for each in (*self.phase(at_ns).impairments, *self.phase(self.end_ns).impairments):
            if (each.loss and each.touched[source][target]) or (each.loss >= 1 and each.touched[target][source]):
                return Drop.PARTITION if each.fault.divides else Drop.FAULT_LOSS
        routed = min(_delays_ns(self.delays.at(at_ns), source, target)) >= 0
        return Drop.LOSS if routed and self._loss else Drop.NO_ROUTE


def _delays_ns(snapshot: Snapshot, source: int, target: int) -> tuple[float, float]:
    """Return the mean delay from `source` to `target`, and the mean delay back. A negative delay means no route."""
    # Routes to clients are not computed. If `source` is a client, the return delay is taken to equal the forward delay.
    delays_from, jitter = snapshot.delays_from, snapshot.jitter
    row_ns = delays_from[source]
    back = (target, source) if source < len(row_ns) else (source, target)
    there_ns: float = row_ns.item(target)
    back_ns: float = delays_from[back[0]].item(back[1])
    if jitter is not None and there_ns >= 0 and back_ns >= 0:
        there_ns += jitter.draws.item(source, target) * jitter.mean_ns.item(source, target)
        back_ns += jitter.draws.item(*back) * jitter.mean_ns.item(*back)
    return there_ns, back_ns


def _means_ns(snapshot: Snapshot, least_ns: IntArray, source: IntArray | int, target: IntArray | int) -> FloatArray:
    """Add the mean jitter to the delays from `source` to `target`, one of which is an array; negative for no route."""
    delay_ns: FloatArray = least_ns.astype(np.float64)
    if (jitter := snapshot.jitter) is not None:
        delay_ns += (delay_ns >= 0) * jitter.draws[source, target] * jitter.mean_ns[source, target]
    return delay_ns
