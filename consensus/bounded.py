"""A dictionary of limited size."""

from __future__ import annotations

from typing import TypeVar

Key = TypeVar("Key")
Value = TypeVar("Value")


class BoundedDict(dict[Key, Value]):
    """A dictionary that evicts its oldest entry when `put` takes it over `limit`. Reading is as fast as a `dict`'s."""

    __slots__ = ("limit",)

    def __init__(self, limit: int) -> None:
        self.limit = limit

    def put(self, key: Key, value: Value) -> None:
        """Set a key's value; a key that is already there keeps its age."""
        self[key] = value
        if len(self) > self.limit:
            del self[next(iter(self))]

    def keep(self, key: Key, value: Value) -> Value:
        """Return a key's value, after putting this one if it has none: `setdefault` within the limit."""
        if key not in self:
            self.put(key, value)
        return self[key]
