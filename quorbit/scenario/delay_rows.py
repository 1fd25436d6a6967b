"""Delays out of a table that has a row for each pair of places: one way, in ns, by the names of the two."""

import math
import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from difflib import get_close_matches
from itertools import chain
from typing import Final, TypeAlias

from quorbit.network.table_columns import MILLISECONDS, SECONDS, Column, Header, Layout, name_key
from quorbit.network.table_files import SOURCE, TARGET, Row, TableError, TableFile, is_error
from quorbit.scenario.place_names import first_spellings
from quorbit.scenario.quantities import ETERNITY_S

_SPREADS: Final = {"std": None, "p90": math.log(10), "p95": math.log(20), "p99": math.log(100)}
"""Columns that say how far delays spread, and the percentile of an exponential distribution of mean 1 in each."""
_ALSO: Final = {"std": ("stddev", "stdev")}
_DELAY_COLUMNS: Final = (
    SOURCE,
    TARGET,
    Column("one_way_ms", also=("one_way", "one_way_delay", "one_way_latency", "owd"), units=MILLISECONDS),
    Column("one_way_p50_ms", also=("one_way_median",), units=MILLISECONDS),
    Column(
        "rtt_ms",
        also=("rtt", "round_trip", "round_trip_time"),
        fallbacks=("avg_rtt", "rtt_avg", "mean_rtt", "rtt_mean", "ping"),
        units=MILLISECONDS,
    ),
    Column("rtt_p50_ms", also=("rtt_median", "median_rtt"), units=MILLISECONDS),
    *(
        Column(f"{kind}_{name}_ms", fallbacks=(name, *_ALSO.get(name, ())), units=MILLISECONDS)
        for kind in ("one_way", "rtt")
        for name in _SPREADS
    ),
    Column("at_s", units=SECONDS),
)
_PING_COLUMNS: Final = (
    SOURCE,
    TARGET,
    Column("rtt_ms", fallbacks=("avg",), units=MILLISECONDS, needed=True),
    Column("mdev", needed=True),
    Column("timestamp", needed=True),
)
_WINDOW: Final = re.compile(r"(start|begin|end|stop|until)(time)?(m?s)?")
"""The `name_key` of a column that says when a link exists."""
_PING_LAYOUT: Final = Layout(("source", "target", "timestamp", "min", "avg", "max", "mdev"), words=("timestamp",))
"""What `ping` says of each pair of servers every hour, as WonderNetwork publishes it."""
NS_PER_MS = 1_000_000
MAX_DELAY_MS: Final = ETERNITY_S * 1000

_CLOSE, _LONG_ENOUGH = 0.8, 5
"""Likeness of two places' names from which one may be a slip for the other, and the letters that this takes."""
_SLIPS: Final = 5
"""More places than these that stand on one line alone are how the table is."""

Pairs: TypeAlias = dict[tuple[str, str], tuple[int, int]]
"""The least delay and the mean jitter in ns, by source and target."""


@dataclass(frozen=True)
class TabledDelays:
    """The delays of a table, and its places in their order: numbers from 0 where it has no labels."""

    places: list[str]
    pairs: Pairs
    labelled: bool = True
    round_trips: bool = False
    """True for a matrix of round trips, in which a pair given one way holds both ways."""


def delays_in_rows(table: TableFile) -> TabledDelays | None:
    """All delays of such a table; None if it is of another kind. Raises TableError."""
    header = table.find(_PING_COLUMNS, [_PING_LAYOUT]) or table.find(_DELAY_COLUMNS)
    return None if header is None else _long(table, header)


@dataclass
class _Measured:
    """What a long table says of one pair."""

    line: int
    count: int = 0
    least_ns: int = 0
    jitter_ns: int = 0

    def add(self, count: int, least_ns: int, jitter_ns: int) -> None:
        """Take in what was measured `count` times and adds up to this."""
        self.count += count
        self.least_ns += least_ns
        self.jitter_ns += jitter_ns


