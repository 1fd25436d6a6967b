"""Computes the metrics of a finished run, which its checks, its diagnosis and its result then share."""

from collections.abc import Mapping
from copy import replace
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

import msgspec
import numpy as np

from quorbit.analysis.block_propagation import everywhere_ms
from quorbit.analysis.handover_counts import estimate_counts, lasers_at_start, turns_until
from quorbit.bounds.chain_growth import growth_interval_s
from quorbit.bounds.compare import BoundComparison, compare
from quorbit.bounds.fork_estimates import estimate_forks_of_run
from quorbit.checks.observers import Watch
from quorbit.consensus.replica import Dag, Lottery
from quorbit.measure.backlog import MinedBlocks
from quorbit.measure.censorship import censorship
from quorbit.measure.cpu_load import ComputeMetrics, compute_metrics
from quorbit.measure.downtime import downtime
from quorbit.measure.heads import describe_main_chain, head_metrics
from quorbit.measure.lead_in import LeadIn
from quorbit.measure.message_recorder import KeptMessages
from quorbit.measure.metrics import BlockMetrics, ConsensusMetrics, PropagationMetrics, Seating
from quorbit.measure.network_load import NetworkMetrics, network_metrics, with_uplink_load
from quorbit.measure.stale_shares import committee_shares
from quorbit.measure.throughput import WorkloadMetrics, workload_metrics
from quorbit.network.routes.handover import ReconfigurationCounts
from quorbit.node.transactions.client_mempools import Lanes
from quorbit.node.transactions.mempool import Pool
from quorbit.result.client_results import ClientResults
from quorbit.result.columns import (
    blocks_table,
    messages_table,
    replicas_table,
)
from quorbit.result.engine_report import EngineReport
from quorbit.result.model import EngineMetrics
from quorbit.result.outcome import count_blocks
from quorbit.scenario.name_lookup import place_of
from quorbit.world.host_rates import mesh_factor, own_uplinks_gbps
from quorbit.world.run_settings import Setup, view_ns_of
lazy from quorbit.bounds.reorg_theory import add_reversals
lazy from quorbit.diagnosis.secret_branches import lasting_proposers

if TYPE_CHECKING:  # the dataclass would load a lazy import before the run, whose peak memory would then include it
    from pyarrow import Table


@dataclass(frozen=True, kw_only=True)
class Measurements:
    """A run's metrics. Checks, diagnoses and tables cover the `whole` run; the figures leave out a lead-in."""

    whole: BlockMetrics
    counted: BlockMetrics
    """The blocks after a lead-in. Without one, these are all."""
    bound: BoundComparison
    reconfigurations: Mapping[int, ReconfigurationCounts] | None
    """The new links of each one, by its time. None without satellites, or if too slow to count."""
    clients: ClientResults | None
    """None without a `[[client]]`."""
    engine: EngineMetrics
    consensus: ConsensusMetrics
    compute: ComputeMetrics
    propagation: PropagationMetrics
    network: NetworkMetrics
    workload: WorkloadMetrics
    recorded: KeptMessages
    blocks: Table
    replicas: Table
    messages: Table


def measure(setup: Setup, watch: Watch, mempool: Pool, report: EngineReport) -> Measurements:
    """Compute the metrics from what the observers in `watch` have recorded, and from the engine's `report`."""
    whole, by_epoch = block_metrics(setup, watch, report.reached_ns)
    counted = whole.since(report.since_ns, between_commits=report.counted_blocks is not None)
    bound, block_bounds = compare(setup, counted, by_epoch)

    reconfigurations = turns_until(setup.world.network, report.reached_ns)
    network = _network_metrics(setup, watch, report, reconfigurations)

    clients = None
    if setup.scenario.client and isinstance(mempool, Lanes):
        clients = ClientResults(setup, counted, mempool)
    workload = _workload_metrics(setup, counted, mempool, report, network, clients)

    messages, recorded_blocks = watch.recorder.messages()
    blocks = blocks_table(whole, block_bounds, recorded_blocks)
    replicas = replicas_table(setup, whole, report.carried, report.work)

    consensus = _consensus_metrics(setup, counted, mempool, report.lead_in)
    consensus = _with_fork_theory(consensus, setup, counted, bound)
    consensus = _with_shares(consensus, setup, watch, counted, blocks, replicas)

    return Measurements(
        whole=whole,
        counted=counted,
        bound=bound,
        reconfigurations=reconfigurations,
        clients=clients,
        engine=_engine_metrics(setup, report),
        consensus=consensus,
        compute=_compute_metrics(report),
        propagation=_propagation_metrics(setup, counted),
        network=network,
        workload=workload,
        recorded=watch.recorder.account(len(messages), len(recorded_blocks)),
        blocks=blocks,
        replicas=replicas,
        messages=messages_table(messages, report.reached_ns),
    )


