"""Readers for a scenario's data files: delay matrices, round-trip times, transactions, regions and peers.

Delays are returned as integer nanoseconds. An invalid file raises a `TableError` that names the file and the line.
"""

import math
import re
from array import array
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Final

import numpy as np

from quorbit.network.arrays import UNREACHABLE, IntArray
from quorbit.network.delivery.internet import MS_OFF_THE_MEAN, Regions
from quorbit.network.tables.pair_files import NAME_THE_COLUMNS, read_pair_rows
from quorbit.network.tables.row_meanings import NOT_ONE, RowGuard, RowMeaning
from quorbit.network.tables.table_columns import (
    BYTES,
    MEGABITS,
    MILLISECONDS,
    SECONDS,
    Column,
    Header,
    Units,
    name_key,
)
from quorbit.network.tables.table_files import Row, TableError, TableFile
from quorbit.network.tables.text_files import cached_by_file
from quorbit.network.tables.written_numbers import NumberColumn
from quorbit.scenario.files.delay_labels import Label, check_remarks, unit_of_titles, with_unit
from quorbit.scenario.files.delay_rows import MAX_DELAY_MS, TabledDelays, parse_delay_rows
from quorbit.scenario.files.station_files import RATES, rate_column
from quorbit.scenario.files.time_windows import TIME_UNITS, TimeReader
from quorbit.scenario.place_names import place_key
lazy from quorbit.scenario.files.delay_matrices import parse_delay_matrix

_TRACE_TIME: Final = Column("at_s", also=("time",), perhaps=("time",), units=SECONDS, needed=True)
_TRACE_STAMP: Final = Column(
    "at_s",
    fallbacks=(
        *("timestamp", "unix timestamp", "unix time", "ts", "datetime", "time", "created at"),
        *("block timestamp", "block time", "date"),
    ),
    units=TIME_UNITS,
    needed=True,
)
"""The time as public exports name it. It is read only in a file without `_TRACE_TIME`."""
_TRACE_SIZE: Final = Column("bytes", also=("size", "byte"), fallbacks=("length",), units=BYTES, holds="whole numbers")
_TRANSACTIONS: Final = "(txs?|txns?|transactions?|requests?|reqs?)"
_PER_TIME: Final = "per(s|sec|second|min|minute|block)"
_PREFIXES: Final = "(total|avg|average|mean|peak|max|min|target|offered|rate|load|throughput)*"
_AMOUNTS: Final = "|".join(
    (
        f"{_PREFIXES}([trq]ps|txs|txns|transactions|requests)",  # avg_tps, "rate (tx/s)"
        f"{_PREFIXES}{_TRANSACTIONS}(count|cnt|rate|s|sec|{_PER_TIME})",  # TxCnt, tx_per_s
        f"(n|num|numberof|noof){_TRANSACTIONS}",  # nTx, "No. of transactions"
        f"(count|rate|load){_PER_TIME}",  # rate_per_s
    )
)
"""Matches the heading of a column that says how many transactions a row stands for."""
_VAGUE_AMOUNTS: Final = "count|cnt|rate|load|throughput"
"""The same, unless the table has the hashes or the parties of transactions, as with a rate of exchange."""
_DAY: Final = re.compile(r"\d+[-/.]\w+[-/.]\d+")
_DAY_NS: Final = 86_400 * 10**9
_SPREADSHEET_STEP_NS: Final = 1000 * 10**9
"""A Unix time that was saved as 1.683029E+09, or shorter, is a multiple of this."""
_REGION_COLUMNS: Final = (
    Column("region", needed=True, holds="text"),
    *(rate_column(each, needed=True) for each in RATES.values()),
)
MAX_LABELS: Final = 15_000
"""Maximum number of endpoints in a delay table. At this size its delay and jitter matrices take 3.6 GB."""


