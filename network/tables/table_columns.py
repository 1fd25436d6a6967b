"""Match the header row of a table against the column names and units that a reader expects."""

import math
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from copy import replace
from dataclasses import dataclass, field
from difflib import get_close_matches
from functools import cached_property
from itertools import zip_longest
from typing import Final, Literal, NamedTuple
from unicodedata import normalize

type Units = Mapping[str, float]
"""The size of each unit, by its `name_key`. The first is the unit in which values are returned, and has size 1."""


def _units(*sizes: tuple[str, float]) -> Units:
    return {name: size for names, size in sizes for name in names.split()}


METRES: Final = _units(
    ("m meter meters metre metres masl mamsl", 1),
    ("km kilometer kilometers kilometre kilometres", 1000),
    ("ft feet foot", 0.3048),
)
DEGREES: Final = _units(("deg degree degrees dd grad", 1), ("rad radian radians", 180 / math.pi))
DEGREES_NORTH: Final = {**DEGREES, **_units(("degn degreesn degreesnorth", 1), ("degs degreessouth", -1))}
DEGREES_EAST: Final = {**DEGREES, **_units(("dege degreese degreeseast", 1), ("degw degreeswest", -1))}
MILLISECONDS: Final = _units(
    ("ms msec msecs millis millisecond milliseconds", 1),
    ("millisekunden millisecondes millisecondi milisegundos milissegundos мс мсек 毫秒 ミリ秒 밀리초", 1),
    ("s sec secs second seconds", 1000),
    ("us μs usec usecs μsec micros microsecond microseconds", 1e-3),
    ("ns nsec nanos nanosecond nanoseconds", 1e-6),
)
SECONDS: Final = {"s": 1.0, **{name: size / 1000 for name, size in MILLISECONDS.items()}}
MEGABITS: Final = _units(
    ("mbps mbits mbitps", 1),
    ("gbps gbits gbitps", 1000),
    ("kbps kbits kbitps", 1e-3),
    ("bps bits", 1e-6),
    ("mbytes mbyteps", 8),
    ("gbytes gbyteps", 8000),
    ("kbytes kbyteps", 8e-3),
)
BYTES: Final = _units(("bytes byte b", 1), ("kb", 1000), ("mb", 1e6), ("kib", 1024), ("mib", 1024**2))
_ALL_UNITS: Final = frozenset({*METRES, *DEGREES_NORTH, *DEGREES_EAST, *MILLISECONDS, *MEGABITS, *BYTES})

UNKNOWN_TIME_UNIT: Final = re.compile(
    r"(?:[cdkp]|m[ku]|[ÂÃÎƒ][^\s(\[]{1,3}|[?\ufffd]+)s|(?:мк|н)с|\w*(?:сек(?:унд\w*)?|秒|초)"
    r"|(?i:\w*(?:se[ck](?:ond|und)(?:[ei]|e[nrs]|s)?|segundos?)|ticks|jiffies|minutes|hours)"
)
"""Matches a word that is a unit of time in another language, a rare one, or what a wrong encoding has made of µs."""
_LOST_UNIT: Final = re.compile(r"(?:(?<![^\W_])[?\ufffd]+|[?\ufffd]+[a-z]{1,4})[)\] ]*$")
"""Matches the end of a column's name whose unit has lost letters on saving, as in "RTT (?s)" and "alt_??"."""
_FOREIGN_WORD: Final = re.compile(r"[^\x00-\u024f]{1,3}")
"""Matches a short word in another script than Latin, such as "км"."""

_NO_UNIT: Final = "-[]() "

_CLOSE: Final = 0.8
"""Minimum similarity, from 0 to 1, for a column name to be reported as a possible misspelling."""
_LONG_ENOUGH: Final = 5
"""Minimum length of a column name for the misspelling check."""


def name_key(name: str) -> str:
    """Normalise a column or unit name for comparison: keep only letters and digits, in lower case."""
    return "".join(_words(name))


def _words(name: str) -> list[str]:
    """Split a name at punctuation and at capitals: `altKm`, `alt_km` and `Alt (km)` have the same two words."""
    name = re.sub(r"(?<=[kKMG])B(?=ps|/s)", "byte", normalize("NFKC", name)).replace("°", " deg ")
    name = re.sub(r"(?<=[kKMG])b(?=/s)", "bit", name)
    return re.findall(r"[^\W_]+", re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name).casefold())


