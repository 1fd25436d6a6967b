"""Gives `measure/stalls.py` what a result recorded."""

import math
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from copy import replace
from functools import cache, partial
from typing import Final

from quorbit.consensus.byzantine import declaration_of
from quorbit.consensus.byzantine.withholding import SendLate
from quorbit.measure.block_log import NOT_YET
from quorbit.measure.latency_windows import TransactionWaits
from quorbit.measure.pauses import STALL_FACTOR, pauses_ns
from quorbit.measure.running_chain import has_room_at_end
from quorbit.measure.stalls import (
    Period,
    RouteGap,
    StallEvidence,
    Stalls,
    find_stalls,
    list_pauses,
    longest_of,
    total_ns,
)
from quorbit.measure.statistics import MS
from quorbit.migrations.stalls import is_idle, read_commits, read_windows
from quorbit.network.arrays import SECOND_NS, BoolArray, IntArray
from quorbit.result.outcome import UNDECIDED
from quorbit.scenario import Scenario
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.models import Fault
from quorbit.scenario.shared_parameters import parameters_by_group, waits_for_transactions
lazy from quorbit.result.model import FaultReport, Result

NEGLIGIBLE_DELAY: Final = 0.02
"""An added delay below this share of Δ and of a pause makes neither a timeout nor that pause, even over ten steps."""
NEGLIGIBLE_LOSSES: Final = 0.1
"""A random loss is no cause if it is expected to hit fewer packets than this."""
BRIEF_SHARE: Final = 0.25
"""Late faults that cover less of a pause do not explain it, even with timers that back off for as long again."""
KEPT_UP: Final = 0.95
"""A chain has kept up if its throughput is this share of the offered load."""

GapFinder = Callable[[Period, int], list[RouteGap]]
"""Returns the gaps in the routes during a pause, given the usual time of a block in ns."""
LeaderFinder = Callable[[Period, int, Mapping[int, int]], list[int]]
"""Returns the leaders without a route during a pause, given also when each view began that followed a timeout."""


def stalls_of(result: Result) -> Stalls:
    """Return a run's stalls. If it has stored none, they come from its tables."""
    if result.stalls is not None:
        return result.stalls
    return measure_stalls(result, *read_commits(result), is_idle=partial(is_idle, read_windows(result)))


def has_stall_in_lead_in(result: Result) -> bool:
    since_ns = _counted_period(result).begin_ns
    return any(each.begin_ns < since_ns for each in stalls_of(result).periods)


def kept_up_until_last_stall(result: Result) -> bool:
    """Return True if a run ends in a stall, and had carried its load before. The backlog is then that of the stall."""
    stalls = stalls_of(result).periods
    if not stalls or stalls[-1].end_ns < _counted_period(result).end_ns or not has_room_at_end(result.blocks):
        return False
    return (result.running.transactions_per_s or 0.0) >= KEPT_UP * (result.workload.submitted_per_s or 0.0)


def measure_stalls(
    result: Result,
    committed_ns: IntArray,
    honest: BoolArray,
    find_gaps: GapFinder = lambda *_: [],
    find_leaders: LeaderFinder = lambda *_: [],
    waits_for_faults: Callable[[Period], bool] = lambda _: False,
    waits: TransactionWaits | None = None,
    is_idle: Callable[[Period], bool] = lambda _: False,
) -> Stalls:
    """Find the stalls between the commits of a whole run, whose times are indexed [block, replica]."""
    outcome, find_gaps, counted = result.outcome, cache(find_gaps), _counted_period(result)
    timeouts_ns = _find_common_timeouts_ns(result)
    fastest_ns = min(result.blocks["finality_ns"].drop_null().to_pylist(), default=None)
    first_ns = int(committed_ns.min(where=committed_ns != NOT_YET, initial=counted.end_ns))

    def is_warm_up(wait: Period, usual_ns: int) -> bool:
        if wait.end_ns > max(first_ns, counted.begin_ns):
            return False
        if wait.clip(list_quorum_gaps(result)) or find_timeouts_ns(result, *wait):
            return False
        in_flight = Period(wait.begin_ns - usual_ns, wait.end_ns)
        if find_harmful_faults(result, *in_flight) and waits_for_faults(in_flight):
            return False
        return not (find_gaps(wait, usual_ns) or find_leaders(wait, usual_ns, timeouts_ns))

    evidence = _collect_evidence(result, fastest_ns, find_gaps, timeouts_ns, waits, is_idle, is_warm_up)
    since_ns = min(fastest_ns or 0, first_ns)  # no commit is due sooner
    if result.scenario.at_s:  # a window's lead-in is no real start of the chain
        since_ns = max(since_ns, counted.begin_ns)
    whole = list_pauses(pauses_ns(committed_ns, honest, None, counted.end_ns), counted.end_ns)
    pauses = [Period(max(each.begin_ns, since_ns), each.end_ns) for each in whole if each.end_ns >= since_ns]
    unfinished = pauses.pop() if outcome.ends_in_pause else None
    if unfinished and outcome.kind == UNDECIDED and outcome.at_s is None and not evidence.has_cause(unfinished, 0):
        unfinished = None  # the run was only too short for a first commit
    stalls = find_stalls(pauses, unfinished, evidence)
    gaps, leaders = [], []
    if stalls.finished:
        longest = longest_of(stalls.finished)
        gaps += find_gaps(longest, stalls.usual_ns)
        leaders = find_leaders(longest, stalls.usual_ns, timeouts_ns)
    if unfinished and not outcome.detail:
        # The search looks back by a block's time, but must not find a gap of the earlier stall again.
        known_ns = Period.of_seconds(gaps[-1].period_s).end_ns if gaps else 0
        gaps += find_gaps(unfinished, min(stalls.usual_ns, unfinished.begin_ns - known_ns))
    return replace(stalls, route_gaps=gaps or None, unrouted_leaders=leaders or None)


