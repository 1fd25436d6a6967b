"""The table `[origin]` of a stored scenario, which says which of its values Quorbit chose, and not the user.

It has only the keys whose values can follow other keys. A value that no longer matches was edited, and is the user's.
"""

import json
from collections.abc import Iterable, Mapping
from copy import replace
from hashlib import blake2b
from typing import Any, Final

import msgspec

from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.layers import Layers, find_preset, list_groups, table_at, tables_at, value_at
from quorbit.scenario.mistakes import key_text

FORMAT_NUMBER: Final = 3
"""That of the stored scenarios which are written now. `migrations/scenarios.py` reads the earlier ones."""
TABLE: Final = "origin"
DURATION: Final = ("duration_s",)
BLOCKS: Final = ("duration_blocks",)
DELTA: Final = ("consensus", "delta_ms")
TIMEOUT: Final = ("consensus", "timeout_ms")
FIRST_LEADER: Final = ("consensus", "first_leader")
LATENESS: Final = ("mqtt", "lateness_budget_ms")
VERIFICATION: Final = ("compute", "verification")
SIZE_SCOPE: Final = ("workload", "block_bytes_of")
SHARING: Final = ("workload", "share_interval_ms")
ACCESS_PRESET: Final = ("network", "access_preset")
PEERS: Final = ("network", "gossip", "peers")
DISH_PHASE: Final = ("network", "reconfiguration_offset_s")
TELLING_ZEROS: Final = (("network", "access_delay_ms"), ("network", "access_jitter_ms"), DISH_PHASE)
"""The keys whose default is 0, but for which a written 0 keeps Quorbit from choosing another value."""
_SINGLE_KEYS: Final = (DURATION, BLOCKS, DELTA, TIMEOUT, LATENESS, VERIFICATION, SIZE_SCOPE, SHARING, ACCESS_PRESET)


