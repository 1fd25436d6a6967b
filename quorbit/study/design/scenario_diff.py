"""Finds the settings in which compared scenarios differ."""

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from textwrap import shorten
from typing import Any, Final

from quorbit.report.number_format import counted
from quorbit.scenario import Scenario
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.run_length import given_limit_s
from quorbit.scenario.mistakes import key_text

_LONGEST: Final = 40


def differences(scenarios: Mapping[str, Scenario]) -> dict[str, list[str]]:
    """Return the settings in which the scenarios differ, as {key: [short text of each scenario's value]}."""
    # Lists of tables that differ in length are summarised by their lengths.
    found = differing_values(scenarios.values(), split=object)
    return {key_text(path): [_shown(value) for value in values] for path, values in found.items()}


def differing_values(scenarios: Iterable[Scenario], split: type = Mapping) -> dict[KeyPath, Sequence[Any]]:
    """Return each scenario's value, or None, for the keys in which they differ.

    Lists of equal length are compared entry by entry if these are of the type `split`. Others count as one key.
    """
    tables = [_as_given(scenario) for scenario in scenarios]
    for each in tables:
        for key in ("title", "question", "expectation"):  # descriptive text
            each.pop(key, None)
        each["consensus"].pop("protocol_folder", None)  # each run keeps the protocol in a folder of its own
        each.get("application", {}).pop("folder", None)
    return dict(_differences(tables, split))


def _as_given(scenario: Scenario) -> dict[str, Any]:
    tables = scenario.resolved()
    if scenario.duration_blocks and given_limit_s(scenario) is None:  # the default limit is no length
        del tables["duration_s"]
    return tables


def _differences(values: Sequence[Any], split: type, path: KeyPath = ()) -> Iterator[tuple[KeyPath, Sequence[Any]]]:
    first = values[0]
    if all(isinstance(value, Mapping) for value in values):
        for key in dict.fromkeys(*value for value in values):
            yield from _differences([value.get(key) for value in values], split, (*path, key))
    elif all(_is_list_of(split, value) and len(value) == len(first) for value in values):
        for place, entries in enumerate(zip(*values, strict=True)):
            yield from _differences(entries, split, (*path, place))
    elif any(value != first for value in values) and not _same_file(values):
        yield path, values


def _is_list_of(kind: type, value: object) -> bool:
    return isinstance(value, list) and bool(value) and isinstance(value[0], kind)


def _same_file(values: Sequence[Any]) -> bool:
    """Return True if all values are paths of files with identical content, such as the copies stored with each run."""
    files = [Path(value) for value in values if isinstance(value, str) and os.path.isfile(value)]
    return len(files) == len(values) and len({file.read_bytes() for file in files}) == 1


def _shown(value: object) -> str:
    if value in (None, [], {}):
        return "–"
    if isinstance(value, list) and isinstance(value[0], Mapping):
        return counted(len(value), "table")
    if isinstance(value, list) and len(str(value)) > _LONGEST:
        return counted(len(value), "value")
    return shorten("a table" if isinstance(value, Mapping) else str(value), _LONGEST, placeholder=" …")
