"""`verification = "published"` for a protocol in which nobody lies, and whose authors therefore sign nothing.

The zeros are recorded in `[origin]`, so that a stored scenario does not hand them to another protocol.
"""

from typing import Any

from quorbit.consensus.replica import ProtocolFacts
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.layers import table_at, tables_at, value_at
from quorbit.scenario.merge.origin import Origin
from quorbit.scenario.mistakes import key_text


def _times_of_presets(tables: dict[str, Any]) -> list[KeyPath]:
    """Return the keys for the times of signatures in all tables that name a processor."""
    groups = (("committee", index, "compute") for index in range(len(tables_at(tables, "committee"))))
    named = (path for path in (("compute",), *groups) if "preset" in table_at(tables, *path))
    return [(*path, key) for path in named for key in ("sign_us", "verify_us")]


def zero_signature_times(tables: dict[str, Any], facts: ProtocolFacts | None) -> dict[KeyPath, object]:
    """Fill in 0 for the times of signatures that a preset would give such a protocol. Return what was filled in."""
    compute = table_at(tables, "compute")
    if facts is None or not facts.crashes_only or compute.get("verification") != "published":
        return {}
    missing = [path for path in _times_of_presets(tables) if value_at(tables, path) is None]
    for path in missing:
        table_at(tables, *path[:-1])[str(path[-1])] = 0.0
    return dict.fromkeys(missing, 0.0)


def restore_published(tables: dict[str, Any], origin: Origin) -> None:
    """Replace a stored scenario's zeros with the key that they came from. Values that were edited since stay."""
    compute = table_at(tables, "compute")
    if "preset" not in compute or compute.get("verification", "single") != "single":
        return
    for path in _times_of_presets(tables):
        if key_text(path) in origin.derived and value_at(tables, path) == 0:
            del table_at(tables, *path[:-1])[str(path[-1])]
            compute["verification"] = "published"
