"""Merges command-line options into a study file's settings, and finds the options that would have no effect."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from copy import replace
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Any

from quorbit.network.tables.json_and_toml import parse_toml
from quorbit.scenario import Scenario, ScenarioError
from quorbit.scenario.load import changed_scenario, load_for_study
from quorbit.scenario.overrides import Setting, join_settings
from quorbit.study.design.study_file import Study
from quorbit.study.design.variants import Variant, Varied, drop_repeated_steps, variants_of

Key = tuple[str, ...]
_Load = Callable[[Sequence[Setting]], Scenario]
_LOAD_KEYS = ("workload.transactions_per_s", "workload.block_max_bytes")


@dataclass(frozen=True)
class MergedStudy:
    """A study after the command line's options were applied to it."""

    study: Study
    settings: Sequence[Setting]
    """The file's settings, then the command line's, each labelled with its origin."""
    _tables: Mapping[str, Any]
    _load: _Load

    @classmethod
    def of(cls, study: Study, given: Mapping[str, Any], file: str, loaded: Scenario | None = None) -> MergedStudy:
        """Merge the command-line options `given` into the `study` that was read from `file`.

        `--set` and `--vary` override the file only for the scenario keys that they name. Any other option replaces the
        file's value entirely. `loaded` takes the place of the study's scenario file. Raises ValueError if a key is
        varied twice.
        """
        sets, varies = given.get("settings", ()), given.get("vary", ())
        own = [Setting.read(each, f"{file}: set") for each in study.settings]
        load = partial(load_for_study, study.scenario) if loaded is None else partial(changed_scenario, loaded)
        tables = _tables(load, own) if study.vary or study.variants or varies else {}
        named = [
            each
            for variants in study.named_variants.values()
            for each in {_key(one, tables): one for settings in variants.values() for one in settings}.values()
        ]
        for varied in ([*_flatten(study.vary), *named], varies):
            keys = [_key(each, tables) for each in varied]
            if twice := [each for each, key in zip(varied, keys, strict=True) if keys.count(key) > 1]:
                raise ValueError(f"{' and '.join(twice)} vary the same key: give all its values in one list")
        fixed, new = {_key(each, tables) for each in sets}, {_key(each, tables): each for each in varies}
        taken = fixed | new.keys()

        def remaining(settings: Sequence[str]) -> tuple[str, ...]:
            return tuple(each for each in settings if _key(each, tables) not in taken)

        # A key that both vary keeps its position, which decides rows and columns.
        vary: list[Varied] = []
        for entry in study.vary:
            together = _flatten([entry])
            vary += [new.pop(key) for each in together if (key := _key(each, tables)) in new]
            if rest := remaining(together):
                # Some steps may have differed only in the key that the command line took over.
                rest = rest if len(rest) == len(together) else drop_repeated_steps(rest)
                vary.append(rest if len(rest) > 1 else rest[0])
        variants = {
            heading: {name: remaining(settings) for name, settings in each.items()}
            for heading, each in study.named_variants.items()
        }
        merged = {"vary": (*vary, *new.values()), "variants": variants, "settings": (*study.settings, *sets)}
        return cls(replace(study, **{**given, **merged}), join_settings(own, [*map(Setting.read, sets)]), tables, load)

    def variants(self) -> list[Variant]:
        """Return all variants of the study. Raises ValueError that lists every mistake."""
        return variants_of(self.study.vary, self.study.named_variants)

    def scenario_of(self, variant: Variant, changes: Sequence[str] = ()) -> Scenario:
        """Load a variant's scenario. Its own values override the shared settings, and `changes` override both."""
        # If the variant replaces a whole table or list, shared settings for the other keys inside it still apply.
        varied = [_key(key, self._tables) for key, _ in variant.values]
        before, after = list[Setting](), list[Setting]()
        for setting in self.settings:
            key = _key(setting.key, self._tables)
            inside = any(key[:length] in varied for length in range(1, len(key)))
            (after if inside and not self._gives(variant, key) else before).append(setting)
        settings = list[Setting]()
        for setting in variant.settings:
            if setting.key == "consensus.protocol":  # it replaces the study's other protocols, whose parameters then go
                settings += self._protocols
            settings.append(setting)
        changed = [Setting.read(each, "with")._replace(is_quiet=True) for each in changes]
        return self._load(join_settings(before, settings, after, changed))

    @cached_property
    def _protocols(self) -> list[Setting]:
        """One setting for each protocol that a variant chooses."""
        found = (each for one in self.variants() for each in one.settings if each.key == "consensus.protocol")
        return list({str(each.value): each for each in found}.values())

    def find_varied(self, settings: Sequence[str]) -> str:
        """Return a key in which the variants differ and that one of `settings` would overwrite, or ""."""
        keys = {_key(each, self._tables) for each in settings}
        if ("workload", "block_bytes") in keys:
            keys |= {_key(each, {}) for each in _LOAD_KEYS}
        variants = [dict(variant.values) for variant in self.variants()]
        for key in (key for values in variants for key in values if len({each.get(key) for each in variants}) > 1):
            if any(each[: len(varied)] == varied[: len(each)] for each in keys for varied in [_key(key, self._tables)]):
                return key
        return ""

    def sets_duration(self) -> bool:
        """Return True if the study chooses the length of its runs, rather than leaving it to the scenario."""
        keys = (*(each.key for each in self.settings), *(key for one in self.variants() for key, _ in one.values))
        return not {"duration_s", "duration_blocks"}.isdisjoint(keys)

    def _gives(self, variant: Variant, key: Key) -> bool:
        """Return True if a variant sets the scenario key `key`, either directly or as part of a table or list."""
        for written, text in variant.values:
            varied = _key(written, self._tables)
            with suppress(ValueError):  # loading the variant reports it
                if key == varied or (
                    key[: len(varied)] == varied and _has(parse_toml(f"v = {text}")["v"], key[len(varied) :])
                ):
                    return True
        return False

    def unused(self, given: Mapping[str, Any], over: Sequence[str]) -> Iterator[str]:
        """Yield a warning for each command-line option or study setting that has no effect.

        `given` holds the command-line options. `over` names the inputs that each repetition draws at random; a fixed
        value for one of them has no effect.
        """
        variants, varied = self.variants(), _flatten(self.study.vary)
        for each in given.get("settings", ()):
            if all(self._gives(variant, _key(each, self._tables)) for variant in variants):
                yield f"--set {each} has no effect: --vary gives this key its values"
        for each in (*self.study.settings, *varied):
            key = _key(each, self._tables)
            if (drawn := _drawn_as(key, varied=each in varied)) in over:
                yield f"{each} has no effect: each repetition draws this key. Leave {drawn} out of --over to keep it"
        for what in self.study.over:
            if what not in over:
                yield f"--over {what} has no effect: the scenario does not leave that open"


