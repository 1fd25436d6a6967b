"""The part of the merge that needs the protocol: what becomes of earlier layers' parameters, pace and load."""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any, Final, NamedTuple

from quorbit.consensus.key_roles import list_parameters
from quorbit.consensus.pace import USUAL_NAMES, Pace, pace_keys, units_per_s
from quorbit.consensus.replica import Dag, Replica
from quorbit.node.protocol_registry import BUILT_IN, built_in_base, load_protocol
from quorbit.scenario.checks.protocol import PARAMETERS, try_read_pace
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.conflicts import COMMAND, PROTOCOL
from quorbit.scenario.merge.layers import FILE, Layers, find_preset, table_at, tables_at, value_at
from quorbit.scenario.merge.origin import SIZE_SCOPE
from quorbit.scenario.merge.paced_times import extend_timeout, fit_duration, fit_sharing, rounded, scale_with_pace
from quorbit.scenario.mistakes import key_text
from quorbit.scenario.models import Consensus
from quorbit.scenario.shared_parameters import common_values
from quorbit.time_units import format_duration

_PROGRAM: Final = "the program"
_VALIDATION: Final = ("real_chain", "validation")


class _Leftover(NamedTuple):
    """A parameter that was meant for the protocol `owner`, which a later layer has replaced."""

    path: KeyPath
    owner: str
    interval_s: float | None
    """The block interval, if the parameter sets that of all replicas."""


def adapt_to_protocol(layers: Layers, protocol: type[Replica]) -> None:
    """Drop the parameters of replaced protocols. A real chain keeps its pace, and its inherited times follow that."""
    leftovers = _find_leftovers(layers, protocol)
    paces = [each for each in leftovers if each.interval_s is not None]
    # In a copy of a preset, the user's pace and the preset's have the same rank.
    old_pace = max(
        paces, key=lambda each: (layers.rank(each.path), layers.is_own(each.path), each.interval_s), default=None
    )
    if "real_chain" not in layers.tables:
        for each in leftovers:
            _report(layers, each, _advise_pace(layers, protocol, each))
            layers.drop(each.path)
        return
    own = [each for each in leftovers if layers.is_own(each.path)]
    for each in leftovers:
        layers.drop(each.path)
    carried = old_pace if old_pace and _carry_pace(layers, protocol, old_pace.interval_s or 0) else None
    for each in own:
        if each is not carried and each.interval_s != 0:
            _report(layers, each)
    if (pace := read_shared_pace(layers.tables, protocol)) is None:
        return
    first, last = _name_in(layers.consensus_by_rank[0]), _name_in(layers.tables["consensus"])
    if first != last and layers.rank(_VALIDATION) < _swap_rank(layers):  # it is about another protocol
        layers.drop(_VALIDATION)
    fit_sharing(layers, pace)
    is_same = first == last or first == built_in_base(protocol)
    if not is_same:
        # A copy of a preset may name another protocol than the one whose block size it has.
        own_protocol = value_at(find_preset(layers.tables), PROTOCOL) or first
        _keep_load(layers, _load_known(own_protocol, in_file=True))
    if is_same and old_pace is None:
        scale_with_pace(layers, protocol, pace)
    else:
        extend_timeout(layers, protocol, pace)
        fit_duration(layers, pace)


def read_shared_pace(tables: Mapping[str, Any], protocol: type[Replica]) -> Pace | None:
    """Return the pace that `[consensus]` sets, or every `[[committee]]` table alike. None if a value is invalid."""
    consensus = table_at(tables, "consensus")
    if try_read_pace(consensus, protocol) is None:
        return None
    own = common_values([table_at(table, "parameters") for table in tables_at(tables, "committee")])
    return try_read_pace(consensus | {"parameters": table_at(consensus, "parameters") | own}, protocol)


def advise_no_pace(keys: Iterable[str], *, may_count: bool) -> str:
    """Return a clause on switching off the parameters `keys`.

    The old duration would then hold too many blocks, so the run counts them instead if it `may_count`.
    """
    settings = " ".join(f"{key_text((*PARAMETERS, key))}=0" for key in dict.fromkeys(keys))
    return f"to compare without a pace, add --set {settings}{' duration_blocks=20' * may_count}"


def _swap_rank(layers: Layers) -> int:
    return max(layers.rank(PROTOCOL), layers.rank(COMMAND))


