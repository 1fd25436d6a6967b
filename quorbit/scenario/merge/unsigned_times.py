"""`verification = "published"` for a protocol in which nobody lies, and whose authors therefore sign nothing."""

from typing import Any

from quorbit.consensus.replica import ProtocolFacts
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.layers import table_at, tables_at, value_at


def _times_of_presets(tables: dict[str, Any]) -> list[KeyPath]:
    """Return the keys for the times of signatures in all tables that name a processor."""
    groups = (("committee", index, "compute") for index in range(len(tables_at(tables, "committee"))))
    named = (path for path in (("compute",), *groups) if "preset" in table_at(tables, *path))
    return [(*path, key) for path in named for key in ("sign_us", "verify_us")]


def zero_signature_times(tables: dict[str, Any], facts: ProtocolFacts | None) -> None:
    """Fill in 0 for the times of signatures that a preset would give such a protocol."""
    if facts is None or not facts.crashes_only or table_at(tables, "compute").get("verification") != "published":
        return
    for path in _times_of_presets(tables):
        if value_at(tables, path) is None:
            table_at(tables, *path[:-1])[str(path[-1])] = 0.0
