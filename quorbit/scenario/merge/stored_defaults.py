"""The values of a stored scenario that loading seems to have filled in.

They do not count as the user's, and give way to an override that changes what they follow from. Otherwise they stay,
so that no default of today can take their place.
"""

from collections.abc import Callable, Collection, Mapping
from copy import deepcopy
from functools import reduce
from typing import Any, Final, NamedTuple

from quorbit.scenario.base import Table
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.conflicts import COMMAND, PROTOCOL
from quorbit.scenario.merge.layers import FILE, Layers, table_at, value_at, walk

Tables = dict[str, Any]
FillIn = Callable[[Tables], None]
"""Fills in the defaults that depend on other keys."""
_DISPLACED_BY: Final[Mapping[KeyPath, Collection[KeyPath]]] = {
    ("workload", "block_max_bytes"): (("workload", "block_bytes"),),
    ("network", "round_trips"): (("network", "file"),),
}
_MISSES: Final = (("network", "compact", "misses"), ("network", "compact", "missing"))


class StoredDefault(NamedTuple):
    """A value that is set aside while overrides are applied. They may move or replace its table."""

    table: Tables
    key: str
    value: object


def set_aside(table: Tables, key: str) -> StoredDefault:
    return StoredDefault(table, key, table.pop(key))


def set_aside_defaults(tables: Tables, path: KeyPath, model: type[Table], fill_in: FillIn) -> list[StoredDefault]:
    """Remove the keys of the table at `path` that would get the same value from their defaults, or from `fill_in`."""
    defaults = {name: key.default for name, key in model.model_fields.items()}
    defaults |= {name: list(value) for name, value in defaults.items() if isinstance(value, tuple)}  # as TOML has them

    def loaded(without: str) -> Tables:
        copy = deepcopy(tables)
        table_at(copy, *path).pop(without, None)
        fill_in(copy)
        return defaults | table_at(copy, *path)

    table = table_at(tables, *path)
    whole = loaded(without="")
    # `[origin]` says whether the model was written, and a contact plan changes the default of `store_and_forward`.
    stated = ("model", "store_and_forward") if table.get("model") == "contacts" else ("model",)
    return [set_aside(table, key) for key in list(table) if key not in stated and loaded(without=key) == whole]


def _locate(tables: Tables, defaults: Collection[StoredDefault]) -> list[KeyPath | None]:
    """Return the key of each of `defaults` in `tables`, or None if its table is gone."""
    paths = {id(value): path for path, value in walk(tables) if isinstance(value, dict)}
    return [(*paths[id(each.table)], each.key) if id(each.table) in paths else None for each in defaults]


def choices_for(tables: Tables, defaults: Collection[StoredDefault], fill_in: FillIn) -> list[object]:
    """Return what `fill_in` would choose for each of `defaults`; None where it leaves that to the key's declaration."""
    if not defaults:
        return []
    filled = deepcopy(tables)
    fill_in(filled)
    return [path and value_at(filled, path) for path in _locate(tables, defaults)]


def put_back(layers: Layers, defaults: Collection[StoredDefault]) -> None:
    """Give `defaults` their values again, unless an override has given others."""
    if not defaults:
        return
    for each, path in zip(defaults, _locate(layers.tables, defaults), strict=True):
        if path is None or each.key in each.table or _is_displaced(layers, path):
            continue
        each.table[each.key] = each.value
        layers.stored_defaults.add(path)


def _is_displaced(layers: Layers, path: KeyPath) -> bool:
    """Return True if an override rules out the stored default at `path`, or replaces what it described."""
    if "compute" in path or path in _MISSES:  # these follow the protocol, and a new one is not loaded yet
        return not layers.overrides.keys().isdisjoint({("chain",), ("consensus",), PROTOCOL, COMMAND})
    return any(layers.rank(by) > FILE and layers.get(by) not in (None, [], ()) for by in _DISPLACED_BY.get(path, ()))


def mark_unwritten(scenario: Table, kept: Collection[KeyPath]) -> None:
    """Take those of the `kept` keys that have their declared defaults out of `model_fields_set`, except in arrays."""
    for *outer, key in kept:
        if all(isinstance(part, str) for part in outer):
            table = reduce(getattr, map(str, outer), scenario)
            if getattr(table, str(key)) == type(table).model_fields[str(key)].default:
                table.model_fields_set.discard(str(key))
