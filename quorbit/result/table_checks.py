"""Checks of stored tables, so that a damaged folder is reported when it is read and not by a crash in a figure."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

lazy from pyarrow import Schema, Table, compute, types

from quorbit.result.columns import COLUMNS

_TEXT, _INTEGERS, _NUMBERS, _FLAGS, _BYTES = "text", "integers", "numbers", "true or false", "bytes"
_LOG_EVENTS: Final = ("event", "key", "member", "at_ns", "first_member", "after_ns")
_NOT_INTEGERS: Final[Mapping[str, Mapping[str, str]]] = {
    "blocks": {
        **dict.fromkeys(("block", "parent", "bound_lifted_by"), _TEXT),
        **dict.fromkeys(("final", "recorded", "stale"), _FLAGS),
    },
    "links": {"from": _TEXT, "to": _TEXT, "class": _TEXT, "utilisation": _NUMBERS},
    "replicas": {"endpoint": _TEXT, "weight": _NUMBERS, "honest": _FLAGS},
    "messages": {"kind": _TEXT},
    "events": {"event": _TEXT},
    "values": {"name": _TEXT, "value": _NUMBERS},
    "records": {"record": _BYTES},
    "log_events": {"event": _TEXT, "key": _TEXT},
}
"""The content of each column that does not hold integers, by table."""
_NEVER_NULL: Final[Mapping[str, tuple[str, ...]]] = {
    "blocks": (
        *("block", "parent", "height", "view", "proposer", "transactions", "proposed_ns"),
        *("final", "recorded", "stale"),
    ),
    "arrivals": ("row", "replica"),
    "transactions": ("submitted_ns",),
    "latency_windows": ("begin_ns", "end_ns", "submitted", "final"),
    "links": ("from", "to", "messages", "bytes"),
    "loads": ("link", "begin_ns", "end_ns", "messages", "bytes"),
    "replicas": ("replica", "endpoint", "weight", "honest", "final_blocks"),
    "messages": ("sender", "target", "kind", "sent_ns", "bytes"),
    "events": ("at_ns", "event"),
    "values": ("name", "replica", "at_ns", "until_ns", "value"),
    "records": ("replica", "record"),
}
_REFERS_TO: Final[Mapping[str, Mapping[str, str]]] = {
    "blocks": {"proposer": "replicas"},
    "arrivals": {"row": "blocks", "replica": "replicas"},
    "loads": {"link": "links"},
    "messages": {"block": "blocks"},
    "events": {"replica": "replicas"},
    "values": {"replica": "replicas"},
    "transactions": {"replica": "replicas", "block": "blocks"},
}
"""For each column that holds row numbers of another table, the name of that table."""


def find_layout_damage(name: str, schema: Schema, rows: Mapping[str, int], voters: int | None = None) -> str | None:
    """Check the columns and the length of the stored table `name`. Return an error message, or None if all is well.

    `rows` maps each table's name to its number of rows. `voters` is the committee size; None means all replicas.
    """
    for column in COLUMNS.get(name, _LOG_EVENTS):
        if schema.names.count(column) != 1:
            return f"{name}.parquet has {'more than one' if column in schema.names else 'no'} column `{column}`"
        expected = _NOT_INTEGERS.get(name, {}).get(column, _INTEGERS)
        if not _holds(schema, column, expected):
            return f"the column `{column}` of {name}.parquet holds {schema.field(column).type}, not {expected}"
    if name == "replicas" and not rows[name]:
        return "replicas.parquet has no rows"
    if name == "arrivals" and rows[name] != rows["blocks"] * (voters or rows["replicas"]):
        sizes = f"{rows['blocks']:,} blocks and {voters or rows['replicas']:,} replicas"
        return f"arrivals.parquet has {rows[name]:,} rows, which does not fit {sizes}"
    return None


def stored_committee_size(numbers: Mapping[str, Any], hosts: int) -> int | None:
    """Return how many of a stored run's `hosts` hosts vote at one time. `numbers` is the content of its result.json.

    Returns None for an ordinary run, in which all hosts always vote, or if the data is damaged.
    """
    with suppress(KeyError, IndexError, TypeError):
        return len(numbers["epochs"]["schedule"][0]["voters"])
    with suppress(KeyError, TypeError, ValueError):
        return hosts - int(numbers["followers"]["count"])
    return None


def find_value_damage(name: str, table: Table, rows: Mapping[str, int]) -> str | None:
    """Check a stored table for forbidden nulls and broken references to other tables. Return an error message or None.

    The table must already have the right columns. `rows` maps each table's name to its number of rows.
    """
    for column in _NEVER_NULL.get(name, ()):
        if table[column].null_count:
            return f"the column `{column}` of {name}.parquet has empty cells"
    for column, other in _REFERS_TO.get(name, {}).items():
        ends = compute.min_max(table[column]).as_py()
        if ends["min"] is not None and not 0 <= ends["min"] <= ends["max"] < rows[other]:
            return f"the column `{column}` of {name}.parquet refers to rows that {other}.parquet does not have"
    return None


def _holds(schema: Schema, column: str, content: str) -> bool:
    kind = schema.field(column).type
    kind = kind.value_type if types.is_dictionary(kind) else kind
    tests = {
        _TEXT: (types.is_string, types.is_large_string, types.is_null),
        _INTEGERS: (types.is_integer, types.is_floating),  # pandas saves integers with gaps as floats
        _NUMBERS: (types.is_integer, types.is_floating),
        _FLAGS: (types.is_boolean,),
        _BYTES: (types.is_binary, types.is_large_binary, types.is_null),
    }
    return any(test(kind) for test in tests[content])
