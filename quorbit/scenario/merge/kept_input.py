"""The input that a scenario keeps beside its values, and that is stored as the table `[input]`.

Overrides start from it, so that they mean what they mean on the original file. It has the user's tables and overrides,
and what `copy.replace` has changed since, such as a study's draws, as further overrides.

The table has nothing of the user's machine that the values lack. Its files are the stored copies, and it leaves the
keys in `_LOCAL_KEYS` to the values.
"""

import json
import os
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from copy import replace
from datetime import date, datetime, time
from hashlib import blake2b
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec

from quorbit.example_menu import example_names
from quorbit.node.protocol_registry import BUILT_IN
from quorbit.scenario.base import Table
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.layers import Input, table_at, tables_at, value_at, walk
from quorbit.scenario.mistakes import Sources, value_text
from quorbit.scenario.overrides import FILE_KEYS, FOLDER_KEYS, Setting, join_settings, key_parts
lazy from quorbit.scenario.merge.changes import apply_change, find_changes

INPUT: Final = "input"
INPUT_COMMENT: Final = "# A record of what was written, from which --set starts. Make your edits in the tables above."
_PROTOCOL: Final = ("consensus", "protocol")
_APPLICATION: Final = ("application", "name")
_COMMAND: Final = ("consensus", "command")
_LOCAL_KEYS: Final = (
    _COMMAND,
    ("consensus", "command_files"),
    ("consensus", "protocol_folder"),
    ("application", "command"),
    ("application", "folder"),
    ("mqtt", "broker"),
    ("program",),
)
"""The keys that name programs, folders or accounts. A value that an override has replaced must not be stored."""
_LENGTHS: Final = frozenset({"duration_s", "duration_blocks"})
_STATION_FILE: Final = "ground_stations"

Values = Mapping[str, Any]
"""Values of a scenario's top-level keys, as its attributes have them."""


class KeptInput(NamedTuple):
    given: Input
    gave: Values | str
    """The values that loading made of `given`. Of a stored input, only their hash is known."""
    dropped_groups: tuple[int, ...] = ()
    """As `Sources.dropped_tables`."""
    changes: tuple[tuple[Values, Values], ...] = ()
    """The old and the new values of each `copy.replace` since."""

    def with_change(self, old: Values, new: Values) -> KeptInput | None:
        """Record a `copy.replace`. Return None for a stored input, because a hash cannot follow the change."""
        return None if isinstance(self.gave, str) else self._replace(changes=(*self.changes, (old, new)))

    def with_changes_as_overrides(self) -> tuple[Input, str]:
        """Return the whole input, and the `hash_values` that it must give.

        It gives others if no override can make a change, as when a key was removed.
        """
        if isinstance(self.gave, str):
            return self.given, self.gave
        values, settings = _plain(self.gave), self.given.settings
        for old, new in self.changes:
            changes = list(find_changes(_plain(old), _plain(new)))
            try:
                for change in changes:
                    apply_change(values, change)
            except LookupError, TypeError:  # it changes something that only the run has added
                return self.given, ""
            added = [self._override(each["path"], each["value"]) for each in changes if "value" in each]
            # As an override, one length replaces the other, unless both are given together.
            unchanged_lengths = _LENGTHS - {each.key for each in added}
            if len(unchanged_lengths) == 1:
                added += (self._override([key], values[key]) for key in unchanged_lengths if key in values)
            settings = join_settings(settings, added)
        return self.given._replace(settings=settings), _hash_plain(values)

    def _override(self, path: list[Any], value: object) -> Setting:
        if path[0] == "committee" and path[1:]:  # overrides still count the groups with count = 0
            for dropped in self.dropped_groups:
                path = [path[0], path[1] + (dropped <= path[1]), *path[2:]]
        key = ".".join(map(str, path))
        return Setting(key, _as_toml(value), _describe(key, value), is_quiet=True, is_change=True)

    def station_files(self) -> list[Path]:
        """Return the file of ground stations, if there is one. The values have its rows, and no longer name it."""
        named = [each.value for each in self.given.settings if each.key == _STATION_FILE]
        name = named[-1] if named else self.given.tables.get(_STATION_FILE)
        is_file = isinstance(name, str) and os.path.isfile(self.given.folder / name)
        return [self.given.folder / str(name)] if is_file else []


def _describe(key: str, value: object) -> str:
    return f"the earlier change {key}={value_text(value)}"


def hash_values(values: Values) -> str:
    """Hash a scenario's values so that the hash survives storing, which moves its files and its code."""
    return _hash_plain(_plain(values))


def _hash_plain(values: dict[str, Any]) -> str:
    for *outer, key in (*_LOCAL_KEYS, ("consensus", "command_hash")):
        (table_at(values, *outer) if outer else values).pop(key, None)
    return _hash(values)


