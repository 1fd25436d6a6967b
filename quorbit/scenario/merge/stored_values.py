"""Reads the values of a stored scenario as they stand, with the record of which of them Quorbit chose."""

from collections.abc import Collection
from copy import replace
from pathlib import Path
from typing import Any

from quorbit.migrations.scenarios import upgrade_scenario
from quorbit.scenario.command_keys import bind_stored_command
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.build import build_scenario
from quorbit.scenario.merge.key_sources import is_default
from quorbit.scenario.merge.layers import Input, keys_of_preset, value_at
from quorbit.scenario.merge.origin import DELTA, FIRST_LEADER, LATENESS, Origin, is_no_time, take_origin
from quorbit.scenario.merge.simple_defaults import fill_in_limits
from quorbit.scenario.mistakes import key_text
from quorbit.scenario.models import Scenario
from quorbit.scenario.network_keys import Network
from quorbit.scenario.validation.key_validation import Reader


def read_stored_values(tables: dict[str, Any], path: Path) -> Scenario:
    """Return the scenario of the parsed file at `path`, without validating it or running any code."""
    tables = upgrade_scenario(tables, path, path.parent)
    origin = take_origin(tables)
    fill_in_limits(tables)
    scenario = Reader(path.parent, stored=True).scenario(tables)
    scenario._origin = origin
    _mark_defaults(scenario, origin, overridden=())
    bind_stored_command(scenario)
    return scenario


def build_from_stored_values(given: Input, *, is_changed: bool) -> Scenario:
    """Validate a stored scenario's values, under any overrides. Raises ScenarioError with every mistake."""
    tables = upgrade_scenario(given.tables, Path(given.sources.name), given.folder)
    del tables["schema"]
    origin = take_origin(tables)
    scenario = build_scenario(given._replace(tables=tables, is_stored=True))
    sources = scenario._sources

    overridden = {path for path in sources.written if sources.is_overridden(path)}
    _mark_defaults(scenario, origin, overridden)
    scenario._origin = _under_overrides(origin, scenario, overridden) if is_changed else origin

    # The user is not warned of values that Quorbit or a preset has chosen.
    chosen = keys_of_preset(tables)
    for path in sources.written:
        value = value_at(tables, path)
        if origin.has_chosen(path, value) or origin.has_inherited(path, value):
            chosen.add(path)
    scenario._sources = replace(sources, written=sources.written - (chosen - overridden), is_stored=True)
    return scenario


def _under_overrides(origin: Origin, scenario: Scenario, overridden: Collection[KeyPath]) -> Origin:
    """Let the stored times and the length count as written, apart from the times that a run has yet to derive."""
    replaced = set(map(key_text, overridden))
    still_open = {key_text(path) for path in (DELTA, LATENESS) if is_default(scenario, path)}
    origin = origin.with_only_derived(lambda key: key not in replaced and (is_no_time(key) or key in still_open))
    own = scenario._origin
    return replace(
        own,
        derived=origin.derived | own.derived,
        inherited=origin.inherited,
        filled_in=origin.filled_in | own.filled_in,
        independent_draws=origin.independent_draws,
    )


def _mark_defaults(scenario: Scenario, origin: Origin, overridden: Collection[KeyPath]) -> None:
    """Let keys count as left out if they were only stored with their defaults, and Quorbit may choose other values."""
    paths = [FIRST_LEADER, *(("network", key) for key in Network.model_fields if key != "model")]
    paths = [path for path in paths if key_text(path) not in origin.stated_zeros]
    paths += [path for path in (DELTA, LATENESS) if key_text(path) in origin.derived]
    for name, key in paths:
        table = getattr(scenario, name)
        default = type(table).model_fields[key].default
        is_edited = origin.derived.get(key_text((name, key)), default) != default
        if getattr(table, key, None) == default and not is_edited and (name, key) not in overridden:
            table.model_fields_set.discard(key)
