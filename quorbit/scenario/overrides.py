"""`--set key=value`: overriding scenario keys from the command line or from Python.

Keys are dotted and reach into arrays by index or by name: `consensus.delta_ms`, `shell.0.planes`, `shell[0].planes`,
`shell.s1.planes`; the only entry of an array needs neither: `committee.count`. Nor does the first fault:
`fault.kind`. Values are TOML; a bare word is text. A file name is resolved against the working directory if the file
exists there.
"""

import os
import re
from collections.abc import Mapping, Sequence
from copy import deepcopy
from pathlib import Path
from typing import Any, Final, NamedTuple

lazy import tomli_w

from quorbit.network.tables.json_and_toml import MAX_DEPTH, NestingError, check_nesting, parse_toml
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.mistakes import key_text

_DIGITS = 10
"""A number with this many digits or more is not treated as an array index."""
_BARE_WORD = re.compile(r"[^\s\"'\[\]{}=,#]+")
FILE_KEYS = frozenset(
    {"file", "isl", "terrestrial", "ground_stations", "trace", "regions_file", "peers_file", "bookings"}
)
"""Keys that can name a file."""
FOLDER_KEYS = frozenset({"file", "bookings"})
"""Those that can also name a folder, or list several files."""
_ARRAYS: Final = frozenset({"committee", "follower", "shell", "ground_station", "client", "fault", "program"})
_STARTED_BY_A_KEY: Final = _ARRAYS - {"shell", "ground_station"}
"""The arrays whose first table `fault.kind=crash` and the like add. Other keys may give shells and stations."""


class Setting(NamedTuple):
    """An override of one scenario key. `said` is the override as the user wrote it, for error messages."""

    key: str
    value: object
    """The new value. If `is_text` is true, it is TOML text that has yet to be parsed."""
    said: str
    is_text: bool = False
    is_quiet: bool = False
    """True if Quorbit made the override on purpose, so that the keys which it replaces are not reported."""
    is_change: bool = False
    """True if it stands for a change after loading, such as a study's draw. The user has not written such a key."""
    list_number: int = 0
    """The same for overrides that were given together, as in one `--set`."""

    @classmethod
    def read(cls, written: str, option: str = "--set") -> Setting:
        """Parse the `key=value` argument of a command-line option such as `--set`.

        An argument without "=" gives an empty key, which `apply_override` later reports as an error.
        """
        key, equals, value = written.partition("=")
        return cls(key.strip() if equals else "", value.strip(), f"{option} {written}", is_text=True)


def join_settings(*lists: Sequence[Setting]) -> list[Setting]:
    """Join lists of overrides, and keep a record of which were given together."""
    joined: list[Setting] = []
    for settings in lists:
        first = 1 + max((each.list_number for each in joined), default=-1)
        joined += (each._replace(list_number=first + each.list_number) for each in settings)
    return joined


def settings_of(values: Mapping[str, object], seed: int | None) -> list[Setting]:
    """Convert Python values and an optional seed into overrides. The seed comes last, and takes precedence."""
    found = [
        Setting(key, _to_toml_types(value), f"set {key} = {_to_toml_types(value)!r}") for key, value in values.items()
    ]
    return found if seed is None else [*found, Setting("seed", _to_toml_types(seed), f"seed={seed!r}")]


def _to_toml_types(value: Any) -> object:
    """Convert a value to TOML's types: paths to strings, tuples to lists, numpy scalars to Python's."""
    if isinstance(value, Mapping):
        return {key: _to_toml_types(entry) for key, entry in value.items()}
    if isinstance(value, (list, tuple)):
        return [_to_toml_types(entry) for entry in value]
    if isinstance(value, Path):
        return str(value)
    return value.item() if hasattr(value, "item") else value


def key_parts(key: str) -> list[str]:
    """Split a key such as `shell[0].planes` or `shell.0.planes` into its names and indices."""
    return re.sub(r"\[(\w+)\]", r".\1", key).split(".")