def _counted_period(result: Result) -> Period:
    end_s = result.engine.virtual_s
    return Period.of_seconds((min(result.engine.lead_in_s or 0.0, end_s), end_s))


def _collect_evidence(
    result: Result,
    fastest_ns: int | None,
    find_gaps: GapFinder,
    timeouts_ns: Mapping[int, int],
    waits: TransactionWaits | None,
    is_idle: Callable[[Period], bool],
    is_warm_up: Callable[[Period, int], bool],
) -> StallEvidence:
    def has_cause(pause: Period, usual_ns: int) -> bool:
        since_ns = pause.begin_ns - usual_ns
        return bool(
            has_harmful_loss(result, since_ns, pause.end_ns)
            or find_harmful_faults(result, since_ns, pause.end_ns)
            or find_down(result, since_ns, pause.end_ns)
            or find_timeouts_ns(result, *pause)
            or find_gaps(pause, usual_ns)
        )

    consensus = result.consensus
    return StallEvidence(
        fastest_ns=fastest_ns,
        mining_interval_ms=None if consensus.reversals is None else consensus.mining_interval_ms or 0.0,
        is_idle=is_idle,
        waits=waits,
        ordinary_wait_ns=0 if waits is None else _ordinary_wait_ns(result.scenario),
        quorum_gaps=list_quorum_gaps(result),
        timeouts_ns=sorted(timeouts_ns.values()),
        waits_for_contacts=result.network.storage is not None,
        has_cause=has_cause,
        is_warm_up=is_warm_up,
    )


def _ordinary_wait_ns(scenario: Scenario) -> float:
    """Return a quiet chain's block interval, or enough that a wait within Δ, as for a leader's poll, is not long."""
    interval_ms: float = max(each.get("block_interval_ms", 0) for each in parameters_by_group(scenario))
    return max(interval_ms, scenario.consensus.delta_ms / STALL_FACTOR) * MS


def _find_common_timeouts_ns(result: Result) -> dict[int, int]:
    """Return when most replicas had entered each view after a timeout. One that times out alone holds up nobody."""
    if not (result.consensus.view_changes or result.engine.lead_in_s):
        return {}
    by_view = defaultdict(list)
    for each in result.events.select(["at_ns", "event", "view"]).to_pylist():
        if each["event"] == "view change":
            by_view[each["view"]].append(each["at_ns"])
    half = result.committee_size // 2
    return {view: times_ns[half] for view, times_ns in by_view.items() if len(times_ns) > half}


def list_quorum_gaps(result: Result) -> list[Period]:
    """Return the periods in which too few replicas were up for a quorum."""
    downtime = result.consensus.downtime
    return [Period.of_seconds(each) for each in (downtime and downtime.quorum_gaps_s) or ()]


def find_faults(result: Result, since_ns: int, end_ns: int) -> list[FaultReport]:
    """Return the faults that were active between two times, had an effect, and can hold a block up."""
    found = []
    for fault in result.active_faults:
        times_s = fault.times_s(math.inf)
        overlaps = any(first_s * SECOND_NS < end_ns and since_ns < last_s * SECOND_NS for first_s, last_s in times_s)
        if overlaps and fault.effect.count and FAULTS[fault.kind].holds_up():
            found.append(fault)
    return found