@dataclass(frozen=True, eq=False)
class DelayMatrix:
    """One-way delays between locations, read from a file.

    - `labels` names the locations in file order. If the file has no names, `labelled` is false and the labels count
      from 0.
    - `delay_ns[source, target]` is the delay, or `UNREACHABLE` for no link. The diagonal defaults to 0.
    - `jitter_ns[source, target]` is the mean random extra delay, or 0 if the file gives none.
    - `changes` has the values of later times: for each time in ns, rows of (source, target, delay, jitter).
    """

    labels: tuple[str, ...]
    delay_ns: IntArray
    jitter_ns: IntArray
    labelled: bool = True
    warnings: tuple[str, ...] = ()
    changes: tuple[tuple[int, IntArray], ...] = ()
    kind_stated: bool = True
    """False if the file does not say whether it holds round trips or one-way delays."""

    @cached_property
    def has_jitter(self) -> bool:
        return bool(self.jitter_ns.any()) or any(rows[:, 3].any() for _, rows in self.changes)

    def steps(self) -> Iterator[tuple[int, IntArray, IntArray]]:
        """Yield each version of the delays over time, as (start time in ns, delay matrix, jitter matrix)."""
        delay_ns, jitter_ns = self.delay_ns, self.jitter_ns
        yield 0, delay_ns, jitter_ns
        for at_ns, rows in self.changes:
            delay_ns, jitter_ns = delay_ns.copy(), jitter_ns.copy()
            delay_ns[rows[:, 0], rows[:, 1]], jitter_ns[rows[:, 0], rows[:, 1]] = rows[:, 2], rows[:, 3]
            yield at_ns, delay_ns, jitter_ns

    @cached_property
    def _rows(self) -> dict[str, int]:
        rows = {place_key(label): row for row, label in enumerate(self.labels)}
        return rows | {label: row for row, label in enumerate(self.labels)}

    def label_of(self, *names: str | None) -> str | None:
        """Return the matrix's label for a location that may go by any of `names`, or None. Spelling may differ."""
        rows = (self._rows.get(name, self._rows.get(place_key(name))) for name in names if name is not None)
        return next((self.labels[row] for row in rows if row is not None), None)

    def among(self, labels: Sequence[str]) -> IntArray:
        """Return the matrix of mean delays in ns between the locations `labels`. Raises KeyError for an unknown one."""
        chosen = np.array([self._rows[label] for label in labels], dtype=np.intp)
        return (self.delay_ns + self.jitter_ns)[np.ix_(chosen, chosen)]


@dataclass(frozen=True, eq=False)
class Transactions:
    """Submission times and sizes of transactions, as int64 arrays sorted by time."""

    at_ns: IntArray
    size_bytes: IntArray
    warnings: tuple[str, ...] = ()


@cached_by_file
def read_transactions(path: Path, default_bytes: int) -> Transactions:
    """Read a transaction file with a column at_s and an optional column bytes, and sort it by time."""
    at_ns, size_bytes, warnings = _read_trace(path, default_bytes)
    order = np.argsort(at_ns, kind="stable")
    return Transactions(at_ns[order], size_bytes[order], warnings)


def _read_trace(path: Path, default_bytes: int) -> tuple[IntArray, IntArray, tuple[str, ...]]:
    """Return a transaction file's times, sizes and warnings. Rows are streamed, because there may be millions."""
    table = TableFile(path)
    header = table.header((_TRACE_TIME if table.find([_TRACE_TIME]) else _TRACE_STAMP, _TRACE_SIZE))
    _check_one_time(table, header)
    guard = RowGuard(path, header, "one transaction", _list_amounts(header))
    at_ns, size_bytes = array("q"), array("q")
    has_unit = header.matches["at_s"][0].unit in SECONDS
    at, size_at = header.places["at_s"], header.places.get("bytes", len(header.names))
    times = TimeReader(table, lambda: table.cells_under(header, [at])[0])
    for line, cells in table.below(header):
        guard.check(line, cells)
        written = cells[at] if at < len(cells) else ""
        time_ns = times.read_time_ns(line, header.names[at], written)
        if not (times.absolute or has_unit):
            wanted = "a date or a Unix time; for times from the start, call the column at_s or at_ms"
            raise table.refusal(line, header.names[at], written, wanted)
        size = cells[size_at] if size_at < len(cells) else ""
        if not size and "bytes" in header.places:
            table.note_empty(line, header.names[size_at], f"the size is workload.transaction_bytes, {default_bytes:,}")
        count = _parse_size_bytes(table, size) if size else default_bytes
        if not 0 < count < 1 << 40:
            raise table.refusal(line, "bytes", size, "an integer, 1 or more")
        at_ns.append(time_ns)
        size_bytes.append(count)
    if not at_ns:
        raise TableError(path, header.line, "has no rows under its header")
    times.warn_of_day_numbers(header.line + 1)
    times_ns = np.frombuffer(at_ns, np.int64)
    if times.absolute:
        if _DAY.fullmatch(written) and not (times_ns % _DAY_NS).any():
            raise table.refusal(line, header.names[at], written, "a date with its time of day, in one column")
        if "E+" in written.upper() and not (times_ns % _SPREADSHEET_STEP_NS).any():
            raise table.refusal(
                line, header.names[at], written, "written with all its digits; it was rounded when the file was saved"
            )
        times_ns -= times_ns.min()  # many exports begin with the newest row
    return times_ns, np.frombuffer(size_bytes, np.int64), table.all_warnings()


