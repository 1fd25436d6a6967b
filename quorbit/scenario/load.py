"""Loading of a `Scenario` from a TOML file or from dictionaries. All mistakes are reported together."""

from collections.abc import Mapping, Sequence
from copy import deepcopy, replace
from os import PathLike
from pathlib import Path
from tomllib import TOMLDecodeError
from typing import Final

from quorbit.example_menu import FOLDER
from quorbit.migrations.scenarios import is_stored
from quorbit.network.tables.json_and_toml import NestingError, parse_toml
from quorbit.scenario.cities import cities_among
from quorbit.scenario.files.scenario_file import (
    find_scenario_file,
    read_scenario_text,
    study_message,
    syntax_error_message,
)
from quorbit.scenario.merge.build import build_scenario
from quorbit.scenario.merge.kept_input import KeptInput, hash_values, take_input
from quorbit.scenario.merge.key_sources import is_derived, with_derived
from quorbit.scenario.merge.layers import Input, value_at
from quorbit.scenario.merge.origin import FIRST_LEADER, TABLE
from quorbit.scenario.mistakes import ScenarioError, Sources, key_text, printable_text
from quorbit.scenario.models import Scenario
from quorbit.scenario.network_keys import GroundStationTable
from quorbit.scenario.overrides import Setting, join_settings, settings_of
from quorbit.scenario.toml_line_numbers import index_lines
from quorbit.scenario.validation.misnamed_tables import correct_headers
lazy from quorbit.scenario.merge.stored_values import build_from_stored_values, read_stored_values

_GIVES_OTHER_VALUES: Final = "its input no longer gives them"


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
    settings = [*_read_settings(overrides), *settings_of(set or {}, seed)]
    return _load(_read_input(path, settings, to_run=to_run), is_changed=bool(settings))


def load_for_study(path: str | Path, settings: Sequence[Setting]) -> Scenario:
    """Do what `load_scenario` does, but start from a stored scenario's input in any case, as a study's draws need."""
    return _load(_read_input(path, settings, to_run=True), is_changed=True)


def _read_input(path: str | Path, settings: Sequence[Setting], *, to_run: bool) -> Input:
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
    is_shipped = path.is_relative_to(FOLDER)
    example = path.resolve().relative_to(FOLDER.resolve()).with_suffix("").as_posix() if is_shipped else ""
    sources = Sources(example or str(path), lines, base=example, file_name=printable_text(path.name))
    return Input(tables, path.parent, settings, sources, to_run)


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
    kept = take_input(tables, path.parent, Sources(str(path)))
    scenario = read_stored_values(tables, path)
    _attach_input(scenario, kept)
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
    return _load(Input(deepcopy(tables), Path(folder), settings, Sources("scenario")), is_changed=bool(settings))


def changed_scenario(scenario: Scenario, overrides: Sequence[str | Setting]) -> Scenario:
    """Apply `overrides` to a loaded scenario, as if they had been given when it was loaded. Raises ScenarioError."""
    settings = _read_settings(overrides)
    if scenario._input is not None:
        drawn_leader = scenario.consensus.first_leader if is_derived(scenario, FIRST_LEADER) else None
        changed = _build_from_kept_input(scenario._input, settings, drawn_leader, to_run=True)
        if changed is not None:
            return changed
    values = Input(scenario._tables(with_input=False), Path(), settings, Sources("scenario"))
    changed = build_from_stored_values(values, is_changed=True)
    why = "it has no record of its input" if scenario._input is None else _GIVES_OTHER_VALUES
    _add_warnings(changed, *load_warnings(scenario), _describe_written_values(why))
    return changed


def _read_settings(overrides: Sequence[str | Setting]) -> list[Setting]:
    return [Setting.read(each) if isinstance(each, str) else each for each in overrides]


def _load(given: Input, *, is_changed: bool) -> Scenario:
    """Build any scenario. A stored one has its values, unless it `is_changed`: then it starts from its input."""
    if not is_stored(given.tables):
        return build_scenario(given)
    values = dict(given.tables)
    kept = take_input(values, given.folder, given.sources)
    if is_changed and isinstance(kept, KeptInput):
        drawn_leader = value_at(values, (TABLE, "derived", key_text(FIRST_LEADER)))
        changed = _build_from_kept_input(kept, given.settings, drawn_leader, to_run=given.to_run)
        if changed is not None:
            return changed
    scenario = build_from_stored_values(given._replace(tables=values), is_changed=is_changed)
    if is_changed:
        _add_warnings(scenario, _describe_written_values(kept if isinstance(kept, str) else _GIVES_OTHER_VALUES))
    else:
        _attach_input(scenario, kept)
    return scenario


def _build_from_kept_input(
    kept: KeptInput, settings: Sequence[Setting], drawn_leader: int | None, *, to_run: bool
) -> Scenario | None:
    """Add `settings` to a scenario's input. Return None if that input no longer gives what it gave.

    Its files, a preset or a default may have changed since.
    """
    given, expected_hash = kept.with_changes_as_overrides()
    _, misnamed = correct_headers(given)
    if misnamed:  # such a table has escaped the check for code, and would act before it is refused
        return None
    try:
        unchanged = build_scenario(given)
    except ScenarioError:
        return None
    if hash_values(unchanged.__dict__) != expected_hash:
        return None
    changed = build_scenario(given._replace(settings=join_settings(given.settings, settings), to_run=to_run))
    # The input has a study's first leader as an override, but it is still not the user's choice.
    is_still_drawn = changed.consensus.first_leader == drawn_leader and FIRST_LEADER not in changed._sources.written
    return with_derived(changed, {FIRST_LEADER: drawn_leader}) if is_still_drawn else changed


def _attach_input(scenario: Scenario, kept: KeptInput | str) -> None:
    """Let a scenario that has its stored values pass on their input, to a later change or to the next stored run."""
    if isinstance(kept, KeptInput):
        scenario._input = kept
        scenario._sources = replace(scenario._sources, dropped_tables=kept.dropped_groups)


def _describe_written_values(why: str) -> str:
    return f"the scenario's values count as written, because {why}; drawn and derived values do not follow a change"


def _add_warnings(scenario: Scenario, *warnings: str) -> None:
    distinct = dict.fromkeys((*warnings, *load_warnings(scenario)))
    scenario._sources = replace(scenario._sources, warnings=tuple(distinct))


def with_cities(scenario: Scenario, names: Sequence[str]) -> Scenario:
    """Return the scenario with a ground station added for each known city in `names` that is not a station yet.

    A name may be bare (`tokyo`) or an endpoint (`gs/tokyo`).
    """
    endpoints = [name if "/" in name else f"gs/{name}" for name in names]
    added = cities_among(endpoints, (station.name for station in scenario.ground_station))
    stations = (*scenario.ground_station, *map(GroundStationTable.model_validate, added))
    return replace(scenario, ground_station=stations) if added else scenario


def load_warnings(scenario: Scenario) -> tuple[str, ...]:
    """Return the warnings from loading a scenario: about its station file, its protocol and unused parameters."""
    return scenario._sources.warnings
