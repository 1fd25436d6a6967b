"""Writes a run's folder atomically, and reads and validates folders of this and earlier releases.

A folder has the run's numbers as JSON, a Parquet file for each table, and the scenario with the files that it names.
"""

import json
import os
import tomllib
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from hashlib import blake2b
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final
from uuid import uuid4

import msgspec
lazy from pyarrow import ArrowException, OSFile, Table, memory_map, parquet

from quorbit.escaping import command_line
from quorbit.measure.result_structs import ReportPart
from quorbit.node.protocol_source import KEPT
from quorbit.result.output_folder import check_folder, list_taken_names, storing
from quorbit.result.parquet_files import write_parquet
from quorbit.result.table_checks import find_layout_damage, find_value_damage, stored_committee_size
from quorbit.scenario import Scenario, ScenarioError, stored_scenario
from quorbit.scenario.files.bundle_files import PROTOCOL_FOLDER, SCENARIO_FILE, Portable
from quorbit.scenario.files.copied_data import list_copied_data, tell_stored_data
from quorbit.stored_format import StoredFormat, UnreadableRunError, installed_version

LARGE_BYTES: Final = 2**20
"""Tables in files of at least this size are read lazily, on first use."""
PAGES: Final = ("report.html", "view.html")
NOTES_FILE: Final = f"{KEPT}/page.json"
"""Where, in the stored copy of a user's code, the parts of a report are that need this code."""


class LazyTable:
    """A Parquet table that is read on first use.

    It outlives a file that is moved, replaced or deleted. It keeps no descriptor, because a process has only so many.
    """

    def __init__(self, file: Path, damaged: Callable[[str], Exception]) -> None:
        """Read the Parquet file's metadata. Raises OSError or a pyarrow error if that fails.

        If the table later proves to be corrupt, `damaged(message)` is called to build the exception to raise.
        """
        # The working directory, and the target of a link such as runs/latest, may change before the first use.
        self._file, self._damaged = file.parent.resolve() / file.name, damaged
        self._status = file.stat()
        # A mapping outlives its descriptor. Windows cannot replace a mapped file, so it gets a copy of the bytes.
        open_file = OSFile if os.name == "nt" else memory_map
        with open_file(str(self._file)) as opened:
            self._bytes = opened.read_buffer()
        stored = parquet.ParquetFile(self._bytes)
        self._footer, self.schema = stored.metadata, stored.schema_arrow
        self.num_rows: int = self._footer.num_rows
        self.find_damage: Callable[[Table], str | None] = lambda table: None

    def read(self) -> Table:
        """Read the table. Raises `UnreadableRunError` if it is damaged, or was overwritten in place, as `cp` does."""
        overwritten = f"{self._file}: has been overwritten since the run was opened; open the run again"
        if self._is_resized():  # reading a mapping past the end of its file would kill the process
            raise UnreadableRunError(overwritten)
        try:
            stored = parquet.ParquetFile(self._bytes)
            # The footer has the run's digest, and the size and range of each column.
            if not stored.metadata.equals(self._footer):
                raise UnreadableRunError(overwritten)
            table = stored.read()
        except (OSError, ArrowException) as error:
            _raise_system_error(self._file, error)
            raise self._damaged(f"{self._file.name} cannot be decoded") from error
        if (damage := self.find_damage(table)) is not None:
            raise self._damaged(damage)
        return table

    def _is_resized(self) -> bool:
        try:
            status = self._file.stat()
        except OSError:  # moved or deleted
            return False
        return os.path.samestat(status, self._status) and status.st_size != self._status.st_size

    def __reduce__(self) -> tuple[object, tuple[Table]]:
        """Pickle as the loaded table, so that another process does not need the file."""
        return _itself, (self.read(),)


def _itself(table: Table) -> Table:
    return table


def _raise_system_error(file: Path, error: Exception) -> None:
    """Raise `UnreadableRunError` if `error` is the system's, such as too many open files, and so shows no damage."""
    if isinstance(error, OSError) and error.errno:
        raise UnreadableRunError(f"{file}: cannot be read: {os.strerror(error.errno)}") from error


class TabledReport(ReportPart, frozen=True):
    """Base of results that have tables."""

    if not TYPE_CHECKING:

        def __getattribute__(self, name: str) -> Any:
            """Read a large table on first use."""
            value = super().__getattribute__(name)
            if type(value) is LazyTable:
                value = value.read()
                msgspec.structs.force_setattr(self, name, value)
            return value


