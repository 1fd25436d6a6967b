"""Stacks a preset, a file and overrides into one set of tables, and remembers which layer wrote each key."""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, NamedTuple

from quorbit.example_menu import Example, chain_names
from quorbit.scenario.chains import expand_chain, keys_replaced_by_chain
from quorbit.scenario.constellations import expand_constellation
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.mistakes import Sources, key_text
from quorbit.scenario.overrides import Setting, apply_override
from quorbit.scenario.toml_line_numbers import line_of

PRESET: Final = 0
FILE: Final = 1
"""The ranks of the first two layers. Each override has a higher rank than the one before it."""
_EXPANSIONS: Final = ("chain", "constellation")
"""The keys that name a bundle of other keys."""
_NO_LINE: Final = 0


class Input(NamedTuple):
    """All that a scenario is built from."""

    tables: Mapping[str, Any]
    folder: Path
    settings: Sequence[Setting]
    sources: Sources
    to_run: bool = True
    is_stored: bool = False
    """True if `tables` are the values of a stored scenario."""


@dataclass
class Layers:
    """The tables of a scenario before validation, in which any value may have the wrong type."""

    tables: dict[str, Any]
    base: str = ""
    """The name of the preset or example from which keys are inherited."""
    lines: Mapping[KeyPath, int] = field(default_factory=dict)
    overrides: dict[KeyPath, str] = field(default_factory=dict)
    """The text of each override, by its key."""
    inherited: set[KeyPath] = field(default_factory=set)
    """The keys that have the value of `base`, and that the user has not set."""
    constellation_of: dict[KeyPath, str] = field(default_factory=dict)
    """The name of the built-in constellation, for each key that it has filled in."""
    dropped_tables: list[int] = field(default_factory=list)
    """The numbers of the host groups with count = 0, in ascending order."""
    consensus_by_rank: list[dict[str, Any]] = field(default_factory=list)
    """The `[consensus]` table after each layer. It tells for which protocol a parameter was meant."""
    problems: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    _ranks: dict[KeyPath, int] = field(default_factory=dict)
    _quiet_ranks: set[int] = field(default_factory=set)
    _change_ranks: set[int] = field(default_factory=set)
    _list_by_rank: dict[int, int] = field(default_factory=dict)

    @classmethod
    def stack(
        cls, tables: dict[str, Any], settings: Sequence[Setting], sources: Sources, unchanged: Collection[KeyPath]
    ) -> Layers:
        """Put a preset under the `tables` of a file, and `settings` over them.

        `unchanged` are the keys that the file itself has inherited, because it is a copy of a preset.
        """
        layers = cls(tables, sources.base)
        _expand_short_values(tables)
        # Names come before the other overrides, which may then refer to `shell.s1`.
        layers._expand_names(dict(sources.lines), [each for each in settings if each.key in _EXPANSIONS], unchanged)
        name_shells(tables)
        for setting in settings:
            if setting.key not in _EXPANSIONS:
                layers._override(setting)
        layers._drop_empty_tables()
        return layers

    def get(self, path: KeyPath) -> Any:
        return value_at(self.tables, path)

    def rank(self, path: KeyPath) -> int:
        """Return the rank of the last layer that wrote this key, or any key inside it."""
        return self._ranks.get(path, PRESET)

    def is_later(self, path: KeyPath, other: KeyPath) -> bool:
        """Return True if both keys have a value, and the first comes from a later layer."""
        return self.rank(path) > self.rank(other) and self.get(path) is not None and self.get(other) is not None

    def are_from_one_list(self, path: KeyPath, other: KeyPath) -> bool:
        """Return True if both keys come from overrides that were given together, as in one `--set`."""
        one, two = (self._list_by_rank.get(self.rank(each)) for each in (path, other))
        return one is not None and one == two

    def is_own(self, path: KeyPath) -> bool:
        """Return True if the user has written this key."""
        return path in self._ranks and path not in self.inherited

    def is_given(self, path: KeyPath) -> bool:
        """Return True if any layer has this key."""
        return path in self._ranks or path in self.inherited

    def is_quiet(self, path: KeyPath) -> bool:
        return self.rank(path) in self._quiet_ranks

    def drop(self, path: KeyPath) -> None:
        if isinstance(table := self.get(path[:-1]), dict):
            for each, _ in walk(table.pop(path[-1], None), path):
                self._ranks.pop(each, None)

    def adapt(self, path: KeyPath, value: object) -> None:
        """Change an inherited value."""
        table_at(self.tables, *path[:-1])[str(path[-1])] = value

    def inherit(self, path: KeyPath, value: object) -> None:
        """Set a key that takes the place of an inherited one."""
        table_at(self.tables, *path[:-1])[str(path[-1])] = value
        self.inherited.add(path)

    def infer(self, path: KeyPath, value: object) -> None:
        """Add a key to a table, as if the layer that last wrote that table had given it."""
        table_at(self.tables, *path[:-1])[str(path[-1])] = value
        self._ranks[path] = self.rank(path[:-1])
        if path[:-1] in self.inherited:
            self.inherited.add(path)

    def displace(self, paths: Sequence[KeyPath], by: KeyPath) -> None:
        """Drop those of `paths` that come from an earlier layer than the key `by`, and name the user's own."""
        earlier = [path for path in paths if self.is_later(by, path)]
        if not self.is_quiet(by):
            self.report([path for path in earlier if self.is_own(path)], f"replaced by {key_text(by)}")
        for path in earlier:
            self.drop(path)

    def report(self, paths: Sequence[KeyPath], reason: str) -> None:
        if paths:
            self.warnings.append(f"{', '.join(map(key_text, paths))} {'are' if paths[1:] else 'is'} not used: {reason}")

    def written(self) -> frozenset[KeyPath]:
        """Return the keys that the user has written and that have not been dropped, without their tables."""
        keys = {path for path in self._ranks if isinstance(path[-1], str)}
        tables = {path[:length] for path in keys for length in range(len(path))}
        return frozenset(
            path for path in keys - tables if self.is_own(path) and self._ranks[path] not in self._change_ranks
        )

    def _expand_names(
        self, lines: dict[KeyPath, int], settings: Sequence[Setting], unchanged: Collection[KeyPath]
    ) -> None:
        tables = self.tables
        is_shipped = bool(self.base)
        chosen: dict[str, Any] = {key: tables[key] for key in _EXPANSIONS if key in tables}
        for setting in settings:
            self._apply(chosen, setting)
        # Expanding moves tables, and their line numbers with them. So every key of the file gets one.
        own = {path: line_of(path, lines) or _NO_LINE for path, _ in walk(tables)}
        if (chain := chosen.get("chain")) in chain_names():
            if "chain" not in tables:
                own = self._make_room_for(str(chain), own)
            self.base = self.base if is_shipped and "chain" in tables else str(chain)
        if "chain" in chosen:
            own = expand_chain(tables, chosen["chain"], own)
        if "constellation" in chosen:
            own = self._expand_constellation(chosen["constellation"], own)
        self._ranks = dict.fromkeys([*own, *self.overrides], FILE)
        paths = {*own, *(path for path, _ in walk(tables))} - self.overrides.keys()
        self.inherited = {path for path in paths if is_shipped or path not in own or path in unchanged}
        self.lines = {path: line for path, line in own.items() if line != _NO_LINE and not is_shipped}
        lowest = Example(str(chain)).tables if chain in chain_names() else tables
        self.consensus_by_rank = [deepcopy(table_at(each, "consensus")) for each in (lowest, tables)]

    def _expand_constellation(self, name: object, own: Mapping[KeyPath, int]) -> dict[KeyPath, int]:
        """Fill in a constellation's keys, note which they are, and return `own` for the new tables."""
        others = {path for path, _ in walk(self.tables) if path[0] != "shell"}
        moved = expand_constellation(self.tables, name, own)
        if "constellation" not in self.tables:  # an invalid one stays, for validation to report
            self.constellation_of = {path: str(name) for path, _ in walk(self.tables) if path not in others}
        return moved

    def _make_room_for(self, chain: str, own: Mapping[KeyPath, int]) -> dict[KeyPath, int]:
        """Drop the keys of a file that an override's chain replaces, and return the rest of `own`."""
        replaced = keys_replaced_by_chain(self.tables, chain)
        if not (self.base or find_preset(self.tables)):
            self.report([path for path in replaced if not isinstance(self.get(path[:1]), str)], "replaced by chain")
        for path in replaced:
            self.drop(path)
        return {path: line for path, line in own.items() if self.get(path) is not None}

    def _drop_empty_tables(self) -> None:
        """Drop each host group with count = 0, unless none would be left. Later tables keep their origins."""
        counts = [self.get(("committee", index, "count")) for index in range(len(tables_at(self.tables, "committee")))]
        empty = [index for index, count in enumerate(counts) if count == 0 and count is not False]
        if len(empty) == len(counts):
            return
        for index in reversed(empty):
            # Messages number the remaining tables, so a number copied from one may address this table by mistake.
            inside = [path for path in self.overrides if path[:2] == ("committee", index) and path[2:]]
            unused = [path for path in inside if path[2] != "count"]
            self.report(unused, "count = 0 drops that host group; overrides still count it when they number the groups")
            del self.tables["committee"][index]
            self.dropped_tables.insert(0, index)
            self.lines = _without_table(self.lines, index)
            self.overrides = _without_table(self.overrides, index)
            self.inherited = set(_without_table(dict.fromkeys(self.inherited), index))
            self._ranks = _without_table(self._ranks, index)

    def _override(self, setting: Setting) -> None:
        if (path := self._apply(self.tables, setting)) is None:
            return
        _expand_short_values(self.tables)
        rank = len(self.consensus_by_rank)
        self.consensus_by_rank.append(deepcopy(table_at(self.tables, "consensus")))
        self._list_by_rank[rank] = setting.list_number
        if setting.is_quiet:
            self._quiet_ranks.add(rank)
        if setting.is_change:
            self._change_ranks.add(rank)
        self._ranks = {each: old for each, old in self._ranks.items() if each[: len(path)] != path}
        outer = [path[:length] for length in range(1, len(path))]
        for each in (*outer, *(inner for inner, _ in walk(self.get(path), path))):
            self._ranks[each] = rank
            self.inherited.discard(each)

    def _apply(self, tables: dict[str, Any], setting: Setting) -> KeyPath | None:
        try:
            path = apply_override(tables, setting)
        except ValueError as error:
            self.problems.append(f"{setting.said}: {error}")
            return None
        self.overrides[path] = setting.said
        return path


