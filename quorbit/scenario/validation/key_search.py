"""Searches the declarations of all keys for the one that a user has meant."""

import math
import re
from collections.abc import Collection, Iterator, Sequence
from functools import cache
from typing import Final, NamedTuple, get_args

import msgspec

from quorbit.consensus.byzantine import BEHAVIOURS
from quorbit.consensus.key_roles import Needs, list_parameters, needs_among
from quorbit.network.key_declarations import field_docstring
from quorbit.network.space.isl import ISL_RULES
from quorbit.node.protocol_registry import BUILT_IN
from quorbit.scenario.base import Table
from quorbit.scenario.checks.protocol import PARAMETERS
from quorbit.scenario.cities import find_place
from quorbit.scenario.key_path import KeyPath
from quorbit.scenario.labels import Holds, Label, Usual
from quorbit.scenario.models import Scenario
from quorbit.scenario.name_lookup import ORBIT, PLACES
from quorbit.scenario.network_keys import PATTERNS
from quorbit.scenario.quantities import Choice
from quorbit.scenario.validation.key_names import Unit, unit_of, words_of, words_of_name
from quorbit.scenario.validation.table_types import inner_tables

_MENUS: Final[dict[KeyPath, Collection[str]]] = {
    ("consensus", "protocol"): BUILT_IN,
    ("committee", "on"): (ORBIT, *PLACES),
    ("shell", "isl"): ISL_RULES,
    ("shell", "pattern"): PATTERNS,
    ("fault", "behaviour"): BEHAVIOURS,
}
"""The known values of the keys whose types allow any text."""
_VAGUE: Final = words_of("kind type name mode model preset time")
"""Words that only say what sort of value it is, and not of what."""
_PER_WORD: Final = 3
_KNOWN_VALUE: Final = 20
_PER_SIGN: Final = 1.4
_MISFIT: Final = 0.2
_DORMANT: Final = 0.5


class Guess(NamedTuple):
    """A key that no table has, or whose value is that of another key."""

    path: KeyPath
    value: object
    table: KeyPath
    """The declared table around it, without indices."""
    words: frozenset[str]
    """Those of its name, and of the unknown tables around it."""
    unit: Unit


class Declared(NamedTuple):
    """What the search knows of a key. All sets hold the stems of words."""

    path: KeyPath
    """Without indices."""
    label: str
    meaning: str
    """The first sentence of its description."""
    unit: Unit
    marks: tuple[object, ...]
    """The types, values and marks in its annotation."""
    needs: tuple[Needs, ...]
    names: tuple[frozenset[str], ...]
    """The words of its name, of its label, and of what it counts."""
    defining: frozenset[str]
    """The words of its names, its tables, and the main clause of its meaning."""
    mentioned: frozenset[str]
    """The words of its whole description, which also says what the key is not."""

    @property
    def menu(self) -> list[str]:
        choices = [*mark.menu for mark in self.marks if isinstance(mark, Choice)]
        return [*_MENUS.get(self.path, choices), *(mark for mark in self.marks if isinstance(mark, str))]

    def is_beside(self, guess: Guess) -> bool:
        """Return True if both are under the same table of the top level, or under none."""
        return self.path[:-1][:1] == guess.table[:1]

    def is_named_by(self, guess: Guess) -> bool:
        """Return True if the guess has each word of one of the key's names."""
        return any(name - _VAGUE and name <= guess.words for name in self.names)

    def knows(self, value: object) -> bool:
        """Return True if `value` is one of the key's known values."""
        if self.path != ("committee", "cities"):
            return isinstance(value, str) and value in self.menu
        names = list(value) if isinstance(value, list | dict) else [value]
        return any(isinstance(name, str) and find_place(name) for name in names)

    def covers(self, guess: Guess) -> bool:
        """Return True if the declaration has each word of the guess."""
        return guess.words <= (self.defining | self.mentioned | _VAGUE if self.knows(guess.value) else self.defining)


@cache
def scenario_keys() -> tuple[Declared, ...]:
    return tuple({key.path: key for key in _keys_of(Scenario, (), "", ())}.values())  # patterns share keys


def parameter_keys(model: type[msgspec.Struct]) -> Iterator[Declared]:
    for each in list_parameters(model):
        try:
            description = field_docstring(model, each.name)
        except KeyError, OSError, TypeError:  # a user's protocol need not describe its parameters
            description = "A parameter of the protocol"
        yield _declare((*PARAMETERS, each.name), _flatten(each.type), description, "consensus protocol", ())


def _keys_of(model: type[Table], table: KeyPath, table_words: str, needs: tuple[Needs, ...]) -> Iterator[Declared]:
    for name, field in model.model_fields.items():
        marks, inner = (*field.metadata, *_flatten(field.annotation)), inner_tables(model, name)
        own_needs = (*needs, *needs_among(marks))
        if name != PARAMETERS[-1] and any(isinstance(mark, Label) for mark in marks):
            description = field.description or field_docstring(model, name)
            yield _declare((*table, name), marks, description, table_words, own_needs)
        holds = " ".join(mark.words for mark in marks if isinstance(mark, Holds))
        for each in inner:
            yield from _keys_of(each, (*table, name), f"{name} {holds}", own_needs if table else ())


