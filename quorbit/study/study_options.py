"""Command-line options of a study: how they merge with its file, and which of them would have no effect."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from quorbit.scenario import Scenario, ScenarioError, load_scenario
from quorbit.scenario.overrides import Setting
from quorbit.study.study_file import Study

if TYPE_CHECKING:
    from quorbit.study.variants import Variant

Key = tuple[str, ...]


@dataclass(frozen=True)
class MergedStudy:
    """A study after the command line's options were applied to it."""

    study: Study
    settings: Sequence[Setting]
    """The file's settings, then the command line's, each labelled with its origin."""
    _tables: Mapping[str, Any]

    @classmethod
    def of(cls, study: Study, given: Mapping[str, Any], file: str) -> MergedStudy:
        """Merge `set` and `vary` key by key; any other option replaces the file's value.

        A key that the command line sets or varies is no longer varied as the file says. Raises ValueError for a key
        that is varied twice.
        """
        sets, varies = given.get("settings", ()), given.get("vary", ())
        own = [Setting.read(each, f"{file}: set") for each in study.settings]
        tables = _tables(study.scenario, own) if study.vary or varies else {}
        for varied in (study.vary, varies):
            keys = [_key(each, tables) for each in varied]
            if twice := [each for each, key in zip(varied, keys, strict=True) if keys.count(key) > 1]:
                raise ValueError(f"{' and '.join(twice)} vary the same key: give all its values in one list")
        # A key that both vary keeps its position, which decides rows and columns.
        fixed = {_key(each, tables) for each in sets}
        vary = {key: each for each in study.vary if (key := _key(each, tables)) not in fixed}
        vary |= {_key(each, tables): each for each in varies}
        merged = {**given, "vary": tuple(vary.values()), "settings": (*study.settings, *sets)}
        return cls(replace(study, **merged), [*own, *map(Setting.read, sets)], tables)

    def scenario_of(self, variant: Variant) -> Scenario:
        """Load a variant's scenario. Settings inside a table or list that is varied as a whole are applied last."""
        varied = [_key(key, self._tables) for key, _ in variant.values]
        before, after = list[Setting](), list[Setting]()
        for setting in self.settings:
            key = _key(setting.key, self._tables)
            (after if any(key[:length] in varied for length in range(1, len(key))) else before).append(setting)
        return load_scenario(self.study.scenario, (*before, *variant.settings, *after))

    def unused(self, given: Mapping[str, Any], over: Sequence[str]) -> Iterator[str]:
        """Yield a sentence for each option or setting without effect, if repetitions vary what `over` names."""
        varied = {_key(each, self._tables) for each in self.study.vary}
        for each in given.get("settings", ()):
            if _key(each, self._tables) in varied:
                yield f"--set {each} has no effect: --vary gives this key its values"
        for each in (*self.study.settings, *self.study.vary):
            key = _key(each, self._tables)
            if (drawn := _drawn_as(key, varied=each in self.study.vary)) in over:
                yield f"{each} has no effect: each repetition draws this key. Leave {drawn} out of --over to keep it"
        for what in self.study.over:
            if what not in over:
                yield f"--over {what} has no effect: the scenario does not leave that open"


def _drawn_as(key: Key, *, varied: bool) -> str | None:
    """Return the name in `--over` under which repetitions overwrite a key. A shared seed seeds the draws."""
    match key:
        case ("consensus", "first_leader"):
            return "leader"
        case ("committee", *_, "offset"):
            return "places"
        case ("seed",) if varied:
            return "chance"
    return None


def _tables(scenario: str, settings: Sequence[Setting]) -> Mapping[str, Any]:
    """Load a scenario's tables, for the names in its lists; empty if only its variants are valid."""
    with suppress(ScenarioError):
        return load_scenario(scenario, settings).resolved()
    return {}


def _key(written: str, tables: Mapping[str, Any]) -> Key:
    """Normalise the key of `key=value`: shell.planes, shell[0].planes and shell.s1.planes are shell.0.planes."""
    first, *rest = written.partition("=")[0].strip().replace("[", ".").replace("]", "").split(".")
    entries = tables.get(first)
    if rest and isinstance(entries, list) and not rest[0].isdecimal():
        names = [entry.get("name") for entry in entries]
        rest = [str(names.index(rest[0])), *rest[1:]] if rest[0] in names else ["0", *rest]
    return (first, *rest)
