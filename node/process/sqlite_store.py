"""A node's SQLite file, which preserves the replica's persisted state, trace and counters across a crash.

All state and trace records since the last `commit` form one transaction. The node commits before it sends the replica's
messages. Its state, its trace and its sent messages therefore agree, no matter when the process is killed.

Committed data survives the death of the process, but a power cut may lose it. The data is not forced to the disk,
because that would occasionally stall the node for tens of milliseconds.
"""

import math
import sqlite3
import sys
import time
import weakref
from collections.abc import Iterator
from contextlib import closing
from functools import cache
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec

from quorbit.consensus.replica import Recovered
from quorbit.node.protocol_source import import_if_awaited

_SCHEMA = """
CREATE TABLE IF NOT EXISTS promises (place INTEGER PRIMARY KEY, key BLOB UNIQUE, type TEXT, value BLOB);
CREATE TABLE IF NOT EXISTS trace (place INTEGER PRIMARY KEY, records BLOB);
CREATE TABLE IF NOT EXISTS owner (name TEXT PRIMARY KEY);
CREATE TABLE IF NOT EXISTS incarnations (number INTEGER PRIMARY KEY, counters BLOB);
CREATE TABLE IF NOT EXISTS archive (key BLOB PRIMARY KEY, value BLOB);
"""
_FORMAT: Final = 2
"""The store's format version, kept in SQLite's `user_version`. A store without one has 0, and the same tables."""
_PUT = (
    "INSERT INTO promises (key, type, value) VALUES (?, ?, ?)"
    " ON CONFLICT (key) DO UPDATE SET type = excluded.type, value = excluded.value"
)
_COUNTERS = "SELECT counters FROM incarnations WHERE counters IS NOT NULL ORDER BY number"
_encode = msgspec.msgpack.Encoder().encode
_decode_records = msgspec.msgpack.Decoder(list[bytes]).decode


class SqliteStore:
    """A SQLite file that holds a replica's persisted state, archive and trace records, and its process's counters."""

    def __init__(self, file: Path, owner: str = "", *, shared: bool = False) -> None:
        """Open or create the store in `file`. Set `shared` to let other processes read it while it is open.

        `owner` names the run and replica that the store belongs to. Raises ValueError if the store has another owner or
        comes from a later release. Raises sqlite3.Error if the file is not a store.
        """
        self._database = sqlite3.connect(file, isolation_level=None, check_same_thread=False)
        # A node that fails drops its store without `close`, which would commit. Any thread may then collect it.
        weakref.finalize(self, self._database.close)
        (number,) = self._database.execute("PRAGMA user_version").fetchone()
        if number > _FORMAT:
            self._database.close()
            raise ValueError("was written by a later release of Quorbit: update Quorbit")
        if not shared:
            self._database.execute("PRAGMA locking_mode = EXCLUSIVE")  # makes a commit a third faster
        self._database.execute("PRAGMA synchronous = OFF")  # first, or the next line would wait for the disk
        self._database.execute("PRAGMA journal_mode = WAL")
        # The defaults, 2 MB of cache and 4 MB of log, add up to 600 MB for a hundred stores that mostly append.
        self._database.execute("PRAGMA cache_size = 32")
        self._database.execute("PRAGMA wal_autocheckpoint = 64")
        self._database.executescript(_SCHEMA)
        self._database.execute(f"PRAGMA user_version = {_FORMAT}")
        self._database.execute("INSERT INTO owner SELECT ? WHERE NOT EXISTS (SELECT 1 FROM owner)", (owner,))
        (first,) = self._database.execute("SELECT name FROM owner").fetchone()
        if first != owner:
            self._database.close()
            raise ValueError(f"belongs to {first}, not to {owner}")
        self._promises: dict[str | bytes, msgspec.Struct] = {}
        self._archived: dict[bytes, bytes] = {}
        self._records: list[bytes] = []
        (last,) = self._database.execute("SELECT coalesce(max(number), 0) FROM incarnations").fetchone()
        # Each start of the process gets a new, higher incarnation number. Use the current time, so that a node that
        # lost its disk does not reuse old numbers.
        self.incarnation = max(last + 1, time.time_ns())
        self._database.execute("INSERT INTO incarnations (number) VALUES (?)", (self.incarnation,))

    def put(self, key: str | bytes, value: msgspec.Struct) -> None:
        """Store `value` under `key`. It is durable after `commit`, which the node calls before sending anything."""
        self._promises[key] = value

    def recover(self) -> Recovered:
        """Commit pending writes, and return each key's latest value, in the order in which keys were first stored."""
        self.commit()
        rows = self._database.execute("SELECT key, type, value FROM promises ORDER BY place")
        return {key: msgspec.msgpack.decode(value, type=_known_type(name)) for key, name, value in rows}

    def write(self, key: bytes, value: object) -> None:
        """Store `value` under `key` in the `archive` table. The value becomes durable at the next `commit`."""
        self._archived[key] = _encode(value)

    def read(self, key: bytes, kind: Any) -> Any:
        """Return the value of `key` in the `archive` table, decoded as `kind`, or None if it is absent."""
        value = self._archived.get(key)
        if value is None:
            (value,) = self._database.execute("SELECT value FROM archive WHERE key = ?", (key,)).fetchone() or (None,)
        return None if value is None else _decoder(kind).decode(value)

    def append(self, record: bytes) -> None:
        """Add an encoded event to the replica's event log (trace). It becomes durable at the next `commit`."""
        self._records.append(record)

    def records(self) -> Iterator[bytes]:
        """Yield the committed records of the trace, oldest first."""
        for (records,) in self._database.execute("SELECT records FROM trace ORDER BY place"):
            yield from _decode_records(records)

    def chunk(self, after: int, enough_bytes: int) -> TraceChunk:
        """Return the committed records that follow the position `after`, until they have `enough_bytes`."""
        return _read_chunk(self._database, after, enough_bytes)

    def save_counters(self, counters: bytes) -> None:
        """Save the encoded `counters` of the current process, replacing those that this process saved earlier."""
        self._database.execute("UPDATE incarnations SET counters = ? WHERE number = ?", (counters, self.incarnation))

    def counters(self) -> list[bytes]:
        """Return the encoded counters that were saved for each start of the node's process, oldest first."""
        return [counters for (counters,) in self._database.execute(_COUNTERS)]

    def commit(self) -> None:
        """Write all pending values and trace records in one transaction, so that they survive a crash."""
        if not self._promises and not self._records and not self._archived:
            return
        execute = self._database.execute
        execute("BEGIN")
        for key, value in self._promises.items():
            execute(_PUT, (key, f"{type(value).__module__}:{type(value).__qualname__}", _encode(value)))
        if self._archived:
            self._database.executemany("INSERT OR REPLACE INTO archive VALUES (?, ?)", self._archived.items())
        if self._records:
            execute("INSERT INTO trace (records) VALUES (?)", (_encode(self._records),))
        execute("COMMIT")
        self._promises.clear()
        self._archived.clear()
        self._records.clear()

    def close(self) -> None:
        """Commit any pending writes and close the database."""
        self.commit()
        self._database.close()