@dataclass(frozen=True)
class Column:
    """Describes a column that a table file is expected to have, with the names and units under which it may appear.

    For example, the column `altitude_m` matches the header "Altitude (km)" if km is one of its `units`.
    """

    # Header names match regardless of case, blanks, underscores and brackets. The suffix of `name` is the first of the
    # `units`.

    name: str
    also: tuple[str, ...] = ()
    """Synonyms of the column's name. If a table has several of these columns, their values must agree."""
    fallbacks: tuple[str, ...] = ()
    """Names that are tried, in order, only if the table has neither `name` nor a synonym."""
    perhaps: tuple[str, ...] = ()
    """Names that are ambiguous without a unit. Such a column is not read, and the warning suggests a better name."""
    in_titles: tuple[str, ...] = ()
    """Further words by which a title may refer to the column, as in "Times in ms"."""
    units: Units = field(default_factory=dict)
    needed: bool = False
    holds: Literal["numbers", "whole numbers", "text"] = "numbers"
    """Text, such as a name, has no say in whether 1,234 has a decimal comma."""

    @cached_property
    def stem(self) -> str:
        return self.name.removesuffix(f"_{self.unit}") if self.units else self.name

    @property
    def unit(self) -> str:
        """The unit in which values are returned; empty for a column without units."""
        return next(iter(self.units), "")

    @cached_property
    def _ranks(self) -> dict[str, int]:
        """Maps each header name that this column accepts to a priority; the lowest number wins.

        The column's own name and its synonyms have priority 0. Its fallback names have 1, 2, and so on.
        """
        ranks = {name_key(name): rank for rank, name in enumerate(self.fallbacks, start=1)}
        return ranks | {name_key(name): 0 for name in (self.stem, *self.also)}

    @cached_property
    def _whole_names(self) -> dict[str, tuple[int, str]]:
        """Maps each accepted spelling of this column's header to a (priority, unit) pair.

        Spellings are in lower case, without punctuation. The lowest priority number is the best match. The unit is ""
        if the spelling includes none.
        """
        bare = {name_key(name) for name in (*self.also, *self.fallbacks) if name not in self.perhaps}
        with_unit = {key + self.unit: (rank, self.unit) for key, rank in self._ranks.items()}
        return {name_key(self.name): (0, self.unit)} | with_unit | {key: (self._ranks[key], "") for key in bare}

    def match(self, words: Sequence[str]) -> tuple[int, str] | None:
        """Test whether a header name, split into `words`, refers to this column. Returns None if it does not.

        Otherwise returns (priority, unit). The lowest priority number is the best match. The unit is the one in the
        header name, such as km in "Altitude (km)", or "".
        """
        whole = self._whole_names.get("".join(words))
        if whole is not None or not self.units:
            return whole
        for cut in range(max(1, len(words) - 4), len(words)):
            stem, unit = "".join(words[:cut]), "".join(words[cut + (words[cut] == "in") :])
            if stem in self._ranks and unit in self.units:
                return self._ranks[stem], unit
        return None

    def has_unclear_unit(self, heading: str) -> bool:
        """Return True if a `heading` names this column, with a unit that is garbled or not known."""
        if not self.units or self.unit == "deg":  # a lost sign can only have been °
            return False
        if lost := _LOST_UNIT.search(heading):
            return name_key(heading[: lost.start()]).removesuffix("in") in self._ranks
        words = _words(heading)
        if self.match(words) or "".join(words[:-1]).removesuffix("in") not in self._ranks:
            return False
        return bool(_FOREIGN_WORD.fullmatch(words[-1]) or UNKNOWN_TIME_UNIT.fullmatch(words[-1]))


LATITUDE: Final = Column(
    "latitude_deg", ("latitude", "lat"), ("Breitengrad", "Breite"), units=DEGREES_NORTH, needed=True
)
LONGITUDE: Final = Column(
    "longitude_deg", ("longitude", "lon", "lng", "long"), ("Längengrad", "Länge"), units=DEGREES_EAST, needed=True
)
ALTITUDE: Final = Column(
    "altitude_m",
    also=("altitude", "alt", "elevation", "elev"),
    fallbacks=("Höhe", "height", "hauteur"),
    perhaps=("elevation", "elev", "height", "hauteur"),
    units=METRES,
)


@dataclass(frozen=True)
class Layout:
    """The column names and types of a known file format that has no header row."""

    names: Sequence[str]
    """The name of each column."""
    words: Sequence[str] = ()
    """The names of the text columns. All other columns hold numbers."""


class Match(NamedTuple):
    """Where an expected column was found in a header row, and the unit given there, such as km in "Altitude (km)"."""

    place: int
    unit: str


