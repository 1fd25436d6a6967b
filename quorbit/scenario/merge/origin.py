"""The table `[origin]` of a stored scenario, which says which of its values Quorbit chose, and not the user.

A value that no longer matches its record was edited, and is the user's. `key_sources.py` answers from this record.
"""

import json
from collections.abc import Callable, Mapping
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
MODEL: Final = ("network", "model")
TRANSPORT: Final = ("network", "transport")
TRANSPORT_KIND: Final = (*TRANSPORT, "kind")
ACCESS_PRESET: Final = ("network", "access_preset")
ACCESS_DELAYS: Final = (("network", "access_delay_ms"), ("network", "access_jitter_ms"))
PEERS: Final = ("network", "gossip", "peers")
DISH_PHASE: Final = ("network", "reconfiguration_offset_s")
TELLING_ZEROS: Final = (FIRST_LEADER, *ACCESS_DELAYS, DISH_PHASE)
"""The keys whose default is 0, but for which a written 0 keeps Quorbit from choosing another value."""
_SINGLE_KEYS: Final = (DURATION, BLOCKS, DELTA, TIMEOUT, LATENESS, VERIFICATION, SIZE_SCOPE, SHARING, ACCESS_PRESET)


class Origin(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """The dictionaries of values have keys such as "committee[0].weight"."""

    consensus_hash: str = ""
    """That of the stored `[consensus]`. Once that is edited, the stored times hold as they are written."""
    duration_blocks: int | float | None = None
    """The number from which `duration_s` was computed."""
    duration_limit_s: int | float | None = None
    """The `duration_s` that was given beside that number."""
    inherited: dict[str, Any] = {}
    """The values that come from a preset or an example, of the keys that can follow others."""
    derived: dict[str, Any] = {}
    """The values that Quorbit chose, and that a run may depend on having been chosen, as Δ or the model."""
    filled_in: dict[str, Any] = {}
    """The other values that loading chose, as the times of a `compute.preset`. Only warnings depend on this record."""
    stated_zeros: list[str] = []
    """Those of `TELLING_ZEROS` that were written, and not just stored as defaults. Only a file needs this record."""
    independent_draws: bool = False
    """True if host groups draw without regard to each other. A migration sets it, so that old runs show their hosts."""

    def with_derived(self, values: Mapping[KeyPath, object]) -> Origin:
        return replace(self, derived=self.derived | {key_text(path): value for path, value in values.items()})

    def with_only_derived(self, is_kept: Callable[[str], bool]) -> Origin:
        """Return a copy in which the other derived values, and the run's length, count as written."""
        derived = {key: value for key, value in self.derived.items() if is_kept(key)}
        return replace(self, derived=derived, duration_blocks=None, duration_limit_s=None)

    def has_chosen(self, path: KeyPath, value: object) -> bool:
        key = key_text(path)
        return value is not None and value in (self.derived.get(key), self.filled_in.get(key))

    def has_inherited(self, path: KeyPath, value: object) -> bool:
        as_stored = list(value) if isinstance(value, tuple) else value
        return value is not None and as_stored == self.inherited.get(key_text(path))

    def as_table(self, tables: Mapping[str, Any]) -> dict[str, Any]:
        """Return `[origin]` for a file that has `tables`."""
        table: dict[str, Any] = msgspec.to_builtins(replace(self, consensus_hash=hash_consensus(tables)))
        return table


def hash_consensus(tables: Mapping[str, Any]) -> str:
    keys = table_at(tables, "consensus") | {"protocol_folder": ""}
    return blake2b(json.dumps(keys, sort_keys=True, default=str).encode(), digest_size=4).hexdigest()


def take_origin(tables: dict[str, Any]) -> Origin:
    """Remove `[origin]` from a parsed file, and return it. An invalid one stays, as an unknown key."""
    try:
        origin = msgspec.convert(tables.get(TABLE), Origin)
    except msgspec.ValidationError:
        return Origin()
    del tables[TABLE]
    is_unedited = origin.consensus_hash == hash_consensus(tables)
    return origin if is_unedited else origin.with_only_derived(is_no_time)


def is_no_time(key: str) -> bool:
    """Return True for the derived keys that do not follow from `[consensus]`."""
    return key.startswith("network.") or key == key_text(FIRST_LEADER)


def _following_keys(tables: Mapping[str, Any]) -> list[KeyPath]:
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


def record_origin(layers: Layers) -> Origin:
    """Record the values that the merge has chosen. Call it before `duration_blocks` is converted."""
    chosen = [path for path in _following_keys(layers.tables) if not layers.is_own(path)]
    return Origin(
        duration_blocks=layers.get(BLOCKS),
        duration_limit_s=None if layers.get(BLOCKS) is None else layers.get(DURATION),
        inherited={key_text(path): layers.get(path) for path in chosen if path in layers.inherited},
        derived={key_text(path): layers.get(path) for path in chosen if path not in layers.inherited},
    )