def _long(table: TableFile, header: Header) -> TabledDelays:
    columns, repeated = _delay_columns(table, header), "timestamp" in header.places
    header = header.only({"source", "target", "at_s", "timestamp", *columns.names})
    source_at, target_at = header.places["source"], header.places["target"]
    found: dict[tuple[str, str], _Measured] = {}
    for line, cells in _first_instant(table, header):
        if len(cells) < len(header.names):
            raise TableError(table.file, line, f"has {len(cells)} cells under {len(header.names)} column names")
        pair = cells[source_at], cells[target_at]
        if not all(pair) or any(map(is_error, pair)):
            raise TableError(table.file, line, f'needs a source and a target, and has "{pair[0]}" and "{pair[1]}"')
        measured = found.setdefault(pair, _Measured(line))
        if measured.count and not repeated:
            raise _given_twice(table, line, pair)
        if cells[columns.centre]:
            measured.add(1, *columns.delay(table, line, cells))
    if not found:
        raise TableError(table.file, header.line, "has no rows under its header")
    for name in table.unread:
        if _WINDOW.fullmatch(name_key(name)):
            table.unread[name] = "every link exists for the whole run"
    return _united(table, found, repeated)


def _given_twice(table: TableFile, line: int, pair: tuple[str, str]) -> TableError:
    names = ", ".join(f'"{name}"' for name in table.unread)
    why = f"; a pair has one delay for the whole run, and these columns are not read: {names}" if names else ""
    return TableError(table.file, line, f"gives {pair[0]} to {pair[1]} a second time{why}")


