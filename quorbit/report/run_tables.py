"""The detailed tables of a run and of a lower bound, for `--verbose`, report pages and notebooks."""

from collections.abc import Callable, Iterator, Mapping, Sequence

import numpy as np
from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from quorbit.measure.censorship import Censorship
from quorbit.measure.downtime import Downtime
from quorbit.measure.metrics import ConsensusMetrics
from quorbit.measure.network_load import NetworkMetrics, uplink_if_busiest
from quorbit.measure.statistics import NORMAL_95, Rate, Summary
from quorbit.measure.throughput import format_growth
from quorbit.node.transactions.client_intake import KINDS
from quorbit.report.answer.chain_sentences import real_chain_rows
from quorbit.report.answer.chainless_sentences import has_no_chain
from quorbit.report.answer.head_sentences import head_row
from quorbit.report.answer.told_stalls import list_blocking_gaps
from quorbit.report.client_rows import MOST_IN_DETAIL, client_rows
from quorbit.report.membership_rows import membership_rows
from quorbit.report.number_format import (
    counted,
    counted_in,
    describe_interval,
    describe_lateness,
    describe_prediction,
    describe_rate,
    format_percent,
    format_precise_time,
    format_rate,
    format_seconds,
    in_unit,
    megabytes,
    name_targets,
    named_replicas,
    number,
    time_text,
)
from quorbit.report.value_rows import value_rows
from quorbit.result.outcome import beside_main_chain, count_blocks, on_main_chain
from quorbit.result.run_stalls import has_stall_in_lead_in, kept_up_until_last_stall
from quorbit.result.stable_leader import lasting_leaders, sole_leader
from quorbit.scenario.models import Consensus
from quorbit.scenario.quantities import seconds
from quorbit.time_units import MILLISECONDS, SECONDS, column_unit, format_duration, unit_of
lazy from quorbit.bounds.prediction import ScenarioBound
lazy from quorbit.launch.supported_on_nodes import needs_stepping
lazy from quorbit.measure.application import ApplicationMetrics
lazy from quorbit.measure.cpu_load import ComputeMetrics
lazy from quorbit.measure.recovery import FaultRecovery
lazy from quorbit.result.model import Result

DEPTHS = 6
"""Number of reversal depths that get their own row, besides the greatest depth."""
MOST = 0.9
"""If a row covers less than this fraction of the blocks or transactions, its label states the coverage."""
IN_FLIGHT = 3
"""Number of blocks that a row may lack because they were in flight when the run ended."""
NOTABLE_TRANSPORT = 0.01
"""The transport gets a row if it causes at least this share of the messages' delay."""
BAD = "bold red"
"""The style of failures and other text that must not be overlooked."""
STATISTICS = ("mean", "p50", "p90", "p99", "max")
_USUAL_FATES = ("final", "stale", "undecided")
_BOUND_ROWS = {
    "first_ms": "Final at the first replica",
    "finality_ms": "Final at the median replica",
    "quorum_th_ms": "Final at a quorum",
    "last_ms": "Final at the last replica",
}


def bound_table(found: ScenarioBound) -> RenderableType:
    """Format a scenario's predicted lower bounds (`found`) as the tables that `quorbit bound` prints."""
    reported = [(key, value) for key, value in found.reported() if key not in ("title", "warnings", "total_votes")]
    summaries = [(_BOUND_ROWS.get(key, key), value) for key, value in reported if isinstance(value, Summary)]
    longest_ms = max((value.max for _, value in summaries), default=0.0)
    unit = column_unit([value.p50 for _, value in summaries], longest_ms)
    title = Text(found.title or "bound", "bold")
    single = Table(show_header=False, box=None)
    spread = _statistics_table("Lower bound", summaries, lambda time_ms: in_unit(time_ms, unit))
    spread.title = f"over leaders, {unit.name}; each leader counts once, and proposes at the start"
    spread.title_justify = "left"
    for key, value in reported:
        if key == "quorum" and found.quorum and found.total_votes:
            share = format_percent(found.quorum / found.total_votes)
            single.add_row(key, f"{found.quorum:,} of {found.total_votes:,} votes ({share})")
        elif key == "mean_delay_ms" and value is not None:
            label, text = _single(key, value)
            single.add_row(label, f"{text} (a replica's delay to itself counts as 0)")
        elif not isinstance(value, Summary):
            single.add_row(*_single(key, value))
    return Group(title, "", single, "", spread) if spread.row_count else Group(title, "", single)


