"""Puts into words what may have held a chain up: a lost quorum, faults, lost messages and timeouts."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import accumulate
from typing import TYPE_CHECKING, Final

from quorbit.network.arrays import SECOND_NS
from quorbit.network.delivery.faults import Duplicate, Partition
from quorbit.report.number_format import counted, format_percent, format_seconds, name_targets, named_replicas
from quorbit.scenario.fault_kinds import FAULTS

if TYPE_CHECKING:
    from quorbit.result.model import FaultReport, Result

MOST_FAULTS: Final = 2
"""Number of faults, other than crashes, that are named."""


def list_causes(result: Result, begin_ns: int, end_ns: int, usual_ns: int) -> list[str]:
    """Return a clause for each possible cause of a stall, in a chain whose blocks usually take `usual_ns`."""
    # Blocks that were under way when a fault ended may still become final before the chain stalls.
    since_ns = begin_ns - usual_ns
    causes = [*_describe_crashes(result, since_ns, end_ns)]
    if 2 * time_without_quorum_ns(result, since_ns, end_ns) > end_ns - begin_ns:
        return causes
    others = list(_describe_disturbances(result, since_ns, end_ns))
    gaps_ns = _find_quorum_gaps_ns(result, since_ns, end_ns)
    returned_ns = gaps_ns[-1][1] if gaps_ns else end_ns
    timeouts_ns = _find_timeouts_ns(result, begin_ns, end_ns)
    later_ns = [at_ns for at_ns in timeouts_ns if at_ns > returned_ns]
    if later_ns and not others:
        waited = format_seconds((max(later_ns) - returned_ns) / SECOND_NS, 0.01)
        others.append(f"the replicas then waited {waited} for {counted(len(later_ns), 'view')} to time out")
    elif timeouts_ns:
        others.append(f"{counted(len(timeouts_ns), 'view')} timed out")
    return causes + others


def list_lasting_causes(result: Result) -> list[str]:
    """Return a clause for each possible cause of timeouts throughout a run."""
    end_ns = round(result.engine.virtual_s * SECOND_NS)
    causes = [*_describe_crashes(result, 0, end_ns), *_describe_disturbances(result, 0, end_ns)]
    if result.outcome.needed_timeout_ms is not None:
        causes.append("the timeout is too short")
    return causes


def join_causes(causes: Sequence[str]) -> str:
    """Return the end of a sentence, such as ": replica 2 was down, and 1 view timed out"."""
    if len(causes) < 2:
        return "".join(f": {each}" for each in causes)
    return f": {', '.join(causes[:-1])}, and {causes[-1]}"


def _describe_disturbances(result: Result, since_ns: int, end_ns: int) -> Iterator[str]:
    """Name the faults between two times, other than crashes, and the network's own loss.

    The fault that began nearest to the first time is the likeliest cause, and comes first.
    """
    faults = [each for each in find_faults(result, since_ns, end_ns) if not FAULTS[each.kind].stops_nodes]
    faults.sort(key=lambda fault: _distance_s(fault, since_ns / SECOND_NS))
    yield from map(describe_fault, faults[:MOST_FAULTS])
    if unnamed := faults[MOST_FAULTS:]:
        yield f"{counted(len(unnamed), 'more fault')} struck"
    if loss := result.scenario.network.loss:
        sent = "messages" if result.scenario.network.transport.kind == "none" else "packets"
        yield f"the network lost {format_percent(loss)} of its {sent}"


def _distance_s(fault: FaultReport, at_s: float) -> float:
    return min(abs(begin_s - at_s) for begin_s, _ in fault.times_s(math.inf))


def find_faults(result: Result, since_ns: int, end_ns: int) -> list[FaultReport]:
    """Return the faults that were active between two times, had an effect, and can hold a block up."""
    found = []
    for fault in result.active_faults:
        times_s = fault.times_s(math.inf)
        overlaps = any(first_s * SECOND_NS < end_ns and since_ns < last_s * SECOND_NS for first_s, last_s in times_s)
        if overlaps and fault.effect.count and fault.kind != Duplicate.name:
            found.append(fault)
    return found


def describe_fault(fault: FaultReport) -> str:
    targets = "all replicas" if list(fault.target) == ["all"] else name_targets(fault.target)
    if fault.kind == Partition.name:
        return f"a partition cut off {targets}"
    if FAULTS[fault.kind].stops_nodes:
        return f"{targets} went down"
    return f'the fault "{fault.behaviour or fault.kind}" hit {targets}'


def _describe_crashes(result: Result, since_ns: int, end_ns: int) -> Iterator[str]:
    if gaps_ns := _find_quorum_gaps_ns(result, since_ns, end_ns):
        down = _describe_down(result, gaps_ns[0][0], gaps_ns[-1][1])
        lacked = format_seconds(time_without_quorum_ns(result, since_ns, end_ns) / SECOND_NS, 0.01)
        yield f"{down}, which left no quorum for {lacked}"
    elif replicas := _find_down(result, since_ns, end_ns):
        yield f"{named_replicas(replicas)} {_were(len(replicas))} down"


def time_without_quorum_ns(result: Result, since_ns: int, end_ns: int) -> int:
    return sum(last - first for first, last in _find_quorum_gaps_ns(result, since_ns, end_ns))


def _find_quorum_gaps_ns(result: Result, since_ns: int, end_ns: int) -> list[tuple[int, int]]:
    """Return the parts of a period in which too few replicas were up for a quorum."""
    downtime, found = result.consensus.downtime, []
    for first_s, last_s in (downtime and downtime.quorum_gaps_s) or ():
        first_ns, last_ns = max(since_ns, round(first_s * SECOND_NS)), min(end_ns, round(last_s * SECOND_NS))
        if first_ns < last_ns:
            found.append((first_ns, last_ns))
    return found


def _find_down(result: Result, since_ns: int, end_ns: int) -> set[int]:
    """Return the replicas that were down at some time between the two."""
    down: set[int] = set()
    for each in result.events.select(["at_ns", "event", "replica"]).to_pylist():
        if each["event"] == "crash" and each["at_ns"] < end_ns:
            down.add(each["replica"])
        elif each["event"] == "restart" and each["at_ns"] <= since_ns:
            down.discard(each["replica"])
    return down


def _describe_down(result: Result, since_ns: int, end_ns: int) -> str:
    """Say how many replicas were down at once, in a period that lacked a quorum."""
    if len(result.replicas) > result.committee_size:  # the events include hosts that did not vote then
        return "too many replicas were down"
    changes = Counter[int]()
    for each in result.events.select(["at_ns", "event"]).to_pylist():
        if each["event"] in ("crash", "restart") and each["at_ns"] < end_ns:
            changes[max(since_ns, each["at_ns"])] += 1 if each["event"] == "crash" else -1
    counts = set(accumulate(changes[at_ns] for at_ns in sorted(changes)))
    most = max(counts, default=0)
    return f"{'up to ' if len(counts) > 1 else ''}{most:,} of {result.committee_size:,} replicas {_were(most)} down"


def _find_timeouts_ns(result: Result, begin_ns: int, end_ns: int) -> list[int]:
    """Return for each view that timed out between two times when the last replica left it."""
    events = result.events.select(["at_ns", "event", "view"]).to_pylist()
    changes = [each for each in events if each["event"] == "view change"]
    return list({each["view"]: each["at_ns"] for each in changes if begin_ns <= each["at_ns"] < end_ns}.values())


def _were(count: int) -> str:
    return "was" if count == 1 else "were"