def _united(table: TableFile, found: dict[tuple[str, str], _Measured], repeated: bool) -> TabledDelays:
    """The delays, in which names that mean the same place are one, unless there is a way between them."""
    names = list(dict.fromkeys(chain((source for source, _ in found), (target for _, target in found))))
    spelled = first_spellings(names)
    if any(one != other and spelled[one] == spelled[other] and each.least_ns for (one, other), each in found.items()):
        spelled = {name: name for name in names}
    united: dict[tuple[str, str], _Measured] = {}
    for (source, target), each in found.items():
        pair = spelled[source], spelled[target]
        before = united.setdefault(pair, _Measured(each.line))
        if before.count and each.count and not repeated:
            raise _given_twice(table, each.line, pair)
        before.add(each.count, each.least_ns, each.jitter_ns)
    pairs = {
        pair: ((each.least_ns + each.count // 2) // each.count, (each.jitter_ns + each.count // 2) // each.count)
        for pair, each in united.items()
        if each.count
    }
    places = list(dict.fromkeys(spelled.values()))
    table.warnings += _slips(table, places, united)
    return TabledDelays(places, pairs)


def _slips(table: TableFile, places: list[str], united: Mapping[tuple[str, str], _Measured]) -> Iterator[str]:
    """A warning for each place that stands on one line alone, and whose name is close to that of another."""
    times = Counter(chain.from_iterable(united))
    alone = [place for place in places if times[place] == 1 and len(place) >= _LONG_ENOUGH]
    for place in alone if len(alone) <= _SLIPS else ():
        (partner,) = (one if other == place else other for one, other in united if place in (one, other))
        others = [other for other in places if times[other] > 1 and other != partner]
        for close in get_close_matches(place, others, n=1, cutoff=_CLOSE):
            line = next(each.line for pair, each in united.items() if place in pair)
            yield f'{table.file}:{line}: "{place}" is on this line alone; is it "{close}"?'


@dataclass(frozen=True)
class _DelayColumns:
    """The columns of a long table that say how long messages take, and how to read them.

    What a message takes beyond the least delay is exponentially distributed. Counted in means of that, its median is
    ln 2 and the value that a share p does not exceed -ln(1 - p).
    """

    names: tuple[str, ...]
    centre: int
    above_least: float
    """The mean or median of the jitter, in means."""
    spread: int | None
    percentile: float | None
    """The percentile of the jitter that `spread` gives, in means; None for standard deviations, which equal the mean.
    """
    scale: float
    """Nanoseconds of one-way delay in a millisecond of the table."""

    def delay(self, table: TableFile, line: int, cells: Sequence[str]) -> tuple[int, int]:
        """The least one-way delay and the mean jitter that a row describes, in ns. Where the jitter is so wide that the
        least delay would be below 0, it is 0, and the mean or median stays."""
        centre_ns = nanoseconds(table, line, cells[self.centre], self.scale)
        if self.spread is None or not cells[self.spread]:
            return centre_ns, 0
        jitter_ns: float = nanoseconds(table, line, cells[self.spread], self.scale)
        if self.percentile is not None:
            if jitter_ns < centre_ns:
                text = f'percentile "{cells[self.spread]}" must not be less than the delay "{cells[self.centre]}"'
                raise TableError(table.file, line, text)
            jitter_ns = (jitter_ns - centre_ns) / (self.percentile - self.above_least)
        jitter_ns = min(jitter_ns, centre_ns / self.above_least)
        return round(centre_ns - self.above_least * jitter_ns), round(jitter_ns)


def _delay_columns(table: TableFile, header: Header) -> _DelayColumns:
    for kind, scale in (("one_way", NS_PER_MS), ("rtt", NS_PER_MS / 2)):
        for centre, above_least in ((f"{kind}_ms", 1.0), (f"{kind}_p50_ms", math.log(2))):
            if centre in header.places:
                spread = next((name for name in _SPREADS if f"{kind}_{name}_ms" in header.places), None)
                names = (centre,) if spread is None else (centre, f"{kind}_{spread}_ms")
                _check_units(table, header, names)
                return _DelayColumns(
                    names=names,
                    centre=header.places[centre],
                    above_least=above_least,
                    spread=None if spread is None else header.places[f"{kind}_{spread}_ms"],
                    percentile=None if spread is None else _SPREADS[spread],
                    scale=scale,
                )
    raise TableError(table.file, header.line, "needs a column one_way_ms or rtt_ms beside source and target")


def _check_units(table: TableFile, header: Header, names: Sequence[str]) -> None:
    """Refuse a column without a unit beside one that is not in ms: it may be in either."""
    matches = [header.matches[name][0] for name in names]
    bare = [header.names[place] for place, unit in matches if not unit]
    other = [header.names[place] for place, unit in matches if MILLISECONDS.get(unit, 1) != 1]
    if bare and other:
        raise TableError(table.file, header.line, f'needs a unit in the name "{bare[0]}", as "{other[0]}" has one')


def _first_instant(table: TableFile, header: Header) -> Iterator[Row]:
    """Yield the rows of the first `at_s`, and warn of the others; all rows where there is no such column."""
    if "at_s" not in header.places:
        yield from table.below(header)
        return
    place = header.places["at_s"]
    first, skipped = None, []
    for line, cells in table.below(header):
        cell = "".join(cells[place : place + 1])
        first = cell if first is None else first
        if cell == first or (
            table.is_number(cell) and table.is_number(first) and table.number(cell) == table.number(first)
        ):
            yield line, cells
        else:
            skipped.append(line)
    if skipped:
        table.warnings.append(
            f"{table.file}:{skipped[0]}: delays do not change over time: those at {header.names[place]} = {first} hold"
            f" for the whole run, and the rows of other instants ({len(skipped):,}) are not read"
        )


def nanoseconds(table: TableFile, line: int, cell: str, scale: float) -> int:
    """Convert the delay in a cell to ns; `scale` is how many a millisecond of the table has. Raises TableError."""
    try:
        milliseconds = table.quantity(cell, MILLISECONDS)
    except ValueError:
        milliseconds = math.nan
    if not 0 <= milliseconds < MAX_DELAY_MS:
        limit = f" and less than {MAX_DELAY_MS:g}" if MAX_DELAY_MS <= milliseconds < math.inf else ""
        raise table.refusal(line, "delay", cell, f"a number of ms, 0 or more{limit}")
    return round(milliseconds * scale)
