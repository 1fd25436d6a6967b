"""Lists what became of each transaction that a client has sent."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

import numpy as np
import numpy.typing as npt

from quorbit.consensus.messages import AnyPayload
from quorbit.measure.block_log import NOT_YET
from quorbit.network.arrays import BoolArray, IntArray
lazy from quorbit.measure.confirmation import Finished
lazy from quorbit.measure.metrics import BlockMetrics
lazy from quorbit.node.transactions.client_mempools import Lanes

_OUTSIDE: Final = NOT_YET
"""The client of a transaction that a served chain got from outside its scenario."""

type Numbers = npt.NDArray[np.int32]


class TransactionTimes(NamedTuple):
    """The columns of the table `transactions`, with `NOT_YET` for null."""

    client: Numbers
    submitted_ns: IntArray
    replica: Numbers
    entered_ns: IntArray
    block: Numbers
    proposed_ns: IntArray
    final_ns: IntArray
    confirmed_ns: IntArray

    @classmethod
    def blank(cls, count: int) -> TransactionTimes:
        kinds = (np.int64 if name.endswith("_ns") else np.int32 for name in cls._fields)
        return cls._make(np.full(count, NOT_YET, kind) for kind in kinds)

    def until_confirmed_ns(self, counted: BoolArray) -> IntArray:
        """Return how long the confirmed transactions took. `counted` is a mask of the blocks that count."""
        rows = np.flatnonzero(self.confirmed_ns != NOT_YET)
        rows = rows[counted[self.block[rows]]]
        return self.confirmed_ns[rows] - self.submitted_ns[rows]


def list_transactions(whole: BlockMetrics, lanes: Lanes, confirmed: Iterable[Finished]) -> TransactionTimes:
    """Return the clients' transactions in the order of sending, and of their clients at equal times."""
    times, rows_by_lane = _list_submissions(lanes)
    for number, rows in rows_by_lane.items():
        entered_ns = np.array(lanes.lanes[number].entered_ns)
        has_entered = entered_ns <= whole.duration_ns  # a busy CPU dates an entry ahead
        times.replica[rows[has_entered]] = number % lanes.n
        times.entered_ns[rows[has_entered]] = entered_ns[has_entered]
    log, final_ns = whole.block_log, dict(zip(*(each.tolist() for each in whole.final_ns), strict=True))
    rows_by_block = {block: _rows_of(log.blocks[block].payload, rows_by_lane) for block in whole.chain.rows.tolist()}
    # Backwards, so that a transaction which a faulty protocol has committed twice gets its first block.
    for block, rows in reversed(rows_by_block.items()):
        times.block[rows] = block
        times.proposed_ns[rows] = log.proposed_ns[block]
        times.final_ns[rows] = final_ns.get(block, NOT_YET)
    for each in confirmed:
        rows = rows_by_block[each.row][each.places]
        times.confirmed_ns[rows[times.block[rows] == each.row]] = each.ended_ns
    return times


def _list_submissions(lanes: Lanes) -> tuple[TransactionTimes, dict[int, IntArray]]:
    """Return a table with only the senders and times of sending, and the rows of each lane's transactions in it."""
    senders = np.concatenate([lane.clients for lane in lanes.lanes.values()])
    clients = np.where(senders < lanes.n, _OUTSIDE, senders - lanes.n)
    submitted_ns = np.concatenate([lane.submitted_ns for lane in lanes.lanes.values()])
    missing = dict(_list_missing(lanes, clients, submitted_ns))
    clients = np.concatenate([clients, *(np.full(len(each), client, np.int32) for client, each in missing.items())])
    submitted_ns = np.concatenate([submitted_ns, *missing.values()])
    order = np.lexsort((clients, submitted_ns))
    times = TransactionTimes.blank(len(order))
    times.client[:], times.submitted_ns[:] = clients[order], submitted_ns[order]
    rows = np.empty_like(order)
    rows[order] = np.arange(len(order))
    ends = np.cumsum([len(lane) for lane in lanes.lanes.values()])
    return times, dict(zip(lanes.lanes, np.split(rows, ends)[:-1], strict=True))


def _list_missing(lanes: Lanes, clients: Numbers, submitted_ns: IntArray) -> Iterator[tuple[int, IntArray]]:
    """Yield each client with the submission times of its transactions that are in no mempool.

    `clients` and `submitted_ns` describe those that are in one.
    """
    sent = {number - lanes.n: record.submitted_ns for number, record in lanes.clients.items()}
    order = np.lexsort((submitted_ns, clients))
    clients, submitted_ns = clients[order], submitted_ns[order]
    for client, sent_ns in (sent | {_OUTSIDE: lanes.from_outside_ns}).items():
        first, end = np.searchsorted(clients, np.array([client, client + 1], clients.dtype))
        own_ns = submitted_ns[first:end]
        # A client may send several transactions at one time.
        distinct_ns, counts = np.unique(sent_ns, return_counts=True)
        counts -= np.searchsorted(own_ns, distinct_ns, "right") - np.searchsorted(own_ns, distinct_ns, "left")
        yield client, np.repeat(distinct_ns, np.maximum(counts, 0))


def _rows_of(payload: AnyPayload, rows_by_lane: Mapping[int, IntArray]) -> IntArray:
    spans = (rows_by_lane[lane][first : first + count] for lane, first, count in payload.lanes if count)
    return np.concatenate([np.zeros(0, np.int64), *spans])