def _flatten(varied: Sequence[Varied]) -> list[str]:
    return [each for entry in varied for each in ((entry,) if isinstance(entry, str) else entry)]


def _has(value: object, key: Key) -> bool:
    """Return True if the path `key` exists in `value`, a structure of nested dictionaries and lists.

    A path may select a list entry by its index or by its name. It may also skip a list that has only one entry.
    """
    if not key:
        return True
    if isinstance(value, list):
        for number, entry in enumerate(value):
            if key[0] == str(number) or (isinstance(entry, dict) and key[0] == entry.get("name")):
                return _has(entry, key[1:])
        return len(value) == 1 and _has(value[0], key)
    return isinstance(value, dict) and key[0] in value and _has(value[key[0]], key[1:])


def _drawn_as(key: Key, *, varied: bool) -> str | None:
    """Return the name under which a study can randomise the scenario key `key`, or None if it cannot.

    For example, `consensus.first_leader` is randomised by `--over leader`. The key `seed` has such a name only if the
    study compares several seeds (`varied`).
    """
    # A seed that is not varied is not overwritten: it is used to draw the repetitions.
    match key:
        case ("consensus", "first_leader"):
            return "leader"
        case ("committee", *_, "offset"):
            return "places"
        case ("seed",) if varied:
            return "chance"
    return None


def _tables(load: _Load, settings: Sequence[Setting]) -> Mapping[str, Any]:
    """Load a scenario with `settings` applied, and return it as nested dictionaries. Returns {} if it is invalid."""
    with suppress(ScenarioError):
        return load(settings).resolved()
    return {}


def _key(written: str, tables: Mapping[str, Any]) -> Key:
    """Return the key of the setting `written` ("key=value") as a normalised path.

    For example, shell.planes and shell[0].planes both become ("shell", "0", "planes"). `tables` is the loaded scenario,
    which is needed to turn names of list entries into indices.
    """
    first, *rest = written.partition("=")[0].strip().replace("[", ".").replace("]", "").split(".")
    entries = tables.get(first)
    if rest and isinstance(entries, list) and not rest[0].isdecimal():
        names = [entry.get("name") for entry in entries]
        rest = [str(names.index(rest[0])), *rest[1:]] if rest[0] in names else ["0", *rest]
    return (first, *rest)
