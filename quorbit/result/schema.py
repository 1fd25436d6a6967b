"""Generates the JSON Schema of `result.json` and the page `docs/reference/metrics.md` from the result structs."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from types import NoneType
from typing import Annotated, Final, NamedTuple, TypeGuard, get_args, get_origin

import msgspec

from quorbit.measure.result_structs import OR_INF, SIGNED, AtMost, Beside, Better, OutOf, ReportPart, Source, Unit
from quorbit.measure.statistics import Rate, Summary
from quorbit.network.key_declarations import field_docstrings
from quorbit.node.external.lines import replica_schema
from quorbit.result.columns import COLUMNS
from quorbit.result.model import TABLES, Result
from quorbit.scenario.reference import JsonSchema, scenario_schema

_BLOCKS: Final = (
    "A block's times are measured from the moment its proposer's host takes the proposal, before signing. A block's "
    "live replicas are those that are honest and up at that moment. The proposer receives the block at time 0."
)
_INTRODUCTION: Final = f"""\
# What every number of a result means

These are the keys of `result.json`, and the attributes of a `Result` in Python: `result.consensus.finality_ms.p50`.
In a key, `*` stands for any name and `[]` for any entry of a list. A link's `from` and `to` are the attributes `source`
and `target`, because `from` is a Python keyword.

{_BLOCKS}

Under `mysticeti` and `autobahn` all replicas propose at once, and agree on the order of the blocks later. That order is
the chain in a result:

- A block's parent is the block that was committed before it, and its height is its number in the order. A block that
  no replica has committed has height 0, and is neither stale nor a fork.
- `view` is the block's round, or its number among the batches of its replica.
- Transactions go to replicas in turn, and each replica proposes its own.
- Under `mysticeti` the zero-load bound ends when the first leader's block above this block can be final. The related
  protocols that `family` can choose have no bound. Under `autobahn` the bound is for the best case, in which a leader
  can propose the block as soon as it has the block.

A *summary* is {{count, mean, p50, p90, p99, max}}; a percentile of m values is the ⌈p·m⌉-th smallest. A *rate* is
{{value, low, high, count, of}}. `low` and `high` are the ends of its 95 % interval (Wilson's). If theory expects a
value, the rate also has `predicted`. The column *better* says whether studies rank lower or higher values first.
"""
_TABLES: Final = """\
## The tables

A run's folder has a Parquet file for each table. In Python each table is an attribute of the `Result`, such as
`result.blocks`, and is a pyarrow table. After `pip install "quorbit[notebook]"` its `to_pandas()` works as well.
Times are integer nanoseconds since the start of the run. The metadata of each file has the run's title, question,
expectation and digest, the format of the run's folder (`schema`) and the release that wrote it (`quorbit`).
"""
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

    @property
    def type_name(self) -> str:
        """The key's type as the documentation shows it, such as "number or null"."""
        name = _NAMES.get(self.type) or ("array" if get_origin(self.type) is Sequence else "object")
        return name + " or inf" * self.infinite + " or null" * self.nullable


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
            type=kinds[0],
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
        if _is_expandable(inner):
            for child in all_keys(inner, f"{path}."):
                # Measurements inherit the unit of their parent key; counts do not.
                measured = child.type in (float, Summary) and not child.unit
                yield child._replace(
                    unit=definition.unit if measured else child.unit,
                    better=definition.better if child.better is None else child.better,
                    limit=child.limit or definition.limit,
                )


def _is_expandable(kind: object) -> TypeGuard[type[ReportPart]]:
    return isinstance(kind, type) and issubclass(kind, ReportPart) and kind not in (Summary, Rate)


# JSON Schema


def result_schema() -> JsonSchema:
    """Return the JSON Schema of `result.json`. Each key's description has its definition and source."""
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "description": _BLOCKS,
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
    if _is_expandable(kind):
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


# docs/reference/metrics.md


def metrics_markdown() -> str:
    """Generate the text of `docs/reference/metrics.md`."""
    parts = [definition for definition in definitions(Result) if _is_expandable(definition.type)]
    names = tuple(f"{part.key}." for part in parts)
    keys = [key for key in all_keys() if key.key not in {part.key for part in parts}]
    sections = [_INTRODUCTION, _format_section("The run", "", [key for key in keys if not key.key.startswith(names)])]
    for part in parts:
        own = [key for key in keys if key.key.startswith(f"{part.key}.")]
        sections.append(_format_section(f"`{part.key}`", f"{part.meaning}\n\n", own))
    return "\n".join([*sections, _TABLES, *(_format_columns(table) for table in definitions(Result, tables=True))])


def _format_columns(table: Definition) -> str:
    """Format the Markdown section that lists the columns of one table."""
    rows = [f"| `{name}` | {meaning} |" for name, meaning in COLUMNS[table.key].items()]
    return "\n".join([f"### `{table.key}`\n\n{table.meaning}\n", "| column | meaning |", "|---|---|", *rows, ""])


def _format_section(title: str, text: str, keys: Sequence[Definition]) -> str:
    lines = ["| key | type | unit | better | meaning | source |", "|---|---|---|---|---|---|"]
    for key in keys:
        better = key.better if key.type in (int, float, Summary, Rate) else ""
        row = f"| `{key.key}` | {key.type_name} | {key.unit} | {better} | {key.meaning} | {_escape_cell(key.source)} |"
        lines.append(row.replace("  ", " "))
    return f"## {title}\n\n{text}" + "\n".join(lines) + "\n"


def _escape_cell(text: str) -> str:
    return text.replace("|", "\\|")
