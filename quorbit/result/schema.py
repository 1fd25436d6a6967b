"""Generates the JSON Schema of `result.json` from the result structs."""

import json
from collections.abc import Iterator, Mapping, Sequence
from types import NoneType
from typing import Annotated, Final, Literal, NamedTuple, TypeGuard, get_args, get_origin

import msgspec

from quorbit.measure.result_structs import (
    OR_INF,
    OUTPUT,
    SIGNED,
    AtMost,
    Beside,
    Better,
    OutOf,
    ReportPart,
    Source,
    Unit,
)
from quorbit.measure.statistics import Rate, Summary
from quorbit.network.key_declarations import field_docstrings
from quorbit.node.external.lines import replica_schema
from quorbit.result.model import TABLES, Result
from quorbit.scenario.reference import JsonSchema, scenario_schema

BLOCK_TIMES: Final = (
    "A block's times are measured from the moment its proposer's host takes the proposal, before signing. A block's "
    "live replicas are those that are honest and up at that moment. The proposer receives the block at time 0."
)
_NAMES: Final[dict[object, str]] = {
    int: "integer",
    float: "number",
    str: "string",
    bool: "boolean",
    Summary: "summary",
    Rate: "rate",
}


class Definition(NamedTuple):
    """The meaning of one key of a result."""

    key: str
    type: object
    """Type of its values, without None."""
    nullable: bool
    optional: bool
    """True if some runs do not have the key."""
    unit: str
    meaning: str
    source: str
    infinite: bool
    better: str | None
    """Which values are better: "less", "more", or "" for neither. None if no annotation says."""
    limit: AtMost | None
    signed: bool
    among: tuple[OutOf, ...]
    is_output: bool

    @property
    def type_name(self) -> str:
        """The key's type as the documentation shows it, such as "number or null"."""
        name = _NAMES.get(self.type) or ("array" if get_origin(self.type) is Sequence else "object")
        if self.infinite:
            name += " or inf"
        if self.nullable:
            name += " or null"
        return name


def definitions(part: type[ReportPart], *, tables: bool = False) -> Iterator[Definition]:
    """Yield the definition (key, type, unit and meaning) of each attribute of the result struct `part`, in order.

    If `part` is `Result`, its tables are skipped by default. Pass `tables=True` to get only the tables.
    """
    meanings = field_docstrings(part)
    for field in msgspec.structs.fields(part):
        if part is Result and (field.name in TABLES) != tables:
            continue
        hint, *marks = get_args(field.type) if get_origin(field.type) is Annotated else (field.type,)
        kinds = [kind for kind in get_args(hint) if kind is not NoneType] if NoneType in get_args(hint) else [hint]
        optional = field.default is None
        yield Definition(
            key=field.encode_name,
            type=type(get_args(kinds[0])[0]) if get_origin(kinds[0]) is Literal else kinds[0],
            nullable=NoneType in get_args(hint) and (not optional or any(isinstance(mark, Beside) for mark in marks)),
            optional=optional,
            unit=next((mark.symbol for mark in marks if isinstance(mark, Unit)), ""),
            meaning=meanings[field.name],
            source=next((mark.citation for mark in marks if isinstance(mark, Source)), ""),
            infinite=OR_INF in marks,
            better=next((mark.which for mark in marks if isinstance(mark, Better)), None),
            limit=next((mark for mark in marks if isinstance(mark, AtMost)), None),
            signed=SIGNED in marks,
            among=tuple(mark for mark in marks if isinstance(mark, OutOf)),
            is_output=OUTPUT in marks,
        )


def all_keys(part: type[ReportPart] = Result, above: str = "") -> Iterator[Definition]:
    """Yield the definitions of all keys of the result struct `part`, including nested keys with their dotted paths.

    `above` is a prefix for all paths. The inner keys of `Summary` and `Rate` values are not listed.
    """
    for definition in definitions(part):
        qualified = definition._replace(key=above + definition.key)
        yield qualified
        inner, path = definition.type, qualified.key
        while get_origin(inner) in (Mapping, Sequence):
            path += ".*" if get_origin(inner) is Mapping else "[]"
            inner = get_args(inner)[-1]
        if is_expandable(inner):
            for child in all_keys(inner, f"{path}."):
                # Measurements inherit the unit of their parent key; counts do not.
                measured = child.type in (float, Summary) and not child.unit
                yield child._replace(
                    unit=definition.unit if measured else child.unit,
                    better=definition.better if child.better is None else child.better,
                    limit=child.limit or definition.limit,
                )


def is_expandable(kind: object) -> TypeGuard[type[ReportPart]]:
    return isinstance(kind, type) and issubclass(kind, ReportPart) and kind not in (Summary, Rate)


# JSON Schema


def result_schema() -> JsonSchema:
    """Return the JSON Schema of `result.json`. Each key's description has its definition and source."""
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "description": BLOCK_TIMES,
        **_object_schema(Result),
        "$defs": {"summary": _object_schema(Summary), "rate": _object_schema(Rate)},
    }


def _object_schema(part: type[ReportPart]) -> JsonSchema:
    found = list(definitions(part))
    return {
        "type": "object",
        "properties": {definition.key: _property(definition) for definition in found},
        "required": [definition.key for definition in found if not definition.optional],
    }


def _property(definition: Definition) -> JsonSchema:
    unit = f" [{definition.unit}]" if definition.unit else ""
    source = f" Source: {definition.source}." if definition.source else ""
    alternatives = [_schema_of(definition.type)]
    if definition.infinite:
        alternatives.append({"const": "inf"})
    if definition.nullable:
        alternatives.append({"type": "null"})
    allowed = alternatives[0] if len(alternatives) == 1 else {"anyOf": alternatives}
    return {**allowed, "description": f"{definition.meaning}{unit}{source}"}


def _schema_of(kind: object) -> JsonSchema:
    if kind in (Summary, Rate):
        return {"$ref": f"#/$defs/{_NAMES[kind]}"}
    if kind in _NAMES:
        return {"type": _NAMES[kind]}
    if is_expandable(kind):
        return _object_schema(kind)
    if get_origin(kind) is Mapping:
        return {"type": "object", "additionalProperties": _schema_of(get_args(kind)[1])}
    if get_origin(kind) in (Sequence, tuple):
        return {"type": "array", "items": _schema_of(get_args(kind)[0])}
    if NoneType in get_args(kind):
        return {"anyOf": [_schema_of(get_args(kind)[0]), {"type": "null"}]}
    return {"type": "object"}


SCHEMAS: Final = {"scenario": scenario_schema, "result": result_schema, "replica": replica_schema}
"""The schemas that `quorbit schema` prints, by name."""


def schema_text(which: str | None) -> str:
    """Return the named schema as JSON text, or all schemas if `which` is None. Raises KeyError for an unknown name."""
    found = SCHEMAS[which]() if which is not None else {name: schema() for name, schema in SCHEMAS.items()}
    return json.dumps(found, indent=2, ensure_ascii=False)
