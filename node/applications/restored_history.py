"""The history of a replica that joins the chain from a snapshot, in virtual time."""

from __future__ import annotations

from quorbit.consensus.messages import Block
from quorbit.consensus.types import BlockId
from quorbit.node.applications.history import History
from quorbit.node.store import Archive


class SharedChain:
    """The blocks that any replica of a run has committed, in order. It stands for the content of snapshots."""

    def __init__(self) -> None:
        self.blocks: list[Block] = []
        self.positions: dict[BlockId, int] = {}


class RestoredHistory(History):
    """A history that fills in the blocks that a snapshot has skipped, so that the application reaches the same state.

    The network carries only the snapshot's size, and the modelled CPU is not charged for the skipped blocks.
    """

    def __init__(self, archive: Archive, chain: SharedChain) -> None:
        super().__init__(archive)
        self._chain = chain

    def append(self, block: Block) -> None:
        """Give a committed block its position, after all earlier blocks of the chain that this history lacks."""
        chain = self._chain
        if block.id not in chain.positions:
            chain.blocks.append(block)
            chain.positions[block.id] = len(chain.blocks)
        for each in chain.blocks[self.length : chain.positions[block.id]]:
            super().append(each)
