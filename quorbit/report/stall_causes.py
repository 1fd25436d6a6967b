"""Puts into words what may have held a chain up: a lost quorum, missing routes, faults, lost messages and timeouts."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import accumulate
from typing import TYPE_CHECKING, Final

from quorbit.measure.stalls import Period, longest_of, total_ns
from quorbit.network.arrays import SECOND_NS
from quorbit.report.number_format import counted, format_percent, format_seconds, name_targets, named_replicas
from quorbit.result.run_stalls import (
    find_down,
    find_faults,
    find_harmful_faults,
    find_stalling_faults,
    find_timeouts_ns,
    list_quorum_gaps,
)
from quorbit.scenario.fault_kinds import FAULTS

if TYPE_CHECKING:
    from quorbit.result.model import FaultReport, Result

MOST_FAULTS: Final = 2
"""Number of faults, other than crashes, that are named."""


def list_causes(result: Result, pause: Period, usual_ns: int, *, with_timeouts: bool = True) -> list[str]:
    """Return a clause for each possible cause of a stall, in a chain whose blocks usually take `usual_ns`."""
    # Blocks that were under way when a fault ended may still become final before the chain stalls.
    span = Period(pause.begin_ns - usual_ns, pause.end_ns)
    down, unrouted = span.clip(list_quorum_gaps(result)), span.clip(_list_route_gaps(result))
    crashes, routes = list(_describe_crashes(result, *span)), list(_describe_route_gaps(unrouted))
    if 2 * total_ns(down) > pause.length_ns:
        return crashes + routes
    if 2 * total_ns(span.clip(_list_route_gaps(result, with_faults=False))) > pause.length_ns:
        # The chain would have stalled without the faults too, except for those that take routes away.
        outages = [each for each in find_faults(result, *span) if FAULTS[each.kind].harms in ("places", "relays")]
        return [*(crashes if down else ()), *map(describe_fault, outages[:MOST_FAULTS]), *routes]
    faults = find_stalling_faults(result, pause, span.begin_ns)
    others = [
        *_describe_disturbances(result, faults, span.begin_ns),
        *_describe_unrouted_leaders(result, pause),
        *routes,
    ]
    returned_ns = down[-1].end_ns if down else pause.end_ns
    timeouts_ns = find_timeouts_ns(result, *pause) if with_timeouts else []
    later_ns = [at_ns for at_ns in timeouts_ns if at_ns > returned_ns]
    if later_ns and not others:
        waited = format_seconds((max(later_ns) - returned_ns) / SECOND_NS, 0.01)
        others.append(f"the replicas then waited {waited} for {counted(len(later_ns), 'view')} to time out")
    elif timeouts_ns:
        others.append(f"{counted(len(timeouts_ns), 'view')} timed out")
    return crashes + others


def _list_route_gaps(result: Result, *, with_faults: bool = True) -> list[Period]:
    gaps = (result.stalls and result.stalls.route_gaps) or ()
    return [Period.of_seconds(each.period_s) for each in gaps if with_faults or not each.needs_faults]


def _describe_route_gaps(gaps: Sequence[Period]) -> Iterator[str]:
    if gaps:
        yield f"too few replicas had a route to each other for {format_seconds(total_ns(gaps) / SECOND_NS, 0.01)}"


def _describe_unrouted_leaders(result: Result, pause: Period) -> Iterator[str]:
    stalls = result.stalls
    if stalls and stalls.unrouted_leaders and pause == longest_of(stalls.finished):
        yield f"{named_replicas(stalls.unrouted_leaders)} had no route to a quorum while leading"


def list_lasting_causes(result: Result) -> list[str]:
    """Return a clause for each possible cause of timeouts throughout a run."""
    end_ns = round(result.engine.virtual_s * SECOND_NS)
    faults = find_harmful_faults(result, 0, end_ns)
    causes = [*_describe_crashes(result, 0, end_ns), *_describe_disturbances(result, faults, 0)]
    if result.outcome.needed_timeout_ms is not None:
        causes.append("the timeout is too short")
    return causes


def join_causes(causes: Sequence[str]) -> str:
    """Return the end of a sentence, such as ": replica 2 was down, and 1 view timed out"."""
    if len(causes) < 2:
        return "".join(f": {each}" for each in causes)
    return f": {', '.join(causes[:-1])}, and {causes[-1]}"


def _describe_disturbances(result: Result, suspects: Sequence[FaultReport], since_ns: int) -> Iterator[str]:
    """Name the faults other than crashes, and the network's own loss.

    The fault that began nearest to `since_ns` is the likeliest cause, and comes first.
    """
    faults = [each for each in suspects if not FAULTS[each.kind].stops_nodes]
    faults.sort(key=lambda fault: _distance_s(fault, since_ns / SECOND_NS))
    yield from map(describe_fault, faults[:MOST_FAULTS])
    if unnamed := faults[MOST_FAULTS:]:
        yield f"{counted(len(unnamed), 'more fault')} struck"
    if loss := result.scenario.network.loss:
        sent = "messages" if result.scenario.network.transport.kind == "none" else "packets"
        yield f"the network lost {format_percent(loss)} of its {sent}"


def _distance_s(fault: FaultReport, at_s: float) -> float:
    return min(abs(begin_s - at_s) for begin_s, _ in fault.times_s(math.inf))


def describe_fault(fault: FaultReport) -> str:
    targets = "all replicas" if list(fault.target) == ["all"] else name_targets(fault.target)
    if FAULTS[fault.kind].isolates():
        return f"a partition cut off {targets}"
    if FAULTS[fault.kind].stops_nodes:
        return f"{targets} went down"
    return f'the fault "{fault.behaviour or fault.kind}" hit {targets}'


def _describe_crashes(result: Result, since_ns: int, end_ns: int) -> Iterator[str]:
    if gaps := Period(since_ns, end_ns).clip(list_quorum_gaps(result)):
        down = _describe_down(result, gaps[0].begin_ns, gaps[-1].end_ns)
        # A quiet chain may have lost its quorum long before a transaction came.
        whole = [each for each in list_quorum_gaps(result) if each.clip(gaps)]
        lacked = format_seconds(total_ns(whole) / SECOND_NS, 0.01)
        yield f"{down}, which left no quorum for {lacked}"
    elif replicas := find_down(result, since_ns, end_ns):
        yield f"{named_replicas(replicas)} {_were(len(replicas))} down"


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


def _were(count: int) -> str:
    return "was" if count == 1 else "were"
