"""The mempools of a run with `[workload.batches]`, in which blocks contain hashes of batches instead of transactions.

Each replica splits its lane (its own sequence of transactions; see `node.lanes`) into batches, numbered from 0. A chain
includes the batches of each lane in order. Therefore no transaction is committed twice, and the batches of a stale
block are proposed again. `node.batch_exchange` sends batches to the other replicas.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from functools import partial
from heapq import merge
from itertools import islice
from typing import Final

from quorbit.consensus.messages import AnyPayload, Block, LanePayload, Span
from quorbit.consensus.replica import Payloads
from quorbit.consensus.types import ReplicaId
from quorbit.node.lanes import Lanes

DIGEST_BYTES: Final = 32
"""Size of the hash by which a block or a request names one batch."""


class BatchedLanes(Lanes):
    """A `Pool` from which a replica proposes the batches that it has stored. Stored batches survive a crash."""

    def __init__(self, n: int, max_bytes: int | None) -> None:
        super().__init__(n, max_bytes)
        self.bounds: list[list[int]] = [[0] for _ in range(n)]
        """By lane: batch k has the transactions from `bounds[k]` to `bounds[k + 1] - 1`."""
        self.sealed_ns: list[list[int]] = [[] for _ in range(n)]
        """By lane: the time at which each batch was sealed."""
        self.stored = [[0] * n for _ in range(n)]
        """By replica and lane: the number of batches that the replica has stored, from the first and without a gap."""

    def deal(self, arrivals_ns: list[int], size_bytes: int, replicas: Sequence[int]) -> None:
        """Assign transactions without a client to `replicas` in round-robin order. Arrival times may be in
        the future."""
        dealt = len(self._submitted_ns)
        self._submitted_ns.extend(arrivals_ns)
        for turn, replica in enumerate(replicas):
            self.lanes[replica].extend(arrivals_ns[(turn - dealt) % len(replicas) :: len(replicas)], size_bytes)

    def seal(self, lane: int, now_ns: int, max_bytes: int) -> int:
        """Seal the next batch of a lane and return its number. At least one transaction must be waiting.

        The batch takes the oldest transactions that fit into `max_bytes`, and a single one that is larger.
        """
        transactions, first = self.lanes[lane], self.bounds[lane][-1]
        end = min(transactions.entered_by(now_ns), transactions.end_within(first, max_bytes))
        self.bounds[lane].append(max(first + 1, end))
        self.sealed_ns[lane].append(now_ns)
        return len(self.sealed_ns[lane]) - 1

    def batch_bytes(self, lane: int, number: int) -> int:
        """Return the size of the transactions in one batch."""
        return self.lanes[lane].bytes_of(*self.bounds[lane][number : number + 2])

    def transaction_bytes(self, payload: AnyPayload) -> int:
        """Return the size of the transactions that a payload names. Its own `size_bytes` is that of the digests."""
        return super()._size(payload.lanes)

    def batches_before(self, lane: int, transaction: int) -> int:
        """Return the number of a lane's sealed batches that begin before the given transaction number."""
        return min(bisect_left(self.bounds[lane], transaction), len(self.sealed_ns[lane]))

    def payloads(self, me: ReplicaId) -> Payloads:
        """See `Pool.payloads`."""
        return partial(self._oldest_batches, me)

    def _oldest_batches(self, me: ReplicaId, now_ns: int, max_bytes: int, parent: Block) -> LanePayload:
        """Build a payload from the oldest stored batches that the parent's chain lacks, with at most `max_bytes` of
        hashes."""
        begins = {lane: first + count for lane, first, count in parent.payload.lanes}
        waiting = (self._stored_from(me, lane, begins.get(lane, 0)) for lane in self.lanes)
        ends = begins | {lane: end for _, lane, end in islice(merge(*waiting), max_bytes // DIGEST_BYTES)}
        spans = tuple((lane, begins.get(lane, 0), end - begins.get(lane, 0)) for lane, end in sorted(ends.items()))
        count = sum(count for _, _, count in spans)
        return LanePayload(parent.payload.end, count, self._size(spans), spans)

    def _stored_from(self, me: int, lane: int, first: int) -> Iterator[tuple[int, int, int]]:
        """Yield (time of sealing, lane, end) of each batch that a replica has stored from transaction `first` on."""
        for number in range(self.batches_before(lane, first), self.stored[me][lane]):
            yield self.sealed_ns[lane][number], lane, self.bounds[lane][number + 1]

    def valid(self, payload: AnyPayload, parent: Block, now_ns: int) -> bool:
        """Return whether a payload passes `Lanes.valid` and each of its spans ends with a batch sealed by `now_ns`."""
        if not super().valid(payload, parent, now_ns):
            return False
        return all(self._ends_batch(lane, first + count, now_ns) for lane, first, count in payload.lanes if count)

    def _ends_batch(self, lane: int, end: int, now_ns: int) -> bool:
        count = self.batches_before(lane, end)
        return self.bounds[lane][count] == end and self.sealed_ns[lane][count - 1] <= now_ns

    def _size(self, spans: tuple[Span, ...] | list[Span]) -> int:
        before = self.batches_before
        return DIGEST_BYTES * sum(before(lane, first + count) - before(lane, first) for lane, first, count in spans)
