"""The lines of an answer on pauses between commits, and on what happened during the longest."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final, NamedTuple

import numpy as np

from quorbit.measure import pauses
from quorbit.measure.block_log import NOT_YET
from quorbit.measure.statistics import MS
from quorbit.network.arrays import SECOND_NS, IntArray
from quorbit.report.line import Line
from quorbit.report.number_format import counted, format_seconds, name_targets, named_replicas, time_text
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.quantities import in_short

if TYPE_CHECKING:
    from quorbit.result.model import FaultReport, Result

NOTABLE_FACTOR: Final = 2.0
"""Under faults, the longest pause is given if it exceeds this multiple of the median pause."""
LONG_STALL_MS: Final = 3_600_000
"""A pause of this length is always given, even if it is usual for the run."""
MIN_PAUSES: Final = 10
"""Number of pauses that are needed for their median to be meaningful."""
SIMULTANEOUS_NS: Final = MS
"""Commits within this time count as one."""
MOST_FAULTS: Final = 2
"""Number of faults that a stall's line names."""


class Stall(NamedTuple):
    """The longest of a run's pauses, if it was far longer than a block usually takes."""

    begin_ns: int
    length_ns: int
    cause: str
    """What the run recorded meanwhile, as a clause; empty if it recorded nothing."""
    has_fault: bool
    all_ns: list[int]
    """The lengths of all pauses that were so much too long, this one included."""


def find_stall(result: Result) -> Stall | None:
    """Return the longest stall of a chain that went on. Mined blocks pause at random, so they have none."""
    finality_ms = result.running.finality_ms
    if finality_ms is None or result.consensus.reversals is not None or result.outcome.is_interrupted:
        return None
    begin_ns, length_ns, others_ns = _longest_pause(result)
    if not others_ns:
        return None
    usual_ns = max(float(np.median(others_ns)), finality_ms.p50 * MS)
    limit_ns = pauses.STALL_FACTOR * usual_ns
    if length_ns <= limit_ns:
        return None
    # Blocks that were under way when a fault ended may still become final before the chain stalls.
    since_ns, end_ns = begin_ns - round(usual_ns), begin_ns + length_ns
    faults = [each for each in result.active_faults if _was_active(each, since_ns, end_ns)]
    down = _find_down(result, since_ns, end_ns)
    causes = list(_describe_lost_quorum(result, down))
    if not causes:
        causes = [*_describe_faults(faults, down), *_describe_timeouts(result, begin_ns, end_ns)]
    # A quiet chain, or one that waits for a satellite, has many long pauses with nothing wrong.
    if not causes and length_ns <= pauses.STALL_FACTOR * pauses.usual_pause_ns(others_ns, finality_ms):
        return None
    all_ns = [each for each in (length_ns, *others_ns) if each > limit_ns]
    return Stall(begin_ns, length_ns, ", and ".join(causes), bool(faults), all_ns)


def describe_stall(result: Result, stall: Stall) -> Iterator[Line]:
    cause = f": {stall.cause}" if stall.cause else ""
    yield Line("The chain ", f"stalled for {_seconds(stall.length_ns)}", f", {_since(result, stall.begin_ns)}{cause}.")
    if len(stall.all_ns) > 1:
        yield Line(
            f"In all, the chain stalled {len(stall.all_ns):,} times, for {_seconds(sum(stall.all_ns))} together."
        )


def describe_pauses(result: Result) -> Iterator[Line]:
    """Give the longest pause of a run without a stall, if the run has faults or the pause lasted an hour."""
    if is_long_pause(result):
        interval_ms = result.consensus.block_interval_ms
        usual = "" if interval_ms is None else f"; the median block interval is {time_text(interval_ms.p50)}"
        yield Line(f"The chain stood still for up to {time_text(result.consensus.longest_pause_ms or 0.0)}{usual}.")
    elif not result.active_faults or result.consensus.reversals is not None or result.running.finality_ms is None:
        return
    elif _has_notable_pause(result):
        begin_ns, length_ns, _ = _longest_pause(result)
        yield Line(f"The longest pause between commits was {_seconds(length_ns)}, {_since(result, begin_ns)}.")
    else:
        yield Line("Despite the faults, new blocks were committed at the usual pace all the time.")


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
    if workload.stable is False or result.outcome.is_interrupted or is_long_pause(result) or find_stall(result):
        return True
    return bool(result.active_faults) and _has_notable_pause(result)


