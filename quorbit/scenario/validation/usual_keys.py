"""Lists the usual keys of a table for an error message, each with a value and a few words."""

from collections.abc import Iterator, Mapping

from quorbit.node.protocol_registry import BUILT_IN
from quorbit.scenario.base import Table
from quorbit.scenario.checks.faults import KINDS_BY_KEY
from quorbit.scenario.checks.protocol import parameters_of
from quorbit.scenario.fault_kinds import FAULTS
from quorbit.scenario.labels import Holds, find_label, usual_of, without_unit
from quorbit.scenario.models import Consensus, Fault, Scenario
from quorbit.scenario.validation.table_types import inner_tables, key_types, table_in_array


def table_header(name: str) -> str:
    """Return the line that begins one of a scenario's tables: `[network]` or `[[fault]]`."""
    return f"[[{name}]]" if table_in_array(key_types(Scenario)[name]) else f"[{name}]"


def possible_keys(model: type[Table], keys: Mapping[str, object]) -> list[str]:
    """Return the names of a table's keys. Those of a fault depend on the kind that its written `keys` name."""
    if model is not Fault:
        return list(model.model_fields)
    kind = _kind_among(keys)
    return [name for name in model.model_fields if name not in KINDS_BY_KEY or kind in KINDS_BY_KEY[name]]


def list_usual_keys(model: type[Table], keys: Mapping[str, object]) -> tuple[str, tuple[str, ...]]:
    """Return a heading, and a line for each usual key of a table in which the user has written `keys`."""
    usual = list(_describe_usual(model, keys))
    if not usual:
        return "keys here:", tuple(name + _explain(model, name) for name in model.model_fields)
    if model is Scenario:
        usual += [_summarise(name) for name in model.model_fields if _inner(model, name)]
    protocol = str(keys.get("protocol", Consensus.model_fields["protocol"].default))
    if model is Consensus and protocol in BUILT_IN:
        usual += [f"parameters.{name} (of {protocol})" for name in parameters_of(protocol)]
    return "usual keys here:", tuple(usual)


def _describe_usual(model: type[Table], keys: Mapping[str, object]) -> Iterator[str]:
    kind = _kind_among(keys) if model is Fault else None
    for name in possible_keys(model, keys):
        if usual := usual_of(model, name):
            example = f'"{kind}"' if kind and name == "kind" else usual.example
            yield f"{name} = {example}{_explain(model, name, usual.words)}"
        elif model is not Scenario and (inner := _inner(model, name)):
            yield from (f"{name}.{each}" for each in _describe_usual(inner, {}))


def _inner(model: type[Table], name: str) -> type[Table] | None:
    """Return the class of the table that the key `name` holds, if that has usual keys."""
    return next(filter(_usual_names, inner_tables(model, name)), None)


def _usual_names(model: type[Table]) -> list[str]:
    return [name for name in possible_keys(model, {}) if usual_of(model, name)]


def _summarise(name: str) -> str:
    """Describe one of a scenario's tables: what it holds, and its usual keys."""
    (holds,) = (mark for mark in Scenario.model_fields[name].metadata if isinstance(mark, Holds))
    names = ", ".join(_usual_names(inner_tables(Scenario, name)[0]))
    return f"{table_header(name)}: {holds.words} ({names})"


def _explain(model: type[Table], name: str, words: str = "") -> str:
    """Return a key's meaning in brackets, or "" if that would only repeat its name."""
    words = words or find_label(model, name).noun
    return "" if words == without_unit(name).replace("_", " ") else f" ({words})"


def _kind_among(keys: Mapping[str, object]) -> str | None:
    """Return a fault's kind, even if it is written under another key, such as `type`."""
    values = (keys.get("kind"), *keys.values())
    return next((value for value in values if isinstance(value, str) and value in FAULTS), None)
