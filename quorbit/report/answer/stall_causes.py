"""Puts into words what may have held a chain up: a lost quorum, missing routes, faults, lost messages and timeouts."""

import math
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from functools import partial
from itertools import accumulate, chain
from typing import Final, NamedTuple

import numpy as np

from quorbit.diagnosis.cuts import overlaps
from quorbit.measure.stalls import Period, longest_of, total_ns
from quorbit.measure.statistics import MS
from quorbit.network.arrays import SECOND_NS, IntArray
from quorbit.report.answer.fault_sentences import name_fault, name_victims
from quorbit.report.answer.line import SHORT_TIMEOUT, Claim, Subject
from quorbit.report.answer.told_stalls import list_blocking_gaps
from quorbit.report.number_format import counted, format_percent, format_seconds, named_replicas
from quorbit.result.compared_figures import GOES_ON, LONGEST_PAUSE, STALLED, STARTED, TIMEOUTS
from quorbit.result.fault_findings import findings_of
from quorbit.result.run_stalls import (
    BRIEF_SHARE,
    find_down,
    find_faults,
    find_harmful_faults,
    find_onset,
    find_stalling_faults,
    find_timeouts_ns,
    has_harmful_loss,
    list_periods,
    may_explain,
)
from quorbit.result.stable_leader import sole_leader
from quorbit.scenario.fault_kinds import FAULTS, harm_of
lazy from quorbit.result.model import FaultReport, Result

MOST_FAULTS: Final = 2
"""Number of faults, other than crashes, that are named."""
_OF_STALLS: Final = (GOES_ON, STARTED, LONGEST_PAUSE, STALLED)
"""The figures in which the cause of a stall shows."""


class Clause(NamedTuple):
    """One possible cause in words, and the faults or settings that it stands for."""

    text: str
    subjects: frozenset[Subject] = frozenset()


TOO_SHORT_TIMEOUT: Final = Clause("the timeout is too short", frozenset({SHORT_TIMEOUT}))


def blame(causes: Sequence[Clause], metric: str = "stalls") -> Claim:
    return Claim(frozenset(*each.subjects for each in causes), "blames", metric)


def _numbers_of(result: Result, faults: Sequence[FaultReport]) -> frozenset[Subject]:
    return frozenset(number for number, each in enumerate(result.faults) if any(each is fault for fault in faults))


def _keep_suspects(result: Result, faults: Sequence[FaultReport], keys: Collection[str]) -> list[FaultReport]:
    """Leave out the faults whose removal has improved none of these figures."""
    innocent = [result.faults[number] for number in findings_of(result).innocent_of(keys)]
    return [each for each in faults if not any(each is other for other in innocent)]


def find_suspects(result: Result, pause: Period, since_ns: int) -> list[FaultReport]:
    """Return the faults from `since_ns` on that may explain a pause, by their time and by their measured cost."""
    return _keep_suspects(result, find_stalling_faults(result, pause, since_ns), _OF_STALLS)


