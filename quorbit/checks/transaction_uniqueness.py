"""The check that no submitted transaction is ordered twice."""

from bisect import bisect_left
from collections import defaultdict
from dataclasses import dataclass
from typing import Final, NamedTuple

from quorbit.checks.invariants import Check
from quorbit.consensus.messages import GENESIS, Block
from quorbit.consensus.types import Height, ReplicaId

_SHARED_LANE: Final = -1
"""Stands for the one queue of a run in which every replica knows all transactions."""


class _Range(NamedTuple):
    """The transactions `first` to `end - 1` of a lane, and the block that ordered them."""

    first: int
    end: int
    lane: int
    block: Block


@dataclass(frozen=True, slots=True, eq=False)
class _Position:
    """A committed block's place in the order, with the transactions that it added."""

    height: int
    before: _Position | None
    ranges: list[_Range]


class TransactionUniqueness(Check):
    """Checks that no submission occurs twice in the order of committed blocks.

    A submission is identified by its place in a mempool queue, so equal bytes that are submitted twice count as two.
    If committed blocks are replaced, as in a longest chain, each branch is judged by itself.
    """

    name = "transaction uniqueness"
    subject = "committed transactions"

    def __init__(self) -> None:
        super().__init__()
        self._head = _Position(0, None, [])
        # A DAG protocol could commit one block at two heights, so the key includes the height.
        self._positions = {(GENESIS.height, GENESIS.id): self._head}
        self._ordered = defaultdict[int, list[_Range]](list)
        """For each lane, the disjoint ranges in the branch that ends at `_head`, in ascending order."""

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        if (block.height, block.id) in self._positions:
            return
        before = self._positions.get((Height(block.height - 1), block.parent))
        if before is None:  # the checks of agreement and commit order report this
            return
        self._switch_to(before)
        self._head = self._positions[block.height, block.id] = _Position(block.height, before, [])
        payload = block.payload
        for lane, first, count in payload.lanes or ((_SHARED_LANE, payload.first, payload.count),):
            if count > 0:
                self.seen += count
                self._order(now_ns, replica, _Range(first, first + count, lane, block))

    def _order(self, now_ns: int, replica: ReplicaId, new: _Range) -> None:
        ranges = self._ordered[new.lane]
        place = bisect_left(ranges, (new.end,))
        if not place or ranges[place - 1].end <= new.first:
            ranges.insert(place, new)
            self._head.ranges.append(new)
            return
        old = ranges[place - 1]
        sentence = f"replica {replica} committed height {new.block.height}, in which replica {new.block.proposer}"
        sentence += f" repeats transactions of height {old.block.height}"
        self.violate(sentence, now_ns, [replica], [old.block.id, new.block.id])

    def _switch_to(self, target: _Position) -> None:
        """Undo the blocks down to the common ancestor with `target`, and redo those that lead up to it."""
        head, redo = self._head, []
        while head is not target:
            if head.height >= target.height:
                for each in head.ranges:
                    ranges = self._ordered[each.lane]
                    del ranges[bisect_left(ranges, (each.first,))]
                head = head.before or head
            else:
                redo += target.ranges
                target = target.before or target
        for each in redo:
            ranges = self._ordered[each.lane]
            ranges.insert(bisect_left(ranges, (each.first,)), each)
