"""Loading and validation of `[consensus]`: the protocol's name, its parameters and the quorum size.

The module of "package.module:Class" is searched on Python's path, then in the scenario's folder, then in the working
directory. If the scenario's folder has the module, that folder is recorded in the scenario, so that the resolved
scenario runs from anywhere. If Python finds another module of that name first, the name is ambiguous and is reported as
a mistake.
"""

import math
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

import msgspec

from quorbit.consensus.key_roles import list_parameters
from quorbit.consensus.pace import Pace, pace_of
from quorbit.consensus.replica import Checkpoints, Lockstep, Lottery, ProtocolFacts, Replica
from quorbit.consensus.type_hints import read_hint
from quorbit.network.key_declarations import declaring_class
from quorbit.node.attack_registry import is_attack, load_attack
from quorbit.node.external.command import CommandName
from quorbit.node.protocol_registry import (
    BUILT_IN,
    advise_on_file_name,
    load_protocol,
    needs_import,
    protocol_names,
    protocol_of,
)
from quorbit.node.protocol_source import module_file
from quorbit.scenario.chains import advice_on_name
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.layers import tables_at, value_at
from quorbit.scenario.mistakes import Mistake, ScenarioError
from quorbit.scenario.models import CommitteeTable, Consensus, Scenario
from quorbit.scenario.name_lookup import Places
from quorbit.scenario.quantities import MAX_TIME_S, did_you_mean, whole
lazy from quorbit.scenario.validation.key_names import find_misspelt

_KINDS = {"int": "an integer", "float": "a number", "bool": "true or false", "str": "text", "object": "a table"}

PARAMETERS: Final[KeyPath] = ("consensus", "parameters")
DEFAULT_DELTA_MS: Final[float] = Consensus.model_fields["delta_ms"].default


def fill_in_code_folders(tables: dict[str, object], folder: Path) -> None:
    """Record the scenario's `folder` as the place to import the user's code from, if one of its modules is there.

    This sets `consensus.protocol_folder` for a protocol or an attack, and `application.folder` for an application, in
    the parsed `tables`, unless already set.
    """
    named = [
        (value_at(tables, ("consensus", "protocol")), "consensus", "protocol_folder"),
        (value_at(tables, ("application", "name")), "application", "folder"),
        *((fault.get("behaviour"), "consensus", "protocol_folder") for fault in tables_at(tables, "fault")),
    ]
    for name, table, key in named:
        is_here = isinstance(name, str) and ":" in name and module_file(folder, name.partition(":")[0]) is not None
        if is_here and isinstance(keys := tables.setdefault(table, {}), dict):
            keys.setdefault(key, str(folder.absolute()))


def convert_integer_parameters(table: object, protocol: type[Replica] | None) -> None:
    """Convert floats such as 4.0 to integers in the `parameters` of a table, where the protocol expects an integer."""
    parameters = table.get("parameters") if isinstance(table, dict) else None
    if protocol is None or not isinstance(parameters, dict):
        return
    written = {key for key, value in parameters.items() if isinstance(value, float) and value.is_integer()}
    for field in msgspec.structs.fields(protocol.Parameters) if written else ():
        if field.name in written and _conversion_error(parameters[field.name], field.type) is not None:
            parameters[field.name] = whole(parameters[field.name])


def try_load_protocol(tables: Mapping[str, object], folder: Path) -> type[Replica] | None:
    """Load the protocol class of a scenario that is parsed but not yet validated. Return None if loading fails."""
    # `check_protocol` reports the reason for a failure.
    consensus = tables.get("consensus")
    if not isinstance(consensus, dict) or not isinstance(name := consensus.get("protocol"), str):
        return None
    own = consensus.get("protocol_folder")
    place = folder / own if isinstance(own, str) else None
    try:
        return protocol_of(name, place) if _name_mistake(name, place) is None else None
    except LookupError, OSError:
        return None


def try_read_pace(consensus: object, protocol: type[Replica]) -> Pace | None:
    """Return the pace of a `[consensus]` table that is not yet validated, or None if one of its values is invalid."""
    keys = consensus if isinstance(consensus, dict) else {}
    try:
        parameters = msgspec.convert(keys.get("parameters", {}), protocol.Parameters, strict=False)
        return pace_of(protocol, parameters, msgspec.convert(keys.get("delta_ms", DEFAULT_DELTA_MS), float))
    except msgspec.ValidationError, ValueError, OverflowError:
        return None


def load_scenario_protocol(scenario: Scenario) -> type[Replica]:
    """Load and return a scenario's protocol class. Raises ScenarioError.

    Each process must call this before it looks the protocol up by name alone. Such lookups do not search the scenario's
    `protocol_folder`.
    """
    try:
        return protocol_of(scenario.consensus.protocol, scenario.consensus.protocol_folder)
    except LookupError as error:
        raise ScenarioError([str(error)]) from error


