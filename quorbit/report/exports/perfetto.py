"""Exports each replica's blocks and messages in the Trace Event Format, which ui.perfetto.dev opens.

Each replica is a "process" of the format, and each track a "thread". Slices on one thread must not overlap, so
overlapping blocks are spread over several threads. Source: Trace Event Format,
https://docs.google.com/document/d/1CvAClvFfyA5R-PhYUmn5OOQtYMH4h6I0nSsKchNAySU
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from itertools import count, groupby
from typing import Any, Final, NamedTuple

lazy from pyarrow import Table

from quorbit.network.arrays import SECOND_NS
from quorbit.report.number_format import counted_in, format_targets
lazy from quorbit.result.model import Result

TraceEvent = dict[str, Any]

_THREADS: Final = 1_000
"""Number of thread ids reserved per process. Viewers merge threads with equal ids, even across processes."""
_MESSAGES, _EVENTS, _BLOCKS = 1, 2, 100


class Slice(NamedTuple):
    """A named time interval on a track. An interval of zero length is shown as a marker."""

    begin_ns: int
    end_ns: int
    name: str
    about: Mapping[str, object]


def trace_of(result: Result) -> dict[str, Any]:
    """Build the JSON document of a run's trace: the names of all tracks, then the events in order of time."""
    names = [f"block {height} {block[:8]}" for height, block in _rows(result.blocks, "height", "block")]
    blocks, marks = _block_slices(result, names), _marks(result)
    network = result.replicas.num_rows
    titles = [f"replica {replica}, {at}" for replica, at in _rows(result.replicas, "replica", "endpoint")]
    events: list[TraceEvent] = []
    for process, title in enumerate([*titles, "network"]):
        events.append(_name("process", process, _MESSAGES, title))
        events += _tracks(process, _EVENTS, "events", marks[process])
        events += _tracks(process, _BLOCKS, "blocks", blocks[process])
    events += _tracks(network, _BLOCKS, "faults", _faults(result))
    events += _messages(result.messages, names)
    return {
        "displayTimeUnit": "ns",
        "otherData": {"title": result.scenario.title, "question": result.scenario.question, "digest": result.digest},
        "traceEvents": sorted(events, key=lambda event: event.get("ts", -1.0)),
    }


def _block_slices(result: Result, names: list[str]) -> Mapping[int, list[Slice]]:
    """Return the time intervals in which each replica held a block but had not yet committed it, keyed by replica.

    `names` has a label for each block. If a replica never committed a block, the interval has zero length.
    """
    about = [
        {"view": view, "proposer": proposer, "transactions": transactions}
        for view, proposer, transactions in _rows(result.blocks, "view", "proposer", "transactions")
    ]
    found = defaultdict[int, list[Slice]](list)
    for row, replica, held_ns, committed_ns in _rows(result.arrivals, "row", "replica", "held_ns", "committed_ns"):
        if held_ns is not None:
            fate = "" if committed_ns is not None else ", never committed"
            end_ns = held_ns if committed_ns is None else max(held_ns, committed_ns)
            found[replica].append(Slice(held_ns, end_ns, names[row] + fate, about[row]))
    return found


def _marks(result: Result) -> Mapping[int, list[Slice]]:
    """Return trace markers for events such as view changes and crashes, keyed by replica number.

    Events that belong to no replica, such as link changes, are stored under one extra key: the number of replicas.
    """
    found = defaultdict[int, list[Slice]](list)
    for at_ns, event, replica, view, links in _rows(result.events, "at_ns", "event", "replica", "view", "count"):
        about = {"view": view} if view is not None else {"links": links} if links is not None else {}
        found[result.replicas.num_rows if replica is None else replica].append(Slice(at_ns, at_ns, event, about))
    return found


def _faults(result: Result) -> Iterator[Slice]:
    for fault in result.faults:
        about = {
            "target": format_targets(fault.target, fault.during),
            "effect": counted_in(fault.effect.count, fault.effect.unit),
        }
        for begin_s, end_s in fault.times_s(result.engine.virtual_s):
            yield Slice(round(begin_s * SECOND_NS), round(end_s * SECOND_NS), fault.behaviour or fault.kind, about)


def _tracks(process: int, thread: int, name: str, slices: Iterable[Slice]) -> Iterator[TraceEvent]:
    """Yield the trace events that draw the time intervals `slices` on rows labelled `name` in the trace viewer.

    `process` and `thread` identify the first row. Intervals that overlap are spread over additional rows.
    """
    # The format calls a row a thread, and forbids overlaps within one. Each slice takes the first free thread.
    free_ns: list[int] = []
    for each in sorted(slices, key=lambda each: (each.begin_ns, each.end_ns)):
        lane = next((lane for lane, until_ns in enumerate(free_ns) if until_ns <= each.begin_ns), len(free_ns))
        if lane == len(free_ns):
            free_ns.append(0)
            yield _name("thread", process, thread + lane, name)
        free_ns[lane] = each.end_ns
        yield _event("X", process, thread + lane, each.begin_ns, each.name) | {
            "dur": (each.end_ns - each.begin_ns) / 1000,
            "args": each.about,
        }


def _messages(messages: Table, names: list[str]) -> Iterator[TraceEvent]:
    """Yield a marker for each message's send and for each of its arrivals, with arrows between them."""
    columns = "sender", "sent_ns", "kind", "view", "block", "bytes", "target", "due_ns"
    arrows = count(1)
    for process in sorted({*messages["sender"].to_pylist(), *messages["target"].to_pylist()}):
        yield _name("thread", process, _MESSAGES, "messages")
    # The rows of one message's recipients are adjacent.
    for (sender, sent_ns, kind, view, block, size), copies in groupby(_rows(messages, *columns), lambda row: row[:6]):
        about = {"view": view, "block": None if block is None else names[block], "bytes": size}
        arrived = [(next(arrows), target, due_ns) for *_, target, due_ns in copies if due_ns is not None]
        yield _mark(sender, sent_ns, f"sends {kind}", about)
        # An arrow attaches to the most recent marker.
        for arrow, _, _ in arrived:
            yield _event("s", sender, _MESSAGES, sent_ns, kind) | {"cat": "message", "id": arrow}
        for arrow, target, due_ns in arrived:
            yield _mark(target, due_ns, f"gets {kind}", {"from": sender, "block": about["block"]})
            yield _event("f", target, _MESSAGES, due_ns, kind) | {"cat": "message", "id": arrow, "bp": "e"}


def _mark(process: int, at_ns: int, name: str, about: Mapping[str, object]) -> TraceEvent:
    return _event("X", process, _MESSAGES, at_ns, name) | {"dur": 0.0, "args": about}


def _event(phase: str, process: int, thread: int, at_ns: int, name: str) -> TraceEvent:
    """Return the fields common to all trace events. The format's times are in microseconds."""
    return {"ph": phase, "pid": process, "tid": process * _THREADS + thread, "ts": at_ns / 1000, "name": name}


def _name(what: str, process: int, thread: int, name: str) -> TraceEvent:
    """Return the metadata event that names a process or a thread."""
    event = _event("M", process, thread, 0, f"{what}_name") | {"args": {"name": name}}
    del event["ts"]
    return event


def _rows(table: Table, *columns: str) -> Iterator[tuple[Any, ...]]:
    return zip(*(table[column].to_pylist() for column in columns), strict=True)