class RunFiles(msgspec.Struct, frozen=True):
    """Reads and writes the files of a stored run. There is one instance for simulations and one for emulations.

    `numbers` is the name of the run's JSON file, and `format` is that file's versioned format. `tables` names the run's
    Parquet tables.
    """

    numbers: str
    format: StoredFormat
    tables: tuple[str, ...]
    command: str
    """The command that makes such runs."""
    subfolders: tuple[str, ...] = ()
    """Those that are written while the run lasts."""

    def damage_error(self, folder: Path, why: str) -> UnreadableRunError:
        """Return the error for a folder with a missing or damaged file."""
        again = command_line(*self.command.split(), folder / SCENARIO_FILE)
        return UnreadableRunError(f"{folder}: is damaged or incomplete: {why}; to recreate it, run: {again}")

    def check_folder(self, folder: Path, scenario: Scenario) -> None:
        """Raise OSError if a run of `scenario` could not be stored in `folder` without losing a file of the user's."""
        # Only the run shows which data files its code opens, so their folder stands for them.
        inputs = {
            name if name.endswith(".py") else name.partition("/")[0] for name in self._bundle(folder, scenario).files
        }
        check_folder(folder, {*self._own_names(), SCENARIO_FILE, *inputs})

    def write_scenario(self, folder: Path, scenario: Scenario) -> None:
        """Make `folder` that of a run that is about to begin, and writes into it. Raises OSError."""
        portable = self._bundle(folder, scenario)
        with storing(folder, uuid4().hex, self._list_attached(portable)) as staged:
            portable.write(staged)

    def write(
        self,
        folder: Path,
        content: Mapping[str, Any],
        tables: Mapping[str, Table],
        scenario: Scenario,
        facts: object,
        *,
        has_begun: bool = False,
    ) -> Portable:
        """Write a run's JSON file, tables and scenario to `folder`, and return the scenario as it was written.

        `facts` are those of `storing`. `has_begun` says that `write_scenario` has given the folder to this run. Raises
        OSError.
        """
        text = json.dumps(content, indent=2, ensure_ascii=False, allow_nan=False)
        if "digest" not in content:  # emulations have no digest, but their tables need one to identify the run
            content = {"digest": blake2b(text.encode()).hexdigest(), **content}
            text = json.dumps(content, indent=2, ensure_ascii=False, allow_nan=False)
        about = {
            "schema": self.format.name,
            "quorbit": installed_version(),
            "title": scenario.title,
            "question": scenario.question,
            "expectation": scenario.expectation,
            "digest": content["digest"],
        }
        portable = self._bundle(folder, scenario)
        with storing(folder, facts, self._list_attached(portable), lambda: has_begun) as unfinished:
            (unfinished / self.numbers).write_text(text + "\n", encoding="utf-8")
            for name in self.tables:
                table = tables[name].replace_schema_metadata(about)
                # Times rarely repeat, so a dictionary of them is slower to write and makes the file larger.
                repeating = [column for column in table.column_names if not column.endswith("_ns")]
                write_parquet(unfinished / f"{name}.parquet", table, use_dictionary=repeating)
            portable.write(unfinished)
        tell_stored_data(list_copied_data(scenario, portable))
        return portable

    def _own_names(self) -> list[str]:
        return [self.numbers, *(f"{table}.parquet" for table in self.tables), *PAGES, *self.subfolders]

    def _bundle(self, folder: Path, scenario: Scenario) -> Portable:
        return Portable.of(scenario, [*self._own_names(), *list_taken_names(folder)])

    def _list_attached(self, portable: Portable) -> list[str]:
        notes = [f"{PROTOCOL_FOLDER}/{NOTES_FILE}"] if portable.has_protocol else []
        return [*PAGES, *self.subfolders, *notes]

    def read(self, folder: Path) -> dict[str, Any]:
        """Read a run's folder into one dictionary, which has the JSON file's keys, the tables and the scenario.

        Data in an earlier format is migrated. Raises OSError if the folder has no run, `UnreadableRunError` if the run
        is damaged, and `NewerFormatError` if a later release wrote it.
        """
        file = folder / self.numbers
        try:
            found = json.loads(file.read_text(encoding="utf-8"))
        except ValueError, RecursionError:
            found = None
        if not isinstance(found, dict):
            raise self.damage_error(folder, f"{self.numbers} is truncated or is not JSON")
        self.format.number_of(found, file)  # a later release may have other tables
        digest = found.get("digest")
        found |= {name: table for name in self.tables if (table := self._table(folder, name, digest)) is not None}
        try:
            found = self.format.current(found, file)
        except KeyError as error:
            lacks = f"{error.args[0]}.parquet is missing" if error.args[0] in self.tables else None
            raise self.damage_error(folder, lacks or f"{self.numbers} or a table has no {error.args[0]!r}") from error
        except (TypeError, AttributeError, ArithmeticError, ValueError) as error:
            if isinstance(error, UnreadableRunError):
                raise
            raise self.damage_error(folder, f"{self.numbers} or a table has a value of the wrong type") from error
        self._check_tables(folder, found)
        return found | {"scenario": self._scenario(folder, found.get("scenario"))}

    def _check_tables(self, folder: Path, found: Mapping[str, Any]) -> None:
        """Raise `UnreadableRunError` if a table is missing or damaged in `found`, the data read from `folder`.

        The values of a large table are checked only when it is first used.
        """
        if missing := [name for name in self.tables if not hasattr(found.get(name), "num_rows")]:
            raise self.damage_error(folder, f"{missing[0]}.parquet is missing")
        rows = {name: found[name].num_rows for name in self.tables}
        voters = stored_committee_size(found, rows.get("replicas", 0))
        for name in self.tables:
            table = found[name]
            damage = find_layout_damage(name, table.schema, rows, voters)
            if isinstance(table, LazyTable):
                table.find_damage = partial(find_value_damage, name, rows=rows)
            elif damage is None:
                damage = find_value_damage(name, table, rows)
            if damage is not None:
                raise self.damage_error(folder, damage)

    def _scenario(self, folder: Path, copy: object) -> Scenario:
        """Load the scenario.toml in a run's `folder`, and check it against `copy`, the scenario in the run's JSON file.

        Raises `UnreadableRunError` if scenario.toml is broken, or lacks a key that `copy` has.
        """
        file = folder / SCENARIO_FILE
        try:
            scenario, tables = stored_scenario(file), tomllib.loads(file.read_text(encoding="utf-8-sig"))
        except (ScenarioError, OSError, ValueError, TypeError, AttributeError, RecursionError) as error:
            raise self.damage_error(folder, f"{SCENARIO_FILE} is missing or broken") from error
        if (key := _find_lost_key(copy, tables)) is not None:
            raise self.damage_error(folder, f"{SCENARIO_FILE} has lost `{key.lstrip('.')}`, which {self.numbers} has")
        return scenario

    def _table(self, folder: Path, name: str, digest: object) -> Table | LazyTable | None:
        """Open the table `name` in a run's folder, or return None if it is missing.

        `digest` is the hash that identifies the run. Raises `UnreadableRunError` if the table is damaged or belongs to
        another run.
        """
        file, damaged = folder / f"{name}.parquet", partial(self.damage_error, folder)
        if not file.exists():
            return None
        try:
            table, is_large = LazyTable(file, damaged), file.stat().st_size >= LARGE_BYTES
        except (OSError, ArrowException, ValueError) as error:
            _raise_system_error(file, error)
            raise self.damage_error(folder, f"{file.name} is truncated or is not a Parquet table") from error
        if (table.schema.metadata or {}).get(b"digest", str(digest).encode()) != str(digest).encode():
            raise self.damage_error(folder, f"{file.name} belongs to another run than {self.numbers}")
        return table if is_large else table.read()


