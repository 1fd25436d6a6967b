"""Measures what a running simulation costs, forecasts the rest, and says when its memory reaches the limit."""

import math
import os
import sys
import time
from bisect import bisect_left
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from quorbit.network.routes.route_cache import ROUTE_CACHE
from quorbit.node.capacity import LIMITS_VARIABLE, free_bytes, mapped_and_resident_bytes

MEMORY_SHARE: Final = 0.8
"""Share of the free memory that a run may take. The rest is needed to compute and store its result."""
SAMPLE_S: Final = 0.1
"""Wall time between two readings of the memory."""
_READING_SHARE, _MOST_SPACING = 0.01, 10
"""Counting the objects of a large run takes milliseconds. Readings are then spaced to take this share of the time, up
to this multiple of `SAMPLE_S`."""
_SETTLED: Final = ((5.0, 12), (20.0, 3), (60.0, 1))
"""A pace is known after any of these pairs of wall time in seconds and number of samples with a new block."""
_FEW_BLOCKS: Final = _SETTLED[0][1]
_SPREAD: Final = ((20.0, 0.9), (60.0, 0.5))
"""With fewer mined blocks, their cost is known after any of these pairs of wall time and blocks that have spread."""
_ARRIVAL_BYTES: Final = 2_000
"""The memory that a miner with 12 peers keeps for each block. Connections are opened once, by the first block."""
_MOST_ABOVE_MEAN: Final = 2
_OBJECT_BYTES: Final = 64
"""The size of a typical small Python object."""
_LIBRARY_BYTES: Final = 180_000_000
"""The address space of PyArrow and its buffers. It is loaded only for the result, and counts towards `ulimit -v`."""


class Memory(NamedTuple):
    """The memory of this process in bytes, and what it can still get."""

    resident: float
    free: float
    objects: int = 0
    """Number of Python's small objects. It shows growth while that still fits into memory that was freed earlier."""
    cached: float = 0.0
    """The part of `resident` that holds routes for reuse. It has a limit, so its growth is not extrapolated."""


class Cost(NamedTuple):
    """The forecast for a whole run."""

    wall_s: float
    memory_bytes: float
    limit_bytes: float
    """The memory at which the run will be stopped."""


class Deferred(NamedTuple):
    """What an engine will still need, at the end of the run, for the part that it has simulated so far."""

    wall_s: float = 0.0
    memory_bytes: float = 0.0


NOTHING_DEFERRED: Final = Deferred()


class Routing(NamedTuple):
    """The route searches of miners in orbit. They come with reconfigurations, and not with each block."""

    spent_s: Callable[[], float]
    """Gives the wall time of this run's searches so far."""
    per_block_s: Callable[[], float]
    """Gives the wall time of the searches that a further block will cause on average."""
    memory_bytes: Callable[[], float]
    """Gives the memory that the run will need once the caches of routes are full."""


_NO_ROUTING: Final = Routing(float, float, float)


class Arrivals(NamedTuple):
    """The progress of a run whose work is that of spreading mined blocks."""

    miners: int
    so_far: Callable[[], int]
    """Counts how many blocks have reached each miner, summed over all miners."""
    routing: Routing = _NO_ROUTING


class _Sample(NamedTuple):
    wall_s: float
    virtual_s: float
    memory: Memory
    deferred_s: float = 0.0


