"""Propagation and finality times, computed from the events in the logs of emulated programs.

Each event has a key, such as a block hash. An event's delay is measured from the first event with the same key. A
member is one emulated host.
"""

from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from statistics import median
from typing import Annotated, Final, NamedTuple

import msgspec
import numpy as np
lazy import pyarrow as pa
lazy from pyarrow import Table

from quorbit.emulate.log_events import LoggedEvent
from quorbit.measure.result_structs import ReportPart, Unit
from quorbit.measure.statistics import MS, Summary, summary
from quorbit.network.arrays import SECOND_NS, UNREACHABLE
from quorbit.network.delay_map import DelayMap
from quorbit.run_warnings import Kind, RunWarning

Happened = dict[tuple[str, str | float, int], int]
"""The time of the first occurrence of each (event, key, member)."""


class EventTimes(ReportPart, frozen=True, kw_only=True):
    """Timing of one kind of log event, over all keys (such as blocks) and members."""

    event: str
    """Name of the event."""
    things: int
    """Number of distinct keys, such as blocks, for which the event was logged."""
    after_ms: Annotated[Summary | None, Unit("ms")]
    """Time from a key's first event to this event, over keys and members. The member that was first is excluded, unless
    no other member logs the event. Null if this event was always the first."""


class EventWay(ReportPart, frozen=True, kw_only=True):
    """The time that one kind of logged event, such as a new block, took to travel from one emulated host to another."""

    event: str
    """Name of the event."""
    source: str = msgspec.field(name="from")
    """Endpoint of the member that logged the key first."""
    target: str = msgspec.field(name="to")
    """Endpoint of the member that logged this event."""
    things: int
    """Number of keys, such as blocks, in this row."""
    after_ms: Annotated[float, Unit("ms")]
    """Median time from a key's first event to this event."""
    network_ms: Annotated[float | None, Unit("ms")]
    """Median one-way network delay between the two members; null if there was no route."""


class EventRow(NamedTuple):
    """One event in one emulated host's log, stored as a row of the result table `log_events`."""

    event: str
    key: str
    member: int
    at_ns: int
    first_member: int
    after_ns: int


COLUMNS: Final = {
    "event": "string",
    "key": "string",
    "member": "int32",
    "at_ns": "int64",
    "first_member": "int32",
    "after_ns": "int64",
}
"""The columns of the table `log_events`, with their types."""


def log_events_table(rows: Sequence[EventRow]) -> Table:
    """Convert `rows`, the events found in the programs' logs, into the Arrow table `log_events`."""
    return pa.table(
        {
            name: pa.array([row[place] for row in rows], getattr(pa, kind)())
            for place, (name, kind) in enumerate(COLUMNS.items())
        }
    )


def rows_in(table: Table) -> list[EventRow]:
    """Convert the Arrow table `log_events` back to rows."""
    return [EventRow(**row) for row in table.to_pylist()]


def event_rows(logged: Iterable[LoggedEvent], until_ns: int) -> list[EventRow]:
    """Convert the events logged up to `until_ns` into table rows, in time order.

    If a host logs the same event twice for one key (such as a block hash), only the first occurrence counts. Keys that
    first appeared before the run, while programs were getting ready, are left out.
    """
    there = [each for each in logged if each.at_ns <= until_ns]
    # Of events with the same timestamp, the one that fewer members log is taken for the cause: one proposes a block.
    members = Counter((event, key) for event, key, _ in {(each.event, each.key, each.member) for each in there})
    there.sort(key=lambda each: (each.at_ns, members[each.event, each.key]))
    happened: Happened = {}
    first: dict[str | float, tuple[int, int]] = {}
    for each in there:
        if not each.up_to:
            happened.setdefault((each.event, each.key, each.member), each.at_ns)
            first.setdefault(each.key, (each.member, each.at_ns))
    _expand_up_to_events([each for each in there if each.up_to], first, happened)
    rows = [
        EventRow(event, _text(key), member, at_ns, first[key][0], at_ns - first[key][1])
        for (event, key, member), at_ns in happened.items()
        if first[key][1] > -SECOND_NS  # timestamps truncated to seconds can be up to 1 s early
    ]
    return sorted(rows, key=lambda row: row.at_ns)


def _expand_up_to_events(
    logged: Sequence[LoggedEvent], first: dict[str | float, tuple[int, int]], happened: Happened
) -> None:
    """Expand each cumulative log event in `logged`, such as "final up to block 7", into one event per block.

    The new events are added to `happened`. `first` maps each block to the (host, time) of its first appearance in a
    log.
    """
    keys = sorted(key for key in first if not isinstance(key, str))
    left: dict[tuple[str, int], list[float]] = defaultdict(keys.copy)
    """For each (event, member), the keys that have not had the event yet."""
    for each in logged:
        if isinstance(each.key, str):
            continue
        ahead = left[each.event, each.member]
        reached = bisect_right(ahead, each.key)
        # An event does not cover a block that was first logged after the event.
        begun = [key for key in ahead[:reached] if first[key][1] <= each.at_ns]
        for key in begun:
            happened.setdefault((each.event, key, each.member), each.at_ns)
        ahead[:reached] = [key for key in ahead[:reached] if first[key][1] > each.at_ns]


