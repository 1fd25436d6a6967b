"""Says where the value of a scenario's key came from, and records the values that Quorbit chooses after loading."""

from collections.abc import Mapping
from copy import replace
from enum import Enum, auto
from typing import Any

from quorbit.scenario.base import Table
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.origin import FIRST_LEADER
from quorbit.scenario.models import Scenario


class Source(Enum):
    WRITTEN = auto()
    """The user gave the value: in a file, in an override or in Python."""
    INHERITED = auto()
    """A preset, an example or a constellation gave it."""
    DERIVED = auto()
    """Quorbit chose it, by other keys, the network or a study's draw."""
    DEFAULT = auto()
    """Nothing gave it, so the key has its declared default. A run may yet derive another value, as for Δ."""


def source_of(scenario: Scenario, path: KeyPath) -> Source:
    """Return where the value of the key at `path`, such as `("consensus", "delta_ms")`, came from."""
    holder: Any = scenario
    for part in path[:-1]:
        holder = _entry_of(holder, part)
    value = _entry_of(holder, path[-1])
    if value is None or (isinstance(holder, Table) and path[-1] not in holder.model_fields_set):
        return Source.DEFAULT
    if scenario._origin.has_chosen(path, value):
        return Source.DERIVED
    if path in scenario._sources.inherited or scenario._origin.has_inherited(path, value):
        return Source.INHERITED
    return Source.WRITTEN


def _entry_of(holder: object, part: str | int) -> object:
    if isinstance(holder, Mapping):
        return holder.get(part)
    if isinstance(holder, tuple) and isinstance(part, int):
        return holder[part] if part < len(holder) else None
    return getattr(holder, str(part), None)


def is_derived(scenario: Scenario, path: KeyPath) -> bool:
    return source_of(scenario, path) is Source.DERIVED


def is_default(scenario: Scenario, path: KeyPath) -> bool:
    return source_of(scenario, path) is Source.DEFAULT


def is_given(scenario: Scenario, path: KeyPath) -> bool:
    """Return True if the user or a preset gave the key its value."""
    return source_of(scenario, path) in (Source.WRITTEN, Source.INHERITED)


def with_derived(scenario: Scenario, chosen: Mapping[KeyPath, object] = frozendict(), /, **values: Any) -> Scenario:
    """Return a copy with `values` that a run works out for itself, such as its faults' victims.

    `copy.replace` would make them a part of the scenario's input. These are worked out anew after an override.
    `chosen` has the keys for which `source_of` is to say so, with their new values.
    """
    copy = replace(scenario, **values)
    copy._input = scenario._input
    if chosen:
        copy._origin = scenario._origin.with_derived(chosen)
    return copy


def with_drawn_leader(scenario: Scenario, first_leader: int) -> Scenario:
    """Return a copy with a `first_leader` that a study drew. A window may move on from it to a replica that is up."""
    drawn = replace(scenario, consensus=replace(scenario.consensus, first_leader=first_leader))
    return with_derived(drawn, {FIRST_LEADER: first_leader})
