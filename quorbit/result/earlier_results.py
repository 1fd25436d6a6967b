"""Results of earlier formats, and what later ones have that they lack."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from quorbit.measure.statistics import wilson
from quorbit.result.columns import messages_table
from quorbit.result.stored_run import LaterTable
from quorbit.stored_format import Migration

if TYPE_CHECKING:
    from pyarrow import Table


def _table(found: Mapping[str, Any], name: str) -> Table:
    """Return a table of a run, also if it is large and has not been read yet."""
    return found[name].read() if isinstance(found[name], LaterTable) else found[name]


def _from_first_format(found: dict[str, Any]) -> dict[str, Any]:
    """From 1 to 2. Format 1 gained keys and columns while it was in use, so each is added only where it is missing."""
    return _with_messages(_with_block_bounds(_with_intervals(found)))


def _with_intervals(found: dict[str, Any]) -> dict[str, Any]:
    """Give rates their 95 % interval, where they have a standard error in its place."""
    consensus = {**found["consensus"]}
    for key in ("fork_rate", "stale_rate"):
        rate = consensus[key]
        low, high = wilson(rate["count"], rate["of"]) if rate["of"] else (None, None)
        consensus[key] = {"low": low, "high": high, **rate}
    return {**found, "consensus": consensus}


def _with_block_bounds(found: dict[str, Any]) -> dict[str, Any]:
    """Add the bounds of single blocks as unknown, and take the outcome of their check from its words."""
    import pyarrow as pa

    blocks, check = _table(found, "blocks"), found["bound"]["check"]
    for column, kind in (("bound_ns", pa.int64()), ("bound_lifted_by", pa.string())):
        if column not in blocks.column_names:
            blocks = blocks.append_column(column, pa.nulls(len(blocks), kind))
    ok = None if check.startswith("not applicable") else check.startswith("ok")
    return {**found, "blocks": blocks, "bound": {"ok": ok, "unchecked": {}, **found["bound"]}}


def _with_messages(found: dict[str, Any]) -> dict[str, Any]:
    """Add the tables of loads, messages, events and records, which were not stored, without rows."""
    import pyarrow as pa

    whole, text = pa.int64(), pa.string()
    new: Mapping[str, Mapping[str, pa.DataType]] = {
        "loads": {"link": pa.int32(), "begin_ns": whole, "end_ns": whole, "messages": whole, "bytes": whole},
        "messages": {
            "sender": pa.int32(),
            "target": pa.int32(),
            "kind": pa.dictionary(pa.int32(), text),
            "view": whole,
            "block": whole,
            "taken_ns": whole,
            "sent_ns": whole,
            "due_ns": whole,
            "bytes": whole,
        },
        "events": {"at_ns": whole, "event": text, "replica": pa.int32(), "view": whole, "count": whole},
        "records": {"replica": pa.int32(), "record": pa.binary()},
    }
    blocks = found["blocks"]
    tables = {name: pa.schema(columns.items()).empty_table() for name, columns in new.items()}
    tables["blocks"] = blocks.append_column("recorded", pa.array([False] * len(blocks), pa.bool_()))
    kept = {"messages": 0, "of": found["network"]["messages"], "blocks": 0, "replicas": found["replicas"].num_rows}
    return {**found, **tables, "recorded": kept}


def _with_protocol(found: dict[str, Any]) -> dict[str, Any]:
    """From 2 to 3: the source of a protocol that is not Quorbit's own was not kept, and repeating needs it."""
    return found


def _with_checks_that_apply(found: dict[str, Any]) -> dict[str, Any]:
    """From 3 to 4: only a check's words told whether it applied."""
    checks = [
        {**check, "applies": not check["detail"].startswith("not applicable")} for check in found["safety"]["checks"]
    ]
    return {**found, "safety": {**found["safety"], "checks": checks}}


def _without_future_arrivals(found: dict[str, Any]) -> dict[str, Any]:
    """From 4 to 5: a message that was under way at the end had a later arrival, or one of 2^62 - 1 ns for never."""
    end_ns = round(found["engine"]["virtual_s"] * 1e9)
    return {**found, "messages": messages_table(_table(found, "messages"), end_ns)}


MIGRATIONS: Final[Mapping[int, Migration]] = {
    1: _from_first_format,
    2: _with_protocol,
    3: _with_checks_that_apply,
    4: _without_future_arrivals,
}
"""For each earlier number of `quorbit/result/…`, the migration to the next."""
