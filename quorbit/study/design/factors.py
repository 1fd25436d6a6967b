"""The design of a study: which settings it varies, and which values they take in each variant.

A varied setting is a *factor*, and each of its values is a *level*. A *variant* combines one level of every factor. The
design is plain data and is stored with the study. Tables, figures and sentences take their layout and labels from the
design.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from copy import replace
from typing import Final, Literal

import msgspec

from quorbit.scenario.labels import Label

AxisScale = Literal["auto", "linear", "log"]
MOST_NAMED: Final = 4
"""The largest number of variants, or of values of a varied key, that a sentence lists by name."""
VARIANT: Final = "Variant"
"""Column heading for named variants that do not share a varied key."""
PROTOCOL: Final = "consensus.protocol"


class Level(msgspec.Struct, frozen=True):
    """One value of a setting that a study varies, with its display texts."""

    text: str
    """The value as shown in a column under the factor's heading, such as "16"."""
    phrase: str
    """The value as shown without a heading, such as "16 replicas"."""
    number: float | None = None
    """The numeric value, in the unit shown in the heading; None for a category and for "unlimited"."""


class Factor(msgspec.Struct, frozen=True):
    """One dimension of a study: a varied key, several keys that vary together, or a set of named variants."""

    key: str
    """The varied scenario key (the first, if several vary together), or the heading of a set of named variants."""
    label: Label
    levels: list[Level]
    numeric: bool = False
    """True if this factor's values (`levels`) are numbers, in ascending order."""
    named: bool = False
    """True if the user named this factor's values (`levels`). Such names are never capitalised."""
    drawn: Factor | msgspec.UnsetType = msgspec.UNSET
    """The same levels as figures show them, if that differs. Programs find a column by `label`, so that stays."""

    @classmethod
    def of_names(cls, heading: str, names: Iterable[str]) -> Factor:
        """Create a factor (one dimension of a study) whose values are the given `names`."""
        return cls(heading, Label(heading), [Level(name, name) for name in dict.fromkeys(names)], named=True)

    def spell_out(self, level: Level) -> str:
        """Return the phrase of a level, with the setting's name before a bare quantity or word: "altitude 550 km"."""
        is_word = level.phrase == level.text and level.text.isalpha() and level.text.islower()
        if is_word and "." in self.key and not self.named:
            return f"{self.label.noun}: {level.text}"
        is_bare = level.number is not None and self.label.unit not in ("", "%") and not self.label.counts
        return f"{self.label.noun} {level.text}" if is_bare else level.phrase