def _pauses_ns(result: Result) -> IntArray:
    honest = result.replicas["honest"].to_numpy()
    committed_ns = result.arrivals["committed_ns"].fill_null(NOT_YET).to_numpy().reshape(result.voters.shape)
    until_ns = round(result.engine.virtual_s * SECOND_NS)
    since_ns = round((result.engine.lead_in_s or 0.0) * SECOND_NS)
    found_ns = pauses.pauses_ns(committed_ns, honest[result.voters], result.consensus.finality_ms, until_ns, since_ns)
    return pauses.without_lead_in(found_ns, until_ns, since_ns)


def _longest_pause(result: Result) -> tuple[int, int, list[int]]:
    """Return the start and the length of the longest pause, and the lengths of the others."""
    pauses_ns = _pauses_ns(result)
    longest = int(pauses_ns.argmax())
    # The pauses follow each other, and the last ends with the run.
    begin_ns = round(result.engine.virtual_s * SECOND_NS) - int(pauses_ns[longest:].sum())
    others_ns = np.delete(pauses_ns, longest)
    return max(begin_ns, 0), int(pauses_ns[longest]), others_ns[others_ns > SIMULTANEOUS_NS].tolist()


def _has_notable_pause(result: Result) -> bool:
    _, length_ns, others_ns = _longest_pause(result)
    return len(others_ns) + 1 < MIN_PAUSES or length_ns > NOTABLE_FACTOR * float(np.median(others_ns))


def _was_active(fault: FaultReport, since_ns: int, end_ns: int) -> bool:
    times_s = fault.times_s(np.inf)
    return any(begin_s * SECOND_NS < end_ns and since_ns < end_s * SECOND_NS for begin_s, end_s in times_s)


def _describe_lost_quorum(result: Result, down: set[int]) -> Iterator[str]:
    """Yield a clause if the run lost its quorum, and if at no time more replicas were down than those in `down`."""
    downtime = result.consensus.downtime
    if downtime is not None and downtime.without_quorum_s and len(down) >= downtime.at_once:
        share = f"{downtime.at_once:,} of {result.committee_size:,} replicas {_were(downtime.at_once)} down"
        yield f"{share}, which left no quorum for {format_seconds(downtime.without_quorum_s)}"


def _describe_faults(faults: list[FaultReport], down: set[int]) -> Iterator[str]:
    if down:
        yield f"{named_replicas(down)} {_were(len(down))} down"
    others = [_name_fault(each) for each in faults if not FAULTS[each.kind].stops_nodes]
    if others:
        listed = " and ".join(others) if len(others) <= MOST_FAULTS else in_short(others, MOST_FAULTS)
        yield f"the {'faults' if others[1:] else 'fault'} {listed} {_were(len(others))} active"


def _were(count: int) -> str:
    return "was" if count == 1 else "were"


def _name_fault(fault: FaultReport) -> str:
    return f'"{fault.behaviour or fault.kind}" on {name_targets(fault.target)}'


def _find_down(result: Result, since_ns: int, end_ns: int) -> set[int]:
    """Return the replicas that were down at some time between the two."""
    down: set[int] = set()
    for each in result.events.select(["at_ns", "event", "replica"]).to_pylist():
        if each["event"] == "crash" and each["at_ns"] < end_ns:
            down.add(each["replica"])
        elif each["event"] == "restart" and each["at_ns"] <= since_ns:
            down.discard(each["replica"])
    return down


def _describe_timeouts(result: Result, begin_ns: int, end_ns: int) -> Iterator[str]:
    events = result.events.select(["at_ns", "event", "view"]).to_pylist()
    changes = [each for each in events if each["event"] == "view change"]
    if views := {each["view"] for each in changes if begin_ns <= each["at_ns"] < end_ns}:
        yield f"{counted(len(views), 'view')} timed out"


def _since(result: Result, begin_ns: int) -> str:
    """Give a time on the clock of the faults and the trace, which starts before the period that the heading gives."""
    return f"from {_seconds(begin_ns)} on{' (counting the lead-in)' if result.engine.lead_in_s else ''}"


def _seconds(time_ns: int) -> str:
    return format_seconds(time_ns / SECOND_NS, 0.01)