def find_harmful_faults(result: Result, since_ns: int, end_ns: int) -> list[FaultReport]:
    """Return those of `find_faults` that are strong enough to hold a chain up between the two times."""
    least_ms = NEGLIGIBLE_DELAY * min(result.scenario.consensus.delta_ms, (end_ns - since_ns) / MS)
    least_rate = _least_loss_rate(result, since_ns, end_ns)
    slight = []
    for fault, report in zip(result.scenario.fault, result.faults, strict=False):
        if _added_delay_ms(fault) < least_ms or fault.values.get("rate", 1) < least_rate:
            slight.append(report)
    if result.limit is not None:
        slight += [result.faults[number] for number in result.limit.harmless_faults]
    return [each for each in find_faults(result, since_ns, end_ns) if not any(each is other for other in slight)]


def _added_delay_ms(fault: Fault) -> float:
    """Return the delay of a fault that does nothing but add it, and otherwise infinity."""
    kind = FAULTS[fault.kind]
    sends_late = fault.behaviour is not None and issubclass(declaration_of(fault.behaviour), SendLate)
    only_delays = sends_late or (kind.delays and not kind.loses)
    return fault.values.get("delay_ms", math.inf) if only_delays else math.inf


def has_harmful_loss(result: Result, since_ns: int, end_ns: int) -> bool:
    """Return True if `network.loss` lost anything, and is high enough to hold a chain up between the two times."""
    transport = result.network.transport
    has_lost = "loss" in result.network.drops if transport is None else transport.retransmitted_bytes > 0
    return has_lost and result.scenario.network.loss >= _least_loss_rate(result, since_ns, end_ns)


def _least_loss_rate(result: Result, since_ns: int, end_ns: int) -> float:
    """Return the rate below which a random loss is negligible between two times.

    One lost packet of the whole run can make a stall. But if a fault began in that time, it is the likelier cause,
    unless the loss is high enough to hit any one block.
    """
    packets, rules = result.network.messages, result.scenario.network.transport.rules
    if rules is not None:
        packets += result.network.sent_bytes // rules.segment_bytes
    periods = (*list_periods(result, fault) for fault in find_faults(result, since_ns, end_ns))
    has_begun = any(max(0, since_ns) < each.begin_ns < end_ns for each in periods)
    blocks = result.consensus.committed_blocks if has_begun else 1
    return min(1.0, NEGLIGIBLE_LOSSES * blocks / max(1, packets))


def list_periods(result: Result, fault: FaultReport) -> list[Period]:
    return [Period.of_seconds(each) for each in fault.times_s(result.engine.virtual_s)]


def find_onset(result: Result, pause: Period, since_ns: int) -> Period:
    """Return the time from `since_ns` until a pause had become a stall, by its length or by a timeout."""
    if waits_for_transactions(result.scenario):  # a quiet chain may be idle for any time, and views may time out then
        return Period(since_ns, pause.end_ns)
    usual_ns = stalls_of(result).usual_ns or pause.length_ns
    long_ns = min(pause.begin_ns + STALL_FACTOR * usual_ns, pause.end_ns)
    return Period(since_ns, min([long_ns, *find_timeouts_ns(result, *pause)]))


def may_explain(periods: Sequence[Period], pause: Period, onset: Period) -> bool:
    """Return True if a disturbance was there at the onset of a pause, or for a notable part of it."""
    return bool(onset.clip(periods)) or total_ns(pause.clip(periods)) > BRIEF_SHARE * pause.length_ns


def find_stalling_faults(result: Result, pause: Period, since_ns: int) -> list[FaultReport]:
    """Return the harmful faults from `since_ns` on that may explain a pause. Late ones are judged together."""
    faults, onset = find_harmful_faults(result, since_ns, pause.end_ns), find_onset(result, pause, since_ns)
    early = [each for each in faults if onset.clip(list_periods(result, each))]
    late = [*list_periods(result, each) for each in faults if each not in early]
    return faults if may_explain(late, pause, onset) else early


def find_down(result: Result, since_ns: int, end_ns: int) -> dict[int, list[Period]]:
    """Return the replicas that were down at some time between the two, each with its periods within that time."""
    periods: dict[int, list[Period]] = defaultdict(list)
    for each in result.events.select(["at_ns", "event", "replica"]).to_pylist():
        if each["event"] == "crash":
            periods[each["replica"]].append(Period(each["at_ns"], end_ns))
        elif each["event"] == "restart" and (own := periods[each["replica"]]):
            own[-1] = Period(own[-1].begin_ns, each["at_ns"])
    within = {replica: Period(since_ns, end_ns).clip(own) for replica, own in periods.items()}
    return {replica: own for replica, own in within.items() if own}


def find_timeouts_ns(result: Result, begin_ns: int, end_ns: int) -> list[int]:
    """Return for each view that timed out between two times when the last replica left it."""
    events = result.events.select(["at_ns", "event", "view"]).to_pylist()
    changes = [each for each in events if each["event"] == "view change"]
    return list({each["view"]: each["at_ns"] for each in changes if begin_ns <= each["at_ns"] < end_ns}.values())