def _single(key: str, value: object) -> tuple[str, str]:
    """Format one result entry as a table row of (label, value). For a time, the unit goes into the label."""
    ms_in_unit = next((unit.ms for unit in (MILLISECONDS, SECONDS) if key.endswith(f"_{unit.name}")), None)
    if isinstance(value, float) and ms_in_unit is not None:
        unit = unit_of(ms_in_unit * value)
        return f"{key.rpartition('_')[0]} {unit.name}".replace("_", " "), number(value * ms_in_unit / unit.ms)
    text = format_percent(value) if isinstance(value, float) and key.endswith("_rate") else number(value)
    return key.replace("_", " "), text


def _statistics_table(heading: str, rows: Sequence[tuple[str, Summary]], format_ms: Callable[[float], str]) -> Table:
    """Build a table with a row for each (label, statistics) in `rows`."""
    table = Table(box=None)
    table.add_column(heading)
    for name in STATISTICS:
        table.add_column(name, justify="right", no_wrap=True)
    for label, values in rows:
        table.add_row(label, *(format_ms(getattr(values, name)) for name in STATISTICS))
    return table


def times_table(result: Result) -> Table:
    """Build the table of latencies: statistics over blocks or transactions, written as in the answer."""
    consensus, propagation = result.consensus, result.propagation
    finality = {
        "Final at the first replica": consensus.finality_first_ms,
        "Final at the median replica": consensus.finality_ms,
        "Final at a quorum": consensus.finality_quorum_ms,
        "Final at the last replica": consensus.finality_last_ms,
        "Speculative finality": consensus.speculative_finality_ms,
        "Block interval": consensus.block_interval_ms,
        "Round interval": consensus.round_interval_ms,
    }
    spread = {
        "Propagation to 50 %": propagation.t50_ms,
        "Propagation to 90 %": propagation.t90_ms,
        "Propagation to all": propagation.t100_ms,
        **{f"Propagation to 90 % of {place}": each.t90_ms for place, each in (propagation.by_place or {}).items()},
    }
    steady = {
        "Steady finality": result.running.finality_ms,
        "Steady transaction latency": result.running.transaction_latency_ms,
        "Steady confirmation": result.running.confirmation_ms,
    }
    rows = [
        *_with_scope(steady if result.running.warm_up_s else {}, None),
        *_with_scope(finality, consensus.finality_ms),
        *_with_scope({f"Transaction latency{describe_pending(result)}": consensus.transaction_latency_ms}, None),
        *_with_scope({"Confirmation": result.workload.confirmation_ms}, None),
        *_with_scope(spread, propagation.t50_ms),
    ]
    return _statistics_table("Latency", rows, time_text)


def is_overloaded(result: Result) -> bool:
    """Return True if the backlog of transactions grew although the chain went on, and the load could reach it."""
    workload = result.workload
    if workload.stable is not False or workload.backlog_at_clients or result.outcome.ends_in_pause:
        return False
    return not kept_up_until_last_stall(result)


def describe_pending(result: Result) -> str:
    """Return a remark such as " (25 % still pending)" if a notable fraction of transactions is not final, else ""."""
    workload = result.workload
    if workload.final_share is None or (workload.stable is not False and workload.final_share >= MOST):
        return ""
    return (
        f" ({format_percent(1 - workload.final_share)} {'pending or dropped' if workload.dropped else 'still pending'})"
    )


