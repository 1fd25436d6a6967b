"""Hands each message to the network at the time at which it is sent.

A busy replica sends ahead of the clock, while its host relays blocks and transactions at the clock's time. Connections
and uplinks serve messages in the order in which they get them, so those would wait for a message of the future.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence
from heapq import heappop, heappush

import numpy as np

from quorbit.network.arrays import IntArray
from quorbit.network.clock import Actions, Clock
from quorbit.network.delivery.channel import Drop
from quorbit.network.delivery.forwarding import UNDER_WAY, Forwarding

OnSent = Callable[[object, IntArray], None]
"""Callback `on_sent(parcel, due_ns)` with the arrival times of a message that was held."""


class InTimeOrder(Forwarding):
    """Holds each message that is sent ahead of the clock until its time, and returns `UNDER_WAY` for it."""

    def __init__(
        self,
        inner: Forwarding,
        clock: Clock,
        least_lead_ns: int,
        lost: Callable[[object, str, int], None],
        on_sent: OnSent | None = None,
    ) -> None:
        """Hold the messages that are at least `least_lead_ns` ahead, and those that would otherwise overtake them.

        `lost` is called for each held copy that `inner` drops at once. `on_sent` is called for each held message that
        came through `carry`.
        """
        self.held_copies = 0
        self._inner = inner
        self._clock = clock
        self._least_lead_ns = least_lead_ns
        self._lost = lost
        self._on_sent = on_sent
        self._held_ns: defaultdict[int, list[int]] = defaultdict(list)
        """For each sender, a heap of the times of its held messages."""

    def carry[Cargo](
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        if not self._must_wait(source, now_ns):
            return self._inner.carry(source, targets, size_bytes, parcel, actions, now_ns)
        self._hold(source, targets, size_bytes, parcel, actions, now_ns)
        return np.full(len(targets), UNDER_WAY, np.int64)

    def carry_few[Cargo](
        self, source: int, targets: Sequence[int], size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> list[int]:
        if not self._must_wait(source, now_ns):
            return self._inner.carry_few(source, targets, size_bytes, parcel, actions, now_ns)
        self._hold(source, list(targets), size_bytes, parcel, actions, now_ns)
        return [UNDER_WAY] * len(targets)

    def carry_one[Cargo](
        self, source: int, target: int, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> int:
        if not self._must_wait(source, now_ns):
            return self._inner.carry_one(source, target, size_bytes, parcel, actions, now_ns)
        self._hold(source, [target], size_bytes, parcel, actions, now_ns)
        return UNDER_WAY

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
        if self._must_wait(source, now_ns):
            self._hold(source, list(targets), size_bytes, parcel, actions, now_ns)
        else:
            self._inner.announce(source, targets, size_bytes, parcel, actions, now_ns, deaf, first_ns)

    def _must_wait(self, source: int, now_ns: int) -> bool:
        """Return True if a message is far ahead of the clock, or would overtake a held message of its sender."""
        lead_ns = max(0, now_ns - self._clock.now_ns)
        if lead_ns >= self._least_lead_ns:
            return True
        held_ns = self._held_ns[source]
        return bool(held_ns) and held_ns[0] <= now_ns

    def _hold[Cargo](
        self,
        source: int,
        targets: IntArray | list[int],
        size_bytes: int,
        parcel: Cargo,
        actions: Actions[Cargo],
        now_ns: int,
    ) -> None:
        at_ns = max(now_ns, self._clock.now_ns)
        self.held_copies += len(targets)
        heappush(self._held_ns[source], at_ns)
        self._clock.at(at_ns, self._send, (source, targets, size_bytes, parcel, actions))

    def _send[Cargo](self, held: tuple[int, IntArray | list[int], int, Cargo, Actions[Cargo]], now_ns: int) -> None:
        source, targets, size_bytes, parcel, actions = held
        self.held_copies -= len(targets)
        heappop(self._held_ns[source])
        if isinstance(targets, list):  # only `carry` holds an array
            codes = self._inner.carry_few(source, targets, size_bytes, parcel, actions, now_ns)
        else:
            due_ns = self._inner.carry(source, targets, size_bytes, parcel, actions, now_ns)
            codes = due_ns[due_ns < 0].tolist()
            if self._on_sent is not None:
                self._on_sent(parcel, due_ns)
        for code in codes:
            if UNDER_WAY < code < 0:  # a `Drop` code
                self._lost(parcel, Drop(code).name.lower(), now_ns)
