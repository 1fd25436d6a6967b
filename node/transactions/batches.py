"""The mempools of a run with `[workload.batches]`, in which blocks contain hashes of batches instead of transactions.

Each replica splits its own sequence of transactions (its lane) into batches, numbered from 0. Blocks must include each
replica's batches in that order. No transaction can therefore be committed twice, and the batches of an abandoned block
are proposed again. `node.batch_exchange` sends batches to the other replicas.
"""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from heapq import merge
from itertools import islice
from typing import Final

from quorbit.consensus.messages import AnyPayload, Block, LanePayload, Span
from quorbit.consensus.types import ReplicaId
from quorbit.node.transactions.client_mempools import Lanes

DIGEST_BYTES: Final = 32
"""Size of the hash by which a block or a request names one batch."""


class BatchedLanes(Lanes):
    """The mempools of all replicas when blocks refer to transaction batches by hash.

    A replica proposes only batches that it has stored. Stored batches survive a crash.
    """

    def __init__(self, n: int, max_bytes: int | None, *, with_content: bool = False) -> None:
        super().__init__(n, max_bytes, with_content=with_content)
        self.bounds: list[list[int]] = [[0] for _ in range(n)]
        """The batch boundaries in each replica's sequence of transactions. Batch k of replica r holds the transactions
        numbered `bounds[r][k]` to `bounds[r][k + 1] - 1`."""
        self.sealed_ns: list[list[int]] = [[] for _ in range(n)]
        """`sealed_ns[r][k]` is the time at which replica r closed its batch k."""
        self.stored = [[0] * n for _ in range(n)]
        """`stored[r][c]` counts the batches created by replica c that replica r has stored, up to the first gap."""

    def deal(self, arrivals_ns: list[int], size_bytes: int, replicas: Sequence[int]) -> None:
        """Add generated transactions, which no client sent, to the mempools of `replicas` in round-robin order.

        Arrival times may be in the future.
        """
        dealt = len(self._submitted_ns)
        self._submitted_ns.extend(arrivals_ns)
        for turn, replica in enumerate(replicas):
            self.lanes[replica].extend(arrivals_ns[(turn - dealt) % len(replicas) :: len(replicas)], size_bytes)

    def seal(self, lane: int, now_ns: int, max_bytes: int) -> int:
        """Group the oldest waiting transactions of the replica `lane` into a new batch, and return the batch's number.

        At least one transaction must be waiting. A batch holds at most `max_bytes`, unless a single transaction is
        larger.
        """
        transactions, first = self.lanes[lane], self.bounds[lane][-1]
        end = min(transactions.entered_by(now_ns), transactions.end_within(first, max_bytes))
        self.bounds[lane].append(max(first + 1, end))
        self.sealed_ns[lane].append(now_ns)
        return len(self.sealed_ns[lane]) - 1

    def batch_bytes(self, lane: int, number: int) -> int:
        return self.lanes[lane].bytes_of(*self.bounds[lane][number : number + 2])

    def transaction_bytes(self, payload: AnyPayload) -> int:
        """Return the size of the transactions in the batches of `payload`, whose `size_bytes` counts only hashes."""
        return super()._size(payload.lanes)

    def batches_before(self, lane: int, transaction: int) -> int:
        """Count the batches of replica `lane` that begin before the transaction index `transaction`."""
        return min(bisect_left(self.bounds[lane], transaction), len(self.sealed_ns[lane]))

    def _payload(self, me: ReplicaId, now_ns: int, max_bytes: int, parent: Block) -> LanePayload:
        """Build the payload that replica `me` proposes on top of `parent`.

        It refers by hash to the oldest stored batches that are not in the chain yet. `max_bytes` limits the total size
        of these hashes.
        """
        begins = {lane: first + count for lane, first, count in parent.payload.lanes}
        waiting = (self._stored_from(me, lane, begins.get(lane, 0)) for lane in self.lanes)
        ends = begins | {lane: end for _, lane, end in islice(merge(*waiting), max_bytes // DIGEST_BYTES)}
        spans = tuple((lane, begins.get(lane, 0), end - begins.get(lane, 0)) for lane, end in sorted(ends.items()))
        count = sum(count for _, _, count in spans)
        return LanePayload(parent.payload.end, count, self._size(spans), spans)

    def _stored_from(self, me: int, lane: int, first: int) -> Iterator[tuple[int, int, int]]:
        """Yield the transaction batches that replica `me` has received from the replica `lane`, oldest first.

        Batches that begin before transaction number `first` are skipped. Each item is (creation time, `lane`, number of
        the first transaction after the batch).
        """
        for number in range(self.batches_before(lane, first), self.stored[me][lane]):
            yield self.sealed_ns[lane][number], lane, self.bounds[lane][number + 1]

    def valid(self, payload: AnyPayload, parent: Block, now_ns: int) -> bool:
        """Return True if `payload` is valid for a child of the block `parent`.

        The payload must continue where `parent` stopped, and contain only whole batches that were created by `now_ns`.
        """
        if not super().valid(payload, parent, now_ns):
            return False
        return all(self._ends_batch(lane, first + count, now_ns) for lane, first, count in payload.lanes if count)

    def _ends_batch(self, lane: int, end: int, now_ns: int) -> bool:
        count = self.batches_before(lane, end)
        return self.bounds[lane][count] == end and self.sealed_ns[lane][count - 1] <= now_ns

    def _size(self, spans: tuple[Span, ...] | list[Span]) -> int:
        before = self.batches_before
        return DIGEST_BYTES * sum(before(lane, first + count) - before(lane, first) for lane, first, count in spans)
