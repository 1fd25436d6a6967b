"""Trace logs: a trace that was written down and read back shows an observer exactly what happened."""

from typing import Any

import msgspec
import numpy as np
import pytest

from quorbit.measure.digest import Digest
from quorbit.network.arrays import IntArray
from quorbit.node.process.trace_log import (
    DeliveredRecord,
    EnteredRecord,
    SentRecord,
    TraceLog,
    TraceRecord,
    record_decoder,
)
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.trace_observers import Observer, Trace
from quorbit.node.wire import Envelope
from quorbit.protocol import GENESIS, Block, BlockId, Height, Payload, Reason, ReplicaId, View, Vote
from quorbit.result.model import Result
from tests.logged import PROTOCOLS, Logs, Recorder, call, careless, crashes, logged

CRASHES = crashes((2, 0.5, 0.8), (3, 0.9, None), (0, 0.0, 0.3))
Run = tuple[str, Result, Logs]


@pytest.fixture(scope="module", params=PROTOCOLS)
def run(request: pytest.FixtureRequest) -> Run:
    """Crashes, a node that starts late, and signatures that do not verify; signing takes time."""
    compute = {"signatures": "modelled", "sign_us": 100, "verify_us": 50}
    return request.param, *logged(request.param, CRASHES, protocol_class=careless(request.param), compute=compute)


def records_of(logs: Logs, replica: int, protocol: str) -> list[TraceRecord]:
    return list(map(record_decoder(load_protocol(protocol).messages), logs.records[replica]))


def test_every_kind_of_event_happens_here(run: Run) -> None:
    """Else what follows would show nothing about it."""
    protocol, _, logs = run
    views = {"entered"} if protocol != "longest_chain" else set()
    assert {name for name, *_ in logs.calls} - views == {
        "sent", "proposed", "held", "adopted", "committed", "rejected", "stopped", "restarted",
    }  # fmt: skip
    assert views <= {name for name, *_ in logs.calls}
    sent = [event for event in logs.calls if event[0] == "sent"]
    # To all and to one, arriving and not.
    assert {event[3] is None for event in sent} == {True, False}


def test_what_is_read_back_is_what_happened_word_for_word(run: Run) -> None:
    protocol, _, logs = run
    for replica in range(4):
        recorder = Recorder()
        trace = Trace([recorder])
        for record in records_of(logs, replica, protocol):
            record.replay(trace, ReplicaId(replica))
        assert recorder.calls == logs.of(replica)
        assert len(recorder.calls) > 10


def test_in_the_order_in_which_it_happened_it_has_the_same_digest(run: Run) -> None:
    protocol, result, logs = run
    readers = [iter(records_of(logs, replica, protocol)) for replica in range(4)]
    digest = Digest(f"{logs.machine.setup.facts.name}/4".encode())
    trace = Trace([digest])
    for replica, (event, now_ns, *_) in zip(logs.order, logs.calls, strict=True):
        if event == "stopped":
            trace.stopped(now_ns, ReplicaId(replica))
        else:
            next(readers[replica]).replay(trace, ReplicaId(replica))
    assert digest.hexdigest() == result.digest
    assert all(next(reader, None) is None for reader in readers)


BLOCK = Block(GENESIS.id, Height(1), View(2**40), ReplicaId(1), Payload(2**62, 3, 2**40))
VOTE = Vote("vote", View(1), Height(1), BlockId(b"b" * 32), signature=b"s" * 64)
decode = record_decoder(load_protocol("hotstuff").messages)


def there_and_back(event: str, *details: Any) -> list[TraceRecord]:
    records: list[bytes] = []
    getattr(Trace([TraceLog(records.append)]), event)(*details)
    return list(map(decode, records))


@pytest.mark.parametrize(
    ("event", "details"),
    [
        ("sent", (2**60, Envelope(ReplicaId(1), VOTE), np.array([5, -3, 2**62]), 7)),
        ("sent", (5, Envelope(ReplicaId(1), VOTE, ReplicaId(0)), np.array([-1]), 4)),
        ("sent", (5, Envelope(ReplicaId(1), VOTE), np.array([], dtype=np.int64), 4)),
        ("sent", (5, Envelope(ReplicaId(1), VOTE, aggregated=4), np.array([5]), 4)),
        ("entered", (3, ReplicaId(1), View(2**60), True)),
        ("entered", (3, ReplicaId(1), View(0), False)),
        ("held", (3, ReplicaId(1), BLOCK)),
        ("adopted", (3, ReplicaId(1), GENESIS)),
        ("committed", (0, ReplicaId(1), BLOCK)),
        *(("rejected", (3, ReplicaId(1), ReplicaId(2), reason.name.lower())) for reason in Reason),
        ("restarted", (3, ReplicaId(1))),
    ],
)
def test_each_event_comes_back_as_it_was(event: str, details: tuple[Any, ...]) -> None:
    (record,) = there_and_back(event, *details)
    recorder = Recorder()
    record.replay(Trace([recorder]), ReplicaId(1))
    assert recorder.calls == [call(event, *details)]


def test_due_times_come_back_as_the_array_they_were() -> None:
    class Sizes(Observer):
        def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
            assert due_ns.dtype == np.int64
            seen.append(len(due_ns))

    seen: list[int] = []
    for due_ns in ([], [5, -3]):
        SentRecord(5, 4, None, tuple(due_ns), VOTE).replay(Trace([Sizes()]), ReplicaId(1))
    assert seen == [0, 2]


def test_what_only_real_time_has_to_say_comes_back_too_and_is_no_event() -> None:
    records: list[bytes] = []
    log = TraceLog(records.append)
    log.delivered(5, [0, 12, 2**40])
    log.entered(6, ReplicaId(1), View(1), False)
    log.delivered(7, [])
    read = list(map(decode, records))
    assert read == [
        DeliveredRecord(5, (0, 12, 2**40)),
        EnteredRecord(6, View(1), False),
        DeliveredRecord(7, ()),
    ]
    recorder = Recorder()
    for record in read:
        record.replay(Trace([recorder]), ReplicaId(1))
    assert recorder.calls == [call("entered", 6, 1, 1, False)]


def test_a_death_is_not_for_the_dead_to_write_down() -> None:
    assert there_and_back("stopped", 3, ReplicaId(1)) == []


@pytest.mark.parametrize(
    "record",
    [
        b"",
        b"\xc1",
        msgspec.msgpack.encode(None),
        msgspec.msgpack.encode([]),
        msgspec.msgpack.encode([9, 5]),
        msgspec.msgpack.encode([2, 5, "view", True]),
        msgspec.msgpack.encode([7, 5]) + b"\0",
        # A message that this protocol does not have, and one that proposes nothing.
        msgspec.msgpack.encode([0, 5, 5, None, [7], ["Mined", b""]]),
        msgspec.msgpack.encode([1, 5, VOTE]),
    ],
)
def test_what_no_log_writes_is_not_read(record: bytes) -> None:
    with pytest.raises(msgspec.DecodeError):
        decode(record)


def test_good_records_of_that_layout_are_read() -> None:
    """Else those above would show nothing."""
    assert decode(msgspec.msgpack.encode([2, 5, 3, True])) == EnteredRecord(5, View(3), True)
    assert decode(msgspec.msgpack.encode([0, 5, 4, None, [7], VOTE])) == SentRecord(5, 4, None, (7,), VOTE)
