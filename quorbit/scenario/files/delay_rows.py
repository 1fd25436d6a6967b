"""Parser for delay tables with one row per (source, target) pair. It returns one-way delays in ns."""

import math
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from copy import replace
from dataclasses import dataclass, field
from itertools import chain
from operator import itemgetter
from typing import Final

from quorbit.network.arrays import SECOND_NS, UNREACHABLE
from quorbit.network.tables.row_meanings import LINK_DOWN, WINDOW, RowGuard, RowMeaning
from quorbit.network.tables.table_columns import MILLISECONDS, SECONDS, Column, Header, Layout, name_key
from quorbit.network.tables.table_files import SOURCE, TARGET, TableError, TableFile, is_error
from quorbit.scenario.files.delay_labels import Label, check_remarks, unit_of_titles
from quorbit.scenario.files.host_names import check_names, check_typos
from quorbit.scenario.files.time_windows import TimeReader
from quorbit.scenario.place_names import first_spellings
from quorbit.scenario.quantities import MAX_TIME_S
from quorbit.time_units import format_duration

_SPREADS: Final = {"std": None, "p90": math.log(10), "p95": math.log(20), "p99": math.log(100)}
"""Supported columns for the spread of delays. Each percentile maps to its value in an exponential distribution with
mean 1; the standard deviation maps to None."""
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
    Column("timestamp", needed=True, holds="text"),
)
_CONTACT_TIMES: Final = RowMeaning(
    WINDOW,
    r"\d{1,9}([.,]\d+)?( ?m?s)?",
    'for links that come and go, set network.model = "contacts"; for the times of measurements, delete the column',
    only_if_varied=True,
)
"""A link's start or end in seconds. Dates and Unix times more often say when a delay was measured."""
_PING_LAYOUT: Final = Layout(("source", "target", "timestamp", "min", "avg", "max", "mdev"), words=("timestamp",))
"""The columns of WonderNetwork's data set of hourly pings between servers."""
_HOST_NUMBER: Final = re.compile(r"(?:lab/)?(\d{1,9})(?:[.,]0+)?")
"""Matches a host's number, also as spreadsheets and `quorbit sky --delays` write it: 3, 03, 3.0 and lab/3."""
NS_PER_MS = 1_000_000
MAX_DELAY_MS: Final = MAX_TIME_S * 1000
_SECOND_DAY_NS: Final = 86_400 * 10**9
"""Dates before this, on 1 January 1970, are seconds from the start that a program has formatted as dates."""
_LATE_STEPS: Final = 10
"""A list that begins after more than so many of its own mean steps probably does not count from the run's start."""

_LEAST_FILLED_NS: Final = NS_PER_MS
"""A round trip of 0 may be a rounded measurement if half of the reverse one is at most this."""
_PAIRS_OF_TRIANGLE: Final = 3

type Pairs = dict[tuple[str, str], tuple[int, int]]
"""(source, target) -> (minimum delay, mean jitter), both in ns."""


@dataclass(frozen=True)
class TabledDelays:
    """The delays parsed from a table, together with the names of its locations in the order of their endpoints.

    If the table does not name its locations, they are called "0", "1", and so on.
    """

    places: list[str]
    pairs: Pairs
    labelled: bool = True
    round_trips: bool = False
    """True if the table has round-trip times, so a pair given in one direction applies to both."""
    changes: dict[int, Pairs] = field(default_factory=dict)
    """The pairs that change at each later time in ns, ascending. The delay is `UNREACHABLE` if a link ends."""
    kind_stated: bool = True
    """False if the table does not say whether it holds round trips or one-way delays."""


def parse_delay_rows(table: TableFile) -> TabledDelays | None:
    """Parse a table with one row per pair of locations; None for another layout. Raises TableError."""
    header = table.find(_PING_COLUMNS, [_PING_LAYOUT]) or table.find(_DELAY_COLUMNS)
    return None if header is None else _parse_rows(table, header)


