"""Decides which pauses between commits are stalls. Answers, warnings, figures and studies read that decision.

A wait for a commit is a stall if a view timed out in it, or if it is long. Before the first commit, or in a lead-in, a
long wait counts only if replicas were missing.

- A wait is the pause between two commits. If leaders wait for transactions, it begins when one entered a mempool. The
  first begins one fastest finality after the start.
- The usual wait is the median wait, or the fastest block's finality if that is longer. If leaders wait for
  transactions, it is at least the block interval and Δ/4.
- A wait is long if it takes over four usual waits, lacks a quorum for over one, or takes an hour. Mining alone must
  make such a wait in only one run of a thousand. If nothing disturbed the longest, it must also be four times the
  others' mean, weighted by length. Beside another long wait, three even ones in a row are only the pace of their time.

The last pause also counts if the outcome is stopped or undecided, unless the run was only too short for a first commit.
The lead-in of a window after time 0 never counts.
"""

import math
from bisect import bisect_left
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from statistics import fmean, median
from typing import Annotated, Final, NamedTuple

from quorbit.measure.latency_windows import TransactionWaits
from quorbit.measure.pauses import STALL_FACTOR, usual_pause_ns
from quorbit.measure.result_structs import LESS, NEITHER, ReportPart, Unit
from quorbit.measure.statistics import MS
from quorbit.network.arrays import SECOND_NS, IntArray

NOTABLE_FACTOR: Final = 2.0
"""The longest pause is notable if it exceeds this multiple of the median pause."""
FEWEST_IN_SERIES: Final = 3
LONG_STALL_MS: Final = 3_600_000
"""A pause of this length is a stall even if it is usual for the run, unless blocks are mined."""
SIMULTANEOUS_NS: Final = MS
"""Commits within this time count as one."""
MINING_RISK: Final = 1e-3
"""The probability that mining alone makes a pause that counts as a stall."""


class Period(NamedTuple):
    begin_ns: int
    end_ns: int

    @classmethod
    def of_seconds(cls, times_s: Sequence[float]) -> Period:
        return cls(round(times_s[0] * SECOND_NS), round(times_s[1] * SECOND_NS))

    @property
    def times_s(self) -> tuple[float, float]:
        return self.begin_ns / SECOND_NS, self.end_ns / SECOND_NS

    @property
    def length_ns(self) -> int:
        return self.end_ns - self.begin_ns

    def clip(self, others: Sequence[Period]) -> list[Period]:
        """Return the parts of `others` that lie within this period."""
        parts = (Period(max(self.begin_ns, each.begin_ns), min(self.end_ns, each.end_ns)) for each in others)
        return [each for each in parts if each.length_ns > 0]


def total_ns(periods: Sequence[Period]) -> int:
    return sum(each.length_ns for each in periods)


def longest_of(periods: Sequence[Period]) -> Period:
    return max(periods, key=lambda each: each.length_ns)


class RouteGap(ReportPart, frozen=True, kw_only=True):
    """A time in which too few replicas for a quorum had a route to each other."""

    period_s: Annotated[Sequence[float], Unit("s")]
    """Start and end of the gap."""
    needs_faults: bool
    """True if the routes would have sufficed without the crashes, silent replicas and partitions of that time."""


