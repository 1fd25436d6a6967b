"""Builds a `Scenario` from its input: merges the layers, applies the rules, and validates the result."""

from contextlib import suppress
from copy import deepcopy, replace
from functools import partial
from typing import Any

from quorbit.scenario.base import UnreadableError
from quorbit.scenario.checks.across_keys import check_across_keys
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.conflicts import advise_on_relays, settle_conflicts
from quorbit.scenario.merge.default_length import timed_length_s, with_default_length
from quorbit.scenario.merge.default_network import keys_choosing_tcp, with_model_of_preset
from quorbit.scenario.merge.kept_input import KeptInput
from quorbit.scenario.merge.layers import Input, Layers, list_groups, table_at, tables_at, walk
from quorbit.scenario.merge.origin import DELTA, DURATION, LATENESS, VERIFICATION, Origin
from quorbit.scenario.merge.preset_copies import inherited_by_copy
from quorbit.scenario.merge.rules import RULES, Loading
from quorbit.scenario.merge.scaled_peers import with_scaled_peers
from quorbit.scenario.mistakes import ScenarioError, Sources, key_text
from quorbit.scenario.models import Scenario
from quorbit.scenario.overrides import parsed_setting
from quorbit.scenario.unused.keys import copied_keys
from quorbit.scenario.validation.key_validation import Reader
from quorbit.scenario.validation.misnamed_tables import correct_headers
lazy from quorbit.scenario.validation.corrections import add_corrections


def build_scenario(given: Input, *, with_corrections: bool = True) -> Scenario:
    """Return the scenario that an input gives. Raises ScenarioError with every mistake."""
    loading = _merge_layers(given)
    for rule in RULES:
        rule(loading)
    scenario = _validate(loading, with_corrections=with_corrections)
    scenario._origin = _record_choices(scenario, loading)
    scenario._excused = frozenset(loading.excused | keys_choosing_tcp(loading.layers, loading.origin))
    scenario = _apply_rules_on_valid_values(scenario, loading)
    scenario._input = _keep_input(scenario, loading.given)
    return scenario


def _merge_layers(given: Input) -> Loading:
    """Stack the preset, the file and the overrides, and decide between their keys."""
    given, mistakes = correct_headers(given)
    tables = deepcopy(dict(given.tables))
    inherited = set() if given.is_stored else inherited_by_copy(tables)
    layers = Layers.stack(tables, given.settings, given.sources, inherited)
    settle_conflicts(layers)
    load = partial(build_scenario, with_corrections=False)
    return Loading(given, layers, load=load, mistakes=mistakes, excused=copied_keys(tables, layers.overrides))


def _validate(loading: Loading, *, with_corrections: bool) -> Scenario:
    """Check each key, and then the keys against each other. Raises ScenarioError with the rules' mistakes too."""
    layers, station_table = loading.layers, loading.station_table
    reader = Reader(loading.folder, loading.given.to_run)
    draft = reader.scenario(loading.tables)
    loading.command.bind(draft)
    _hide_unexpanded(draft, loading.tables)
    if _lacks_length(loading):
        _assume_timed_length(draft)

    mistakes = [*loading.mistakes, *station_table.mistakes]
    # The tables that an unknown chain would have filled in are not reported as well.
    has_unknown_chain = any(each.path == ("chain",) for each in reader.mistakes)
    mistakes += [each for each in reader.mistakes if not has_unknown_chain or each.path[0] != "committee"]
    mistakes += check_across_keys(draft)
    sources = _collect_sources(loading)
    if mistakes or layers.problems:
        sentences = [*layers.problems, *station_table.explain(mistakes)]
        if with_corrections:
            mistakes = add_corrections(mistakes, draft, loading)
        raise sources.error([advise_on_relays(layers, each) for each in mistakes], sentences)

    untidy = station_table.untidy_warning(draft, from_file=bool(sources.lines))
    draft._sources = replace(sources, warnings=(*untidy, *sources.warnings, *reader.warnings))
    return draft


