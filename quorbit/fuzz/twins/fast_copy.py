"""Copies of the menu's state machines in the middle of a run, so that runs that begin alike need to begin only once.

`copy.deepcopy` would do too, but takes longer than playing on from the start. This knows what our protocols keep, and
no more: objects that are their attributes, plain containers, and values that never change. Whoever writes a protocol
elsewhere may keep anything: theirs are not copied.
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

from quorbit.consensus.bounded import BoundedDict

Memo = dict[int, Any]
"""Copies made so far, by the identity of the original. Only objects are looked up: no two of them share a container."""

_SHARED: set[type] = {int, float, bool, str, bytes, frozenset, type(None), Random}
"""Types whose values never change. No protocol with views draws by chance: their generators stay as they are."""
_all_shared = _SHARED.issuperset

Value = TypeVar("Value")
Key = TypeVar("Key")


def copied(value: Value, memo: Memo) -> Value:
    """A copy that shares only what never changes, and objects that `memo` has already."""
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
        # Rounds, and the parts of Byzantine replicas, of which only the count of misbehaviours changes.
        return True
    parameters = getattr(kind, "__dataclass_params__", None)
    return issubclass(kind, type) or (is_dataclass(kind) and parameters is not None and parameters.frozen)


def _dict(value: dict[Key, Value], memo: Memo) -> dict[Key, Value]:
    if _all_shared(map(type, value.values())):
        return value.copy()
    return {key: each if type(each) in _SHARED else copied(each, memo) for key, each in value.items()}


def _bounded(value: BoundedDict[Key, Value], memo: Memo) -> BoundedDict[Key, Value]:
    copy: BoundedDict[Key, Value] = BoundedDict(value.limit)
    copy.update(_dict(value, memo))
    return copy


def _list(value: list[Value], memo: Memo) -> list[Value]:
    return value.copy() if _all_shared(map(type, value)) else [copied(each, memo) for each in value]


def _deque(value: deque[Value], memo: Memo) -> deque[Value]:
    return value.copy() if _all_shared(map(type, value)) else deque([copied(each, memo) for each in value])


def _tuple(value: tuple[Value, ...], memo: Memo) -> tuple[Value, ...]:
    return value if _all_shared(map(type, value)) else tuple([copied(each, memo) for each in value])


def _set(value: set[Value], memo: Memo) -> set[Value]:
    """Copy a set; its members never change, because nothing else that our protocols keep is hashable."""
    return value.copy()


def _method(value: MethodType, memo: Memo) -> MethodType:
    return MethodType(value.__func__, copied(value.__self__, memo))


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
            setattr(new, name, copied(getattr(value, name), memo))
    if has_dict:
        # One by one: an object whose dictionary has been asked for is slower to read ever after.
        for name, each in value.__dict__.items():
            setattr(new, name, each if type(each) in _SHARED else copied(each, memo))
    return new


@cache
def _attributes(kind: type) -> tuple[tuple[str, ...], bool]:
    """The names of a class's slots, and whether its objects have a dictionary too."""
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