class Stalls(ReportPart, frozen=True, kw_only=True):
    """The pauses between commits in which the chain was held up."""

    longest_ms: Annotated[float, Unit("ms"), LESS]
    """Length of the longest stall; 0 if there was none."""
    periods_s: Annotated[Sequence[tuple[float, float]], Unit("s")]
    """Intervals [start, end] of the stalls, in order of time."""
    unfinished: bool
    """True if the last of them made the outcome stopped or undecided."""
    unusual: bool
    """True if a stall that ended was long for the run's pace."""
    median_pause_ms: Annotated[float | None, Unit("ms"), NEITHER] = None
    """Median pause between commits, without the longest. Only if the run has several."""
    usual_ms: Annotated[float | None, Unit("ms"), NEITHER] = None
    """The usual wait for a commit, with which waits are compared. Only with `median_pause_ms`."""
    notable_pause_s: Annotated[Sequence[float] | None, Unit("s")] = None
    """Start and end of the longest pause. Only in a run without a stall, if it is over twice the median pause and the
    chain was not idle."""
    route_gaps: Annotated[Sequence[RouteGap] | None, NEITHER] = None
    """When missing routes left no quorum, during the longest finished stall and an unfinished one that the outcome does
    not explain. Only if they did."""
    unrouted_leaders: Annotated[Sequence[int] | None, NEITHER] = None
    """Leaders that had no route to a quorum of the others during the longest finished stall. Only if there were any."""

    @property
    def count(self) -> int:
        return len(self.periods_s)

    @property
    def periods(self) -> list[Period]:
        return [Period.of_seconds(each) for each in self.periods_s]

    @property
    def finished(self) -> list[Period]:
        return self.periods[:-1] if self.unfinished else self.periods

    @property
    def usual_ns(self) -> int:
        return round((self.usual_ms or 0.0) * MS)


@dataclass(frozen=True, kw_only=True)
class StallEvidence:
    """What a run recorded that tells a stall from another pause."""

    fastest_ns: int | None
    """The shortest finality; None if no block became final. An average would include the stalls that it is to show."""
    mining_interval_ms: float | None
    """None unless blocks are mined; 0 if their interval is unknown."""
    is_idle: Callable[[Period], bool]
    """Tells whether a pause was mostly idle. It stands in for `waits` where those were not recorded."""
    waits: TransactionWaits | None = None
    """None unless leaders wait for transactions."""
    ordinary_wait_ns: float = 0
    """A wait that the settings explain, however rare it is in the run."""
    quorum_gaps: Sequence[Period]
    timeouts_ns: Sequence[int]
    """When views timed out at most replicas, ascending."""
    waits_for_contacts: bool
    has_cause: Callable[[Period, int], bool]
    """Tells whether anything disturbed a pause, given the usual time of a block. It may be slow."""
    is_warm_up: Callable[[Period, int], bool]
    """Tells likewise whether a wait was part of the chain's start, and lacked no replica."""


def list_pauses(lengths_ns: IntArray, until_ns: int) -> list[Period]:
    """Return the periods of pauses that follow each other until `until_ns`. The last is kept however short it is."""
    begins_ns = until_ns - lengths_ns[::-1].cumsum()[::-1]
    counts = lengths_ns > SIMULTANEOUS_NS
    counts[-1] = True
    return list(map(Period, begins_ns[counts].tolist(), (begins_ns + lengths_ns)[counts].tolist(), strict=True))


def find_stalls(pauses: Sequence[Period], unfinished: Period | None, evidence: StallEvidence) -> Stalls:
    """Find the stalls among `pauses`. The `unfinished` pause of a chain that did not go on is one in any case."""
    pauses = [each for each in pauses if each.length_ns > SIMULTANEOUS_NS]
    others_ns = sorted(each.length_ns for each in pauses)[:-1]
    waits = [_without_idle_time(each, evidence) for each in pauses]
    waits = [each for each in waits if each.length_ns > SIMULTANEOUS_NS]
    other_waits_ns = sorted(each.length_ns for each in waits)[:-1]
    usual_ns = _usual_ns(other_waits_ns, evidence) if others_ns else None
    long = [] if usual_ns is None else _without_slower_pace(_find_long(waits, usual_ns, evidence), evidence)
    is_unusual = bool(long) and _stands_out(longest_of(long), other_waits_ns, round(usual_ns or 0), evidence)
    found = _find_timed_out(waits, evidence)
    if is_unusual or evidence.waits_for_contacts:
        found = sorted({*found, *long})
    if unfinished is not None:
        found.append(unfinished)
    notable = None if found else _find_notable(pauses, others_ns, evidence)
    return Stalls(
        longest_ms=longest_of(found).length_ns / MS if found else 0.0,
        periods_s=[each.times_s for each in found],
        unfinished=unfinished is not None,
        unusual=is_unusual,
        median_pause_ms=None if usual_ns is None else round(median(others_ns)) / MS,
        usual_ms=None if usual_ns is None else round(usual_ns) / MS,
        notable_pause_s=None if notable is None else list(notable.times_s),
    )


