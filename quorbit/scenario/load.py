"""Loading of a `Scenario` from a TOML file or from dictionaries. All mistakes are reported together."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from copy import deepcopy, replace
from functools import partial
from os import PathLike
from pathlib import Path
from tomllib import TOMLDecodeError

from quorbit.consensus.replica import Replica
from quorbit.example_menu import FOLDER
from quorbit.migrations.scenarios import is_stored, upgrade_scenario
from quorbit.network.tables.json_and_toml import NestingError, parse_toml
from quorbit.node.protocol_registry import BUILT_IN, built_in_base
from quorbit.scenario.access_presets import fill_in_access
from quorbit.scenario.application import fill_in_abci_name
from quorbit.scenario.base import UnreadableError
from quorbit.scenario.chains import join_hosts_to_satellites
from quorbit.scenario.checks.across_keys import check_across_keys
from quorbit.scenario.checks.protocol import (
    convert_integer_parameters,
    fill_in_code_folders,
    try_load_protocol,
)
from quorbit.scenario.cities import cities_among, expand_cities, separate_cities
from quorbit.scenario.command_keys import bind_stored_command, resolve_command
from quorbit.scenario.compute import fill_in_compute
from quorbit.scenario.constellations import expand_all_shells
from quorbit.scenario.dishes import expand_dishes
from quorbit.scenario.files.scenario_file import (
    find_scenario_file,
    read_scenario_text,
    study_message,
    syntax_error_message,
)
from quorbit.scenario.host_sites import expand_sites
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.conflicts import PROTOCOL, advise_on_relays, settle_conflicts
from quorbit.scenario.merge.default_length import timed_length_s, with_default_length
from quorbit.scenario.merge.default_network import (
    fill_in_network,
    imply_network,
    keys_choosing_tcp,
    lost_transport_warnings,
    with_model_of_preset,
)
from quorbit.scenario.merge.default_placement import fill_in_placement
from quorbit.scenario.merge.layers import Input, Layers, list_groups, name_shells, tables_at, value_at
from quorbit.scenario.merge.moved_hosts import keep_host_values
from quorbit.scenario.merge.named_endpoints import resolve_names
from quorbit.scenario.merge.origin import (
    DELTA,
    DURATION,
    FIRST_LEADER,
    LATENESS,
    TABLE,
    VERIFICATION,
    Origin,
    record_origin,
    take_origin,
)
from quorbit.scenario.merge.protocol_swap import adapt_to_protocol
from quorbit.scenario.merge.run_length import convert_duration
from quorbit.scenario.merge.scaled_peers import with_scaled_peers
from quorbit.scenario.merge.simple_defaults import fill_in_contact_defaults, fill_in_limits, fill_in_masks
from quorbit.scenario.merge.stored_defaults import choices_for, mark_unwritten, put_back
from quorbit.scenario.merge.stored_layer import open_times, reopen
from quorbit.scenario.merge.unshared_transactions import fill_in_misses
from quorbit.scenario.merge.unsigned_times import zero_signature_times
from quorbit.scenario.mistakes import ScenarioError, Sources, printable_text
from quorbit.scenario.models import DEFAULT_START, Scenario
from quorbit.scenario.network_keys import GroundStationTable
from quorbit.scenario.overrides import Setting, join_settings, settings_of
from quorbit.scenario.programs import expand_scenario_folder
from quorbit.scenario.station_table import expand_station_table
from quorbit.scenario.toml_line_numbers import index_lines
from quorbit.scenario.unused.keys import SHORTHANDS, copied_keys
from quorbit.scenario.validation.key_validation import Reader
from quorbit.scenario.validation.misnamed_tables import correct_headers


def load_scenario(
    path: str | Path,
    overrides: Sequence[str | Setting] = (),
    *,
    to_run: bool = True,
    seed: int | None = None,
    set: Mapping[str, object] | None = None,  # noqa: A002 - as the option is called
) -> Scenario:
    """Load a scenario from a file, or a built-in example by name. Raises ScenarioError with every mistake.

    `set={"consensus.delta_ms": 250}` overrides keys, and `seed` overrides the seed. `overrides` does the same with
    `key=value` strings, as `--set` does.

    The path `"smoke"` means the file `smoke`, else `smoke.toml`, else the built-in example. Relative paths in the file
    start from its folder. With `to_run=False` the scenario needs no committee.
    """
    path = find_scenario_file(scenario_path(path))
    text = read_scenario_text(path)
    try:
        tables, lines = parse_toml(text), index_lines(text)
    except NestingError as error:
        raise ScenarioError([f"{path}: {error}"]) from None
    except TOMLDecodeError as error:
        raise ScenarioError([syntax_error_message(path, text, error)]) from None
    if isinstance(tables.get("study"), dict) and "committee" not in tables:
        raise ScenarioError([study_message(path)])
    if not to_run:
        tables.setdefault("committee", [])
    settings = [*_read_settings(overrides), *settings_of(set or {}, seed)]
    is_shipped = path.is_relative_to(FOLDER)
    example = path.resolve().relative_to(FOLDER.resolve()).with_suffix("").as_posix() if is_shipped else ""
    sources = Sources(example or str(path), lines, base=example, file_name=printable_text(path.name))
    return _build(Input(tables, path.parent, settings, sources, to_run))


def scenario_path(given: object) -> Path:
    """Return the file or example that a caller of the Python API has named. Raises TypeError if `given` names none."""
    if isinstance(given, str | PathLike):
        return Path(given)
    hint = "; make_scenario builds a Scenario from a dictionary" if isinstance(given, Mapping) else ""
    raise TypeError(f"a scenario is loaded from a file's path or an example's name, not {type(given).__name__}{hint}")


def stored_scenario(path: Path) -> Scenario:
    """Load the scenario that was saved with a finished run, even if it would no longer pass validation.

    Its data files and its protocol may be missing. Raises ScenarioError if the file is not valid TOML.
    """
    try:
        tables = parse_toml(read_scenario_text(path))
    except ValueError:
        raise ScenarioError([f"{path}: is incomplete or damaged"]) from None
    tables = upgrade_scenario(tables, path, path.parent)
    origin = take_origin(tables)
    fill_in_limits(tables)
    scenario = Reader(path.parent, stored=True).scenario(tables)
    scenario._origin = origin
    mark_unwritten(scenario, open_times(tables, origin or Origin()))
    bind_stored_command(scenario)
    return scenario


def make_scenario(
    tables: Mapping[str, object],
    overrides: Sequence[str | Setting] = (),
    *,
    folder: str | Path = ".",
    seed: int | None = None,
    set: Mapping[str, object] | None = None,  # noqa: A002 - as the option is called
) -> Scenario:
    """Build a scenario from dictionaries with the layout of the TOML file. Raises ScenarioError with every mistake.

    Relative paths start from `folder`. The other arguments are as in `load_scenario`.
    """
    try:
        tables = dict(tables)
    except TypeError, ValueError:
        wanted = f"make_scenario takes a dictionary of tables, not {type(tables).__name__}"
        raise TypeError(f"{wanted}; load_scenario reads a file or an example") from None
    settings = [*_read_settings(overrides), *settings_of(set or {}, seed)]
    return _build(Input(deepcopy(tables), Path(folder), settings, Sources("scenario")))


def changed_scenario(scenario: Scenario, overrides: Sequence[str | Setting]) -> Scenario:
    """Apply `overrides` to a loaded scenario, as if they had been given when it was loaded. Raises ScenarioError."""
    given = scenario._input
    if given is not None and _still_gives(given, scenario):
        return _build(given._replace(settings=join_settings(given.settings, _read_settings(overrides)), to_run=True))
    tables = parse_toml(scenario.toml())
    changed = make_scenario(tables, overrides)
    # The text has every key, so it no longer tells which of them the user wrote.
    own = {*scenario._sources.written, *changed._sources.overrides}
    own |= {(array,) for array, shorthand in SHORTHANDS.items() if shorthand in scenario._sources.written}
    written = (path for path in changed._sources.written if any(path[: end + 1] in own for end in range(len(path))))
    warnings = tuple(dict.fromkeys((*load_warnings(scenario), *load_warnings(changed))))
    changed._sources = replace(changed._sources, written=frozenset(written), warnings=warnings)
    return changed


def _still_gives(given: Input, scenario: Scenario) -> bool:
    """Return False if the scenario was changed by `copy.replace`, or if the files that it was loaded from were."""
    with suppress(ScenarioError):
        return _build(given) == scenario
    return False


def _read_settings(overrides: Sequence[str | Setting]) -> list[Setting]:
    return [Setting.read(each) if isinstance(each, str) else each for each in overrides]


def _upgraded(given: Input) -> Input:
    if not is_stored(given.tables):
        return given
    return given._replace(tables=upgrade_scenario(given.tables, Path(given.sources.name), given.folder))


def _build(given: Input) -> Scenario:
    given, mistakes = correct_headers(_upgraded(given))
    tables, folder = deepcopy(dict(given.tables)), given.folder
    stored_stations = tables.get("ground_station") if is_stored(tables) else None
    layers, stored_origin = _merge(tables, given)
    placed = layers.overrides
    copied = copied_keys(tables, placed)
    station_tables = (
        len(stations) if isinstance(stations := stored_stations or tables.get("ground_station"), list | tuple) else 0
    )
    shells = name_shells(tables)
    expand_all_shells([*tables_at(tables, "committee"), *tables_at(tables, "follower")], shells)
    fill_in_contact_defaults(tables, folder)
    if all(shell.get("pattern") != "elements" for shell in shells):
        tables.setdefault("start", DEFAULT_START)
    command = resolve_command(tables, folder, placed)
    _locate_code(tables, folder)
    protocol = try_load_protocol(tables, folder)
    origin = _adapt(layers, protocol, stored_origin if given.settings else Origin())
    repeats_a_run = TABLE in given.tables and not given.settings
    mistakes += [*command.mistakes, *convert_duration(tables, protocol), *expand_cities(tables, folder)]
    if stored_stations is None:  # a stored scenario already names these cities, or must repeat an older run
        separate_cities(tables_at(tables, "ground_station"))
    station_table = expand_station_table(tables, folder, protocol)
    record = imply_network(layers, stored_origin if repeats_a_run else origin)
    sources = replace(
        given.sources,
        lines=layers.lines,
        overrides=placed,
        tables=station_table.lines,
        warnings=(*station_table.warnings, *command.warnings, *layers.warnings),
        station_tables=station_tables,
        written=layers.written(),
        base=layers.base,
        inherited=frozenset(layers.inherited),
        constellation_of=layers.constellation_of,
        dropped_tables=tuple(layers.dropped_tables),
    )
    handed_over = keep_host_values(layers, given.settings, lambda others: _build(given._replace(settings=others)))
    mistakes += expand_sites(tables)
    unsigned = zero_signature_times(tables, None if protocol is None else protocol.facts)
    _fill_in_defaults(tables, protocol)
    resolve_names(tables)
    reader = Reader(folder, given.to_run, overridden=placed)
    draft = reader.scenario(tables)
    command.bind(draft)
    _hide_unexpanded(draft, tables)
    has_length = not tables.keys().isdisjoint({"duration_s", "duration_blocks"}) or not given.to_run
    if not has_length:
        _assume_timed_length(draft)
    mistakes += station_table.mistakes
    # The tables that an unknown chain would have filled in are not reported as well.
    has_unknown_chain = any(each.path == ("chain",) for each in reader.mistakes)
    mistakes += [each for each in reader.mistakes if not has_unknown_chain or each.path[0] != "committee"]
    mistakes += check_across_keys(draft)
    if mistakes or layers.problems:
        sentences = [*layers.problems, *station_table.explain(mistakes)]
        raise sources.error([advise_on_relays(layers, each) for each in mistakes], sentences)
    untidy = station_table.untidy_warning(draft, from_file=bool(sources.lines))
    draft._sources = replace(sources, warnings=(*untidy, *sources.warnings, *reader.warnings))
    mark_unwritten(draft, layers.stored_defaults)
    draft._input = given
    draft._duration_blocks = origin.duration_blocks
    draft._excused = handed_over | copied | station_table.explained | keys_choosing_tcp(tables, record)
    draft._origin = record if repeats_a_run else record.with_derived(_filled_in(draft, layers, origin) | unsigned)
    draft = draft if repeats_a_run else with_scaled_peers(draft, layers)
    return with_model_of_preset(draft if has_length else with_default_length(draft))


def _adapt(layers: Layers, protocol: type[Replica] | None, stored: Origin) -> Origin:
    """Adapt the tables to their protocol, and record what the merge has chosen."""
    swapped = protocol is not None and adapt_to_protocol(layers, protocol, stored)
    for table in (layers.tables.get("consensus"), *tables_at(layers.tables, "committee")):
        convert_integer_parameters(table, protocol)
    name, base = str(layers.get(PROTOCOL)), None if protocol is None else built_in_base(protocol)
    origin = record_origin(layers, swapped=swapped, extends={name: base} if base and base != name else {})
    is_drawn = FIRST_LEADER not in layers.overrides and layers.get(FIRST_LEADER) == stored.drawn_leader
    drawn_leader = stored.drawn_leader if is_drawn else None
    migrated = {"independent_draws": stored.independent_draws, "one_block_per_pass": stored.one_block_per_pass}
    return replace(origin, drawn_leader=drawn_leader, **migrated)


def _filled_in(scenario: Scenario, layers: Layers, origin: Origin) -> dict[KeyPath, object]:
    """Return the values that no layer has given, of those keys that can follow others."""
    values: dict[KeyPath, object] = {
        DELTA: scenario.consensus.delta_ms,
        LATENESS: scenario.mqtt.lateness_budget_ms,
        VERIFICATION: scenario.compute.verification,
    }
    for path, _ in list_groups(layers.tables):
        if isinstance(select := layers.get((*path, "select")), str):
            values[(*path, "select")] = select
    values = {path: value for path, value in values.items() if not layers.is_given(path)}
    return values if origin.duration_blocks is None else values | {DURATION: scenario.duration_s}


def _locate_code(tables: dict[str, object], folder: Path) -> None:
    fill_in_code_folders(tables, folder)
    for program in tables_at(tables, "program"):
        expand_scenario_folder(program, folder)
    if isinstance(application := tables.get("application"), dict):
        expand_scenario_folder(application, folder)
        fill_in_abci_name(application)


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


def _merge(tables: dict[str, object], given: Input) -> tuple[Layers, Origin]:
    stored = is_stored(tables)
    # A user's protocol is not run here, because an override may replace it.
    is_known = stored and str(value_at(tables, PROTOCOL)) in BUILT_IN
    protocol = try_load_protocol(tables, given.folder) if is_known else None
    fill_in = partial(_fill_in_defaults, protocol=protocol)
    origin, inherited, defaults = reopen(tables, protocol, fill_in, given.settings)
    fill_in_all = partial(_fill_in_all, protocol=protocol, folder=given.folder)
    before = choices_for(tables, defaults, fill_in_all) if given.settings else []
    lost = lost_transport_warnings(tables, origin)
    layers = Layers.stack(tables, given.settings, given.sources, inherited)
    layers.warnings += lost
    settle_conflicts(layers)
    if given.settings:
        after = choices_for(tables, defaults, fill_in_all)
        defaults = [each for each, old, new in zip(defaults, before, after, strict=True) if old == new]
    put_back(layers, defaults)
    if stored and tables.get("ground_station") and "ground_stations" in tables:
        # A stored scenario does not say which of its stations once came from that key.
        layers.warnings.append(
            "ground_stations adds to the stored stations; to replace them, add --set 'ground_station=[]'"
        )
    return layers, origin


def _fill_in_all(tables: dict[str, object], protocol: type[Replica] | None, folder: Path) -> None:
    """Make all of `_build`'s choices of defaults at once, to see which of them an override changes."""
    fill_in_contact_defaults(tables, folder)
    # `_build` reports the mistakes of these steps.
    _ = [*expand_cities(tables, folder), expand_station_table(tables, folder, protocol), *expand_sites(tables)]
    fill_in_network(tables)
    zero_signature_times(tables, None if protocol is None else protocol.facts)
    _fill_in_defaults(tables, protocol)


