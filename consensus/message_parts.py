"""The one walk through a message: what is directly inside a value, and how to rebuild the value with other parts.

A *record* is a struct, a dataclass or a named tuple, and its parts are its fields. A *collection* is a tuple, list, set
or mapping, and its parts are its items. Those of a mapping are (key, value) pairs, so `{3: vote}` reads as
`((3, vote),)`. Those of a set come in the order of their encodings, which does not depend on `PYTHONHASHSEED`.
"""

import dataclasses
from collections.abc import Callable, Iterable, Iterator, Sequence
from copy import copy, replace
from itertools import count
from typing import Any, Final

import msgspec

_SETS: Final = (set, frozenset)
_MAPPINGS: Final = (dict, frozendict)
_COLLECTIONS: Final = (tuple, list, *_SETS, *_MAPPINGS)
_SCALARS: Final = (int, bytes, str)
_encode = msgspec.msgpack.Encoder().encode


def field_names(kind: type[Any]) -> tuple[str, ...]:
    """Return the names of the fields of a class of records. Other classes have none."""
    if issubclass(kind, msgspec.Struct):
        return kind.__struct_fields__
    if issubclass(kind, tuple):
        return getattr(kind, "_fields", ())
    if dataclasses.is_dataclass(kind):
        return tuple(field.name for field in dataclasses.fields(kind))
    return ()


def is_record(value: object) -> bool:
    return isinstance(value, msgspec.Struct) or bool(field_names(type(value)))


def is_collection(value: object) -> bool:
    return isinstance(value, _COLLECTIONS) and not is_record(value)


def parts_of(value: object) -> Sequence[Any]:
    """Return the values directly inside `value`. Only records and collections have any."""
    if isinstance(value, msgspec.Struct):
        return msgspec.structs.astuple(value)
    if isinstance(value, (tuple, list)):
        return value
    if isinstance(value, _SETS):
        return sorted(value, key=encode_with_sorted_sets)
    if isinstance(value, _MAPPINGS):
        return tuple(value.items())
    return [getattr(value, name) for name in field_names(type(value))]


def compound_parts(value: object) -> list[Any]:
    """Return the parts of `value` without integers, bytes and strings, which a search need not visit."""
    return [part for part in parts_of(value) if not isinstance(part, _SCALARS)]


def named_parts(value: object) -> Iterator[tuple[str, Any]]:
    """Yield each part of `value` with its name: that of its field, or its position, such as "0"."""
    names = field_names(type(value)) or map(str, count())
    return zip(names, parts_of(value), strict=False)


def with_items(collection: Any, items: Iterable[Any]) -> Any:
    """Return a collection of the same type as `collection` that has `items`."""
    if isinstance(collection, dict):
        return dict(items)  # a subclass such as `defaultdict` takes other arguments, and arrives as a `dict` anyway
    return type(collection)(items)


def map_parts(value: Any, change: Callable[[str, Any], Any]) -> Any:
    """Return a copy of `value` with `change(name, part)` for each part, or `value` itself if no part changes."""
    old = dict(named_parts(value))
    new = {name: change(name, part) for name, part in old.items()}
    changes = {name: part for name, part in new.items() if part is not old[name]}
    if not changes:
        return value
    if dataclasses.is_dataclass(value):
        return _with_fields(value, changes)
    if is_record(value):
        return replace(value, **changes)
    return with_items(value, new.values())


def _with_fields(value: Any, changes: dict[str, Any]) -> Any:
    """Copy a dataclass without calling `__init__`, which would refuse or reset the fields that it does not take."""
    changed = copy(value)
    for name, part in changes.items():
        object.__setattr__(changed, name, part)  # also if it is frozen
    return changed


def encode_with_sorted_sets(value: object) -> bytes:
    """Encode `value` in MessagePack, with the items of its sets in the same order in every process."""
    return _encode(_with_sorted_sets(value))


def _with_sorted_sets(value: Any) -> Any:
    if isinstance(value, _SCALARS):
        return value
    if isinstance(value, _SETS):
        return _SortedSet(map(_with_sorted_sets, value))
    return map_parts(value, lambda _, part: _with_sorted_sets(part))


class _SortedSet(frozenset[Any]):
    """A set that the encoder reads in sorted order. Unlike a tuple, it passes a record's own checks of its fields."""

    def __iter__(self) -> Iterator[Any]:
        return iter(sorted(super().__iter__(), key=_encode))
