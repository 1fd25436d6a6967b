"""Finds the keys that the user wrote and that cannot act, by the `Needs` in their declarations, and warns of them."""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from copy import replace
from functools import cache
from typing import Final, NamedTuple

import msgspec

from quorbit.consensus.key_roles import Needs, list_parameters, needs_among
from quorbit.example_menu import example_titled
from quorbit.node.protocol_registry import load_protocol
from quorbit.scenario.base import Table
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.layers import value_at, walk
from quorbit.scenario.merge.run_length import find_longer_length
from quorbit.scenario.mistakes import key_text
from quorbit.scenario.models import Scenario
from quorbit.scenario.quantities import in_short
from quorbit.scenario.unused.used_parts import UsedParts

_SHELL, _STATION = "shell", "ground_station"
SHORTHANDS: Final[Mapping[str | int, KeyPath]] = {_SHELL: ("constellation",), _STATION: ("ground_stations",)}
"""The arrays of tables that a single key can stand for."""
_OF_THE_NETWORK: Final = (_SHELL, _STATION, "network")
_MOST_STATIONS_NAMED: Final = 3


class _Key(NamedTuple):
    """A key that has a value, or a whole entry of an array of tables."""

    path: KeyPath
    value: object
    is_default: bool
    conditions: tuple[tuple[Needs, Sequence[object]], ...]
    """The conditions of the tables around the key, and then its own. Each must hold for one of the tables beside it."""


def unused_keys(scenario: Scenario, *, to_run: bool = True) -> dict[KeyPath, str]:
    """Return the written keys that cannot act, each with its reason.

    Defaults are left out, except in an override that other keys outrank. Without `to_run`, only the network is
    examined.
    """
    used = UsedParts(scenario, to_run)
    found: dict[KeyPath, str] = {}
    for key in _written_keys(used):
        is_covered = any(key.path[:length] in found for length in range(len(key.path)))
        if is_covered or key.path in scenario._excused:
            continue
        if key.is_default and key.path not in scenario._sources.overrides:
            continue
        need = _failed_need(key, used)
        if need is not None and (need.outranked or not key.is_default):
            found[key.path] = need.otherwise if isinstance(need.otherwise, str) else need.otherwise(used)
    return found


def keys_lacking(scenario: Scenario, need: Needs) -> list[KeyPath]:
    """Return the written keys that `need` keeps from acting, even with their defaults, unless they are off."""
    used = UsedParts(scenario)
    return [key.path for key in _written_keys(used) if key.value and _failed_need(key, used) is need]


def idle_keys(scenario: Scenario) -> set[KeyPath]:
    """Return all keys of the scenario's tables that cannot act, whether the user wrote them or not."""
    used = UsedParts(scenario, to_run=True)
    keys = _keys_in(scenario, _Key((), scenario, is_default=False, conditions=()), lambda _: True)
    return {key.path for key in keys if _failed_need(key, used) is not None}


def unused_key_warnings(scenario: Scenario, *, to_run: bool = True) -> list[str]:
    """Return one warning for each reason why written keys have no effect."""
    by_reason: dict[str, list[KeyPath]] = {}
    for path, why in unused_keys(scenario, to_run=to_run).items():
        by_reason.setdefault(why, []).append(path)
    return [f"{_subject(scenario, paths)} no effect {why}" for why, paths in by_reason.items()]


def copied_keys(tables: Mapping[str, object], overrides: Collection[KeyPath]) -> set[KeyPath]:
    """Return the keys that a copy of an example has left as they were. Some serve other commands than a run."""
    original = None if "real_chain" in tables else example_titled(str(tables.get("title", "")))
    if original is None:
        return set()
    same = (path for path, value in walk(original.tables) if value_at(tables, path) == value)
    return {path for path in same if not any(path[: len(each)] == each for each in overrides)}


def excuse(scenario: Scenario, paths: Collection[KeyPath]) -> Scenario:
    """Return a copy of the scenario that does not warn of the keys at `paths`."""
    copy = replace(scenario)
    copy._excused = scenario._excused.union(paths)
    return copy


def without_nodes(scenario: Scenario) -> Scenario:
    """Return a copy of the scenario that warns of the keys for node processes."""
    copy = replace(scenario)
    copy._without_nodes = True
    return copy


def excuse_among(variants: Mapping[str, Scenario]) -> dict[str, Scenario]:
    """Return a study's variants so that none warns of a key that acts in another."""
    unused = {*unused_keys(scenario) for scenario in variants.values()}
    if not unused:
        return dict(variants)
    acting: set[KeyPath] = set()
    for used in map(UsedParts, variants.values()):
        acting.update(key.path for key in _written_keys(used) if _failed_need(key, used) is None)
    return {name: excuse(scenario, acting) for name, scenario in variants.items()}


