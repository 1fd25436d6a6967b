"""A voter's log of committed blocks and proofs of finality, from which it serves followers and incoming voters."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

import msgspec

from quorbit.consensus.effects import Effect, Multicast, Persist, Send
from quorbit.consensus.epochs.messages import FinalBlocks, FinalityProof, Proven, StateSnapshot, SyncRequest
from quorbit.consensus.messages import Block
from quorbit.consensus.replica import Recovered
from quorbit.consensus.types import ReplicaId

ANSWER_BLOCKS: Final = 256
ANSWER_BYTES: Final = 4_000_000
"""An answer ends at the first proof after this many blocks or bytes of transactions."""

ExportState = Callable[[int, int], tuple[int, bytes] | None]
"""`export(position, now_ns)` returns the modelled size and the bytes of a state that includes the block at `position`,
or None if the host has no such state."""


class LogEntry(msgspec.Struct, frozen=True, array_like=True):
    """A committed block at its position, with the digests of the chain before and after the block."""

    position: int
    block: Block
    before: bytes
    digest: bytes


class ChainServer:
    """Stores a host's committed blocks and their proofs, and builds the messages that pass them on.

    The log has gaps where the host received a snapshot instead of blocks.
    """

    def __init__(self, retry_ns: int, export_state: ExportState) -> None:
        """Create an empty log of committed blocks.

        `retry_ns` is the time that must pass before a peer gets the same answer again. `export_state` supplies the
        state for snapshots.
        """
        self.entries: dict[int, LogEntry] = {}
        self.newest: FinalityProof | None = None
        """The proof with the highest position."""
        self.subscribers: dict[ReplicaId, None] = {}
        """The hosts to which newly proven blocks are pushed, as an ordered set."""
        self._proofs: dict[int, FinalityProof] = {}
        self._retry_ns = retry_ns
        self._export_state = export_state
        self._served: dict[tuple[ReplicaId, str], tuple[FinalityProof, int]] = {}
        """For each peer and kind of request, the proof in the latest answer, and the time of that answer."""

    @property
    def proven(self) -> int:
        """The chain position of the newest block that has a proof of finality; 0 if no block has one."""
        return 0 if self.newest is None else self.newest.position

    def recover(self, recovered: Recovered) -> None:
        """Rebuild the log from the state that the host persisted before a crash."""
        for value in recovered.values():
            if isinstance(value, LogEntry):
                self.entries[value.position] = value
            elif isinstance(value, FinalityProof):
                self._proofs[value.position] = self.newest = value

    def append(self, entry: LogEntry) -> Effect:
        """Add a committed block to the log, and return the effect that persists it."""
        self.entries[entry.position] = entry
        return Persist(f"block {entry.position}", entry)

    def add_proof(self, proof: FinalityProof) -> Effect:
        """Add the newest proof of finality to the log, and return the effect that persists it."""
        self._proofs[proof.position] = self.newest = proof
        return Persist(f"proof {proof.position}", proof)

    def push(self, after: int) -> Iterator[Effect]:
        """Yield one message that sends newly final blocks to all subscribed hosts.

        The message starts with the block that follows the chain position `after`.
        """
        if self.subscribers and (message := self._blocks_after(after)) is not None:
            yield Multicast(message, tuple(self.subscribers))

    def answer(self, peer: ReplicaId, request: SyncRequest, now_ns: int, *, follows: bool) -> Iterator[Effect]:
        """Yield the answer to a peer that wants to catch up with the chain. Yields nothing if there is nothing new.

        `follows` is True if the peer is a follower, a host that needs every block. Other peers get a state snapshot if
        the requested blocks are not stored here.
        """
        if request.wants == "blocks":
            self.subscribers[peer] = None
        elif request.wants == "nothing":
            self.subscribers.pop(peer, None)
            return
        if self.newest is None or request.position >= self.proven:
            return
        sent, at_ns = self._served.get((peer, request.wants), (self.newest, -self._retry_ns))
        repeated = sent.epoch == self.newest.epoch if request.wants == "state" else request.position < sent.position
        if repeated and now_ns < at_ns + self._retry_ns:
            return
        message: Proven | None = Proven(self.newest)
        if request.wants == "blocks":
            message = self._blocks_after(request.position)
        if not follows and (message is None or request.wants == "state"):
            last, state = self.entries[self.proven], self._export_state(self.proven, now_ns)
            message = None if state is None else StateSnapshot(self.newest, last.before, (last.block,), False, *state)
        if message is not None:
            self._served[peer, request.wants] = message.proof, now_ns
            yield Send(peer, message)

    def _blocks_after(self, after: int) -> FinalBlocks | None:
        """Build a message with the blocks that follow the chain position `after`, and their proof of finality.

        All blocks in the message belong to one epoch. Returns None if the next blocks or their proof are not stored
        here.
        """
        blocks: list[Block] = []
        last: FinalityProof | None = None
        size_bytes = 0
        for position in range(after + 1, self.proven + 1):
            entry, proof = self.entries.get(position), self._proofs.get(position)
            if entry is None or (proof is not None and last is not None and proof.epoch != last.epoch):
                break
            blocks.append(entry.block)
            size_bytes += entry.block.payload.size_bytes
            last = proof or last
            if proof is not None and (len(blocks) >= ANSWER_BLOCKS or size_bytes >= ANSWER_BYTES):
                break
        if last is None:
            return None
        proven_blocks = tuple(blocks[: last.position - after])
        return FinalBlocks(last, self.entries[after + 1].before, proven_blocks, last.position < self.proven)