def _list_amounts(header: Header) -> list[RowMeaning]:
    """Return the kinds of columns that would make a row of this trace stand for several transactions."""

    def has_column(headings: str) -> bool:
        return any(re.fullmatch(headings, name_key(name)) for name in header.names)

    # A transaction may be listed with the count of its block.
    if has_column("(tx|txn|transaction)(id|hash|index)"):
        return []
    amounts = [_AMOUNTS]
    if not has_column("hash|signature|from|sender"):
        amounts.append(_VAGUE_AMOUNTS)
        if has_column("block(no|number|height)?|height"):  # elsewhere, this is rather a transaction's own number
            amounts.append("txn")
    remedy = "write a row for each, or give the client a transactions_per_s in place of its trace"
    return [RowMeaning(headings, NOT_ONE, remedy) for headings in amounts]


def _check_one_time(table: TableFile, header: Header) -> None:
    """Raise TableError if the times of a trace may be durations, as `time_ms` may be beside `timestamp`."""
    at = header.places["at_s"]
    heading = header.names[at]
    if header.columns["at_s"] is _TRACE_STAMP or not name_key(heading).startswith("time"):
        return
    own = {match.place for match in header.matches["at_s"]}
    others = ["" if place in own else name for place, name in enumerate(header.names)]
    stamps = Header.of(header.line, others, [_TRACE_STAMP]).matches.get("at_s")
    if stamps is None:
        return
    place, unit = stamps[0]
    times, other_times = table.cells_under(header, [at, place])
    is_one_day = len(set(other_times)) == 1 and _DAY.fullmatch(other_times[0])
    if is_one_day:  # it cannot say when each transaction is submitted
        return
    # A Unix time cannot be a duration, and a small number without a unit cannot be a timestamp.
    if times and _is_small_number(table, times[0]) and (unit or not _is_small_number(table, other_times[0])):
        both = f'has the times "{heading}" and "{header.names[place]}", of which the first may be a duration'
        raise TableError(table.file, header.line, f"{both}; keep only the one at which transactions are submitted")


def _is_small_number(table: TableFile, cell: str) -> bool:
    """Return True if a cell has neither a date nor a Unix time, but a smaller number."""
    if table.is_quantity(cell, SECONDS):
        return table.quantity(cell, SECONDS) < 1e9
    return table.resembles_quantity(cell, SECONDS)


def _parse_size_bytes(table: TableFile, cell: str) -> int:
    """Parse a cell as an integer number of bytes. Return -1 if it is not one."""
    if cell.isdecimal() and len(cell) <= 15:
        return int(cell)
    try:
        number = table.quantity(cell, BYTES)
    except ValueError:
        return -1
    return int(number) if number.is_integer() else -1


