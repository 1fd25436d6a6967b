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
    from quorbit.consensus.types import Committee
    from quorbit.measure.metrics import BlockMetrics
    from quorbit.network.model import NetworkModel
    from quorbit.node.client_mempools import Lanes


def confirmation_times_ns(metrics: BlockMetrics, lanes: Lanes, network: NetworkModel, committee: Committee) -> IntArray:
    """Return the time from submission to confirmation of each transaction that was confirmed during the run."""
    ledger, found = metrics.ledger, [np.zeros(0, dtype=np.int64)]
    for row in metrics.chain.rows.tolist():
        payload, committed_ns = ledger.blocks[row].payload, ledger.committed_ns[row]
        senders, submitted_ns = np.array(lanes.senders(payload)), np.array(lanes.arrivals_ns(payload), dtype=np.int64)
        repliers = np.flatnonzero(metrics.honest & (committed_ns != NOT_YET)).tolist()
        hosts = metrics.hosts[row].tolist()
        for client in np.unique(senders).tolist():
            replies_ns = np.full(committee.n, FAR_NS)
            replies_ns[repliers] = [network.reply_arrival_ns(hosts[i], client, int(committed_ns[i])) for i in repliers]
            confirmed_ns = int(reached_at(replies_ns, committee.f + 1, committee.stakes))
            if confirmed_ns <= metrics.duration_ns:
                found.append(confirmed_ns - submitted_ns[senders == client])
    return np.concatenate(found)
