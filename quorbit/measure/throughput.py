"""Transaction metrics: how many became final, their latency and goodput, and whether the load was stable.

Under an unstable load, latency grows with the length of the run. The growth of the backlog is therefore measured, and a
warning says that the latency covers only the transactions that became final.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Annotated

import numpy as np

from quorbit.consensus.float_sums import sum_in_order
from quorbit.measure.backlog import (
    SEGMENTS,
    STUDENT,
    Growth,
    MinedBlocks,
    estimate_backlog_growth,
    grows_only_at_cut_off_clients,
    growth_beyond_capacity,
)
from quorbit.measure.censorship import Censorship
from quorbit.measure.confirmation import LatencyParts
from quorbit.measure.metrics import BlockMetrics
from quorbit.measure.result_structs import (
    LESS,
    MORE,
    NEITHER,
    OF_TRANSACTIONS,
    OUTPUT,
    SIGNED,
    AtMost,
    ReportPart,
    Source,
    Unit,
)
from quorbit.measure.statistics import MS, Summary, summary
from quorbit.network.arrays import FloatArray
from quorbit.node.transactions.mempool import FullBlocks, Pool
from quorbit.run_warnings import Kind, RunWarning
from quorbit.time_units import three_digits

FULL = "mempool_full"
RFC2647 = Source("goodput as in RFC 2647, section 3.17")
LITTLE61 = Source(
    "Little, Operations Research 9, 1961: only without growth is there a mean number waiting, and a mean wait"
)
LAW_KELTON = Source("batch means, Law and Kelton, Simulation Modeling and Analysis, chapter 9")


class WorkloadMetrics(ReportPart, frozen=True, kw_only=True):
    """The number of transactions that were submitted, dropped and finalised, and how long they waited."""

    submitted: Annotated[int, NEITHER]
    """Number of transactions that were submitted, dropped ones included. With `workload.block_bytes` it is the
    number of final ones. One from a lead-in counts only if it is in `final` or `dropped`."""
    submitted_per_s: Annotated[float | None, Unit("1/s"), NEITHER]
    """Number of transactions submitted per second of virtual time: the offered load."""
    dropped: Annotated[Mapping[str, int], LESS]
    """Number of transactions that entered no mempool, by reason: mempool_full, or a reason of `network.drops` for
    transactions lost in the network. With an application also invalid, duplicate and too_large."""
    final: Annotated[int, MORE, OUTPUT, AtMost("workload.submitted")]
    """Number of transactions on the final chain that the median replica committed."""
    final_share: Annotated[float | None, MORE, OUTPUT, AtMost(1.0)]
    """Share of submitted transactions that became final; only these count in `consensus.transaction_latency_ms`."""
    to_replica_ms: Annotated[Summary | None, Unit("ms"), LESS, OF_TRANSACTIONS]
    """Time from a final transaction's submission to its entry into a replica's mempool."""
    in_mempool_ms: Annotated[Summary | None, Unit("ms"), LESS, OF_TRANSACTIONS]
    """Time from a final transaction's entry into a mempool to the proposal of its block."""
    in_consensus_ms: Annotated[Summary | None, Unit("ms"), LESS, OF_TRANSACTIONS]
    """Time from the proposal of a final transaction's block to the commit by the median replica."""
    goodput_bytes_per_s: Annotated[
        float | None,
        Unit("B/s"),
        RFC2647,
        MORE,
        OUTPUT,
        AtMost("workload.submitted_per_s", "consensus.transactions_per_s"),
    ]
    """Bytes of transactions on the final chain per second of virtual time."""
    goodput_share: Annotated[float | None, RFC2647, MORE]
    """Bytes of transactions on the final chain divided by all bytes that replicas and clients sent (over MQTT: by
    `network.bytes`). It exceeds 1 if compact blocks refer to transactions that were never sent."""
    backlog: Annotated[int, LESS]
    """Number of transactions that are neither dropped nor final when the run ends, also of those from a lead-in."""
    backlog_growth_per_s: Annotated[float | None, Unit("1/s"), LITTLE61, LESS, SIGNED]
    """Growth of the number of transactions that are neither lost nor final, including transactions that full mempools
    refused, over the run's second half. It is read just after commits; in a stall, with too few commits, or if blocks
    are mined, at fixed times. If these readings miss a load beyond what mined blocks can hold at the chain's mean
    growth, it is that excess."""
    backlog_growth_se: Annotated[float | None, Unit("1/s"), LAW_KELTON, NEITHER]
    """Standard error of the backlog's growth, from the scatter of the segments between the readings."""
    stable: Annotated[bool | None, LAW_KELTON, NEITHER]
    """True unless the 95 % interval of the backlog's growth (Student's t) is above zero. For mined blocks, its rise
    between two commits does not count, nor, if they have room, its rise with their random wait for confirmations. It is
    null if no block was final before the second half, or if the commits are too few or the data too noisy to tell."""
    backlog_growth_segments: Annotated[int | None, LAW_KELTON, NEITHER] = None
    """Number of segments between the readings of the backlog, from three to ten. `backlog_growth_se` has one degree of
    freedom less."""
    backlog_at_clients: Annotated[bool | None, NEITHER] = None
    """True if the backlog grows only by the transactions of clients that are cut off from the replicas, which is no
    overload of the chain. Only if `stable` is false."""
    steady_transactions_per_s: Annotated[float | None, Unit("1/s"), MORE, OUTPUT] = None
    """Throughput after a warm-up: transactions that became final per second, from the first commit after a third of
    the run. A stall at the end of the run counts. In a run that counts blocks, the warm-up is its lead-in."""
    steady_latency_ms: Annotated[float | None, Unit("ms"), LESS] = None
    """Mean time from submission to finality of the transactions that became final after that warm-up."""
    confirmation_ms: Annotated[Summary | None, Unit("ms"), LESS, OF_TRANSACTIONS._replace(got="")] = None
    """Time from a transaction's submission until its client has replies from f + 1 replicas that committed it, over
    the transactions that were confirmed during the run. Replies wait for contacts and outages, but do not queue and
    meet no other fault. BFT papers call this latency. Only with clients."""
    confirmation_without_wait_ms: Annotated[Summary | None, Unit("ms"), LESS, OF_TRANSACTIONS._replace(got="")] = None
    """`confirmation_ms` without the wait for a block: the time to the first replica, the route delay from there to the
    proposer, and the time from the proposal until the client has its replies. It leaves out the block interval,
    `workload.share_interval_ms` and pauses of the chain. Only with clients under epochs."""
    confirmed_share: Annotated[float | None, MORE, OUTPUT, AtMost(1.0)] = None
    """Share of submitted transactions that were confirmed during the run; only these count in `confirmation_ms`. Only
    with a customer, or with clients under epochs or store and forward."""
    median_parts_ms: Annotated[LatencyParts | None, Unit("ms"), LESS] = None
    """Parts of the median of `consensus.transaction_latency_ms`, or of `confirmation_ms` if `confirmed_share` is above
    0. Only with clients."""
    censored: Censorship | None = None
    """Clients whose transactions Byzantine replicas leave out of their blocks; only where there are any."""


