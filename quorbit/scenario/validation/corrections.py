"""Adds to the mistake of an unknown key what to write instead, if that was tried, and otherwise the nearest keys."""

import re
import shlex
from collections.abc import Iterator, Sequence
from copy import deepcopy, replace
from textwrap import shorten
from typing import Final, NamedTuple

from quorbit.consensus.key_roles import Needs, needs_among
from quorbit.network.delivery.delay_models import MODELS
from quorbit.node.protocol_registry import load_protocol
from quorbit.scenario.base import UnreadableError
from quorbit.scenario.checks.faults import possible_fault_keys
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.merge.conflicts import COMMAND
from quorbit.scenario.merge.kept_input import names_of_code
from quorbit.scenario.merge.layers import Input, table_at, tables_at, value_at, walk
from quorbit.scenario.merge.rules import Loading
from quorbit.scenario.mistakes import Mistake, ScenarioError, key_text
from quorbit.scenario.models import Consensus, Scenario
from quorbit.scenario.network_keys import LABORATORY_MODELS, Network
from quorbit.scenario.overrides import Setting, apply_override, format_toml_value, format_value
from quorbit.scenario.unused import needs
from quorbit.scenario.unused.keys import idle_keys
from quorbit.scenario.unused.used_parts import UsedParts
from quorbit.scenario.validation.key_names import convert, unit_of, words_of, words_of_name
from quorbit.scenario.validation.key_search import (
    Declared,
    Guess,
    find_evident,
    parameter_keys,
    rank_keys,
    scenario_keys,
)
from quorbit.scenario.validation.table_types import is_array, table_header

_MOST_GUESSES: Final = 30
"""Further unknown keys are only named."""
_MOST_HOSTS: Final = 2000
"""A scenario with more hosts or stations may take too long to be loaded again."""
_MEANING_WIDTH: Final = 80
_LINKS: Final = (needs.SATELLITES, needs.ISLS, needs.GROUND_LINKS, needs.FIBRE, needs.FIBRE_OR_HOST_RATE)


class _Finding(NamedTuple):
    mistake: Mistake
    guess: Guess
    nearest: Sequence[Declared]
    new_path: KeyPath | None
    """Where the key evidently belongs, if anywhere."""
    new_value: object


def add_corrections(mistakes: Sequence[Mistake], draft: Scenario, loading: Loading) -> list[Mistake]:
    """Return the `mistakes` of a refused scenario, with advice on the keys that the user has guessed."""
    guessed = [*_find_guesses(mistake, loading) for mistake in mistakes]
    findings = [_search(mistake, guess, draft, loading) for mistake, guess in guessed[:_MOST_GUESSES]]
    corrections = [each for each in findings if not each.mistake.misspelt]
    if findings and len(findings) == len(guessed) and _loads_and_acts(findings, loading):
        # The other mistakes, such as a missing key, were only consequences.
        kept = [each for each in mistakes if each.is_as_written or each.misspelt]
        advised = [_show_correction(each, loading) for each in corrections]
    else:
        kept = list(mistakes)
        advised = list(_show_nearest(corrections, loading))
    replaced = {each.mistake.path for each in corrections}
    return [*advised, *(_ask_about_typo(each) for each in kept if each.path not in replaced)]


def _find_guesses(mistake: Mistake, loading: Loading) -> Iterator[tuple[Mistake, Guess]]:
    """Yield an unknown key, each key of an unknown table, or a key that has the value of a neighbour."""
    path, value = mistake.path, loading.layers.get(mistake.path)
    names = tuple(part for part in path if isinstance(part, str))
    is_refused_text = isinstance(value, str) and value == mistake.value
    if not mistake.is_unknown and not is_refused_text:
        return
    owners = [key for key in scenario_keys() if key.knows(value)]
    if mistake.is_unknown:
        is_table = not owners and not mistake.misspelt
        inside = [each for each in walk(value, path) if _is_key(*each)] if is_table else []
        for inner, each in inside or [(path, value)]:
            tables = " ".join(map(str, inner[len(path) - 1 : -1]))
            words = words_of(tables) | words_of_name(str(inner[-1]))
            quantity = re.fullmatch(r"[\d.]+ ?([A-Za-z]+)", each) if isinstance(each, str) else None  # such as "5Mbps"
            yield mistake, Guess(inner, each, names[:-1], words, unit_of(quantity[1] if quantity else str(inner[-1])))
        return
    is_of_a_neighbour = len(owners) == 1 and owners[0].path[0] == path[0]  # a word such as "none" has many owners
    is_off_menu = all(key.menu and key not in owners for key in scenario_keys() if key.path == names)
    if is_of_a_neighbour and is_off_menu:
        reworded = replace(mistake, text=f"is a value of {key_text(owners[0].path)}")
        yield reworded, Guess(path, value, names[:1], frozenset(), unit_of(""))