def block_metrics(setup: Setup, watch: Watch, until_ns: int) -> tuple[BlockMetrics, dict[int, BlockMetrics] | None]:
    """Return the block metrics of the whole run, and a dictionary of each epoch's, or None without epochs."""
    block_log = watch.block_log
    membership = setup.config.membership
    weights = np.array(setup.committee.weights)
    is_honest = np.isin(np.arange(setup.hosts), sorted(setup.honest))
    if watch.router is None or membership is None or membership.length_ns is None:  # one committee for the whole run
        whole = BlockMetrics(
            block_log,
            is_honest[: block_log.n],
            weights,
            until_ns,
            by_head=setup.facts.forks_until_final,
            mined=setup.facts.reverts,
        )
        return whole, None

    voters = np.array(membership.committees, dtype=np.int64)  # one row of hosts for each epoch
    logs = watch.router.block_logs
    by_epoch = {epoch: BlockMetrics(log, is_honest[voters[epoch]], weights, until_ns) for epoch, log in logs.items()}

    epoch_of_block = {block.id: epoch for epoch, log in logs.items() for block in log.blocks}
    voters_by_block = voters[[epoch_of_block[block.id] for block in block_log.blocks]]
    block_log.max_reorg_depth = max(log.max_reorg_depth for log in logs.values())
    last_voters = voters[watch.router.current]
    whole = BlockMetrics(block_log, is_honest[last_voters], weights, until_ns, Seating(voters_by_block, is_honest))
    return whole, by_epoch


def _network_metrics(
    setup: Setup, watch: Watch, report: EngineReport, reconfigurations: Mapping[int, ReconfigurationCounts] | None
) -> NetworkMetrics:
    """Compute the `network` part of a result: the traffic and the reconfigurations after any lead-in."""
    lasers = lasers_at_start(setup.world.network)
    carried = report.carried
    receiver_down = report.receiver_down
    if report.lead_in is not None:
        carried = report.lead_in.usage_since(carried, report.reached_ns)
        receiver_down -= report.lead_in.receiver_down
        if reconfigurations is not None:
            reconfigurations = {at_ns: counts for at_ns, counts in reconfigurations.items() if at_ns >= report.since_ns}
    duration_s = (report.reached_ns - report.since_ns) / 1e9
    found = network_metrics(carried, watch.block_log, duration_s, reconfigurations, receiver_down, lasers)

    if carried.uplinks is not None:
        factor = mesh_factor(setup.scenario)
        rates_gbps = [gbps / factor for gbps in own_uplinks_gbps(setup.world)[: setup.hosts]]
        found = with_uplink_load(found, carried.uplinks, rates_gbps, setup.world.all_delays.endpoints, duration_s)
    if reconfigurations is None and (estimate := estimate_counts(setup.world.network, report.reached_ns)) is not None:
        found = replace(found, **estimate._asdict())
    return found


def _compute_metrics(report: EngineReport) -> ComputeMetrics:
    work = report.work if report.lead_in is None else report.lead_in.work_since(report.work)
    return compute_metrics(work, report.reached_ns - report.since_ns)


def _workload_metrics(
    setup: Setup,
    metrics: BlockMetrics,
    mempool: Pool,
    report: EngineReport,
    network: NetworkMetrics,
    clients: ClientResults | None,
) -> WorkloadMetrics:
    dropped_before = None if report.lead_in is None else report.lead_in.dropped
    mined = _mined_blocks(setup, metrics, mempool)
    workload = workload_metrics(metrics, mempool, report.reached_ns, network.sent_bytes, dropped_before, mined)
    censored = {client: setup.scenario.client[client - setup.hosts].at for client in setup.censored}
    workload = replace(workload, censored=censorship(metrics, mempool, censored))
    return workload if clients is None else clients.add_to_workload(workload, metrics.counted)


