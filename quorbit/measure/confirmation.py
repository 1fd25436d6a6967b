"""Measures the time from a transaction's submission until its confirmation is back with the client.

Each honest replica replies when it commits the transaction. As in PBFT (Castro and Liskov, OSDI 1999, section 4.1), the
client waits for f + 1 replies, because one of them must then be honest. With crash faults only, f is 0.
Replies are computed after the run, so they add no load and do not change it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from quorbit.measure.block_ledger import NOT_YET
from quorbit.measure.statistics import reached_at
from quorbit.network.arrays import FAR_NS, IntArray

if TYPE_CHECKING:
    from quorbit.consensus.messages import AnyPayload
    from quorbit.consensus.types import Committee
    from quorbit.measure.metrics import BlockMetrics
    from quorbit.network.model import NetworkModel
    from quorbit.node.transactions.client_mempools import Lanes


def confirmation_times_ns(
    metrics: BlockMetrics, lanes: Lanes, network: NetworkModel, committee: Committee, *, waits: bool
) -> tuple[IntArray, IntArray]:
    """Return two times for each transaction that was confirmed during the run.

    The first runs from submission to confirmation. The second is the part of it that the transaction waited for a
    block; that array is empty unless `waits` is True.
    """
    ledger, taken, waited = metrics.ledger, [np.zeros(0, dtype=np.int64)], [np.zeros(0, dtype=np.int64)]
    for row in metrics.chain.rows.tolist():
        block, committed_ns = ledger.blocks[row], ledger.committed_ns[row]
        senders = np.array(lanes.senders(block.payload))
        submitted_ns = np.array(lanes.arrivals_ns(block.payload), dtype=np.int64)
        repliers = np.flatnonzero(metrics.honest & (committed_ns != NOT_YET)).tolist()
        hosts = metrics.hosts[row].tolist()
        for client in np.unique(senders).tolist():
            replies_ns = np.full(committee.n, FAR_NS)
            replies_ns[repliers] = [network.reply_arrival_ns(hosts[i], client, int(committed_ns[i])) for i in repliers]
            confirmed_ns = int(reached_at(replies_ns, committee.f + 1, committee.stakes))
            if confirmed_ns <= metrics.duration_ns:
                taken.append(confirmed_ns - submitted_ns[senders == client])
                if waits:
                    proposal = hosts[block.proposer], int(ledger.proposed_ns[row])
                    waited.append(_waits_ns(block.payload, *proposal, lanes, network)[senders == client])
    return np.concatenate(taken), np.concatenate(waited)


def _waits_ns(payload: AnyPayload, proposer: int, proposed_ns: int, lanes: Lanes, network: NetworkModel) -> IntArray:
    """Return how long each transaction of a block's `payload` waited for the block's proposal.

    The wait begins when the transaction has entered a mempool, plus the route delay from there to the host `proposer`.
    """
    ready_ns, first = np.array(lanes.entries_ns(payload), dtype=np.int64), 0
    for lane, _, count in payload.lanes:
        if count:
            delay_ns = network.delays.at(proposed_ns).delay_ns.item(lane % lanes.n, proposer)
            ready_ns[first : first + count] += max(0, delay_ns)
            first += count
    return np.maximum(0, proposed_ns - ready_ns)
