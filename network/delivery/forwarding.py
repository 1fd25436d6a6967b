"""Transports take messages from members to members: all at once over what a channel says, or link by link.

How a broadcast spreads is decided above (`spreading.dissemination`); what befalls a single passage, below (`channel`).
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
    from quorbit.network.delivery.fabric import Fabric  # brings scipy, and a scenario is read without it

UNDER_WAY: Final = -100
"""Stands for the due time of a copy that goes hop by hop: nobody knows yet when, or whether, it arrives."""

Count = Callable[[int, Any, Any, int, int], None]
"""`count(source, targets, due_ns, size_bytes, now_ns)` is told of every passage: as arrays of those to many, and
of one to a few others as two ints, target by target."""


class Forwarding(ABC):
    """Takes messages from members to members."""

    @abstractmethod
    def carry(
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        """Send a copy to each target, where `actions[target](parcel, due_ns)` takes it.

        Returns int64[targets]: due times, a `Drop` where a copy is lost at once, `UNDER_WAY` where time will tell.
        """

    def carry_few(
        self, source: int, targets: Sequence[int], size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> list[int]:
        """Send a copy to each of a few targets. A transport that can do so without arrays, which cost more here,
        overrides it."""
        few = np.array(targets, np.int64)
        due_ns: list[int] = self.carry(source, few, size_bytes, parcel, actions, now_ns).tolist()
        return due_ns

    def carry_one(
        self, source: int, target: int, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> int:
        """Send a copy to one target."""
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
        """Send a few copies of news that some targets, or all but the first copy to reach them, have no use for.

        `deaf[member]` says who will not heed it whenever it comes. `first_ns`, if given, says when each member gets the
        first of all such copies, and is kept up to date: those that come later change nothing. A transport may leave
        out the work that this saves, and no more: every copy still counts.
        """
        self.carry_few(source, targets, size_bytes, parcel, actions, now_ns)


class Direct(Forwarding):
    """Carries copies that arrive when the channel says so."""

    def __init__(
        self,
        clock: VirtualClock,
        channel: Channel,
        count: Count | None = None,
        meter: Meter | None = None,
        *,
        idle_below_bytes: float = 0,
    ) -> None:
        """News smaller than `idle_below_bytes` is only counted where nobody heeds it (see `announce`).

        That is right only while members are never down, nothing is lost or counts single passages, and copies of that
        size keep no others waiting; 0 is always right.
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
        """See `Forwarding.carry`."""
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
        """Have the copies that are not lost handed over when they are due."""
        order = due_ns.argsort(kind="stable")
        times_ns = due_ns[order].tolist()
        if times_ns and times_ns[0] < 0:
            dropped = bisect_left(times_ns, 0)
            order, times_ns = order[dropped:], times_ns[dropped:]
        self._clock.schedule(times_ns, [actions[target] for target in targets[order].tolist()], parcel)

    def carry_few(
        self, source: int, targets: Sequence[int], size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> list[int]:
        """See `Forwarding.carry_few`."""
        due_ns = self._due_ns_of_few(source, targets, size_bytes, now_ns)
        for target, at_ns in zip(targets, due_ns, strict=True):
            self._bring_one(source, target, at_ns, size_bytes, parcel, actions, now_ns)
        return due_ns

    def carry_one(
        self, source: int, target: int, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> int:
        """See `Forwarding.carry_one`."""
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
        """Count a copy, and have it handed over when it is due."""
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
        """See `Forwarding.announce`. Most of what gossip announces is heeded by nobody, so all copies are counted
        together."""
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
    """Carries each copy alone through the fabric, link by link. The channel says which copies enter it, and when."""

    def __init__(self, fabric: Fabric, channel: Channel, meter: Meter | None = None) -> None:
        self._fabric = fabric
        self._channel = channel
        self._meter = meter

    def carry(
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        """See `Forwarding.carry`."""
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
    """Turn the times at which copies enter the fabric into what a transport returns: under way, or lost before."""
    return np.where(enters_ns >= 0, UNDER_WAY, enters_ns)