def list_causes(result: Result, pause: Period, usual_ns: int, *, with_timeouts: bool = True) -> list[Clause]:
    """Return a clause for each possible cause of a stall, in a chain whose blocks usually take `usual_ns`."""
    # Blocks that were under way when a fault ended may still become final before the chain stalls.
    span = Period(pause.begin_ns - usual_ns, pause.end_ns)
    matters = partial(may_explain, pause=pause, onset=find_onset(result, pause, span.begin_ns))
    down, unrouted = span.clip(list_blocking_gaps(result)), span.clip(_list_route_gaps(result))
    down = down if matters(down) else []
    crashed = [replica for replica, periods in find_down(result, *span).items() if matters(periods)]
    crashes = list(_describe_crashes(result, span, down, crashed, _OF_STALLS, pause))
    routes = list(_describe_route_gaps(unrouted))
    if crashes and 2 * total_ns(down) > pause.length_ns:
        return crashes + routes
    if 2 * total_ns(span.clip(_list_route_gaps(result, with_faults=False))) > pause.length_ns:
        # The chain would have stalled without the faults too, except for those that take routes away.
        outages = [
            each for each in find_faults(result, *span) if harm_of(each.kind, each.target) in ("places", "relays")
        ]
        outages = _keep_suspects(result, outages, _OF_STALLS)
        return [*(crashes if down else ()), *_describe_faults(result, outages[:MOST_FAULTS]), *routes]
    faults = find_suspects(result, pause, span.begin_ns)
    unrouted_clauses = [*_describe_unrouted_leaders(result, pause), *routes]
    if not (down or unrouted_clauses or has_harmful_loss(result, *span)) and _are_part_of_the_pace(result, faults):
        return []
    others = [*_describe_disturbances(result, faults, span), *unrouted_clauses]
    returned_ns = down[-1].end_ns if down else pause.end_ns
    timeouts_ns = find_timeouts_ns(result, *pause) if with_timeouts else []
    later_ns = [at_ns for at_ns in timeouts_ns if at_ns > returned_ns]
    if crashes and later_ns and not others:
        waited = format_seconds((max(later_ns) - returned_ns) / SECOND_NS, 0.01)
        others.append(Clause(f"the replicas then waited {waited} for {counted(len(later_ns), 'view')} to time out"))
    elif timeouts_ns:
        others.append(Clause(f"{counted(len(timeouts_ns), 'view')} timed out"))
    return crashes + others


def _are_part_of_the_pace(result: Result, faults: Sequence[FaultReport]) -> bool:
    """Return True if faults only kept followers of a sole leader away for the whole run, which affects every block."""
    whole = Period.of_seconds((0, result.engine.virtual_s))
    for fault in faults:
        is_absence = FAULTS[fault.kind].stops_nodes or FAULTS[fault.kind].isolates()
        if not is_absence or whole.clip(list_periods(result, fault)) != [whole]:
            return False
    return bool(faults) and sole_leader(result) is not None


def _list_route_gaps(result: Result, *, with_faults: bool = True) -> list[Period]:
    gaps = (result.stalls and result.stalls.route_gaps) or ()
    return [Period.of_seconds(each.period_s) for each in gaps if with_faults or not each.needs_faults]


def _describe_route_gaps(gaps: Sequence[Period]) -> Iterator[Clause]:
    if gaps:
        lacked = format_seconds(total_ns(gaps) / SECOND_NS, 0.01)
        yield Clause(f"too few replicas had a route to each other for {lacked}")


def _describe_unrouted_leaders(result: Result, pause: Period) -> Iterator[Clause]:
    stalls = result.stalls
    if stalls and stalls.unrouted_leaders and pause == longest_of(stalls.finished):
        yield Clause(f"{named_replicas(stalls.unrouted_leaders)} had no route to a quorum while leading")


def list_lasting_causes(result: Result) -> list[Clause]:
    """Return a clause for each possible cause of timeouts throughout a run."""
    if result.outcome.needed_timeout_ms is not None:  # it is measured, whereas the others are only possible
        return [TOO_SHORT_TIMEOUT]
    whole = Period.of_seconds((0, result.engine.virtual_s))
    matters = partial(_met_many_timeouts, result, np.array(find_timeouts_ns(result, *whole), dtype=np.int64))
    gaps, down = list_blocking_gaps(result), find_down(result, *whole)
    faults = [each for each in find_harmful_faults(result, *whole) if matters(list_periods(result, each))]
    causes: list[Clause] = []
    if matters(list(chain(*down.values()))):
        causes += _describe_crashes(result, whole, gaps if matters(gaps) else [], down, [TIMEOUTS])
    return [*causes, *_describe_disturbances(result, _keep_suspects(result, faults, [TIMEOUTS]), whole)]


def _met_many_timeouts(result: Result, timeouts_ns: IntArray, periods: Sequence[Period]) -> bool:
    """Return True if a notable share of the timeouts fell into `periods`, or so soon after that a timer was running."""
    timeout_ns = round((result.consensus.view_timeout_ms or 0.0) * MS)
    felt = [(each.begin_ns, each.end_ns + each.length_ns + timeout_ns) for each in periods]  # timers back off
    return bool(overlaps(timeouts_ns, timeouts_ns, felt).sum() > BRIEF_SHARE * len(timeouts_ns))


