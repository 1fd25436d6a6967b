"""The lines of an answer on pauses between commits."""

from collections.abc import Iterator, Sequence
from statistics import median
from typing import Final

from quorbit.diagnosis.stop_causes import SATURATED, blame_processors
from quorbit.diagnosis.timeout_advice import FEW_PER_BLOCK, FEW_VIEW_CHANGES
from quorbit.measure.stalls import LONG_STALL_MS, NOTABLE_FACTOR, Period, longest_of, total_ns
from quorbit.measure.statistics import MS
from quorbit.network.arrays import SECOND_NS
from quorbit.report.answer.line import Line
from quorbit.report.answer.stall_causes import (
    TOO_SHORT_TIMEOUT,
    Clause,
    blame,
    find_suspects,
    join_causes,
    list_causes,
    list_lasting_causes,
)
from quorbit.report.answer.time_sentences import describe_length
from quorbit.report.answer.told_stalls import told_stalls
from quorbit.report.number_format import counted, format_seconds, time_text
from quorbit.result.compared_figures import TIMEOUTS
from quorbit.result.outcome import SPLIT
from quorbit.result.run_stalls import has_stall_in_lead_in
from quorbit.result.stable_leader import replicas_with
from quorbit.time_units import format_duration
lazy from quorbit.result.model import Result

FEWEST_FOR_PACE: Final = 5


def has_unusual_stall(result: Result) -> bool:
    """Return True if the answer leads with a stall that the chain came out of. A split outweighs that."""
    return result.outcome.kind != SPLIT and told_stalls(result).unusual


def is_stalled_from_outside(result: Result) -> bool:
    """Return True if a fault or missing routes met the longest stall, so that it may be the cause of a backlog."""
    stalls = told_stalls(result)
    longest = longest_of(stalls.finished)
    if longest.times_s[1] <= (result.engine.lead_in_s or 0.0):  # the backlog's growth is measured later
        return False
    lacked_routes = stalls.route_gaps or stalls.unrouted_leaders
    return bool(lacked_routes or find_suspects(result, longest, longest.begin_ns - stalls.usual_ns))


def _is_slowdown(pauses: Sequence[Period], median_pause_ms: float) -> bool:
    """Return True if many pauses followed each other without a usual one between them, so that they are a new pace."""
    between_ns = pauses[-1].end_ns - pauses[0].begin_ns - total_ns(pauses)
    is_even = longest_of(pauses).length_ns < NOTABLE_FACTOR * median(each.length_ns for each in pauses)
    return len(pauses) >= FEWEST_FOR_PACE and is_even and between_ns < median_pause_ms * MS


def describe_stalls(result: Result) -> Iterator[Line]:
    """Describe the unusual stalls that a chain came out of. The outcome tells of a last one that did not end."""
    if not has_unusual_stall(result):
        return
    stalls = told_stalls(result)
    pauses, median_ms = stalls.finished, stalls.median_pause_ms or 0.0
    longest = longest_of(pauses)
    clauses = list_causes(result, longest, stalls.usual_ns)
    causes, claim = join_causes(clauses), blame(clauses)
    length, when = _seconds(longest.length_ns), f", {_since(result, longest.begin_ns)}{causes}."
    subject = "Before its last commit, the chain " if result.outcome.ends_in_pause else "The chain "
    if len(pauses) == 1:
        yield Line(subject, f"stalled for {length}", when, claim=claim)
        return
    together = _seconds(total_ns(pauses))
    if _is_slowdown(pauses, median_ms):
        since = _since(result, pauses[0].begin_ns)
        slow = time_text(median(each.length_ns for each in pauses) / MS)
        pace = f"a commit every {slow} instead of every {time_text(median_ms)}"
        yield Line(subject, f"slowed down for {together}", f", {since}, to {pace}{causes}.", claim=claim)
        return
    span = describe_length(result)
    if has_stall_in_lead_in(result):
        span = f"{format_duration(result.engine.virtual_s, digits=3)} with its lead-in"
    pauses_of = f" of the run's {span}, in {len(pauses):,} long pauses between commits."
    yield Line(subject, f"stalled for {together}", pauses_of)
    yield Line(f"The longest stall lasted {length}{when}", claim=claim)


def describe_last_pause(result: Result, begin_s: float) -> Iterator[Line]:
    """Give the possible causes of a pause that the run ended in, and that its outcome does not explain."""
    pause = Period.of_seconds((begin_s, result.engine.virtual_s))
    if causes := list_causes(result, pause, 0):
        yield Line(
            f"The run ended in a pause of {_seconds(pause.length_ns)}{join_causes(causes)}.", claim=blame(causes)
        )


