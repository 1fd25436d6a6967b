"""The one reader of type hints, so that no other code needs to know the ways in which a user can spell a type.

With `type Slot = Annotated[float, PACE]`, the hints `Slot | None`, `Optional["Slot"]` and
`Annotated[float | None, PACE]` all read as an optional `float` with the mark `PACE`.

A name that is imported lazily gets loaded. One that exists only under `TYPE_CHECKING` reads as a `ForwardRef`.
"""

from annotationlib import Format, call_evaluate_function
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Set
from copy import replace
from dataclasses import dataclass
from functools import cached_property
from inspect import isabstract
from types import NoneType, get_original_bases
from typing import (
    Annotated,
    Any,
    Final,
    Generic,
    Literal,
    NewType,
    Protocol,
    TypeAliasType,
    TypeVar,
    Union,
    get_args,
    get_origin,
    get_type_hints,
    is_typeddict,
)

import msgspec

from quorbit.consensus.message_parts import field_names

_SCALARS: Final = (int, float, str, bytes, bytearray, memoryview)


@dataclass(frozen=True)
class Hint:
    """What a type hint means. Inner hints are read on demand, so an alias may refer to itself."""

    type: Any
    """The type without aliases, marks and `| None` around it, such as `tuple[Vote, ...]`."""
    marks: tuple[object, ...] = ()
    """The values that `Annotated` has attached."""
    is_optional: bool = False

    @cached_property
    def kind(self) -> Any:
        """The type without its arguments, such as `tuple`, `Union`, `Literal`, `Vote` or `View`."""
        return get_origin(self.type) or self.type

    @cached_property
    def arguments(self) -> tuple[Hint, ...]:
        """The hints within the brackets, or the alternatives of a union."""
        written = () if self.kind is Literal else get_args(self.type)
        return tuple(read_hint(each) for each in written if each is not Ellipsis)

    @property
    def alternatives(self) -> tuple[Hint, ...]:
        """The alternatives of a union other than None, or else just this hint."""
        return self.arguments if self.kind is Union else (self,)

    @property
    def choices(self) -> tuple[Any, ...]:
        """The values of a `Literal`. Other types have none."""
        if self.kind is Union and all(each.choices for each in self.arguments):
            return tuple(*each.choices for each in self.arguments)
        return get_args(self.type) if self.kind is Literal else ()

    def is_subclass(self, base: Any) -> bool:
        return isinstance(self.kind, type) and issubclass(self.kind, base)

    @cached_property
    def is_record(self) -> bool:
        """True for a class with named fields: a struct, a dataclass, a named tuple or a `TypedDict`."""
        if not isinstance(self.kind, type):
            return False
        return self.is_subclass(msgspec.Struct) or is_typeddict(self.kind) or bool(field_names(self.kind))

    @cached_property
    def is_fixed_tuple(self) -> bool:
        """True for a tuple with one type for each position, such as `tuple[ReplicaId, Vote]`."""
        written = get_args(self.type)
        return self.kind is tuple and bool(written) and written[-1] is not Ellipsis

    @cached_property
    def item(self) -> Hint | None:
        """The type of the items of a collection of any length, or else None. Those of a mapping are pairs."""
        if not self.is_subclass(Collection) or self.is_subclass(_SCALARS) or self.is_record or self.is_fixed_tuple:
            return None
        if not self.arguments:
            return Hint(Any)
        if self.is_subclass(Mapping):
            return Hint(tuple[*get_args(self.type)])  # type: ignore[misc]
        return self.arguments[0]

    def collect(self, items: Iterable[Any]) -> Any:
        """Return a collection of this type with `items`. An abstract type gives the class that msgspec decodes."""
        if not isabstract(self.kind):
            return self.kind(items)
        if self.is_subclass(Mapping):
            return dict(items)
        return set(items) if self.is_subclass(Set) else list(items)


def read_hint(written: Any) -> Hint:
    """Read a type hint, through any aliases, marks and `| None` around it."""
    origin, arguments = get_origin(written), get_args(written)
    if isinstance(origin or written, TypeAliasType):
        return read_hint(_alias_value(origin or written, arguments))
    if origin is Annotated or origin is Final:
        inner = read_hint(arguments[0])
        return replace(inner, marks=(*inner.marks, *arguments[1:]))
    if origin is Union:
        return _read_union(arguments)
    # A new type of a scalar, such as `View`, has a meaning of its own. Any other is only a further name.
    if isinstance(written, NewType) and written.__supertype__ not in _SCALARS:
        return read_hint(written.__supertype__)
    return Hint(NoneType if written is None else written)


def _read_union(written: Iterable[Any]) -> Hint:
    members = [read_hint(each) for each in written]
    alternatives = [*member.alternatives for member in members]
    types = [each.type for each in alternatives if each.type is not NoneType]
    return Hint(
        type=Union[*types] if types else NoneType,
        marks=tuple(*member.marks for member in members),
        is_optional=any(member.is_optional or member.type is NoneType for member in members),
    )


def _alias_value(alias: TypeAliasType, arguments: tuple[Any, ...]) -> Any:
    value = call_evaluate_function(alias.evaluate_value, Format.FORWARDREF, owner=alias)
    return _substitute(value, dict(zip(alias.__type_params__, arguments, strict=False)))


def _substitute(written: Any, values: Mapping[Any, Any]) -> Any:
    """Replace the type variables in a hint with their `values`."""
    if isinstance(written, TypeVar):
        return values.get(written, written)
    variables = written.__parameters__ if get_origin(written) and hasattr(written, "__parameters__") else ()
    if not any(each in values for each in variables):
        return written
    return written[*(values.get(each, each) for each in variables)]


def field_hints(record: Any) -> dict[str, Hint]:
    """Read the hints of the fields of a class of records, which may have arguments, as in `Signed[Vote]`."""
    kind = get_origin(record) or record
    written = get_type_hints(kind, include_extras=True, format=Format.FORWARDREF)
    values = _type_variables(record)
    names = written if is_typeddict(kind) else field_names(kind)
    return {name: read_hint(_substitute(written.get(name, Any), values)) for name in names}


def _type_variables(record: Any) -> dict[Any, Any]:
    """Return the value of each type variable that a class or one of its bases has bound."""
    kind = get_origin(record) or record
    if not isinstance(kind, type):  # `NamedTuple` and `TypedDict` stand among the bases, but are functions
        return {}
    own = dict(zip(getattr(kind, "__parameters__", ()), get_args(record), strict=False))
    bases = [base for base in get_original_bases(kind) if get_origin(base) not in (Generic, Protocol)]
    inherited = {**_type_variables(_substitute(base, own)) for base in bases}
    return inherited | own


def return_hint(function: Callable[..., object]) -> Hint:
    """Read the hint of a function's result; `Any` if it has none."""
    written = get_type_hints(function, include_extras=True, format=Format.FORWARDREF)
    return read_hint(written.get("return", Any))


def hints_within(hints: Iterable[Hint], fields_of: Callable[[Any], Mapping[str, Hint]] = field_hints) -> Iterator[Hint]:
    """Yield `hints` and all that are nested in them, each type once, depth first and from the last to the first.

    `fields_of` gives the fields of a record that the search enters.
    """
    waiting = list(hints)
    seen: list[Any] = []  # a mark within a type need not be hashable
    while waiting:
        hint = waiting.pop()
        if hint.type not in seen:
            seen.append(hint.type)
            yield hint
            waiting += fields_of(hint.type).values() if hint.is_record else hint.arguments