def join_causes(causes: Sequence[Clause]) -> str:
    """Return the end of a sentence, such as ": replica 2 was down, and 1 view timed out"."""
    texts = [each.text for each in causes]
    if len(texts) < 2:
        return "".join(f": {each}" for each in texts)
    return f": {', '.join(texts[:-1])}, and {texts[-1]}"


def _describe_disturbances(result: Result, suspects: Sequence[FaultReport], span: Period) -> Iterator[Clause]:
    """Name the faults other than crashes, and the network's own loss.

    The fault that began nearest to the start of `span` is the likeliest cause, and comes first.
    """
    faults = [each for each in suspects if not FAULTS[each.kind].stops_nodes]
    faults.sort(key=lambda fault: _distance_s(fault, span.begin_ns / SECOND_NS))
    yield from _describe_faults(result, faults[:MOST_FAULTS])
    if unnamed := faults[MOST_FAULTS:]:
        yield Clause(f"{counted(len(unnamed), 'more fault')} struck")
    if has_harmful_loss(result, *span):
        sent = "messages" if result.scenario.network.transport.rules is None else "packets"
        yield Clause(f"the network lost {format_percent(result.scenario.network.loss)} of its {sent}")


def _distance_s(fault: FaultReport, at_s: float) -> float:
    return min(abs(begin_s - at_s) for begin_s, _ in fault.times_s(math.inf))


def _describe_faults(result: Result, faults: Sequence[FaultReport]) -> Iterator[Clause]:
    return (Clause(_describe_fault(result, each), _numbers_of(result, [each])) for each in faults)


def _describe_fault(result: Result, fault: FaultReport) -> str:
    number = next(number for number, each in enumerate(result.faults) if each is fault)
    if result.scenario.fault[number].of_dish or (targets := name_victims(fault)) is None:
        return f"{name_fault(result, number)} struck"
    if FAULTS[fault.kind].isolates():
        return f"a partition cut off {targets}"
    if FAULTS[fault.kind].stops_nodes:
        return f"{targets} went down"
    return f'the fault "{fault.behaviour or fault.kind}" hit {targets}'


def _describe_crashes(
    result: Result,
    span: Period,
    gaps: Sequence[Period],
    replicas: Collection[int],
    keys: Collection[str],
    pause: Period | None = None,
) -> Iterator[Clause]:
    """Name the `gaps` without a quorum, or else the `replicas` that were down, unless they left `keys` as they are.

    `pause` is the stall within `span` whose length the sentence has given.
    """
    faults = [each for each in find_faults(result, *span) if FAULTS[each.kind].stops_nodes]
    suspects = _keep_suspects(result, faults, keys)
    crashes = _numbers_of(result, suspects)
    if len(suspects) < len(faults) and not (gaps and suspects):  # the events do not tell whose replicas are down
        yield from _describe_faults(result, suspects[:MOST_FAULTS] if replicas else [])
    elif gaps:
        down = _describe_down(result, gaps[0].begin_ns, gaps[-1].end_ns)
        # A quiet chain may have lost its quorum long before a transaction came.
        whole = [each for each in list_blocking_gaps(result) if each.clip(gaps)]
        lacked = format_seconds(total_ns(whole) / SECOND_NS, 0.01)
        yield Clause(f"{down}, which left no quorum for {lacked}", crashes)
    elif replicas:
        length = "" if pause is None else _describe_brief_downtime(result, pause, replicas)
        yield Clause(f"{named_replicas(replicas)} {_were(len(replicas))} down{length}", crashes)


def _describe_brief_downtime(result: Result, pause: Period, replicas: Collection[int]) -> str:
    """Return a phrase such as " for 2 s of that time" if each replica was up for most of `pause`, or else ""."""
    down = find_down(result, *pause)
    longest_ns = max(total_ns(down.get(replica, [])) for replica in replicas)
    if not 0 < 2 * longest_ns <= pause.length_ns:
        return ""
    return f" for {'up to ' if len(replicas) > 1 else ''}{format_seconds(longest_ns / SECOND_NS, 0.01)} of that time"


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
