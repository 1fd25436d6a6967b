"""The collections in which a replica keeps data that grows with the chain, such as old blocks for peers that lag."""

from collections.abc import Hashable
from typing import Any, Final, Protocol

from quorbit.consensus.blocktree import FinalChain


class GrowingMap[Key: Hashable, Value](Protocol):
    """The interface of a dictionary from which nothing is deleted. An implementation may keep old entries on disk.

    A lookup may return a copy, so a value that was changed in place must be stored again.
    """

    def __len__(self) -> int: ...

    def __contains__(self, key: Key, /) -> bool: ...

    def __getitem__(self, key: Key, /) -> Value: ...

    def __setitem__(self, key: Key, value: Value, /) -> None: ...

    def get(self, key: Key, /) -> Value | None: ...


class Storage:
    """A factory of a replica's growing collections, which keeps them in memory. A subclass may keep them on disk.

    The collections do not survive a crash: a replica rebuilds them from its persisted state.
    """

    def create_chain(self) -> FinalChain:
        return []

    def create_map(self, value_type: Any, entries_per_height: int = 1) -> GrowingMap[Any, Any]:
        """Create an empty dictionary whose values have the type `value_type` and are never None.

        `entries_per_height` is the number of entries that the protocol adds for each height or round.
        """
        return {}

    def create_shared_map(self, value_type: Any, entries_per_height: int = 1) -> GrowingMap[Any, Any]:
        """Do what `create_map` does, for entries that most replicas have alike, such as blocks by their hash."""
        return self.create_map(value_type, entries_per_height)


class SharedMap:
    """A `GrowingMap` that keeps its entries in a table with those of other maps, and only a byte for each itself."""

    def __init__(self, rows: dict[Hashable, int], values: list[Any]) -> None:
        """Create an empty map. `rows` has each key's index in `values`, and both belong to all the maps."""
        self._rows = rows
        self._values = values
        self._has = bytearray()
        self._length = 0
        self._differing: dict[Hashable, Any] = {}
        """The entries whose values differ from those in the table."""

    def __len__(self) -> int:
        return self._length

    def __contains__(self, key: Hashable) -> bool:
        row = self._rows.get(key)
        return row is not None and row < len(self._has) and self._has[row] > 0

    def __getitem__(self, key: Hashable) -> Any:
        if key not in self:
            raise KeyError(key)
        return self._differing[key] if key in self._differing else self._values[self._rows[key]]

    def __setitem__(self, key: Hashable, value: Any) -> None:
        row = self._rows.setdefault(key, len(self._values))
        if row == len(self._values):
            self._values.append(value)
        elif key in self._differing or not (self._values[row] is value or self._values[row] == value):
            self._differing[key] = value
        if row >= len(self._has):
            self._has += bytes(row + 1 - len(self._has))
        self._length += not self._has[row]
        self._has[row] = 1

    def get(self, key: Hashable) -> Any:
        """Return the value that is stored under `key`, or None if there is none."""
        return self[key] if key in self else None


class SharedStorage(Storage):
    """The `Storage` of all replicas of a simulation, which keeps the entries that they have alike only once."""

    def __init__(self) -> None:
        self._tables: dict[Any, tuple[dict[Hashable, int], list[Any]]] = {}

    def create_shared_map(self, value_type: Any, entries_per_height: int = 1) -> SharedMap:
        return SharedMap(*self._tables.setdefault(value_type, ({}, [])))


IN_MEMORY: Final = Storage()