def _failed_need(key: _Key, used: UsedParts) -> Needs | None:
    """Return the first condition of a key that does not hold, or None if the key may have an effect."""
    for need, tables in key.conditions:
        if not any(need.holds(table, used) for table in tables):
            return need
    return None


def _written_keys(used: UsedParts) -> Iterator[_Key]:
    """Yield the keys that the user wrote and that have conditions. An entry of an array comes before its keys."""
    scenario = used.scenario
    sources = scenario._sources
    written = {path[:length] for path in sources.written for length in range(1, len(path) + 1)}

    def is_examined(path: KeyPath) -> bool:
        # A shorthand makes its entries the user's. Of their keys, only the columns of a station file are.
        is_entry_or_column = len(path) <= 2 or path[:2] in sources.tables
        is_written = path in written or (is_entry_or_column and SHORTHANDS.get(path[0]) in written)
        return is_written and (used.to_run or path[0] in _OF_THE_NETWORK)

    yield from _keys_in(scenario, _Key((), scenario, is_default=False, conditions=()), is_examined)
    if used.to_run and written >= {("duration_s",), ("duration_blocks",)}:
        yield _length_key(scenario, "duration_s", other="duration_blocks")
        yield _length_key(scenario, "duration_blocks", other="duration_s")
    if used.to_run and used.facts is not None:
        yield from (key for key in _parameters_in(scenario) if key.path in written)


def _length_key(scenario: Scenario, name: str, other: str) -> _Key:
    """Return one of the two keys of a run's length. Loading may merge them, so their fields can have no condition."""
    need = Needs(
        lambda table, _: find_longer_length(table) != name,
        f"beside {other}, which ends the run first, after {scenario.duration_s:,.12g} s; to run longer, remove {other}",
    )
    return _Key((name,), getattr(scenario, name), is_default=False, conditions=((need, [scenario]),))


def _keys_in(table: Table, outer: _Key, is_examined: Callable[[KeyPath], bool]) -> Iterator[_Key]:
    for name, default, needs in _declarations(type(table)):
        value = getattr(table, name)
        if value in (None, ()) or not is_examined((*outer.path, name)):
            continue
        is_default = value == default
        if isinstance(value, tuple) and value and isinstance(value[0], Table):
            for index, entry in enumerate(value):
                own = ((need, [entry]) for need in needs)
                key = _Key((*outer.path, name, index), entry, is_default, (*outer.conditions, *own))
                if key.conditions and is_examined(key.path):
                    yield key
                yield from _keys_in(entry, key, is_examined)
            continue
        key = _Key((*outer.path, name), value, is_default, (*outer.conditions, *((need, [table]) for need in needs)))
        if isinstance(value, Table):
            if default is None and key.conditions and not value.model_fields_set:  # it acts by being there
                yield key
            yield from _keys_in(value, key, is_examined)
        elif key.conditions:
            yield key


@cache
def _declarations(model: type[Table]) -> list[tuple[str, object, tuple[Needs, ...]]]:
    return [(name, field.default, needs_among(field.metadata)) for name, field in model.model_fields.items()]


def _parameters_in(scenario: Scenario) -> Iterator[_Key]:
    """Yield the protocol's parameters. A shared one acts if it does so for any `[[committee]]` table."""
    model, shared = load_protocol(scenario.consensus.protocol).Parameters, scenario.consensus.parameters
    own = [table.parameters or {} for table in scenario.committee]
    places: dict[KeyPath, tuple[dict[str, object], list[dict[str, object]]]] = {("consensus",): (shared, own)}
    places |= {("committee", index): (given, [given]) for index, given in enumerate(own)}
    for parameter in list_parameters(model):
        for path, (given, groups) in places.items():
            if parameter.needs and parameter.name in given:
                merged = [msgspec.convert(shared | group, model) for group in groups]
                conditions = tuple((need, merged) for need in parameter.needs)
                value = given[parameter.name]
                yield _Key((*path, "parameters", parameter.name), value, value == parameter.default, conditions)


def _subject(scenario: Scenario, paths: Sequence[KeyPath]) -> str:
    """Name the keys at `paths`, with "has" or "have". A key of many stations is named once."""
    stations = list({scenario.ground_station[int(path[1])].name: None for path in paths if path[0] == _STATION})
    which = in_short(stations, _MOST_STATIONS_NAMED) if stations else ""
    whole = {_SHELL: "the constellation", _STATION: f"the ground station{'s' * (len(stations) > 1)} {which}"}

    def name(path: KeyPath) -> str:
        if path[0] in whole and len(path) == 2:
            return whole[str(path[0])]
        return key_text((_STATION, *path[2:]) if path[0] == _STATION else path)

    *others, last = dict.fromkeys(map(name, paths))
    text = f"{', '.join(others)} and {last}" if others else last
    if any(path[0] == _STATION and len(path) > 2 for path in paths):
        text += f" (of {which})"
    is_plural = others or (last == whole[_STATION] and len(stations) > 1)
    return f"{text} {'have' if is_plural else 'has'}"