def _is_key(path: KeyPath, value: object) -> bool:
    """Return True for a key that holds neither a table nor an array of tables."""
    first = value[0] if isinstance(value, list) and value else value
    return isinstance(path[-1], str) and not isinstance(first, dict)


def _search(mistake: Mistake, guess: Guess, draft: Scenario, loading: Loading) -> _Finding:
    used = UsedParts(draft)
    keys = _list_candidates(guess, used, loading)
    lacking = {key.path for key in keys if not _has_table(key, draft)}
    dormant = lacking | {key.path for key in keys if _is_switched_off(key, used, loading)}
    ranked = rank_keys(guess, keys, dormant)
    evident = find_evident(guess, ranked, lacking)
    if mistake.misspelt and (evident is None or evident.path[-1] == mistake.misspelt):
        return _Finding(mistake, guess, (), (*guess.path[:-1], mistake.misspelt), guess.value)
    value = convert(guess.value, guess.unit, ranked[0].unit)
    is_movable = evident is not None and value is not None and _may_move(guess, evident, loading)
    new_path = _place(ranked[0], guess) if is_movable else None
    return _Finding(replace(mistake, misspelt=None), guess, ranked[:3], new_path, value)


def _list_candidates(guess: Guess, used: UsedParts, loading: Loading) -> list[Declared]:
    """List the keys that the guess may stand for, without those of links that the scenario lacks."""
    protocol = loading.protocol or load_protocol(Consensus.model_construct().protocol)
    keys = [*scenario_keys(), *parameter_keys(protocol.Parameters)]
    if guess.table == ("fault",):
        possible = possible_fault_keys(table_at(loading.tables, *guess.path[:2]))
        return [key for key in keys if key.path[0] == "fault" and (key.path[-1] in possible or key.knows(guess.value))]
    if guess.table == ("client",):  # a client's rate is not a replica's
        keys = [key for key in keys if key.path[0] in ("client", "workload", "ground_station")]
    failed = [need for need in _LINKS if not _holds(need, used)]
    lacking = {key.label for key in keys if any(need in failed for need in key.needs)}
    refused = _refused_delays(loading) | {key.path for key in keys if _is_overruled(key, used)}
    keys = [key for key in keys if key.label not in lacking and key.path not in refused]
    # A guess such as `clients` stands for a whole array of tables.
    named = [name for name in Scenario.model_fields if words_of(name) == guess.words and is_array(name)]
    return [key for key in keys if key.path[0] in named] or keys


def _has_table(key: Declared, draft: Scenario) -> bool:
    table: object = draft
    for name in key.path[:-1]:
        table = getattr(table, str(name), table)  # an invalid table is there too
        table = next(iter(table), None) if isinstance(table, tuple) else table
    return table is not None


def _refused_delays(loading: Loading) -> set[KeyPath]:
    """Return the keys of a laboratory's delays, if the scenario has places instead."""
    has_places = loading.tables.get("shell") or loading.tables.get("ground_station")
    if not has_places or loading.layers.get(("network", "model")) in LABORATORY_MODELS:
        return set()
    return {("network", key.name) for model in MODELS.values() for key in model.keys}


def _is_overruled(key: Declared, used: UsedParts) -> bool:
    """Return True for a key of `[network]` that all shells or stations overrule with their own."""
    return key.path[0] == "network" and not all(_holds(need, used) for need in key.needs if need.outranked)


def _is_switched_off(key: Declared, used: UsedParts, loading: Loading) -> bool:
    """Return True if a key or its table in `[network]` would have no effect, and the scenario does not write it."""
    if key.path[0] != "network" or key.path[1] in table_at(loading.tables, "network"):
        return False
    return not all(_holds(need, used) for need in needs_among(Network.model_fields[str(key.path[1])].metadata))


def _holds(need: Needs, used: UsedParts) -> bool:
    try:
        return bool(need.holds(used.scenario.network, used))
    except UnreadableError:
        return False


def _may_move(guess: Guess, key: Declared, loading: Loading) -> bool:
    """Return False if the move would change what the value is about: one entry of an array, or all of them."""
    if key.is_beside(guess):
        return True
    if guess.table and is_array(str(guess.table[0])):
        return key.path == guess.path[-1:]  # a key of the top level has slipped below a header
    return len(tables_at(loading.tables, str(key.path[0]))) <= 1


def _place(key: Declared, guess: Guess) -> KeyPath:
    """Return a key's path with an index: in the entry of an array that has the guess, or else in the first."""
    table, *rest = key.path
    if not rest or not is_array(str(table)):
        return key.path
    is_in_entry = guess.path[0] == table and len(guess.path) > 2
    return (table, guess.path[1] if is_in_entry else 0, *rest)


