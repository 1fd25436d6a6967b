"""Fills in the blocks that a simulated replica skips when it joins the chain from a state snapshot."""

from __future__ import annotations

from quorbit.consensus.messages import Block
from quorbit.consensus.types import BlockId
from quorbit.node.applications.history import History
from quorbit.node.store import Archive


class SharedChain:
    """One list of all committed blocks, shared by the replicas of a simulation.

    Simulated snapshots carry no data, so a replica that receives one reads the skipped blocks from this list.
    """

    def __init__(self) -> None:
        self.blocks: list[Block] = []
        self.positions: dict[BlockId, int] = {}


class RestoredHistory(History):
    """The block history of a simulated replica that may skip blocks by loading a snapshot.

    The skipped blocks are copied from a shared list, so the application reaches the same state as at other replicas.
    This copying costs no modelled traffic or CPU time.
    """

    # The network carries only the snapshot's size.

    def __init__(self, archive: Archive, chain: SharedChain) -> None:
        super().__init__(archive)
        self._chain = chain

    def append(self, block: Block) -> None:
        """Append a committed block to the history, after first appending any earlier blocks that a snapshot skipped."""
        chain = self._chain
        if block.id not in chain.positions:
            chain.blocks.append(block)
            chain.positions[block.id] = len(chain.blocks)
        for each in chain.blocks[self.length : chain.positions[block.id]]:
            super().append(each)