def _hash(tables: Mapping[str, Any]) -> str:
    text = json.dumps(tables, sort_keys=True, default=lambda leaf: "" if isinstance(leaf, Path) else str(leaf))
    return blake2b(text.encode(), digest_size=8).hexdigest()


def _plain(value: Any) -> Any:
    """Convert a scenario's values to dictionaries and lists, in which equal numbers have one spelling.

    The dishes' faults are left out, because loading makes them anew.
    """
    if isinstance(value, Table):
        value = value.__dict__
    if isinstance(value, Mapping):
        return {key: _plain(each) for key, each in value.items() if each is not None}
    if isinstance(value, list | tuple):
        return [_plain(each) for each in value if not (isinstance(each, Table) and each.__dict__.get("of_dish"))]
    return int(value) if isinstance(value, float) and value.is_integer() and abs(value) < 2**53 else value


def _as_toml(value: Any) -> Any:
    """Convert what a caller in Python may have passed to TOML's types, where there is one for it."""
    if isinstance(value, Mapping):
        return {key: _as_toml(each) for key, each in value.items() if each is not None}
    if hasattr(value, "tolist"):  # numpy's
        return value.tolist()
    if isinstance(value, list | tuple):
        return [_as_toml(each) for each in value]
    return str(value) if isinstance(value, Path) else value


class _Override(msgspec.Struct, omit_defaults=True):
    key: str
    value: Any
    list_number: int = 0
    is_quiet: bool = False


class _Stored(msgspec.Struct, omit_defaults=True):
    """The table `[input]`."""

    stored_hash: str
    """That of the rest of the file. It shows whether the values were edited."""
    loaded_hash: str
    """That of the values which the input gave, before a run added its own."""
    tables: dict[str, Any]
    example: str = ""
    dropped_groups: tuple[int, ...] = ()
    overrides: list[_Override] = []
    changes: list[_Override] = []
    """The overrides that stand for later changes. They are kept apart, because a study's runs differ only in these."""


def input_table(kept: KeptInput, stored: Values, files: Collection[Path], names: Mapping[Path, str]) -> Any:
    """Return `[input]` for a file with the tables `stored`, or None if TOML cannot hold the input.

    `files` are the scenario's data files, and `names` has the names of those that are copied.
    """
    given, loaded_hash = kept.with_changes_as_overrides()
    new_names = {file: str(file) for file in (*kept.station_files(), *files)} | dict(names)

    def for_storing(path: KeyPath, value: object) -> object:
        return "" if path in _LOCAL_KEYS else _rename_files(path, value, given.folder, new_names)

    # Reading takes the local keys from the values, so overrides of their parts are not needed, nor later changes.
    settings = [each for each in given.settings if not _changes_local_key(each)]
    settings = _without_replaced_protocols(settings)
    given = _map_keys(given._replace(settings=settings), for_storing)
    table = _Stored(
        stored_hash=_hash(stored),
        loaded_hash=loaded_hash,
        tables=dict(given.tables),
        example=given.sources.base,
        dropped_groups=kept.dropped_groups,
        overrides=[_as_stored(each) for each in given.settings if not each.is_change],
        changes=[_as_stored(each) for each in given.settings if each.is_change],
    )
    leaves = walk([table.tables, *(each.value for each in given.settings)])
    fits_toml = all(isinstance(leaf, dict | list | str | int | float | date | time) for _, leaf in leaves)
    return msgspec.to_builtins(table, builtin_types=(datetime, date, time)) if fits_toml else None


def _as_stored(setting: Setting) -> _Override:
    return _Override(setting.key, setting.value, setting.list_number, setting.is_quiet)


def _without_replaced_protocols(settings: Sequence[Setting]) -> list[Setting]:
    """Drop each override with a user's protocol that a later one replaces, because its code is not stored."""
    replaced = [each for each in settings if _sets_protocol(each)][:-1]
    dropped = [each for each in replaced if each.value not in BUILT_IN]
    return [each for each in settings if each not in dropped]


def _sets_protocol(setting: Setting) -> bool:
    return tuple(key_parts(setting.key)) == _PROTOCOL and isinstance(setting.value, str)


def _changes_local_key(setting: Setting) -> bool:
    path = tuple(key_parts(setting.key))
    is_inside = any(path[: len(key)] == key and path != key for key in _LOCAL_KEYS)
    return is_inside or (setting.is_change and path in _LOCAL_KEYS)


def _rename_files(path: KeyPath, value: object, folder: Path, new_names: Mapping[Path, str]) -> object:
    """Give a key that names files their `new_names`. A folder becomes the list of its files."""
    if isinstance(value, list):
        renamed = [_rename_files(path, each, folder, new_names) for each in value]
        return [*(each if isinstance(each, list) else [each]) for each in renamed]
    if not isinstance(value, str):
        return value
    named = folder / value
    if named in new_names:
        return new_names[named]
    if path[-1] in FOLDER_KEYS and (inside := sorted(file for file in new_names if file.is_relative_to(named))):
        return [new_names[file] for file in inside]
    return os.path.basename(value)  # a word such as "fibre", or a file that an override has replaced