def _with_scope(rows: Mapping[str, Summary | None], reference: Summary | None) -> Iterator[tuple[str, Summary]]:
    """Yield the (label, statistics) pairs in `rows`, and flag the statistics that are based on unusually few blocks.

    A flagged label gets a note such as "(12 blocks only)". `reference` supplies the expected number of blocks. Entries
    that are None are skipped.
    """
    expected = 0 if reference is None else reference.count
    for label, values in rows.items():
        if values is not None:
            few = values.count + IN_FLIGHT < MOST * expected
            yield f"{label} ({counted(values.count, 'block')} only)" if few else label, values


def facts_table(result: Result) -> Table:
    """Build the table of all measurements other than latencies, with a label and a short text in each row."""
    table = Table(show_header=False, box=None)
    if not has_no_chain(result):
        for name, text in (*real_chain_rows(result), *lead_in_rows(result), *_finality_rows(result)):
            table.add_row(name, Text(text))
        _add_blocks(table, result)
        _add_bound(table, result)
    _add_network(table, result)
    if any(value for _, value in result.compute.work_ms.reported()):
        table.add_row("CPU", _cpu(result.compute))
    _add_workload(table, result)
    for name, text in value_rows(result):
        table.add_row(name, Text(text))
    add_faults(table, result)
    engine = result.engine
    table.add_row(
        "Engine",
        f"{number(engine.deliveries)} deliveries in {engine.cpu_s:.1f} CPU-s, {number(engine.peak_rss_mb)} MB",
    )
    add_nodes(table, result)
    table.add_row("Digest", result.digest[:16])
    return table


def lead_in_rows(result: Result) -> Iterator[tuple[str, str]]:
    if lead_in_s := result.engine.lead_in_s:
        length = format_duration(lead_in_s, digits=None if result.engine.counted_blocks is None else 3)
        flight = f", at {result.scenario.flown_s:,.10g} s of flight" if result.scenario.at_s else ""
        counted_by = "only stalls count" if has_stall_in_lead_in(result) else "no metric counts"
        yield "Lead-in", f"{length}, which {counted_by}; times of events count from its start{flight}"


def leader_rows(result: Result) -> Iterator[tuple[str, str]]:
    if (leader := sole_leader(result)) is not None:
        yield "Leader", f"replica {leader} ({result.replicas['endpoint'][leader]}) throughout"
    elif (leaders := lasting_leaders(result)) and len(result.replicas) > 1:
        made = "all final blocks" if len(set(leaders)) == 1 else "the last final block"
        again = f"; a leader was elected {counted(len(leaders) - 1, 'more time')}" if leaders[1:] else ""
        yield "Leader", f"replica {leaders[-1]} ({result.replicas['endpoint'][leaders[-1]]}) made {made}{again}"


def _finality_rows(result: Result) -> Iterator[tuple[str, str]]:
    if result.running.depth is not None:
        yield "Finality", f"a block counts as final once it is {counted(result.running.depth, 'block')} deep"
    if result.running.warm_up_s:
        yield "Finality", "blocks of the first epoch wait one epoch longer; only the steady times leave them out"


def add_faults(table: Table, result: Result) -> None:
    """Add a row for each fault with its effect and the recovery from it, and rows for attackers and downtime."""
    # Recovery is not measured for hosts that do not vote.
    hosts = "voters" if result.scenario.follower or result.scenario.consensus.epochs else "replicas"
    for fault in result.faults:
        effect = counted_in(fault.effect.count, fault.effect.unit)
        targets = name_targets(fault.target, fault.during)
        if fault.leader is not None:
            targets += f" (replica {fault.leader} is the leader)" if fault.target[1:] else " (the leader)"
        if fault.every_s is not None:
            targets += f", for {fault.window_s[1] - fault.window_s[0]:.6g} s every {fault.every_s:g} s"
        table.add_row(f"Fault: {fault.behaviour or fault.kind}", f"{targets}: {effect}")
        if fault.recovery is not None:
            for line in _recovery(fault.recovery, hosts):
                table.add_row("", line)
    if any(fault.behaviour for fault in result.active_faults):
        table.add_row("Attackers", _attackers(result))
    if (found := result.consensus.downtime) is not None and found.at_once:
        table.add_row("Replicas down", _downtime(found, result))


