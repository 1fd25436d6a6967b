"""A node's store on disk: it keeps the replica's persisted state, the trace and the counters over a crash.

Everything since the last `commit` is one transaction, and nothing leaves the node before it is committed. So whenever
the process is killed, its persisted state, its trace and the messages that it has sent are consistent.

Committed data has been handed to the operating system: it survives the process, which is what a crash means here. It is
not forced to the disk, which would stop the node for tens of milliseconds now and then, so a power cut may lose it.
"""

from __future__ import annotations

import sqlite3
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from quorbit.consensus.replica import Recovered

_SCHEMA = """
CREATE TABLE IF NOT EXISTS promises (place INTEGER PRIMARY KEY, key BLOB UNIQUE, type TEXT, value BLOB);
CREATE TABLE IF NOT EXISTS trace (place INTEGER PRIMARY KEY, records BLOB);
CREATE TABLE IF NOT EXISTS owner (name TEXT PRIMARY KEY);
CREATE TABLE IF NOT EXISTS incarnations (number INTEGER PRIMARY KEY, counters BLOB);
"""
_FORMAT: Final = 2
"""The store's format version, kept in SQLite's `user_version`. A store of release 0.1.0 has 0, and the same tables."""
_PUT = (
    "INSERT INTO promises (key, type, value) VALUES (?, ?, ?)"
    " ON CONFLICT (key) DO UPDATE SET type = excluded.type, value = excluded.value"
)
_encode = msgspec.msgpack.Encoder().encode
_decode_records = msgspec.msgpack.Decoder(list[bytes]).decode


class SqliteStore:
    """A `Store` in a file, which also keeps the trace's records and the counters of each incarnation of the node."""

    def __init__(self, file: Path, owner: str = "") -> None:
        """Open or create the file, and begin a new incarnation, numbered higher than all before.

        Raises ValueError for the store of another `owner` or of a later release, sqlite3.Error for a file that is not a
        store.
        """
        self._database = sqlite3.connect(file, isolation_level=None)
        (number,) = self._database.execute("PRAGMA user_version").fetchone()
        if number > _FORMAT:
            self._database.close()
            raise ValueError("was written by a later release of Quorbit: update Quorbit")
        # No other process reads while the node runs, and an exclusive lock makes a commit a third faster.
        self._database.execute("PRAGMA locking_mode = EXCLUSIVE")
        self._database.execute("PRAGMA journal_mode = WAL")
        self._database.execute("PRAGMA synchronous = OFF")
        self._database.executescript(_SCHEMA)
        self._database.execute(f"PRAGMA user_version = {_FORMAT}")
        self._database.execute("INSERT INTO owner SELECT ? WHERE NOT EXISTS (SELECT 1 FROM owner)", (owner,))
        (first,) = self._database.execute("SELECT name FROM owner").fetchone()
        if first != owner:
            self._database.close()
            raise ValueError(f"belongs to {first}, not to {owner}")
        self._promises: dict[str | bytes, msgspec.Struct] = {}
        self._records: list[bytes] = []
        (last,) = self._database.execute("SELECT coalesce(max(number), 0) FROM incarnations").fetchone()
        # Use the current time, so that a node that lost its disk does not reuse old incarnation numbers.
        self.incarnation = max(last + 1, time.time_ns())
        self._database.execute("INSERT INTO incarnations (number) VALUES (?)", (self.incarnation,))

    def put(self, key: str | bytes, value: msgspec.Struct) -> None:
        """Store `value` under `key`. It becomes durable at the next `commit`, which the node calls before sending
        anything."""
        self._promises[key] = value

    def recover(self) -> Recovered:
        """Commit, and return the latest value of each key, in the order in which the keys were first stored."""
        self.commit()
        rows = self._database.execute("SELECT key, type, value FROM promises ORDER BY place")
        return {key: msgspec.msgpack.decode(value, type=_known_type(name)) for key, name, value in rows}

    def append(self, record: bytes) -> None:
        """Add a record to the trace."""
        self._records.append(record)

    def records(self) -> Iterator[bytes]:
        """Yield the committed records of the trace, oldest first."""
        for (records,) in self._database.execute("SELECT records FROM trace ORDER BY place"):
            yield from _decode_records(records)

    def save_counters(self, counters: bytes) -> None:
        """Replace this incarnation's counters."""
        self._database.execute("UPDATE incarnations SET counters = ? WHERE number = ?", (counters, self.incarnation))

    def counters(self) -> list[bytes]:
        """Return the encoded counters of every incarnation that saved any, oldest first."""
        rows = self._database.execute("SELECT counters FROM incarnations WHERE counters IS NOT NULL ORDER BY number")
        return [counters for (counters,) in rows]

    def commit(self) -> None:
        """Write all pending values and trace records in one transaction, so that they survive a crash of this
        process."""
        if not self._promises and not self._records:
            return
        execute = self._database.execute
        execute("BEGIN")
        for key, value in self._promises.items():
            execute(_PUT, (key, f"{type(value).__module__}:{type(value).__qualname__}", _encode(value)))
        if self._records:
            execute("INSERT INTO trace (records) VALUES (?)", (_encode(self._records),))
        execute("COMMIT")
        self._promises.clear()
        self._records.clear()

    def close(self) -> None:
        """Commit and close."""
        self.commit()
        self._database.close()


def _known_type(name: str) -> type[msgspec.Struct]:
    """Resolve "module:Class" among the modules already loaded. A store's content must never cause an import."""
    module, _, path = name.partition(":")
    found: object = sys.modules.get(module)
    for part in path.split("."):
        found = getattr(found, part, None)
    if not (isinstance(found, type) and issubclass(found, msgspec.Struct)):
        raise TypeError(f"the store holds a value of {name}, which is not a type of this protocol")
    return found