def _loads_and_acts(findings: Sequence[_Finding], loading: Loading) -> bool:
    """Try all corrections together, unless loading would run the user's code or take long."""
    given = _correct_input(findings, loading)
    if given is None:
        return False
    new_values = {each.new_path or (): each.new_value for each in findings}
    values = dict(walk(loading.tables)) | new_values
    has_code = COMMAND in values or names_of_code(dict(given.tables), given.settings)
    counts = [value for path, value in values.items() if path[-1] == "count" and isinstance(value, int | float)]
    if has_code or max([len(tables_at(loading.tables, "ground_station")), *counts]) > _MOST_HOSTS:
        return False
    try:
        idle = idle_keys(loading.load(given))
    except ScenarioError:
        return False
    guessed = [each.new_path or () for each in findings if not each.mistake.misspelt]
    return not any(path[: len(new)] == new for path in idle for new in guessed)


def _correct_input(findings: Sequence[_Finding], loading: Loading) -> Input | None:
    """Return a copy of the input in which each key is corrected in its own layer, or None if one cannot be."""
    tables, settings = deepcopy(dict(loading.given.tables)), list(loading.given.settings)
    new_paths = {each.new_path for each in findings}
    if None in new_paths or len(new_paths) < len(findings):
        return None
    for _, guess, _, new_path, value in findings:
        said = loading.layers.overrides.get(guess.path)
        correction = Setting(key_text(new_path or ()), value, said or "")
        if said is not None:
            settings = [correction if each.said == said else each for each in settings]
            continue
        is_in_file = value_at(tables, guess.path) == guess.value
        if not is_in_file:
            return None
        _remove(tables, guess.path)
        if value_at(tables, new_path or ()) is not None:
            return None
        try:
            apply_override(tables, correction)
        except ValueError:
            return None
    return loading.given._replace(tables=tables, settings=settings)


def _remove(tables: dict[str, object], path: KeyPath) -> None:
    """Remove a key, and the tables that this leaves empty, except for the entries of an array."""
    holder = value_at(tables, path[:-1])
    del holder[path[-1]]
    if not holder and len(path) > 1 and not is_array(str(path[0])):
        _remove(tables, path[:-1])


def _ask_about_typo(mistake: Mistake) -> Mistake:
    question = f'{mistake.text}, did you mean "{mistake.misspelt}"? {mistake.remedy}'
    return replace(mistake, text=question.rstrip(), remedy="") if mistake.misspelt else mistake


def _show_correction(finding: _Finding, loading: Loading) -> Mistake:
    line = _format(finding.nearest[0], finding.new_value, finding.guess, loading)
    return replace(finding.mistake, path=finding.guess.path, remedy=f"write {line}")


def _show_nearest(findings: Sequence[_Finding], loading: Loading) -> Iterator[Mistake]:
    """Yield the mistakes with their nearest keys. A guess that several tables repeat gets them once."""
    listed: set[tuple[KeyPath, frozenset[str]]] = set()
    for mistake, guess, nearest, _, _ in findings:
        if not mistake.is_unknown or (guess.table, guess.words) in listed:
            yield replace(mistake, path=guess.path)
            continue
        listed.add((guess.table, guess.words))
        text = "; ".join(filter(None, (mistake.text, mistake.remedy, "the nearest keys are:")))
        listing = [_describe(key, guess, loading) for key in nearest]
        yield replace(mistake, path=guess.path, text=text, remedy="", listing=listing)


def _describe(key: Declared, guess: Guess, loading: Loading) -> str:
    """Name a key and its meaning, with the guess's value if the key knows it, or means the same in another unit."""
    value = convert(guess.value, guess.unit, key.unit)
    means_the_same = key.covers(guess) and (key.is_named_by(guess) or key.unit.quantity == "bit rate")
    has_value = key.knows(value) or (key.unit != guess.unit and means_the_same)
    line = _format(key, value if has_value else None, guess, loading)
    return f"{line}: {shorten(key.meaning, _MEANING_WIDTH, placeholder=' …')}"


def _format(key: Declared, value: object, guess: Guess, loading: Loading) -> str:
    """Write a key, with its `value` unless that is None, as an override or as a line of the file."""
    if any(guess.path[: len(path)] == path for path in loading.layers.overrides):
        dotted = ".".join(map(str, _place(key, guess)))
        return dotted if value is None else shlex.quote(f"{dotted}={format_value(value)}")
    table = _find_header(key, loading)
    name = key_text(key.path[len(table) :])
    line = name if value is None else f"{name} = {format_toml_value(value)}"
    return f"{line} in {table_header(key_text(table))}" if table else f"{line} at the top of the file"


def _find_header(key: Declared, loading: Loading) -> KeyPath:
    """Return the table below whose header a key belongs. TOML allows none for a table that dotted keys have begun."""
    lines, table = loading.given.sources.lines, key.path[:-1]
    dotted = {lines[path] for path, value in walk(loading.given.tables) if path in lines and _is_key(path, value)}
    if table in lines and lines[table] not in dotted:
        return table
    return () if lines.get(table[:1]) in dotted else table[:1]
