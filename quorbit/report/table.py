"""A result as a table for the terminal: units in every row, the bound beside what was measured."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

import numpy as np
from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from quorbit.measure.metrics import is_stale
from quorbit.measure.statistics import NORMAL_95, Summary, median_width
from quorbit.measure.throughput import growth_in_words
from quorbit.node.client_intake import KINDS
from quorbit.report.answer import answer, violation_text
from quorbit.report.digits import (
    counted,
    counted_in,
    exact_time,
    in_unit,
    lasting,
    megabytes,
    named_replicas,
    number,
    rate,
    rate_in_words,
    targeted,
    time_text,
)
from quorbit.time_units import MILLISECONDS, SECONDS, TimeUnit, column_unit, length_text, unit_of

if TYPE_CHECKING:
    from quorbit.bounds.prediction import ScenarioBound
    from quorbit.measure.censorship import Censorship
    from quorbit.measure.computing import ComputeMetrics
    from quorbit.measure.downtime import Downtime
    from quorbit.measure.metrics import ConsensusMetrics
    from quorbit.measure.network_load import NetworkMetrics
    from quorbit.measure.recovery import FaultRecovery
    from quorbit.result.model import EngineMetrics, Result
    from quorbit.scenario.models import Consensus

DEPTHS = 6
"""Number of depths at which blocks were reversed that have rows of their own, beside the greatest."""
FEWER, UNDER_WAY = 0.9, 3
"""The share of all blocks or transactions below which a row says of how many it is, and blocks that may be missing."""
BAD = "bold red"
"""The style of what nobody must overlook."""
STATISTICS = ("mean", "p50", "p90", "p99", "max")
"""The statistics that tables show of times."""


def render(result: Result) -> RenderableType:
    """Everything a person asks first."""
    return Group(
        _title(result), answer(result).text, "", times_table(result), "", facts_table(result), "", _checks(result)
    )


def bound_table(found: ScenarioBound) -> RenderableType:
    """A scenario's bound as tables: single values, then statistics over leaders in one unit."""
    reported = [(key, value) for key, value in found.reported() if key not in ("title", "warnings")]
    unit = _common_unit([value for _, value in reported if isinstance(value, Summary)])
    title = Text(found.title or "bound", "bold")
    single = Table(show_header=False, box=None)
    spread = Table(box=None, title=f"over leaders, {unit.name}", title_justify="left")
    spread.add_column("zero-load finality")
    for name in STATISTICS:
        spread.add_column(name, justify="right")
    for key, value in reported:
        if isinstance(value, Summary):
            spread.add_row(key.removesuffix("_ms").replace("_", " "), *_cells(value, unit))
        else:
            single.add_row(*_single(key, value))
    return Group(title, "", single, "", spread) if spread.row_count else Group(title, "", single)


def _single(key: str, value: object) -> tuple[str, str]:
    """The name of a value, with its unit behind it, and the value."""
    ms_in_unit = next((unit.ms for unit in (MILLISECONDS, SECONDS) if key.endswith(f"_{unit.name}")), None)
    if isinstance(value, float) and ms_in_unit is not None:
        unit = unit_of(ms_in_unit * value)
        return f"{key.rpartition('_')[0]} {unit.name}".replace("_", " "), number(value * ms_in_unit / unit.ms)
    text = rate(value) if isinstance(value, float) and key.endswith("_rate") else number(value)
    return key.replace("_", " "), text


def _common_unit(rows: Sequence[Summary]) -> TimeUnit:
    """The unit of a table with these rows."""
    return column_unit([values.p50 for values in rows], max((values.max for values in rows), default=0.0))


def _cells(values: Summary, unit: TimeUnit) -> tuple[str, ...]:
    width_ms = median_width(values)
    ms = values.mean, values.p50, values.p90, values.p99, values.max
    return tuple(in_unit(value_ms, unit, width_ms) for value_ms in ms)


def _title(result: Result) -> Text:
    protocol = result.scenario.consensus.protocol
    return Text.assemble(
        (result.scenario.title or protocol, "bold"),
        f"  {protocol}, {length_text(result.engine.virtual_s)}, seed {result.seed}",
        (doubts(partial=result.partial, invalid=result.invalid), BAD),
    )


def doubts(*, partial: bool, invalid: str | None) -> str:
    """What must stand before any number of a run that was stopped, or that was too late to be evidence."""
    late = "  INVALID: too late to say anything about its network" if invalid else ""
    return f"{late}{'  PARTIAL: stopped before its end' if partial else ''}"


