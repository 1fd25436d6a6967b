"""The base class and annotations of result structs, which make each number's definition, unit and source
machine-readable."""

import math
from collections.abc import Container, Iterator, Mapping
from functools import cache
from typing import Any, Final, NamedTuple, get_args

import msgspec

from quorbit.run_warnings import RunWarning


class Unit(NamedTuple):
    """A type annotation that gives the unit of a result attribute, such as "ms"."""

    symbol: str


class Source(NamedTuple):
    """A type annotation that cites the publication which defines a result attribute."""

    citation: str


class Beside(NamedTuple):
    """An annotation that ties an optional result field to another field, named by `attribute`.

    Optional fields that are None are normally left out of the JSON. If the other field has a value, this one is written
    as null instead.
    """

    attribute: str


class Better(NamedTuple):
    """Annotation that says whether lower or higher values are better. Nested attributes inherit it unless they have
    their own."""

    which: str


LESS: Final = Better("less")
MORE: Final = Better("more")
NEITHER: Final = Better("")


class AtMost(NamedTuple):
    """An annotation that gives a metric's largest possible value, as a number or as the name of another metric."""

    limit: float | str
    unit: str = ""
    """If the limit has a different unit: the key of the attribute that expresses this quantity in that unit."""


class OutOf(NamedTuple):
    """An annotation for a statistic that covers only finished items, such as the latency of committed transactions.

    `key` names the metric that counts all items, finished or not; with a leading dot, an attribute of the same struct.
    `things` is the items' name in reports, such as "transactions".
    """

    key: str
    things: str
    got: str = ""
    """Key of the number of completed items; empty if the summary's own `count` gives it."""


SIGNED: Final = "may be negative"
"""Annotation for a number that may be negative."""
OUTPUT: Final = "output"
"""Annotation for what a chain gets done, such as its throughput. It adds up over runs, and a stop only lowers it."""
OR_INF: Final = "or inf"
"""Annotation for a number that may be infinite. `result.json` stores infinity as the string "inf"."""
OF_BLOCKS: Final = OutOf("consensus.proposed_blocks", "blocks")
OF_TRANSACTIONS: Final = OutOf("workload.submitted", "transactions", "workload.final")
DW13 = Source("Decker and Wattenhofer, IEEE P2P 2013")
GERVAIS16 = Source("Gervais et al., CCS 2016")
GKL15 = Source("Garay, Kiayias and Leonardos, Eurocrypt 2015")


class ReportPart(msgspec.Struct, frozen=True):
    """Base class of all structs in a result.

    An attribute whose default is None applies to some runs only. `result.json` omits it when it is None.
    """

    def reported(self, without: Container[str] = ()) -> Iterator[tuple[str, object]]:
        """Yield the (JSON key, value) pairs, except the keys `without` and optional attributes that are None."""
        for name, key, optional, beside in _keys(type(self)):
            if key in without:
                continue
            value = getattr(self, name)
            if value is not None or not optional or (beside and getattr(self, beside) is not None):
                yield key, value

    def to_dict(self) -> dict[str, Any]:
        """Return this part as JSON-compatible dictionaries, lists, strings and numbers."""
        return {key: plain(value) for key, value in self.reported()}


@cache
def _keys(part: type[ReportPart]) -> tuple[tuple[str, str, bool, str], ...]:
    """Return a (name, JSON key, is optional, partner) tuple for each field of the result class `part`.

    An optional field that is None is left out of the JSON, unless its partner field has a value. The partner is "" if
    the field has none.
    """
    return tuple(
        (
            field.name,
            field.encode_name,
            field.default is None,
            next((mark.attribute for mark in get_args(field.type)[1:] if isinstance(mark, Beside)), ""),
        )
        for field in msgspec.structs.fields(part)
    )


def plain(value: object) -> Any:
    """Convert a value to JSON-compatible types. Infinity becomes the string "inf", because JSON has no number
    for it."""
    if isinstance(value, ReportPart):
        return value.to_dict()
    if isinstance(value, float) and not math.isfinite(value):
        return "inf" if value > 0 else "-inf" if value < 0 else None
    if isinstance(value, RunWarning):
        return str(value)
    if isinstance(value, Mapping):
        return {key: plain(entry) for key, entry in value.items()}
    if isinstance(value, (list, tuple)):
        return [plain(entry) for entry in value]
    return value


def flat_numbers(found: Mapping[str, Any], above: str = "") -> Iterator[tuple[str, float]]:
    """Yield (dotted key, value) for each finite number of a result, except the scenario's own settings."""
    # Faults are keyed by their index, as in `faults.0.recovery.level_ms`.
    for key, value in found.items():
        whole = f"{above}{key}"
        if whole == "faults":
            value = {str(number): fault for number, fault in enumerate(value)}
        if isinstance(value, Mapping) and whole != "scenario":
            yield from flat_numbers(value, f"{whole}.")
        elif isinstance(value, (int, float)) and not isinstance(value, bool) and math.isfinite(value):
            yield whole, float(value)