def workload_metrics(
    metrics: BlockMetrics,
    pool: Pool,
    reached_ns: int,
    bytes_sent: int,
    dropped_before: Mapping[str, int] | None = None,
    mined: MinedBlocks | None = None,
) -> WorkloadMetrics:
    """Compute the `workload` part of a result: the counts, latencies, goodput and backlog of transactions.

    `dropped_before` has the drops of a lead-in, which do not count.
    """
    span = metrics.rate_span
    final = int(metrics.final_counts.sum())
    dropped = Counter(pool.drops)
    dropped.subtract(dropped_before or {})
    submitted = _count_submitted(metrics, pool, reached_ns, dropped.total())
    offered = pool.arrived(span.end_ns) - (span.begin_ns and pool.arrived(span.begin_ns))
    if isinstance(pool, FullBlocks):
        offered = int(metrics.whole.final_counts[np.isin(metrics.whole.final_ns[0], span.rows)].sum())
    growth, at_clients = _judge_backlog(metrics, pool, reached_ns, mined)
    to_replica, in_mempool, in_consensus = _split_latencies_ms(metrics, pool)
    steady_per_s, steady_ms = _steady_state(metrics, reached_ns, (to_replica, in_mempool, in_consensus))
    return WorkloadMetrics(
        steady_transactions_per_s=steady_per_s,
        steady_latency_ms=steady_ms,
        submitted=submitted,
        submitted_per_s=span.per_s(offered),
        dropped=dict(sorted(dropped.items())),
        final=final,
        final_share=final / submitted if submitted else None,
        to_replica_ms=summary(to_replica, digits=3),
        in_mempool_ms=summary(in_mempool, digits=3),
        in_consensus_ms=summary(in_consensus, digits=3),
        goodput_bytes_per_s=span.per_s(metrics.bytes_of(span.rows)),
        goodput_share=metrics.payload_bytes / bytes_sent if bytes_sent else None,
        backlog=count_backlog(metrics, pool, reached_ns),
        backlog_growth_per_s=None if growth is None else growth.per_s,
        backlog_growth_se=None if growth is None else growth.se,
        backlog_growth_segments=None if growth is None else growth.segments,
        stable=None if growth is None else growth.stable,
        backlog_at_clients=at_clients,
    )


def _judge_backlog(
    metrics: BlockMetrics, pool: Pool, reached_ns: int, mined: MinedBlocks | None
) -> tuple[Growth | None, bool | None]:
    """Return the backlog's growth and, if that is significant, whether it is only at clients that are cut off."""
    growth = estimate_backlog_growth(metrics, pool, reached_ns)
    if growth is None:
        return None, None
    if growth.stable is False:
        return growth, grows_only_at_cut_off_clients(metrics, pool, reached_ns)
    if mined and (excess := growth_beyond_capacity(metrics, pool, reached_ns, mined)):
        return excess, False
    return growth, None


