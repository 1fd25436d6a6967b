"""Judges the trial runs of a search for the knee, and chooses the next load from them.

A load is judged by the transactions that reach a replica which proposes them. The others would fail at any load.
"""

import math
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from quorbit.measure.backlog import SEGMENTS, STUDENT
from quorbit.study.runs.row import Row

THROUGHPUT: Final = "workload.steady_transactions_per_s"
LATENCY: Final = "workload.steady_latency_ms"
LONGEST_LATENCY: Final = "consensus.transaction_latency_ms.max"
SHORTFALL: Final = 0.05
"""A chain falls behind if its throughput lacks this share of the load, beyond the scatter of random arrivals."""
CLEAR_SHORTFALL: Final = 0.1
"""A smaller shortfall may be that of an unlucky run."""
STEADY_LATENCIES: Final = 7
"""A run that lasts fewer mean latencies shows no steady state. Under overload, latency grows with the run's length, and
commits may come in bursts whose throughput exceeds the load."""
SLOWDOWN: Final = 1.5
"""Nor does a longer repetition of a run show one, if its latency is this many times as high."""
LEAST_GROWTH: Final = 0.01
"""A chain also falls behind if its backlog grows significantly, and by this share of the load. Where each replica has a
queue of its own, as in a DAG, the slowest one overflows long before the total throughput shows it."""
BELOW: Final = 0.9
ABOVE: Final = 1.2
"""The loads that test a supposed knee, as multiples of it. The curve has both, and can reuse their runs."""
BRACKET: Final = 1.15
"""The search ends when a load that fails is at most this many times one that is carried."""
_SLACK: Final = 1.04
"""The factor by which two measurements of one capacity may differ."""
WIDE_STEP: Final = 4
"""The factor between a load and the next, as long as nothing tells where the knee is."""


def throughput_of(row: Row) -> float:
    return row.numbers.get(THROUGHPUT, 0.0) if row.ok else 0.0


@dataclass(frozen=True)
class Trial:
    """A run at `rate` transactions per second, which lasted `duration_s` or counted blocks within that limit."""

    rate: float
    duration_s: float
    row: Row
    shorter: Trial | None = None
    """The doubtful trial that this one repeats."""
    has_growing_queue: bool = False
    """True if a run of another length has shown that the slowest of the replicas' own queues grows."""

    @property
    def served_share(self) -> float:
        return 1 - self.row.unserved_share

    @property
    def served_rate(self) -> float:
        return self.served_share * self.rate

    @property
    def throughput(self) -> float:
        """The steady throughput, without the excess of a backlog that drains."""
        return min(throughput_of(self.row), self.served_rate)

    @property
    def latency_s(self) -> float:
        return self.row.numbers.get(LATENCY, 0.0) / 1e3

    @property
    def longest_latency_s(self) -> float:
        return self.row.numbers.get(LONGEST_LATENCY, 0.0) / 1e3

    def has_long_wait(self, usual_s: float = 0.0) -> bool:
        """Return True if the run is too short to show a steady state of the longest wait beyond `usual_s`."""
        return self.row.numbers.get("engine.virtual_s", 0.0) < STEADY_LATENCIES * (self.longest_latency_s - usual_s)

    def waits_longer_than(self, shorter: Trial) -> bool:
        """Return True if the longest wait has grown with the run's length, as it does in an overloaded queue."""
        return self.has_long_wait() and 0 < SLOWDOWN * shorter.longest_latency_s < self.longest_latency_s

    @property
    def is_carried(self) -> bool:
        return self._is_steady and not (self.has_growing_queue or self._piles_up or self._lacks(SHORTFALL))

    @property
    def is_doubtful(self) -> bool:
        """True if the load was not carried, but might be in a longer run."""
        return not (self.is_carried or self._lacks(CLEAR_SHORTFALL) or (self._is_steady and self._piles_up))

    @property
    def _is_steady(self) -> bool:
        if self.shorter is not None and 0 < SLOWDOWN * self.shorter.latency_s < self.latency_s:
            return False
        return self.duration_s >= STEADY_LATENCIES * self.latency_s

    @property
    def _piles_up(self) -> bool:
        row = self.row
        if not row.overloaded:
            return False
        growth = row.numbers["workload.backlog_growth_per_s"] - row.stranded_share * self.rate
        # That the whole backlog grows significantly says nothing about the rest of it.
        margin = STUDENT[SEGMENTS] * row.numbers["workload.backlog_growth_se"] if row.stranded_share else 0.0
        return growth > max(LEAST_GROWTH * self.rate, margin)

    def _lacks(self, share: float) -> bool:
        """Return True if the throughput is below the load by more than `share` and two standard deviations."""
        offered = self.served_share * self.row.numbers.get("workload.submitted_per_s", 0.0)
        if not offered or not self.throughput:
            return True
        # The load is a Poisson count over the whole run, and the throughput one over its last two thirds.
        length_s = self.row.numbers["engine.virtual_s"]
        deviation = math.hypot(math.sqrt(0.5 / (offered * length_s)), self._mining_scatter_s / (2 / 3 * length_s))
        return throughput_of(self.row) < (1 - share - 2 * deviation) * offered

    @property
    def _mining_scatter_s(self) -> float:
        """The standard deviation of the difference between two mined blocks' times to finality; 0 without miners.

        Each is a sum of exponential intervals, whose variance is its mean times the interval.
        """
        numbers = self.row.numbers
        finality_ms, interval_ms = (
            numbers.get(f"consensus.{key}", 0.0) for key in ("finality_ms.mean", "mining_interval_ms")
        )
        return math.sqrt(2 * finality_ms * interval_ms) / 1e3


