"""Measures the time from a transaction's submission until its confirmation is back with the client, and its parts.

Each honest replica replies when it commits the transaction. As in PBFT (Castro and Liskov, OSDI 1999, section 4.1), the
client waits for f + 1 replies, because one of them must then be honest. With crash faults only, f is 0.
Replies are computed after the run, so they add no load and do not change it.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

import numpy as np

from quorbit.consensus.messages import AnyPayload
from quorbit.consensus.types import Committee
from quorbit.measure.block_log import NOT_YET
from quorbit.measure.result_structs import ReportPart
from quorbit.measure.statistics import MS, around_median, reached_at
from quorbit.network.arrays import FAR_NS, BoolArray, IntArray
lazy from quorbit.measure.metrics import BlockMetrics
lazy from quorbit.network.model import NetworkModel
lazy from quorbit.node.transactions.client_mempools import Lanes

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
    waiting = []
    for replies in _send_replies(metrics, lanes, network, committee):
        if replies.first_lost_ns < replies.confirmed_ns:
            waiting.append(replies)
        elif replies.confirmed_ns <= metrics.duration_ns:
            yield replies.finished()
    if waiting:
        _wait_for_routes(waiting, network)
        yield from (replies.finished() for replies in waiting if replies.confirmed_ns <= metrics.duration_ns)


@dataclass(slots=True)
class _Replies:
    """The replies to one client's transactions in the block `row`. The last three arrays are indexed by replica."""

    committee: Committee
    row: int
    client: int
    places: IntArray
    submitted_ns: IntArray
    hosts: IntArray
    committed_ns: IntArray
    """`FAR_NS` for a replica that does not reply."""
    arrivals_ns: IntArray
    confirmed_ns: int = FAR_NS
    first_lost_ns: int = FAR_NS
    """When the first reply was sent that has found no route yet."""

    def __post_init__(self) -> None:
        self._count()

    def _count(self) -> None:
        self.confirmed_ns = int(reached_at(self.arrivals_ns, self.committee.f + 1, self.committee.stakes))
        self.first_lost_ns = int(self.committed_ns[self.arrivals_ns == FAR_NS].min(initial=FAR_NS))

    def resend(self, now_ns: int, network: NetworkModel) -> None:
        """Send again those replies that have found no route before `now_ns`."""
        lost = np.flatnonzero((self.arrivals_ns == FAR_NS) & (self.committed_ns < now_ns))
        sent_ns = np.full(len(lost), now_ns)
        self.arrivals_ns[lost] = network.reply_arrivals_ns(self.hosts[lost], [self.client], sent_ns)[0]
        self._count()

    def finished(self) -> Finished:
        replied_ns = int(self.committed_ns[self.arrivals_ns == self.confirmed_ns].min())
        return Finished(self.row, self.places, self.confirmed_ns - self.submitted_ns, replied_ns, self.confirmed_ns)


def _send_replies(
    metrics: BlockMetrics, lanes: Lanes, network: NetworkModel, committee: Committee
) -> Iterator[_Replies]:
    block_log = metrics.block_log
    for row in metrics.chain.rows.tolist():
        payload, hosts = block_log.blocks[row].payload, metrics.hosts[row]
        senders = np.array(lanes.senders(payload))
        if not len(senders):
            continue
        clients, submitted_ns = np.unique(senders).tolist(), np.array(lanes.arrivals_ns(payload), dtype=np.int64)
        replies = metrics.honest & (block_log.committed_ns[row] != NOT_YET)
        committed_ns = np.where(replies, block_log.committed_ns[row], FAR_NS)
        arrivals_ns = np.full((len(clients), committee.n), FAR_NS)
        arrivals_ns[:, replies] = network.reply_arrivals_ns(hosts[replies], clients, committed_ns[replies])
        for client, own_ns in zip(clients, arrivals_ns, strict=True):
            places = np.flatnonzero(senders == client)
            yield _Replies(committee, row, client, places, submitted_ns[places], hosts, committed_ns, own_ns)


def _wait_for_routes(waiting: Sequence[_Replies], network: NetworkModel) -> None:
    """Try the lost replies again whenever the links change. One pass serves all, because few routes stay cached."""
    later = deque(sorted(waiting, key=lambda replies: replies.first_lost_ns))
    due: list[_Replies] = []
    for change_ns in sorted(network.connectivity_changes_ns()):
        while later and later[0].first_lost_ns < change_ns:
            due.append(later.popleft())
        due = [replies for replies in due if max(change_ns, replies.first_lost_ns) < replies.confirmed_ns]
        down = _in_outage(network, change_ns) if due else ()
        for replies in due:
            if network.delays.endpoints[replies.client] not in down:
                replies.resend(change_ns, network)


def _in_outage(network: NetworkModel, at_ns: int) -> set[str]:
    """Return the endpoints of a network in orbit that are down. Searching for routes to them would take long."""
    outages = () if network.orbits is None else network.orbits.outages
    return {*outage.endpoints for outage in outages if outage.active(at_ns)}


def in_blocks(finished: Iterable[Finished], mask: BoolArray) -> list[Finished]:
    return [each for each in finished if mask[each.row]]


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
