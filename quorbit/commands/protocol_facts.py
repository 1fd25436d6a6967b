"""Collects each protocol's declared properties and parameters, for `quorbit protocols` and the documentation."""

import json
from typing import Any, Final

import msgspec

from quorbit.consensus.key_roles import Parameter, list_parameters
from quorbit.network.key_declarations import field_docstring
from quorbit.node.protocol_registry import load_protocol

LABELS: Final = {
    "paper": "paper",
    "fault_bound": "faults",
    "responsive": "responsive",
    "commit_delays": "finality",
    "period": "block interval",
    "messages_per_block": "messages/block",
    "view_change": "view change",
}
"""The protocol facts that are displayed, each with its label."""


def describe(name: str) -> dict[str, Any]:
    """Return a protocol's declared properties and its default parameters, as a dictionary for JSON output."""
    protocol = load_protocol(name)
    facts = protocol.facts
    return {
        "name": name,
        **{key: getattr(facts, key) for key in LABELS},
        "timeout_deltas": facts.timeout_deltas,
        "aggregates": facts.aggregates,
        "verification": facts.published_verification,
        "by_plane": facts.by_plane,
        "recent_voters": facts.recent_voters,
        "class": f"{protocol.__module__}:{protocol.__qualname__}",
        "parameters": {field.name: _default(field) for field in msgspec.structs.fields(protocol.Parameters)},
    }


def describe_parameters(parameters: type[msgspec.Struct]) -> dict[str, str]:
    """Return the docstring of each protocol parameter, followed by its allowed values if it is a `Literal`.

    A parameter whose docstring is missing, or whose source cannot be read, gets no description.
    """
    return {field.name: _meaning(parameters, field) for field in list_parameters(parameters)}


def _meaning(parameters: type[msgspec.Struct], field: Parameter) -> str:
    values = field.hint.choices
    allowed = f"One of {', '.join(map(json.dumps, values))}." if values else ""
    try:
        said = field_docstring(parameters, field.name)
    except KeyError, OSError, TypeError, SyntaxError:
        said = ""
    return f"{said} {allowed}".strip()


def _default(field: msgspec.structs.FieldInfo) -> object:
    return None if field.default is msgspec.NODEFAULT else field.default
