"""Lists the keys in which two versions of parsed TOML differ, and makes these changes again."""

from collections.abc import Iterator
from typing import Any

from quorbit.scenario.key_path import KeyPath

Change = dict[str, Any]
"""The `path` of a key, and its new `value`. A change without a value removes the key."""


def find_changes(before: Any, after: Any, path: KeyPath = ()) -> Iterator[Change]:
    """Yield the changes that turn one parsed TOML value into another."""
    if before == after:
        return
    if isinstance(before, dict) and isinstance(after, dict):
        for key in before:
            if key not in after:
                yield {"path": [*path, key]}
        for key, value in after.items():
            yield from find_changes(before.get(key), value, (*path, key))
    elif _are_tables(before) and _are_tables(after) and len(before) == len(after):
        for index, (old, new) in enumerate(zip(before, after, strict=True)):
            yield from find_changes(old, new, (*path, index))
    else:
        yield {"path": list(path), "value": after}


def _are_tables(value: object) -> bool:
    return isinstance(value, list) and all(isinstance(item, dict) for item in value)


def apply_change(tables: dict[str, Any], change: Change) -> None:
    *outer, last = change["path"]
    table: Any = tables
    for key in outer:
        table = table[key]
    if "value" in change:
        table[last] = change["value"]
    else:
        del table[last]
