"""The download of final blocks that a host has missed, in answers of limited size."""

from collections import deque

from quorbit.consensus.epochs.messages import BlockRange, FinalBlocks, FinalityProof, chain_digests
from quorbit.consensus.messages import Block


class Download:
    """Collects the fetched final blocks that a host cannot commit yet.

    If the next proof of finality is too far ahead for one answer, the blocks before it arrive newest first. Each answer
    can then be verified against the previous one, so that a Byzantine peer cannot fill the host's memory.
    """

    def __init__(self) -> None:
        self._proof: FinalityProof | None = None
        """The proof for the newest of the collected blocks."""
        self._blocks = deque[Block]()
        self._before = b""
        """The digest of the chain before the collected blocks."""

    def collect(self, message: BlockRange, position: int, epoch: int) -> bool:
        """Store the blocks of `message` that directly precede the collected ones, and return True if there are any.

        The host's chain ends at `position`, in `epoch`. The caller must have checked the message's proof.
        """
        if not self.missing_until(position):
            if message.proof.epoch != epoch:
                return False
            self._proof, self._before = message.proof, message.proof.digest
        digests = chain_digests(message.before, message.blocks)
        if self._before not in digests:
            return False
        self._blocks.extendleft(reversed(message.blocks[: digests.index(self._before) + 1]))
        self._before = message.before
        return True

    def take_complete(self, position: int) -> FinalBlocks | None:
        """Remove and return the collected blocks if they reach back to the chain position `position`, else None."""
        proof, blocks = self._proof, self._blocks
        if proof is None or proof.position - len(blocks) > position:
            return None
        self._proof, self._blocks = None, deque()
        return FinalBlocks(proof, self._before, tuple(blocks), more=True)

    def missing_until(self, position: int) -> int:
        """Return the position of the block before the collected ones, or 0 if none are collected.

        The collected blocks are discarded if the host's chain, which ends at `position`, has reached them.
        """
        if self._proof is not None and self._blocks and (until := self._proof.position - len(self._blocks)) > position:
            return until
        self._proof = None
        self._blocks.clear()
        return 0