def _name_in(consensus: Mapping[str, Any]) -> str:
    return str(consensus.get("protocol", _PROGRAM if "command" in consensus else Consensus.model_construct().protocol))


def _find_leftovers(layers: Layers, protocol: type[Replica]) -> list[_Leftover]:
    swap_rank = _swap_rank(layers)
    groups = range(len(tables_at(layers.tables, "committee")))
    tables: list[KeyPath] = [PARAMETERS, *(("committee", index, "parameters") for index in groups)]
    paths = [(*table, key) for table in tables for key in table_at(layers.tables, *table)]
    found = (_as_leftover(layers, path, protocol) for path in paths if layers.rank(path) < swap_rank)
    return [each for each in found if each is not None]


def _as_leftover(layers: Layers, path: KeyPath, protocol: type[Replica]) -> _Leftover | None:
    """Return None if the parameter means the same to `protocol`, or if no protocol has it, which validation reports."""
    key = str(path[-1])
    names = [_name_in(each) for each in layers.consensus_by_rank[layers.rank(path) : _swap_rank(layers)]]
    if key in protocol.Parameters.__struct_fields__:
        first = _load_known(names[0], in_file=True)
        # The same name means the same, unless the two protocols give it different roles.
        roles = {
            each.role
            for one in (first, protocol)
            if one
            for each in list_parameters(one.Parameters)
            if each.name == key
        }
        if len(roles - {None}) < 2:
            return None
    for rank, name in enumerate(names, start=layers.rank(path)):
        owner = _load_known(name, in_file=rank <= FILE)
        if owner is None:
            # A file's own protocol is not run just to ask for its parameters: those in the file count as its own.
            has_key = rank <= FILE and name != layers.get(PROTOCOL) and layers.get(COMMAND) is None
        else:
            has_key = key in owner.Parameters.__struct_fields__
        if has_key:
            value = layers.get(path)
            is_pace = path[:2] == PARAMETERS and key in (pace_keys(owner) if owner else USUAL_NAMES)
            is_time = isinstance(value, int | float) and 0 <= value < 1e18
            return _Leftover(path, name, value / units_per_s(key) if is_pace and is_time else None)
    return None


def _load_known(name: str, *, in_file: bool) -> type[Replica] | None:
    with suppress(LookupError):
        return load_protocol(name) if name in BUILT_IN or not in_file else None
    return None


def _report(layers: Layers, leftover: _Leftover, advice: str = "") -> None:
    layers.report([leftover.path], f"it is for {leftover.owner}, not {layers.get(PROTOCOL)}{advice}")


def _unset_pace_key(layers: Layers, protocol: type[Replica]) -> str | None:
    """Return the parameter that would set the protocol's pace, unless a layer has set the pace already."""
    keys = pace_keys(protocol)
    return keys[0] if keys and table_at(layers.tables, *PARAMETERS).keys().isdisjoint(keys) else None


def _advise_pace(layers: Layers, protocol: type[Replica], leftover: _Leftover) -> str:
    key = _unset_pace_key(layers, protocol)
    if key is None or not leftover.interval_s:
        return ""
    setting = f"{key_text((*PARAMETERS, key))}={leftover.interval_s * units_per_s(key):.12g}"
    return f"; for the same interval, add --set {setting}"


def _carry_pace(layers: Layers, protocol: type[Replica], interval_s: float) -> bool:
    """Give the new protocol the old one's block interval. Return False if it has its own, or cannot have any."""
    key = _unset_pace_key(layers, protocol)
    if key is not None and interval_s:
        layers.inherit((*PARAMETERS, key), rounded(interval_s * units_per_s(key)))
    elif interval_s and not pace_keys(protocol):
        layers.warnings.append(
            f"the paces differ: the chain has a block every {format_duration(interval_s)}, but"
            f" {layers.get(PROTOCOL)} declares no parameter for that; mark one with quorbit.protocol.PACE"
        )
    return key is not None


def _keep_load(layers: Layers, old: type[Replica] | None) -> None:
    """Say what `block_bytes` meant under the `old` protocol, so that the new one carries as many bytes per round."""
    if layers.get(SIZE_SCOPE) is None and isinstance(layers.tables.setdefault("workload", {}), dict):
        layers.inherit(SIZE_SCOPE, "replica" if old and isinstance(old.facts.shape, Dag) else "round")