class Design(msgspec.Struct, frozen=True):
    """The settings that a study varies (its factors), and the value that each variant gives to each factor."""

    factors: list[Factor]
    variants: dict[str, list[int]]
    """For each variant's name, the value that the variant takes in each factor, as an index into that factor's
    `levels`."""
    values: dict[str, dict[str, str]] = {}
    """The varied scenario keys with their values in TOML, by the name of the variant."""
    main: int = 0
    """The index of the factor that makes the rows of tables and the x axis of curves."""
    client_places: dict[str, str] | msgspec.UnsetType = msgspec.UNSET
    """The places by which figures name clients, by their numbers."""

    def __post_init__(self) -> None:
        sizes = [len(factor.levels) for factor in self.factors]
        fits = all(0 <= at < size for levels in self.variants.values() for at, size in zip(levels, sizes, strict=True))
        if not (fits and 0 <= self.main < len(sizes)):
            raise ValueError("a design must have each factor and level that it refers to")

    @classmethod
    def of_names(cls, names: Iterable[str], heading: str = VARIANT) -> Design:
        """Create the design of a study that simply compares the variants `names`, listed under `heading`."""
        factor = Factor.of_names(heading, names)
        return cls([factor], {level.text: [index] for index, level in enumerate(factor.levels)})

    @property
    def axis(self) -> Factor:
        """The main factor: the varied setting that forms the rows of tables and the x-axis of curves."""
        return self.factors[self.main]

    @property
    def others(self) -> list[int]:
        """The indices of all factors (varied settings) except the one that forms the x-axis."""
        return [index for index in range(len(self.factors)) if index != self.main]

    def for_figures(self) -> Design:
        """Return the design with each factor as axes and legends show it."""
        factors = [factor if factor.drawn is msgspec.UNSET else factor.drawn for factor in self.factors]
        return replace(self, factors=factors)

    def with_main(self, key: str = "") -> Design:
        """Return a copy of this study design that puts the varied setting `key` on the x-axis.

        An empty `key` chooses a setting automatically. Otherwise, ValueError is raised unless exactly one setting
        matches.
        """
        # `key` may be a scenario key, the last part of a scenario key, or the setting's label. The automatic choice
        # prefers the numeric setting with the most values.
        if key:
            found = [
                index
                for index, factor in enumerate(self.factors)
                if f".{factor.key}".endswith(f".{key}") or factor.label.text.lower() == key.lower()
            ]
            if len(found) != 1:
                keys = ", ".join(factor.key for factor in self.factors)
                raise ValueError(f"{key}: must be a metric, or one of the keys that the study varies: {keys}")
            return replace(self, main=found[0])
        sizes = [len(factor.levels) for factor in self.factors]
        numeric = [index for index, factor in enumerate(self.factors) if factor.numeric]
        # A numeric setting with only two values is passed over if any other setting has more.
        curves = [index for index in numeric if sizes[index] > 2 or max(sizes) == 2]
        categories = [index for index, factor in enumerate(self.factors) if not factor.numeric and sizes[index] > 1]
        return replace(self, main=max(curves, key=sizes.__getitem__, default=[*categories, 0][0]))

    def has_baseline(self, factor: int) -> bool:
        """Return True if a study file names the values of this factor, so that their order is the user's choice."""
        return self.factors[factor].named and any(self.values.values())

    def level(self, variant: str, factor: int | None = None) -> Level:
        """Return the value that a variant gives to the factor with this index, by default that of the x-axis."""
        factor = self.main if factor is None else factor
        return self.factors[factor].levels[self.variants[variant][factor]]

    def groups(self, along: int | None = None) -> list[list[str]]:
        """Group the variants' names so that only one setting varies within each group, as along one curve of a plot.

        `along` is the index of that setting, by default the one on the x-axis. The names are sorted by their settings'
        values.
        """
        along = self.main if along is None else along
        found: dict[tuple[int, ...], list[str]] = {}
        for name, levels in sorted(self.variants.items(), key=lambda entry: entry[1][along]):
            found.setdefault((*levels[:along], *levels[along + 1 :]), []).append(name)
        return [found[rest] for rest in sorted(found)]

    def label(self, variant: str, factors: Iterable[int] | None = None) -> str:
        """Return a variant's values of `factors` (indices; by default all) as a name: "100 kB, no ISLs"."""
        chosen = range(len(self.factors)) if factors is None else factors
        return ", ".join(self.level(variant, factor).phrase for factor in chosen)

    def name(self, variant: str, factors: Iterable[int]) -> str:
        """Return the part of a variant's name that the settings with the indices `factors` give it: "delay_ms 10".

        Programs select by this text, so it keeps its spelling between releases. `label` is for people.
        """
        values = self.values.get(variant, {})
        keys = {factor: self.factors[factor].key for factor in factors}
        return " ".join(
            name_value(key, values[key]) if key in values else self.level(variant, factor).phrase
            for factor, key in keys.items()
        )

    def capitalise(self, text: str) -> str:
        """Capitalise the first letter of `text`, unless the text begins with a variant name that the user chose."""
        own = (level.phrase for factor in self.factors if factor.named for level in factor.levels)
        is_named = any(text.startswith(name) and not text.removeprefix(name)[:1].isalpha() for name in own)
        return text if is_named else capitalise(text)

    def crossed(self, heading: str, variants: Mapping[str, tuple[str, str]]) -> Design:
        """Return a copy of this study design with one more varied setting, called `heading`.

        `variants` maps each new variant's name to its original variant and its value of the new setting:

            {"pbft in orbit": ("pbft", "orbit")}
        """
        factor = Factor.of_names(heading, (level for _, level in variants.values()))
        texts = [level.text for level in factor.levels]
        levels = {name: [*self.variants[old], texts.index(level)] for name, (old, level) in variants.items()}
        values = {name: self.values.get(old, {}) for name, (old, _) in variants.items()}
        return Design([*self.factors, replace(factor, named=False)], levels, values)


def capitalise(text: str) -> str:
    """Capitalise the first letter of an ordinary word, and not that of a key, a file or "module:Class"."""
    return re.sub(r"^[a-z](?=[a-z'-]*[,:]?( |$))", lambda letter: letter[0].upper(), text)


def name_value(key: str, value: str) -> str:
    """Return the name that JSON and CSV output use for the variant that sets `key` to `value`.

    A text value is used alone, as in "pbft". A number follows the last part of the key, as in "count 10".
    """
    return value.strip('"') if re.match(r'"?[a-zA-Z]', value) else f"{key.split('.')[-1]} {value}"


def list_levels(factor: Factor, indices: Sequence[int], conjunction: str = "and") -> str:
    """Format the values of `factor` at `indices` as a phrase, such as "1 and 10 MB" or "4 to 128 replicas"."""
    phrases = [factor.levels[index].phrase for index in indices]
    if not factor.numeric:
        return join_words(phrases, conjunction)
    if len(indices) > 2 and indices[-1] - indices[0] == len(indices) - 1:
        return " to ".join(drop_shared_words([phrases[0], phrases[-1]]))
    if len(indices) > 2 * MOST_NAMED:
        return f"{len(indices)} values from {' to '.join(drop_shared_words([phrases[0], phrases[-1]]))}"
    return join_words(drop_shared_words(phrases), conjunction)


def drop_shared_words(phrases: Sequence[str]) -> list[str]:
    """Remove the prefix or suffix that phrases share: ["1 MB", "10 MB"] becomes ["1", "10 MB"]."""
    words = [phrase.split(" ") for phrase in phrases]
    if len(words) < 2:
        return list(phrases)
    begin, end = list[str](), list[str]()
    for place, shared in ((0, begin), (-1, end)):
        while all(len(each) > 1 and each[place] == words[0][place] for each in words):
            if words[0][place][:1].isdigit():
                break
            shared.append(words[0][place])
            for each in words:
                del each[place]
    words[0], words[-1] = [*begin, *words[0]], [*words[-1], *reversed(end)]
    return [" ".join(each) for each in words]


def join_words(words: Sequence[str], conjunction: str = "and") -> str:
    *others, last = words
    return f"{', '.join(others)} {conjunction} {last}" if others else last
