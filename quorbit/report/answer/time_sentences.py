"""The lines of an answer on how long blocks and transactions take."""

import math
from collections.abc import Iterator
from typing import Final

from quorbit.consensus.pace import USUAL_NAMES
from quorbit.measure.statistics import Summary
from quorbit.report.answer.limit_sentences import named_limits
from quorbit.report.answer.line import Line
from quorbit.report.number_format import counted, describe_pace, format_percent, time_text
from quorbit.result.median_bound import median_bound_ms
from quorbit.result.stable_leader import lasting_leaders
from quorbit.scenario.assumptions.limits import FAULTS, PACING
from quorbit.scenario.checks.timeline import needs_timeline
from quorbit.scenario.merge.protocol_swap import advise_no_pace
from quorbit.scenario.quantities import in_short
from quorbit.scenario.shared_parameters import waits_for_transactions
from quorbit.time_units import format_duration, three_digits
lazy from quorbit.result.model import Result

NOTABLE_PENDING, NOTABLE_FAILED = 0.05, 0.01
"""Smallest fractions of transactions that the answer mentions: still in flight, and dropped or overdue."""
TROUBLING_DROPS: Final = 0.05
"""Smallest fraction of dropped transactions that comes before the times."""
MOST_UNSERVED: Final = 3
NOTABLY_LONGER: Final = 1.005
"""Smallest ratio of two times that shows in three digits."""
IDLE_FACTOR: Final = 1.5
"""A chain is idle between its blocks if their median interval is this many times their median finality."""
FAR_MEAN: Final = 2
"""A mean stands beside its median if it is over this many times as long."""
_DROPS: Final = {
    "mempool_full": "a mempool was full",
    "no_route": "their client had no route to a replica",
    "receiver_down": "they were sent to a replica that was down",
    "loss": "the network lost them",
    "partition": "a partition cut them off",
    "fault_loss": "a fault lost them",
    "buffer_full": "a link's buffer was full",
    "storage_full": "a relay's storage was full",
    "link_lost": "a link went down",
    "expired": "they expired",
    "reset": "a connection was reset",
    "invalid": "the application refused them",
    "duplicate": "they were duplicates",
    "too_large": "they were too large",
}
"""Words for the reasons in `workload.dropped`."""
_WAITS: Final = {
    "to_leader": "to the leader",
    "waiting": "waiting for a block",
    "consensus": "consensus",
    "reply": "reply",
}


def describe_waits(result: Result) -> Iterator[Line]:
    """Yield the wait of the transactions, if they matter more than blocks.

    That is so with clients, and on a quiet chain, whose finality includes empty blocks that wait for a heartbeat.
    """
    running, has_clients = result.running, bool(result.scenario.client)
    if running.confirmation_ms is not None:
        yield from _describe_confirmations(result, running.confirmation_ms)
    elif (has_clients or waits_for_transactions(result.scenario)) and running.transaction_latency_ms is not None:
        yield from _describe_transactions(result, running.transaction_latency_ms)
    elif has_clients and result.workload.submitted:
        after = f" became final, of {result.workload.submitted:,} that clients sent."
        yield Line(f"In {describe_length(result)} ", "no transaction", after)


def _describe_confirmations(result: Result, confirmation_ms: Summary) -> Iterator[Line]:
    span = ", from a client's sending of a transaction to its confirmation."
    yield Line("Median confirmation time is ", time_text(confirmation_ms.p50), _far_mean(confirmation_ms) + span)
    share = result.workload.confirmed_share or 0.0
    if share < 1 - NOTABLE_PENDING:
        confirmed = f"the {format_percent(share)} of the transactions that were confirmed before the run ended"
        yield Line(f"Confirmation times cover only {confirmed}.")
    latency_ms = result.running.transaction_latency_ms
    if latency_ms is not None and latency_ms.p50 > NOTABLY_LONGER * confirmation_ms.p50:
        yield Line(
            "Transaction latency is longer than the confirmation time: it ends when half of the replicas have"
            " committed, while a confirmation needs only f + 1 replies."
        )
    yield from describe_unfinished(result)


def _describe_transactions(result: Result, latency_ms: Summary) -> Iterator[Line]:
    start = "a client's sending" if result.scenario.client else "submission"
    span = f", from {start} to finality{describe_depth(result)}."
    yield Line("Median transaction latency is ", time_text(latency_ms.p50), _far_mean(latency_ms) + span)
    yield from describe_unfinished(result, also_in_flight=True)
    if result.workload.confirmed_share == 0:
        yield Line("No confirmation was back with a client when the run ended.")


