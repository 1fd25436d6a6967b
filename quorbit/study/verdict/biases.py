"""Decides whether a variant's trouble biases its comparison with another variant, and in which direction.

A bias is relative: trouble that both variants share favours neither.

A variant may look too good beside another if it

- has more runs without a value, or more that stopped, split or were unsafe. A stop does not count where it makes the
  metric worse, as it does the throughput;
- stopped, and the metric is the longest stall, which then lacks the rest of that stall;
- ran too short, and the other did not;
- is overloaded, unless the other finished clearly less, or the metric is a finality that is steady;
- is incomplete, and finished under `ALIKE_SHARES` of the other's share;
- mostly ends in a pause of unknown length, also if the other has one too;
- lost its stable leader to a fault less often; or
- has more replicas that committed nothing, under `--worlds`.

A pair is always withheld if the bias has no known direction, because neither more nor less of the metric is better.
The table calls a variant "not ranked" if it stopped, kept its leader, or finished under half of another's share, unless
it is clearly behind all variants over which that favours it.
"""

from collections.abc import Sequence
from enum import Enum, auto
from typing import Final, NamedTuple

from quorbit.result.outcome import HEALTHY, SPLIT, STOPPED, UNDECIDED, UNSAFE
from quorbit.study.metrics.defaults import FINALITY, STALL
from quorbit.study.metrics.metric import Metric
from quorbit.study.runs.row import Row
from quorbit.study.verdict.caveats import COMPLETE, Caveats, Runs, is_open
from quorbit.study.verdict.spared_leaders import SPARED_LEADER, is_spared

ALIKE_SHARES: Final = 0.95
"""A variant finished about as many of its blocks or transactions as another from this ratio of their shares on."""
STEADY_SPREAD: Final = 1.1
"""Finality is steady if its 90th percentile is within this factor of the median. A queue that grows gives up to 1.8."""
_SHARED_KINDS: Final = frozenset(("stopped", "short", "partitioned"))
"""The kinds of doubts that favour a variant only over one without them."""


class Bias(Enum):
    NONE = auto()
    TOO_GOOD = auto()
    """The variant may look too good, which cannot reverse the finding that it is worse."""
    EITHER_WAY = auto()


class _Trouble(NamedTuple):
    doubts: frozenset[str]
    """The kinds of the caveats that may bias the variant's value."""
    failures: int
    is_endless: bool


class Biases:
    """The biases among the variants of a study, for one metric."""

    def __init__(self, metric: Metric, runs: Runs, caveats: Caveats) -> None:
        self._metric, self._runs, self._finished = metric, runs, caveats.finished
        self._troubles = {}
        for name, rows in runs.items():
            doubts = frozenset(each.kind for each in caveats.found if each.is_doubt and name in each.variants)
            failures = sum(_has_failed(row, metric) for row in rows)
            is_endless = 2 * sum(_grows_with_run(row, metric) for row in rows) > len(rows)
            self._troubles[name] = _Trouble(doubts, failures, is_endless)

    def is_endless(self, name: str) -> bool:
        """Return True if a variant's value is a wait that, in most runs, only their length decides."""
        return self._troubles[name].is_endless

    def of(self, name: str, other: str) -> Bias:
        """Return the bias of the variant `name` in a comparison with `other`."""
        if name == other or not self._is_flattered(name, other):
            return Bias.NONE
        return Bias.TOO_GOOD if self._metric.has_direction else Bias.EITHER_WAY

    def favours(self, name: str, other: str) -> bool:
        return self.of(name, other) is not Bias.NONE

    def are_unbiased(self, one: str, other: str) -> bool:
        return not (self.favours(one, other) or self.favours(other, one))

    def may_lose(self, loser: str, winner: str) -> bool:
        """Return True if no bias could reverse the finding that `loser` is worse than `winner`."""
        return not self.favours(winner, loser) and self.of(loser, winner) is not Bias.EITHER_WAY

    def _is_flattered(self, name: str, other: str) -> bool:
        own, its = self._troubles[name], self._troubles[other]
        if own.failures > its.failures or _SHARED_KINDS & (own.doubts - its.doubts):
            return True
        if UNDECIDED in own.doubts:  # two pauses of unknown length need not be alike
            return True
        if own.is_endless and self._metric.includes_final_stall:  # the end of the run has cut it short
            return True
        if SPARED_LEADER in own.doubts and is_spared(self._runs[name], self._runs[other]):
            return True
        if "overloaded" in own.doubts:
            if ".finality_ms." in self._metric.key and _has_steady_blocks(self._runs[name]):
                return False
            # Two growing waits keep their order only if the longer one also grows faster.
            return not self._finishes_less(other, name)
        return self._finishes_less(name, other)

    def _finishes_less(self, name: str, other: str) -> bool:
        return any(each.get(name, 1.0) < min(COMPLETE, ALIKE_SHARES * each.get(other, 1.0)) for each in self._finished)


def _has_steady_blocks(rows: Sequence[Row]) -> bool:
    """Return True if blocks go on at one speed. An overload then waits in the mempool, where finality does not look."""
    for row in rows:
        slow_ms = row.numbers.get("consensus.finality_ms.p90")
        if row.outcome != HEALTHY or row.numbers.get(STALL) or slow_ms is None:
            return False
        if slow_ms > STEADY_SPREAD * row.numbers[FINALITY]:
            return False
    return True


def _grows_with_run(row: Row, metric: Metric) -> bool:
    if metric.includes_final_stall:
        return row.outcome == STOPPED
    return row.overloaded and metric.includes_backlog


def has_faults(row: Row) -> bool:
    return any(key.startswith("faults.") for key in row.numbers)


def _has_failed(row: Row, metric: Metric) -> bool:
    """Return True if a run has no value, or one which misses that the chain did not go on."""
    if row.value_of(metric) is None:
        return not is_open(row, metric)  # the interval of a success rate allows for its undecided runs
    return metric.misses_stops and row.outcome in (STOPPED, SPLIT, UNSAFE)