def _attackers(result: Result) -> str:
    """Say what became of the attackers' blocks and messages, because an attack that misfires shows there."""
    is_theirs = ~result.replicas["honest"].to_numpy()[result.blocks["proposer"].to_numpy()]
    final = result.blocks["final"].to_numpy()[is_theirs]
    blocks = f"{final.sum():,} of their {counted(len(final), 'block')} became final" if len(final) else "no blocks"
    if len(final) and result.consensus.byzantine_revenue:  # that may also count an unpublished lead
        blocks += " on the public chain"
    rejected = result.network.rejected
    reasons = f" ({_reasons(rejected)})" if rejected else ""
    messages = f"{counted(sum(rejected.values()), 'message')} rejected in the run{reasons}"
    return messages if has_no_chain(result) else f"{blocks}; {messages}"


def _downtime(found: Downtime, result: Result) -> str:
    at_once = f"at most {found.at_once:,} at once"
    needed_no_quorum = has_no_chain(result) or (found.quorum_gaps_s and not list_blocking_gaps(result))
    if needed_no_quorum or not found.without_quorum_s:
        return at_once
    return f"{at_once}; no quorum for {format_seconds(found.without_quorum_s)}"


def _recovery(found: FaultRecovery, hosts: str) -> Iterator[str]:
    stale = f"{counted(found.lost_blocks, 'block')} by honest proposers"
    yield f"{counted(found.committed_blocks, 'block')} committed during the fault; {stale} went stale"
    if found.received_ms:
        yield f"{format_precise_time(found.received_ms)} after it, all {hosts} had the blocks made until then"
    elif found.missed_blocks:
        yield f"the run ended before all {hosts} had the blocks made until the fault's end"
    if found.level_ms is None:
        yield f"the run ended before a new block was final at all {hosts}"
    else:
        yield f"{format_precise_time(found.level_ms)} after it, a new block was final at all {hosts}"


def fork_rows(consensus: ConsensusMetrics, *, with_theory: bool) -> Iterator[tuple[str, str]]:
    """Yield (heading, text) for a longest chain's two rates."""
    yield "Stale rate", describe_rate(consensus.stale_rate, "blocks", with_theory=with_theory)
    forks = describe_rate(consensus.fork_rate, "heights", with_theory=with_theory)
    yield "Fork rate", forks + describe_interval(consensus)


def _describe_blocks(result: Result) -> str:
    """Split the proposed blocks by what became of them, so that each counts once."""
    blocks, consensus = result.blocks, result.consensus
    counts = blocks["proposed_ns"].to_numpy() >= seconds(result.engine.lead_in_s or 0.0)
    main, beside = on_main_chain(blocks, consensus.main_chain), beside_main_chain(blocks, consensus.main_chain)
    # At the end of a lead-in, a rival counts with the block that has beaten it.
    heights = blocks["height"].to_numpy()
    lost_to_lead_in = beside & np.isin(heights, heights[main & ~counts])
    final, stale = blocks["final"].to_numpy(), blocks["stale"].to_numpy() & ~lost_to_lead_in
    fates = {
        "final": final & counts,
        "not final yet on the main chain": main & ~final & counts,
        "stale": stale,
        "sent to nobody": beside & ~stale & ~lost_to_lead_in & counts,
        "beaten by blocks of the lead-in": lost_to_lead_in & counts,
        "undecided": ~main & ~beside & counts,
    }
    parts = [f"{mask.sum():,} {fate}" for fate, mask in fates.items() if mask.any() or fate in _USUAL_FATES]
    early = int((stale & ~counts).sum())
    rivals = f", and {counted(early, 'rival')} from the lead-in" if early else ""
    return f"{consensus.proposed_blocks:,} proposed{rivals}: {', '.join(parts)}"


