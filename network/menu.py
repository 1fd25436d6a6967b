"""Menus: whatever a scenario can choose is declared once, by the thing itself, with its name, what it does, and its
keys.

Faults, ways to spread broadcasts, network models and link policies say so in plain data, with the words of this module.
`quorbit.scenario` makes from it the keys' types, checks, schema and reference, and fuzzing draws from it.
"""

from __future__ import annotations

import ast
import inspect
from collections.abc import Callable, Iterator, Mapping
from dataclasses import MISSING, dataclass, field, fields, replace
from functools import cache
from itertools import pairwise
from pathlib import Path
from textwrap import dedent
from typing import Annotated, Literal, TypeVar, get_type_hints

Values = Literal["count", "count or 0", "ms", "ms or 0", "positive share", "file"]
"""Values that a key can hold: whole numbers from 1 or 0, times, a share of 1 above 0, or the path of a file."""

# Types for the fields of rules, each with what its key can hold. A field adds its label:
# `peers: Annotated[FromOne, "Gossip peers"]`.
FromOne = Annotated[int, "count"]
FromZero = Annotated[int, "count or 0"]
TimeNs = Annotated[int, "ms or 0"]
TableFile = Annotated[Path | None, "file"]

_Rules = TypeVar("_Rules")
_NS_PER_MS = 1e6


@dataclass(frozen=True)
class Key:
    """A key of a scenario file that belongs to one thing on a menu."""

    name: str
    """Its name in the file, which ends in its unit."""
    values: Values
    meaning: str
    """A whole sentence for the reference."""
    default: float | None = None
    """Value that holds when the key is left out, if any does."""
    needed: bool = True
    """True if a scenario that chooses the thing must give the key."""
    label: str = field(kw_only=True)
    """Its name in tables and figures, without the unit."""


def described(does: Mapping[str, str]) -> str:
    """Join what the things on a menu do for the reference: "crash: replicas stop. loss: messages vanish."."""
    return " ".join(f"{name}: {what}." for name, what in does.items())


def keys_of(rules: type) -> Iterator[Key]:
    """The keys that the fields of a dataclass of rules stand for, with the docstrings under them as meanings.

    A field `x_ns` is the key `x_ms`: people write milliseconds, and the network counts whole nanoseconds.
    """
    hints, meanings = get_type_hints(rules, include_extras=True), field_docstrings(rules)
    for each in fields(rules):
        values, label = hints[each.name].__metadata__
        assert each.default is not MISSING, "a rule that a scenario leaves out has a default"
        default = each.default / _NS_PER_MS if each.name.endswith("_ns") else each.default
        yield Key(_written(each.name), values, meanings[each.name], default, needed=False, label=label)


def optional(key: Key) -> Key:
    """The key for tables in which others choose more things: only where it is written does it say something."""
    return replace(key, default=None, meaning=f"{key.meaning} When left out, it is {key.default:g}.")


def rules_from(rules: type[_Rules], value: Callable[[str], object]) -> _Rules:
    """The rules that a scenario gives; `value(name)` is what stands under a key, or None."""
    given = {each.name: value(_written(each.name)) for each in fields(rules)}  # type: ignore[arg-type]
    return rules(**{name: _counted(name, found) for name, found in given.items() if found is not None})


def _written(name: str) -> str:
    return f"{name.removesuffix('_ns')}_ms" if name.endswith("_ns") else name


def _counted(name: str, value: object) -> object:
    return round(value * _NS_PER_MS) if name.endswith("_ns") and isinstance(value, int | float) else value


def field_docstring(kind: type, name: str) -> str:
    """The docstring under a field of a class, or of the base that declares it.

    Raises `KeyError` if there is none, and what `field_docstrings` does.
    """
    owner = next(each for each in kind.__mro__ if name in inspect.get_annotations(each))
    return field_docstrings(owner)[name]


@cache
def field_docstrings(kind: type) -> Mapping[str, str]:
    """The docstrings under the fields of a class, each on one line.

    Python keeps them in the source only: raises `OSError` or `TypeError` where that is not at hand.
    """
    (definition,) = ast.parse(dedent(inspect.getsource(kind))).body
    assert isinstance(definition, ast.ClassDef)
    return {
        one.target.id: " ".join(str(other.value.value).split())
        for one, other in pairwise(definition.body)
        if isinstance(one, ast.AnnAssign) and isinstance(one.target, ast.Name)
        if isinstance(other, ast.Expr) and isinstance(other.value, ast.Constant)
    }
