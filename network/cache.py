"""A dictionary of limited size."""

from collections import OrderedDict


class Cache[Key, Value](OrderedDict[Key, Value]):
    """Holds at most `limit` entries, if they are added with `put`, and evicts them in the order of insertion."""

    def __init__(self, *, limit: int = 1) -> None:
        super().__init__()
        self.limit = limit

    def put(self, key: Key, value: Value) -> Value:
        """Store a value, evict the oldest entry if there are too many, and return the value."""
        self[key] = value
        if len(self) > self.limit:
            self.popitem(last=False)
        return value

    def resize(self, limit: int) -> None:
        """Change the limit, and evict the oldest entries beyond it."""
        self.limit = limit
        while len(self) > limit:
            self.popitem(last=False)

    def get_or_put(self, key: Key, value: Value) -> Value:
        """Return the value of a key, after storing `value` if the key has none."""
        return self[key] if key in self else self.put(key, value)
