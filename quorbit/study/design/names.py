"""Names a study's keys, their values and sets of variants inside a sentence."""

import re
from collections.abc import Collection, Sequence
from typing import Final

from quorbit.scenario.models import label_of
from quorbit.study.design.factors import PROTOCOL, Design, Factor, Level, join_words, list_levels
from quorbit.study.metrics.labels import is_count

MOST_WORDS: Final = 16
"""A set of variants is only counted if its conditions take more words, or a single condition twice as many."""
FLIGHT: Final = "at_s"
_PREPOSITIONS: Final = ("as ", "on ", "in ", "over ", "relayed ", "with")


def name_key(factor: Factor) -> str:
    """Name a key as the subject of a singular verb: "the block size", but "the number of orbital planes"."""
    label = factor.label
    if label.noun == label.counts or is_count(label):
        return f"the {'number' if factor.numeric else 'choice'} of {label.noun}"
    return f"the {label.noun}"


def name_values(factor: Factor, indices: Sequence[int], conjunction: str = "and") -> str:
    """Name some values of a key so that they need no heading: "PBFT and Raft", "an altitude of 550 km"."""
    levels, noun = [factor.levels[index] for index in indices], factor.label.noun
    needs_key = all(factor.spell_out(level) != level.phrase for level in levels)
    if not factor.numeric:
        text = join_words([_quote(factor, level) for level in levels], conjunction)
        return f"{noun} {text}" if needs_key else text
    text = list_levels(factor, indices, conjunction)
    return f"{'an' if re.match('[aeiouAEIOU](?!ne-)', noun) else 'a'} {noun} of {text}" if needs_key else text


def _quote(factor: Factor, level: Level) -> str:
    """Put a name into quotation marks if a user chose it, or if it is a bare word. Those of protocols need none."""
    is_word = level.number is None and factor.spell_out(level) != level.phrase
    is_own = factor.named and (level.phrase not in label_of(PROTOCOL).values.values() or " " in level.phrase)
    return f'"{level.phrase}"' if is_word or is_own else level.phrase


def with_values(factor: Factor, indices: Sequence[int], conjunction: str = "and") -> str:
    """Name some values of a key as an adverbial: "with PBFT", "on the ground", "after 500 s of flight"."""
    if factor.key == FLIGHT:
        return f"after {list_levels(factor, indices, conjunction)} of flight"
    phrases = [name_values(factor, [index]) for index in indices]
    if not any(each.startswith(_PREPOSITIONS) for each in phrases):
        return f"with {name_values(factor, indices, conjunction)}"
    return join_words([each if each.startswith(_PREPOSITIONS) else f"with {each}" for each in phrases], conjunction)


def name_condition(design: Design, variants: Collection[str], without: int | None = None) -> str:
    """Say what sets `variants` apart, ignoring the key `without`: "with PBFT and 4 replicas", or "" if nothing does."""
    keys = [index for index in range(len(design.factors)) if index != without]
    keys.sort(key=lambda key: design.factors[key].numeric)
    factors = [design.factors[index] for index in keys]
    chosen, every = (
        {tuple(design.variants[name][key] for key in keys) for name in some} for some in (variants, design.variants)
    )
    if not chosen or chosen == every:
        return ""
    grids = _split_into_grids(chosen)
    text = ", and ".join(_name_grid(factors, grid) for grid in grids)
    if len(chosen) == 1 or len(text.split()) <= (MOST_WORDS if grids[1:] else 2 * MOST_WORDS):
        return text
    nouns = [factor.label.noun for factor in factors if factor.levels[1:]]
    return f"in {len(chosen)} of {len(every)} {f'combinations of {join_words(nouns)}' if nouns[1:] else 'cases'}"


def _name_grid(factors: Sequence[Factor], grid: Sequence[Sequence[int]]) -> str:
    some = [
        (factor, indices) for factor, indices in zip(factors, grid, strict=True) if len(indices) < len(factor.levels)
    ]
    first, *others = (with_values(factor, indices, "or") for factor, indices in some)
    if first.startswith("with "):
        others = [each.removeprefix("with ") for each in others]
    return " and ".join([first, *others])


def _split_into_grids(points: Collection[tuple[int, ...]]) -> list[list[list[int]]]:
    """Split a set of points into full grids, each given by its coordinates along every axis."""
    if () in points:
        return [[]]
    alike: dict[frozenset[tuple[int, ...]], list[int]] = {}
    for first in sorted({point[0] for point in points}):
        alike.setdefault(frozenset(point[1:] for point in points if point[0] == first), []).append(first)
    return [[firsts, *grid] for rest, firsts in alike.items() for grid in _split_into_grids(rest)]


def as_line(design: Design, clause: str, variants: Collection[str] = (), without: int | None = None) -> str:
    """Return a sentence that first says for which `variants` it holds, unless it holds for all."""
    condition = name_condition(design, variants, without)
    return design.capitalise(f"{condition}, {clause}." if condition else f"{clause}.")


def as_note(design: Design, text: str, variants: Collection[str]) -> str:
    """Put the same condition before a text that is complete in itself."""
    condition = name_condition(design, variants)
    return f"{design.capitalise(condition)}: {text}" if condition else text