@dataclass
class _Measured:
    """Sums of the measurements for one (source, target) pair, and the line on which the pair first appears."""

    line: int
    count: int = 0
    least_ns: int = 0
    jitter_ns: int = 0

    def add(self, count: int, least_ns: int, jitter_ns: int) -> None:
        """Add `count` measurements to the totals. `least_ns` sums their minimum delays, `jitter_ns` their jitters."""
        self.count += count
        self.least_ns += least_ns
        self.jitter_ns += jitter_ns

    def mean(self) -> tuple[int, int]:
        """Return the measurements' average (minimum delay, jitter) in ns, or (`UNREACHABLE`, 0) without any."""
        if not self.count:
            return UNREACHABLE, 0
        return (self.least_ns + self.count // 2) // self.count, (self.jitter_ns + self.count // 2) // self.count


def _parse_rows(table: TableFile, header: Header) -> TabledDelays:
    columns, repeated = _delay_columns(table, header), "timestamp" in header.places
    header = header.only({"source", "target", "at_s", "timestamp", *columns.names})
    header = _with_unit_of_titles(table, header, columns.names)
    source_at, target_at = header.places["source"], header.places["target"]
    time_at = header.places.get("at_s")
    found: dict[tuple[str, str, str], _Measured] = {}
    guard = RowGuard(table.file, header, "a link that exists", (*LINK_DOWN, _CONTACT_TIMES))
    for line, cells in table.below(header):
        if len(cells) < len(header.names):
            raise TableError(table.file, line, f"has {len(cells)} cells under {len(header.names)} column names")
        pair = cells[source_at], cells[target_at]
        if not all(pair) or any(map(is_error, pair)):
            raise TableError(table.file, line, f'needs a source and a target, and has "{pair[0]}" and "{pair[1]}"')
        measured = found.setdefault(("" if time_at is None else cells[time_at], *pair), _Measured(line))
        if measured.count and not repeated:
            raise _duplicate_pair_error(table, line, pair)
        if cells[columns.centre]:
            guard.check(line, cells)
            measured.add(1, *columns.delay(table, line, cells))
            if columns.spread is not None and not cells[columns.spread]:
                table.note_empty(line, header.names[columns.spread], "the delay has no jitter")
        elif repeated:
            table.note_empty(line, header.names[columns.centre], "the ping is left out of the mean")
        if time_at is not None and not cells[time_at]:
            table.note_empty(line, header.names[time_at], "the row holds from the start")
    if not found:
        raise TableError(table.file, header.line, "has no rows under its header")
    for name in table.unread:
        if re.fullmatch(WINDOW, name_key(name)):
            table.unread[name] = "every link exists for the whole run, unless network.model is contacts"
    return _merge_spellings(table, found, repeated=repeated, round_trips=columns.names[0].startswith("rtt"))


def _with_unit_of_titles(table: TableFile, header: Header, names: Sequence[str]) -> Header:
    """Give the delay columns `names` the unit that the titles state, if none has its own.

    Raises TableError if other text contradicts their unit.
    """
    heading = header.names[header.places[names[0]]]
    titles, has_times = [Label.of(row) for row in table.titles(header)], bool({"at_s", "timestamp"} & {*header.places})
    remarks, unit_cells = [Label(*each) for each in table.remarks(header.line)], _list_unit_cells(table, header)
    if own := {match.unit for name in names for match in header.matches[name] if match.unit}:
        if len(own) == 1:
            remedy = f'correct that, or "{heading}"'
            check_remarks(table, own.pop(), [*titles, *remarks, *unit_cells], remedy, by_name=True)
        return header
    remedy = f'write the unit into the column\'s name, as in "{heading} (ms)"'
    unit = unit_of_titles(table, titles, remedy, has_times=has_times)
    check_remarks(table, unit, remarks, remedy, by_name=has_times)
    check_remarks(table, unit, unit_cells, remedy, by_name=False)
    matches = {name: [match._replace(unit=unit) for match in header.matches[name]] for name in names}
    return replace(header, matches={**header.matches, **matches})


def _list_unit_cells(table: TableFile, header: Header) -> list[Label]:
    """Return the different cells of each column such as "unit" or "rtt_unit", after its name."""
    names = {place: name for place, name in enumerate(header.names) if name_key(name).endswith(("unit", "units"))}
    columns = zip(names.values(), table.cells_under(header, list(names)), strict=True) if names else ()
    return [Label(header.line, f"{name}: {cell}") for name, cells in columns for cell in dict.fromkeys(cells)]


def _duplicate_pair_error(table: TableFile, line: int, pair: tuple[str, str]) -> TableError:
    names = ", ".join(f'"{name}"' for name in table.unread)
    why = f"; a pair has one delay at a time, and these columns are not read: {names}" if names else ""
    return TableError(table.file, line, f"gives {pair[0]} to {pair[1]} a second time{why}")


def _merge_spellings(
    table: TableFile, found: dict[tuple[str, str, str], _Measured], *, repeated: bool, round_trips: bool
) -> TabledDelays:
    """Average a table's delay measurements, treating spellings such as "New York" and "new-york" as one location.

    `found` holds the measurements by (time, source, target). A duplicate raises TableError unless `repeated` is true.
    """
    names = list(dict.fromkeys(chain((source for _, source, _ in found), (target for _, _, target in found))))
    spelled = first_spellings(names)
    # A nonzero delay between two spellings shows that they are different locations. Then merge no spellings at all.
    if any(
        one != other and spelled[one] == spelled[other] and each.least_ns for (_, one, other), each in found.items()
    ):
        spelled = {name: name for name in names}
    times_ns = _parse_times_ns(table, {time: each.line for (time, _, _), each in reversed(found.items())})
    united: dict[int, dict[tuple[str, str], _Measured]] = {at_ns: {} for at_ns in sorted(times_ns.values())}
    for (time, source, target), each in found.items():
        pair = spelled[source], spelled[target]
        before = united[times_ns[time]].setdefault(pair, _Measured(each.line))
        if before.count and each.count and not repeated:
            raise _duplicate_pair_error(table, each.line, pair)
        before.add(each.count, each.least_ns, each.jitter_ns)
    lines = {pair: each.line for same in reversed(united.values()) for pair, each in same.items()}
    check_names(table, lines, {pair for same in united.values() for pair, each in same.items() if each.least_ns})
    check_typos(table, lines)
    steps: dict[int, Pairs] = {}
    for at_ns, same in united.items():
        means = {pair: each.mean() for pair, each in same.items() if at_ns or each.count}
        steps[at_ns] = without_fillers(table, means, lines.__getitem__, round_trips=round_trips)
    places = _order_places([(spelled[source], spelled[target]) for _, source, target in found])
    return TabledDelays(places, steps.pop(0), round_trips=round_trips, changes=steps)


def _order_places(rows: Sequence[tuple[str, str]]) -> list[str]:
    """Order the locations of (source, target) rows as lab/0, lab/1 and so on: the sources, and then the other targets.

    Hosts 0 to n - 1 keep their numbers instead, because stakes and faults refer to them.
    """
    sources, targets = zip(*rows, strict=True)
    places = list(dict.fromkeys(sources + targets))
    by_number = {int(found[1]): place for place in places if (found := _HOST_NUMBER.fullmatch(place))}
    if by_number.keys() != set(range(len(places))):
        return places
    return [by_number[number] for number in range(len(places))]


def without_fillers(
    table: TableFile, pairs: Pairs, line_of: Callable[[tuple[str, str]], int], *, round_trips: bool
) -> Pairs:
    """Give the round trips that are 0 only as a filler, as `numpy.triu` writes them, the value of their reverse.

    Raises TableError for such a triangle of one-way delays, which may differ by direction.
    """
    one_sided = [pair for pair, delay in pairs.items() if delay == (0, 0) and max(pairs.get(pair[::-1], delay)) > 0]
    if not one_sided:
        return pairs
    positive = {pair for pair, delay in pairs.items() if max(delay) > 0 and pair[0] != pair[1]}
    is_triangle = len(one_sided) >= _PAIRS_OF_TRIANGLE and not any(pair[::-1] in positive for pair in positive)
    if round_trips:
        fillers = (pair for pair in one_sided if is_triangle or sum(pairs[pair[::-1]]) > _LEAST_FILLED_NS)
        return pairs | {pair: pairs[pair[::-1]] for pair in fillers}
    if is_triangle:
        source, target = one_sided[0]
        text = f"has a delay of 0 in one direction of each pair, as from {source} to {target}"
        raise TableError(table.file, line_of(one_sided[0]), f"{text}; fill in both directions, or give round trips")
    return pairs


@dataclass(frozen=True)
class _DelayColumns:
    """The positions and meaning of the delay columns in a table with one row per pair of locations.

    A delay is modelled as a minimum plus exponentially distributed jitter.
    """

    # Exponential jitter with the mean m has the median m ln 2 and the p-quantile -m ln(1 - p).
    names: tuple[str, ...]
    centre: int
    above_least: float
    """Jitter included in the central delay column, in multiples of the mean jitter: 1 for a mean, ln 2 for a median."""
    spread: int | None
    percentile: float | None
    """Jitter included in the `spread` column, in multiples of the mean jitter. None if that column is a standard
    deviation, which equals the mean jitter."""
    scale: float
    """Factor from the table's milliseconds to nanoseconds of one-way delay; round-trip times are halved by it."""

    def delay(self, table: TableFile, line: int, cells: Sequence[str]) -> tuple[int, int]:
        """Return (minimum one-way delay, mean jitter) in ns for one table row.

        Both are derived from the row's mean or median delay and its spread, such as a standard deviation.
        """
        centre_ns = parse_delay_ns(table, line, cells[self.centre], self.scale)
        if self.spread is None or not cells[self.spread]:
            return centre_ns, 0
        jitter_ns: float = parse_delay_ns(table, line, cells[self.spread], self.scale)
        if self.percentile is not None:
            if jitter_ns < centre_ns:
                text = f'percentile "{cells[self.spread]}" must not be less than the delay "{cells[self.centre]}"'
                raise TableError(table.file, line, text)
            jitter_ns = (jitter_ns - centre_ns) / (self.percentile - self.above_least)
        # A very large spread would imply a negative minimum delay. Cap the jitter so that the minimum is at least 0.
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
    table.check_units(header)
    raise TableError(table.file, header.line, "needs a column one_way_ms or rtt_ms beside source and target")


def _check_units(table: TableFile, header: Header, names: Sequence[str]) -> None:
    """Raise TableError if one delay column states no unit while another states a unit other than ms.

    The default unit, ms, would then be an unsafe guess.
    """
    matches = [header.matches[name][0] for name in names]
    bare = [header.names[place] for place, unit in matches if not unit]
    other = [header.names[place] for place, unit in matches if MILLISECONDS.get(unit, 1) != 1]
    if bare and other:
        raise TableError(table.file, header.line, f'needs a unit in the name "{bare[0]}", as "{other[0]}" has one')


def _parse_times_ns(table: TableFile, first_lines: Mapping[str, int]) -> dict[str, int]:
    """Convert the times in a delay table's column `at_s` to ns from the start of the run. The earliest becomes 0.

    `first_lines` maps each cell's text to its line number, for error messages. The result has the same keys.
    """
    # Dates and Unix times count from the earliest one. Other times, except the earliest, keep their values.
    if len(first_lines) == 1:
        return dict.fromkeys(first_lines, 0)
    times = TimeReader(table, lambda: first_lines)
    times_ns, absolute_lines = {}, []
    for cell, line in sorted(first_lines.items(), key=itemgetter(1)):
        times_ns[cell], is_absolute = times.read_any_time(line, "at_s", cell)
        if is_absolute:
            absolute_lines.append(line)
    all_absolute = len(absolute_lines) == len(times_ns)
    if absolute_lines and not all_absolute:  # not refused, because a huge number of seconds may mean "never"
        text = "has a date or a Unix time among seconds from the start, which therefore counts as seconds since 1970"
        table.warnings.append(f"{table.file}:{absolute_lines[0]}: {text}")
    first_ns = min(times_ns.values())
    origin_ns = first_ns if all_absolute and first_ns >= _SECOND_DAY_NS else 0
    if not origin_ns:
        table.warnings += _late_start_warning(table, sorted(set(times_ns.values())))
    return {cell: 0 if time_ns == first_ns else time_ns - origin_ns for cell, time_ns in times_ns.items()}


def _late_start_warning(table: TableFile, times_ns: Sequence[int]) -> Iterator[str]:
    """Warn if ascending seconds from the start begin so late that they seem to be on another clock, such as an uptime.

    That is so if the earliest time exceeds their whole span, or `_LATE_STEPS` of their steps.
    """
    span_ns, steps = times_ns[-1] - times_ns[0], len(times_ns) - 1
    if steps and times_ns[0] > span_ns * min(1, _LATE_STEPS / steps):
        until = format_duration(times_ns[1] / SECOND_NS)
        yield (
            f"{table.file}: its times count from the start of the run, so no delay changes in the first {until};"
            " let them begin at 0, or write dates such as 2026-03-20 00:04:13"
        )


def parse_delay_ns(table: TableFile, line: int, cell: str, scale: float) -> int:
    """Parse a table cell that holds a delay, and return the delay in ns. Raises TableError if the cell is invalid.

    The cell is read in ms and multiplied by `scale`, which is 1,000,000 for a plain one-way delay.
    """
    try:
        milliseconds = table.quantity(cell, MILLISECONDS)
    except ValueError:
        milliseconds = math.nan
    if not 0 <= milliseconds < MAX_DELAY_MS:
        limit = f" and less than {MAX_DELAY_MS:g}" if MAX_DELAY_MS <= milliseconds < math.inf else ""
        raise table.refusal(line, "delay", cell, f"a number of ms, 0 or more{limit}")
    return round(milliseconds * scale)
