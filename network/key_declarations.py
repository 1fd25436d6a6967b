"""Tools with which a feature declares its scenario keys next to its own code.

Each fault, broadcast method, network model and link policy declares a name, a description and its keys as plain data.
From these declarations, `quorbit.scenario` derives types, validation, the schema and the reference pages. The fuzzer
reads them too.
"""

import ast
import inspect
import linecache
from annotationlib import Format, get_annotations
from collections.abc import Callable, Iterator, Mapping
from copy import replace
from dataclasses import MISSING, dataclass, field, fields
from functools import cache, lru_cache
from itertools import pairwise
from pathlib import Path
from textwrap import dedent
from typing import Annotated, Literal, get_type_hints

Values = Literal["count", "count or 0", "ms", "ms or 0", "positive share", "file"]
"""The kinds of value that a key can hold: integers from 1 or 0, times, a fraction in (0, 1], or a file path."""

# Field types for dataclasses of rules, annotated with their kind of value. A field adds its label: `peers:
# Annotated[FromOne, "Gossip peers"]`.
FromOne = Annotated[int, "count"]
FromZero = Annotated[int, "count or 0"]
TimeNs = Annotated[int, "ms or 0"]
OptionalTimeNs = Annotated[int | None, "ms or 0"]
TableFile = Annotated[Path | None, "file"]

_NS_PER_MS = 1e6


@dataclass(frozen=True)
class Key:
    """A feature's setting in a scenario file: its name, allowed values, default and description."""

    name: str
    """The key's name in a scenario file, ending in its unit."""
    values: Values
    meaning: str
    """A complete sentence that describes the key on the reference page."""
    default: float | None = None
    """The value used when the key is omitted, or None if there is no default."""
    needed: bool = True
    """True if a scenario that selects the option must set this key."""
    label: str = field(kw_only=True)
    """The key's name in tables and figures, without the unit."""
    example: str = field(default="", kw_only=True)
    """A value in TOML, if the key is one of the usual ones of its table."""


def described(does: Mapping[str, str]) -> str:
    """Format options and their descriptions as one text, such as "crash: replicas stop. loss: messages vanish"."""
    return " ".join(f"{name}: {what}." for name, what in does.items())


def keys_of(rules: type) -> Iterator[Key]:
    """Yield a scenario key for each field of the dataclass `rules`. The field's docstring becomes the description.

    A field `x_ns` becomes the key `x_ms`, because scenarios use milliseconds.
    """
    hints, meanings = get_type_hints(rules, include_extras=True), field_docstrings(rules)
    for each in fields(rules):
        values, label = hints[each.name].__metadata__
        assert each.default is not MISSING, "a rule that a scenario leaves out has a default"
        is_time = each.name.endswith("_ns") and each.default is not None
        default = each.default / _NS_PER_MS if is_time else each.default
        yield Key(_key_name(each.name), values, meanings[each.name], default, needed=False, label=label)


def optional(key: Key) -> Key:
    """Return a copy of `key` whose default is None, so that callers can tell whether a scenario set the key.

    The original default is appended to the key's description.
    """
    return replace(key, default=None, meaning=f"{key.meaning} When left out, it is {key.default:g}.")


def rules_from[Rules](rules: type[Rules], value: Callable[[str], object]) -> Rules:
    """Create an instance of the settings dataclass `rules`, with its fields read from a scenario.

    `value(name)` must return the scenario's value for the key `name`. If that is None, the field keeps its default.
    """
    given = {each.name: value(_key_name(each.name)) for each in fields(rules)}  # type: ignore[arg-type]
    return rules(**{name: _field_value(name, found) for name, found in given.items() if found is not None})


def _key_name(name: str) -> str:
    return f"{name.removesuffix('_ns')}_ms" if name.endswith("_ns") else name


def _field_value(name: str, value: object) -> object:
    return round(value * _NS_PER_MS) if name.endswith("_ns") and isinstance(value, int | float) else value


def field_docstring(kind: type, name: str) -> str:
    """Return the docstring of the field `name` in the class `kind`. The field may be inherited.

    Raises KeyError if the field has no docstring. Raises OSError or TypeError if the source code is unavailable.
    """
    return field_docstrings(declaring_class(kind, name))[name]


def declaring_class(kind: type, name: str) -> type:
    """Return the first among `kind` and its bases that annotates the field `name`, or else `kind`."""
    return next((each for each in kind.__mro__ if name in _annotated_names(each)), kind)


@lru_cache(maxsize=32)  # bounded, because each run of a study has new classes of the user's
def _annotated_names(kind: type) -> frozenset[str]:
    # Annotations as strings are not evaluated, so they load no lazy import and may name what does not exist.
    return frozenset(get_annotations(kind, format=Format.STRING))


@cache
def field_docstrings(kind: type) -> Mapping[str, str]:
    """Return the docstrings of a class's fields by name, each joined into one line.

    They are parsed from the source code. Raises OSError or TypeError if that is unavailable.
    """
    (definition,) = ast.parse(_class_source(kind)).body
    assert isinstance(definition, ast.ClassDef)
    return {
        one.target.id: " ".join(str(other.value.value).split())
        for one, other in pairwise(definition.body)
        if isinstance(one, ast.AnnAssign) and isinstance(one.target, ast.Name)
        if isinstance(other, ast.Expr) and isinstance(other.value, ast.Constant)
    }


def _class_source(kind: type) -> str:
    """Return the source of a class. Unlike `inspect.getsource`, this avoids parsing its whole module."""
    lines, heads = linecache.getlines(inspect.getfile(kind)), tuple(f"class {kind.__qualname__}{end}" for end in "(:")
    found = [number for number, line in enumerate(lines) if line.startswith(heads)]
    return "".join(inspect.getblock(lines[found[0] :])) if len(found) == 1 else dedent(inspect.getsource(kind))