def _expand_short_values(tables: Mapping[str, Any]) -> None:
    _expand_ground_rates(tables)
    _expand_city_lists(tables)


def _expand_city_lists(tables: Mapping[str, Any]) -> None:
    """Turn `cities` as one name or a list into shares. A city that is listed twice has two."""
    for group in tables_at(tables, "committee"):
        cities = group.get("cities")
        names = [cities] if isinstance(cities, str) else cities
        if isinstance(names, list | tuple) and names and all(isinstance(name, str) for name in names):
            group["cities"] = dict(Counter(names))


def _expand_ground_rates(tables: Mapping[str, Any]) -> None:
    """Give both directions the number of a `gsl_rate_mbps`, so that a later layer can change one of them."""
    for table in (table_at(tables, "network"), *tables_at(tables, "ground_station")):
        rate = table.get("gsl_rate_mbps")
        if isinstance(rate, int | float) and not isinstance(rate, bool) and rate > 0:  # validation reports any other
            table["gsl_rate_mbps"] = {"up": rate, "down": rate}


def _without_table(by_key: Mapping[KeyPath, Any], index: int) -> dict[KeyPath, Any]:
    kept = {}
    for path, value in by_key.items():
        number = path[1] if path[1:] and path[0] == "committee" else None
        if not isinstance(number, int) or number < index:
            kept[path] = value
        elif number > index:
            kept[("committee", number - 1, *path[2:])] = value
    return kept


