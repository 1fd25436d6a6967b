"""The download of final blocks that a host has missed, in answers of limited size."""

from __future__ import annotations

from collections import deque

from quorbit.consensus.epochs.messages import BlockRange, FinalBlocks, FinalityProof, SyncRequest, chain_digests
from quorbit.consensus.fetching import MAX_ANSWER_BYTES
from quorbit.consensus.messages import MIN_ANSWER_BYTES, Block
from quorbit.consensus.types import ReplicaId


class Download:
    """Chooses the size of a host's requests for final blocks, and collects the blocks that it cannot commit yet.

    If the next proof of finality is too far ahead for one answer, the blocks before it arrive newest first. Each answer
    can then be verified against the previous one, so that a Byzantine peer cannot fill the host's memory.
    """

    def __init__(self, queueing_ns: int) -> None:
        """Create an idle download. Answers grow until they take `queueing_ns` longer than the peer's fastest answer."""
        self._queueing_ns = queueing_ns
        self._max_bytes = MIN_ANSWER_BYTES
        self._peer: ReplicaId | None = None
        self._asked_ns = 0
        self._fastest_ns: int | None = None
        self._proof: FinalityProof | None = None
        """The proof for the newest of the collected blocks."""
        self._blocks = deque[Block]()
        self._before = b""
        """The digest of the chain before the collected blocks."""

    def request(self, peer: ReplicaId, position: int, wants: str, now_ns: int) -> SyncRequest:
        """Build a request to `peer` for the blocks after the chain position `position`, and note when it is sent."""
        if peer != self._peer:
            self._peer, self._max_bytes, self._fastest_ns = peer, MIN_ANSWER_BYTES, None
        self._asked_ns = now_ns
        return SyncRequest(position, wants, self._max_bytes, self._missing_until(position))

    def request_overdue(self, position: int) -> SyncRequest:
        """Build a request for overdue blocks after the chain position `position`. Usually it gets no answer."""
        return SyncRequest(position, "overdue", MIN_ANSWER_BYTES, self._missing_until(position))

    def adapt(self, peer: ReplicaId, now_ns: int, *, more: bool) -> None:
        """Choose the size of the next request after an answer from `peer`. `more` is True if blocks still remain."""
        if peer != self._peer:
            return
        round_trip_ns = now_ns - self._asked_ns
        self._fastest_ns = min(round_trip_ns, self._fastest_ns or round_trip_ns)
        if not more:
            self._fastest_ns = None  # the route may differ by the next download
        elif round_trip_ns > self._fastest_ns + self._queueing_ns:
            self._max_bytes = max(self._max_bytes // 2, MIN_ANSWER_BYTES)
        else:
            self._max_bytes = min(2 * self._max_bytes, MAX_ANSWER_BYTES)

    def collect(self, message: BlockRange, position: int, epoch: int) -> bool:
        """Store the blocks of `message` that directly precede the collected ones, and return True if there are any.

        The host's chain ends at `position`, in `epoch`. The caller must have checked the message's proof.
        """
        if not self._missing_until(position):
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

    def _missing_until(self, position: int) -> int:
        """Return the position of the block before the collected ones, or 0 if none are collected.

        The collected blocks are discarded if the host's chain, which ends at `position`, has reached them.
        """
        if self._proof is not None and self._blocks and (until := self._proof.position - len(self._blocks)) > position:
            return until
        self._proof = None
        self._blocks.clear()
        return 0