def attacks_of(scenario: Scenario) -> list[str]:
    """List the names of the user's own Byzantine behaviours in a scenario, each once."""
    behaviours = (fault.behaviour for fault in scenario.fault if fault.behaviour is not None)
    return list(dict.fromkeys(filter(is_attack, behaviours)))


def load_scenario_attacks(scenario: Scenario) -> list[type]:
    """Load and return the classes of a scenario's attacks. Raises ScenarioError."""
    try:
        return [load_attack(name, scenario.consensus.protocol_folder) for name in attacks_of(scenario)]
    except LookupError as error:
        raise ScenarioError([str(error)]) from error


def check_protocol(places: Places) -> Iterator[Mistake]:
    """Check that the protocol can be loaded and accepts the given parameters."""
    consensus = places.draft.consensus
    name = consensus.protocol
    why = _name_mistake(name, consensus.protocol_folder)
    if why is not None:
        yield Mistake(("consensus", "protocol"), why, name)
        return
    try:
        model = protocol_of(name, consensus.protocol_folder).Parameters
    except LookupError as error:
        yield Mistake(("consensus", "protocol"), str(error), name)
        return
    yield from check_parameters(name, model, consensus.parameters, PARAMETERS)


def check_own_parameters(places: Places, table: CommitteeTable, path: KeyPath) -> Iterator[Mistake]:
    """Check the protocol parameters of one `[[committee]]` table: replicas must be able to differ in them."""
    consensus, path = places.draft.consensus, (*path, "parameters")
    if not table.parameters or (facts := facts_of(consensus.protocol)) is None:
        return
    model = load_protocol(consensus.protocol).Parameters
    # In lock step, the block interval is the length of the epochs that all replicas share.
    allowed = () if isinstance(facts.shape, Lockstep) else getattr(model, "per_replica", ())
    shared = [key for key in table.parameters if key in model.__struct_fields__ and key not in allowed]
    for key in shared:
        others = f"; a host group may set {', '.join(allowed)}" if allowed else ""
        text = f"must be the same for all replicas, so set it in consensus.parameters{others}"
        yield Mistake((*path, key), text, table.parameters[key])
    if not shared and _conversion_error(consensus.parameters, model) is None:
        yield from check_parameters(consensus.protocol, model, {**consensus.parameters, **table.parameters}, path)


def _name_mistake(name: str, folder: Path | None) -> str | None:
    if isinstance(name, CommandName):
        return None
    # Try built-in protocols first: reading all entry points takes longer than all other checks.
    if name in BUILT_IN or re.fullmatch(r"[\w.]+:\w+", name) or name in (menu := tuple(protocol_names(folder))):
        return None
    if advice := advise_on_file_name(name):
        return advice
    if advice := advice_on_name(name):
        return f"is not a protocol's name; {advice}"
    names = ", ".join(f'"{known}"' for known in menu)
    return f'must be one of {names}, or "package.module:Class"{did_you_mean(name, menu)}'


def check_parameters(
    owner: str, model: type[msgspec.Struct], parameters: Mapping[str, object], path: KeyPath
) -> Iterator[Mistake]:
    """Validate the `parameters` of a protocol or an application against the struct `model` that declares them.

    `owner` is the name of the protocol or application, and `path` is the table's key path. Both are for error messages.
    """
    # Validate each parameter on its own, to find all mistakes, and then the valid ones together.
    fields = {field.name: field for field in list_parameters(model)}
    right = {}
    for key, value in parameters.items():
        if key not in fields:
            misspelt = find_misspelt(key, fields)
            known = f"{owner} has {', '.join(fields) or 'none'}"
            yield Mistake((*path, key), "unknown parameter", remedy=known, is_unknown=True, misspelt=misspelt)
        elif isinstance(value, float) and not math.isfinite(value):
            yield Mistake((*path, key), "must be a finite number", value)
        elif (why := _conversion_error(value, fields[key].type)) is not None:
            yield Mistake((*path, key), why, value)
        elif (most := _parameter_limit(model, key)) is not None and isinstance(value, int | float) and value > most:
            yield Mistake((*path, key), f"must be at most {most:,.0f}", value)
        else:
            right[key] = value
    if (why := _conversion_error(right, model)) is not None:
        meant = [key for key in right if key in why]
        if len(meant) == 1:
            yield Mistake((*path, meant[0]), why, right[meant[0]])
        else:
            yield Mistake(path, why)


def _parameter_limit(model: type[msgspec.Struct], key: str) -> float | None:
    """Return the largest allowed value of a built-in protocol's time parameter `key`; None for all others."""
    if not declaring_class(model, key).__module__.startswith("quorbit.consensus."):
        return None
    return {"s": MAX_TIME_S, "ms": MAX_TIME_S * 1e3, "deltas": MAX_TIME_S * 1e3}.get(key.rpartition("_")[2])


