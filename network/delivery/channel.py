"""Channels compute the arrival time of each message, or the reason why it is dropped.

A channel handles all targets of a message at once. Channels wrap each other: each adds one component of one-way delay
(propagation, processing, transmission) or drops messages. Queueing is part of the `links` model.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Sequence
from enum import IntEnum
from typing import Final

import numpy as np

from quorbit.network.arrays import AFTER_ANY_RUN_NS, FloatArray, IntArray
from quorbit.network.delay_map import DelayMap

_FEW: Final = 32
"""The number of targets up to which a loop is faster than arrays."""


class Drop(IntEnum):
    """The reason why a message is dropped. These negative codes are returned in place of an arrival time."""

    NO_ROUTE = -1
    LOSS = -2
    PARTITION = -3
    FAULT_LOSS = -4
    BUFFER_FULL = -6
    LINK_LOST = -7
    STORAGE_FULL = -8
    EXPIRED = -9
    RESET = -10


class Channel(ABC):
    """Decides whether and when a message arrives."""

    parcel: object = None
    """The message that is being carried. It serves only statistics: no delay may depend on it."""
    unsent: Collection[int] = ()
    """The targets of the latest message whose copies never leave the sender, and so are no traffic."""

    @abstractmethod
    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        """Return the arrival time at each of `targets` of a message that `source` sends at `now_ns`.

        If the copy for a target is dropped, its entry is a negative `Drop` code.
        """

    def carry_few(self, source: int, targets: Sequence[int], size_bytes: int, now_ns: int) -> list[int]:
        """Return the arrival times at a few targets as a list. Override this to avoid the overhead of numpy."""
        due_ns: list[int] = self.carry(source, np.array(targets, np.int64), size_bytes, now_ns).tolist()
        return due_ns

    def carry_one(self, source: int, target: int, size_bytes: int, now_ns: int) -> int:
        """Return the arrival time at one target. Override this to avoid allocating a list."""
        return self.carry_few(source, (target,), size_bytes, now_ns)[0]


class Entrance(Channel):
    """A channel that adds no delay and drops nothing, for links that are simulated one by one and do both."""

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        return np.full(len(targets), now_ns, dtype=np.int64)


class Propagation(Channel):
    """A channel that delays each message by its route's propagation, processing and wait for ground links."""

    def __init__(self, delays: DelayMap) -> None:
        self._delays = delays

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        delay_ns = self._delays.at(now_ns).delays_from[source].take(targets)
        due_ns: IntArray = delay_ns + now_ns
        unreachable = delay_ns < 0
        if np.count_nonzero(unreachable):  # several times faster than any() on short arrays
            due_ns[unreachable] = Drop.NO_ROUTE
        return due_ns

    def carry_few(self, source: int, targets: Sequence[int], size_bytes: int, now_ns: int) -> list[int]:
        if len(targets) > _FEW:
            return super().carry_few(source, targets, size_bytes, now_ns)
        delays_ns = map(self._delays.at(now_ns).delays_from[source].item, targets)
        return [now_ns + delay_ns if delay_ns >= 0 else int(Drop.NO_ROUTE) for delay_ns in delays_ns]

    def carry_one(self, source: int, target: int, size_bytes: int, now_ns: int) -> int:
        """Return `now_ns` plus the route's delay, or `Drop.NO_ROUTE`."""
        delay_ns: int = self._delays.at(now_ns).delays_from[source].item(target)
        return now_ns + delay_ns if delay_ns >= 0 else int(Drop.NO_ROUTE)


class RandomDelay(Channel):
    """A channel with independent random delays, which can reorder messages. It drops those without a route."""

    # `draw(count)` returns `count` delays in ms. Negative values count as zero. `delays` is used only to find the
    # messages that have no route.

    def __init__(self, delays: DelayMap, draw: Callable[[int], FloatArray]) -> None:
        self._delays = delays
        self._draw = draw

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        delay_ms = np.maximum(self._draw(len(targets)), 0.0)
        due_ns: IntArray = np.rint(delay_ms * 1e6).astype(np.int64) + now_ns
        due_ns[self._delays.at(now_ns).delays_from[source].take(targets) < 0] = Drop.NO_ROUTE
        return due_ns


