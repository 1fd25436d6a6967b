"""The lines of an answer on pauses between commits."""

from __future__ import annotations

import math
from collections.abc import Iterator
from statistics import fmean, median
from typing import TYPE_CHECKING, Final, NamedTuple

from quorbit.diagnosis.timeout_advice import FEW_PER_BLOCK, FEW_VIEW_CHANGES
from quorbit.measure import pauses
from quorbit.measure.block_log import NOT_YET
from quorbit.measure.statistics import MS
from quorbit.network.arrays import SECOND_NS
from quorbit.report.line import Line
from quorbit.report.number_format import counted, format_seconds, time_text
from quorbit.report.stall_causes import (
    MOST_FAULTS,
    describe_fault,
    find_faults,
    join_causes,
    list_causes,
    list_lasting_causes,
    time_without_quorum_ns,
)
from quorbit.report.time_sentences import describe_length
from quorbit.result.outcome import SPLIT
from quorbit.result.stable_leader import replicas_with
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.shared_parameters import waits_for_transactions
from quorbit.time_units import format_duration

if TYPE_CHECKING:
    from quorbit.result.model import FaultReport, Result

NOTABLE_FACTOR: Final = 2.0
"""Under faults, the longest pause is given if it exceeds this multiple of the median pause."""
LONG_STALL_MS: Final = 3_600_000
"""A pause of this length is always given, even if it is usual for the run."""
SIMULTANEOUS_NS: Final = MS
"""Commits within this time count as one."""
FEWEST_FOR_PACE: Final = 5
MINING_RISK: Final = 1e-3
"""The probability that mining alone makes a pause that counts as a stall."""


class Pause(NamedTuple):
    length_ns: int
    begin_ns: int

    @property
    def end_ns(self) -> int:
        return self.begin_ns + self.length_ns


class Stall(NamedTuple):
    """The pauses of a run that were far longer than a block usually takes, the longest first."""

    pauses: list[Pause]
    causes: list[str]
    """What the run recorded during the longest, as clauses."""
    has_fault: bool
    median_pause_ns: float
    """The median of all pauses of the run."""

    @property
    def is_slowdown(self) -> bool:
        """True if many pauses followed each other without a usual one between them, so that they are a new pace."""
        span_ns = max(each.end_ns for each in self.pauses) - min(each.begin_ns for each in self.pauses)
        between_ns = span_ns - sum(each.length_ns for each in self.pauses)
        is_even = self.pauses[0].length_ns < NOTABLE_FACTOR * median(each.length_ns for each in self.pauses)
        return len(self.pauses) >= FEWEST_FOR_PACE and is_even and between_ns < self.median_pause_ns


def find_stall(result: Result) -> Stall | None:
    """Return the stalls that a chain came out of, or None. The outcome tells of a last pause that did not end."""
    finality_ms, found = result.running.finality_ms, _list_pauses(result)
    if result.outcome.ends_in_pause and found:
        found.remove(max(found, key=lambda each: each.begin_ns))
    if finality_ms is None or result.outcome.kind == SPLIT or len(found) < 2:
        return None
    others_ns = [each.length_ns for each in found[1:]]
    if result.consensus.reversals is None:
        usual_ns = max(median(others_ns), finality_ms.p50 * MS)
        limit_ns = pauses.STALL_FACTOR * usual_ns
    else:  # mined blocks have exponential gaps
        usual_ns = max(fmean(others_ns), (result.consensus.mining_interval_ms or 0) * MS)
        limit_ns = math.log(len(found) / MINING_RISK) * usual_ns
    unusual = [each for each in found if each.length_ns > limit_ns or _lacked_quorum(result, each, usual_ns)]
    stalls = [each for each in unusual if not _is_idle(result, each)]
    if not stalls:
        return None
    longest = stalls[0]
    causes = list_causes(result, longest.begin_ns, longest.end_ns, round(usual_ns))
    # A chain that waits for a satellite has many long pauses with nothing wrong.
    if not causes and longest.length_ns <= pauses.STALL_FACTOR * pauses.usual_pause_ns(others_ns, finality_ms):
        return None
    faults = find_faults(result, longest.begin_ns - round(usual_ns), longest.end_ns)
    return Stall(stalls, causes, bool(faults), median(others_ns))


