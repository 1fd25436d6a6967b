"""Point-to-point delivery between endpoints: directly at the time that a channel computes, or hop by hop over links.

The layer above (`spreading.dissemination`) decides how broadcasts spread. The layer below (`channel`) decides the delay
or loss of each copy.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from bisect import bisect_left
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Final

import numpy as np

from quorbit.network.arrays import IntArray
from quorbit.network.clock import Actions, Cargo, VirtualClock
from quorbit.network.delivery.channel import Channel
from quorbit.network.delivery.meter import Meter

if TYPE_CHECKING:
    from quorbit.network.delivery.queued_links import Fabric  # brings scipy, and a scenario is read without it

UNDER_WAY: Final = -100
"""Placeholder for the arrival time of a copy whose fate is not yet known, such as one that travels hop by hop."""

Count = Callable[[int, Any, Any, int, int], None]
"""Callback `count(source, targets, due_ns, size_bytes, now_ns)` for every message sent. `targets` and `due_ns` are
arrays, or ints for a single target."""


class Forwarding(ABC):
    """Delivers messages from one endpoint to others."""

    @abstractmethod
    def carry(
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        """Send a copy to each target, and call `actions[target](parcel, due_ns)` when it arrives.

        Returns int64[targets]: the arrival time, a `Drop` code if the copy is lost at once, or `UNDER_WAY` if it is not
        yet known.
        """

    def carry_few(
        self, source: int, targets: Sequence[int], size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> list[int]:
        """Send a copy to each of a few targets and return the arrival times. Override it to avoid the overhead of numpy
        arrays."""
        few = np.array(targets, np.int64)
        due_ns: list[int] = self.carry(source, few, size_bytes, parcel, actions, now_ns).tolist()
        return due_ns

    def carry_one(
        self, source: int, target: int, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> int:
        """Send a copy to one target and return its arrival time."""
        return self.carry_few(source, (target,), size_bytes, parcel, actions, now_ns)[0]

    def announce(
        self,
        source: int,
        targets: Sequence[int],
        size_bytes: int,
        parcel: Cargo,
        actions: Actions[Cargo],
        now_ns: int,
        deaf: Sequence[bool],
        first_ns: list[int] | None,
    ) -> None:
        """Send an announcement to a few targets. Implementations may skip delivering redundant copies, but must count
        them all.

        `deaf[target]` is true if the target will ignore the announcement. `first_ns`, if given, has each target's
        earliest announcement so far and is updated; later copies are redundant.
        """
        self.carry_few(source, targets, size_bytes, parcel, actions, now_ns)


class Direct(Forwarding):
    """Delivers each copy at the arrival time that the channel computes, without simulating individual links."""

    def __init__(
        self,
        clock: VirtualClock,
        channel: Channel,
        count: Count | None = None,
        meter: Meter | None = None,
        *,
        idle_below_bytes: float = 0,
    ) -> None:
        """Set up direct delivery. Redundant announcements smaller than `idle_below_bytes` are counted but not
        delivered.

        That shortcut is valid only if no replica is ever down, no message is lost, `count` is None, and such small
        messages delay no others. 0 is always valid.
        """
        assert not (idle_below_bytes and count), "whoever counts passages wants to see them all"
        self.copies = 0
        """Copies sent so far."""
        self._meter = meter
        self._clock = clock
        self._channel = channel
        self._due_ns_of_few = channel.carry_few
        self._due_ns_of_one = channel.carry_one
        self._count = count
        self._idle_below_bytes = idle_below_bytes

    def carry(
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        """Count and schedule a copy for each target. Return the arrival times or `Drop` codes."""
        due_ns = self._channel.carry(source, targets, size_bytes, now_ns)
        self.copies += len(targets)
        meter = self._meter
        if meter is not None:
            meter.send(source, size_bytes * len(targets), now_ns)
            meter.came_together[targets] += size_bytes * (due_ns >= 0)
        if self._count is not None:
            self._count(source, targets, due_ns, size_bytes, now_ns)
        self._bring(targets, due_ns, parcel, actions)
        return due_ns

    def _bring(self, targets: IntArray, due_ns: IntArray, parcel: Cargo, actions: Actions[Cargo]) -> None:
        """Schedule the delivery of every copy that was not dropped."""
        order = due_ns.argsort(kind="stable")
        times_ns = due_ns[order].tolist()
        if times_ns and times_ns[0] < 0:
            dropped = bisect_left(times_ns, 0)
            order, times_ns = order[dropped:], times_ns[dropped:]
        self._clock.schedule(times_ns, [actions[target] for target in targets[order].tolist()], parcel)

    def carry_few(
        self, source: int, targets: Sequence[int], size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> list[int]:
        """Count and schedule a copy for each of a few targets, without numpy. Return the arrival times or
        `Drop` codes."""
        due_ns = self._due_ns_of_few(source, targets, size_bytes, now_ns)
        for target, at_ns in zip(targets, due_ns, strict=True):
            self._bring_one(source, target, at_ns, size_bytes, parcel, actions, now_ns)
        return due_ns

    def carry_one(
        self, source: int, target: int, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> int:
        """Count and schedule a copy for one target. Return its arrival time or `Drop` code."""
        due_ns = self._due_ns_of_one(source, target, size_bytes, now_ns)
        self._bring_one(source, target, due_ns, size_bytes, parcel, actions, now_ns)
        return due_ns

    def _bring_one(
        self,
        source: int,
        target: int,
        due_ns: int,
        size_bytes: int,
        parcel: Cargo,
        actions: Actions[Cargo],
        now_ns: int,
    ) -> None:
        """Count one copy, and schedule its delivery unless it was dropped."""
        self.copies += 1
        meter = self._meter
        if meter is not None:
            meter.send(source, size_bytes, now_ns)
        if self._count is not None:
            self._count(source, target, due_ns, size_bytes, now_ns)
        if due_ns >= 0:
            if meter is not None:
                meter.came[target] += size_bytes
            self._clock.schedule_one(due_ns, actions[target], parcel)

    def announce(
        self,
        source: int,
        targets: Sequence[int],
        size_bytes: int,
        parcel: Cargo,
        actions: Actions[Cargo],
        now_ns: int,
        deaf: Sequence[bool],
        first_ns: list[int] | None,
    ) -> None:
        """Count all copies of an announcement, but schedule only those that are not redundant. In gossip, most are
        redundant."""
        if size_bytes >= self._idle_below_bytes:
            self.carry_few(source, targets, size_bytes, parcel, actions, now_ns)
            return
        clock, idle = self._clock, len(targets)
        self.copies += idle
        if self._meter is not None:
            self._meter.send(source, size_bytes * idle, now_ns)
            self._meter.come(targets, size_bytes)
        listening = [target for target in targets if not deaf[target]]
        if listening:
            due_ns = self._due_ns_of_few(source, listening, size_bytes, now_ns)
            for target, at_ns in zip(listening, due_ns, strict=True):
                if first_ns is not None:
                    if at_ns >= first_ns[target]:
                        continue
                    first_ns[target] = at_ns
                clock.schedule_one(at_ns, actions[target], parcel)
                idle -= 1
        clock.delivered += idle


class HopByHop(Forwarding):
    """Routes each copy separately over the queued links. The channel decides which copies enter the links, and when."""

    def __init__(self, fabric: Fabric, channel: Channel, meter: Meter | None = None) -> None:
        self._fabric = fabric
        self._channel = channel
        self._meter = meter

    def carry(
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        """Send a copy to each target over the links. Return `UNDER_WAY`, or a `Drop` code for a copy that the channel
        dropped."""
        enters_ns = self._channel.carry(source, targets, size_bytes, now_ns)
        if self._meter is not None:
            self._meter.send(source, size_bytes * len(targets), now_ns)
        for enter_ns, some in self._fabric.admit(targets, enters_ns):
            self._fabric.when(enter_ns, self._enter, (source, some.tolist(), size_bytes, parcel, actions))
        return entered(enters_ns)

    def _enter(self, copies: tuple[int, list[int], int, Cargo, Actions[Cargo]], now_ns: int) -> None:
        source, targets, size_bytes, parcel, actions = copies
        send = self._fabric.send
        for target in targets:
            send(source, target, size_bytes, parcel, actions, now_ns)


def entered(enters_ns: IntArray) -> IntArray:
    """Convert the times at which copies enter the links into the result of `Forwarding.carry`: `UNDER_WAY` or a `Drop`
    code."""
    return np.where(enters_ns >= 0, UNDER_WAY, enters_ns)