def _conversion_error(value: object, kind: object) -> str | None:
    """Return an error message if `value` cannot be converted to the type `kind`, else None."""
    try:
        msgspec.convert(value, kind)
    except msgspec.ValidationError as error:
        why = str(error).split(" - at `$")[0].replace("`", "")
    else:
        return None
    if choices := read_hint(kind).choices:
        menu = ", ".join(f'"{name}"' for name in choices)
        return f"must be one of {menu}{did_you_mean(str(value), tuple(map(str, choices)))}"
    if found := re.fullmatch(r"Expected (.+), got (.+)", why):
        wanted, given = (_describe_types(types) for types in found.groups())
        return f"must be {wanted}, not {given}"
    return why


def _describe_types(types: str) -> str:
    return " or ".join(_KINDS.get(one, one) for one in types.split(" | ") if one != "null")


def check_quorum(places: Places) -> Iterator[Mistake]:
    """Check that `consensus.quorum` does not exceed the committee size, and that the protocol uses quorums."""
    name, quorum = places.draft.consensus.protocol, places.draft.consensus.quorum
    if quorum is None:
        return
    if reverts(name):
        yield Mistake(("consensus", "quorum"), f"{name} has no quorum", quorum)
    elif (facts := facts_of(name)) is not None and isinstance(facts.shape, Checkpoints):
        yield Mistake(("consensus", "quorum"), f"{name} always needs two thirds of the stake; leave it out", quorum)
    elif quorum > places.replicas and not places.weighted:
        text = f"must be at most {places.replicas}, the size of the committee"
        yield Mistake(("consensus", "quorum"), text, quorum)
    elif quorum == 1 < places.replicas and not places.weighted and name in BUILT_IN and "window" in parameters_of(name):
        parameters = places.draft.consensus.parameters
        if not parameters.get("block_interval_ms") and parameters.get("propose_empty", True):
            text = f"lets the leader of {name} commit alone without end; set consensus.parameters.block_interval_ms"
            yield Mistake(("consensus", "quorum"), text, quorum)


def check_leaders(places: Places) -> Iterator[Mistake]:
    """Check that the protocol supports the leader rotation in `consensus.leaders`."""
    consensus = places.draft.consensus
    facts = facts_of(consensus.protocol)
    if consensus.leaders == "in_turn" or facts is None:
        return
    path = ("consensus", "leaders")
    if not facts.recent_voters:
        able = ", ".join(name for name in BUILT_IN if load_protocol(name).facts.recent_voters)
        yield Mistake(path, f"does not apply to {consensus.protocol}; it is for {able}", consensus.leaders)


def check_reversals(places: Places) -> Iterator[Mistake]:
    """Check that `expect.reversals_at_most` is set only for a longest-chain protocol."""
    name, most = places.draft.consensus.protocol, places.draft.expect.reversals_at_most
    if most is not None and facts_of(name) is not None and not reverts(name):
        yield Mistake(("expect", "reversals_at_most"), f"is for longest chains; {name} may never reverse a block", most)


def check_recovery(places: Places) -> Iterator[Mistake]:
    """Check that `expect.progress_after_s` is set only for a protocol that commits blocks."""
    name, after_s = places.draft.consensus.protocol, places.draft.expect.progress_after_s
    if after_s is not None and is_chainless(name):
        text = f"needs a chain, and {name} has none; remove it, because the check of progress covers all replicas"
        yield Mistake(("expect", "progress_after_s"), text, after_s)


def is_chainless(name: str) -> bool:
    """Return True if the named protocol commits no blocks."""
    facts = facts_of(name)
    return facts is not None and facts.chainless


def is_lottery(name: str) -> bool:
    """Return True if the named protocol mines its blocks."""
    facts = facts_of(name)
    return facts is not None and isinstance(facts.shape, Lottery)


def may_be_lottery(name: str) -> bool:
    """Like `is_lottery`, but True if only an import could tell. Opening a stored run must execute none of its code."""
    return needs_import(name, None) or is_lottery(name)


def is_known_lottery(name: str) -> bool:
    """Like `is_lottery`, but False if only an import could tell."""
    return not needs_import(name, None) and is_lottery(name)


def reverts(name: str) -> bool:
    """Return True if the named protocol may reverse commits."""
    facts = facts_of(name)
    return facts is not None and facts.reverts


def clock_sets_finality(scenario: Scenario) -> bool:
    """Return True if blocks become final at the end of an epoch of slots. The first epoch is then a warm-up."""
    facts = facts_of(scenario.consensus.protocol)
    return facts is not None and isinstance(facts.shape, Checkpoints)


def parameters_of(name: str) -> tuple[str, ...]:
    """Return the names of a protocol's parameters, or an empty tuple for an unknown protocol."""
    try:
        return load_protocol(name).Parameters.__struct_fields__
    except LookupError:
        return ()


def facts_of(name: str) -> ProtocolFacts | None:
    """Return the declared properties of the protocol `name`, such as its fault tolerance; None if it is unknown."""
    try:
        return load_protocol(name).facts
    except LookupError:
        return None