def _find_lost_key(copy: object, written: object, key: str = "") -> str | None:
    """Compare two parsed versions of a scenario, and return a key of `copy` that `written` lacks, or None.

    A key whose value has the wrong type counts as lacking. `key` is the path so far, for recursion.
    """
    # `written` is a run's scenario.toml, and `copy` is the scenario as stored in the run's JSON file.
    if isinstance(copy, dict) and isinstance(written, dict):
        inner = [(value, written.get(name), f"{key}.{name}") for name, value in copy.items()]
    elif isinstance(copy, list) and isinstance(written, list) and len(copy) <= len(written):
        inner = [(value, written[number], f"{key}[{number}]") for number, value in enumerate(copy)]
    elif isinstance(copy, str):  # also dates and infinity
        return key if written is None or isinstance(written, dict | list) else None
    else:
        return None if copy is None or (isinstance(copy, int | float) and isinstance(written, int | float)) else key
    return next(filter(None, (_find_lost_key(*each) for each in inner)), None)


def decode_attributes(kind: type[msgspec.Struct], found: Mapping[str, Any], typed: Sequence[str]) -> dict[str, Any]:
    """Convert the stored JSON values in `found` into constructor arguments for the struct class `kind`.

    The attributes named in `typed` are passed through unchanged. Raises msgspec.ValidationError if a value has the
    wrong type.
    """
    # The string "inf" becomes a number again. A required key that an earlier release did not write becomes None.
    made = {}
    for field in msgspec.structs.fields(kind):
        if field.name in typed:
            made[field.name] = found[field.name]
        elif field.encode_name in found or field.required:
            made[field.name] = msgspec.convert(found.get(field.encode_name), field.type, strict=False)
    return made
