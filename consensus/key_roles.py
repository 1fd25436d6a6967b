"""How `quorbit sweep --sensitivity` accounts for a scenario key or a protocol parameter, and when it applies.

Each declares one role in its annotation, as in `window: Annotated[int, Refines("Pacing")]`, so that no setting decides
an answer unseen. The role of a table applies to those of its keys that have none. A key that belongs to a part that
can be switched off also declares what it `Needs`.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final, NamedTuple

import msgspec

from quorbit.consensus.type_hints import Hint, read_hint


@dataclass(frozen=True)
class Varied:
    """An alternative to the assumption `topic` sets the key. `quorbit.scenario.assumptions` has the topics."""

    topic: str


@dataclass(frozen=True)
class Refines:
    """The key is a detail of the assumption `topic`, whose alternatives change that part of the model as a whole."""

    topic: str


@dataclass(frozen=True)
class Small:
    """The key's effect is small: `make validate` measures it with the value `tried`, written as after `--set`."""

    tried: str


@dataclass(frozen=True)
class Exempt:
    """The key is no assumption."""

    reason: str


Role = Varied | Refines | Small | Exempt

QUESTION: Final = Exempt("states the question")
PROTOCOL_RULE: Final = Exempt("selects the protocol or one of its rules")
DRAWN: Final = Exempt("repetitions draw it")
DESCRIPTION: Final = Exempt("only names or describes")
REAL_PROCESSES: Final = Exempt("only for real processes")


@dataclass(frozen=True)
class Needs:
    """A condition without which a key, or every key of a table, has no effect. A user who writes the key is warned."""

    holds: Callable[[Any, Any], object]
    """Gets the table that has the key, and the scenario's `UsedParts`. For an array of tables it gets each entry."""
    otherwise: str | Callable[[Any], str]
    """The words after "KEY has no effect", with the remedy; or a function that makes them from the `UsedParts`."""
    outranked: bool = False
    """True if other keys take this one's place. Then an override loses something even if it sets the default."""


class Parameter(NamedTuple):
    """A field of a protocol's `Parameters`."""

    name: str
    type: Any
    """The type as it is written, to which msgspec converts a scenario's value."""
    hint: Hint
    default: object
    role: Role | None
    needs: tuple[Needs, ...]


def needs_among(marks: Iterable[object]) -> tuple[Needs, ...]:
    return tuple(mark for mark in marks if isinstance(mark, Needs))


def role_among(marks: Iterable[object]) -> Role | None:
    """Return the role among the marks of an annotation, or None if there is none."""
    return next((mark for mark in marks if isinstance(mark, Role)), None)


@lru_cache(maxsize=32)  # bounded, because each run of a study has new classes of the user's
def list_parameters(parameters: type[msgspec.Struct]) -> tuple[Parameter, ...]:
    return tuple(map(_read_parameter, msgspec.structs.fields(parameters)))


def _read_parameter(field: msgspec.structs.FieldInfo) -> Parameter:
    hint = read_hint(field.type)
    return Parameter(
        name=field.name,
        type=field.type,
        hint=hint,
        default=field.default,
        role=role_among(hint.marks),
        needs=needs_among(hint.marks),
    )