@dataclass(frozen=True)
class Bracket:
    """The trials on both sides of the knee."""

    carried: Trial | None
    """The highest load that was carried."""
    failed: list[Trial]
    """The higher loads, from the lowest up. A failure below `carried` has been refuted."""

    @classmethod
    def of(cls, trials: Iterable[Trial]) -> Bracket:
        ordered = sorted(trials, key=lambda each: each.rate)
        carried = next((each for each in reversed(ordered) if each.is_carried), None)
        return cls(carried, [each for each in ordered if carried is None or each.rate > carried.rate])

    @property
    def throughput(self) -> float:
        """The best estimate of the knee; if no load was carried, the highest throughput."""
        if self.carried is None:
            return max((each.throughput for each in self.failed), default=0.0)
        return max(self.carried.throughput, self._find_plateau() if self.failed else 0.0)

    def rate_for(self, throughput: float) -> float:
        """Return the load to offer, so that `throughput` reaches the replicas which propose."""
        lowest = self.carried or next(iter(self.failed), None)
        return throughput if lowest is None else throughput / lowest.served_share

    def choose_rate(self, growth: float) -> float | None:
        """Return the next load to try, or None if the knee is known. It rises by `growth` until one has failed."""
        low = self.carried.rate if self.carried else 0.0
        if not self.failed:
            return growth * low
        high, plateau = self.failed[0].rate, self.rate_for(self._find_plateau())
        if plateau and low * _SLACK < BELOW * plateau:
            return max(BELOW * plateau, 0.0 if low else high / WIDE_STEP)
        if not low:
            return high / (2 if self.throughput else WIDE_STEP)
        if high <= BRACKET * low or high <= _SLACK * ABOVE * plateau:
            return None
        return ABOVE * plateau if plateau else math.sqrt(low * high)

    def _find_plateau(self) -> float:
        """Return the throughput under overload if it may be the capacity, and otherwise 0.

        It is not if an overload lowers it, as when batches starve the votes, or raises it, as when the fast replicas of
        a DAG go on while the slow ones fall behind. Nor is it if it merely follows the load.
        """
        if self.failed[0].has_growing_queue:
            return 0.0
        first, *others = (each.throughput for each in self.failed[:2])
        if first == self.failed[0].served_rate or (self.carried and first * _SLACK < self.carried.throughput):
            return 0.0
        return first if all(first / _SLACK <= each <= first * _SLACK for each in others) else 0.0
