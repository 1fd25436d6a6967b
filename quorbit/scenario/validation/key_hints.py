"""Hints for unknown keys. They are derived from the declarations of the known ones."""

from collections.abc import Iterator, Mapping
from difflib import SequenceMatcher
from typing import Final, NamedTuple

from quorbit.node.protocol_registry import BUILT_IN
from quorbit.scenario.base import Table
from quorbit.scenario.checks.protocol import parameters_of
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.labels import unit_of_name, usual_of, without_unit
from quorbit.scenario.models import CommitteeTable, Consensus, Fault, Scenario
from quorbit.scenario.network_keys import pattern_of
from quorbit.scenario.validation.network_hints import hint_for_network
from quorbit.scenario.validation.table_types import SHELL_KINDS, inner_tables, key_types, single_table, table_in_array
from quorbit.scenario.validation.usual_keys import possible_keys, table_header
from quorbit.scenario.workload import Client

_CLOSE: Final = 0.85
"""The likeness from which a key counts as misspelt. Different keys with the same unit often reach 0.8."""
_CLIENT_RATE: Final = "; a client at a [[ground_station]] sends at that table's gsl_rate_mbps.up"


class Hint(NamedTuple):
    text: str
    """The words that follow "unknown key"."""
    suffices: bool
    """False if the user may have meant something else, and so needs the table's usual keys."""
    is_question: bool = False


def hint_for_key(key: str, model: type[Table], keys: Mapping[str, object], tables: Mapping[str, object]) -> Hint:
    """Return the hint for an unknown `key` among the `keys` of one of the scenario's `tables`."""
    if text := _parameter_hint(key, model, keys) or hint_for_network(key, model, tables):
        return Hint(text, suffices=True)
    if meant := find_meant_key(key, model, keys):
        return Hint(f', did you mean "{meant}"?', suffices=True, is_question=True)
    text = _misplaced_key_hint(key, model)
    return Hint(text, suffices=bool(text) and model is Scenario)


def hint_for_override(key: str, model: type[Table], path: KeyPath, tables: Mapping[str, object]) -> Hint | None:
    """Suggest the dotted key for an unknown `key` that an override has put into the table at `path`, if any."""
    if model is Client and key in CommitteeTable.model_fields:
        return None
    is_specific = "_" in key or bool(_misplaced_key_hint(key, model))
    meant = () if model is Fault else _find_dotted_key(key, path, tables, anywhere=is_specific)
    if not meant:
        return None
    dotted = ".".join(map(str, meant))
    return Hint(f', did you mean "{dotted}"?', suffices=is_specific or bool(path) or meant[-1] != key, is_question=True)


def find_meant_key(key: str, model: type[Table], keys: Mapping[str, object]) -> str | None:
    """Return another key of the table, from which `key` differs only by a typo or by its unit."""
    known = [name for name in possible_keys(model, keys) if name != key]
    same_stem = [name for name in known if unit_of_name(name) and without_unit(name) == without_unit(key)]
    if "_" not in key:  # a single word, such as `after`, rarely means a special key
        same_stem = [name for name in same_stem if usual_of(model, name)]
    close = same_stem or [name for name in known if _is_typo(key, name)]
    return max(close, key=lambda name: SequenceMatcher(None, key, name).ratio(), default=None)


def _is_typo(written: str, name: str) -> bool:
    """Return True if the words are nearly the same, or if one letter is wrong, missing, added or moved."""
    matcher = SequenceMatcher(None, written.lower().replace("-", "_"), name)
    shared = sum(block.size for block in matcher.get_matching_blocks())
    return matcher.ratio() >= _CLOSE or shared >= max(3, len(written) - 1, len(name) - 1)


def _parameter_hint(key: str, model: type[Table], keys: Mapping[str, object]) -> str:
    """Return a hint if an unknown key in `[consensus]` belongs in `consensus.parameters`, else ""."""
    protocol = keys.get("protocol", Consensus.model_fields["protocol"].default)
    if model is not Consensus or not isinstance(protocol, str):
        return ""
    if key in parameters_of(protocol):
        return f"; it is a parameter of {protocol}: say consensus.parameters.{key}"
    # A client's own configuration, such as CometBFT's, has the unit in the value.
    for name in parameters_of(protocol):
        if (unit := unit_of_name(name)) and name.rpartition("_")[0] == key:
            return f"; it is a parameter of {protocol}: say consensus.parameters.{name}, with a number in {unit}"
    return ""


def _find_dotted_key(key: str, path: KeyPath, tables: Mapping[str, object], *, anywhere: bool) -> KeyPath:
    """Find `key` inside the table at `path`, where it may lack its unit, or else `anywhere`. Return () if it is not."""
    ranked = []
    for number, each in enumerate(_paths(Scenario, tables, ())):
        name, inside = str(each[-1]), each[: len(path)] == path
        if (inside and key in (name, without_unit(name))) or (anywhere and key == name):
            ranked.append((not inside, name != key, len(each), number, each))
    return min(ranked)[-1] if ranked else ()


def _paths(model: type[Table], keys: object, path: KeyPath) -> Iterator[KeyPath]:
    """Yield the paths of all keys that the table `keys` at `path` may have. Of an array, the first entry counts."""
    keys = keys if isinstance(keys, Mapping) else {}
    if (
        model is Consensus
        and (protocol := str(keys.get("protocol", model.model_fields["protocol"].default))) in BUILT_IN
    ):
        yield from ((*path, "parameters", name) for name in parameters_of(protocol))
    for name, hint in key_types(model).items():
        yield (*path, name)
        item, value = table_in_array(hint), keys.get(name)
        present = name in keys or model.model_fields[name].default is not None
        if item is None and present and (table := single_table(hint)) is not None:
            yield from _paths(table, value, (*path, name))
        elif item is not None and isinstance(value, list) and value and isinstance(value[0], Mapping):
            table = single_table(item) or SHELL_KINDS[pattern_of(value[0]) or "walker_delta"]
            yield from _paths(table, value[0], (*path, name, 0))


def _misplaced_key_hint(key: str, model: type[Table]) -> str:
    """Return a hint such as "; it belongs in [network]" if `key` is in the wrong table, and otherwise ""."""
    patterns = [f'"{name}"' for name, kind in SHELL_KINDS.items() if key in kind.model_fields]
    if patterns and model in SHELL_KINDS.values():
        return f"; it belongs to pattern = {' or '.join(patterns)}"
    if model is Fault:  # its `duration_s` is not that of the run
        return ""
    if model is Client and key in CommitteeTable.model_fields:  # there it would change the replicas
        return _CLIENT_RATE if key.endswith("_mbps") else ""
    if key in Scenario.model_fields and (usual_of(Scenario, key) or inner_tables(Scenario, key)):
        return "; it belongs at the top of the file, above all tables"
    for name in Scenario.model_fields:
        for table in inner_tables(Scenario, name):
            if key in table.model_fields:
                # A single word, such as `rate` or `city`, means something else in each table.
                means_the_same = "_" in key or (model is Scenario and usual_of(table, key))
                return f"; it belongs in {table_header(name)}" if means_the_same else ""
    return ""
