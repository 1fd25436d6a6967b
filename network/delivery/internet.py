"""Models the Internet as a few regions, with a random latency per message and one uplink per endpoint.

Large messages leave a sender one after the other, at the lower of the sender's uplink rate and the receiver's downlink
rate. Small messages have no queueing or transmission time. For a message to a few targets, the latency is derived from
a hash (`message_rng.py`), so it does not depend on the order in which messages are handled.

Source: Aoki et al., "SimBlock: a blockchain network simulator", IEEE INFOCOM Workshops 2019, and its published code
(NetworkConfiguration, Network, Node).
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np

from quorbit.network.arrays import FloatArray, IntArray
from quorbit.network.delay_map import DelayMap
from quorbit.network.delivery.channel import Channel, Drop
from quorbit.network.delivery.message_rng import MessageRng

MS_OFF_THE_MEAN: Final = 5
"""The minimum latency between two regions is this many ms below the mean. Every mean must therefore exceed
this value."""
_SHAPE_PER_MS: Final = 0.2
"""Pareto shape parameter per ms of mean latency. With the minimum latency as the scale, the distribution has
that mean."""
_POW_TOLERANCE: Final = 1e-12
"""Upper limit on the relative difference between two implementations of `pow`."""


@dataclass(frozen=True)
class Regions:
    """Mean latencies between Internet regions, and the uplink and downlink rates in each region."""

    names: tuple[str, ...]
    latency_ms: tuple[tuple[float, ...], ...]
    """Mean latencies in ms, with a row for each region to send from; each is more than `MS_OFF_THE_MEAN`."""
    up_mbps: tuple[float, ...]
    down_mbps: tuple[float, ...]

    def mean_latency_ms(self) -> FloatArray:
        """Return a matrix of the mean latency in ms from each region (row) to each region (column)."""
        return np.array(self.latency_ms, dtype=np.float64)


@dataclass(frozen=True)
class InternetRules:
    """Parameters of the Internet model: regions, uplink queueing and fixed delays."""

    regions: Regions
    places: tuple[int, ...]
    """The region index of each endpoint."""
    until_arrival: bool = False
    """True if an uplink stays taken until the message has arrived, as in SimBlock; otherwise it is free once the
    message has been sent."""
    small_below_bytes: int = 1024
    """Size below which messages neither wait for the uplink nor take time to send."""
    small_message_ns: int = 0
    """Extra delay of messages below `small_below_bytes`."""
    processing_ns: int = 0
    """Time that is added to every message before it is sent."""


class Internet(Channel):
    """A channel with a random latency between regions, plus queueing and transmission on the sender's uplink."""

    def __init__(self, delays: DelayMap, rules: InternetRules, rng: np.random.Generator) -> None:
        """Precompute the latencies and rates between regions. `delays` only drops messages without a route."""
        self._delays = delays
        self._outages = not delays.constant
        self._uniform = rng.random
        self._message_rng = MessageRng(int.from_bytes(rng.bytes(8), "little"))
        self._until_arrival = rules.until_arrival
        self._small_below_bytes = rules.small_below_bytes
        self._small_ns = rules.small_message_ns + rules.processing_ns
        self._processing_ns = rules.processing_ns
        self._places = rules.places
        place = self._place = np.array(rules.places, dtype=np.intp)
        mean_ms = rules.regions.mean_latency_ms()
        self._least_ns = (mean_ms - MS_OFF_THE_MEAN)[:, place] * 1e6
        # Pareto: the least, times U^(-1/shape) of a uniform U.
        self._exponent = (-1 / (_SHAPE_PER_MS * mean_ms))[:, place]
        self._pairs = list(zip(self._least_ns.tolist(), self._exponent.tolist(), strict=True))
        rate_mbps = np.minimum.outer(np.array(rules.regions.up_mbps), np.array(rules.regions.down_mbps))
        self._rates: FloatArray = 8_000 / rate_mbps
        """Transmission time in ns per byte, for each pair of regions."""
        self._ns_per_byte: list[list[float]] = self._rates.tolist()
        self._free_ns = [0] * len(place)
        """Time at which each uplink becomes free."""

    def carry(self, source: int, targets: IntArray, size_bytes: int, now_ns: int) -> IntArray:
        """Return the arrival time of a message at each target. A target without a route gets `Drop.NO_ROUTE`."""
        if len(targets) == 1 or size_bytes >= self._small_below_bytes:
            return np.array(self.carry_few(source, targets.tolist(), size_bytes, now_ns), np.int64)
        place = self._places[source]
        latency_ns = (1 - self._uniform(len(targets))) ** self._exponent[place].take(targets)
        latency_ns *= self._least_ns[place].take(targets)
        due_ns: IntArray = latency_ns.astype(np.int64)
        due_ns += now_ns + self._small_ns
        if self._outages:
            due_ns[self._delays.at(now_ns).delay_ns[source].take(targets) < 0] = Drop.NO_ROUTE
        return due_ns

    def carry_few(self, source: int, targets: Sequence[int], size_bytes: int, now_ns: int) -> list[int]:
        if self._outages or size_bytes >= self._small_below_bytes:
            return [self.carry_one(source, target, size_bytes, now_ns) for target in targets]
        draw, from_ns = self._message_rng.draw, now_ns + self._small_ns
        least_ns, exponent = self._pairs[self._places[source]]
        return [
            from_ns + int(least_ns[target] * (1 - draw(source, target, size_bytes, now_ns)) ** exponent[target])
            for target in targets
        ]

    def carry_one(self, source: int, target: int, size_bytes: int, now_ns: int) -> int:
        """Return a message's arrival time at one target. A large message also occupies the sender's uplink."""
        if self._outages and self._delays.at(now_ns).delay_ns[source, target] < 0:
            return int(Drop.NO_ROUTE)
        place = self._places[source]
        least_ns, exponent = self._pairs[place]
        uniform = self._message_rng.draw(source, target, size_bytes, now_ns)
        latency_ns = int(least_ns[target] * (1 - uniform) ** exponent[target])
        if size_bytes < self._small_below_bytes:
            return now_ns + self._small_ns + latency_ns
        free_ns = self._free_ns[source]
        sent_ns = (free_ns if free_ns > now_ns else now_ns) + self._processing_ns
        sent_ns += round(self._ns_per_byte[place][self._places[target]] * size_bytes)
        self._free_ns[source] = sent_ns + latency_ns if self._until_arrival else sent_ns
        return sent_ns + latency_ns

    # Vectorised versions for batched mining

    @property
    def least_ns(self) -> int:
        """A lower bound on the delay of any message."""
        return int(self._least_ns.min()) + min(self._small_ns, self._processing_ns)

    @property
    def longest_ns(self) -> int:
        """A practical upper bound on the random delay of a small message. At most one message in 10⁹ takes longer."""
        return int((self._least_ns * 1e-9**self._exponent).max()) + self._small_ns

    def latencies_ns(self, source: IntArray, target: IntArray, size_bytes: IntArray, now_ns: IntArray) -> IntArray:
        """Return the random latency of each message in a batch. The arguments have one entry per message.

        Each latency equals, to the nanosecond, the one that `carry_one` draws for the same message.
        """
        place = self._place[source]
        left = 1 - self._message_rng.draw_many(source, target, size_bytes, now_ns)
        pair = place * len(self._place) + target
        least_ns, exponent = self._least_ns.take(pair), self._exponent.take(pair)
        exact_ns = least_ns * left**exponent
        latency_ns: IntArray = exact_ns.astype(np.int64)
        # Use Python's `pow` where rounding matters: numpy's last bits differ on some processors.
        close = np.flatnonzero(np.abs(exact_ns - np.rint(exact_ns)) <= _POW_TOLERANCE * exact_ns)
        for at in close.tolist():
            latency_ns[at] = int(least_ns.item(at) * left.item(at) ** exponent.item(at))
        return latency_ns

    def soonest_ns(self, source: IntArray, target: IntArray) -> IntArray:
        """Return the least delay from each `source` to its `target`, for messages that bypass the uplink's queue."""
        return self._least_ns[self._place[source], target].astype(np.int64) + self._small_ns

    def small_due_ns(self, source: IntArray, target: IntArray, size_bytes: IntArray, now_ns: IntArray) -> IntArray:
        """Return the arrival time of each message. All must be small enough to bypass the uplink's queue."""
        return now_ns + self._small_ns + self.latencies_ns(source, target, size_bytes, now_ns)

    def due_ns(
        self,
        source: IntArray,
        target: IntArray,
        size_bytes: IntArray,
        now_ns: IntArray,
        uplink: IntArray,
        free_ns: IntArray,
    ) -> IntArray:
        """Return the arrival time of each message in a batch, which must be in sending order.

        Large messages first queue at the sender's uplink, whose index is given in `uplink`. `free_ns` has the time at
        which each uplink becomes free, and is updated in place.
        """
        latency_ns = self.latencies_ns(source, target, size_bytes, now_ns)
        due_ns = now_ns + self._small_ns + latency_ns
        large = np.flatnonzero(size_bytes >= self._small_below_bytes)
        rates = self._rates[self._place[source[large]], self._place[target[large]]]
        takes_ns = np.rint(rates * size_bytes[large]).astype(np.int64) + self._processing_ns
        if self._until_arrival:
            takes_ns += latency_ns[large]
        due_ns[large] = serve_fifo(uplink[large], now_ns[large], takes_ns, free_ns)
        if not self._until_arrival:
            due_ns[large] += latency_ns[large]
        return due_ns


def serve_fifo(server: IntArray, at_ns: IntArray, takes_ns: IntArray, free_ns: IntArray) -> IntArray:
    """Return the completion time of each job in a set of first-in, first-out queues.

    Job i arrives at `server[i]` at `at_ns[i]` and takes `takes_ns[i]`. Jobs must be given in arrival order. `free_ns`
    has the time at which each server becomes free, and is updated in place.
    """
    order = np.argsort(server, kind="stable")
    place = np.arange(len(order))
    begins = np.diff(server[order], prepend=-1) != 0
    rank = place - np.maximum.accumulate(np.where(begins, place, 0))
    done_ns = np.empty_like(at_ns)
    for turn in range(int(rank.max(initial=-1)) + 1):
        jobs = order[rank == turn]
        done_ns[jobs] = free_ns[server[jobs]] = np.maximum(free_ns[server[jobs]], at_ns[jobs]) + takes_ns[jobs]
    return done_ns
