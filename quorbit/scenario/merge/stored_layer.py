"""Takes out of a stored `scenario.toml` what loading had filled in, so that it can be changed like the original.

Files of 1.2.0 and earlier have no `[origin]` and no `real_chain.preset`. For them, both are guessed.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from copy import deepcopy
from math import isclose
from typing import Any, Final

from quorbit.consensus.replica import Replica
from quorbit.scenario.base import Table
from quorbit.scenario.chains import preset_name_of
from quorbit.scenario.checks.protocol import try_read_pace
from quorbit.scenario.compute import Compute, GroupCompute
from quorbit.scenario.host_sites import expand_sites
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.layers import find_preset, keys_of_preset, table_at, tables_at, value_at
from quorbit.scenario.merge.model_transport import restore_transport
from quorbit.scenario.merge.origin import (
    DELTA,
    FIRST_LEADER,
    LATENESS,
    Origin,
    find_unedited,
    following_keys,
    take_origin,
    undo_choices,
)
from quorbit.scenario.merge.paced_times import paced_timeout_ms
from quorbit.scenario.merge.protocol_swap import read_shared_pace
from quorbit.scenario.merge.unsigned_times import restore_published
from quorbit.scenario.models import Consensus, Mqtt
from quorbit.scenario.network_keys import GroundStationTable, Network
from quorbit.scenario.overrides import Setting
from quorbit.scenario.workload import Workload

_ALWAYS_STORED: Final = frozenset(
    {"seed", "shell", "ground_station", "network", "workload", "compute", "fault", "expect", "mqtt"}
)
Tables = dict[str, Any]


def is_stored(tables: Mapping[str, Any]) -> bool:
    """Return True for a file that `Scenario.toml` wrote. No person writes all its tables, and all keys of [mqtt]."""
    return tables.keys() >= _ALWAYS_STORED and table_at(tables, "mqtt").keys() >= {"time_scale", "lateness_budget_ms"}


def reopen(
    tables: Tables, protocol: type[Replica] | None, fill_in: Callable[[Tables], None], settings: Sequence[Setting]
) -> tuple[Origin, set[KeyPath]]:
    """Prepare the `tables` of any file for `settings`. Return its origin, and the keys that it has inherited.

    `protocol` is that of the file, if it is built in. Without settings, a stored file keeps what Quorbit chose, so that
    it repeats its run exactly.
    """
    stored, origin = is_stored(tables), read_record(tables)
    keys = [each.key for each in settings]
    if stored:
        restore_transport(tables, origin or Origin())
        _remove_filled_in(tables, protocol, fill_in, keys)
        if value_at(tables, FIRST_LEADER) == 0 and not (origin and origin.stated_leader):
            del tables["consensus"]["first_leader"]
    if origin is None:
        if stored:
            _restore_blocks(tables, protocol)
        changes_consensus = stored and any(key.startswith("consensus") for key in keys)
        swapped = changes_consensus and _undo_stored_swap(tables, protocol)
        return Origin(swapped=swapped), keys_of_preset(tables) - _weights_beside_own_count(tables)
    if settings:
        restore_published(tables, origin)
        inherited = undo_choices(tables, origin, keys)
    else:
        _remove_stored_defaults(tables, origin)
        inherited = {*find_unedited(tables, origin.inherited), *find_unedited(tables, origin.derived)}
    return origin, inherited | keys_of_preset(tables).difference(following_keys(tables))


def _weights_beside_own_count(tables: Tables) -> set[KeyPath]:
    """Return the single weights of the groups that a preset's copy has resized. They hold as the file has them."""
    pairs = enumerate(zip(tables_at(tables, "committee"), tables_at(find_preset(tables), "committee"), strict=False))
    return {
        ("committee", index, "weight")
        for index, (table, preset) in pairs
        if table.get("count") != preset["count"] and not isinstance(table.get("weight"), list)
    }


def read_record(tables: Tables) -> Origin | None:
    """Remove `[origin]` from a parsed file, and return it. A file without one may get `real_chain.preset`."""
    origin = take_origin(tables)
    if origin is None:
        _guess_preset(tables)
    return origin


def _remove_stored_defaults(tables: Tables, origin: Origin) -> None:
    """Leave out the times that have their defaults, because a run derives them from the contacts only then."""
    derived = find_unedited(tables, origin.derived)
    for (table, key), model in ((DELTA, Consensus), (LATENESS, Mqtt)):
        if (table, key) in derived and tables[table][key] == model.model_fields[key].default:
            del tables[table][key]


