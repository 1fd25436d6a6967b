"""Measures the latency of each client's transactions, and finds the slowest client."""

import math
from bisect import bisect_left
from collections.abc import Iterable, Mapping
from typing import Annotated, Final

import numpy as np

from quorbit.measure.confirmation import Finished, times_taken_ns
from quorbit.measure.result_structs import LESS, MORE, NEITHER, AtMost, OutOf, ReportPart, Unit
from quorbit.measure.statistics import MS, Summary, summary
from quorbit.network.arrays import IntArray
lazy from quorbit.measure.metrics import BlockMetrics
lazy from quorbit.node.transactions.client_mempools import Lanes

_OF_ITS_OWN: Final = OutOf(".submitted", "transactions")


class ClientMetrics(ReportPart, frozen=True, kw_only=True):
    """The transactions of one client."""

    client: Annotated[int, NEITHER]
    """Number of the client's `[[client]]` table, from 0."""
    at: str
    """Endpoint of the client."""
    submitted: Annotated[int, NEITHER]
    """Number of its transactions: those in `latency_ms`, and those that it sent after any lead-in and warm-up, but that
    were dropped or are still pending."""
    final_share: Annotated[float | None, MORE, AtMost(1.0)]
    """Share of these transactions that became final."""
    unserved: bool = False
    """True if none became final, and one was lost or had more time than any final transaction of the run took."""
    latency_ms: Annotated[Summary | None, Unit("ms"), LESS, _OF_ITS_OWN]
    """`running.transaction_latency_ms` of this client's transactions."""
    confirmation_ms: Annotated[Summary | None, Unit("ms"), LESS, _OF_ITS_OWN] = None
    """`running.confirmation_ms` of this client's transactions."""


def measure_clients(
    metrics: BlockMetrics,
    lanes: Lanes,
    endpoints: Mapping[int, str],
    final: list[Finished],
    confirmed: list[Finished],
    since_ns: int,
) -> dict[str, ClientMetrics]:
    """Return the metrics of each client, by the number of its table.

    `endpoints` has the clients in that order, by their number in the network. `final` and `confirmed` are the
    transactions that count, and `since_ns` is the end of the lead-in and the warm-up.
    """
    latencies_ns = _split_by_client(final, metrics, lanes)
    confirmations_ns = _split_by_client(confirmed, metrics, lanes)
    unfinished = _count_unfinished(metrics.whole, lanes, endpoints, since_ns)
    longest_ns = max((int(each.max()) for each in latencies_ns.values()), default=0)
    due_ns = metrics.whole.duration_ns - longest_ns
    none = np.zeros(0, dtype=np.int64)
    found = {}
    for number, (client, endpoint) in enumerate(endpoints.items()):
        taken_ns = latencies_ns.get(client, none)
        submitted = len(taken_ns) + unfinished[client]
        sent_ns = lanes.clients[client].submitted_ns
        is_due = bisect_left(sent_ns, since_ns) < bisect_left(sent_ns, due_ns)
        has_lost = submitted > 0 and lanes.clients[client].lost.total() > 0
        found[str(number)] = ClientMetrics(
            client=number,
            at=endpoint,
            submitted=submitted,
            final_share=len(taken_ns) / submitted if submitted else None,
            unserved=(is_due or has_lost) and not len(taken_ns),
            latency_ms=summary(taken_ns / MS, digits=3),
            confirmation_ms=summary(confirmations_ns.get(client, none) / MS, digits=3),
        )
    return found


def slowest_first(clients: Iterable[ClientMetrics]) -> list[ClientMetrics]:
    """Order the clients by their median latency, the unserved first. Those that sent too late to tell are left out."""
    active = [each for each in clients if each.unserved or each.latency_ms is not None]
    return sorted(active, key=lambda each: -math.inf if each.latency_ms is None else -each.latency_ms.p50)


def _split_by_client(finished: list[Finished], metrics: BlockMetrics, lanes: Lanes) -> dict[int, IntArray]:
    """Return the times that the `finished` transactions took, by the number of their client."""
    senders_by_row = {}
    for row in {each.row for each in finished}:
        senders_by_row[row] = np.array(lanes.senders(metrics.block_log.blocks[row].payload))
    pieces = [senders_by_row[each.row][each.places] for each in finished]
    senders = np.concatenate([np.zeros(0, dtype=np.int32), *pieces])
    order = np.argsort(senders, kind="stable")
    clients, firsts = np.unique(senders[order], return_index=True)
    times_ns = np.split(times_taken_ns(finished)[order], firsts)[1:]
    return dict(zip(clients.tolist(), times_ns, strict=True))


def _count_unfinished(whole: BlockMetrics, lanes: Lanes, clients: Iterable[int], since_ns: int) -> dict[int, int]:
    """Count for each client the transactions that it sent from `since_ns` on, and that did not become final."""
    senders = [np.zeros(0, dtype=np.int32)]
    for block, _, _ in whole.blocks(*whole.final_ns):
        is_late = np.array(lanes.arrivals_ns(block.payload)) >= since_ns
        senders.append(np.array(lanes.senders(block.payload))[is_late])
    final = np.bincount(np.concatenate(senders), minlength=max(clients) + 1)
    unfinished = {}
    for client in clients:
        sent = np.count_nonzero(np.array(lanes.clients[client].submitted_ns) >= since_ns)
        unfinished[client] = max(0, int(sent - final[client]))  # a faulty protocol may commit a transaction twice
    return unfinished