def apply_override(tables: dict[str, object], setting: Setting) -> KeyPath:
    """Write an override into the parsed scenario `tables`, and return its key. Raises ValueError for the user."""
    # An override can extend a list: if there is one shell, `shell.1.planes=4` adds a second.
    names = key_parts(setting.key)
    if not all(names):
        raise ValueError("must be key=value, such as consensus.delta_ms=250")
    if len(names) > MAX_DEPTH:
        raise ValueError(f"has a key of more than {MAX_DEPTH} parts")
    check_nesting(setting.value)
    holder: Any = tables
    path: KeyPath = ()
    for name in names[:-1]:
        part = _resolve_key_part(holder, name, path)
        if isinstance(holder, dict):
            holder.setdefault(part, [] if not path and part in _ARRAYS else {})
        elif part == len(holder):
            holder.append({})
        holder = holder[part]
        path = (*path, part)
    if holder == [] and key_text(path) in _STARTED_BY_A_KEY and _is_key(holder, names[-1]):
        holder.append({})
    if isinstance(holder, list) and len(holder) == 1 and isinstance(holder[0], dict) and _is_key(holder, names[-1]):
        holder, path = holder[0], (*path, 0)
    last = _resolve_key_part(holder, names[-1], path)
    if isinstance(holder, list) and last == len(holder):
        holder.append(None)
    holder[last] = _value_of(setting, last)
    return (*path, last)


def parsed_setting(setting: Setting) -> Setting:
    """Return a valid override with its value parsed, and with the absolute paths of files in the working directory."""
    return setting._replace(value=_value_of(setting, key_parts(setting.key)[-1]), is_text=False)


def _value_of(setting: Setting, key: str | int) -> object:
    """Return an override's value as an object of its own, which loading may change. `key` is its key's last part."""
    is_toml = setting.is_text and not _is_file(setting.value, key)
    value = parse_value(str(setting.value)) if is_toml else deepcopy(setting.value)
    if isinstance(value, list) and key in FOLDER_KEYS:
        return [_absolute_if_file(item, key) for item in value]
    return _absolute_if_file(value, key)


def _resolve_key_part(holder: object, name: str, path: KeyPath) -> str | int:
    """Convert `name`, one part of a dotted scenario key, to a key or index into the dictionary or list `holder`.

    A list entry can be selected by its number or by its name.
    """
    if isinstance(holder, dict):
        return name
    if not isinstance(holder, list):
        raise ValueError(f"{key_text(path)} is a value and has no keys")
    index = int(name) if name.isdecimal() and len(name) < _DIGITS else _index_named(holder, name)
    if 0 <= index <= len(holder):
        return index
    here = key_text(path)
    if any(isinstance(table, Mapping) and name in table for table in holder):
        raise ValueError(f"{here} is a list of tables; say {here}.0.{name} for the first")
    raise ValueError(f"{here} has {len(holder)} {'entry' if len(holder) == 1 else 'entries'} and none called {name}")


def _is_key(tables: list[object], name: str) -> bool:
    """Return True if `name` is neither an index into the list `tables` nor the name of one of its entries.

    Such a name is taken as a key inside an entry, like "count" in `committee.count`.
    """
    return not name.isdecimal() and _index_named(tables, name) < 0


def _index_named(holder: list[object], name: str) -> int:
    for index, table in enumerate(holder):
        if isinstance(table, Mapping) and table.get("name") == name:
            return index
    return -1


def parse_value(written: str) -> object:
    """Parse a TOML value, accepting a bare word as a string. Raises ValueError with a message for the user."""
    try:
        value = parse_toml(f"value = {written}")
    except ValueError as error:
        if isinstance(error, NestingError) and not _BARE_WORD.fullmatch(written):
            raise
        value = {"value": written} if _BARE_WORD.fullmatch(written) else {}
    if value.keys() != {"value"}:
        raise ValueError(f"{written!r} is not a TOML value; text needs quotes if it has spaces or signs")
    return value["value"]


def format_value(value: object) -> str:
    """Format a Python value as `parse_value` reads it, with a simple word left bare."""
    plain = _to_toml_types(value)
    is_word = isinstance(plain, str) and plain.isidentifier() and plain not in ("true", "false", "inf", "nan")
    return str(plain) if is_word else format_toml_value(plain)


def format_toml_value(value: object) -> str:
    """Format a Python value in TOML, whole and on one line."""
    match _to_toml_types(value):
        case Mapping() as table:
            return "{" + ",".join(f"{format_value(key)}={format_toml_value(each)}" for key, each in table.items()) + "}"
        case list() as values:
            return f"[{','.join(map(format_toml_value, values))}]"
        case plain:
            return tomli_w.dumps({"value": plain}).removeprefix("value = ").strip()


def _is_file(value: object, key: str | int) -> bool:
    """Return True if `key` can name a file and `value` is an existing file, relative to the working directory."""
    if key not in FILE_KEYS or not isinstance(value, str):
        return False
    return os.path.isfile(value) or (key in FOLDER_KEYS and os.path.isdir(value))


def _absolute_if_file(value: object, key: str | int) -> object:
    return str(Path(str(value)).absolute()) if _is_file(value, key) else value
