"""Turns a stored `scenario.toml` back into a layer that can be changed like the original file."""

from collections import Counter
from collections.abc import Mapping, Sequence
from copy import deepcopy
from typing import NamedTuple

from quorbit.consensus.replica import Replica
from quorbit.scenario.broadcast_keys import CompactTable
from quorbit.scenario.compute import Compute, GroupCompute
from quorbit.scenario.host_sites import expand_sites
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.default_network import restore_network
from quorbit.scenario.merge.layers import find_preset, keys_of_preset, table_at, tables_at, value_at
from quorbit.scenario.merge.origin import (
    DELTA,
    FIRST_LEADER,
    LATENESS,
    PEERS,
    Origin,
    find_unedited,
    following_keys,
    take_origin,
    undo_choices,
)
from quorbit.scenario.merge.scaled_peers import has_size_of_preset
from quorbit.scenario.merge.stored_defaults import FillIn, StoredDefault, Tables, set_aside, set_aside_defaults
from quorbit.scenario.merge.unsigned_times import restore_published
from quorbit.scenario.mistakes import key_text
from quorbit.scenario.models import Consensus, Mqtt
from quorbit.scenario.network_keys import GroundStationTable, Network
from quorbit.scenario.overrides import Setting
from quorbit.scenario.workload import Workload


class Reopened(NamedTuple):
    origin: Origin
    inherited: set[KeyPath]
    defaults: list[StoredDefault]
    """The values that were taken out of the file, because loading had filled them in."""


def reopen(tables: Tables, protocol: type[Replica] | None, fill_in: FillIn, settings: Sequence[Setting]) -> Reopened:
    """Prepare the `tables` of any file for `settings`. A stored file must be in the current format.

    `protocol` is that of the file, if it is built in. Without settings, a stored file keeps what Quorbit chose, so that
    it repeats its run exactly.
    """
    is_stored, origin = tables.pop("schema", None) is not None, take_origin(tables)
    keys = [each.key for each in settings]
    defaults = []
    if is_stored:
        defaults += restore_network(tables, origin or Origin(), is_changed=bool(settings))
        defaults += _set_aside_filled_in(tables, protocol, fill_in, origin or Origin())
        # An override of one stored station or endpoint needs them as they are.
        if not any(key.startswith(("ground_station.", "ground_station[")) or ".select." in key for key in keys):
            _restore_cities(tables, resized=any(key.startswith("committee") and key.endswith(".count") for key in keys))
        if value_at(tables, FIRST_LEADER) == 0 and not (origin and origin.stated_leader):
            del tables["consensus"]["first_leader"]
    if origin is None:
        return Reopened(Origin(), inherited_by_copy(tables), defaults)
    if settings:
        restore_published(tables, origin)
        inherited = undo_choices(tables, origin, keys)
    else:
        defaults += [set_aside(table_at(tables, *path[:-1]), str(path[-1])) for path in open_times(tables, origin)]
        inherited = {*find_unedited(tables, origin.inherited), *find_unedited(tables, origin.derived)}
    return Reopened(origin, inherited | keys_of_preset(tables).difference(following_keys(tables)), defaults)


def inherited_by_copy(tables: Tables) -> set[KeyPath]:
    """Return the keys that a file without `[origin]` has from its preset."""
    inherited = keys_of_preset(tables) - _weights_beside_own_count(tables)
    return inherited if has_size_of_preset(tables) else inherited - {PEERS}


def _weights_beside_own_count(tables: Tables) -> set[KeyPath]:
    """Return the single weights of the groups that a preset's copy has resized. They hold as the file has them."""
    pairs = enumerate(zip(tables_at(tables, "committee"), tables_at(find_preset(tables), "committee"), strict=False))
    return {
        ("committee", index, "weight")
        for index, (table, preset) in pairs
        if table.get("count") != preset["count"] and not isinstance(table.get("weight"), list)
    }


def open_times(tables: Tables, origin: Origin) -> list[KeyPath]:
    """Return the times that were stored with their defaults. A run may still derive them from the contacts."""
    derived = find_unedited(tables, origin.derived)
    defaults = {DELTA: Consensus.model_fields[DELTA[-1]].default, LATENESS: Mqtt.model_fields[LATENESS[-1]].default}
    return [path for path, default in defaults.items() if path in derived and value_at(tables, path) == default]


def _set_aside_filled_in(
    tables: Tables, protocol: type[Replica] | None, fill_in: FillIn, origin: Origin
) -> list[StoredDefault]:
    # One table of each array is enough to decide the defaults of the other tables.
    context = {key: value[:1] if isinstance(value, list) else value for key, value in tables.items()}
    context.pop("fault", None)
    context.pop("committee", None)
    verification = table_at(tables, "compute").get("verification")
    defaults = []
    for key, model in (("compute", Compute), ("workload", Workload), ("network", Network)):
        defaults += set_aside_defaults(context, (key,), model, fill_in)
    for each in [each for each in defaults if key_text(("network", each.key)) in origin.stated_zeros]:
        each.table[each.key] = each.value
        defaults.remove(each)
    defaults += set_aside_defaults(context, ("network", "compact"), CompactTable, fill_in)
    if protocol is None and verification is not None:  # its default depends on the protocol
        tables["compute"]["verification"] = verification
    for table in tables_at(tables, "committee"):
        own = context | {"committee": [table]}
        defaults += set_aside_defaults(own, ("committee", 0, "compute"), GroupCompute, fill_in)
    for station in tables_at(tables, "ground_station"):
        own = {"ground_station": [station]}
        defaults += set_aside_defaults(own, ("ground_station", 0), GroundStationTable, fill_in)
    return defaults


def _restore_cities(tables: Tables, *, resized: bool) -> None:
    """Replace the stations that `committee.cities` has added by that key, if it gives the same stations again.

    Only a preset's shares are known. Others are estimated from the stations, which is good enough for a new size.
    """
    presets = {table["name"]: table["cities"] for table in tables_at(find_preset(tables), "committee")}
    before = {key: tables.get(key) for key in ("committee", "ground_station")}
    for known in (presets, {}):
        again = deepcopy(before)
        _fold_sites(again, known)
        if list(expand_sites(again)):
            continue
        has_same_sites = _by_name(again) == _by_name(before)
        if again == before or (resized and not known and has_same_sites):
            _fold_sites(tables, known)
            return


def _fold_sites(tables: Tables, known_shares: Mapping[str, Mapping[str, float]]) -> None:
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


def _by_name(tables: Tables) -> dict[str, Tables]:
    return {str(station.get("name")): station for station in tables_at(tables, "ground_station")}
