"""The JSON Schema of a scenario file, generated from the scenario models."""

from typing import Any, Final

from quorbit.scenario.merge.kept_input import INPUT
from quorbit.scenario.merge.origin import TABLE
from quorbit.scenario.models import Scenario

type JsonSchema = dict[str, Any]
"""A JSON Schema, or a part of one: keywords and their values."""
_FORMAT: Final = "The format in which Quorbit has stored this scenario. Only a stored scenario has this key."
_ORIGIN: Final = "The values that Quorbit, and not the user, has chosen. Only a stored scenario has this table."
_INPUT: Final = "What was written, from which an override starts. Only a stored scenario has this table."
_INFERRED: Final = (("CommitteeTable", "on"), ("Follower", "on"), ("Fault", "kind"), ("Fault", "target"))
_RATE: Final = {"type": "number", "exclusiveMinimum": 0}
_TEXT: Final = {"type": "string"}
_REPLICA: Final = {"type": "integer", "minimum": 0}
_REPLICAS: Final = {"type": "array", "items": {"anyOf": [_TEXT, _REPLICA]}}
_SHORT_FORMS: Final[tuple[tuple[str, str, list[JsonSchema]], ...]] = (
    ("Network", "gsl_rate_mbps", [_RATE]),
    ("GroundStationTable", "gsl_rate_mbps", [_RATE]),
    ("CommitteeTable", "cities", [_TEXT, {"type": "array", "items": _TEXT}]),
    ("Fault", "target", [_REPLICA, _REPLICAS]),
    ("Fault", "victims", [_REPLICA, _REPLICAS]),
    ("Client", "to", [_REPLICA]),
)


def scenario_schema() -> JsonSchema:
    """Return the JSON Schema of a scenario file, with each key's meaning, type, range and default."""
    schema: JsonSchema = _simplify_schema(Scenario.model_json_schema())
    schema["properties"]["schema"] = {"type": "string", "description": _FORMAT}
    schema["properties"][TABLE] = {"type": "object", "description": _ORIGIN}
    schema["properties"][INPUT] = {"type": "object", "description": _INPUT}
    _allow_short_forms(schema["$defs"])
    return {"$schema": "https://json-schema.org/draft/2020-12/schema", **schema}


def _allow_short_forms(tables: JsonSchema) -> None:
    """Allow what loading infers or expands before the models see it."""
    for table, key in _INFERRED:
        tables[table]["required"].remove(key)
    for table, key, forms in _SHORT_FORMS:
        entry = tables[table]["properties"][key]
        about = {word: entry.pop(word) for word in ("description", "default") if word in entry}
        tables[table]["properties"][key] = {"anyOf": [*entry.get("anyOf", [entry]), *forms], **about}


def _simplify_schema(schema: object) -> Any:
    """Return a schema without null types, which TOML lacks, and without titles that only repeat a key."""
    if isinstance(schema, list):
        return [_simplify_schema(item) for item in schema if item != {"type": "null"}]
    if not isinstance(schema, dict):
        return schema
    tidy: JsonSchema = {key: _simplify_schema(value) for key, value in schema.items() if not _is_noise(key, value)}
    alternatives = tidy.get("anyOf", ())
    if len(alternatives) == 1:
        del tidy["anyOf"]
        return {**alternatives[0], **tidy}
    return tidy


def _is_noise(key: str, value: object) -> bool:
    return (key == "title" and isinstance(value, str)) or (key == "default" and value is None)