@cached_by_file
def read_peers(path: Path) -> list[tuple[int, int]]:
    """Read a file of peer connections, two replica numbers per line. Return unique pairs, the smaller number first."""
    pairs: dict[tuple[int, int], None] = {}
    for line, cells in read_pair_rows(path).rows:
        numbers = [int(cell) if cell.isdecimal() and len(cell) <= 15 else -1 for cell in cells]
        if len(numbers) != 2 or min(numbers) < 0 or numbers[0] == numbers[1]:
            written = " and ".join(f'"{cell}"' for cell in cells[:3])
            remedy = f"; {NAME_THE_COLUMNS}" if len(cells) > 2 else ""
            raise TableError(path, line, f"must be two different replica numbers, and has {written}{remedy}")
        pairs[min(numbers), max(numbers)] = None
    if not pairs:
        raise TableError(path, 1, 'has no pairs; each line must have two replica numbers, such as "0 1"')
    return list(pairs)


def read_regions(path: Path) -> Regions:
    """Read a file of network regions, with each region's bandwidths and its mean latencies to all regions.

    The columns are region, up_mbps, down_mbps, and one column of latencies in ms for each region.
    """
    return read_region_table(path)[0]


@cached_by_file
def read_region_table(path: Path) -> tuple[Regions, tuple[str, ...]]:
    """Read a file of network regions with their bandwidths and latencies. Return the regions and any warnings."""
    table = TableFile(path)
    header = table.header(_REGION_COLUMNS)
    rows = list(table.below(header))
    if not rows:
        raise TableError(path, header.line, "has no rows under its header")
    by_key: dict[str, str] = {}
    for line, cells in rows:
        if len(cells) < len(header.names):
            raise TableError(path, line, f"has {len(cells)} cells under {len(header.names)} column names")
        if not (name := cells[header.places["region"]]):
            raise TableError(path, line, "needs the name of a region")
        if (key := place_key(name)) in by_key:
            raise TableError(path, line, f'needs a different name for each region, and has "{name}" a second time')
        by_key[key] = name
    names = list(by_key.values())
    _decide_numbers_of_regions(table, header, names)
    remedy = 'write "Latencies in ms" there, or us, ns or s'
    unit = unit_of_titles(table, [Label.of(row) for row in table.titles(header)], remedy)
    remarks = [Label(*each) for each in table.remarks(header.line)]
    check_remarks(table, unit, remarks, "put that above the table", by_name=False)
    to_each = [_latencies_to(name, table, header, rows, unit) for name in names]
    up_mbps, down_mbps = (
        tuple(_rate_mbps(table, line, name, cells[header.places[name]]) for line, cells in rows) for name in RATES
    )
    return Regions(tuple(names), tuple(zip(*to_each, strict=True)), up_mbps, down_mbps), table.all_warnings()


def _decide_numbers_of_regions(table: TableFile, header: Header, regions: Sequence[str]) -> None:
    keys = set(map(place_key, regions))
    places = [place for place, name in enumerate(header.names) if place_key(name) in keys]
    latencies = NumberColumn([*cells for cells in table.cells_under(header, places)])
    rates = table.cells_under(header, [header.places[name] for name in RATES])
    table.decide_numbers_by(lambda: [latencies, *map(NumberColumn, rates)])


def _rate_mbps(table: TableFile, line: int, column: str, cell: str) -> float:
    rate_mbps = _parse_in_range(0, math.inf, MEGABITS, table, line, column, cell)
    if rate_mbps < MEGABITS["bps"]:
        raise table.refusal(line, column, cell, "at least 1e-06, which is 1 bit/s")
    return rate_mbps


def _latencies_to(region: str, table: TableFile, header: Header, rows: Sequence[Row], unit: str) -> tuple[float, ...]:
    """Read the column for `region` from a table of latencies between regions, and return its values in ms."""
    places = [place for place, name in enumerate(header.names) if place_key(name) == place_key(region)]
    if not places:
        raise TableError(table.file, header.line, f"needs a column for each region, and has none for {region}")
    for place in places:
        table.unread.pop(header.names[place], None)
    latencies = []
    for line, cells in rows:
        values = {
            _parse_in_range(MS_OFF_THE_MEAN, MAX_DELAY_MS, MILLISECONDS, table, line, region, cell)
            for cell in with_unit(table, [cells[at] for at in places], unit)
        }
        if len(values) > 1:
            raise TableError(table.file, line, f"has different values in two columns for {region}; remove one of them")
        latencies.append(values.pop())
    return tuple(latencies)