@cache
def _decoder(kind: Any) -> msgspec.msgpack.Decoder[Any]:
    return msgspec.msgpack.Decoder(kind)


class TraceChunk(NamedTuple):
    """Some consecutive records of a replica's event log (trace), as read from its SQLite store.

    Pass `position` to the next read to continue after these records. `counters` has the process statistics saved in the
    store, unless further records follow.
    """

    records: list[bytes]
    position: int
    counters: list[bytes]


def read_trace(file: Path, after: int) -> TraceChunk:
    """Read the trace records that follow the position `after` (0 for all) from a store, without changing the store.

    Raises sqlite3.Error if the store does not exist yet, or is open and not shared.
    """
    with closing(sqlite3.connect(f"{file.absolute().as_uri()}?mode=ro", uri=True)) as database:
        return _read_chunk(database, after)


def read_abandoned_trace(file: Path) -> TraceChunk:
    """Read all trace records from a store whose process has ended, even on a full disk. Raises sqlite3.Error."""
    with closing(sqlite3.connect(f"{file.absolute().as_uri()}?mode=rw", uri=True)) as database:
        database.execute("PRAGMA locking_mode = EXCLUSIVE")  # any other reader must create a file for the log's index
        return _read_chunk(database, 0)


def _read_chunk(database: sqlite3.Connection, after: int, enough_bytes: float = math.inf) -> TraceChunk:
    # The counters say up to when the trace is complete, so they must not be newer than the records.
    counters = [counters for (counters,) in database.execute(_COUNTERS)]
    records: list[bytes] = []
    position, size_bytes = after, 0
    for place, batch in database.execute("SELECT place, records FROM trace WHERE place > ? ORDER BY place", (after,)):
        if size_bytes >= enough_bytes:
            return TraceChunk(records, position, [])
        records += _decode_records(batch)
        position, size_bytes = place, size_bytes + len(batch)
    return TraceChunk(records, position, counters)


def _known_type(name: str) -> type[msgspec.Struct]:
    """Return the struct class that `name` specifies as "module:Class", or raise TypeError if there is none.

    A store's content must not choose what is imported, so the module must be loaded, or one that the protocol imports.
    """
    module, _, path = name.partition(":")
    import_if_awaited(module)
    found: object = sys.modules.get(module)
    for part in path.split("."):
        found = getattr(found, part, None)
    if not (isinstance(found, type) and issubclass(found, msgspec.Struct)):
        raise TypeError(f"the store holds a value of {name}, which is not a type of this protocol")
    return found