def _lacked_quorum(result: Result, pause: Pause, usual_ns: float) -> bool:
    """Return True if a pause had no quorum for longer than a block usually takes."""
    return pause.length_ns > usual_ns and time_without_quorum_ns(result, pause.begin_ns, pause.end_ns) > usual_ns


def _is_idle(result: Result, pause: Pause) -> bool:
    """Return True if leaders wait for transactions, and no transaction waited for as much as half of a pause."""
    if not waits_for_transactions(result.scenario):
        return False
    for window in result.transactions.to_pylist():
        is_early = pause.begin_ns < window["end_ns"] and window["begin_ns"] < pause.end_ns - pause.length_ns / 2
        has_waited = window["final"] < window["submitted"] or 2 * window["longest_ns"] > pause.length_ns
        if is_early and has_waited:
            return False
    return True


def describe_stall(result: Result, stall: Stall) -> Iterator[Line]:
    longest = stall.pauses[0]
    length, when = _seconds(longest.length_ns), f", {_since(result, longest.begin_ns)}{join_causes(stall.causes)}."
    subject = "Before its last commit, the chain " if result.outcome.ends_in_pause else "The chain "
    if len(stall.pauses) == 1:
        yield Line(subject, f"stalled for {length}", when)
        return
    together = _seconds(sum(each.length_ns for each in stall.pauses))
    if stall.is_slowdown:
        since = _since(result, min(each.begin_ns for each in stall.pauses))
        slow = time_text(median(each.length_ns for each in stall.pauses) / MS)
        pace = f"a commit every {slow} instead of every {time_text(stall.median_pause_ns / MS)}"
        yield Line(subject, f"slowed down for {together}", f", {since}, to {pace}{join_causes(stall.causes)}.")
        return
    pauses_of = f" of the run's {describe_length(result)}, in {len(stall.pauses):,} long pauses between commits."
    yield Line(subject, f"stalled for {together}", pauses_of)
    yield Line(f"The longest stall lasted {length}{when}")


def describe_last_pause(result: Result, begin_s: float) -> Iterator[Line]:
    """Give the possible causes of a pause that the run ended in, and that its outcome does not explain."""
    begin_ns, end_ns = round(begin_s * SECOND_NS), round(result.engine.virtual_s * SECOND_NS)
    if causes := list_causes(result, begin_ns, end_ns, 0):
        yield Line(f"The run ended in a pause of {_seconds(end_ns - begin_ns)}{join_causes(causes)}.")


def describe_timeouts(result: Result) -> Line:
    """Count the views that timed out in a run without a stall, with their possible causes if they are many."""
    timeouts = counted(result.consensus.view_changes, "view")
    blocks = counted(result.consensus.committed_blocks, "block")
    causes = list_lasting_causes(result) if has_many_timeouts(result) else []
    return Line("", f"{timeouts} timed out", f", and {blocks} became final{join_causes(causes)}.")


def has_timeouts(result: Result) -> bool:
    """Return True if views timed out, other than at replicas that were cut off for the whole run."""
    consensus = result.consensus
    cut_off = set(consensus.never_committed) if consensus.committed_blocks else set()
    return bool(consensus.view_changes and replicas_with(result, "view change") - cut_off)


def has_many_timeouts(result: Result) -> bool:
    fewest = max(FEW_VIEW_CHANGES, FEW_PER_BLOCK * result.consensus.committed_blocks)
    return result.consensus.view_changes >= fewest and has_timeouts(result)


def describe_pauses(result: Result) -> Iterator[Line]:
    """Say what the faults did to a run without a stall, or give its longest pause if that lasted an hour."""
    if is_long_pause(result):
        interval_ms = result.consensus.block_interval_ms
        usual = "" if interval_ms is None else f"; the median block interval is {time_text(interval_ms.p50)}"
        yield Line(f"The chain stood still for up to {time_text(result.consensus.longest_pause_ms or 0.0)}{usual}.")
    elif not result.active_faults or result.running.finality_ms is None or result.consensus.reversals is not None:
        return
    elif _has_notable_pause(result):
        longest = _list_pauses(result)[0]
        since = _since(result, longest.begin_ns)
        yield Line(f"The longest pause between commits was {_seconds(longest.length_ns)}, {since}.")
    elif not has_timeouts(result):
        yield Line("The faults did not interrupt the commits of new blocks.")