def _collect_sources(loading: Loading) -> Sources:
    layers, station_table = loading.layers, loading.station_table
    return replace(
        loading.given.sources,
        lines=layers.lines,
        overrides=layers.overrides,
        tables=station_table.lines,
        warnings=(*station_table.warnings, *loading.command.warnings, *layers.warnings),
        station_tables=loading.written_stations,
        written=layers.written(),
        base=layers.base,
        inherited=frozenset(layers.inherited),
        constellation_of=layers.constellation_of,
        dropped_tables=tuple(layers.dropped_tables),
    )


def _lacks_length(loading: Loading) -> bool:
    return loading.given.to_run and loading.tables.keys().isdisjoint({"duration_s", "duration_blocks"})


def _assume_timed_length(draft: Scenario) -> None:
    """Give a draft without a length the one against which the times of its faults are checked."""
    with suppress(UnreadableError, ScenarioError):  # the checks report these
        draft.__dict__["duration_s"] = timed_length_s(draft)


def _hide_unexpanded(draft: Scenario, tables: dict[str, object]) -> None:
    """Skip the checks that need what a key should have been expanded to. That key is invalid, and has been reported."""
    expanded = {"ground_stations": "ground_station", "constellation": "shell"}
    for key in expanded.keys() & tables.keys():
        draft.__dict__.pop(expanded[key], None)
    if "duration_s" not in tables and "duration_blocks" in tables:
        draft.__dict__.pop("duration_s", None)
        draft.__dict__.pop("duration_blocks", None)
    if "chain" in tables or any("cities" in table for table in tables_at(tables, "committee")):
        draft.__dict__.pop("committee", None)


def _record_choices(scenario: Scenario, loading: Loading) -> Origin:
    """Complete the record of the values that no layer has given."""
    layers = loading.layers
    chosen: dict[KeyPath, object] = {
        DELTA: scenario.consensus.delta_ms,
        LATENESS: scenario.mqtt.lateness_budget_ms,
        VERIFICATION: scenario.compute.verification,
    }
    for path, group in list_groups(layers.tables):
        if isinstance(group.get("select"), str):
            chosen[*path, "select"] = group["select"]
    chosen = {path: value for path, value in chosen.items() if not layers.is_given(path)}
    if loading.origin.duration_blocks is not None:
        chosen[DURATION] = scenario.duration_s
    origin = loading.origin.with_derived(chosen)
    others = {key: value for key, value in _find_filled_in(layers).items() if key not in origin.derived}
    return replace(origin, filled_in=others)


def _find_filled_in(layers: Layers) -> dict[str, Any]:
    """Return the values that rules have added to the tables in which a key may have no effect."""
    tables = layers.tables
    places: list[KeyPath] = [("network",), ("workload",), ("compute",)]
    places += [("committee", index, "compute") for index in range(len(tables_at(tables, "committee")))]
    places += [("ground_station", at) for at, each in enumerate(tables_at(tables, "ground_station")) if "dish" in each]
    return {
        key_text(path): value
        for place in places
        for path, value in walk(table_at(tables, *place), place)
        if isinstance(value, str | int | float) and not layers.is_given(path)
    }


def _apply_rules_on_valid_values(scenario: Scenario, loading: Loading) -> Scenario:
    """Choose the defaults that need the number of hosts, the protocol's pace or the parts that are in use."""
    scenario = with_scaled_peers(scenario, loading.layers)
    if _lacks_length(loading):
        scenario = with_default_length(scenario)
    return with_model_of_preset(scenario)


def _keep_input(scenario: Scenario, given: Input) -> KeptInput | None:
    """Return the input in a form that no longer depends on the working directory. Stored values are no input."""
    if given.is_stored:
        return None
    pinned = given._replace(folder=given.folder.absolute(), settings=[*map(parsed_setting, given.settings)])
    return KeptInput(pinned, gave=scenario.__dict__, dropped_groups=scenario._sources.dropped_tables)