class Origin(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """The dictionaries of values have keys such as "committee[0].weight"."""

    consensus_hash: str = ""
    """That of the stored `[consensus]`. Once that is edited, the stored times hold as they are written."""
    duration_blocks: float | None = None
    """The number from which `duration_s` was computed."""
    duration_limit_s: float | None = None
    """The `duration_s` that was given beside that number."""
    swapped: bool = False
    """True if a real chain runs with another protocol than its own."""
    extends: dict[str, str] = {}
    """The built-in base class of a user's protocol, so that its code need not run if an override replaces it."""
    inherited: dict[str, Any] = {}
    """The values that come from a preset or an example."""
    unadapted: dict[str, Any] = {}
    """What some of those were before they were adapted to other keys."""
    derived: dict[str, Any] = {}
    """The values that were left out, and computed from other keys or taken from a default."""
    stated_transport: list[str] = []
    """The keys of `[network.transport]` that were written, and not just stored as defaults."""
    implied_transport: dict[str, Any] = {}
    """The values that loading chose for the others."""
    transport_model: str = ""
    """The `network.model` with which those keys were stored. It shows whether the model was edited since."""
    implied_model: bool = False
    """True if loading chose that model."""
    stated_leader: bool = False
    """True if `first_leader = 0` was written, and not just stored as the default."""
    stated_zeros: list[str] = []
    """The same for those of `TELLING_ZEROS`."""
    drawn_leader: int | None = None
    """The `first_leader` that a study drew for a window."""
    independent_draws: bool = False
    """True if host groups and faults draw without regard to each other. Only a migration sets it."""
    one_block_per_pass: bool = False
    """True if that pace is derived even for replicas that are always connected. Only a migration sets it."""

    def with_derived(self, values: Mapping[KeyPath, object]) -> Origin:
        return replace(self, derived=self.derived | {key_text(path): value for path, value in values.items()})

    def as_table(self, tables: Mapping[str, Any]) -> dict[str, Any]:
        """Return `[origin]` for a file that has `tables`."""
        table: dict[str, Any] = msgspec.to_builtins(replace(self, consensus_hash=hash_consensus(tables)))
        return table


def hash_consensus(tables: Mapping[str, Any]) -> str:
    keys = table_at(tables, "consensus") | {"protocol_folder": ""}
    return blake2b(json.dumps(keys, sort_keys=True, default=str).encode(), digest_size=4).hexdigest()


def take_origin(tables: dict[str, Any]) -> Origin | None:
    """Remove `[origin]` from a parsed file, and return it. An invalid one stays, as an unknown key."""
    try:
        origin = msgspec.convert(tables.get(TABLE), Origin)
    except msgspec.ValidationError:
        return None
    del tables[TABLE]
    if origin.consensus_hash == hash_consensus(tables):
        return origin
    lengths = {"duration_blocks": None, "duration_limit_s": None}
    return replace(origin, consensus_hash="", swapped=False, unadapted={}, derived={}, **lengths)


def following_keys(tables: Mapping[str, Any]) -> list[KeyPath]:
    """Return the keys of `tables` whose values can follow other keys."""
    weights = [("committee", index, "weight") for index in range(len(tables_at(tables, "committee")))]
    resizable = (list, int, float) if find_preset(tables) else list  # only a preset says what one weight adds up to
    single_keys = (*_SINGLE_KEYS, PEERS) if find_preset(tables) else _SINGLE_KEYS
    return [
        *(path for path in single_keys if value_at(tables, path) is not None),
        *(("consensus", "parameters", key) for key in table_at(tables, "consensus", "parameters")),
        *(path for path in weights if isinstance(value_at(tables, path), resizable)),
        *((*path, "select") for path, group in list_groups(tables) if isinstance(group.get("select"), str)),
    ]


def record_origin(layers: Layers, *, swapped: bool, extends: Mapping[str, str]) -> Origin:
    """Record the values that the merge has chosen. Call it before `duration_blocks` is converted."""
    given = [path for path in following_keys(layers.tables) if path not in layers.stored_defaults]
    chosen = [path for path in given if not layers.is_own(path)]
    return Origin(
        duration_blocks=layers.get(BLOCKS),
        duration_limit_s=None if layers.get(BLOCKS) is None else layers.get(DURATION),
        stated_leader=layers.get(FIRST_LEADER) == 0,
        stated_zeros=[key_text(path) for path in TELLING_ZEROS if layers.is_given(path) and layers.get(path) == 0],
        swapped=swapped,
        extends=dict(extends),
        inherited={key_text(path): layers.get(path) for path in chosen if path in layers.inherited},
        unadapted={key_text(path): value for path, value in layers.unadapted.items()},
        derived={key_text(path): layers.get(path) for path in chosen if path not in layers.inherited},
    )


def find_unedited(tables: Mapping[str, Any], recorded: Mapping[str, Any]) -> list[KeyPath]:
    """Return the keys that still have the values in `recorded`, which is one of the dictionaries of an `Origin`."""
    return [path for path in following_keys(tables) if value_at(tables, path) == recorded.get(key_text(path))]


def undo_choices(tables: dict[str, Any], origin: Origin, overridden: Iterable[str]) -> set[KeyPath]:
    """Take back what Quorbit chose, so that it chooses anew under the `overridden` keys. Return the inherited keys."""
    for path in find_unedited(tables, origin.derived):
        del table_at(tables, *path[:-1])[str(path[-1])]
        if path == DURATION and origin.duration_blocks is not None:
            tables.setdefault("duration_blocks", origin.duration_blocks)
            if origin.duration_limit_s is not None:
                tables["duration_s"] = origin.duration_limit_s
    inherited = find_unedited(tables, origin.inherited)
    # An override of one entry means the list as it is stored.
    edits_a_weight = any(".weight." in key or ".weight[" in key for key in overridden)
    for path in inherited:
        if key_text(path) in origin.unadapted and not (edits_a_weight and path[-1] == "weight"):
            table_at(tables, *path[:-1])[str(path[-1])] = origin.unadapted[key_text(path)]
    return set(inherited)