def describe_missing_start(result: Result) -> Iterator[Line]:
    """Name the missing routes or busy processors of a chain that never committed, if its outcome has no cause."""
    outcome, utilisation = result.outcome, result.compute.utilisation
    if not outcome.ends_in_pause or outcome.at_s is not None or outcome.detail:
        return
    if told_stalls(result).route_gaps:
        yield from describe_last_pause(result, 0.0)
    elif utilisation is not None and utilisation.p50 > SATURATED:
        cause = blame_processors(utilisation.p50)
        yield Line(f"Meanwhile, {cause.text}; {cause.remedy}.")


def describe_short_timeout(result: Result) -> Iterator[Line]:
    """Name the timeout of a chain that was held up, if its blocks outlasted it. The run's warning has the remedy."""
    if result.outcome.needed_timeout_ms is not None:
        yield Line("The timeout is too short for the time that blocks take.", claim=blame([TOO_SHORT_TIMEOUT]))


def describe_timeouts(result: Result) -> Line:
    """Count the views that timed out in a run without a stall, with their possible causes if they are many."""
    timeouts = counted(result.consensus.view_changes, "view")
    blocks = counted(result.consensus.committed_blocks, "block")
    causes = list_lasting_causes(result) if has_many_timeouts(result) else []
    after = f", and {blocks} became final{join_causes(causes)}."
    return Line("", f"{timeouts} timed out", after, claim=blame(causes, TIMEOUTS))


def has_timeouts(result: Result) -> bool:
    """Return True if views timed out, other than at replicas that were cut off for the whole run."""
    consensus = result.consensus
    cut_off = set(consensus.never_committed) if consensus.committed_blocks else set()
    return bool(consensus.view_changes and replicas_with(result, "view change") - cut_off)


def has_many_timeouts(result: Result) -> bool:
    fewest = max(FEW_VIEW_CHANGES, FEW_PER_BLOCK * result.consensus.committed_blocks)
    return result.consensus.view_changes >= fewest and has_timeouts(result)


def describe_pauses(result: Result) -> Iterator[Line]:
    """Give the longest stall of a run without an unusual one."""
    stalls = told_stalls(result)
    clauses = _list_untold_causes(result)
    causes, claim = join_causes(clauses), blame(clauses)
    has_stall_line = result.running.finality_ms is not None and result.consensus.reversals is None
    if is_long_pause(result):
        interval_ms = result.consensus.block_interval_ms
        usual = "" if interval_ms is None else f"; the median block interval is {time_text(interval_ms.p50)}"
        yield Line(f"The chain stood still for up to {time_text(stalls.longest_ms)}{causes}{usual}.", claim=claim)
    elif stalls.count and has_stall_line and (result.active_faults or causes):
        longest = longest_of(stalls.periods)
        since = _since(result, longest.begin_ns)
        yield Line(f"The longest stall lasted {_seconds(longest.length_ns)}, {since}{causes}.", claim=claim)


def _list_untold_causes(result: Result) -> list[Clause]:
    """Return the causes of the longest stall, without what `describe_timeouts` says in the same answer."""
    stalls = told_stalls(result)
    if not stalls.count:
        return []
    told = list_lasting_causes(result) if has_many_timeouts(result) else []
    causes = list_causes(result, longest_of(stalls.periods), stalls.usual_ns, with_timeouts=False)
    return [each for each in causes if each not in told]


def is_long_pause(result: Result) -> bool:
    """Return True if nothing was committed for an hour or more, in a chain that went on."""
    return not result.outcome.ends_in_pause and told_stalls(result).longest_ms >= LONG_STALL_MS


def has_stalled(result: Result) -> bool:
    """Return True if a run finalised no block or no transaction, was overloaded, stopped, or was stalled by a fault."""
    workload = result.workload
    if result.running.finality_ms is None or (workload.submitted and result.running.transaction_latency_ms is None):
        return True
    if has_many_timeouts(result):
        return True
    stalls = told_stalls(result)
    if workload.stable is False or result.outcome.is_interrupted or stalls.count:
        return True
    return bool(result.active_faults) and stalls.notable_pause_s is not None


def _since(result: Result, begin_ns: int) -> str:
    """Give a time on the clock of the run's events and figures, which includes the lead-in."""
    lead_in_s = result.engine.lead_in_s or 0.0
    remark = f" (counting the lead-in of {format_seconds(lead_in_s, 0.01)})" if lead_in_s else ""
    return f"from {_seconds(begin_ns)} on{remark}"


def _seconds(time_ns: int) -> str:
    return format_seconds(time_ns / SECOND_NS, 0.01)
