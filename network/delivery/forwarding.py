"""Point-to-point delivery of messages between endpoints: either in one step, or hop by hop over simulated links.

The layer above (`spreading.dissemination`) decides how broadcasts spread. The layer below (`channel`) decides the delay
or loss of each copy.
"""

from abc import ABC, abstractmethod
from bisect import bisect_left
from collections.abc import Callable, Sequence
from typing import Any, Final

import numpy as np

from quorbit.network.arrays import NEVER_NS, IntArray
from quorbit.network.clock import Actions, VirtualClock
from quorbit.network.delivery.channel import Channel
from quorbit.network.delivery.meter import Meter
lazy from quorbit.network.delivery.queued_links import Fabric

UNDER_WAY: Final = -100
"""Placeholder for the arrival time of a copy whose fate is not yet known, such as one that travels hop by hop."""

Count = Callable[[int, Any, Any, int, int], None]
"""Callback `count(source, targets, due_ns, size_bytes, now_ns)` for every message sent. `targets` and `due_ns` are
arrays, lists for a few targets, or ints for a single target."""


class Forwarding(ABC):
    """Delivers messages from one endpoint to others."""

    @abstractmethod
    def carry[Cargo](
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        """Send a copy of the message `parcel` to each target, and return the arrival times.

        On arrival, `actions[target]` is called with the message and the time. In the result, a `Drop` code marks a copy
        that is lost at once, and `UNDER_WAY` marks one whose outcome is not known yet.
        """

    def carry_few[Cargo](
        self, source: int, targets: Sequence[int], size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> list[int]:
        """Send `parcel` to a few targets, and list the arrival times. Override this to avoid numpy's overhead."""
        few = np.array(targets, np.int64)
        due_ns: list[int] = self.carry(source, few, size_bytes, parcel, actions, now_ns).tolist()
        return due_ns

    def carry_one[Cargo](
        self, source: int, target: int, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> int:
        """Send the payload `parcel` to one target and return the arrival time."""
        return self.carry_few(source, (target,), size_bytes, parcel, actions, now_ns)[0]

    def announce[Cargo](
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
        """Send the gossip announcement `parcel` to a few targets.

        A subclass may skip a delivery that would have no effect, but must still count it as traffic.

        - `deaf[target]` is True if the target will ignore the announcement.
        - `first_ns[target]` is when the target gets its earliest copy so far. This optional list is updated in place.
        """
        self.carry_few(source, targets, size_bytes, parcel, actions, now_ns)


class Direct(Forwarding):
    """Delivers each copy of a message in one step, without simulating individual links."""

    def __init__(
        self,
        clock: VirtualClock,
        channel: Channel,
        count: Count | None = None,
        meter: Meter | None = None,
        *,
        idle_below_bytes: float = 0,
        all_up_until_ns: int = -1,
    ) -> None:
        """Prepare to deliver each message at the arrival time that `channel` computes.

        `count` records the traffic per link, and `meter` the traffic per endpoint. The other two arguments save work
        on gossip announcements that their receivers would ignore:

        - `all_up_until_ns` is the end of the run, if no replica is ever down. Such an announcement that is due by then
          is only counted, and not delivered.
        - If it is smaller than `idle_below_bytes`, not even its arrival time is computed.
        """
        # A positive `idle_below_bytes` is valid only if no replica is ever down, no message is lost, messages below
        # that size delay no others, and `count` is None.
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
        self._all_up_until_ns = all_up_until_ns

    def carry[Cargo](
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        """Schedule a message's deliveries and count the traffic. Return the arrival times or `Drop` codes."""
        self._channel.parcel = parcel
        due_ns = self._channel.carry(source, targets, size_bytes, now_ns)
        self.copies += len(targets)
        if self._channel.unsent:  # only `_count_few` leaves out the copies that never left the sender
            self._count_few(source, targets.tolist(), due_ns.tolist(), size_bytes, now_ns)
        else:
            if self._meter is not None:
                self._meter.send(source, size_bytes * len(targets), now_ns)
                self._meter.came_together[targets] += size_bytes * (due_ns >= 0)
            if self._count is not None:
                self._count(source, targets, due_ns, size_bytes, now_ns)
        self._bring(targets, due_ns, parcel, actions)
        return due_ns

    def note_unforeseen(self, parcel: object, copies: int) -> None:
        """Do nothing. A subclass learns here that further `copies` of a broadcast were sent in another way."""

    def _bring[Cargo](self, targets: IntArray, due_ns: IntArray, parcel: Cargo, actions: Actions[Cargo]) -> None:
        """Schedule the delivery of every copy that was not dropped."""
        order = due_ns.argsort(kind="stable")
        times_ns = due_ns[order].tolist()
        if times_ns and times_ns[0] < 0:  # `Drop` codes are negative, so they come first
            dropped = bisect_left(times_ns, 0)
            order = order[dropped:]
            times_ns = times_ns[dropped:]
        self._clock.schedule(times_ns, [actions[target] for target in targets[order].tolist()], parcel)

    def carry_few[Cargo](
        self, source: int, targets: Sequence[int], size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> list[int]:
        """Do what `carry` does for a few targets, without numpy, and return a list."""
        self._channel.parcel = parcel
        due_ns = self._send_few(source, targets, size_bytes, now_ns)
        schedule = self._clock.schedule_one
        for target, at_ns in zip(targets, due_ns, strict=True):
            if at_ns >= 0:
                schedule(at_ns, actions[target], parcel)
        return due_ns

    def _send_few(self, source: int, targets: Sequence[int], size_bytes: int, now_ns: int) -> list[int]:
        """Count a copy to each target as traffic, and return the arrival times or `Drop` codes."""
        due_ns = self._due_ns_of_few(source, targets, size_bytes, now_ns)
        self.copies += len(targets)
        self._count_few(source, targets, due_ns, size_bytes, now_ns)
        return due_ns

    def _count_few(self, source: int, targets: Sequence[int], due_ns: list[int], size_bytes: int, now_ns: int) -> None:
        """Record the copies of the channel's latest message as traffic, per endpoint and per link."""
        meter = self._meter
        unsent = self._channel.unsent
        copies = len(targets)
        if unsent:  # a copy that never leaves the sender loads no link, but its drop counts
            kept = [index for index, target in enumerate(targets) if target not in unsent or due_ns[index] < 0]
            targets = [targets[index] for index in kept]
            due_ns = [due_ns[index] for index in kept]
        if meter is not None:
            meter.send(source, size_bytes * (copies - len(unsent)), now_ns)
            came = meter.came
            for target, at_ns in zip(targets, due_ns, strict=True):
                if at_ns >= 0:
                    came[target] += size_bytes
        if self._count is not None and due_ns:
            self._count(source, targets, due_ns, size_bytes, now_ns)

    def carry_one[Cargo](
        self, source: int, target: int, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> int:
        """Do what `carry` does for one target."""
        self._channel.parcel = parcel
        due_ns = self._due_ns_of_one(source, target, size_bytes, now_ns)
        self.copies += 1
        if self._channel.unsent:
            self._count_few(source, (target,), [due_ns], size_bytes, now_ns)
        else:
            if self._meter is not None:
                self._meter.send(source, size_bytes, now_ns)
                if due_ns >= 0:
                    self._meter.came[target] += size_bytes
            if self._count is not None:
                self._count(source, target, due_ns, size_bytes, now_ns)
        if due_ns >= 0:
            self._clock.schedule_one(due_ns, actions[target], parcel)
        return due_ns

    def announce[Cargo](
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
        """Send the gossip announcement `parcel` to `targets`. A copy that would have no effect may be counted only.

        - `deaf[target]` is True if the target would ignore the announcement.
        - `first_ns[target]` is when the target gets its first copy. Later copies have no effect.
        """
        self._channel.parcel = None  # it only names a message
        clock = self._clock
        if size_bytes >= self._idle_below_bytes:
            skipped = 0
            may_skip_until_ns = self._all_up_until_ns
            due_ns = self._send_few(source, targets, size_bytes, now_ns)
        else:
            # Such small copies are never lost and delay no others, so those to deaf targets need no arrival time.
            self.copies += len(targets)
            if self._meter is not None:
                self._meter.send(source, size_bytes * len(targets), now_ns)
                self._meter.come(targets, size_bytes)
            listening = [target for target in targets if not deaf[target]]
            skipped = len(targets) - len(listening)
            targets = listening
            may_skip_until_ns = NEVER_NS
            due_ns = self._due_ns_of_few(source, targets, size_bytes, now_ns) if targets else []
        for target, at_ns in zip(targets, due_ns, strict=True):
            if at_ns < 0:  # dropped
                continue
            if at_ns <= may_skip_until_ns:
                has_no_effect = deaf[target] or (first_ns is not None and at_ns >= first_ns[target])
                if has_no_effect:
                    skipped += 1
                    continue
                if first_ns is not None:
                    first_ns[target] = at_ns
            clock.schedule_one(at_ns, actions[target], parcel)
        clock.delivered += skipped


class HopByHop(Forwarding):
    """Delivers each copy of a message by routing it separately over simulated links with queues.

    `channel` first decides whether each copy is dropped, and when it enters the first link.
    """

    def __init__(self, fabric: Fabric, channel: Channel, meter: Meter | None = None) -> None:
        self._fabric = fabric
        self._channel = channel
        self._meter = meter

    def carry[Cargo](
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        """Send a copy to each target. Return `UNDER_WAY` for each, or a `Drop` code if it reaches no link."""
        enters_ns = self._channel.carry(source, targets, size_bytes, now_ns)
        if self._meter is not None:
            self._meter.send(source, size_bytes * len(targets), now_ns)
        for enter_ns, some in self._fabric.admit(targets, enters_ns):
            self._fabric.when(enter_ns, self._enter, (source, some.tolist(), size_bytes, parcel, actions))
        return entered(enters_ns)

    def _enter[Cargo](self, copies: tuple[int, list[int], int, Cargo, Actions[Cargo]], now_ns: int) -> None:
        source, targets, size_bytes, parcel, actions = copies
        send = self._fabric.send
        for target in targets:
            send(source, target, size_bytes, parcel, actions, now_ns)


def entered(enters_ns: IntArray) -> IntArray:
    """Replace each time at which a copy enters its first link with `UNDER_WAY`, and keep the `Drop` codes."""
    return np.where(enters_ns >= 0, UNDER_WAY, enters_ns)