class RouteJitter(Channel):
    """A channel that adds a random wait for access to ground links. Each copy of a message gets its own wait."""

    # The wait is never negative, so lower bounds computed from the routes' delays still hold.

    def __init__(self, inner: Channel, delays: DelayMap, rng: np.random.Generator) -> None:
        self._inner = inner
        self._delays = delays
        self._rng = rng

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        due_ns = self._inner.carry(source, targets, size_bytes, now_ns)
        jitter = self._delays.at(now_ns).jitter
        assert jitter is not None, "a plan has jitter always or never"
        # The sum of k exponentially distributed times of one mean is gamma distributed, with shape k.
        drawn = self._rng.standard_gamma(jitter.draws[source, targets])
        added_ns = np.rint(drawn * jitter.mean_ns[source, targets]).astype(np.int64)
        due_ns[due_ns >= 0] += added_ns[due_ns >= 0]
        return due_ns


class Transmission(Channel):
    """A channel that adds transmission time: the time to send a message's bytes over the slowest link of its route."""

    def __init__(self, inner: Channel, delays: DelayMap) -> None:
        self._inner = inner
        self._delays = delays
        self._repeats = delays.constant and isinstance(inner, Propagation)
        """True if the same message to the same targets always takes the same time."""
        self._latest: dict[int, tuple[int, list[int], list[int]]] = {}
        """The size, targets and delays of each sender's latest `carry_few`. Gossip repeats it for every block."""

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        due_ns = self._inner.carry(source, targets, size_bytes, now_ns)
        ns_per_byte = self._delays.at(now_ns).rates_from[source].take(targets)
        added_ns = np.rint(np.minimum(ns_per_byte * size_bytes, AFTER_ANY_RUN_NS)).astype(np.int64)
        due_ns += added_ns * (due_ns >= 0)
        return due_ns

    def carry_few(self, source: int, targets: Sequence[int], size_bytes: int, now_ns: int) -> list[int]:
        latest = self._latest.get(source)
        if latest is not None and latest[0] == size_bytes and latest[1] == targets:
            return [now_ns + delay_ns for delay_ns in latest[2]]
        rates = set(map(self._delays.at(now_ns).rates_from[source].item, targets)) if len(targets) <= _FEW else ()
        if len(rates) == 1:
            added_ns = round(min(max(rates) * size_bytes, AFTER_ANY_RUN_NS))
            due_ns = self._inner.carry_few(source, targets, size_bytes, now_ns)
            due_ns = [at_ns + added_ns if at_ns >= 0 else at_ns for at_ns in due_ns]
        else:
            due_ns = super().carry_few(source, targets, size_bytes, now_ns)
        if self._repeats and due_ns and min(due_ns) >= 0:
            self._latest[source] = size_bytes, [*targets], [at_ns - now_ns for at_ns in due_ns]
        return due_ns

    def carry_one(self, source: int, target: int, size_bytes: int, now_ns: int) -> int:
        """Return the inner channel's arrival time plus the transmission time, or the inner channel's `Drop` code."""
        due_ns = self._inner.carry_one(source, target, size_bytes, now_ns)
        ns_per_byte: float = self._delays.at(now_ns).rates_from[source].item(target)
        return due_ns + round(min(ns_per_byte * size_bytes, AFTER_ANY_RUN_NS)) if due_ns >= 0 else due_ns


class Loss(Channel):
    def __init__(self, inner: Channel, probability: float, rng: np.random.Generator) -> None:
        self._inner = inner
        self._probability = probability
        self._rng = rng

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        due_ns = self._inner.carry(source, targets, size_bytes, now_ns)
        lost = self._rng.random(len(targets)) < self._probability
        due_ns[lost & (due_ns >= 0)] = Drop.LOSS
        return due_ns
