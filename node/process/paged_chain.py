"""Collections whose older entries are on disk, so that the memory of a node does not grow with the chain's length."""

import sqlite3
import weakref
from collections import OrderedDict
from collections.abc import Hashable
from typing import Any, Final

import msgspec

from quorbit.consensus.messages import Block
from quorbit.consensus.storage import Storage

RECENT_HEIGHTS: Final = 64
"""Number of heights or rounds whose entries stay in memory. Older ones are needed only by peers that catch up."""
_CACHE_KIB: Final = 256
_encode = msgspec.msgpack.Encoder().encode


class PagedMap:
    """A `GrowingMap` that keeps its latest entries in memory, and all others in a temporary file."""

    def __init__(self, value_type: Any, recent_entries: int) -> None:
        """Create an empty map for values of `value_type`, of which the last `recent_entries` always stay in memory."""
        self._recent = OrderedDict[Hashable, Any]()
        self._recent_entries = recent_entries
        self._length = 0
        self._has_paged = False
        self._decode = msgspec.msgpack.Decoder(value_type).decode
        # With an empty name, SQLite uses a file that disappears with the connection or the process.
        self._database = sqlite3.connect("", check_same_thread=False)
        self._database.execute(f"PRAGMA cache_size = -{_CACHE_KIB}")
        self._database.execute("PRAGMA journal_mode = OFF")
        self._database.execute("CREATE TABLE entries (key BLOB PRIMARY KEY, value BLOB)")
        weakref.finalize(self, self._database.close)

    def __len__(self) -> int:
        return self._length

    def __contains__(self, key: Hashable) -> bool:
        return key in self._recent or self._read(key) is not None

    def __getitem__(self, key: Hashable) -> Any:
        if (value := self.get(key)) is None:
            raise KeyError(key)
        return value

    def __setitem__(self, key: Hashable, value: Any) -> None:
        self._length += key not in self
        self._recent[key] = value

    def get(self, key: Hashable) -> Any:
        """Return the value that is stored under `key`, or None if there is none."""
        value = self._recent.get(key)
        if value is None and (encoded := self._read(key)) is not None:
            return self._decode(encoded)
        return value

    def page_out(self) -> None:
        # After a restart the whole chain is in memory. The limit spreads its writing over many short pauses.
        count = min(len(self._recent) - self._recent_entries, self._recent_entries)
        if count > 0:
            oldest = (self._recent.popitem(last=False) for _ in range(count))
            with self._database:
                rows = ((_encode(key), _encode(value)) for key, value in oldest)
                self._database.executemany("REPLACE INTO entries VALUES (?, ?)", rows)
            self._has_paged = True

    def _read(self, key: Hashable) -> bytes | None:
        if not self._has_paged:
            return None
        row = self._database.execute("SELECT value FROM entries WHERE key = ?", (_encode(key),)).fetchone()
        return None if row is None else bytes(row[0])


class PagedChain:
    """A `FinalChain` whose blocks are in a `PagedMap`, by height."""

    def __init__(self, blocks: PagedMap) -> None:
        self._blocks = blocks
        self._length = 0

    def __len__(self) -> int:
        return self._length

    def __getitem__(self, height: int) -> Block:
        block: Block = self._blocks[range(self._length)[height]]
        return block

    def append(self, block: Block) -> None:
        self._blocks[self._length] = block
        self._length += 1

    def pop(self) -> Block:
        block = self[-1]
        self._length -= 1
        return block


class PagedStorage(Storage):
    """A `Storage` whose collections move their older entries to temporary files whenever `page_out` is called."""

    def __init__(self) -> None:
        self._maps = weakref.WeakSet[PagedMap]()

    def create_chain(self) -> PagedChain:
        return PagedChain(self.create_map(Block))

    def create_map(self, value_type: Any, entries_per_height: int = 1) -> PagedMap:
        created = PagedMap(value_type, RECENT_HEIGHTS * entries_per_height)
        self._maps.add(created)
        return created

    def page_out(self) -> None:
        """Move the oldest entries of all collections from memory to disk. Call this between a replica's events."""
        for each in self._maps:
            each.page_out()
