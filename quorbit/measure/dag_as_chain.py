"""Presents the commit order of a DAG protocol as a chain, so that metrics and checks can treat it like any other."""

from collections.abc import Sequence

from quorbit.consensus.messages import GENESIS, Block, Message
from quorbit.consensus.types import BlockId, Height, ReplicaId
from quorbit.measure.block_log import BlockLog
from quorbit.node.trace_observers import Observer, Trace


class DagAsChain(Trace):
    """Forwards a DAG protocol's events to observers, rewriting the blocks so that their commit order forms a chain.

    Each committed block becomes the child of the block that the same replica committed before it. A block has height 0
    until some replica commits it.
    """

    def __init__(self, block_log: BlockLog, observers: Sequence[Observer]) -> None:
        super().__init__([block_log, *observers])
        self._block_log = block_log
        self._last = [GENESIS] * block_log.n
        self._placed: dict[tuple[BlockId, BlockId], Block] = {}

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        super().proposed(now_ns, replica, block, message)
        row = self._block_log.row(block.id)
        if self._block_log.blocks[row] is block:
            self._block_log.blocks[row] = reparent(block, GENESIS.parent, Height(0))

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        last = self._last[replica]
        placed = self._placed.get((last.id, block.id))
        if placed is None:
            placed = self._placed[last.id, block.id] = as_child_of(last, block)
            row = self._block_log.row(block.id)
            if not self._block_log.blocks[row].height:
                self._block_log.blocks[row] = placed
        self._last[replica] = placed
        super().committed(now_ns, replica, placed)


def as_child_of(last: Block, block: Block) -> Block:
    """Return a copy of `block` as the child of `last`, the block committed before it."""
    return reparent(block, last.id, Height(last.height + 1))


def reparent(block: Block, parent: BlockId, height: Height) -> Block:
    """Return a copy of the block with a new parent and height, but with its original id."""
    placed = Block(parent, height, block.view, block.proposer, block.payload)
    placed.__dict__["id"] = block.id
    return placed
