"""Hints for unknown keys. They are derived from the declarations of the known ones."""

from collections.abc import Iterator, Mapping

from quorbit.node.protocol_registry import BUILT_IN
from quorbit.scenario.base import Table
from quorbit.scenario.checks.protocol import parameters_of
from quorbit.scenario.labels import unit_of_name
from quorbit.scenario.models import Consensus, Scenario
from quorbit.scenario.network_keys import pattern_of
from quorbit.scenario.table_types import SHELL_KINDS, key_types, single_table, table_in_array
from quorbit.scenario.toml_line_numbers import KeyPath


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


def _dotted_key_hint(key: str, path: KeyPath, tables: Mapping[str, object]) -> str:
    """Suggest the dotted key for an unknown `key` of the table at `path`. Within that table, it may lack its unit."""
    ranked = [
        (not inside, each[-1] != key, len(each), number, ".".join(map(str, each)))
        for number, each in enumerate(_paths(Scenario, tables, ()))
        if ((inside := each[: len(path)] == path) and str(each[-1]).rpartition("_")[0] == key) or each[-1] == key
    ]
    return f', did you mean "{min(ranked)[-1]}"?' if ranked else ""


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
    for name, hint in key_types(Scenario).items():
        item = table_in_array(hint)
        models = SHELL_KINDS.values() if name == "shell" else [item or hint]
        for table in models:
            if isinstance(table, type) and issubclass(table, Table) and key in table.model_fields:
                return f"; it belongs in {f'[[{name}]]' if item else f'[{name}]'}"
    return ""