def _parse_in_range(
    least: float, most: float, units: Units, table: TableFile, line: int, column: str, cell: str
) -> float:
    try:
        number = table.quantity(cell, units)
    except ValueError:
        number = math.nan
    if not least < number < most:
        limit = f" and less than {most:g}" if most <= number < math.inf else ""
        raise table.refusal(line, column, cell, f"a number, more than {least:g}{limit}")
    return number


@cached_by_file
def read_delays(path: Path) -> DelayMatrix:
    """Read a file of delays in ms between locations, and return the one-way delays.

    The file can be a matrix of one-way delays, with or without labels. A top left cell such as "RTT (ms)" marks the
    numbers as round-trip times instead. A blank cell means no link. The two directions of a pair may differ.

    The file can also have one row per pair of locations, with these columns:

    - source and target (or from and to);
    - the mean delay (one_way_ms or rtt_ms) or the median delay (one_way_p50_ms or rtt_p50_ms);
    - optionally a spread, such as rtt_std_ms or rtt_p90_ms, which adds random jitter;
    - optionally a time, at_s. A row holds from its time until the pair's next row, and a blank delay ends the link.
      The rows of the earliest time hold from the start.

    Ping files from WonderNetwork are accepted too. Their round-trip times are averaged for each pair.
    """
    return _read_matrix(path, round_trips=False)


@cached_by_file
def read_rtts(path: Path) -> DelayMatrix:
    """Read a file of round-trip times between locations, and return them halved as one-way delays.

    The file is a matrix, or has one row per pair of locations. A time given for only one direction applies to both. A
    matrix may therefore omit a location's row or column.
    """
    return _read_matrix(path, round_trips=True)


def _read_matrix(path: Path, round_trips: bool) -> DelayMatrix:
    table = TableFile(path)
    found = parse_delay_rows(table) or parse_delay_matrix(table, round_trips)
    row = {label: index for index, label in enumerate(found.places)}
    if len(row) > MAX_LABELS:
        raise TableError(path, 1, f"has {len(row):,} different names; at most {MAX_LABELS:,} are possible")
    if len(found.changes) * len(row) ** 2 > MAX_LABELS**2:
        text = (
            f"has {len(found.changes) + 1:,} times for {len(row):,} names; at most {MAX_LABELS**2 // len(row) ** 2:,}"
        )
        raise TableError(path, 1, f"{text} times are possible")
    delay_ns = np.full((len(row), len(row)), UNREACHABLE, dtype=np.int64)
    jitter_ns = np.zeros_like(delay_ns)
    np.fill_diagonal(delay_ns, 0)
    for (source, target), (least_ns, mean_ns) in found.pairs.items():
        delay_ns[row[source], row[target]] = least_ns
        jitter_ns[row[source], row[target]] = mean_ns
    mirrored = round_trips or found.round_trips
    if mirrored:
        missing = delay_ns == UNREACHABLE
        delay_ns, jitter_ns = (np.where(missing, each.T, each) for each in (delay_ns, jitter_ns))
    changes = tuple(_change_rows(found, row, mirrored=mirrored))
    return DelayMatrix(
        tuple(row), delay_ns, jitter_ns, found.labelled, table.all_warnings(), changes, found.kind_stated
    )


def _change_rows(found: TabledDelays, row: Mapping[str, int], *, mirrored: bool) -> Iterator[tuple[int, IntArray]]:
    """Yield (time in ns, array of changes) for each time at which the delays in the parsed table `found` change.

    Each change is a row (source index, target index, delay, jitter). `row` gives the index of each location name. With
    `mirrored`, a delay that is given in only one direction applies to both.
    """
    listed = set(found.pairs).union(*found.changes.values()) if mirrored else set()
    for at_ns, pairs in found.changes.items():
        reverse = {
            (to, source): value for (source, to), value in pairs.items() if mirrored and (to, source) not in listed
        }
        rows = [(row[source], row[target], *value) for (source, target), value in (pairs | reverse).items()]
        yield at_ns, np.array(rows, dtype=np.int64)