@dataclass(frozen=True)
class Header:
    """A table's header row: the column names as written, and the positions of the columns that the reader expects."""

    line: int
    names: Sequence[str]
    columns: Mapping[str, Column]
    """All expected columns, by canonical name."""
    matches: Mapping[str, Sequence[Match]]
    """All matching positions of each column that was found, by canonical name."""
    rows_above: int = 0
    """Number of the table's rows that precede its data."""

    @classmethod
    def of(cls, line: int, names: Sequence[str], columns: Iterable[Column], rows_above: int = 0) -> Header:
        """Find the expected `columns` among the cells (`names`) of a table's header row, and return the parsed
        `Header`.

        `line` is the header's line number in the file. `rows_above` is the number of rows before the first data row.
        """
        known, words = {column.name: column for column in columns}, [_words(name) for name in names]
        matches = {}
        for column in known.values():
            found = [(match, place) for place, each in enumerate(words) if (match := column.match(each))]
            if found:
                best = min(rank for (rank, _), _ in found)
                same = [Match(place, unit) for (rank, unit), place in found if rank == best]
                matches[column.name] = sorted(same, key=lambda match: names[match.place] != column.name)
        return cls(line, names, known, matches, rows_above)

    @cached_property
    def places(self) -> dict[str, int]:
        """A mapping from the canonical name of each column that was found to its position in a row."""
        return {name: matches[0].place for name, matches in self.matches.items()}

    @property
    def missing(self) -> list[str]:
        """The names of the required columns that were not found."""
        return [name for name, column in self.columns.items() if column.needed and name not in self.matches]

    def with_units(self, cells: Sequence[str]) -> Header:
        """Return this header with the next row merged into its names, if that holds units such as `-,deg,km`."""
        keys = [name_key(cell) for cell in cells[: len(self.names)]]
        if any(cells[len(self.names) :]) or not _is_row_of_units(cells):
            return self
        names = [
            name if not cell.strip(_NO_UNIT) or _words(name)[-1:] == [key] else f"{name} ({cell})"
            for name, key, cell in zip_longest(self.names, keys, cells[: len(self.names)], fillvalue="")
        ]
        extended = Header.of(self.line, names, self.columns.values(), self.rows_above + 1)
        # Ignore the units if they make a required column unrecognisable.
        return self if extended.missing else extended

    def only(self, names: Collection[str]) -> Header:
        return replace(self, matches={name: found for name, found in self.matches.items() if name in names})

    def _fallback_for(self, column: Column) -> str:
        """Return the heading that is read as `column`, or "" unless it is one of that column's fallbacks."""
        heading = self.names[self.places[column.name]] if column.name in self.matches else ""
        return heading if name_key(heading) in map(name_key, column.fallbacks) else ""

    def unread(self) -> Iterator[tuple[str, str]]:
        """Yield (name, hint) for each ignored column. The hint corrects a likely misspelling, or is empty."""
        read = {match.place for matches in self.matches.values() for match in matches}
        missing = [column for name, column in self.columns.items() if name not in self.matches]
        spellings = {
            name_key(name) + unit: _hint(column, unit or column.unit)
            for column in missing
            for name in (column.stem, *column.also)
            for unit in ("", *(unit for unit in column.units if len(unit) <= 4))
        }
        for place, name in enumerate(self.names):
            if place in read or not name:
                continue
            key = name_key(name)
            hints = [_hint(column, column.unit) for column in missing if key in map(name_key, column.perhaps)]
            known = next((column for column in self.columns.values() if column.match(_words(name))), None)
            if known is not None and (rival := self._fallback_for(known)):
                yield name, f'"{rival}" is read as {known.name}; call this column {known.name} to read it instead'
                continue
            if not hints and known is None and len(key) >= _LONG_ENOUGH:
                hints = [spellings[close] for close in get_close_matches(key, spellings, n=1, cutoff=_CLOSE)]
            yield name, f"call it {' or '.join(hints)} if it is that" if hints else ""


def _is_row_of_units(cells: Sequence[str]) -> bool:
    """Return True if all cells are blank or units. Beside a known unit, a garbled or foreign one counts too."""
    filled = list(filter(None, (cell.strip(_NO_UNIT) for cell in cells)))
    unknown = [cell for cell in filled if name_key(cell) not in _ALL_UNITS]
    if unknown and len(unknown) == len(filled):
        return False
    return all(_LOST_UNIT.match(cell) or _FOREIGN_WORD.fullmatch(cell) for cell in unknown)


def _hint(column: Column, unit: str) -> str:
    """Return the column name to suggest in a warning, with its `unit` if the name has one: "altitude_km, in km,"."""
    return column.name if column.stem == column.name else f"{column.stem}_{unit}, in {unit},"
