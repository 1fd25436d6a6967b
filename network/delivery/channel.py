"""Channels turn a passage into a due time or a reason why it never arrives.

A channel answers for all targets of a message at once. Channels wrap channels: each adds one of the four parts of
one-way delay (propagation, processing, transmission; queueing comes with the `links` model) or takes messages away.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from enum import IntEnum

import numpy as np

from quorbit.network.arrays import AFTER_ANY_RUN_NS, FloatArray, IntArray
from quorbit.network.delay_map import DelayMap


class Drop(IntEnum):
    """A reason why a message never arrives. It stands in place of the due time, which is never negative."""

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

    @abstractmethod
    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        """Due times, int64[targets], of one message that leaves member `source` at `now_ns`; a `Drop` where none."""

    def carry_few(self, source: int, targets: Sequence[int], size_bytes: int, now_ns: int) -> list[int]:
        """Due times of a message to a few targets. A channel that can do without arrays, which cost more here,
        overrides it."""
        due_ns: list[int] = self.carry(source, np.array(targets, np.int64), size_bytes, now_ns).tolist()
        return due_ns

    def carry_one(self, source: int, target: int, size_bytes: int, now_ns: int) -> int:
        """Due time of a message to one target: most that is said to one needs no list either."""
        return self.carry_few(source, (target,), size_bytes, now_ns)[0]


class Entrance(Channel):
    """Lets every message onto the links at once; delays and losses come from the links."""

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        return np.full(len(targets), now_ns, dtype=np.int64)


class Propagation(Channel):
    """Adds the plan's delay: propagation along the route, with processing and the access delay of ground links."""

    def __init__(self, plan: DelayMap) -> None:
        self._plan = plan

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        delay_ns = self._plan.at(now_ns).delay_ns[source].take(targets)
        due_ns: IntArray = delay_ns + now_ns
        unreachable = delay_ns < 0
        if unreachable.any():
            due_ns[unreachable] = Drop.NO_ROUTE
        return due_ns

    def carry_one(self, source: int, target: int, size_bytes: int, now_ns: int) -> int:
        """See `Channel.carry_one`."""
        delay_ns: int = self._plan.at(now_ns).delay_ns.item(source, target)
        return now_ns + delay_ns if delay_ns >= 0 else int(Drop.NO_ROUTE)


class RandomDelay(Channel):
    """Each message's delay is drawn alone, without order between messages: for laboratory networks.

    `draw(count)` gives float64[count] milliseconds; what is below zero counts as zero. The plan only says who can be
    reached: an outage cuts random links as well.
    """

    def __init__(self, plan: DelayMap, draw: Callable[[int], FloatArray]) -> None:
        self._plan = plan
        self._draw = draw

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        delay_ms = np.maximum(self._draw(len(targets)), 0.0)
        due_ns: IntArray = np.rint(delay_ms * 1e6).astype(np.int64) + now_ns
        due_ns[self._plan.at(now_ns).delay_ns[source].take(targets) < 0] = Drop.NO_ROUTE
        return due_ns


class RouteJitter(Channel):
    """Adds the random part of the delay (`Jitter`), drawn anew for every copy of a message.

    The plan's delay is the least possible one, so a bound that follows from the plan holds whatever is drawn here.
    """

    def __init__(self, inner: Channel, plan: DelayMap, rng: np.random.Generator) -> None:
        self._inner = inner
        self._plan = plan
        self._rng = rng

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        due_ns = self._inner.carry(source, targets, size_bytes, now_ns)
        jitter = self._plan.at(now_ns).jitter
        assert jitter is not None, "a plan has jitter always or never"
        # The sum of k exponentially distributed times of one mean is gamma distributed, with shape k.
        drawn = self._rng.standard_gamma(jitter.draws[source].take(targets))
        added_ns = np.rint(drawn * jitter.mean_ns[source].take(targets)).astype(np.int64)
        due_ns[due_ns >= 0] += added_ns[due_ns >= 0]
        return due_ns


class Transmission(Channel):
    """Adds the time to put the message on the slowest link of its route."""

    def __init__(self, inner: Channel, plan: DelayMap) -> None:
        self._inner = inner
        self._plan = plan

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        due_ns = self._inner.carry(source, targets, size_bytes, now_ns)
        ns_per_byte = self._plan.at(now_ns).ns_per_byte[source].take(targets)
        added_ns = np.rint(np.minimum(ns_per_byte * size_bytes, AFTER_ANY_RUN_NS)).astype(np.int64)
        arrives = due_ns >= 0
        due_ns[arrives] += added_ns[arrives]
        return due_ns

    def carry_one(self, source: int, target: int, size_bytes: int, now_ns: int) -> int:
        """See `Channel.carry_one`."""
        due_ns = self._inner.carry_one(source, target, size_bytes, now_ns)
        ns_per_byte: float = self._plan.at(now_ns).ns_per_byte.item(source, target)
        return due_ns + round(min(ns_per_byte * size_bytes, AFTER_ANY_RUN_NS)) if due_ns >= 0 else due_ns


class Loss(Channel):
    """Loses each message with the same probability, independently."""

    def __init__(self, inner: Channel, probability: float, rng: np.random.Generator) -> None:
        self._inner = inner
        self._probability = probability
        self._rng = rng

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        due_ns = self._inner.carry(source, targets, size_bytes, now_ns)
        lost = self._rng.random(len(targets)) < self._probability
        due_ns[lost & (due_ns >= 0)] = Drop.LOSS
        return due_ns