def _add_blocks(table: Table, result: Result) -> None:
    consensus = result.consensus
    table.add_row("Blocks", f"{_describe_blocks(result)}; {counted(consensus.view_changes, 'view change')}")
    if reversed_blocks := consensus.reversed_blocks:
        table.add_row("", f"{consensus.committed_blocks:,} were committed, but {reversed_blocks:,} of these went stale")
    for name, text in leader_rows(result):
        table.add_row(name, text)
    if consensus.reversals is not None or result.bound.fork_rate is not None:  # a longest chain
        for name, text in fork_rows(consensus, with_theory=True):
            table.add_row(name, text)
    _add_reversals(table, consensus)
    if consensus.heads is not None:
        table.add_row("Heads", head_row(consensus.stale_rate, consensus.heads))
    quality = consensus.chain_quality
    if quality.whole not in (None, 1.0):
        least = "" if quality.min is None else f", at least {format_percent(quality.min)} of {quality.k} in a row"
        table.add_row("Chain quality", f"{format_percent(quality.whole)} of final blocks by honest replicas{least}")
    if consensus.never_committed:
        table.add_row(Text("Committed nothing", BAD), named_replicas(consensus.never_committed))
    if (worst := _describe_most_stale_replica(result)) is not None:
        table.add_row("Most stale blocks", worst)


def _describe_most_stale_replica(result: Result) -> str | None:
    """Name the honest replica that suffered most from forks, as in "replica 3: 2 of its 10 blocks are final".

    Returns None unless the run has a Byzantine replica and some honest replica lost a block.
    """
    honest = result.replicas["honest"].to_numpy(zero_copy_only=False)
    since_ns = seconds(result.engine.lead_in_s or 0.0)
    counts = count_blocks(result.blocks, len(honest), result.consensus.main_chain, since_ns)
    kept, lost = counts.final, counts.stale
    if honest.all() or not lost[honest].any():
        return None
    worst = int(np.where(honest, lost / np.maximum(kept + lost, 1), 0).argmax())
    return f"replica {worst}: {kept[worst]} of its {kept[worst] + lost[worst]} blocks are final"


def _add_reversals(table: Table, consensus: ConsensusMetrics) -> None:
    """Add rows on reorganisations and miners' revenue, if the protocol is longest-chain."""
    rates = consensus.reversals
    if rates is None:
        return
    seen = [each for each in rates[:-1] if each.rate.count]
    for each in [*seen[:DEPTHS], *rates[-1:]]:
        table.add_row(f"Reversed, {each.confirmations} deep", _describe_reversal(each.rate, consensus.stale_rate))
    table.add_row("Deepest reorganisation", counted(consensus.max_reorg_depth, "block"))
    for miner in consensus.byzantine_revenue or ():
        earned = describe_rate(miner.revenue, "final blocks")
        table.add_row(f"Revenue of replica/{miner.replica}", f"{earned}; its power is {format_percent(miner.power)}")
    ratio = consensus.leader_share_ratio
    if ratio.min is not None:
        table.add_row("Revenue ÷ power", f"{number(ratio.min)} to {number(ratio.max)} over replicas")


def _describe_reversal(rate: Rate, stale: Rate) -> str:
    """Format a rate of reversals. If it counts the blocks of the stale rate, it gets no second interval."""
    if not rate.count or (rate.count, rate.of) != (stale.count, stale.of):
        return describe_rate(rate, "blocks")
    return "the stale blocks" + describe_prediction(rate)


