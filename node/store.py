"""The interface of a replica's durable storage, which keeps state such as its last vote over a crash."""

from typing import Any, Protocol

import msgspec

from quorbit.consensus.replica import Recovered


class Store(Protocol):
    """Durable key-value storage of one replica."""

    def put(self, key: str | bytes, value: msgspec.Struct) -> None:
        """Store `value` under `key`. It must be durable before the host sends any message that was emitted after it."""

    def recover(self) -> Recovered:
        """Return the latest value of each key, in the order in which the keys were first stored."""


class Archive(Protocol):
    """Durable key-value storage for growing data, such as blocks. It is read by key and need not fit in memory."""

    def write(self, key: bytes, value: object) -> None:
        """Store `value` under `key`. It becomes durable at the same moment as the replica's other persisted state."""

    def read(self, key: bytes, kind: Any) -> Any:
        """Return the value of type `kind` that is stored under `key`, or None if there is none."""

    def commit(self) -> None:
        """Make all written values durable now."""


class MemoryArchive:
    """An in-memory key-value store for a replica's block history, used in simulations instead of a database."""

    def __init__(self) -> None:
        self._values: dict[bytes, Any] = {}

    def write(self, key: bytes, value: object) -> None:
        self._values[key] = value

    def read(self, key: bytes, kind: Any) -> Any:
        return self._values.get(key)

    def commit(self) -> None:
        pass


class MemoryStore:
    """A store in memory, for virtual time, where a crash ends the replica but not the process."""

    def __init__(self) -> None:
        self._values: dict[str | bytes, msgspec.Struct] = {}

    def put(self, key: str | bytes, value: msgspec.Struct) -> None:
        self._values[key] = value

    def recover(self) -> Recovered:
        return dict(self._values)


class NoStore:
    """A store that keeps nothing, for runs without restarts. It saves the memory that a long chain would take."""

    def put(self, key: str | bytes, value: msgspec.Struct) -> None:
        pass

    def recover(self) -> Recovered:
        return {}
