"""Reader for the `network.file` of model = "contacts": a table, HDTN's JSON, or ION's commands."""

import math
from collections.abc import Iterator, Sequence
from copy import replace
from dataclasses import dataclass
from datetime import datetime
from functools import cache
from operator import attrgetter
from pathlib import Path
from typing import Final

from quorbit.network.routes.routing_nodes import NS_PER_BYTE_AT_1_MBPS
from quorbit.network.tables.row_meanings import LINK_DOWN, RowGuard
from quorbit.network.tables.table_columns import MEGABITS, MILLISECONDS, SECONDS, Column, Header
from quorbit.network.tables.table_files import SOURCE, TARGET, TableError, TableFile, is_error
from quorbit.network.tables.table_formats import FORMATS, ION_COMMAND, JSON_START, PLAN_FORMATS
from quorbit.network.tables.text_files import Text, cached_by_file, read_text, warning_on_lines
from quorbit.scenario.files.booking_files import PASS_DETAILS, SATELLITE, STATION, STATUS, is_booked, plain_name
from quorbit.scenario.files.delay_rows import NS_PER_MS, parse_delay_ns
from quorbit.scenario.files.host_names import check_names
from quorbit.scenario.files.ion_plans import LOWEST_BYTES_PER_S, ListedContact, MixedTimesError, parse_ion_plan
from quorbit.scenario.files.time_windows import (
    END,
    START,
    WindowReader,
    check_overlaps,
    check_time_zone,
    unix_ns,
)
from quorbit.scenario.place_names import first_spellings

MAX_NODES: Final = 5_000
"""Maximum number of nodes in a contact plan. At this size the matrix of waits between nodes takes 200 MB."""
_TWO_WAY_ENDS: Final = (
    (Column("node_a", fallbacks=("node 1",), holds="text"), Column("node_b", fallbacks=("node 2",), holds="text")),
    (STATION, SATELLITE),
)
_RATE: Final = Column(
    "rate_mbps", also=("bandwidth", "data rate", "bit rate"), perhaps=("rate", "bandwidth", "data rate"), units=MEGABITS
)
_DELAY: Final = Column("one_way_ms", also=("delay", "latency"), perhaps=("delay", "latency"), units=MILLISECONDS)
_HDTN_RATE: Final = Column("rateBitsPerSec", holds="whole numbers")
_LIGHT_TIME: Final = Column("owlt_s", also=("owlt",), units=SECONDS)
"""The one-way light time, which HDTN gives in seconds."""


@dataclass(frozen=True)
class ContactFile:
    """A parsed contact plan: the nodes of a network, and the periods (contacts) in which one can send to another.

    Times count from 1970 if `absolute` is true, and otherwise from the start of the run. `nodes` is sorted if the names
    are numbers, and otherwise keeps the file's order.
    """

    nodes: tuple[str, ...]
    contacts: tuple[ListedContact, ...]
    absolute: bool
    warnings: tuple[str, ...]

    def ordered(self, first: Sequence[str]) -> list[str]:
        """Return the names of all nodes, with those in `first` moved to the front."""
        return list(dict.fromkeys((*first, *self.nodes)))


def read_contacts(path: Path, start: datetime | None = None) -> ContactFile:
    """Read a contact plan in any supported format. Raises TableError for a malformed or overlapping contact.

    `start` is the scenario's. It is needed only for a plan of ION that mixes dates with relative times.
    """
    try:
        return _read_plan(path, None)  # one cached plan serves all starts
    except MixedTimesError:
        if start is None:
            raise
        return _read_plan(path, unix_ns(start))
    except TableError as error:
        raise TableError(path, error.line, error.text.replace(FORMATS, PLAN_FORMATS)) from None