def _add_bound(table: Table, result: Result) -> None:
    bound, finality = result.bound, result.consensus.finality_ms
    if bound.finality_ms is not None and finality is not None:
        least = "" if bound.ratio_min is None else f" (smallest ratio {bound.ratio_min:.4f})"
        unit = unit_of(bound.finality_ms)
        error = "" if bound.se_ms is None else f" ± {NORMAL_95 * bound.se_ms / unit.ms:.2g} (95 %)"
        # The bound may cover only some of the final blocks.
        scope = "" if bound.blocks == finality.count else f", over {bound.blocks} of {finality.count} blocks"
        # A single replica waits for no message, so its bound is zero.
        ratio = f"; blocks average {bound.ratio:.4f} times their bounds{least}{scope}" if bound.finality_ms else ""
        table.add_row("Lower bound", f"mean {in_unit(bound.finality_ms, unit)}{error} {unit.name}{ratio}")
    if bound.ignored_faults:
        table.add_row("", Text(f"the bound ignores: {'; '.join(bound.ignored_faults)}"))
    table.add_row("Bound check", bound.check)
    if (satellites_ms := result.propagation.satellites_ms) is not None:
        table.add_row("All satellites", f"could have the first block after {time_text(satellites_ms)}")


def describe_traffic(result: Result) -> str:
    """Format the number of messages, the consensus messages per block, and the bytes sent."""
    network, rate = result.network, result.running.messages_per_block
    submitted = sum(network.by_kind[kind].messages for kind in KINDS if kind in network.by_kind)
    scope = " for consensus" if submitted else ""
    per_block = "" if rate is None else f" ({format_rate(rate)} per block{scope})"
    return f"{counted(network.messages, 'message')}{per_block}, {megabytes(network.sent_bytes)}"


def describe_throughput(result: Result) -> str:
    """Format the committed and the offered transactions per second."""
    committed, offered = result.running.transactions_per_s, result.workload.submitted_per_s
    if result.scenario.workload.block_bytes is not None:  # blocks are always full, so nothing is offered
        return f"{format_rate(committed)} tx/s"
    return f"{format_rate(committed)} tx/s ({format_rate(offered)} offered)"


def describe_application(found: ApplicationMetrics) -> str:
    """Format the application's metrics as one line: how many transactions it executed, and its final state root."""
    others = {"failed": sum(found.failed.values()), "skipped as duplicates": found.duplicates}
    counts = "".join(f", {number(count)} {what}" for what, count in others.items() if count)
    state = f"state root {found.state_root[:8] or '(empty)'} at position {number(found.position)}"
    return f"{counted(found.succeeded, 'transaction')} succeeded{counts}; {state}"


def add_transport(table: Table, network: NetworkMetrics) -> None:
    """Add a row with the delay that TCP or QUIC added to messages, and the retransmitted bytes, if it matters."""
    cost = network.transport
    if cost is None or cost.added_ms is None:
        return
    kind, added_ms, share = "multi-packet message", cost.large_added_ms, cost.large_share
    if added_ms is None or (share or 0) < NOTABLE_TRANSPORT:
        kind, added_ms, share = "message", cost.added_ms, cost.share
    if (share or 0) < NOTABLE_TRANSPORT:
        return
    added = f"adds {time_text(added_ms)} per {kind} ({format_percent(share)} of its delay)"
    table.add_row("Transport", f"{added}, {megabytes(cost.retransmitted_bytes)} retransmitted")


def _add_network(table: Table, result: Result) -> None:
    network = result.network
    table.add_row("Traffic", describe_traffic(result))
    add_transport(table, network)
    if network.link_transmissions:
        table.add_row(
            "Link traffic", f"{number(network.link_transmissions)} transmissions, {megabytes(network.link_bytes)}"
        )
    if network.busiest_lasers_share is not None:
        table.add_row(
            "Busiest 10 % of ISLs",
            f"{format_percent(network.busiest_lasers_share)} of the bytes on inter-satellite links",
        )
    if network.storage:
        stays = sum(place.messages for place in network.storage.values())
        mean_ms = sum(place.mean_ms * place.messages for place in network.storage.values()) / stays
        where, longest = max(network.storage.items(), key=lambda item: item[1].longest_ms)
        most = f"at most {time_text(longest.longest_ms)}, at {where}"
        table.add_row("Waits for a contact", f"{number(stays)}, {time_text(mean_ms)} on average, {most}")
    if result.network.storage is not None and not has_no_chain(result):
        table.add_row("Settings", _settings(result.scenario.consensus))
    _add_load(table, network)
    for what, counts in (("Dropped messages", network.drops), ("Rejected messages", network.rejected)):
        if counts:
            table.add_row(what, _reasons(counts))


