"""Labels and units of scenario keys, and their values as people read them: "Block size", "10 MB".

A key declares its label in its annotation: `block_max_bytes: Annotated[Count, Label("Block size")]`. The unit
follows from the end of the key's name, unless the label states one. Protocol parameters are labelled from their names.
"""

import math
import re
from collections.abc import Iterator, Mapping
from copy import replace
from dataclasses import dataclass, field
from datetime import date, datetime
from functools import cache
from pathlib import PurePath
from typing import Final, get_args

from pydantic import BaseModel

from quorbit.consensus.key_roles import Role, role_among
from quorbit.network.key_declarations import Key

UNITS: Final = {
    "_per_cm2_s": "1/(cm² s)",
    "_us_per_mb": "µs/MB",
    "_us_per_hop": "µs",
    "_bytes_per_s": "B/s",
    "transactions_per_s": "tx/s",
    "_per_s": "1/s",
    "_bytes": "B",
    "_deltas": "Δ",
    "_gbps": "Gbit/s",
    "_mbps": "Mbit/s",
    "_deg": "°",
    "_km": "km",
    "_mb": "MB",
    "_ms": "ms",
    "_us": "µs",
    "_m": "m",
    "_s": "s",
}
"""Unit symbols by the suffix of a key's name. The first matching suffix is used."""
PERCENT: Final = "%"
"""The unit of a share, which scenarios give from 0 to 1."""
_PREFIXES: Final = ((1e12, "T"), (1e9, "G"), (1e6, "M"), (1e3, "k"))
_FILE: Final = re.compile(r".+\.(csv|tsv|txt|md|json|tle|xml|kvn|toml)", re.IGNORECASE)


@dataclass(frozen=True)
class Label:
    """The name of a key in tables, figures and sentences, and how its values are written."""

    text: str
    """The name, capitalised as a heading and without the unit: "Block interval"."""
    unit: str = ""
    """The unit, if the key's name does not end in one."""
    counts: str = ""
    """The plural noun that follows a number without a unit in a sentence: "replicas"."""
    values: Mapping[str, str] = field(default_factory=dict, hash=False)
    """Display names of values, such as `{"pbft": "PBFT"}`. They must make sense without the label. A boolean key uses
    the entries "true" and "false". Other values are shown with spaces for underscores."""
    items: tuple[str, ...] = ()
    """The names of the items of a list whose positions have a meaning, such as a window's begin and end."""

    @property
    def heading(self) -> str:
        """The heading for an axis or a column, such as "Block interval (s)". Headings of byte sizes have no unit."""
        return f"{self.text} ({self.unit})" if self.unit and self.unit != "B" else self.text

    @property
    def noun(self) -> str:
        """The name inside a sentence: "block interval", but "ISL rate"."""
        return self.text if self.text[1:2].isupper() else self.text[:1].lower() + self.text[1:]

    def number(self, value: float) -> str:
        """Format a number without its unit, for an axis or a column. Only byte sizes get a unit, as in "10 MB"."""
        if math.isinf(value):
            return "unlimited"
        if self.unit == "B":
            size, prefix = next((each for each in _PREFIXES if value >= each[0]), (1, ""))
            return f"{_digits(value / size)} {prefix}B"
        return _digits(100 * value if self.unit == PERCENT else value)

    def value(self, value: object) -> str:
        """Format a scenario key's value with its unit, if it has one: "0.5 s", "10 MB", "PBFT"."""
        match value:
            case bool():
                return self.values.get(str(value).lower(), "yes" if value else "no")
            case int() | float():
                plain = not self.unit or self.unit == "B" or math.isinf(value)
                return self.number(value) + ("" if plain else self.unit if self.unit == "°" else f" {self.unit}")
            case list() | tuple():
                return ", ".join(map(self.value, value)) or "none"
            case Mapping():
                return ", ".join(label_from_name(str(name)).phrase(each) for name, each in value.items()) or "none"
            case datetime():
                return f"{value:%Y-%m-%d %H:%M:%S}".removesuffix(":00").removesuffix(" 00:00")
            case date():
                return value.isoformat()
            case _:
                return self._name(str(value))

    def phrase(self, value: object) -> str:
        """Format a value so that it makes sense without the label: "16 replicas", "loss 1 %", "PBFT"."""
        text = self.value(value)
        if isinstance(value, bool):
            return text if self.values else self.noun if value else f"no {self.noun}"
        if isinstance(value, str):
            return f"no {self.noun}" if text == "none" else text
        if isinstance(value, int | float) and math.isinf(value):
            return f"{text} {self.noun}"
        if isinstance(value, int | float) and self.counts:
            return f"{text} {self.counts.removesuffix('s') if value == 1 else self.counts}"
        return text if isinstance(value, int | float) and self.unit not in ("", PERCENT) else f"{self.noun} {text}"

    def _name(self, name: str) -> str:
        if name in self.values:
            return self.values[name]
        if _FILE.fullmatch(name):
            return PurePath(name).name
        return name.replace("_", " ") if name.isidentifier() else name


