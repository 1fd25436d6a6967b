"""A fast deep copy of the built-in protocols' replicas, so that Twins schedules with a common prefix can share its
simulation.

`copy.deepcopy` is slower than replaying from the start. This module handles only the state that the built-in protocols
keep: objects with attributes, plain containers and immutable values. A user's protocol may keep other state, so it is
never copied.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import is_dataclass
from functools import cache
from random import Random
from types import MethodType
from typing import Any, TypeVar

import msgspec

from quorbit.consensus.bounded_dict import BoundedDict

Memo = dict[int, Any]
"""The copies made so far, by `id()` of the original. Containers are not memoised, because no two objects share one."""

_SHARED: set[type] = {int, float, bool, str, bytes, frozenset, type(None), Random}
"""The types whose values are shared instead of copied. All are immutable except `Random`, which no protocol with Twins
schedules uses."""
_all_shared = _SHARED.issuperset

Value = TypeVar("Value")
Key = TypeVar("Key")


def deep_copy(value: Value, memo: Memo) -> Value:
    """Return a deep copy of `value`. Immutable values are shared, and objects found in `memo` are not copied again."""
    kind = type(value)
    if kind in _SHARED:
        return value
    copier = _COPIERS.get(kind)
    if copier is None:
        if _never_changes(kind):
            _SHARED.add(kind)
            return value
        copier = _COPIERS[kind] = _object
    copy: Value = copier(value, memo)
    return copy


def _never_changes(kind: type) -> bool:
    if issubclass(kind, msgspec.Struct):
        return bool(kind.__struct_config__.frozen)
    if issubclass(kind, tuple) and hasattr(kind, "_fields"):
        # Named tuples: `Round`, and the `Part` of a Byzantine replica, in which only a counter changes.
        return True
    parameters = getattr(kind, "__dataclass_params__", None)
    return issubclass(kind, type) or (is_dataclass(kind) and parameters is not None and parameters.frozen)


def _dict(value: dict[Key, Value], memo: Memo) -> dict[Key, Value]:
    if _all_shared(map(type, value.values())):
        return value.copy()
    return {key: each if type(each) in _SHARED else deep_copy(each, memo) for key, each in value.items()}


def _bounded(value: BoundedDict[Key, Value], memo: Memo) -> BoundedDict[Key, Value]:
    copy: BoundedDict[Key, Value] = BoundedDict(value.limit)
    for key, each in value.items():
        copy[key] = deep_copy(each, memo)
    return copy


def _list(value: list[Value], memo: Memo) -> list[Value]:
    return value.copy() if _all_shared(map(type, value)) else [deep_copy(each, memo) for each in value]


def _deque(value: deque[Value], memo: Memo) -> deque[Value]:
    return value.copy() if _all_shared(map(type, value)) else deque([deep_copy(each, memo) for each in value])


def _tuple(value: tuple[Value, ...], memo: Memo) -> tuple[Value, ...]:
    return value if _all_shared(map(type, value)) else tuple([deep_copy(each, memo) for each in value])


def _set(value: set[Value], memo: Memo) -> set[Value]:
    """Return a shallow copy of a set. That suffices, because all hashable state of the built-in protocols is
    immutable."""
    return value.copy()


def _method(value: MethodType, memo: Memo) -> MethodType:
    return MethodType(value.__func__, deep_copy(value.__self__, memo))


def _object(value: Value, memo: Memo) -> Value:
    known: Value | None = memo.get(id(value))
    if known is not None:
        return known
    kind: type = type(value)
    new: Value = object.__new__(kind)
    memo[id(value)] = new
    slots, has_dict = _attributes(kind)
    for name in slots:
        if hasattr(value, name):
            setattr(new, name, deep_copy(getattr(value, name), memo))
    if has_dict:
        # Set attributes one by one: accessing the copy's `__dict__` would slow down all later attribute reads.
        for name, each in value.__dict__.items():
            setattr(new, name, each if type(each) in _SHARED else deep_copy(each, memo))
    return new


@cache
def _attributes(kind: type) -> tuple[tuple[str, ...], bool]:
    """Return the slot names of the class `kind`, and whether its instances also have a `__dict__`."""
    return tuple(name for base in kind.__mro__ for name in base.__dict__.get("__slots__", ())), kind.__dictoffset__ != 0


_COPIERS: dict[type, Callable[..., Any]] = {
    dict: _dict,
    BoundedDict: _bounded,
    list: _list,
    deque: _deque,
    tuple: _tuple,
    set: _set,
    MethodType: _method,
}