def describe_faults_of_miners(result: Result) -> Iterator[Line]:
    """Name the faults that ended, with the stale blocks of their time. Miners go on, so no stall shows a fault."""
    if result.consensus.reversals is None or result.running.finality_ms is None:
        return
    faults = find_faults(result, 0, round(result.engine.virtual_s * SECOND_NS))
    ended = [each for each in faults if each.recovery or len(each.times_s(0)) > 1]
    # A miner that is down makes no rival blocks, so other faults come first.
    ended.sort(key=lambda each: (FAULTS[each.kind].stops_nodes, -_count_stale(each)))
    for fault in ended[:MOST_FAULTS]:
        times_s, lost = fault.times_s(0), _count_stale(fault)
        begin, end = map(format_duration, times_s[0])
        if len(times_s) > 1:
            yield Line(f"In {len(times_s):,} periods from {begin} on, {describe_fault(fault)}.")
        else:
            stale = f"{counted(lost, 'block') if lost else 'no block'} of that time went stale"
            yield Line(f"From {begin} to {end}, {describe_fault(fault)}, and {stale}.")


def _count_stale(fault: FaultReport) -> int:
    return fault.recovery.lost_blocks if fault.recovery else 0


def is_long_pause(result: Result) -> bool:
    """Return True if nothing was committed for an hour or more, in a chain that went on."""
    pause_ms = 0.0 if result.outcome.ends_in_pause else result.consensus.longest_pause_ms or 0.0
    # The gaps between mined blocks are random, and several times their mean now and then.
    interval_ms, mined = result.consensus.block_interval_ms, result.consensus.reversals is not None
    return pause_ms >= max(LONG_STALL_MS, 10 * interval_ms.mean if mined and interval_ms is not None else 0.0)


def has_stalled(result: Result) -> bool:
    """Return True if a run finalised no block or no transaction, was overloaded, stopped, or was stalled by a fault."""
    workload = result.workload
    if result.running.finality_ms is None or (workload.submitted and result.running.transaction_latency_ms is None):
        return True
    if has_many_timeouts(result):
        return True
    if workload.stable is False or result.outcome.is_interrupted or is_long_pause(result) or find_stall(result):
        return True
    return bool(result.active_faults) and _has_notable_pause(result)


def _list_pauses(result: Result) -> list[Pause]:
    """Return the pauses between commits after the lead-in, the longest first."""
    honest = result.replicas["honest"].to_numpy()
    committed_ns = result.arrivals["committed_ns"].fill_null(NOT_YET).to_numpy().reshape(result.voters.shape)
    until_ns = round(result.engine.virtual_s * SECOND_NS)
    since_ns = round((result.engine.lead_in_s or 0.0) * SECOND_NS)
    found_ns = pauses.pauses_ns(committed_ns, honest[result.voters], result.consensus.finality_ms, until_ns, since_ns)
    lengths_ns = pauses.without_lead_in(found_ns, until_ns, since_ns)
    # The pauses follow each other, and the last ends with the run.
    begins_ns = until_ns - lengths_ns[::-1].cumsum()[::-1]
    counts = lengths_ns > SIMULTANEOUS_NS
    found = map(Pause, lengths_ns[counts].tolist(), begins_ns[counts].clip(0).tolist())
    return sorted(found, key=lambda each: -each.length_ns)


def _has_notable_pause(result: Result) -> bool:
    found = _list_pauses(result)
    if not found or _is_idle(result, found[0]):
        return False
    others_ns = [each.length_ns for each in found[1:]]
    return not others_ns or found[0].length_ns > NOTABLE_FACTOR * median(others_ns)


def _since(result: Result, begin_ns: int) -> str:
    """Give a time on the clock of the run's events and figures, which includes the lead-in."""
    lead_in_s = result.engine.lead_in_s or 0.0
    remark = f" (counting the lead-in of {format_seconds(lead_in_s, 0.01)})" if lead_in_s else ""
    return f"from {_seconds(begin_ns)} on{remark}"


def _seconds(time_ns: int) -> str:
    return format_seconds(time_ns / SECOND_NS, 0.01)