def _map_keys(given: Input, change: Callable[[KeyPath, object], object]) -> Input:
    """Return a copy of an input, in TOML's types, after a `change` of each local key and each key that names files."""

    def mapped(path: KeyPath, value: object) -> Any:
        names_files = path and path[-1] in FILE_KEYS and not {"parameters", "cities"}.intersection(path)
        if path in _LOCAL_KEYS or names_files:
            return change(path, value)
        if isinstance(value, dict):
            return {key: mapped((*path, key), each) for key, each in value.items()}
        return [mapped(path, each) for each in value] if isinstance(value, list) else value

    settings = []
    for each in given.settings:
        path = tuple(part for part in key_parts(each.key) if not part.isdecimal())
        settings.append(each._replace(value=mapped(path, _as_toml(each.value))))
    return given._replace(tables=mapped((), _as_toml(given.tables)), settings=settings)


def take_input(tables: dict[str, Any], folder: Path, sources: Sources) -> KeptInput | str:
    """Remove `[input]` from the parsed `tables` of a stored scenario, and return it, or else why it cannot be used."""
    if INPUT not in tables:
        return "it has no record of its input"
    try:
        stored = msgspec.convert(tables.pop(INPUT), _Stored)
    except msgspec.ValidationError:
        return "its record of its input is damaged"
    if stored.stored_hash != _hash(tables):
        return "it was edited"
    if stored.example and stored.example not in example_names():
        return "its example no longer exists"
    settings = [*_as_settings(stored.overrides, is_change=False), *_as_settings(stored.changes, is_change=True)]
    settings.sort(key=lambda each: each.list_number)
    given = Input(stored.tables, folder.absolute(), settings, replace(sources, lines={}, base=stored.example))
    # Commands decide by the values whether they may run a stored scenario's code.
    if not names_of_code(stored.tables, settings) <= _names_in_values(tables):
        return "its input names code that the run did not use"
    return KeptInput(_completed(given, tables), stored.loaded_hash, stored.dropped_groups)


def _as_settings(overrides: Sequence[_Override], *, is_change: bool) -> Iterator[Setting]:
    for each in overrides:
        said = _describe(each.key, each.value)
        yield Setting(
            each.key, each.value, said, is_quiet=each.is_quiet, is_change=is_change, list_number=each.list_number
        )


def _names_in_values(values: Values) -> set[str]:
    """Return the protocol, the application and the behaviours of stored `values`, but no such name in a record."""
    behaviours = [fault.get("behaviour") for fault in tables_at(values, "fault")]
    names = [value_at(values, _PROTOCOL), value_at(values, _APPLICATION), *behaviours]
    return {name for name in names if isinstance(name, str)}


def names_of_code(tables: Values, settings: Sequence[Setting]) -> set[str]:
    """Return the names of the protocols, attacks and applications that loading may import."""
    in_file = dict(walk(dict(tables)))
    if any(map(_sets_protocol, settings)):
        in_file.pop(_PROTOCOL, None)  # a file's protocol is not run if an override replaces it
    in_settings = [*walk(each.value, tuple(key_parts(each.key))) for each in settings]
    names = set()
    for path, value in (*in_file.items(), *in_settings):
        is_own_protocol = path[-1] == "protocol" and str(value) not in BUILT_IN
        is_own_class = (path[-1] == "behaviour" or path == _APPLICATION) and ":" in str(value)
        if is_own_protocol or is_own_class:
            names.add(str(value))
    return names


def _completed(given: Input, values: Values) -> Input:
    """Give a stored input the local keys of its `values`, and the paths of its files."""
    has_command = False

    def for_loading(path: KeyPath, value: object) -> object:
        nonlocal has_command
        has_command |= path == _COMMAND
        if path in _LOCAL_KEYS:
            return "" if value_at(values, path) is None else value_at(values, path)
        if isinstance(value, list):
            return [for_loading(path, each) for each in value]
        # An override would prefer a file of that name in the working directory.
        is_copy = isinstance(value, str) and os.path.isfile(given.folder / value)
        return str(given.folder / str(value)) if is_copy else value

    given = _map_keys(given, for_loading)
    # Loading found the code beside the original file. A command keeps its place, because later ones drop parameters.
    paths = [path for path in _LOCAL_KEYS if value_at(values, path) and not (path == _COMMAND and has_command)]
    local = [_Override(".".join(path), value_at(values, path), is_quiet=True) for path in paths]
    return given._replace(settings=join_settings(given.settings, list(_as_settings(local, is_change=True))))
