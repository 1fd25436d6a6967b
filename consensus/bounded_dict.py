"""A dictionary of limited size."""

from collections import OrderedDict


class BoundedDict[Key, Value](OrderedDict[Key, Value]):
    """A dictionary that evicts its oldest entry when `put` takes it over `limit`. Reading is as fast as a `dict`'s."""

    __slots__ = ("limit",)

    def __init__(self, limit: int = 1) -> None:  # `copy` and `pickle` call this without arguments
        self.limit = limit

    def put(self, key: Key, value: Value) -> None:
        """Store `value` under `key`, evicting the oldest entry if needed. Overwriting a key does not reset its age."""
        self[key] = value
        if len(self) > self.limit:
            self.popitem(last=False)  # finding the first key of a plain `dict` scans all its deleted slots

    def keep(self, key: Key, value: Value) -> Value:
        """Like `dict.setdefault`, but evict the oldest entry if storing `value` exceeds the size limit."""
        if key not in self:
            self.put(key, value)
        return self[key]
