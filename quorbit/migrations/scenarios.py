"""Migrations that upgrade a stored `scenario.toml`, so that it has the values with which it ran.

A file takes each step from its own format on. This is what it lacks or gains, by format:

- 1, which has no `schema`: a key or parameter that it lacks gets the value with which it ran, and not today's default.
  Its host groups keep their hosts, and a fault on the messages of a laser names the replicas at its ends. Data files
  beside it in Windows-1252, UTF-32 or UTF-16 without a byte-order mark are read from copies in UTF-8, which Quorbit
  makes in `~/.cache/quorbit/`.
- 2: `[input]` is absent, so its values count as written under an override. Its element sets keep their satellites.
"""

from collections.abc import Mapping
from copy import deepcopy
from pathlib import Path
from typing import Any, Final

from quorbit.consensus.key_roles import list_parameters
from quorbit.migrations.data_files import convert_data_files
from quorbit.migrations.scenario_defaults import ADDED_KEYS, PARAMETERS
from quorbit.network.space.link_names import between_replicas, joins_satellites
from quorbit.node.protocol_registry import load_protocol
from quorbit.scenario.chains import preset_name_of
from quorbit.scenario.merge.layers import list_groups, table_at, tables_at, value_at
from quorbit.scenario.merge.origin import FORMAT_NUMBER, TABLE, Origin, hash_consensus
from quorbit.scenario.mistakes import ScenarioError
from quorbit.scenario.name_lookup import DRAWN
from quorbit.stored_format import StoredFormat
lazy from quorbit.migrations.satellites import keep_satellites

_FIRST_DEFAULTS: Final = {"network.isl_max_range_km": 5016, "mqtt.time_scale": 1}
"""Defaults of the first format that have changed since, apart from those in `ADDED_KEYS`."""
_ALWAYS_STORED: Final = frozenset(
    {"seed", "shell", "ground_station", "network", "workload", "compute", "fault", "expect", "mqtt"}
)


def is_stored(tables: Mapping[str, Any]) -> bool:
    """Return True for a file that `Scenario.toml` wrote."""
    return "schema" in tables or "consensus_hash" in table_at(tables, TABLE) or _has_first_format(tables)


def _has_first_format(tables: Mapping[str, Any]) -> bool:
    """Files of 1.10.0 and earlier name no format. But no person writes all their tables, and all keys of [mqtt]."""
    has_mqtt = table_at(tables, "mqtt").keys() >= {"time_scale", "lateness_budget_ms"}
    return has_mqtt and tables.keys() >= _ALWAYS_STORED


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
    tables.setdefault(TABLE, {})
    origin = table_at(tables, TABLE)
    is_unedited = origin.get("consensus_hash") == hash_consensus(tables)
    _add_keys(tables)
    _add_parameters(tables)
    _record_old_defaults(tables)
    _name_preset(tables)
    _fix_default_times(tables)
    _keep_hosts(tables)
    _keep_targets(tables)
    if is_unedited:
        origin["consensus_hash"] = hash_consensus(tables)
    return tables


def _add_keys(tables: dict[str, Any]) -> None:
    for dotted, value in ADDED_KEYS.items():
        *outer, key = dotted.split(".")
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


def _record_old_defaults(tables: dict[str, Any]) -> None:
    """Record the defaults of that time as Quorbit's choices. Otherwise they would be reported as unused keys."""
    defaults = {**ADDED_KEYS, **_FIRST_DEFAULTS}.items()
    table_at(tables, TABLE)["filled_in"] = {
        key: value for key, value in defaults if value_at(tables, tuple(key.split("."))) == value
    }


def _name_preset(tables: dict[str, Any]) -> None:
    """Recognise a preset by its displayed name, which is all that 1.2.0 and earlier stored."""
    real = table_at(tables, "real_chain")
    if name := preset_name_of(real.get("name")):
        real.setdefault("preset", name)


def _fix_default_times(tables: dict[str, Any]) -> None:
    """Let Δ and the lateness limit count as written, unless contacts give them. No other network had a say in them."""
    if not table_at(tables, "network").get("store_and_forward"):
        for key in ("consensus.delta_ms", "mqtt.lateness_budget_ms"):
            table_at(tables, TABLE, "derived").pop(key, None)


def _keep_hosts(tables: dict[str, Any]) -> None:
    """Let each group draw regardless of the others. Its hosts follow from the geometry, and are not stored."""
    _, *later = [group.get("select") for _, group in list_groups(tables)] or [None]
    if any(select in DRAWN for select in later):
        table_at(tables, TABLE)["independent_draws"] = True


def _keep_targets(tables: dict[str, Any]) -> None:
    for fault in tables_at(tables, "fault"):
        if fault.get("kind") in ("loss", "slow", "duplicate") and "target" in fault:
            fault["target"] = _without_lasers(fault["target"])


def _without_lasers(target: object) -> object:
    """Name the replicas at the ends of lasers, because these faults spared what a laser relays."""
    if isinstance(target, list):
        return [_without_lasers(name) for name in target]
    return between_replicas(target) if isinstance(target, str) and joins_satellites(target) else target


def _from_second_format(tables: dict[str, Any]) -> dict[str, Any]:
    """Give the chosen network and a drawn leader their places in `derived`, and drop the records that nothing reads."""
    origin = table_at(tables, TABLE)
    derived = table_at(origin, "derived")
    derived |= {f"network.transport.{key}": value for key, value in table_at(origin, "implied_transport").items()}
    if origin.get("implied_model"):
        derived["network.model"] = origin.get("transport_model")
    if "drawn_leader" in origin:
        derived["consensus.first_leader"] = origin["drawn_leader"]
    if origin.get("stated_leader"):
        origin.setdefault("stated_zeros", []).append("consensus.first_leader")
    kept = {key: value for key, value in origin.items() if key in Origin.__struct_fields__}
    return tables | {TABLE: kept | {"derived": derived}}


SCENARIO: Final = StoredFormat(
    "scenario",
    FORMAT_NUMBER,
    {1: _from_first_format, 2: _from_second_format},
    unnamed=lambda tables: 1 if _has_first_format(tables) else 2,
)
"""The format of the `scenario.toml` of a run or an emulation, and of the files in a study's `first-runs/`."""