def times_table(result: Result) -> Table:
    """How long everything about blocks took, as statistics over blocks, all in one unit."""
    consensus, propagation = result.consensus, result.propagation
    transactions, share = "transaction to final", result.workload.final_share
    if result.workload.stable is False or (share is not None and share < FEWER):
        transactions += f", of {rate(share)} only"
    rows = [
        ("finality, first replica", consensus.finality_first_ms),
        ("finality, median replica", consensus.finality_ms),
        ("finality, quorum-th replica", consensus.finality_quorum_ms),
        ("finality, last replica", consensus.finality_last_ms),
        ("finality by speculation", consensus.speculative_finality_ms),
        ("time between blocks", consensus.block_interval_ms),
        (transactions, consensus.transaction_latency_ms),
        ("until 50 % of replicas hold it", propagation.t50_ms),
        ("until 90 % of replicas hold it", propagation.t90_ms),
        ("until all replicas hold it", propagation.t100_ms),
    ]
    rows += [
        (f"until 90 % of {place} hold it", reached.t90_ms) for place, reached in (propagation.by_place or {}).items()
    ]
    unit = _common_unit([values for _, values in rows if values is not None])
    table = Table(box=None)
    table.add_column(f"{unit.name}, over blocks")
    for name in STATISTICS:
        table.add_column(name, justify="right")
    for label, values in rows:
        if values is not None:
            usual = propagation.t50_ms if label.startswith("until") else consensus.finality_ms
            scope = "" if label == transactions else _only(values, usual)
            table.add_row(label + scope, *_cells(values, unit))
    return table


def _only(values: Summary, usual: Summary | None) -> str:
    """Of how many blocks these times are, where clearly fewer got so far than is usual: not just those of the end."""
    most = 0 if usual is None else usual.count
    return f", of {number(values.count)} blocks only" if values.count + UNDER_WAY < FEWER * most else ""


def facts_table(result: Result) -> Table:
    """All that is no time: a name and a few words with numbers in each row."""
    table = Table(show_header=False, box=None)
    _add_blocks(table, result)
    _add_bound(table, result)
    _add_network(table, result)
    if any(value for _, value in result.compute.work_ms.reported()):
        table.add_row("CPU", _cpu(result.compute))
    _add_workload(table, result)
    for fault in result.faults:
        target = targeted(fault.target, fault.during)
        did = counted_in(fault.effect.count, fault.effect.unit)
        table.add_row(f"fault: {fault.behaviour or fault.kind}", f"{target}: {did}")
        if fault.recovery is not None:
            table.add_row("", _recovery(fault.recovery))
    if (found := result.consensus.downtime) is not None and found.at_once:
        table.add_row("replicas down", _downtime(found))
    engine = result.engine
    table.add_row(
        "engine",
        f"{number(engine.deliveries)} deliveries in {engine.cpu_s:.1f} CPU-s, {number(engine.peak_rss_mb)} MB",
    )
    _add_nodes(table, engine)
    table.add_row("digest", result.digest[:16])
    return table


def _downtime(found: Downtime) -> str:
    at_once = f"at most {found.at_once:,} at once"
    return f"{at_once}; no quorum for {lasting(found.without_quorum_s)}" if found.without_quorum_s else at_once


def _recovery(found: FaultRecovery) -> str:
    level = (
        "not all replicas caught up"
        if found.level_ms is None
        else f"all replicas had caught up {exact_time(found.level_ms)}"
    )
    blocks = f"{counted(found.committed_blocks, 'block')} committed during the fault, {number(found.lost_blocks)} lost"
    return f"{blocks}; {level} after it"


def _add_blocks(table: Table, result: Result) -> None:
    consensus = result.consensus
    undecided = consensus.proposed_blocks - consensus.stale_rate.of  # which is about blocks up to the last final one
    table.add_row(
        "blocks",
        f"{number(consensus.proposed_blocks)} proposed, {number(consensus.committed_blocks)} committed, "
        f"{number(consensus.stale_blocks)} stale, {number(undecided)} undecided, "
        f"{counted(consensus.view_changes, 'view change')}",
    )
    if result.bound.fork_rate is not None:
        table.add_row("fork rate", rate_in_words(consensus.fork_rate, "heights"))
        table.add_row("stale rate", rate_in_words(consensus.stale_rate, "blocks"))
    _add_reversals(table, consensus)
    quality = consensus.chain_quality
    if quality.whole not in (None, 1.0):
        least = "" if quality.min is None else f", at least {rate(quality.min)} of {quality.k} in a row"
        table.add_row("chain quality", f"{rate(quality.whole)} of final blocks by honest replicas{least}")
    if consensus.never_committed:
        table.add_row(Text("committed nothing", BAD), named_replicas(consensus.never_committed))
    if (worst := _worst_served(result)) is not None:
        table.add_row("worst served", worst)