def _text(key: str | float) -> str:
    return f"{key:.15g}" if isinstance(key, float) else str(key)


def later_rows(rows: Sequence[EventRow]) -> dict[str, list[EventRow]]:
    """Return the log events that yield a latency measurement, grouped by event name.

    For example, "block received" at another host yields one. The block's first appearance in any log does not, because
    latencies are measured from that moment.
    """
    firsts = {row.key: row for row in reversed(rows)}
    elsewhere = {(row.event, row.key) for row in rows if row.member != row.first_member}
    found: dict[str, list[EventRow]] = {}
    for row in rows:
        own = found.setdefault(row.event, [])
        # Omit the very first row of each key, which only starts the measurement. Also omit a row from the host that
        # logged the key first, if another host logged the same event for that key. Keep other rows even if their delay
        # is zero, which is common with coarse timestamps.
        if row is not firsts[row.key] and (row.member != row.first_member or (row.event, row.key) not in elsewhere):
            own.append(row)
    return found


def event_times(rows: Sequence[EventRow]) -> list[EventTimes]:
    """Return latency statistics for each kind of log event, such as "received" or "committed", fastest kind first.

    An event's latency is measured from the moment at which its block first appeared in any log.
    """
    # "Block" stands for any event key. The kinds are sorted by median delay.
    things: dict[str, set[str]] = defaultdict(set)
    for row in rows:
        things[row.event].add(row.key)
    found = [
        EventTimes(
            event=event, things=len(things[event]), after_ms=summary(np.array([row.after_ns / MS for row in own]))
        )
        for event, own in later_rows(rows).items()
    ]
    return sorted(found, key=lambda each: 0.0 if each.after_ms is None else each.after_ms.p50)


def unmatched_events(logged: Sequence[LoggedEvent], rows: Sequence[EventRow]) -> Iterator[RunWarning]:
    """Yield a warning for each kind of log event for which no latency could be measured.

    A latency is the time between two log entries with the same key, such as a block hash. If no key occurs twice, there
    is nothing to measure.
    """
    later = later_rows(rows)
    timed_keys = {row.key for own in later.values() for row in own}
    timed = {row.event for row in rows if row.key in timed_keys}
    for event, example in {each.event: each for each in logged}.items():
        if event not in timed:
            smaller = " or a smaller one" if example.up_to else ""
            yield RunWarning(
                Kind.NOT_MEASURED,
                event,
                f'"{event}" has no times: during the run, no other event or member has the same key{smaller}; '
                f"one of its keys is {_text(example.key)}",
            )


def event_ways(rows: Sequence[EventRow], delays: DelayMap) -> Iterator[EventWay]:
    """Yield the median latency of each kind of log event, separately for each pair of emulated hosts.

    For example, if host A logs a new block and host B logs "received" 40 ms later, the latency from A to B is 40 ms.
    For comparison, each result includes the pair's network delay from `delays`.
    """

    def way(row: EventRow) -> tuple[str, int, int]:
        return row.event, row.first_member, row.member

    later = later_rows(rows)
    delays_ns = _delays_ns([*own for own in later.values()], delays)
    for own in later.values():
        for (event, source, target), group in groupby(sorted(own, key=way), way):
            of_way = list(group)
            alone_ns = [delay_ns for row in of_way if (delay_ns := delays_ns[row]) != UNREACHABLE]
            yield EventWay(
                event=event,
                source=delays.endpoints[source],
                target=delays.endpoints[target],
                things=len(of_way),
                after_ms=round(median(row.after_ns for row in of_way) / MS, 3),
                network_ms=round(median(alone_ns) / MS, 3) if alone_ns else None,
            )


def _delays_ns(rows: Sequence[EventRow], delays: DelayMap) -> dict[EventRow, int]:
    """Return the network delay behind each log event in `rows`, for comparison with the event's measured latency.

    It is the one-way delay from the host that first logged the event's block to the host that logged the event.
    """
    # The delay map `delays` is read at the time when the row's key, such as a block hash, was first logged.
    found = {}
    # Look up the delays in time order, because each new instant is expensive.
    for row in sorted(rows, key=lambda row: row.at_ns - row.after_ns):
        snapshot = delays.at(max(0, row.at_ns - row.after_ns))
        found[row] = int(snapshot.delay_ns[row.first_member, row.member])
    return found
