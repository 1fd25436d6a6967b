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


def scenario_schema() -> JsonSchema:
    """Return the JSON Schema of a scenario file, with each key's meaning, type, range and default."""
    schema: JsonSchema = _simplify_schema(Scenario.model_json_schema())
    schema["properties"]["schema"] = {"type": "string", "description": _FORMAT}
    schema["properties"][TABLE] = {"type": "object", "description": _ORIGIN}
    schema["properties"][INPUT] = {"type": "object", "description": _INPUT}
    for table in ("Network", "GroundStationTable"):  # loading expands the number before the models see it
        rates = schema["$defs"][table]["properties"]["gsl_rate_mbps"]
        rates["anyOf"] = [{"$ref": rates.pop("$ref")}, {"type": "number", "exclusiveMinimum": 0}]
    return {"$schema": "https://json-schema.org/draft/2020-12/schema", **schema}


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