def find_preset(tables: Mapping[str, Any]) -> dict[str, Any]:
    """Return the preset from which a scenario comes, or an empty table."""
    name = value_at(tables, ("real_chain", "preset"))
    return Example(name).tables if name in chain_names() else {}


def keys_of_preset(tables: Mapping[str, Any]) -> set[KeyPath]:
    """Return the keys in which a copied or stored preset still has the preset's values."""
    preset = find_preset(tables)
    return {path for path, value in walk(preset) if _as_stored(value_at(tables, path)) == _as_stored(value)}


def _as_stored(value: object) -> object:
    return " ".join(value.split()) if isinstance(value, str) else value


def name_shells(tables: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Give unnamed shells the names s1, s2, … by position, and return all shell tables."""
    shells = tables_at(tables, "shell")
    for number, shell in enumerate(shells, start=1):
        shell.setdefault("name", f"s{number}")
    return shells


def walk(value: object, path: KeyPath = ()) -> Iterator[tuple[KeyPath, Any]]:
    """Yield `value` and everything inside it, each with its path."""
    if path:
        yield path, value
    items = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()
    for key, item in items:
        yield from walk(item, (*path, key))


def value_at(tables: object, path: KeyPath) -> Any:
    """Return the value of a key, or None if there is none."""
    value = tables
    for part in path:
        if isinstance(value, list) and isinstance(part, int) and part < len(value):
            value = value[part]
        elif isinstance(value, Mapping):
            value = value.get(part)
        else:
            return None
    return value


def table_at(tables: Mapping[str, Any], *path: str | int) -> dict[str, Any]:
    """Return a table, or an empty one if the key is missing or has another type."""
    return found if isinstance(found := value_at(tables, path), dict) else {}


def tables_at(tables: Mapping[str, Any], array: str) -> list[dict[str, Any]]:
    """Return the entries of an array of tables, such as "shell". Entries of another type are skipped."""
    written = tables.get(array, [])
    return [table for table in written if isinstance(table, dict)] if isinstance(written, list) else []


def list_groups(tables: Mapping[str, Any]) -> Iterator[tuple[KeyPath, dict[str, Any]]]:
    """Yield the tables of host groups and followers with their paths, in the order in which they get endpoints."""
    for array in ("committee", "follower"):
        for number, group in enumerate(tables_at(tables, array)):
            yield (array, number), group