def _remove_filled_in(
    tables: Tables, protocol: type[Replica] | None, fill_in: Callable[[Tables], None], keys: Sequence[str]
) -> None:
    """Remove the keys that would get the same value again from their defaults, or from `fill_in`."""
    # One table of each array is enough to decide the defaults of the other tables.
    context = {key: value[:1] if isinstance(value, list) else value for key, value in tables.items()}
    del context["fault"]
    context.pop("committee", None)
    verification = table_at(tables, "compute").get("verification")
    for key, model in (("compute", Compute), ("workload", Workload), ("network", Network)):
        _remove_defaults(context, (key,), model, fill_in)
    if protocol is None and verification is not None:  # its default depends on the protocol
        tables["compute"]["verification"] = verification
    for table in tables_at(tables, "committee"):
        _remove_defaults(context | {"committee": [table]}, ("committee", 0, "compute"), GroupCompute, fill_in)
    for station in tables_at(tables, "ground_station"):
        _remove_defaults({"ground_station": [station]}, ("ground_station", 0), GroundStationTable, fill_in)
    # An override of one stored station or endpoint needs them as they are.
    if not any(key.startswith(("ground_station.", "ground_station[")) or ".select." in key for key in keys):
        _restore_cities(tables, resized=any(key.startswith("committee") and key.endswith(".count") for key in keys))


def _remove_defaults(
    tables: Tables, path: tuple[str | int, ...], model: type[Table], fill_in: Callable[[Tables], None]
) -> None:
    defaults = {name: key.default for name, key in model.model_fields.items()}

    def loaded(without: str) -> Tables:
        copy = deepcopy(tables)
        table_at(copy, *path).pop(without, None)
        fill_in(copy)
        return defaults | table_at(copy, *path)

    table = table_at(tables, *path)
    whole = loaded(without="")
    # Writing the first key silences a warning, and a contact plan changes the default of the second.
    stated = ("round_trips", "store_and_forward") if table.get("model") == "contacts" else ("round_trips",)
    for key in list(table):
        if key not in stated and loaded(without=key) == whole:
            del table[key]


def _restore_cities(tables: Tables, *, resized: bool) -> None:
    """Replace the stations that `committee.cities` has added by that key, if it gives the same stations again.

    Only a preset's shares are known. Others are estimated from the stations, which is good enough for a new size.
    """
    presets = {table["name"]: table["cities"] for table in tables_at(find_preset(tables), "committee")}
    before = {key: tables.get(key) for key in ("committee", "ground_station")}
    for known in (presets, {}):
        folded = _fold_sites(deepcopy(before), known)
        again = deepcopy(folded)
        if list(expand_sites(again)):
            continue
        has_same_sites = _by_name(again) == _by_name(before)
        if again == before or (resized and not known and has_same_sites):
            tables |= folded
            return


def _fold_sites(tables: Tables, known_shares: Mapping[str, Mapping[str, float]]) -> Tables:
    sites: set[str] = set()
    for table in tables_at(tables, "committee"):
        select = table.get("select")
        names = [str(endpoint).partition("/")[2] for endpoint in select] if isinstance(select, list) else []
        if names and all(name.rpartition(" ")[2].isdecimal() for name in names):
            counted = dict(Counter(name.rpartition(" ")[0] for name in names))
            table["cities"] = dict(known_shares.get(str(table.get("name")), counted))
            del table["select"]
            sites.update(names)
    tables["ground_station"] = [each for name, each in _by_name(tables).items() if name not in sites]
    return tables


def _by_name(tables: Tables) -> dict[str, Tables]:
    return {str(station.get("name")): station for station in tables_at(tables, "ground_station")}


def _guess_preset(tables: Tables) -> None:
    """Recognise a preset by its displayed name, in a file from before `real_chain.preset`."""
    real = table_at(tables, "real_chain")
    if "chain" not in tables and (name := preset_name_of(real.get("name"))):
        real.setdefault("preset", name)


def _restore_blocks(tables: Tables, protocol: type[Replica] | None) -> None:
    """Give the duration in blocks again, if it is that of the preset."""
    blocks = find_preset(tables).get("duration_blocks")
    pace = None if protocol is None else read_shared_pace(tables, protocol)
    if blocks and pace and tables.get("duration_s") == blocks * pace.interval_s:
        del tables["duration_s"]
        tables.setdefault("duration_blocks", blocks)


def _undo_stored_swap(tables: Tables, protocol: type[Replica] | None) -> bool:
    """Take back the times that a swap seems to have given a preset. Return True if there was such a swap."""
    preset, stored = find_preset(tables), table_at(tables, "consensus")
    if not preset or protocol is None or stored.get("protocol") == preset["consensus"]["protocol"]:
        return False
    pace = try_read_pace(stored, protocol)
    if pace is None or stored.get("timeout_ms") != paced_timeout_ms(stored, protocol, pace):
        return False  # the user has chosen the times
    stored.pop("timeout_ms", None)
    duration_s = tables.get("duration_s")
    is_fitted = isinstance(duration_s, int | float) and isclose(duration_s, pace.least_blocks * pace.interval_s)
    if is_fitted and "duration_s" in preset:
        tables["duration_s"] = preset["duration_s"]
    return True
