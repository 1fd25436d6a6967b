"""A voter's log of committed blocks and proofs of finality, from which it serves followers and incoming voters."""

from collections import deque
from collections.abc import Callable, Iterator
from copy import replace

import msgspec

from quorbit.consensus.effects import Effect, Multicast, Persist, Send
from quorbit.consensus.epochs.messages import BlockRange, FinalBlocks, FinalityProof, Proven, StateSnapshot, SyncRequest
from quorbit.consensus.epochs.state_transfer import part_of
from quorbit.consensus.fetcher import MAX_ANSWER_BYTES, block_bytes
from quorbit.consensus.fetching import RateLimit
from quorbit.consensus.messages import MIN_ANSWER_BYTES, Block, Message
from quorbit.consensus.replica import Recovered, without_queues
from quorbit.consensus.types import ReplicaId

ExportState = Callable[[int, int], tuple[int, bytes] | None]
"""`export(position, now_ns)` returns the modelled size and the bytes of the state after the block at `position`,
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

    def __init__(self, retry_ns: int, export_state: ExportState, rate: RateLimit | None = None) -> None:
        """Create an empty log of committed blocks.

        `retry_ns` is the time that must pass before a peer gets the same answer again. `export_state` supplies the
        state for snapshots, and `rate` limits the answers to each peer.
        """
        self.entries: dict[int, LogEntry] = {}
        self.newest: FinalityProof | None = None
        """The proof with the highest position."""
        self.subscribers: dict[ReplicaId, None] = {}
        """The hosts to which newly proven blocks are pushed, as an ordered set."""
        self._proofs: dict[int, FinalityProof] = {}
        self._retry_ns = retry_ns
        self._export_state = export_state
        self._rate = rate or RateLimit(0, without_queues, 1)
        self._checkpoint: FinalityProof | None = None
        """The newest proof that covers an application's state."""
        self._offered: dict[ReplicaId, tuple[int, int, bytes]] = {}
        """For each peer that gets a state in parts, that state's position, modelled size and bytes."""
        self._served: dict[tuple[ReplicaId, str], tuple[int, int, int]] = {}
        """For each peer and kind of request, the epoch, the chain position and the time of the latest answer."""
        self._unsent: dict[ReplicaId, range] = {}
        """For each peer that gets blocks newest first, the positions of the requested blocks that it was not sent."""
        self._recent = deque[tuple[int, int]]()
        """For each proof of the last `retry_ns`, the time of its arrival and the newest proven position before it."""

    @property
    def proven(self) -> int:
        """The chain position of the newest block that has a proof of finality; 0 if no block has one."""
        return 0 if self.newest is None else self.newest.position

    def recover(self, recovered: Recovered) -> None:
        for value in recovered.values():
            if isinstance(value, LogEntry):
                self.entries[value.position] = value
            elif isinstance(value, FinalityProof):
                self._proofs[value.position] = self.newest = value
                self._checkpoint = value if value.state_hash else self._checkpoint

    def append(self, entry: LogEntry) -> Effect:
        """Add a committed block to the log, and return the effect that persists it."""
        self.entries[entry.position] = entry
        # A peer that catches up needs the new blocks too, so the limit applies only to what it gains on the chain.
        self._rate.granted_bytes += block_bytes(entry.block)
        return Persist(f"block {entry.position}", entry)

    def add_proof(self, proof: FinalityProof, now_ns: int) -> Effect:
        """Add the newest proof of finality to the log, and return the effect that persists it."""
        self._recent.append((now_ns, self.proven))
        self._proofs[proof.position] = self.newest = proof
        self._checkpoint = proof if proof.state_hash else self._checkpoint
        self._overdue_until(now_ns)
        return Persist(f"proof {proof.position}", proof)

    def _overdue_until(self, now_ns: int) -> int:
        """Return the newest chain position that has had a proof for at least `retry_ns`, and forget older times."""
        while self._recent and self._recent[0][0] + self._retry_ns <= now_ns:
            self._recent.popleft()
        return self._recent[0][1] if self._recent else self.proven

    def overdue_proof(self, now_ns: int) -> FinalityProof | None:
        """Return the newest proof of finality that is at least `retry_ns` old, or None if there is none."""
        return self._proofs.get(self._overdue_until(now_ns))

    def push(self, after: int) -> Iterator[Effect]:
        """Yield one message that sends the final blocks after the position `after` to all subscribed hosts."""
        if self.subscribers and (message := self._blocks_after(after, MAX_ANSWER_BYTES)) is not None:
            yield Multicast(message, tuple(self.subscribers))

    def wait_ns(self, peer: ReplicaId, request: SyncRequest, now_ns: int) -> int:
        """Return how long `request` must wait, because `peer` has used up its share of the route."""
        return 0 if request.wants in ("proof", "nothing") else self._rate.wait_ns(peer, now_ns)

    def answer(self, peer: ReplicaId, request: SyncRequest, now_ns: int, *, follows: bool) -> Iterator[Effect]:
        """Yield the answer to a peer that wants to catch up with the chain. Yields nothing if there is nothing new.

        `follows` is True if the peer is a follower, a host that needs every block. Other peers get a state snapshot if
        the requested blocks are not stored here.
        """
        allowance = self._rate.allowance(peer, now_ns)
        request = replace(request, max_bytes=min(request.max_bytes, allowance))
        if allowance <= 0 and request.wants not in ("proof", "nothing"):
            return
        if (message := self._answer(peer, request, now_ns, follows)) is not None:
            blocks_bytes = sum(map(block_bytes, getattr(message, "blocks", ())))
            self._rate.spend(peer, now_ns, blocks_bytes + getattr(message, "state_bytes", 0))
            if follows and (isinstance(message, BlockRange) or getattr(message, "more", False)):
                self.subscribers.pop(peer, None)  # it could not use new blocks yet, and they would fill its link
            yield Send(peer, message)

    def _answer(self, peer: ReplicaId, request: SyncRequest, now_ns: int, follows: bool) -> Message | None:
        if request.wants == "part":
            offered = self._offered.get(peer)
            if offered is None or offered[0] != request.position or not 0 <= request.until < offered[1]:
                return None
            return part_of(*offered, request.until, max(1, request.max_bytes))
        if request.wants == "overdue":
            if request.position >= self._overdue_until(now_ns):
                return None
            request = replace(request, wants="blocks")
        if request.wants == "blocks":
            self.subscribers[peer] = None
        elif request.wants == "nothing":
            self.subscribers.pop(peer, None)
            return None
        if self.newest is None or request.position >= self.proven:
            return None
        epoch, position, at_ns = self._served.get((peer, request.wants), (0, 0, -self._retry_ns))
        repeated = epoch == self.newest.epoch if request.wants == "state" else request.position < position
        is_unsent = all(at in self._unsent.get(peer, ()) for at in (request.position + 1, request.until))
        continues = request.wants == "blocks" and request.position < request.until and is_unsent
        if repeated and not continues and now_ns < at_ns + self._retry_ns:
            return None
        message: Proven | None = Proven(self.newest)
        if request.wants == "blocks":
            message = self._answer_with_blocks(peer, request, self.newest)
        if not follows and (message is None or request.wants == "state"):
            message = self._offer_state(peer, request.position, self._checkpoint or self.newest, now_ns)
        if message is None:
            return None
        # A later part of a download carries the newest proof, but not the blocks up to that proof.
        is_later_part = isinstance(message, BlockRange) and request.position < request.until
        position = max(position, request.until) if is_later_part else message.proof.position
        self._served[peer, request.wants] = message.proof.epoch, position, now_ns
        return message

    def _offer_state(self, peer: ReplicaId, after: int, proof: FinalityProof, now_ns: int) -> StateSnapshot | None:
        """Build the first part of the state at `proof`, or return None if that is missing or not beyond `after`."""
        if proof.position <= after or (state := self._export_state(proof.position, now_ns)) is None:
            return None
        last, part = self.entries[proof.position], part_of(proof.position, *state, 0, MIN_ANSWER_BYTES)
        if part.more:
            self._offered[peer] = proof.position, *state
        return StateSnapshot(proof, last.before, (last.block,), part.more, part.state_bytes, part.state)

    def _answer_with_blocks(self, peer: ReplicaId, request: SyncRequest, newest: FinalityProof) -> Proven | None:
        """Build the answer to a request for blocks, or return None if they are not stored here."""
        max_bytes, until = request.max_bytes, request.until
        message: FinalBlocks | BlockRange | None
        if request.position < until and until in self.entries:
            message = BlockRange(newest, *self._blocks_until(request.position, until, max_bytes))
        else:
            message = self._blocks_after(request.position, max_bytes)
            until = 0 if message is None else message.proof.position
        oldest = until + 1 - len(message.blocks) if isinstance(message, BlockRange) else 0
        self._unsent[peer] = range(request.position + 1, oldest)
        return message

    def _blocks_after(self, after: int, max_bytes: int) -> FinalBlocks | BlockRange | None:
        """Build a message with the blocks that follow the chain position `after`, and their proof of finality.

        All blocks in the message belong to one epoch. If those up to the next proof exceed `max_bytes`, it has only the
        newest of them. Returns None if the next blocks or their proof are not stored here.
        """
        last: FinalityProof | None = None
        size_bytes = 0
        for position in range(after + 1, self.proven + 1):
            entry, proof = self.entries.get(position), self._proofs.get(position)
            if entry is None or (proof is not None and last is not None and proof.epoch != last.epoch):
                break
            size_bytes += block_bytes(entry.block)
            if size_bytes > max_bytes and last is not None:
                break
            last = proof or last
        if last is None:
            return None
        before, blocks = self._blocks_until(after, last.position, max_bytes)
        if len(blocks) < last.position - after:
            return BlockRange(last, before, blocks)
        return FinalBlocks(last, before, blocks, last.position < self.proven)

    def _blocks_until(self, after: int, until: int, max_bytes: int) -> tuple[bytes, tuple[Block, ...]]:
        """Return the newest stored blocks at positions `after + 1` to `until` that fit into `max_bytes`, at least one.

        The result is a pair: the digest of the chain before those blocks, and the blocks, oldest first.
        """
        first, size_bytes = until, block_bytes(self.entries[until].block)
        while first - 1 > after and (entry := self.entries.get(first - 1)) is not None:
            size_bytes += block_bytes(entry.block)
            if size_bytes > max_bytes:
                break
            first -= 1
        return self.entries[first].before, tuple(self.entries[at].block for at in range(first, until + 1))