def _count_submitted(metrics: BlockMetrics, pool: Pool, reached_ns: int, dropped: int) -> int:
    """Count the transactions of the measured blocks, and the unfinished ones that were sent after any lead-in.

    The lead-in's final transactions do not count, so its unfinished ones would overstate the share that is pending.
    """
    final, whole = int(metrics.final_counts.sum()), metrics.whole
    if isinstance(pool, FullBlocks):
        return final
    if not metrics.since_ns:
        return pool.arrived(reached_ns)
    unfinished = pool.arrived(reached_ns) - pool.arrived(metrics.since_ns - 1)
    for block, _, _ in whole.blocks(*whole.final_ns):
        unfinished -= int(np.count_nonzero(np.array(pool.arrivals_ns(block.payload)) >= metrics.since_ns))
    return final + max(unfinished, dropped)  # a drop counts when it happens, even if the transaction is older


def count_backlog(metrics: BlockMetrics, pool: Pool, reached_ns: int) -> int:
    """Return the number of transactions that are neither dropped nor final, also of those from a lead-in."""
    final = int(metrics.whole.final_counts.sum())
    arrived = final if isinstance(pool, FullBlocks) else pool.arrived(reached_ns)
    return arrived - pool.lost(reached_ns) - pool.drops[FULL] - final


def workload_warnings(found: WorkloadMetrics, cause: str | None = None) -> Iterator[RunWarning]:
    """Yield a warning if the backlog of transactions grows, with `cause` or else overload as the reason."""
    if found.stable is False:
        refused = found.dropped.get(FULL, 0)
        more = f", and full mempools refused {refused:,}" if refused else ""
        blame, because = ("", f", because {cause}") if cause else ("the protocol cannot keep up with the load: ", "")
        covered = f"transaction_latency_ms covers only the {100 * (found.final_share or 0):.3g} % that became final"
        yield RunWarning(
            Kind.BACKLOG,
            "workload",
            f"{blame}the number of waiting transactions grows by {format_growth(found)},"
            f" and has reached {found.backlog:,}{more}{because}; {covered if found.final else 'none became final'}",
        )


def format_growth(found: WorkloadMetrics) -> str:
    """Format how fast the transaction backlog grew, with a 95 % confidence interval, from the metrics `found`."""
    segments = found.backlog_growth_segments or SEGMENTS  # a stored result may lack the number
    growth, most = found.backlog_growth_per_s or 0.0, STUDENT[segments] * (found.backlog_growth_se or 0.0)
    value, low, high = map(three_digits, (growth, growth - most, growth + most))
    return f"{value} per second (95 % interval {low} to {high})"


def _split_latencies_ms(metrics: BlockMetrics, pool: Pool) -> FloatArray:
    """Split each final transaction's latency into three parts, in ms, and return them as the three rows of an array.

    The parts are submission to mempool entry, mempool entry to proposal, and proposal to finality.
    """
    if isinstance(pool, FullBlocks):
        return np.zeros((3, 0))
    # Allocate once: with a hundred million transactions, concatenating pieces would double the memory.
    parts = np.zeros((3, int(metrics.final_counts.sum())))
    end = 0
    for block, proposed_ns, at_ns in metrics.blocks(*metrics.final_ns):
        submitted_ns = np.array(pool.arrivals_ns(block.payload), dtype=np.int64)
        entered_ns = np.array(pool.entries_ns(block.payload), dtype=np.int64)
        begin, end = end, end + len(entered_ns)
        parts[0, begin:end] = entered_ns - submitted_ns
        parts[1, begin:end] = proposed_ns - entered_ns
        parts[2, begin:end] = at_ns - proposed_ns
    parts /= MS
    return parts


def _steady_state(
    metrics: BlockMetrics, reached_ns: int, parts_ms: Sequence[FloatArray]
) -> tuple[float | None, float | None]:
    """Return (transactions per second, mean latency in ms) after the warm-up, which is the first third of the run.

    `reached_ns` is the run's length. `parts_ms` has one array per stage of latency, with an entry per final
    transaction. Returns (None, None) if fewer than two commits follow the warm-up.
    """
    if metrics.between_commits:  # its lead-in is the warm-up, and a part of its blocks may miss a faulty leader
        span, final = metrics.rate_span, len(parts_ms[0])
        latency_ms = round(sum_in_order(float(part.sum()) for part in parts_ms) / final, 3) if final else None
        return span.per_s(metrics.transactions_of(span.rows)), latency_ms
    # The measurement begins at a commit, to avoid a partial block interval.
    final_ns, counts = metrics.final_ns[1], metrics.final_counts
    commits_ns = np.unique(final_ns[final_ns >= max(metrics.since_ns, reached_ns // 3)])
    if len(commits_ns) < 2:
        return None, None
    measured = final_ns > commits_ns[0]
    end_ns = max(commits_ns[-1], reached_ns - np.diff(commits_ns).max())
    count = int(counts[measured].sum())
    latency_ms = None
    if count and len(parts_ms[0]):
        chosen = np.repeat(measured, counts)
        latency_ms = round(sum_in_order(float(part.sum(where=chosen)) for part in parts_ms) / count, 3)
    return count * 1e9 / float(end_ns - commits_ns[0]), latency_ms
