"""Hosts' uplinks without connections: copies leave one after another, with no window and no retransmission."""

import math
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

import numpy as np

from quorbit.network.arrays import AFTER_ANY_RUN_NS, IntArray
from quorbit.network.clock import Actions, Clock
from quorbit.network.delivery.channel import Drop
from quorbit.network.delivery.forwarding import UNDER_WAY, Forwarding
from quorbit.network.transport.uplinks import Uplinks

DATAGRAM_BYTES: Final = 1472
"""The data in one UDP packet of 1,500 bytes."""

Departure = Callable[[int], None]
"""Hands one copy to the network, at the time in ns at which it has left the uplink."""


class DatagramUplinks:
    """Holds each copy until its sender's uplink has sent it. A single packet passes larger messages."""

    def __init__(
        self, clock: Clock, queues: Uplinks, ns_per_byte: Sequence[float], is_up: Callable[[int], bool]
    ) -> None:
        """`ns_per_byte` has the time per byte of each sender's uplink; 0 means unlimited."""
        self.queues = queues
        self.held_copies = 0
        self.drops = Counter[str]()
        """The copies whose sender was down when their turn came."""
        self._clock = clock
        self._ns_per_byte = ns_per_byte
        self._is_up = is_up

    def limits(self, source: int) -> bool:
        return self._ns_per_byte[source] > 0

    def send(self, source: int, size_bytes: int, parcel: object, copies: Sequence[Departure], now_ns: int) -> None:
        """Queue `copies` of a message in this order."""
        self.held_copies += len(copies)
        message = source, size_bytes, parcel, copies
        if now_ns > self._clock.now_ns:  # a busy replica must not hold up what its host relays meanwhile
            self._clock.at(now_ns, self._line_up, message)
        else:
            self._line_up(message, self._clock.now_ns)

    def _line_up(self, message: tuple[int, int, object, Sequence[Departure]], now_ns: int) -> None:
        source, size_bytes, parcel, copies = message
        takes_ns, is_small = size_bytes * self._ns_per_byte[source], size_bytes <= DATAGRAM_BYTES
        for departure in copies:
            wait_ns = takes_ns + self.queues.reserve(source, size_bytes, takes_ns, now_ns, small=is_small)
            if not is_small:
                self.queues.count_waits(source, parcel, 1, wait_ns)
            left_ns = now_ns + math.ceil(min(wait_ns, AFTER_ANY_RUN_NS))
            self._clock.at(left_ns, self._leave, (source, size_bytes, departure))

    def _leave(self, copy: tuple[int, int, Departure], now_ns: int) -> None:
        source, size_bytes, departure = copy
        self.held_copies -= 1
        if self._is_up(source):
            departure(now_ns)
        else:
            self.drops[Drop.RESET.name.lower()] += 1
            self.queues.count_unsent(source, size_bytes)


class ThroughUplinks(Forwarding):
    """Takes each copy through its sender's uplink before `inner` carries it."""

    def __init__(self, inner: Forwarding, uplinks: DatagramUplinks, lost: Callable[[object, str, int], None]) -> None:
        """`lost` is called for each held copy that `inner` drops at once."""
        self._inner = inner
        self._uplinks = uplinks
        self._lost = lost

    def carry[Cargo](
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        if not self._uplinks.limits(source):
            return self._inner.carry(source, targets, size_bytes, parcel, actions, now_ns)
        copies = [partial(self._depart, source, target, size_bytes, parcel, actions) for target in targets.tolist()]
        self._uplinks.send(source, size_bytes, parcel, copies, now_ns)
        return np.full(len(targets), UNDER_WAY, np.int64)

    def _depart[Cargo](
        self, source: int, target: int, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> None:
        code = self._inner.carry_one(source, target, size_bytes, parcel, actions, now_ns)
        if UNDER_WAY < code < 0:
            self._lost(parcel, Drop(code).name.lower(), now_ns)
