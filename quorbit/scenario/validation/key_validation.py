"""Key-by-key validation of a scenario's tables, so that one invalid key does not hide the next.

The result is a draft: a model that lacks the keys that failed validation. Access to such a key raises
`UnreadableError`, so later checks do not report the same mistake again.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

from pydantic import TypeAdapter, ValidationError

from quorbit.scenario.base import Table
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.labels import Usual, usual_of
from quorbit.scenario.mistakes import ABSENT, Mistake
from quorbit.scenario.models import Scenario
from quorbit.scenario.network_keys import PATTERNS, GslRate, StationGslRate, WalkerDelta, pattern_of
from quorbit.scenario.quantities import MISTAKE, Verbatim, did_you_mean, invalid_value_reason
from quorbit.scenario.validation.table_types import SHELL_KINDS, key_types, single_table, table_in_array
lazy from quorbit.scenario.validation.key_names import find_misspelt, unit_of

MISSING = {
    "on": "missing; add committee.cities for fibre, a constellation, or network.delay_ms for a laboratory",
    "file": "missing; get element sets as CSV, such as CelesTrak's, and name their file: --set shell.0.file=PATH",
    "committee": "missing; a scenario needs at least one [[committee]] table",
}
_MISSING_WITH_SHELLS = MISSING | {"on": 'missing; "orbit", "ground", "terrestrial" or the name of a shell'}


@dataclass
class Reader:
    """Validates a scenario's tables and collects all mistakes.

    - `folder`: relative paths start here.
    - `to_run`: require a committee of replicas, because the scenario will be run.
    - `stored`: read the scenario of a finished run leniently. Invalid values are kept, and unknown keys are dropped.
    """

    folder: Path
    to_run: bool = True
    stored: bool = False
    mistakes: list[Mistake] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    _has_shells: bool = False

    def scenario(self, tables: Mapping[str, object]) -> Scenario:
        """Validate the parsed TOML `tables` and return a `Scenario`. Invalid keys are reported and left unset."""
        self._has_shells = bool(tables.get("shell"))
        return self.table(Scenario, tables, ())

    def table[AnyTable: Table](self, model: type[AnyTable], keys: Mapping[str, object], path: KeyPath) -> AnyTable:
        """Validate the `keys` of one TOML table, and return them as an instance of `model`.

        Invalid keys are recorded as mistakes and left unset. `path` is the table's location in the scenario.
        """
        for key in keys:
            if key not in model.model_fields and not self.stored:
                self._unknown_key(str(key), model, keys, path)
        values: dict[str, object] = {}
        unreadable: list[str] = []
        for name, hint in key_types(model).items():
            if name in keys:
                value = self._value(hint, keys[name], (*path, name))
            elif model.model_fields[name].is_required():
                value = self._fail((*path, name), self._describe_missing(model, name), ABSENT)
            else:
                continue
            if value is ABSENT:
                unreadable.append(name)
            else:
                values[name] = value
        draft = model.model_construct(None, **values)
        for name in unreadable:
            draft.__dict__.pop(name, None)
        return draft

    def _value(self, hint: object, value: object, path: KeyPath) -> object:
        """Validate and convert one value. Record a mistake and return ABSENT if it is invalid."""
        if (item := table_in_array(hint)) is not None:
            return self._array(item, value, path)
        if (table := single_table(hint)) is not None:
            return self._table_or_mistake(table, value, path)
        why = invalid_value_reason(value, verbatim=Verbatim in getattr(hint, "__metadata__", ()))
        if why is not None and not self.stored:
            return self._fail(path, why, ABSENT if isinstance(value, list | dict) else value)
        context = {"folder": self.folder, "stored": self.stored, "warnings": self.warnings}
        try:
            return _adapter(hint).validate_python(value, context=context)
        except ValidationError as error:
            if self.stored:
                return tuple(value) if isinstance(value, list) else value
            for one in error.errors():
                text = one["msg"] if one["type"] == MISTAKE else f"cannot be used: {one['msg'].lower()}"
                self._fail(path, text + _suggest_text(hint, value, text), value)
            return ABSENT

    def _array(self, item: object, value: object, path: KeyPath) -> object:
        name = path[-1]
        if not isinstance(value, list | tuple):  # Python callers may pass a tuple
            return self._fail(path, f"must be an array of tables, written as [[{name}]]", value)
        drafts = tuple(self._item(item, keys, (*path, index)) for index, keys in enumerate(value))
        if name == "committee" and self.to_run and not drafts and not self.stored:
            return self._fail(path, "needs at least one table", value)
        return ABSENT if any(draft is ABSENT for draft in drafts) else drafts

    def _item(self, item: object, keys: object, path: KeyPath) -> object:
        if isinstance(item, type) and issubclass(item, Table):
            return self._table_or_mistake(item, keys, path)
        if not isinstance(keys, Mapping):
            return self._table_or_mistake(WalkerDelta, keys, path)
        pattern = pattern_of(keys)
        if pattern is None:
            return self._shell_of_no_pattern(keys, path)
        return self.table(SHELL_KINDS[pattern], keys, path)

    def _shell_of_no_pattern(self, keys: Mapping[str, object], path: KeyPath) -> Table:
        """Report that a satellite shell has an unknown `pattern`, and validate the shell's other keys anyway.

        Which keys are valid depends on the pattern, so the intended pattern is guessed.
        """
        menu = ", ".join(f'"{name}"' for name in PATTERNS)
        hint = did_you_mean(str(keys["pattern"]), PATTERNS)
        self._fail((*path, "pattern"), f"must be one of {menu}{hint}", keys["pattern"])
        likely = SHELL_KINDS["elements" if "file" in keys else "walker_delta"]
        others = {key: value for key, value in keys.items() if key != "pattern"}
        draft = self.table(likely, others, path)
        draft.__dict__.pop("pattern", None)
        return draft

    def _table_or_mistake(self, model: type[Table], value: object, path: KeyPath) -> object:
        if model in (GslRate, StationGslRate) and not isinstance(value, Mapping):
            return self._fail(path, "must be more than 0 Mbit/s, or a table such as { up = 20, down = 200 }", value)
        if not isinstance(value, Mapping):
            names = [name for name in model.model_fields if usual_of(model, name)] or model.model_fields
            return self._fail(path, f"must be a table, with keys such as {', '.join(names)}", value)
        return self.table(model, value, path)

    def _unknown_key(self, key: str, model: type[Table], keys: Mapping[str, object], path: KeyPath) -> None:
        patterns = " or ".join(f'"{name}"' for name, kind in SHELL_KINDS.items() if key in kind.model_fields)
        if patterns and model in SHELL_KINDS.values():
            self._fail((*path, key), f"unknown key; it belongs to pattern = {patterns}", ABSENT)
            return
        meant = find_misspelt(key, model.model_fields)
        self.mistakes.append(Mistake((*path, key), "unknown key", is_unknown=True, misspelt=meant))
        if path and meant and unit_of(meant).suffix:  # other keys may take short forms, which loading expands
            self._value(key_types(model)[meant], keys[key], (*path, key))

    def _fail(self, path: KeyPath, text: str, value: object) -> object:
        self.mistakes.append(Mistake(path, text, value))
        return ABSENT

    def _describe_missing(self, model: type[Table], name: str) -> str:
        usual = usual_of(model, name)
        text = f"missing; for example, {name} = {usual.example}" if usual else "missing; it has no default"
        return (_MISSING_WITH_SHELLS if self._has_shells else MISSING).get(name, text)


def _suggest_text(hint: object, value: object, message: str) -> str:
    """Return an example if a usual key takes text and `value` is not text, unless the `message` already has it."""
    examples = [mark.example for mark in getattr(hint, "__metadata__", ()) if isinstance(mark, Usual)]
    takes_text = examples and examples[0].startswith('"') and examples[0] not in message
    return f"; for example, {examples[0]}" if takes_text and not isinstance(value, str) else ""


@cache
def _adapter(hint: Any) -> TypeAdapter[object]:
    return TypeAdapter(hint)
