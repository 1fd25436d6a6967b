"""What nodes hand in, put together: pieces in any order, deaths where they belong, one trace as it happened."""

import random
import zlib
from itertools import pairwise
from typing import Any

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorbit.launch import collect
from quorbit.launch.collect import ReportAssembler, Undelivered, block_log_so_far, replay, undelivered, with_stops
from quorbit.measure.block_log import NOT_YET, BlockLog
from quorbit.node.process.frame_types import Piece
from quorbit.node.process.hosted_replica import NodeReport
from quorbit.node.process.node_counters import NodeCounters, encode_counters
from quorbit.node.process.trace_log import (
    CommittedRecord,
    DeliveredRecord,
    EnteredRecord,
    HeldRecord,
    ProposedRecord,
    RestartedRecord,
    SentRecord,
    StoppedRecord,
    TraceLog,
    TraceRecord,
    record_decoder,
)
from quorbit.node.protocol_registry import load_protocol
from quorbit.node.trace_observers import Trace
from quorbit.protocol import (
    GENESIS,
    Block,
    BlockId,
    Height,
    Payload,
    Proposal,
    QuorumCertificate,
    ReplicaId,
    View,
    Vote,
)
from quorbit.result.model import Result
from tests.logged import DURATION_S, PROTOCOLS, Logs, Recorder, call, careless, crashes, logged

ME = ReplicaId(2)
HAND_IN = NodeReport(
    [b"one", b"two", b""], [encode_counters(NodeCounters(resent=3)), encode_counters(NodeCounters(verifications=1))]
)