@cached_by_file
def _read_plan(path: Path, start_ns: int | None) -> ContactFile:
    try:
        read = read_text(path)
    except OSError, ValueError:
        read = Text("")  # the table reader reports the reason
    text = read.text
    if (text and path.suffix == ".ionrc") or (not JSON_START.match(text) and ION_COMMAND.search(text)):
        nodes, contacts, absolute, warnings = parse_ion_plan(path, text, start_ns)
        warnings = (*read.warnings, *warnings)
    else:
        table = TableFile(path)
        contacts, absolute = _parse_table(table)
        nodes, warnings = [name for each in contacts for name in (each.source, each.target)], table.all_warnings()
    nodes = list(dict.fromkeys(nodes))
    contacts = [each for each in contacts if each.source != each.target]  # a node always reaches itself
    if not contacts:
        why = f"; {warnings[0].removeprefix(str(path)).partition(' ')[2]}" if warnings else ""
        raise TableError(path, 1, f"has no contact between two different nodes{why}")
    if len(nodes) > MAX_NODES:
        raise TableError(path, 1, f"has {len(nodes):,} different nodes; at most {MAX_NODES:,} are possible")
    check_overlaps(path, contacts, lambda each: each[1:3], lambda each: f"contact from {each.source} to {each.target}")
    if all(name.isdecimal() and len(name) < 30 for name in nodes):
        nodes.sort(key=int)
    return ContactFile(tuple(nodes), tuple(contacts), absolute, (*warnings, *_one_way_warning(path, contacts)))


def _one_way_warning(path: Path, contacts: Sequence[ListedContact]) -> Iterator[str]:
    """Yield a warning if some node only sends or only receives, which suggests a typo or a missing direction."""
    sending, receiving = {each.source for each in contacts}, {each.target for each in contacts}
    if one_way := sending ^ receiving:
        line, name = next((each.line, name) for each in contacts for name in each[1:3] if name in one_way)
        more = f", and {len(one_way) - 1:,} more nodes have only one direction" if len(one_way) > 1 else ""
        never = "receives" if name in sending else "sends"
        yield f'{path}:{line}: node "{name}" never {never}{more}; a contact carries messages in one direction'


def _is_hdtn(table: TableFile) -> bool:
    """Return whether a file is a JSON contact plan from HDTN, NASA's software for delay-tolerant networking."""
    return (1, ["contacts"]) in table.captions() and "startTime" in next(table.rows(), (1, []))[1]


def _find_header(table: TableFile) -> tuple[Header, int, int, bool]:
    """Find the header row in a table of link contacts.

    Returns (header, source column index, target column index, whether each row applies in both directions).
    """
    # HDTN's former key "rate" is in Mbit/s. Elsewhere the unit of such a column is unknown.
    rate = replace(_RATE, fallbacks=("rate",), perhaps=()) if _is_hdtn(table) else _RATE
    others = (START, END, rate, _HDTN_RATE, _DELAY, _LIGHT_TIME, STATUS, Column("contact", holds="text"), *PASS_DETAILS)
    for ends in ((SOURCE, TARGET), *_TWO_WAY_ENDS):
        if header := table.find([*(replace(end, needed=True) for end in ends), *others]):
            break
    else:
        check_time_zone(table)
        ends, header = (SOURCE, TARGET), table.header([SOURCE, TARGET, *others])
    for preferred, other in ((_HDTN_RATE, _RATE), (_DELAY, _LIGHT_TIME)):
        if preferred.name in header.places:
            header = header.only(header.places.keys() - {other.name})
    return header, header.places[ends[0].name], header.places[ends[1].name], ends != (SOURCE, TARGET)


def _parse_table(table: TableFile) -> tuple[list[ListedContact], bool]:
    """Parse a table of the periods in which links exist. Return (those contacts, whether the times count from 1970)."""
    header, source_at, target_at, two_way = _find_header(table)
    windows = WindowReader(table, header)
    contacts = _without_empty(table, list(_parse_rows(table, header, windows, source_at, target_at)))
    if _is_hdtn(table):
        contacts = _without_overlaps(table, contacts)
    if not contacts:
        raise TableError(table.file, header.line, "has no contacts under its header")
    windows.check_seconds(contacts)
    spelled = first_spellings(dict.fromkeys(*each[1:3] for each in contacts))
    if any(name != first for name, first in spelled.items()):
        contacts = [each._replace(source=spelled[each.source], target=spelled[each.target]) for each in contacts]
    lines = {(each.source, each.target): each.line for each in reversed(contacts)}
    check_names(table, lines, apart=lines)
    if two_way:
        contacts += [each._replace(source=each.target, target=each.source) for each in contacts]
    return contacts, bool(windows.absolute)