@dataclass(frozen=True)
class Usual:
    """Marks a key that many scenarios need. The search for a guessed key prefers these."""

    example: str
    """A valid value, in TOML."""


@dataclass(frozen=True)
class Holds:
    """Says in a few words what a scenario's table is for. The search for a guessed key reads them."""

    words: str


def usual_of(model: type[BaseModel], name: str) -> Usual | None:
    """Return the mark of a usual key, or None for any other."""
    return next((mark for mark in model.model_fields[name].metadata if isinstance(mark, Usual)), None)


def _digits(value: float) -> str:
    return f"{value:,}" if isinstance(value, int) else f"{value:,.12g}"


def unit_of_name(name: str) -> str:
    """Return the unit symbol for a key's suffix, such as "ms" for `delta_ms`, or "" if it has none."""
    return next((unit for ending, unit in UNITS.items() if f"_{name}".endswith(ending)), "")


def without_unit(name: str) -> str:
    """Return a key's name without the suffix for its unit."""
    ending = next((ending for ending in UNITS if name.endswith(ending) and ending.startswith("_")), "")
    return name.removesuffix(ending) or name


def label_from_name(name: str) -> Label:
    """Derive a label and a unit from a key's name: `block_interval_s` gives "Block interval" and the unit s."""
    words = without_unit(name).replace("_", " ").strip()
    return Label(words[:1].upper() + words[1:], unit_of_name(name))


def label_of_key(key: Key) -> Label:
    """Return the display label of a scenario key that belongs to a fault, a network model or a broadcast method."""
    return Label(key.label, PERCENT if key.values == "positive share" else "")


def declared_labels(table: type[BaseModel], prefix: str = "") -> Iterator[tuple[str, Label | None]]:
    """Yield (dotted key, display label or None) for each key of a scenario table, including those of nested tables."""
    for name, key in table.model_fields.items():
        inner = list(tables_in(key.annotation))
        for each in inner:
            yield from declared_labels(each, f"{prefix}{name}.")
        label = next((each for each in key.metadata if isinstance(each, Label)), None)
        if label is not None or not inner:  # a table has one only if a number can stand for it
            yield f"{prefix}{name}", label and replace(label, unit=label.unit or unit_of_name(name))


def declared_roles(table: type[BaseModel], role: Role | None = None) -> Iterator[tuple[str, Role | None]]:
    """Yield each dotted key of a scenario table with its own role, or else with that of the nearest table around it."""
    for name, key in table.model_fields.items():
        own, inner = role_among(key.metadata) or role, list(tables_in(key.annotation))
        for each in inner:
            yield from ((f"{name}.{rest}", found) for rest, found in declared_roles(each, own))
        if not inner:
            yield name, own


def tables_in(annotation: object) -> Iterator[type[BaseModel]]:
    """Yield each pydantic model class that occurs in a type `annotation`, such as `X` in `tuple[X, ...]`."""
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        yield annotation
    for each in get_args(annotation):
        yield from tables_in(each)


@cache
def _labels_of(table: type[BaseModel]) -> dict[str, Label | None]:
    return dict(declared_labels(table))


def find_label(table: type[BaseModel], key: str) -> Label:
    """Return the display label of a dotted key of `table`, such as `shell.0.planes` or `shell.s1.planes`.

    The key may have any form that `--set` accepts. If no label is declared, as for a protocol's parameter, one is
    derived from the key's name.
    """
    labels = _labels_of(table)
    parts = re.sub(r"\[(\w+)\]", r".\1", key).split(".")
    plain = [part for part in parts if not part.isdecimal()] or parts
    without_name = ([*plain[:index], *plain[index + 1 :]] for index in range(1, len(plain) - 1))
    for candidate in (plain, *(() if "parameters" in plain else without_name)):
        if (label := labels.get(".".join(candidate))) is not None:
            return _of_item(label, parts[-1])
    return label_from_name(plain[-1])


def _of_item(label: Label, last_part: str) -> Label:
    """Return the label of one item if a key ends in its index, as `window_s.1` does. Otherwise return `label`."""
    names = {str(index): name for index, name in enumerate(label.items)}
    return replace(label, text=names[last_part], items=()) if last_part in names else label
