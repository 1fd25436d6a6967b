"""A final chain whose older blocks are on disk, so that the memory of a node does not grow with the chain's length."""

from __future__ import annotations

import sqlite3
import weakref
from typing import Final

import msgspec

from quorbit.consensus.messages import Block

RECENT_BLOCKS: Final = 64
"""Number of blocks that always stay in memory. Older ones are needed only by peers that catch up."""
_CACHE_KIB: Final = 256
_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Block).decode


class PagedChain:
    """A `FinalChain` that keeps its latest blocks in memory, and all others in a temporary file.

    The file is not durable: after a restart, the replica rebuilds the chain from its store.
    """

    def __init__(self) -> None:
        self._recent: list[Block] = []
        self._on_disk = 0
        # With an empty name, SQLite uses a file that disappears with the connection or the process.
        self._database = sqlite3.connect("", check_same_thread=False)
        self._database.execute(f"PRAGMA cache_size = -{_CACHE_KIB}")
        self._database.execute("PRAGMA journal_mode = OFF")
        self._database.execute("CREATE TABLE blocks (height INTEGER PRIMARY KEY, block BLOB)")
        weakref.finalize(self, self._database.close)

    def __len__(self) -> int:
        return self._on_disk + len(self._recent)

    def __getitem__(self, height: int) -> Block:
        if height < 0:
            height += len(self)
        if height >= self._on_disk:
            return self._recent[height - self._on_disk]
        (encoded,) = self._database.execute("SELECT block FROM blocks WHERE height = ?", (height,)).fetchone()
        return _decode(encoded)

    def append(self, block: Block) -> None:
        """Add `block` at the end of the chain, and move the oldest block in memory to disk if there are too many."""
        self._recent.append(block)
        if len(self._recent) > RECENT_BLOCKS:
            with self._database:
                self._database.execute("REPLACE INTO blocks VALUES (?, ?)", (self._on_disk, _encode(self._recent[0])))
            del self._recent[0]
            self._on_disk += 1

    def pop(self) -> Block:
        """Remove and return the last block of the chain."""
        block = self[-1]
        if self._recent:
            self._recent.pop()
        else:
            self._on_disk -= 1
        return block
