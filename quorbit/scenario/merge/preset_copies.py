"""Finds what a copy of a preset, as `quorbit scenarios` writes it, has inherited. Those keys follow later changes."""

from collections.abc import Mapping
from typing import Any

from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.layers import find_preset, keys_of_preset, tables_at
from quorbit.scenario.merge.origin import PEERS
from quorbit.scenario.merge.scaled_peers import has_size_of_preset


def inherited_by_copy(tables: Mapping[str, Any]) -> set[KeyPath]:
    """Return the keys that a file has from its preset."""
    inherited = keys_of_preset(tables) - _weights_beside_own_count(tables)
    return inherited if has_size_of_preset(tables) else inherited - {PEERS}


def _weights_beside_own_count(tables: Mapping[str, Any]) -> set[KeyPath]:
    """Return the single weights of the groups that a preset's copy has resized. They hold as the file has them."""
    pairs = enumerate(zip(tables_at(tables, "committee"), tables_at(find_preset(tables), "committee"), strict=False))
    return {
        ("committee", index, "weight")
        for index, (table, preset) in pairs
        if table.get("count") != preset["count"] and not isinstance(table.get("weight"), list)
    }