def describe_unfinished(result: Result, *, also_in_flight: bool = False) -> Iterator[Line]:
    """Say how many transactions were still pending when a run ended, and how many were dropped if that is no trouble.

    A small backlog at the end is normal, so it is mentioned only if `also_in_flight` is set.
    """
    workload, latency_ms = result.workload, result.running.transaction_latency_ms
    if not workload.submitted or result.scenario.workload.block_bytes is not None:
        return
    if latency_ms is None:
        yield Line(f"No transaction became final, of {workload.submitted:,} that were submitted.")
        return
    # Not the backlog, which also has the transactions of a lead-in.
    pending = (workload.submitted - workload.final - sum(workload.dropped.values())) / workload.submitted
    # A normal backlog is at most the transactions submitted within the longest latency, plus three standard deviations.
    usual = (workload.submitted_per_s or 0.0) * latency_ms.max / 1e3
    overdue = workload.stable is False or workload.backlog > usual + 3 * math.sqrt(usual) + 1
    if (overdue and pending >= NOTABLE_FAILED) or (also_in_flight and pending >= NOTABLE_PENDING):
        expected = "" if overdue else " (as expected at this latency)"
        yield Line(f"Of all transactions, {format_percent(pending)} were still pending when the run ended{expected}.")
    if NOTABLE_FAILED <= _dropped_share(result) < TROUBLING_DROPS:
        yield _describe_drops(result)


def describe_lost_transactions(result: Result) -> Iterator[Line]:
    """Yield the troubles that a latency hides, because it covers only the transactions that became final."""
    if result.running.transaction_latency_ms is None:
        return
    if _dropped_share(result) >= TROUBLING_DROPS:
        yield _describe_drops(result)
    clients = (result.running.by_client or {}).values()
    if unserved := [each for each in clients if each.unserved]:
        names = in_short(unserved, MOST_UNSERVED, lambda each: f"{each.client} at {each.at}")
        yield Line("", "No transaction became final", f" for {'clients' if unserved[1:] else 'client'} {names}.")


def _dropped_share(result: Result) -> float:
    return sum(result.workload.dropped.values()) / max(1, result.workload.submitted)


def _describe_drops(result: Result) -> Line:
    dropped = result.workload.dropped
    reason = max(dropped, key=dropped.__getitem__)
    because = _DROPS.get(reason, f"of {reason.replace('_', ' ')}")
    cause = f"{'mostly ' if len(dropped) > 1 else ''}because {because}"
    return Line("Of all transactions, ", f"{format_percent(_dropped_share(result))} were dropped", f", {cause}.")


def describe_finality(result: Result) -> Iterator[Line]:
    finality_ms, heads = result.running.finality_ms, result.consensus.heads
    if finality_ms is None:
        scope = " for half of the replicas" if result.consensus.committed_blocks else ""
        yield Line("In ", describe_length(result), f" no block became final{scope}.")
        return
    comparison = _compare_with_bound(result, finality_ms)
    since = " from a block's proposal" if result.scenario.client else ""  # a client's wait ends with finality too
    rest = f"{_far_mean(finality_ms)}{since}{describe_depth(result)}{comparison}."
    yield Line("Median finality is ", time_text(finality_ms.p50), rest)
    if result.running.warm_up_s:
        blocks = counted(finality_ms.count, "block")
        yield Line(f"Finality counts the {blocks} after the first epoch, which takes longer than later ones.")
    elif heads is not None and heads.votes:  # only chains with epochs have such votes
        yield Line("Only the first epoch became final, which takes longer than later ones; run for longer.")
    elif finality_ms.count == 1:
        yield Line("Only 1 block became final.")


def _far_mean(times_ms: Summary) -> str:
    """Return " (mean 296 ms)" if the median hides slow cases, as when a minority of the leaders is far away."""
    return f" (mean {time_text(times_ms.mean)})" if times_ms.mean > FAR_MEAN * times_ms.p50 else ""


