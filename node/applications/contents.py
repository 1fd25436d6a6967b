"""The content of the transactions in mempools, in runs with an application."""

from collections import Counter, defaultdict
from collections.abc import Iterable

from quorbit.consensus.messages import Span


class Contents:
    """The bytes of the transactions in mempools, by lane and index, and by content to detect duplicates."""

    def __init__(self) -> None:
        self._lanes = defaultdict[int, dict[int, bytes]](dict)
        self._places: dict[bytes, tuple[tuple[int, int], ...]] = {}
        self.forgotten = Counter[int]()
        """For each lane, the index below which transactions are no longer stored."""

    def put(self, lane: int, index: int, transaction: bytes) -> None:
        """Store `transaction` at `index` in `lane`, unless that index is taken or forgotten."""
        if index >= self.forgotten[lane] and index not in self._lanes[lane]:
            self._lanes[lane][index] = transaction
            self._places[transaction] = (*self.places_of(transaction), (lane, index))

    def forget(self, lane: int, end: int) -> None:
        """Delete all transactions with an index below `end` from the mempool queue `lane`."""
        for index in range(self.forgotten[lane], end):
            if (transaction := self._lanes[lane].pop(index, None)) is not None:
                others = tuple(place for place in self._places.pop(transaction) if place != (lane, index))
                if others:
                    self._places[transaction] = others
        self.forgotten[lane] = max(end, self.forgotten[lane])

    def places_of(self, transaction: bytes) -> tuple[tuple[int, int], ...]:
        """Return where `transaction` is stored, as one (mempool queue, index in that queue) pair per copy."""
        return self._places.get(transaction, ())

    def select(self, spans: Iterable[Span]) -> tuple[bytes, ...]:
        """Return the bytes of the stored transactions in `spans`, which are index ranges in mempool queues."""
        places = ((self._lanes[lane], index) for lane, first, count in spans for index in range(first, first + count))
        return tuple(stored[index] for stored, index in places if index in stored)