def _mined_blocks(setup: Setup, metrics: BlockMetrics, pool: Pool) -> MinedBlocks | None:
    """Return what limits the throughput of miners in the run's second half; None without miners or a load."""
    if not isinstance(setup.facts.shape, Lottery) or not setup.pace.interval_s or not pool.arrived(metrics.duration_ns):
        return None
    interval_s = growth_interval_s(setup, metrics, (metrics.since_ns + metrics.duration_ns) // 2)
    return MinedBlocks(interval_s, setup.config.block_max_bytes, setup.config.transaction_bytes)


def _engine_metrics(setup: Setup, report: EngineReport) -> EngineMetrics:
    found = {
        "bus": report.bus,
        "scenario_file": None if setup.scenario.title else setup.scenario._sources.file_name,
        "virtual_s": report.reached_ns / 1e9,
        "lead_in_s": report.since_ns / 1e9 or None,
        "counted_blocks": report.counted_blocks,
        "wall_s": round(report.wall_s, 3),
        "cpu_s": round(report.cpu_s, 3),
        "deliveries": report.deliveries,
        "deliveries_per_s": round(report.deliveries / report.cpu_s) if report.cpu_s else None,
        "signatures_verified": report.verifications,
        "peak_rss_mb": None if report.peak_rss_mb is None else round(report.peak_rss_mb, 1),
        **report.more,
    }
    # Engine-specific values come as a dictionary; the conversion validates their keys and types.
    return msgspec.convert(found, EngineMetrics)


def _propagation_metrics(setup: Setup, metrics: BlockMetrics) -> PropagationMetrics:
    """Compute the `propagation` part of a result: how fast blocks spread.

    It includes the time that a message would need to reach all satellites, even those that run no replica.
    """
    found = metrics.propagation([place_of(endpoint) for endpoint in setup.world.delays.endpoints])
    if not metrics.counted.any():
        return found
    first = int(metrics.counted.argmax())
    proposer = metrics.block_log.blocks[first].proposer
    proposed_ns = int(metrics.block_log.proposed_ns[first])
    return replace(found, satellites_ms=everywhere_ms(setup.world, proposer, proposed_ns))


def _consensus_metrics(setup: Setup, metrics: BlockMetrics, mempool: Pool, lead_in: LeadIn | None) -> ConsensusMetrics:
    """Compute what the `consensus` part of a result has counted and timed."""
    block_log = metrics.block_log
    stakes = setup.committee.stakes
    quorum = None if setup.facts.reverts else setup.committee.quorum  # miners have none
    view_changes = sum(at_ns >= metrics.since_ns for at_ns in block_log.view_changes_ns.values())
    earlier_views = 0 if lead_in is None else lead_in.views
    endpoints = setup.world.hosts if setup.scenario.consensus.epochs else setup.world.delays.endpoints
    found = metrics.consensus(
        quorum=block_log.n if quorum is None else quorum,
        timed_out=view_changes,
        views=len(block_log.views) - earlier_views,
        mempool=mempool,
        endpoints=endpoints,
        stakes=stakes,
    )
    found = replace(found, downtime=downtime(block_log, metrics.duration_ns, quorum, stakes, metrics.since_ns))
    if setup.facts.timeout_deltas is not None:
        found = replace(found, view_timeout_ms=view_ns_of(setup.scenario, setup.facts) / 1e6)
    if isinstance(setup.facts.shape, Dag):
        found = replace(found, round_interval_ms=metrics.round_interval_ms())
    return found


def _with_fork_theory(
    found: ConsensusMetrics, setup: Setup, metrics: BlockMetrics, bound: BoundComparison
) -> ConsensusMetrics:
    """Add the reversals of miners, and the estimated and predicted rates of forks beside the counted ones."""
    if setup.facts.reverts:
        found = add_reversals(found, setup, metrics, bound.stale_rate, lasting_proposers(setup, metrics))
    if (estimate := estimate_forks_of_run(setup, metrics)) is not None:
        found = replace(
            found,
            fork_rate=replace(found.fork_rate, estimated=estimate.fork_rate),
            stale_rate=replace(found.stale_rate, estimated=estimate.stale_rate),
        )
    # The predicted fork rates apply only to honest miners.
    if found.byzantine_revenue or bound.fork_rate is None or bound.stale_rate is None:
        return found
    return replace(
        found,
        fork_rate=replace(found.fork_rate, predicted=bound.fork_rate.predicted),
        stale_rate=replace(found.stale_rate, predicted=bound.stale_rate.predicted),
    )


def _with_shares(
    found: ConsensusMetrics, setup: Setup, watch: Watch, metrics: BlockMetrics, blocks: Table, replicas: Table
) -> ConsensusMetrics:
    """Add the shares of each host group, and how replicas followed the head if that may change."""
    weights = np.array(replicas["weight"].to_pylist())
    heads = None
    if watch.head_votes is not None:
        heads = partial(head_metrics, metrics, watch.head_votes, weights)
        found = replace(found, main_chain=describe_main_chain(metrics), heads=heads(metrics.honest))
    counts = count_blocks(blocks, len(replicas), found.main_chain, metrics.since_ns)
    names = [table.name for table in setup.scenario.committee]
    missed = None if watch.signatures is None else partial(watch.signatures.missed, metrics.chain.rows)
    return replace(found, by_committee=committee_shares(counts, weights, setup.world.groups, names, heads, missed))
