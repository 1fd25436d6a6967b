"""Measures the time from a transaction's submission until its confirmation is back with the client, and its parts.

Each honest replica replies when it commits the transaction. As in PBFT (Castro and Liskov, OSDI 1999, section 4.1), the
client waits for f + 1 replies, because one of them must then be honest. With crash faults only, f is 0.
Replies are computed after the run, so they add no load and do not change it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

import numpy as np

from quorbit.measure.block_log import NOT_YET
from quorbit.measure.result_structs import ReportPart
from quorbit.measure.statistics import MS, around_median, reached_at
from quorbit.network.arrays import FAR_NS, BoolArray, IntArray

if TYPE_CHECKING:
    from quorbit.consensus.messages import AnyPayload
    from quorbit.consensus.types import Committee
    from quorbit.measure.metrics import BlockMetrics
    from quorbit.network.model import NetworkModel
    from quorbit.node.transactions.client_mempools import Lanes

TYPICAL: Final = 21
"""Largest number of transactions around the median whose parts are averaged. Each needs its routes again."""


class LatencyParts(ReportPart, frozen=True, kw_only=True):
    """The parts of a client's median wait. They are means over the transactions nearest to the median, scaled to add
    up to it."""

    to_leader: float
    """Time from submission to a replica's mempool, and the route delay from there to the block's proposer."""
    waiting: float
    """Time from then until the block was proposed."""
    consensus: float
    """Time from the proposal to the commit: by the replica whose reply confirms it, or else by the median replica."""
    reply: float
    """Time that the confirming reply took; 0 if these are the parts of the transaction latency."""


class Finished(NamedTuple):
    """Some transactions of the block `row` whose wait ended at the same time."""

    row: int
    places: IntArray
    """Their indices in the block."""
    taken_ns: IntArray
    """The time that each took from its submission."""
    committed_ns: int
    ended_ns: int


def final_transactions(metrics: BlockMetrics, lanes: Lanes) -> Iterator[Finished]:
    """Yield the transactions of each final block, whose wait ends with the commit by the median replica."""
    for row, at_ns in zip(*(each.tolist() for each in metrics.final_ns), strict=True):
        submitted_ns = np.array(lanes.arrivals_ns(metrics.block_log.blocks[row].payload), dtype=np.int64)
        yield Finished(row, np.arange(len(submitted_ns)), at_ns - submitted_ns, at_ns, at_ns)


def confirmed_transactions(
    metrics: BlockMetrics, lanes: Lanes, network: NetworkModel, committee: Committee
) -> Iterator[Finished]:
    """Yield the transactions that were confirmed during the run, by block and client."""
    block_log = metrics.block_log
    for row in metrics.chain.rows.tolist():
        block, committed_ns = block_log.blocks[row], block_log.committed_ns[row]
        senders = np.array(lanes.senders(block.payload))
        submitted_ns = np.array(lanes.arrivals_ns(block.payload), dtype=np.int64)
        repliers = np.flatnonzero(metrics.honest & (committed_ns != NOT_YET)).tolist()
        hosts = metrics.hosts[row].tolist()
        for client in np.unique(senders).tolist():
            replies_ns = np.full(committee.n, FAR_NS)
            replies_ns[repliers] = [network.reply_arrival_ns(hosts[i], client, int(committed_ns[i])) for i in repliers]
            confirmed_ns = int(reached_at(replies_ns, committee.f + 1, committee.stakes))
            if confirmed_ns <= metrics.duration_ns:
                places, replied_ns = np.flatnonzero(senders == client), committed_ns[replies_ns == confirmed_ns].min()
                yield Finished(row, places, confirmed_ns - submitted_ns[places], int(replied_ns), confirmed_ns)


def in_blocks(finished: Iterable[Finished], mask: BoolArray | None) -> list[Finished]:
    """Return the transactions of the blocks in `mask`, or all without a mask."""
    return [each for each in finished if mask is None or mask[each.row]]


def times_taken_ns(finished: Iterable[Finished]) -> IntArray:
    """Return the time that each transaction took from its submission."""
    return np.concatenate([np.zeros(0, dtype=np.int64), *(each.taken_ns for each in finished)])


def without_waits(some: Finished, metrics: BlockMetrics, lanes: Lanes, network: NetworkModel) -> Finished:
    """Subtract the wait for their block from the times of some transactions.

    The wait begins when a transaction has entered a mempool, plus the route delay from there to the proposer.
    """
    payload, proposer, proposed_ns = _proposal(metrics, some.row)
    delay_ns = network.delays.at(proposed_ns).delay_ns[_entry_hosts(payload, lanes), proposer]
    ready_ns = np.array(lanes.entries_ns(payload), dtype=np.int64) + np.maximum(0, delay_ns)
    return some._replace(taken_ns=some.taken_ns - np.maximum(0, proposed_ns - ready_ns)[some.places])


def split_median(
    finished: Sequence[Finished], metrics: BlockMetrics, lanes: Lanes, network: NetworkModel
) -> LatencyParts | None:
    """Split the median time of the `finished` transactions into its parts in ms; None without transactions."""
    taken_ns = times_taken_ns(finished)
    if not taken_ns.any():
        return None
    middle = around_median(taken_ns, TYPICAL)
    firsts, sums_ns = np.cumsum([0, *(len(each.places) for each in finished)]), np.zeros(4)
    for index in np.sort(middle).tolist():
        group = int(np.searchsorted(firsts, index, side="right")) - 1
        some = finished[group]
        place, (payload, proposer, proposed_ns) = some.places[index - firsts[group]], _proposal(metrics, some.row)
        host, ready_ns = _entry_hosts(payload, lanes)[place], float(lanes.entries_ns(payload)[place])
        if host != proposer:
            ready_ns += MS * network.travel_ms(np.array([ready_ns], np.int64), np.array([host]))[0, proposer]
        times_ns = some.ended_ns - taken_ns[index], min(ready_ns, proposed_ns), proposed_ns
        sums_ns += np.diff([*times_ns, some.committed_ns, some.ended_ns])
    median_ms = np.quantile(taken_ns, 0.5, method="inverted_cdf") / MS
    to_leader, waiting, consensus, reply = (sums_ns * median_ms / (sums_ns.sum() or 1)).round(3).tolist()
    return LatencyParts(to_leader=to_leader, waiting=waiting, consensus=consensus, reply=reply)


def _proposal(metrics: BlockMetrics, row: int) -> tuple[AnyPayload, int, int]:
    """Return a block's payload, the host that proposed it, and the time of that."""
    block = metrics.block_log.blocks[row]
    return block.payload, int(metrics.hosts[row, block.proposer]), int(metrics.block_log.proposed_ns[row])


def _entry_hosts(payload: AnyPayload, lanes: Lanes) -> IntArray:
    """Return the host whose mempool each transaction of a block entered."""
    return np.repeat([lane % lanes.n for lane, _, _ in payload.lanes], [count for _, _, count in payload.lanes])
