"""A replica's record of its final blocks and their results, for replays, look-ups and the detection of duplicates."""

from copy import replace
from hashlib import blake2b

import msgspec

from quorbit.consensus.messages import Block, content_of
from quorbit.node.applications.interface import FinalBlock, Reply, transaction_hash
from quorbit.node.store import Archive

_LAST, _SNAPSHOT = b"last", b"snapshot"
_BLOCK, _OUTCOME, _CHECKPOINT, _TRANSACTION, _ID = b"b%d", b"o%d", b"c%d", b"t%b", b"i%b"
"""Patterns of the archive's keys. The first three take a position, and the others a hash."""
_HASH_BYTES = len(transaction_hash(b""))
_Pair = tuple[int, int]
_StoredBlock = tuple[FinalBlock, int]
_StoredOutcome = tuple[tuple[Reply, ...], bytes]


class AppliedBlock(msgspec.Struct, frozen=True):
    """A final block that a replica has applied, with the application's replies and its state root after the block."""

    block: FinalBlock
    replies: tuple[Reply, ...]
    root: bytes


class StateTransfer(msgspec.Struct, frozen=True, array_like=True):
    """The data that a replica needs to apply the blocks after `position` without having the earlier ones."""

    position: int = 0
    block: bytes = b""
    """The id of the block at `position`."""
    time_ns: int = 0
    """The time of that block."""
    hashes: bytes = b""
    """The concatenated hashes of all committed transactions, by which later duplicates are recognised."""
    snapshot: bytes = b""
    """The result of the application's `snapshot`."""

    def hash_with(self, root: bytes) -> bytes:
        """Return the hash that voters sign. The state `root` stands for the snapshot, whose bytes may differ."""
        return blake2b(msgspec.msgpack.encode(replace(self, snapshot=root)), digest_size=32).digest()


class History:
    """The numbered sequence of a replica's final blocks, in which each transaction occurs once.

    All of it is kept in an `Archive`, which survives crashes. On a real node that is a file, so memory does not grow.
    A replica that has received the state from a peer lacks the blocks up to `base.position`.
    """

    def __init__(self, archive: Archive) -> None:
        self._archive = archive
        last: _Pair = archive.read(_LAST, _Pair) or (0, 0)
        self.length, self._time_ns = last
        self.base: StateTransfer = archive.read(_SNAPSHOT, StateTransfer) or StateTransfer()
        """The newest state that was received from a peer; its position is 0 if there was none."""
        self._exported = self.base
        """The result of the latest `export`, whose hashes the next one extends."""

    def append(self, block: Block) -> None:
        """Give a new committed block the next position, without the transactions that were committed before."""
        archive = self._archive
        if archive.read(_ID % block.id, int) is not None:
            return
        position, content = self.length + 1, content_of(block.payload)
        fresh: list[bytes] = []
        for transaction in content.transactions:
            key = _TRANSACTION % transaction_hash(transaction)
            if archive.read(key, _Pair) is None:
                archive.write(key, (position, len(fresh)))
                fresh.append(transaction)
        # In a DAG, the order of commits is not the order of proposals.
        self.length, self._time_ns = position, max(self._time_ns + 1, min(content.time_ns, 2**62))
        final = FinalBlock(position, self._time_ns, tuple(fresh), block.id, block.proposer)
        archive.write(_BLOCK % position, (final, len(content.transactions) - len(fresh)))
        archive.write(_ID % block.id, position)
        archive.write(_LAST, (position, self._time_ns))

    def mark_checkpoint(self, position: int) -> None:
        self._archive.write(_CHECKPOINT % position, True)

    def is_checkpoint(self, position: int) -> bool:
        return bool(self._archive.read(_CHECKPOINT % position, bool))

    def export(self, position: int) -> StateTransfer:
        """Return what a peer needs beside the application's snapshot at `position`, from `base.position` on."""
        known = self._exported if self.base.position <= self._exported.position <= position else self.base
        blocks = [self.block(at)[0] for at in range(known.position + 1, position + 1)]
        hashes = b"".join(transaction_hash(each) for block in blocks for each in block.transactions)
        last, time_ns = (blocks[-1].id, blocks[-1].time_ns) if blocks else (known.block, known.time_ns)
        self._exported = StateTransfer(position, last, time_ns, known.hashes + hashes)
        return self._exported

    def skip_to(self, exported: bytes) -> None:
        """Continue the history after the state that a peer has `exported`, which must have been verified."""
        archive, state = self._archive, msgspec.msgpack.decode(exported, type=StateTransfer)
        self.base, self.length, self._time_ns = state, state.position, state.time_ns
        archive.write(_SNAPSHOT, state)
        archive.write(_LAST, (self.length, self._time_ns))
        archive.write(_ID % state.block, state.position)
        for begin in range(0, len(state.hashes), _HASH_BYTES):
            archive.write(_TRANSACTION % state.hashes[begin : begin + _HASH_BYTES], (0, 0))

    def block(self, position: int) -> tuple[FinalBlock, int]:
        """Return the final block at `position`, and how many duplicate transactions were dropped from it.

        `position` must be from `base.position + 1` to the length of the history.
        """
        found: _StoredBlock | None = self._archive.read(_BLOCK % position, _StoredBlock)
        assert found is not None, "append() has stored each position"
        return found

    def record(self, applied: AppliedBlock) -> None:
        """Store the replies and the state root of a block, and make the history durable."""
        self.record_root(applied.block.position, applied.root, applied.replies)

    def get(self, position: int) -> AppliedBlock | None:
        """Return the block at `position` with its results, or None if the replica has not applied that position."""
        outcome = self._archive.read(_OUTCOME % position, _StoredOutcome) if position > self.base.position else None
        return None if outcome is None else AppliedBlock(self.block(position)[0], *outcome)

    def record_root(self, position: int, root: bytes, replies: tuple[Reply, ...] = ()) -> None:
        """Store the state root at `position`, which is 0 for the initial state, and make the history durable."""
        self._archive.write(_OUTCOME % position, (replies, root))
        self._archive.commit()

    def root(self, position: int) -> bytes:
        """Return the state root after the block at `position`, which must have been applied; 0 is the genesis."""
        _, root = self._archive.read(_OUTCOME % position, _StoredOutcome) or ((), b"")
        return root

    def find(self, hashed: bytes) -> tuple[int, int] | None:
        """Return (position, index in the block) of the transaction with this hash; None if it is not committed.

        The result is (0, 0) for a transaction that the replica knows only from a peer's state.
        """
        place: _Pair | None = self._archive.read(_TRANSACTION % hashed, _Pair)
        return place
