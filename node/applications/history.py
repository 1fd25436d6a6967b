"""A replica's record of its final blocks and their results, for replays, look-ups and the detection of duplicates."""

from __future__ import annotations

from typing import Final

import msgspec

from quorbit.consensus.messages import Block, content_of
from quorbit.node.applications.interface import FinalBlock, Reply, transaction_hash
from quorbit.node.store import Archive

_LAST: Final = b"last"
_BLOCK, _OUTCOME, _TRANSACTION, _ID = b"b%d", b"o%d", b"t%b", b"i%b"
"""Patterns of the archive's keys. The first two take a position, and the others a hash."""
_Pair = tuple[int, int]
_StoredBlock = tuple[FinalBlock, int]
_StoredOutcome = tuple[tuple[Reply, ...], bytes]


class AppliedBlock(msgspec.Struct, frozen=True):
    """A final block that a replica has applied, with the application's replies and its state root after the block."""

    block: FinalBlock
    replies: tuple[Reply, ...]
    root: bytes


class History:
    """The numbered sequence of a replica's final blocks, in which each transaction occurs once.

    All of it is kept in an `Archive`, which survives crashes. On a real node that is a file, so memory does not grow.
    """

    def __init__(self, archive: Archive) -> None:
        self._archive = archive
        last: _Pair = archive.read(_LAST, _Pair) or (0, 0)
        self.length, self._time_ns = last

    def append(self, block: Block) -> None:
        """Give a committed block the next position, and drop the transactions in it that were committed before.

        A block that already has a position is ignored.
        """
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

    def block(self, position: int) -> tuple[FinalBlock, int]:
        """Return the final block at `position`, and how many duplicate transactions were dropped from it.

        `position` must be from 1 to the length of the history.
        """
        found: _StoredBlock | None = self._archive.read(_BLOCK % position, _StoredBlock)
        assert found is not None, "append() has stored each position"
        return found

    def record(self, applied: AppliedBlock) -> None:
        """Store the replies and the state root of a block, and make the history durable."""
        self._archive.write(_OUTCOME % applied.block.position, (applied.replies, applied.root))
        self._archive.commit()

    def get(self, position: int) -> AppliedBlock | None:
        """Return the block at `position` with its results, or None if the replica has not applied that position."""
        outcome = self._archive.read(_OUTCOME % position, _StoredOutcome) if position else None
        return None if outcome is None else AppliedBlock(self.block(position)[0], *outcome)

    def record_initial_root(self, root: bytes) -> None:
        """Store the application's state root before the first block."""
        self._archive.write(_OUTCOME % 0, ((), root))

    def root(self, position: int) -> bytes:
        """Return the hash of the application's state after the block at `position`, which must have been applied.

        Position 0 gives the hash of the initial state.
        """
        _, root = self._archive.read(_OUTCOME % position, _StoredOutcome) or ((), b"")
        return root

    def find(self, hashed: bytes) -> tuple[int, int] | None:
        """Return (position, index in the block) of the transaction with this hash; None if it is not committed."""
        place: _Pair | None = self._archive.read(_TRANSACTION % hashed, _Pair)
        return place
