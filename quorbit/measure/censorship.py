"""Measures the transaction latency of censored clients and compares it with that of all other clients."""

from collections.abc import Mapping, Sequence
from typing import Annotated

import numpy as np

from quorbit.measure.metrics import BlockMetrics
from quorbit.measure.result_structs import LESS, MORE, AtMost, ReportPart, Unit
from quorbit.measure.statistics import MS, Summary, summary
from quorbit.network.arrays import BoolArray, IntArray
from quorbit.node.transactions.client_mempools import Lanes
from quorbit.node.transactions.mempool import Pool


class Censorship(ReportPart, frozen=True, kw_only=True):
    """Metrics of the clients whose transactions Byzantine replicas leave out of their blocks."""

    at: Sequence[str]
    """Locations of the censored clients."""
    latency_ms: Annotated[Summary | None, Unit("ms"), LESS]
    """Time from a transaction's submission to the commit of its block by the median replica, over the final
    transactions of censored clients."""
    others_ms: Annotated[Summary | None, Unit("ms"), LESS]
    """Time from submission to commit by the median replica, over the final transactions of uncensored clients."""
    final_share: Annotated[float | None, MORE, AtMost(1.0)]
    """Share of the censored clients' transactions that became final, among those that entered a mempool."""


def censorship(metrics: BlockMetrics, pool: Pool, censored: Mapping[int, str]) -> Censorship | None:
    """Compute the transaction latency of censored clients and of all other clients; None if no client is censored.

    `censored` maps the number of each censored client to its location.
    """
    if not censored:
        return None
    waits_ns, of_them = _waits_ns(metrics, pool, censored)
    entered = sum(map(pool.taken_in, censored))
    if metrics.since_ns and isinstance(pool, Lanes):
        entered -= _count_of_lead_in(metrics, pool, censored)
    return Censorship(
        at=list(dict.fromkeys(censored.values())),
        latency_ms=_summary_ms(waits_ns, of_them),
        others_ms=_summary_ms(waits_ns, ~of_them),
        final_share=int(of_them.sum()) / entered if entered else None,
    )


def _count_of_lead_in(metrics: BlockMetrics, pool: Lanes, censored: Mapping[int, str]) -> int:
    """Count the censored clients' transactions that were sent in the lead-in, and are in no measured block."""
    is_early = {
        number: np.array(lane.submitted_ns) < metrics.since_ns
        for number, lane in pool.lanes.items()
        if number // metrics.block_log.n in censored
    }
    for block, _, _ in metrics.blocks(*metrics.final_ns):
        for number, first, count in block.payload.lanes:
            if number in is_early:
                is_early[number][first : first + count] = False
    return sum(int(each.sum()) for each in is_early.values())


def _waits_ns(metrics: BlockMetrics, pool: Pool, censored: Mapping[int, str]) -> tuple[IntArray, BoolArray]:
    """Return each final transaction's latency, and a mask of those from `censored` clients."""
    waited_ns, theirs = [np.zeros(0, dtype=np.int64)], [np.zeros(0, dtype=np.bool_)]
    for block, _, at_ns in metrics.blocks(*metrics.final_ns):
        lanes = np.array(block.payload.lanes, dtype=np.int64).reshape(-1, 3)
        waited_ns.append(at_ns - np.array(pool.arrivals_ns(block.payload), dtype=np.int64))
        theirs.append(np.repeat(np.isin(lanes[:, 0] // metrics.block_log.n, list(censored)), lanes[:, 2]))
    return np.concatenate(waited_ns), np.concatenate(theirs)


def _summary_ms(waits_ns: IntArray, chosen: BoolArray) -> Summary | None:
    return summary(waits_ns[chosen] / MS, digits=3)
