"""Migrations that upgrade a stored `scenario.toml`, so that it repeats its run whatever the defaults are today.

In a scenario without `schema`, a key or parameter that it lacks gets the value with which it ran, and not today's
default. Host groups and faults draw independently of each other, dishes keep their phase, leaders make one block per
pass, a `share` is one of replicas, and a fault on the messages of a laser names the replicas at its ends. Data files
beside it in Windows-1252, UTF-32 or UTF-16 without a byte-order mark are read from copies in UTF-8, which Quorbit makes
in `~/.cache/quorbit/`.
"""

from collections.abc import Mapping
from copy import deepcopy
from math import inf
from pathlib import Path
from typing import Any, Final

from quorbit.consensus.key_roles import list_parameters
from quorbit.migrations.data_files import convert_data_files
from quorbit.migrations.faults import keep_victims
from quorbit.migrations.scenario_choices import (
    drop_idle_execution,
    drop_idle_node_keys,
    drop_idle_replacement,
    keep_dish_phase,
    keep_pace,
    record_inherited_peers,
)
from quorbit.migrations.scenario_defaults import ADDED_KEYS, PARAMETERS
from quorbit.migrations.scenario_origins import guess_origin
from quorbit.node.protocol_registry import load_protocol
from quorbit.scenario.merge.layers import list_groups, table_at, tables_at
from quorbit.scenario.merge.origin import FORMAT_NUMBER, TABLE, hash_consensus
from quorbit.scenario.mistakes import ScenarioError
from quorbit.scenario.name_lookup import DRAWN
from quorbit.stored_format import StoredFormat, unchanged
lazy from quorbit.migrations.satellites import keep_satellites

_FIRST_RANGE_KM: Final = 5016
_ALWAYS_STORED: Final = frozenset(
    {"seed", "shell", "ground_station", "network", "workload", "compute", "fault", "expect", "mqtt"}
)


def is_stored(tables: Mapping[str, Any]) -> bool:
    """Return True for a file that `Scenario.toml` wrote.

    Those of 1.10.0 and earlier name no format. But no person writes all their tables, and all keys of [mqtt].
    """
    has_mqtt = table_at(tables, "mqtt").keys() >= {"time_scale", "lateness_budget_ms"}
    return "schema" in tables or (has_mqtt and tables.keys() >= _ALWAYS_STORED)


def upgrade_scenario(tables: Mapping[str, Any], place: Path, folder: Path) -> dict[str, Any]:
    """Return a copy of a stored scenario in the current format. Raises ScenarioError, which names `place`.

    `folder` has its data files.
    """
    try:
        upgraded = SCENARIO.current(deepcopy(dict(tables)), place)
    except ValueError as error:
        raise ScenarioError([str(error)]) from None
    if SCENARIO.number_of(tables, place) <= 2:
        for shell in tables_at(upgraded, "shell"):
            if "file" in shell:
                keep_satellites(shell, upgraded.get("start"), folder)
    if SCENARIO.number_of(tables, place) == 1:
        convert_data_files(upgraded, folder)
    return upgraded


def _from_first_format(tables: dict[str, Any]) -> dict[str, Any]:
    """Migrate a scenario of 1.10.0 or earlier."""
    if TABLE not in tables:
        tables[TABLE] = guess_origin(tables)
    origin = table_at(tables, TABLE)
    is_unedited = origin.get("consensus_hash") == hash_consensus(tables)
    _add_keys(tables)
    drop_idle_execution(tables)
    drop_idle_replacement(tables)
    drop_idle_node_keys(tables)
    _add_parameters(tables)
    record_inherited_peers(tables)
    _record_network(tables)
    _fix_default_times(tables)
    keep_pace(tables)
    keep_dish_phase(tables)
    keep_victims(tables)
    _drop_unused_range(tables)
    _keep_draws(tables)
    if is_unedited:
        origin["consensus_hash"] = hash_consensus(tables)
    return tables


def _add_keys(tables: dict[str, Any]) -> None:
    implied = table_at(tables, TABLE, "implied_transport")
    for dotted, value in ADDED_KEYS.items():
        *outer, key = dotted.split(".")
        if outer == ["network", "transport"] and key in implied:  # the user has deleted it, and the model gives it
            continue
        for table in tables_at(tables, ".".join(outer)) or [table_at(tables, *outer)]:
            table.setdefault(key, deepcopy(value))


def _add_parameters(tables: dict[str, Any]) -> None:
    """Write out the parameters whose defaults have changed. The others stay out, because some follow the contacts."""
    consensus = table_at(tables, "consensus")
    name = str(consensus.get("protocol"))
    base = str(table_at(tables, TABLE, "extends").get(name, name))
    if base not in PARAMETERS:
        return
    for parameter in list_parameters(load_protocol(base).Parameters):
        before = PARAMETERS[base].get(parameter.name, parameter.default)
        if before != parameter.default:
            table_at(consensus, "parameters").setdefault(parameter.name, before)


def _record_network(tables: dict[str, Any]) -> None:
    """Record for which model the transport was stored, and which of its keys had the defaults of that time.

    Only "full" implied a transport, so an edit to or from it shows.
    """
    origin, model = table_at(tables, TABLE), str(table_at(tables, "network").get("model"))
    if origin.get("implied_transport"):
        origin["transport_model"] = "full"
    elif model != "full":
        origin["transport_model"] = model
    unwritten = [key for key in ("kind", "warm", "give_up_s") if key not in origin.get("stated_transport", ())]
    defaults = {key: ADDED_KEYS[f"network.transport.{key}"] for key in unwritten}
    origin["implied_transport"] = defaults | table_at(origin, "implied_transport")


def _fix_default_times(tables: dict[str, Any]) -> None:
    """Let Δ and the lateness limit count as written, unless contacts give them. No other network had a say in them."""
    if not table_at(tables, "network").get("store_and_forward"):
        for key in ("consensus.delta_ms", "mqtt.lateness_budget_ms"):
            table_at(tables, TABLE, "derived").pop(key, None)


def _drop_unused_range(tables: dict[str, Any]) -> None:
    """Delete the former default range of lasers where no shell has any. It would be reported as unused."""
    network = table_at(tables, "network")
    has_lasers = any(shell.get("isl") != "none" or shell.get("links_to") for shell in tables_at(tables, "shell"))
    if not has_lasers and network.get("isl_max_range_km") == _FIRST_RANGE_KM:
        network["isl_max_range_km"] = inf


def _keep_draws(tables: dict[str, Any]) -> None:
    """Let each group draw regardless of the others. Lists would keep one run's hosts, but not a study's draws."""
    _, *later = [group.get("select") for _, group in list_groups(tables)] or [None]
    if any(select in DRAWN for select in later):
        table_at(tables, TABLE)["independent_draws"] = True


SCENARIO: Final = StoredFormat("scenario", FORMAT_NUMBER, {1: _from_first_format, 2: unchanged})
"""The format of the `scenario.toml` of a run or an emulation, and of the files in a study's `first-runs/`."""