def _without_idle_time(pause: Period, evidence: StallEvidence) -> Period:
    if evidence.is_idle(pause):
        return Period(pause.end_ns, pause.end_ns)
    if evidence.waits is None:
        return pause
    lacked_quorum = bool(pause.clip(evidence.quorum_gaps))
    return Period(evidence.waits.since_ns(*pause, lacked_quorum=lacked_quorum), pause.end_ns)


def _usual_ns(others_ns: Sequence[int], evidence: StallEvidence) -> float | None:
    if evidence.fastest_ns is None:
        return None
    if evidence.mining_interval_ms is None:
        return max(median(others_ns or [0]), evidence.fastest_ns, evidence.ordinary_wait_ns)
    return max(fmean(others_ns or [0]), evidence.mining_interval_ms * MS)


def _find_long(pauses: Sequence[Period], usual_ns: float, evidence: StallEvidence) -> list[Period]:
    """Return the pauses that were far longer than a block usually takes, or had no quorum for longer than that."""
    # Mined blocks have exponential gaps.
    factor = STALL_FACTOR if evidence.mining_interval_ms is None else math.log(len(pauses) / MINING_RISK)
    found = []
    for pause in pauses:
        lacked_quorum = pause.length_ns > usual_ns and total_ns(pause.clip(evidence.quorum_gaps)) > usual_ns
        if lacked_quorum or pause.length_ns > factor * usual_ns:
            found.append(pause)
    return [each for each in found if not evidence.is_warm_up(each, round(usual_ns))]


def _without_slower_pace(long: list[Period], evidence: StallEvidence) -> list[Period]:
    """Leave out a series of even waits, as under a far leader: it is the pace of its time, and no stall.

    If there is nothing else, the series stays, and is reported as a slowdown.
    """
    if evidence.waits_for_contacts or evidence.mining_interval_ms is not None:
        return long
    timed_out = set(_find_timed_out(long, evidence))
    series: list[list[Period]] = []
    for wait in long:
        if wait in timed_out or wait.clip(evidence.quorum_gaps):
            continue
        if series and wait.begin_ns - series[-1][-1].end_ns < wait.length_ns / NOTABLE_FACTOR:
            series[-1].append(wait)
        else:
            series.append([wait])
    paced = set[Period]()
    for waits in series:
        if len(waits) >= FEWEST_IN_SERIES:
            most_ns = NOTABLE_FACTOR * median(each.length_ns for each in waits)
            paced.update(each for each in waits if each.length_ns < most_ns)
    return [each for each in long if each not in paced] or long


def _stands_out(longest: Period, others_ns: Sequence[int], usual_ns: int, evidence: StallEvidence) -> bool:
    """Return False for a chain that has many such pauses with nothing wrong, as when it commits in bursts."""
    is_rare = longest.length_ns > STALL_FACTOR * max(usual_pause_ns(others_ns, None), evidence.fastest_ns or 0)
    return is_rare or evidence.has_cause(longest, usual_ns)


def _find_timed_out(waits: Sequence[Period], evidence: StallEvidence) -> list[Period]:
    """Return the waits in which a view timed out, or an hour passed, however usual that is in the run.

    Without these, a chain that is held up before every block would compare well with one that is held up once.
    """
    if evidence.mining_interval_ms is not None:
        return []
    found = []
    for wait in waits:
        timeouts = bisect_left(evidence.timeouts_ns, wait.end_ns) - bisect_left(evidence.timeouts_ns, wait.begin_ns)
        if timeouts or wait.length_ns >= LONG_STALL_MS * MS:
            found.append(wait)
    return found


def _find_notable(pauses: Sequence[Period], others_ns: Sequence[int], evidence: StallEvidence) -> Period | None:
    if not pauses:
        return None
    longest = longest_of(pauses)
    if 2 * _without_idle_time(longest, evidence).length_ns <= longest.length_ns:
        return None
    return longest if not others_ns or longest.length_ns > NOTABLE_FACTOR * median(others_ns) else None