def _settings(consensus: Consensus) -> str:
    """Format a run's timing settings: the delay bound Δ, the timeout of the first view, and any block interval."""
    times_ms = {"Δ": consensus.delta_ms, "first view": consensus.timeout_ms}
    for key, value in consensus.parameters.items():
        name, interval, unit = key.rpartition("_interval_")
        if interval:
            times_ms[f"{name} interval"] = float(str(value)) * {"ms": 1.0, "s": 1e3}[unit]
    return ", ".join(f"{name} {time_text(time_ms)}" for name, time_ms in times_ms.items() if time_ms)


def _add_workload(table: Table, result: Result) -> None:
    workload = result.workload
    if result.consensus.transactions_per_s and (rate := result.running.transactions_per_s):
        transaction_bytes = (workload.goodput_bytes_per_s or 0) / result.consensus.transactions_per_s
        table.add_row(
            "Throughput",
            f"{describe_throughput(result)}, "
            f"{number(rate * transaction_bytes / 1e6)} MB/s{_of_all_sent(workload.goodput_share)}",
        )
    for name, text in client_rows(result, MOST_IN_DETAIL):
        table.add_row(name, text)
    if result.application is not None:
        table.add_row("Application", describe_application(result.application))
    for name, text in membership_rows(result):
        table.add_row(name, text)
    if workload.dropped:
        table.add_row("Transactions dropped", _reasons(workload.dropped))
    if workload.censored is not None:
        table.add_row("Censored transactions", _describe_censorship(workload.censored))
    if is_overloaded(result):
        sentence = f"{number(workload.backlog)} transactions wait, and their number grows by {format_growth(workload)}"
        table.add_row(Text("UNSTABLE", BAD), sentence)


def _describe_censorship(found: Censorship) -> str:
    """Name the censored clients, and compare their transaction latency with that of all other clients."""
    theirs, others = (
        "nothing final" if waits is None else _until_final(waits) for waits in (found.latency_ms, found.others_ms)
    )
    return f"{', '.join(found.at)}: {theirs}; all others: {others}"


def _until_final(waits: Summary) -> str:
    unit = column_unit((waits.mean, waits.max))
    return f"{in_unit(waits.mean, unit)} {unit.name} to final, at most {in_unit(waits.max, unit)}"


def _reasons(counts: Mapping[str, int]) -> str:
    return ", ".join(f"{number(count)} {reason}" for reason, count in counts.items())


def _of_all_sent(share: float | None) -> str:
    if share is None:
        return ""
    return f", {format_percent(share)} of all bytes sent" if share <= 1 else f", {number(share)} times all bytes sent"