def _compare_with_bound(result: Result, finality_ms: Summary) -> str:
    """Return a clause such as ", 12 % above its lower bound of 193 ms", or "" if no comparison is meaningful."""
    bound = result.bound
    if bound.ok is False and bound.finality_ms is not None:
        if finality_ms.p50 < bound.finality_ms:
            return f", below its lower bound of {time_text(bound.finality_ms)}: this cannot be right"
        return "; some blocks were faster than their lower bound: this cannot be right"
    bound_ms = median_bound_ms(result)
    if not bound_ms:
        return ""
    ratio = finality_ms.p50 / bound_ms
    # Finality may be below a bound that does not apply. A bound that is close to a finality which timers make consists
    # of those timers too, and is not the network's.
    if ratio < 0.995 or (result.timers is not None and ratio < 1.995):
        return ""
    leaders = _name_bound_leaders(result)
    if ratio < NOTABLY_LONGER:
        return f", which is its lower bound{leaders}"
    distance = f"{100 * (ratio - 1):.0f} % above" if ratio < 1.995 else f"{three_digits(ratio)} times"
    value = "" if time_text(bound_ms) == time_text(finality_ms.p50) else f" of {time_text(bound_ms)}"
    return f", {distance} its lower bound{value}{leaders}"


def _name_bound_leaders(result: Result) -> str:
    """Return a remark if few replicas led. Another leader then has another bound, unless all have the same delays."""
    network, leaders = result.scenario.network, set(lasting_leaders(result))
    if not 0 < 2 * len(leaders) <= result.committee_size or (network.laboratory and network.delay_file is None):
        return ""
    return " under this leader" if len(leaders) == 1 else " under the run's leaders"


def describe_timers(result: Result) -> Iterator[Line]:
    """Say so if timers make most of a block's time to finality, or of a client's wait."""
    limits = [each for each in named_limits(result) if each is not FAULTS]
    if PACING in limits or (limits and result.timers is not None):  # a limit is measured, and timers only estimated
        return
    if result.timers is not None:
        yield Line(f"Timers, not the network, make most of a block's time: {result.timers.cause}.")
        paces = [key for key in USUAL_NAMES if result.scenario.consensus.parameters.get(key)]
        if paces and result.scenario.real_chain and not result.consensus.view_changes:
            advice = advise_no_pace(paces, may_count=not needs_timeline(result.scenario))
            yield Line(f"{advice[:1].upper()}{advice[1:]}.")
    elif _clients_wait_for_timers(result):
        yield Line(f"Timers, not the network, make most of a client's wait: {describe_pace(result.consensus)}.")


def _clients_wait_for_timers(result: Result) -> bool:
    """Return True if clients mostly wait for the next block, on a chain that is idle between its blocks.

    For example, a block comes every 400 ms and is final after 60 ms, so a transaction waits about 200 ms for its block.
    """
    consensus = result.consensus
    finality_ms = result.running.finality_ms
    interval_ms = consensus.round_interval_ms or consensus.block_interval_ms  # only a DAG has rounds
    if interval_ms is None or finality_ms is None:
        return False
    is_longest_chain = consensus.reversals is not None
    messages_wait_for_contacts = result.network.storage is not None
    if is_longest_chain or messages_wait_for_contacts:
        return False
    parts_ms = {key: ms for key, _, ms in client_wait_parts(result)}
    for_block_ms = parts_ms.get("waiting", 0.0)
    mostly_waits_for_block = for_block_ms > sum(parts_ms.values()) / 2
    gets_next_block = for_block_ms < interval_ms.p50  # a longer wait comes from a backlog
    is_chain_idle = interval_ms.p50 >= IDLE_FACTOR * finality_ms.p50
    return mostly_waits_for_block and gets_next_block and is_chain_idle


def client_wait_parts(result: Result) -> list[tuple[str, str, float]]:
    """Return (key, label, ms) for each part of the wait that the headline of a run with clients reports."""
    parts = result.running.median_parts_ms
    return [] if parts is None else [(key, _WAITS[key], ms) for key, ms in parts.to_dict().items() if ms]


def describe_length(result: Result) -> str:
    """Format the time that the metrics cover. It is rounded if the run, and not the user, has chosen it."""
    is_chosen = result.engine.counted_blocks is not None or result.outcome.done_ms is not None
    return format_duration(result.counted_s, digits=3 if is_chosen else None)


def describe_depth(result: Result) -> str:
    """Return a remark such as " (6 blocks deep)" if finality is a depth that the user chooses."""
    return "" if result.running.depth is None else f" ({counted(result.running.depth, 'block')} deep)"
