"""Refuses a command line on which a later value of an option would drop an earlier one."""

from collections.abc import Sequence
from typing import Any, Final

import typer

from quorbit.escaping import command_line
lazy from quorbit.scenario.overrides import Setting, key_parts, parse_value
lazy from quorbit.study.metrics.metric import split_metrics

DESTINATIONS: Final = frozenset({"--out", "--save-lines", "--delays", "--graph", "--passes"})
"""The options that only say where output goes. Scripts override them, and no result depends on them."""


def check_repetitions(parameters: Sequence[Any], words: Sequence[str]) -> None:
    """Raise BadParameter if an option, or a list of tables in `--set`, would lose an earlier value.

    `parameters` are those of a Typer command, which has accepted the arguments `words`.
    """
    for option, values in _values_by_option(parameters, words).items():
        if len(set(values)) == 1 or DESTINATIONS.intersection(option.opts):
            continue
        name = option.opts[-1]
        if name == "--set":
            _check_lists_of_tables(values)
        elif option.multiple:
            continue
        elif (option.metavar or "").endswith(",…"):
            _check_items(name, values)
        else:
            raise _repetition_error(name, "give only one value")


def _values_by_option(parameters: Sequence[Any], words: Sequence[str]) -> dict[Any, list[str]]:
    """Return all values of each option that takes one. Typer itself keeps only the last."""
    options = (each for each in parameters if each.param_type_name == "option" and not each.is_flag)
    by_name = {name: option for option in options for name in option.opts}
    values: dict[Any, list[str]] = {}
    remaining = iter(words)
    for word in remaining:
        if word == "--":
            break
        name, equals, value = word.partition("=")
        if name in by_name:
            values.setdefault(by_name[name], []).append(value if equals else next(remaining, ""))
    return values


def _check_items(name: str, values: Sequence[str]) -> None:
    """Refuse an option that takes a list with commas, unless its last value has all items."""
    items = dict.fromkeys(*split_metrics(value) for value in values)
    if items.keys() - split_metrics(values[-1]):
        raise _repetition_error(name, f"for all values, use {command_line(name, ','.join(items))}")


def _check_lists_of_tables(assignments: Sequence[str]) -> None:
    """Refuse a list of tables whose last assignment lacks a table of an earlier one.

    An empty list is meant to remove the tables, so it is accepted.
    """
    tables_by_key: dict[str, list[list[object]]] = {}
    for setting in map(Setting.read, assignments):
        if (tables := _tables_in(str(setting.value))) is not None:
            tables_by_key.setdefault(".".join(key_parts(setting.key)), []).append(tables)
    for key, (*earlier, last) in tables_by_key.items():
        if last and any(table not in last for tables in earlier for table in tables):
            raise _repetition_error(f"--set {key}", f"for all tables, use one list: --set '{key}=[{{…}}, {{…}}]'")


def _tables_in(written: str) -> list[object] | None:
    """Parse a list of tables. Return None for any other value, and for a mistake, which loading reports."""
    try:
        value = parse_value(written)
    except ValueError:
        return None
    return value if isinstance(value, list) and all(isinstance(each, dict) for each in value) else None


def _repetition_error(name: str, remedy: str) -> typer.BadParameter:
    return typer.BadParameter(f"is given more than once; {remedy}", param_hint=name)
