"""Says how a scenario differs from the preset of its chain. A result stores that, because presets change."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any, Final

from quorbit.example_menu import Example
from quorbit.scenario import Scenario, load_scenario
from quorbit.scenario.chains import preset_name_of
from quorbit.scenario.mistakes import key_text
from quorbit.scenario.name_lookup import place_of
from quorbit.scenario.toml_line_numbers import KeyPath
from quorbit.world.run_settings import Setup

_NOT_THE_CHAIN: Final = ("title", "question", "expectation", "seed", "duration_s", "duration_blocks", "expect")
_ARRAYS: Final = {"client": "clients", "follower": "followers", "shell": "satellites"}


def list_preset_changes(setup: Setup) -> list[str] | None:
    """Return a phrase for each change, with moves, the protocol and faults first; None without a preset."""
    scenario = setup.scenario
    name = None if scenario.real_chain is None else preset_name_of(scenario.real_chain.name)
    if name is None:
        return None
    preset = _load_preset(name)
    ours, theirs = _settings(scenario), _settings(preset)
    changes = list(_describe_move(setup))
    if scenario.consensus.protocol != preset.consensus.protocol:
        changes.append(f"{scenario.consensus.protocol} instead of {preset.consensus.protocol}")
    changes += [f"{fault.kind} fault" for fault in scenario.fault if not fault.of_dish]
    changes += _describe_tables(scenario, preset)
    changes += _changed_keys(ours, theirs, ())
    changes += [words for key, words in _ARRAYS.items() if getattr(scenario, key)]
    if any(station.is_gateway for station in scenario.ground_station):
        changes.append("ground stations")
    return list(dict.fromkeys(changes))


@cache
def _load_preset(name: str) -> Scenario:
    return load_scenario(Example(name).file)


def _settings(scenario: Scenario) -> dict[str, Any]:
    """Return the keys that are compared one by one."""
    apart = (*_NOT_THE_CHAIN, *_ARRAYS, "fault", "committee", "ground_station")
    tables = {key: value for key, value in scenario.resolved().items() if key not in apart}
    for table, key in (("consensus", "protocol"), ("consensus", "protocol_folder"), ("real_chain", "validation")):
        tables[table].pop(key, None)
    return tables


def _describe_move(setup: Setup) -> Iterator[str]:
    weights = setup.committee.weights
    moved = [at for at, endpoint in enumerate(setup.world.hosts) if place_of(endpoint) == "orbit"]
    if not moved:
        return
    if setup.scenario.consensus.epochs is None and (stake := sum(weights[at] for at in moved if at < len(weights))):
        power = "mining power" if setup.facts.reverts else "stake"
        yield f"{100 * stake / sum(weights):.3g} % of the {power} in orbit"
    else:
        yield f"{len(moved):,} of {setup.hosts:,} hosts in orbit"


def _describe_tables(scenario: Scenario, preset: Scenario) -> Iterator[str]:
    before = {table.name: table for table in preset.committee}
    for number, table in enumerate(scenario.committee):
        name = table.name or str(number)
        if (old := before.pop(name, None)) is None:
            yield f'new committee table "{name}"'
            continue
        ours, theirs = (each.model_dump(mode="json", exclude={"select"}) for each in (table, old))
        yield from _changed_keys(ours, theirs, ("committee", name))
        if table.select != old.select and (table.count, table.on) == (old.count, old.on):
            yield f'other locations of "{name}"'
    yield from (f'no committee table "{name}"' for name in before)


def _changed_keys(ours: Any, theirs: Any, path: KeyPath) -> Iterator[str]:
    if ours == theirs or ours is None:
        return
    if isinstance(ours, Mapping) and isinstance(theirs, Mapping):
        for key, value in ours.items():
            yield from _changed_keys(value, theirs.get(key), (*path, key))
    elif isinstance(ours, bool):
        yield f"{key_text(path)} = {str(ours).lower()}"
    elif isinstance(ours, int | float):
        yield f"{key_text(path)} = {ours:.8g}"
    elif isinstance(ours, str) and ours.isidentifier():  # a choice, and not the path of a file
        yield f"{key_text(path)} = {ours}"
    else:
        yield key_text(path)