def _add_load(table: Table, network: NetworkMetrics) -> None:
    """Add rows for the parts of the message delay, the busiest link and gossip, where the run measured them."""
    if network.delays_ms is not None:
        delays = network.delays_ms
        unit = unit_of(delays.one_way or 0.0)
        table.add_row(
            f"One-way delay ({unit.name})",
            f"{in_unit(delays.one_way, unit)} = {in_unit(delays.propagation, unit)} propagation + "
            f"{in_unit(delays.transmission, unit)} transmission + {in_unit(delays.queueing, unit)} queueing + "
            f"{in_unit(delays.processing, unit)} processing",
        )
    if (uplink := uplink_if_busiest(network)) is not None:
        text = f"replica {uplink.replica} at {uplink.endpoint}: {format_percent(network.uplink_utilisation)} busy"
        if (waits := network.uplink_wait_ms) is not None:
            text += f"; at all uplinks, blocks wait {time_text(waits.mean)}, at most {time_text(waits.max)}"
        # Without queues, nothing says whether a link was busier.
        if network.most_utilised_link is None:
            table.add_row("Busiest uplink", text)
        else:
            table.add_row("Busiest link", f"the uplink of {text}")
    elif (busiest := network.most_utilised_link) is not None:
        text = f"{busiest.source} to {busiest.target}: {format_percent(busiest.utilisation)} busy"
        if (longest_ms := busiest.longest_queueing_ms) is not None:
            text += (
                f"; messages wait {format_precise_time(busiest.queueing_ms)}, at most {format_precise_time(longest_ms)}"
            )
        table.add_row("Busiest link", text)
    if network.gossip is not None:
        gossip = network.gossip
        table.add_row(
            "Gossip",
            f"{number(gossip.redundancy)} copies to each replica; {number(gossip.duplicates)} of "
            f"{number(gossip.bodies)} were duplicates; {number(gossip.announcements)} announcements, "
            f"{number(gossip.requests)} requests",
        )


def add_nodes(table: Table, result: Result) -> None:
    """For a run on real processes, add rows on late messages, broker outages and killed processes."""
    engine = result.engine
    if engine.clock == "stepped":
        may_share_contacts = result.network.storage is not None
        advice = "" if may_share_contacts or needs_stepping(result.scenario) else "; --clock wall measures them"
        table.add_row("Clock", f"stepped: times are modelled{advice}")
        kills = f"; {number(engine.node_deaths)} killed" if engine.node_deaths else ""
        events = f"{number(engine.node_events)} events over {engine.broker}"
        table.add_row("Nodes", Text(f"{counted_in(engine.processes or 0, 'node processes')} handled {events}{kills}"))
    late = engine.lateness_ms
    if late is None:
        return
    wall = "wall: times include what the code really took on this machine"
    table.add_row("Clock", wall if engine.clock == "wall" else "model: times are modelled; --clock wall measures them")
    setting = f"over {engine.broker or ''}, {engine.time_scale:g} s for each emulated one"
    table.add_row("Lateness", f"{describe_lateness(late, format_precise_time)}, {setting}")
    for row, worker in enumerate(engine.workers or ()):
        clock = f"clock offset {worker.clock_offset_ms:+,.1f} ± {worker.clock_uncertainty_ms:.1f} ms, corrected"
        state = f"{counted(len(worker.replicas), 'replica')}, {clock}{'; LOST' if worker.lost else ''}"
        table.add_row("" if row else "Workers", Text(f"{worker.address}: {state}"))
    if engine.broker_outages_s:
        windows = ", ".join(f"{begin:g}-{end:g} s" for begin, end in engine.broker_outages_s)
        table.add_row("Broker unreachable", f"{windows}; {number(engine.frames_resent)} frames resent")
    if engine.undelivered:
        table.add_row("Undelivered", f"{number(engine.undelivered)} messages that were due never arrived")
    if engine.node_deaths:
        table.add_row("Nodes", f"{counted_in(engine.node_deaths, 'processes')} killed")
    if engine.frames_refused:
        table.add_row("Frames refused", _reasons(engine.frames_refused))


def _cpu(compute: ComputeMetrics) -> str:
    mean = None if compute.utilisation is None else compute.utilisation.mean
    busiest, queueing = compute.busiest, compute.queueing_ms
    busy = f"{format_percent(mean)} busy, {format_percent(busiest.utilisation)} on replica {busiest.replica}"
    if queueing.mean is None:
        return busy
    return f"{busy}; messages wait {format_precise_time(queueing.mean)}, at most {format_precise_time(queueing.max)}"


def cells(table: Table) -> list[list[str]]:
    """Return the cells of a table as plain text, row by row."""
    columns = [[str(cell) for cell in column.cells] for column in table.columns]
    return [list(row) for row in zip(*columns, strict=True)]


def head(table: Table) -> list[str]:
    return [str(column.header) for column in table.columns]