def _fill_in_defaults(tables: dict[str, object], protocol: type[Replica] | None) -> None:
    """Fill in the defaults that depend on other keys."""
    fill_in_compute(tables, tables_at(tables, "committee"), None if protocol is None else protocol.facts)
    fill_in_placement(tables)
    fill_in_access(tables)
    fill_in_misses(tables, None if protocol is None else protocol.facts)
    fill_in_limits(tables)
    expand_dishes(tables, tables_at(tables, "ground_station"))
    join_hosts_to_satellites(tables)
    fill_in_masks(tables)


def with_cities(scenario: Scenario, names: Sequence[str]) -> Scenario:
    """Return the scenario with a ground station added for each known city in `names` that is not a station yet.

    A name may be bare (`tokyo`) or an endpoint (`gs/tokyo`).
    """
    endpoints = [name if "/" in name else f"gs/{name}" for name in names]
    added = cities_among(endpoints, (station.name for station in scenario.ground_station))
    stations = (*scenario.ground_station, *map(GroundStationTable.model_validate, added))
    return replace(scenario, ground_station=stations) if added else scenario


def with_derived(scenario: Scenario, values: Mapping[KeyPath, object]) -> Scenario:
    """Return a copy which records that Quorbit, and not the user, has chosen these of the scenario's values."""
    copy = replace(scenario)
    copy._origin = None if scenario._origin is None else scenario._origin.with_derived(values)
    return copy


def is_derived_parameter(scenario: Scenario, name: str) -> bool:
    """Return True if Quorbit, and not the user or a preset, has chosen this value of `consensus.parameters`."""
    chosen = (scenario._origin or Origin()).derived.get(f"consensus.parameters.{name}")
    return chosen is not None and chosen == scenario.consensus.parameters.get(name)


def has_written_leader(scenario: Scenario) -> bool:
    """Return True if `consensus.first_leader` is the user's choice, and neither the default nor drawn for a window."""
    first, origin = scenario.consensus.first_leader, scenario._origin or Origin()
    return first != origin.drawn_leader if first else origin.stated_leader


def with_drawn_leader(scenario: Scenario, first_leader: int) -> Scenario:
    """Return a copy with a `first_leader` that a study drew. A window may move on from it to a replica that is up."""
    consensus = replace(scenario.consensus, first_leader=first_leader)
    copy = replace(scenario, consensus=consensus)
    if scenario.at_s:
        copy._origin = replace(scenario._origin or Origin(), stated_leader=False, drawn_leader=first_leader)
    return copy


def load_warnings(scenario: Scenario) -> tuple[str, ...]:
    """Return the warnings from loading a scenario: about its station file, its protocol and unused parameters."""
    return scenario._sources.warnings