def _without_empty(table: TableFile, contacts: Sequence[ListedContact]) -> list[ListedContact]:
    """Drop the contacts that have no length, and add a warning about them to `table`."""
    if lines := [each.line for each in contacts if each.end_ns <= each.begin_ns]:
        text = "the contact does not end after its start, and is not used"
        table.warnings.append(warning_on_lines(table.file, lines, text))
    return [each for each in contacts if each.begin_ns < each.end_ns]


def _without_overlaps(table: TableFile, contacts: Sequence[ListedContact]) -> list[ListedContact]:
    """Start each contact no earlier than the previous one of its link ends, and add a warning about that to `table`."""
    # HDTN accepts such contacts, and its own example plans have thousands of them.
    kept, overlapping, free_ns = [], [], dict[tuple[str, str], int]()
    for each in sorted(contacts, key=attrgetter("begin_ns")):
        link = each.source, each.target
        if each.begin_ns < free_ns.get(link, 0):
            overlapping.append(each.line)
            each = each._replace(begin_ns=free_ns[link])
        if each.begin_ns < each.end_ns:
            free_ns[link] = each.end_ns
            kept.append(each)
    if overlapping:
        text = "the contact overlaps an earlier one of its link, and counts only from the end of that one"
        table.warnings.append(warning_on_lines(table.file, sorted(overlapping), text))
    return sorted(kept, key=attrgetter("line"))


def _parse_rows(
    table: TableFile, header: Header, windows: WindowReader, source_at: int, target_at: int
) -> Iterator[ListedContact]:
    places, width, line, is_hdtn = header.places, len(header.names), header.line, _is_hdtn(table)
    rate_at = places.get(_HDTN_RATE.name, places.get(_RATE.name))
    delay_at, status_at = places.get(_DELAY.name, places.get(_LIGHT_TIME.name)), places.get(STATUS.name)

    # Most plans repeat a few names, rates and delays many times. These functions read `line` when they are called.
    @cache
    def node(cell: str) -> str:
        if not cell or is_error(cell):
            raise TableError(table.file, line, f'needs the names of two nodes, and has "{cell}" for one')
        return plain_name(table, cell)

    @cache
    def delay_ns(cell: str) -> int:
        in_seconds = _DELAY.name not in places and table.is_number(cell)
        return parse_delay_ns(table, line, f"{cell} s" if in_seconds else cell, NS_PER_MS) if cell else 0

    @cache
    def ns_per_byte(cell: str) -> float:
        return _parse_ns_per_byte(table, line, cell, in_bits=_HDTN_RATE.name in places) if cell else 0.0

    guard = RowGuard(table.file, header, "a contact", LINK_DOWN)
    for line, cells in table.below(header):
        cells.extend([""] * (width - len(cells)))
        if status_at is None or is_booked(table, line, cells[status_at]):
            guard.check(line, cells)
            for at, meaning in ((rate_at, "the rate is unlimited"), (delay_at, "the delay is 0")):
                if at is not None and not cells[at]:
                    table.note_empty(line, header.names[at], meaning)
            yield ListedContact(
                line,
                node(cells[source_at]),
                node(cells[target_at]),
                *windows.read_contact(line, cells, allow_reversed=is_hdtn),
                0 if delay_at is None else delay_ns(cells[delay_at]),
                0.0 if rate_at is None else ns_per_byte(cells[rate_at]),
            )


def _parse_ns_per_byte(table: TableFile, line: int, cell: str, *, in_bits: bool) -> float:
    """Convert the link rate in a table cell to the time in ns to transmit one byte. Return 0 for an unlimited rate.

    The cell is in bit/s if `in_bits` is true, and otherwise in Mbit/s.
    """
    try:
        rate_mbps = table.number(cell) / 1e6 if in_bits else table.quantity(cell, MEGABITS)
    except ValueError:
        rate_mbps = math.nan
    if in_bits and rate_mbps == 0:  # HDTN's value for no limit
        return 0.0
    if not rate_mbps * 1e6 / 8 >= LOWEST_BYTES_PER_S:
        unit, unlimited = ("bit/s", "0") if in_bits else ("Mbit/s", "inf")
        raise table.refusal(line, "rate", cell, f"a number of {unit}, more than 0, or {unlimited} for no limit")
    return NS_PER_BYTE_AT_1_MBPS / rate_mbps