def _worst_served(result: Result) -> str | None:
    """The honest replica of whose blocks the least share is final; None without liars, or if all blocks are final."""
    honest = result.replicas["honest"].to_numpy(zero_copy_only=False)
    height, final = (result.blocks[name].to_numpy(zero_copy_only=False) for name in ("height", "final"))
    proposer = result.blocks["proposer"].to_numpy()
    kept, lost = (np.bincount(proposer[some], minlength=len(honest)) for some in (final, is_stale(height, final)))
    if honest.all() or not lost[honest].any():
        return None
    worst = int(np.where(honest, lost / np.maximum(kept + lost, 1), 0).argmax())
    return f"replica {worst}: {kept[worst]} of its {kept[worst] + lost[worst]} blocks are final"


def _add_reversals(table: Table, consensus: ConsensusMetrics) -> None:
    """Add the rows that only longest chains have: how often blocks were reversed, and what miners earned."""
    rates = consensus.reversals
    if rates is None:
        return
    seen = [each for each in rates[:-1] if each.rate.count]
    for each in [*seen[:DEPTHS], *rates[-1:]]:
        table.add_row(f"reversed, {each.confirmations} deep", rate_in_words(each.rate, "blocks"))
    table.add_row("deepest reorganisation", counted(consensus.max_reorg_depth, "block"))
    for miner in consensus.byzantine_revenue or ():
        earned = rate_in_words(miner.revenue, "final blocks")
        table.add_row(f"revenue of replica/{miner.replica}", f"{earned}; its power is {rate(miner.power)}")
    ratio = consensus.leader_share_ratio
    if ratio.min is not None:
        table.add_row("revenue ÷ power", f"{number(ratio.min)} to {number(ratio.max)} over miners")


def _add_bound(table: Table, result: Result) -> None:
    bound, finality = result.bound, result.consensus.finality_ms
    if bound.finality_ms is not None and finality is not None:
        least = "" if bound.ratio_min is None else f", at least {bound.ratio_min:.4f}"
        unit = unit_of(bound.finality_ms)
        error = "" if bound.se_ms is None else f" ± {NORMAL_95 * bound.se_ms / unit.ms:.2g} (95 %)"
        # Which blocks the bound is about, where it is not about all that the finality is about.
        scope = "" if bound.blocks == finality.count else f" ({bound.blocks} of {finality.count} blocks)"
        # A replica alone waits for no message.
        ratio = f"; measured ÷ bound = {bound.ratio:.4f}{least}{scope}" if bound.finality_ms else ""
        table.add_row("zero-load bound", f"{in_unit(bound.finality_ms, unit)}{error} {unit.name}{ratio}")
    if bound.ignored_faults:
        table.add_row("", Text(f"the bound is that of the intact network, without: {'; '.join(bound.ignored_faults)}"))
    table.add_row("bound check", bound.check)


def _add_network(table: Table, result: Result) -> None:
    network, committed = result.network, result.consensus.committed_blocks
    submitted = sum(network.by_kind[kind].messages for kind in KINDS if kind in network.by_kind)
    what = " of consensus" if submitted else ""
    per_block = f", {(network.messages - submitted) / committed:,.1f}{what} a block" if committed else ""
    table.add_row("messages", f"{number(network.messages)}{per_block}, {megabytes(network.bytes)}")
    if network.link_transmissions:
        table.add_row(
            "over links", f"{number(network.link_transmissions)} transmissions, {megabytes(network.link_bytes)}"
        )
    if network.busiest_lasers_share is not None:
        table.add_row("busiest 10 % of lasers", f"{rate(network.busiest_lasers_share)} of the bytes on lasers")
    if network.storage:
        stays = sum(place.messages for place in network.storage.values())
        mean_ms = sum(place.mean_ms * place.messages for place in network.storage.values()) / stays
        where, longest = max(network.storage.items(), key=lambda item: item[1].longest_ms)
        most = f"at most {time_text(longest.longest_ms)}, at {where}"
        table.add_row("waits for a contact", f"{number(stays)}, {time_text(mean_ms)} on average, {most}")
    if result.network.storage is not None:
        table.add_row("settings", _settings(result.scenario.consensus))
    _add_load(table, network)
    for what, counts in (("drops", network.drops), ("rejected", network.rejected)):
        if counts:
            table.add_row(what, _reasons(counts))


def _settings(consensus: Consensus) -> str:
    """What a run takes from the contacts of its network, unless its scenario says otherwise."""
    told = {"Δ": consensus.delta_ms, "first view": consensus.timeout_ms}
    for key, value in consensus.parameters.items():
        name, interval, unit = key.rpartition("_interval_")
        if interval:
            told[f"{name} interval"] = float(str(value)) * {"ms": 1.0, "s": 1e3}[unit]
    return ", ".join(f"{name} {time_text(time_ms)}" for name, time_ms in told.items() if time_ms)