class CostMeter:
    """Follows the wall time and the memory of one run."""

    def __init__(
        self,
        duration_s: float,
        clock: Callable[[], float] = time.perf_counter,
        read: Callable[[], Memory] | None = None,
        environment: Mapping[str, str] = os.environ,
        *,
        block_s: float = 0.0,
        later_blocks: int = 0,
        is_mined: bool = False,
        arrivals: Arrivals | None = None,
    ) -> None:
        """`block_s` is the protocol's block interval. `later_blocks` are simulated after the clock has stopped."""
        self._block_s, self._is_mined = block_s, is_mined
        self._arrivals = arrivals if block_s else None
        self._later_s = later_blocks * block_s
        self.duration_s = duration_s
        """The virtual time at which the run is expected to end."""
        self._clock, self._read = clock, read or read_memory
        self._limited = environment.get(LIMITS_VARIABLE) != "off"
        self._began_s = clock()
        self._due_s = SAMPLE_S
        self._first = self._now = self._read()
        self._blocks = 0
        self._samples: list[_Sample] = []
        self.forecast: Cost | None = None
        """The latest forecast; None until the run's pace is known."""
        self.full = False
        """True once the run's memory has reached the limit."""

    @property
    def used_bytes(self) -> float:
        return self._now.resident

    @property
    def _limit_bytes(self) -> float:
        if not self._limited:
            return math.inf
        # Other processes, such as a study's other workers, may have taken memory since the start.
        room = min(self._first.free, self._now.free + max(0.0, self._now.resident - self._first.resident))
        return self._first.resident + MEMORY_SHARE * room

    def update(self, virtual_s: float, blocks: int, deferred: Deferred = NOTHING_DEFERRED) -> None:
        """Note that the run has reached `virtual_s` and made `blocks`. It is cheap to call this often.

        Deferred memory counts as used, because even a partial result needs it.
        """
        wall_s = self._clock() - self._began_s
        if wall_s < self._due_s:
            return
        resident, free, objects, cached = self._read()
        reading_s = self._clock() - self._began_s - wall_s
        self._due_s = wall_s + max(SAMPLE_S, min(reading_s / _READING_SHARE, _MOST_SPACING * SAMPLE_S))
        self._now = Memory(resident + deferred.memory_bytes, free - deferred.memory_bytes, objects, cached)
        self.full |= self._now.resident > self._limit_bytes
        # Work comes in bursts, one for each block, so only samples at the same point of a burst can be compared.
        if blocks > self._blocks or wall_s > _SETTLED[-1][0] + (self._samples[-1].wall_s if self._samples else 0):
            done_s = virtual_s
            if blocks == self._blocks:  # amid a long burst the clock hardly moves, so assume that half of it is done
                done_s = min(virtual_s + self._block_s / 2, self.duration_s)
            self._blocks = blocks
            self._samples.append(_Sample(wall_s, done_s, self._now, deferred.wall_s))
        self.forecast = self._forecast(wall_s, virtual_s) or self.forecast

    def _forecast(self, wall_s: float, virtual_s: float) -> Cost | None:
        arrivals = self._arrivals if self._blocks < _FEW_BLOCKS else None
        if arrivals is not None and (spread := arrivals.so_far() / arrivals.miners):
            # Few large bursts, which may overlap, show no pace in virtual time. Their arrivals show how much is done.
            if any(wall_s >= least_s and spread >= least for least_s, least in _SPREAD):
                return self._forecast_by_block(arrivals, spread, wall_s, virtual_s)
            if wall_s < _SPREAD[-1][0]:
                return None
        is_settled = any(wall_s >= least_s and len(self._samples) >= count for least_s, count in _SETTLED)
        return self._extrapolate() if is_settled else None

    def _forecast_by_block(self, arrivals: Arrivals, spread: float, wall_s: float, virtual_s: float) -> Cost:
        routing = arrivals.routing
        left = self._blocks - spread + (self.duration_s - virtual_s + self._later_s) / self._block_s
        block_s = (wall_s - routing.spent_s()) / spread + routing.per_block_s()
        memory_bytes = max(self._now.resident, routing.memory_bytes()) + left * arrivals.miners * _ARRIVAL_BYTES
        return Cost(wall_s + left * block_s, memory_bytes, self._limit_bytes)

    def _extrapolate(self) -> Cost | None:
        # The first third is left out, because it includes imports and the first routes.
        last = self._samples[-1]
        early, middle = (self._sample_at(last.wall_s * part) for part in (1 / 3, 2 / 3))
        if last.virtual_s <= early.virtual_s or last.virtual_s < self._block_s / 2:
            return None
        left_s = self.duration_s - last.virtual_s
        early_s, last_s = early.wall_s + early.deferred_s, last.wall_s + last.deferred_s
        pace = (last_s - early_s) / (last.virtual_s - early.virtual_s)
        # A cache that fills up makes the memory grow in only one of the two other thirds.
        growth = min(_growth(early, middle), _growth(middle, last), _growth(early, last))
        # Two samples of one burst have almost no virtual time between them. The mean of the whole run limits that.
        pace = min(pace, _MOST_ABOVE_MEAN * last_s / last.virtual_s)
        if self._is_mined and self._blocks and self._block_s:  # the first blocks may happen to come early
            pace = min(pace, last_s / (self._blocks * self._block_s))
        growth = min(growth, _MOST_ABOVE_MEAN * _growth(self._sample_at(0.0), last))
        wall_s = last_s + pace * (left_s + self._later_s)
        return Cost(wall_s, last.memory.resident + growth * left_s, self._limit_bytes)

    def _sample_at(self, wall_s: float) -> _Sample:
        """Return the last sample before `wall_s`, or the start of the run."""
        before = bisect_left(self._samples, wall_s, key=lambda sample: sample.wall_s)
        return self._samples[before - 1] if before else _Sample(0.0, 0.0, self._first)


def _growth(one: _Sample, other: _Sample) -> float:
    """Return the bytes by which the memory grew for each virtual second between two samples."""
    if other.virtual_s <= one.virtual_s:
        return math.inf
    objects = (other.memory.objects - one.memory.objects) * _OBJECT_BYTES
    resident = (other.memory.resident - other.memory.cached) - (one.memory.resident - one.memory.cached)
    return max(0.0, resident, objects) / (other.virtual_s - one.virtual_s)


def read_memory() -> Memory:
    mapped, resident = mapped_and_resident_bytes()
    if "pyarrow" not in sys.modules:
        mapped += _LIBRARY_BYTES
    return Memory(resident, free_bytes(mapped_bytes=mapped), sys.getallocatedblocks(), ROUTE_CACHE.size_bytes)