def _flatten(annotation: object) -> tuple[object, ...]:
    return (annotation, *(*_flatten(each) for each in get_args(annotation)))


def _declare(path: KeyPath, marks: tuple[object, ...], text: str, tables: str, needs: tuple[Needs, ...]) -> Declared:
    name = str(path[-1])
    label = next((mark for mark in marks if isinstance(mark, Label)), Label(name))
    meaning = re.split(r"\.(?: |$)|; ", text)[0]
    unit = next((unit for part in reversed(path) if (unit := unit_of(str(part))).suffix), Unit())
    main_clause = re.split(r" (?:that|which|until|when|where) ", meaning)[0]
    counted = (label.counts, f"number of {label.counts}") if label.counts else ()
    names = tuple(map(words_of_name, (name, label.text, *counted)))
    defining = words_of(f"{main_clause} {tables}").union(*names)
    return Declared(path, label.text, meaning, unit, marks, needs, names, defining, words_of(text))


def rank_keys(guess: Guess, keys: Sequence[Declared], dormant: Collection[KeyPath]) -> list[Declared]:
    """Sort `keys` by their nearness to a guess. Of those with the same label, only the nearest is kept.

    The `dormant` ones belong to something that the scenario does not have.
    """
    is_matrix = isinstance(guess.value, list) and any(isinstance(row, list) for row in guess.value)
    if guess.unit.quantity and not is_matrix:  # a matrix belongs in a file
        keys = [key for key in keys if key.unit.quantity == guess.unit.quantity] or keys
    nearest: dict[str, Declared] = {}
    for key in sorted(keys, key=lambda key: _score(guess, key, is_dormant=key.path in dormant), reverse=True):
        nearest.setdefault(key.label, key)
    return list(nearest.values())


def _score(guess: Guess, key: Declared, *, is_dormant: bool) -> float:
    """Add up the shared words, of which prominent ones count most, and weigh the sum by all other signs."""
    if _is_host_rate(guess, key) or _is_fault_target(guess, key):
        return math.inf
    words = guess.words - _VAGUE
    places = (frozenset().union(*key.names), key.defining, key.defining | key.mentioned)
    evidence = 1 + _PER_WORD * sum(len(words & place) for place in places) + _KNOWN_VALUE * key.knows(guess.value)
    overlap = max(len(words & name) / max(1, len(words | name)) for name in key.names)
    is_usual = any(isinstance(mark, Usual) for mark in key.marks)
    is_number = isinstance(guess.value, int | float) and not isinstance(guess.value, bool)
    is_misfit = is_number and int not in key.marks and float not in key.marks
    signs = is_usual + (key.path[:-1] == guess.table) + key.is_beside(guess)
    return evidence * (1 + overlap**2) * _PER_SIGN**signs * _MISFIT**is_misfit * _DORMANT**is_dormant


def _is_fault_target(guess: Guess, key: Declared) -> bool:
    """Return True for a fault's target, if the guess names replicas, as `node = 2` does, and does not count them."""
    is_count = str(guess.path[-1]).endswith("s") and not isinstance(guess.value, list)
    return key.path == ("fault", "target") and guess.table == ("fault",) and guess.words == {"replica"} and not is_count


def _is_host_rate(guess: Guess, key: Declared) -> bool:
    """Return True for the uplink of hosts, if the guess is a bandwidth whose name and table name no link."""
    is_bandwidth = guess.unit.quantity == "bit rate" or "bandwidth" in str(guess.path[-1]).lower()
    is_of_link = guess.table[:1] in (("shell",), ("ground_station",))
    return key.path == ("committee", "uplink_mbps") and is_bandwidth and key.covers(guess) and not is_of_link


def find_evident(guess: Guess, ranked: Sequence[Declared], lacking: Collection[KeyPath]) -> Declared | None:
    """Return the nearest key if its declaration has each word of the guess, and no other key's fits as well.

    The keys whose tables are `lacking` do not count, because a new table would switch on a feature.
    """
    usable = (key for key in ranked if key.path not in lacking)
    covering = [key for key in usable if key.covers(guess) and key.unit.quantity == guess.unit.quantity]
    owners = [key for key in covering if key.knows(guess.value)]
    named = [key for key in covering if key.is_named_by(guess)]
    fitting = owners or named or covering
    best = [key for key in fitting if key.is_beside(guess)] or fitting
    if best != ranked[:1]:
        return None
    # One word of a description, such as "block", is too little, and another table may use the words in another sense.
    is_described = len(guess.words) > 1 and (best[0].is_beside(guess) or not guess.table)
    return best[0] if owners or named or is_described or _is_host_rate(guess, best[0]) else None