def _add_workload(table: Table, result: Result) -> None:
    workload, transactions_per_s = result.workload, result.consensus.transactions_per_s
    if transactions_per_s:
        table.add_row(
            "throughput",
            f"{number(transactions_per_s)} of {number(workload.submitted_per_s)} transactions/s, "
            f"{number((workload.goodput_bytes_per_s or 0) / 1e6)} MB/s{_of_all_sent(workload.goodput_share)}",
        )
    if workload.dropped:
        table.add_row("transactions dropped", _reasons(workload.dropped))
    if workload.censored is not None:
        table.add_row("left out by censors", _left_out(workload.censored))
    if workload.stable is False:
        sentence = (
            f"{number(workload.backlog)} transactions wait, and their number grows by {growth_in_words(workload)}"
        )
        table.add_row(Text("UNSTABLE", BAD), sentence)


def _left_out(found: Censorship) -> str:
    """Whose transactions censors leave out, and how long these wait beside all others."""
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
    return f", {rate(share)} of all bytes sent" if share <= 1 else f", {number(share)} times all bytes sent"


def _add_load(table: Table, network: NetworkMetrics) -> None:
    """Add the rows that only links with queues, and gossip, have."""
    if network.delays_ms is not None:
        delays = network.delays_ms
        unit = unit_of(delays.one_way or 0.0)
        table.add_row(
            f"one-way delay, {unit.name}",
            f"{in_unit(delays.one_way, unit)} = {in_unit(delays.propagation, unit)} propagation + "
            f"{in_unit(delays.transmission, unit)} transmission + {in_unit(delays.queueing, unit)} queueing + "
            f"{in_unit(delays.processing, unit)} processing",
        )
    if network.by_link_class:
        busiest = max(
            (load.busiest for load in network.by_link_class.values()), key=lambda link: link.utilisation or 0.0
        )
        table.add_row(
            "busiest link",
            f"{busiest.source} to {busiest.target}: {rate(busiest.utilisation)} busy; messages wait "
            f"{exact_time(busiest.queueing_ms)}, at most {exact_time(busiest.longest_queueing_ms)}",
        )
    if network.gossip is not None:
        gossip = network.gossip
        table.add_row(
            "gossip",
            f"{number(gossip.redundancy)} copies to each replica; {number(gossip.duplicates)} of "
            f"{number(gossip.bodies)} were had already; {number(gossip.announcements)} announcements, "
            f"{number(gossip.requests)} requests",
        )


def _add_nodes(table: Table, engine: EngineMetrics) -> None:
    """Add the rows that only runs over real processes have."""
    late = engine.lateness_ms
    if late is None:
        return
    table.add_row(
        "lateness",
        f"p50 {exact_time(late.p50)}, p99 {exact_time(late.p99)}, max {exact_time(late.max)}, over "
        f"{engine.broker or ''}, {engine.time_scale:g} s for each emulated one",
    )
    if engine.broker_outages_s:
        windows = ", ".join(f"{begin:g}-{end:g} s" for begin, end in engine.broker_outages_s)
        table.add_row("broker away", f"{windows}; {number(engine.frames_resent)} words said again")
    if engine.undelivered:
        table.add_row("undelivered", f"{number(engine.undelivered)} messages that were due never came")
    if engine.node_deaths:
        table.add_row("nodes", f"{number(engine.node_deaths)} processes killed")
    if engine.frames_refused:
        table.add_row("frames refused", _reasons(engine.frames_refused))
    if engine.invalid:
        table.add_row(Text("INVALID", BAD), engine.invalid)


def _cpu(compute: ComputeMetrics) -> str:
    mean = None if compute.utilisation is None else compute.utilisation.mean
    busiest, queueing = compute.busiest, compute.queueing_ms
    busy = f"{rate(mean)} busy, {rate(busiest.utilisation)} on replica {busiest.replica}"
    if queueing.mean is None:
        return busy
    return f"{busy}; messages wait {exact_time(queueing.mean)}, at most {exact_time(queueing.max)}"


def _checks(result: Result) -> RenderableType:
    safety = result.safety
    passed = [check.name for check in safety.checks if check.ok and check.applies]
    lines = [Text.assemble(("checks passed", "green"), f": {', '.join(passed)}")] if passed else []
    if idle := [check.name for check in safety.checks if not check.applies]:
        lines.append(Text.assemble(("not applicable", "dim"), f": {', '.join(idle)}"))
    lines += [Text.assemble(("FAILED", BAD), f" {violation_text(each)}") for each in safety.violations]
    return Group(*lines)


def cells(table: Table) -> list[list[str]]:
    """What a table says, row by row, for those who draw it themselves."""
    columns = [[str(cell) for cell in column.cells] for column in table.columns]
    return [list(row) for row in zip(*columns, strict=True)]


def head(table: Table) -> list[str]:
    """The names of its columns."""
    return [str(column.header) for column in table.columns]