def pieces(hand_in: NodeReport, size: int) -> list[Piece]:
    data = zlib.compress(msgspec.msgpack.encode(hand_in))
    count = -(-len(data) // size)
    return [Piece(index, count, data[index * size : (index + 1) * size]) for index in range(count)]


def collected(hand_in: NodeReport) -> ReportAssembler:
    collection = ReportAssembler()
    (whole,) = pieces(hand_in, 1 << 30)
    assert collection.add(whole)
    return collection


# -- pieces ------------------------------------------------------------------------------------------------------


@given(size=st.integers(1, 60), seed=st.integers(0, 1000))
@settings(max_examples=50)
def test_pieces_may_come_in_any_order_and_more_than_once(size: int, seed: int) -> None:
    rng, all_pieces = random.Random(seed), pieces(HAND_IN, size)
    coming = all_pieces + rng.choices(all_pieces, k=5)
    rng.shuffle(coming)
    collection, had = ReportAssembler(), set[int]()
    for piece in coming:
        news = piece.index not in had and had | {piece.index} == set(range(len(all_pieces)))
        had.add(piece.index)
        assert collection.add(piece) == news
        assert collection.node_report == (HAND_IN if len(had) == len(all_pieces) else None)


@pytest.mark.parametrize(("index", "count"), [(-1, 2), (2, 2), (3, 2), (0, 0), (0, -1), (10**9, 2)])
def test_a_piece_that_is_none_is_passed_over(index: int, count: int) -> None:
    collection = ReportAssembler()
    one, *others = pieces(HAND_IN, 30)
    assert not collection.add(one)
    assert not collection.add(Piece(index, count, b"junk"))
    assert [collection.add(piece) for piece in others] == [False] * (len(others) - 1) + [True]
    assert collection.node_report == HAND_IN


def test_what_comes_after_the_last_piece_changes_nothing() -> None:
    collection = collected(HAND_IN)
    (another,) = pieces(NodeReport([b"another"], []), 1 << 30)
    assert not collection.add(another)
    assert collection.node_report == HAND_IN


@pytest.mark.parametrize(
    "junk",
    [
        [Piece(0, 1, b"junk")],
        [Piece(0, 1, zlib.compress(b"junk"))],
        [Piece(0, 1, zlib.compress(msgspec.msgpack.encode([["text"], []])))],
        [Piece(0, 1, zlib.compress(msgspec.msgpack.encode(HAND_IN))[:-8])],
        [Piece(0, 1, b"")],
        [Piece(0, 3, b"a"), Piece(5, 9, b"b"), Piece(1, 3, b"c"), Piece(2, 3, b"d")],
    ],
)
def test_what_cannot_be_read_is_dropped_and_may_be_handed_in_again(junk: list[Piece]) -> None:
    collection = ReportAssembler()
    assert [collection.add(piece) for piece in junk] == [False] * len(junk)
    assert collection.node_report is None
    good = pieces(HAND_IN, 30)
    assert [collection.add(piece) for piece in good] == [False] * (len(good) - 1) + [True]
    assert collection.node_report == HAND_IN


def test_more_than_any_node_has_to_say_is_not_unpacked(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(collect, "MOST_BYTES", len(msgspec.msgpack.encode(HAND_IN)) - 1)
    collection = ReportAssembler()
    for piece in pieces(HAND_IN, 30):
        assert not collection.add(piece)
    assert collection.node_report is None


@given(old=st.sets(st.integers(0, 20)), more=st.booleans(), size=st.integers(5, 40))
@settings(max_examples=50)
def test_pieces_of_two_incarnations_do_not_stay_mixed_up(old: set[int], more: bool, size: int) -> None:
    """Killed while it handed in, and started again: what it hands in then is longer, or, packed, shorter."""
    one, other = NodeReport([b"1" * 40, b"two"], []), NodeReport([b"1" * 40, b"two", b"three", bytes(range(60))], [])
    before, after = (one, other) if more else (other, one)
    collection, early = ReportAssembler(), pieces(before, size)
    for index in sorted(old)[: len(early) - 1]:
        if index < len(early):
            collection.add(early[index])
    # It hands in until it is told that all has come.
    for _ in range(2):
        if any(collection.add(piece) for piece in pieces(after, size)):
            break
    assert collection.node_report == after


def test_a_node_that_has_not_handed_in_has_no_trace_and_no_accounts() -> None:
    collection = ReportAssembler()
    assert (collection.accounts(), collection.records(record_decoder([Vote]))) == ([], [])


def test_the_accounts_are_those_of_all_its_incarnations() -> None:
    assert collected(HAND_IN).accounts() == [NodeCounters(resent=3), NodeCounters(verifications=1)]


def test_times_never_run_backwards_in_a_nodes_trace() -> None:
    """A node that was killed while its modelled CPU ran ahead may start again a little before."""
    records: list[bytes] = []
    log = TraceLog(records.append)
    log.entered(10, ME, View(1), False)
    log.entered(30, ME, View(2), False)
    log.restarted(20, ME)
    log.entered(25, ME, View(3), False)
    log.entered(40, ME, View(4), False)
    assert collected(NodeReport(records, [])).records(record_decoder([Vote])) == [
        EnteredRecord(10, View(1), False),
        EnteredRecord(30, View(2), False),
        RestartedRecord(30),
        EnteredRecord(30, View(3), False),
        EnteredRecord(40, View(4), False),
    ]


# -- deaths ------------------------------------------------------------------------------------------------------


def life(*events: int | str) -> list[TraceRecord]:
    """Records by their times; a time as text is a restart."""
    return [
        RestartedRecord(int(event)) if isinstance(event, str) else EnteredRecord(event, View(1), False)
        for event in events
    ]


def written(records: list[TraceRecord]) -> str:
    """Times, with + for a start and - for a death."""
    signs: dict[type[TraceRecord], str] = {RestartedRecord: "+", StoppedRecord: "-", EnteredRecord: ""}
    return " ".join(f"{signs[type(record)]}{record.now_ns}" for record in records)


def alive(records: list[TraceRecord]) -> list[TraceRecord]:
    """What a node has written down itself."""
    return [record for record in records if not isinstance(record, StoppedRecord)]


@pytest.mark.parametrize(
    ("events", "stops_ns", "expected"),
    [
        (life(), [], ""),
        (life(10, 20), [], "10 20"),
        # Watched: it was dead when it was found dead.
        (life(10, 20, "50", 60), [30], "10 20 -30 +50 60"),
        (life(10, 20, "50", 60, "90"), [30, 70], "10 20 -30 +50 60 -70 +90"),
        (life(10, 20, "50", 60, "90"), [70, 30], "10 20 -30 +50 60 -70 +90"),
        # It was found dead before the time of what it did last, for its clock ran ahead.
        (life(10, 40, "50", 60), [30], "10 40 -40 +50 60"),
        (life(10, 20, "50"), [50], "10 20 -50 +50"),
        # For good, or before it had done anything.
        (life(10, 20), [30], "10 20 -30"),
        (life(10, 20), [15], "10 20 -20"),
        (life(), [30], "-30"),
        (life("50", 60), [0], "-0 +50 60"),
        (life("50", 60), [0, 55], "-0 +50 60 -60"),
        # Dead again before it had begun again.
        (life(10, "50", 60), [20, 30], "10 -20 -30 +50 60"),
        # Unwatched: dead since the last thing it did.
        (life(10, 20, "50", 60), [], "10 20 -20 +50 60"),
        (life(10, 20, "50", 60, "90", 95), [], "10 20 -20 +50 60 -60 +90 95"),
        (life(10, "50", "80"), [], "10 -10 +50 -50 +80"),
        (life("50", 60), [], "-0 +50 60"),
        (life("0", 60), [], "-0 +0 60"),
        # Watched the second time only, and the first time only.
        (life(10, "50", 60, "90"), [70], "10 -10 +50 60 -70 +90"),
        (life(10, "50", 60, "90"), [30], "10 -30 +50 60 -60 +90"),
    ],
)
def test_a_death_stands_where_it_belongs(events: list[TraceRecord], stops_ns: list[int], expected: str) -> None:
    whole = with_stops(events, stops_ns)
    assert written(whole) == expected
    assert alive(whole) == events


@pytest.mark.validate
@given(
    gaps=st.lists(st.tuples(st.integers(0, 5), st.booleans()), max_size=30),
    stops_ns=st.lists(st.integers(0, 80), max_size=8),
)
@settings(max_examples=200)
def test_however_it_died_time_goes_on_and_every_new_start_follows_a_death(
    gaps: list[tuple[int, bool]], stops_ns: list[int]
) -> None:
    now_ns, events = 0, []
    for gap, restarts in gaps:
        now_ns += gap
        events += life(str(now_ns) if restarts else now_ns)
    whole = with_stops(events, stops_ns)
    assert alive(whole) == events
    times_ns = [record.now_ns for record in whole]
    assert times_ns == sorted(times_ns)
    for before, record in pairwise([EnteredRecord(0, View(0), False), *whole]):
        assert not isinstance(record, RestartedRecord) or isinstance(before, StoppedRecord)
    assert sum(isinstance(record, StoppedRecord) for record in whole) >= len(stops_ns)


# -- one trace ---------------------------------------------------------------------------------------------------

CRASHES = crashes((2, 0.7071, 0.9093), (3, 0.0, 0.1049), (3, 1.2037, None))
"""At instants at which nothing else happens."""
END_NS = round(DURATION_S * 1e9)
Run = tuple[Result, Logs, dict[ReplicaId, list[TraceRecord]]]


@pytest.fixture(scope="module", params=PROTOCOLS)
def run(request: pytest.FixtureRequest) -> Run:
    """A run in virtual time, and the traces of its nodes with their deaths."""
    protocol = request.param
    result, logs = logged(protocol, CRASHES, protocol_class=careless(protocol))
    decode = record_decoder(load_protocol(protocol).messages)
    traces = {
        replica: with_stops(collected(NodeReport(logs.records[replica], [])).records(decode), logs.stops_ns[replica])
        for replica in map(ReplicaId, range(4))
    }
    return result, logs, traces


def summary(block_log: BlockLog) -> dict[str, Any]:
    """All that a block log knows, block by block."""
    columns = (block_log.proposed_ns, block_log.held_ns, block_log.committed_ns, block_log.base)
    return {
        "blocks": {
            block.id: (block, *(column[row].tolist() for column in columns))
            for row, block in enumerate(block_log.blocks)
        },
        "order": [block_log.proposed_ns[row] for row in range(len(block_log.blocks))],
        "messages": block_log.messages,
        "bytes": block_log.bytes,
        "views": block_log.views,
        "view changes": block_log.view_changes_ns,
        "fetches": sorted(block_log.fetches_ns),
        "reorganised": block_log.max_reorg_depth,
        "commits": block_log.commits,
        "rejections": block_log.rejections,
        "up": [block_log.up_within(at_ns, at_ns + 10**7).tolist() for at_ns in range(0, 15 * 10**8, 10**7)],
    }


def test_replayed_a_run_makes_the_same_block_log(run: Run) -> None:
    _, logs, traces = run
    block_log = BlockLog(4)
    replay(traces, Trace([block_log]))
    assert summary(block_log) == summary(logs.machine.watch.block_log)
    assert block_log.commits > 10
    assert (block_log.held_ns == NOT_YET).any()
    assert block_log.rejections


def test_replayed_each_replicas_events_and_their_times_are_the_same(run: Run) -> None:
    _, logs, traces = run
    recorder = Recorder()
    replay(traces, Trace([recorder]))
    assert [event[1] for event in recorder.calls] == sorted(event[1] for event in logs.calls)
    # At one instant the order may be another; nothing else is.
    assert sorted(map(repr, recorder.calls)) == sorted(map(repr, logs.calls))


def due_at(traces: dict[ReplicaId, list[TraceRecord]], receiver: ReplicaId) -> list[int]:
    """When messages were due at one node."""
    due_ns = []
    for sender, trace in traces.items():
        for record in trace:
            if isinstance(record, SentRecord) and sender != receiver:
                others = [member for member in range(4) if member != sender]
                if record.to in (None, receiver):
                    due_ns.append(record.due_ns[others.index(receiver) if record.to is None else 0])
    return due_ns


def handing_over(trace: list[TraceRecord], due_ns: list[int]) -> list[TraceRecord]:
    """A node's trace with what was handed over in each of its lives, written down as it died or ended."""
    whole: list[TraceRecord] = []
    began_ns: int | None = 0
    for record in [*trace, StoppedRecord(END_NS + 1)]:
        if isinstance(record, StoppedRecord) and began_ns is not None:
            handed = [0 for at_ns in due_ns if began_ns <= at_ns < record.now_ns]
            whole.append(DeliveredRecord(whole[-1].now_ns if whole else 0, tuple(handed)))
            began_ns = None
        elif isinstance(record, RestartedRecord):
            began_ns = record.now_ns
        whole.append(record)
    return whole[:-1]


def but_one(trace: list[TraceRecord], handed: int) -> list[TraceRecord]:
    """The trace as if one message of those handed over in some life had not been."""
    at, record = [(place, record) for place, record in enumerate(trace) if isinstance(record, DeliveredRecord)][handed]
    return [*trace[:at], DeliveredRecord(record.now_ns, record.lateness_us[1:]), *trace[at + 1 :]]


def test_what_was_due_and_not_handed_over_is_counted(run: Run) -> None:
    """At nodes that were down, as the hosts of the virtual run counted it themselves; at others there is none."""
    result, _, traces = run
    handed = {replica: handing_over(trace, due_at(traces, replica)) for replica, trace in traces.items()}
    down = result.to_dict()["network"]["drops"]["receiver_down"]
    assert down > 5
    assert undelivered(handed, END_NS) == Undelivered(missing=0, down=down)
    for replica in map(ReplicaId, range(3)):
        assert undelivered({**handed, replica: but_one(handed[replica], -1)}, END_NS) == Undelivered(
            missing=1, down=down
        )
    # What was on its way to a node that died is not held against anybody; node 3 has no last life.
    for dying, life_of_it in ((ReplicaId(2), 0), (ReplicaId(3), -1)):
        assert undelivered({**handed, dying: but_one(handed[dying], life_of_it)}, END_NS) == Undelivered(0, down)


def block(height: int) -> Block:
    return Block(GENESIS.id, Height(height), View(height), ReplicaId(0), Payload(0, 0, 0))


def proposal(height: int) -> Proposal:
    return Proposal(block(height), QuorumCertificate(View(0), (), (), "vote", Height(0), GENESIS.id))


def test_at_one_instant_blocks_are_proposed_parents_first_before_anybody_holds_them() -> None:
    zero, one, two = map(ReplicaId, range(3))
    traces: dict[ReplicaId, list[TraceRecord]] = {
        zero: [HeldRecord(5, block(1)), ProposedRecord(5, proposal(3))],
        one: [EnteredRecord(4, View(1), False), EnteredRecord(5, View(2), False), ProposedRecord(5, proposal(2))],
        two: [ProposedRecord(5, proposal(1)), CommittedRecord(6, block(1))],
    }
    recorder = Recorder()
    replay(traces, Trace([recorder]))
    assert recorder.calls == [
        call("entered", 4, 1, 1, False),
        call("proposed", 5, 2, block(1), proposal(1)),
        call("proposed", 5, 1, block(2), proposal(2)),
        call("proposed", 5, 0, block(3), proposal(3)),
        call("held", 5, 0, block(1)),
        call("entered", 5, 1, 2, False),
        call("committed", 6, 2, block(1)),
    ]


def test_how_late_things_were_is_nobodys_business_but_the_launchers() -> None:
    recorder = Recorder()
    records = [DeliveredRecord(3, (1, 2)), EnteredRecord(4, View(1), False), DeliveredRecord(5, ())]
    replay({ME: records}, Trace([recorder]))
    assert recorder.calls == [call("entered", 4, ME, 1, False)]


VOTE = Vote("vote", View(1), Height(1), BlockId(b""))


def did(now_ns: int) -> TraceRecord:
    """Anything but dying and starting."""
    return EnteredRecord(now_ns, View(1), False)


def handed(now_ns: int, count: int) -> TraceRecord:
    """So many messages, none of them late."""
    return DeliveredRecord(now_ns, (0,) * count)


@pytest.mark.parametrize(
    ("trace", "expected"),
    [
        # Up all the time: what is due by the end, and what is due never is not.
        ([], Undelivered(7, 0)),
        ([handed(39, 3)], Undelivered(4, 0)),
        ([handed(20, 3), handed(39, 4)], Undelivered(0, 0)),
        # Late for one life and early for another.
        ([handed(39, 9)], Undelivered(0, 0)),
        # A window holds its beginning and not its end; who is dead twice in a row is down once.
        ([did(9), StoppedRecord(10), StoppedRecord(12), RestartedRecord(20)], Undelivered(4, 2)),
        ([did(9), StoppedRecord(10), RestartedRecord(20), handed(39, 3)], Undelivered(1, 2)),
        # What was due before its death is not asked for, handed over or not.
        ([handed(9, 1), StoppedRecord(19), RestartedRecord(20), handed(39, 3)], Undelivered(1, 1)),
        ([did(8), StoppedRecord(19), RestartedRecord(20), handed(39, 4)], Undelivered(0, 1)),
        # Down for good, and twice.
        ([did(9), StoppedRecord(10), RestartedRecord(20), did(25), StoppedRecord(30)], Undelivered(0, 4)),
        # Never there.
        ([StoppedRecord(0)], Undelivered(0, 7)),
        ([StoppedRecord(0), RestartedRecord(20)], Undelivered(4, 3)),
    ],
)
def test_a_message_was_due_at_a_node_that_was_up_or_down_or_dying(
    trace: list[TraceRecord], expected: Undelivered
) -> None:
    one, other = ReplicaId(0), ReplicaId(1)
    sent = [SentRecord(1, 1, other, (due_ns,), VOTE) for due_ns in (9, 10, 19, 20, 25, 30, 39, 40, -1)]
    assert undelivered({one: sent, other: trace}, 39) == expected


def test_who_proposes_at_once_when_it_is_back_was_up_when_it_proposed() -> None:
    trace = [StoppedRecord(0), RestartedRecord(5), ProposedRecord(5, proposal(1))]
    block_log = BlockLog(2)
    replay({ReplicaId(0): trace, ReplicaId(1): []}, Trace([block_log]))
    assert block_log.base.tolist() == [[True, True]]


def test_what_was_due_at_the_very_instant_of_a_death_is_counted_once() -> None:
    """As after an unwatched death, which stands at the last thing that the node did."""
    one, other = ReplicaId(0), ReplicaId(1)
    trace = [HeldRecord(10, GENESIS), StoppedRecord(10), RestartedRecord(20)]
    assert undelivered({one: [SentRecord(1, 1, other, (10,), VOTE)], other: trace}, 39) == Undelivered(0, down=1)


def test_when_lateness_was_written_down_dates_nothing_else() -> None:
    """A late node proposes at 5 what others hold at 7, and has written down by then that the wall stands at 90."""
    records: list[bytes] = []
    log = TraceLog(records.append)
    log.delivered(90, [85])
    log.entered(5, ReplicaId(1), View(1), False)
    read = collected(NodeReport(records, [])).records(record_decoder([Vote]))
    assert read == [DeliveredRecord(0, (85,)), EnteredRecord(5, View(1), False)]


def test_of_a_run_that_goes_on_there_is_a_block_log_of_what_nodes_have_told() -> None:
    """Replica 0 has not spoken yet: its blocks are unknown, whatever others say of them."""
    result, logs = logged("hotstuff")
    decode = record_decoder(load_protocol("hotstuff").messages)
    whole, early = (block_log_so_far(records, decode) for records in (logs.records, [[], *logs.records[1:]]))
    assert whole.held_ns.ravel().tolist() == result.arrivals["held_ns"].fill_null(NOT_YET).to_pylist()
    assert whole.committed_ns.ravel().tolist() == result.arrivals["committed_ns"].fill_null(NOT_YET).to_pylist()
    assert early.blocks == [block for block in whole.blocks if block.proposer != 0] != []
    rows = [whole.row(block.id) for block in early.blocks]
    assert (early.held_ns[:, 1:] == whole.held_ns[rows, 1:]).all()
    assert (early.held_ns[:, 0] == NOT_YET).all()
