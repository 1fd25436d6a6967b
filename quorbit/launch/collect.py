"""Merge the event traces that node processes report into one ordered trace, for the observers that simulations use."""

import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from copy import replace
from itertools import takewhile
from typing import NamedTuple

import msgspec
import numpy as np

from quorbit.consensus.messages import Message, UnsentProposal
from quorbit.consensus.types import ReplicaId
from quorbit.measure.block_log import BlockLog
from quorbit.network.bus import Directions
from quorbit.network.delivery.channel import Drop
from quorbit.network.transport.rolling_channel import HELD
from quorbit.node.process.frame_types import UNDECODABLE, Piece, TraceCopy
from quorbit.node.process.hosted_replica import NodeReport
from quorbit.node.process.node_counters import NodeCounters, decode_counters
from quorbit.node.process.trace_log import (
    CarriedRecord,
    CommittedRecord,
    CopiesRecord,
    DeliveredRecord,
    HeldRecord,
    ProposedRecord,
    ReceivedRecord,
    ReleasedRecord,
    RestartedRecord,
    SentRecord,
    SharedRecord,
    StoppedRecord,
    TraceRecord,
    TransactionRecord,
)
from quorbit.node.trace_observers import Trace
from quorbit.node.transactions.client_mempools import Lanes
from quorbit.node.wire import Envelope

MOST_BYTES = 1 << 30
"""Limit on the decompressed size of a node's report. Real reports are far smaller."""
_decode = msgspec.msgpack.Decoder(NodeReport).decode


class ReportAssembler:
    """Puts one node's report together from the pieces in which it arrives."""

    def __init__(self) -> None:
        self._pieces: dict[int, bytes] = {}
        self.node_report: NodeReport | None = None
        self.copy = NodeReport(records=[], counters=[])
        """What a node that the user has started has sent of its trace during the run."""

    def add_copy(self, copy: TraceCopy) -> None:
        self.copy.records.extend(copy.records)
        if copy.counters:
            self.copy.counters[:] = copy.counters

    def add(self, piece: Piece) -> bool:
        """Add a piece of the report, and return whether it completes the report. Duplicates are harmless."""
        if self.node_report is not None or not 0 <= piece.index < piece.count:
            return False
        # A restarted node may send its report in fewer pieces.
        self._pieces = {index: data for index, data in self._pieces.items() if index < piece.count}
        self._pieces[piece.index] = piece.data
        if len(self._pieces) < piece.count:
            return False
        data = b"".join(self._pieces[index] for index in range(piece.count))
        self._pieces.clear()
        try:
            self.node_report = _decode(zlib.decompressobj().decompress(data, MOST_BYTES))
        except (zlib.error, *UNDECODABLE):
            # The node may send it again.
            return False
        return True

    def accounts(self) -> list[NodeCounters]:
        """Return the node's counters, one entry for each time that it was started."""
        if self.node_report is None:
            return []
        return [decode_counters(counters) for counters in self.node_report.counters]

    def records(self, decode: Callable[[bytes], TraceRecord]) -> list[TraceRecord]:
        """Return the node's trace records, each decoded with `decode`. Errors from `decode` are not caught.

        The timestamps of the replica's events are adjusted so that they never decrease.
        """
        if self.node_report is None:
            return []
        records: list[TraceRecord] = []
        latest_ns = 0
        decoded = list(map(decode, self.node_report.records))
        for record in _with_released_copies(decoded):
            if isinstance(record, CarriedRecord | CopiesRecord | ReceivedRecord | SharedRecord | TransactionRecord):
                # Gossip and mempools work outside the replica, so a late node may record them ahead of its events.
                records.append(record)
                continue
            if isinstance(record, ProposedRecord) and isinstance(record.message, UnsentProposal):
                # A miner whose CPU was busy reports a block with the earlier time at which it was found.
                latest_ns = max(latest_ns, record.now_ns)
                records.append(record)
                continue
            if not isinstance(record, DeliveredRecord):
                # Delivery records have wall-clock times, which may be ahead of a late node's other events.
                latest_ns = max(latest_ns, record.now_ns)
            records.append(record if record.now_ns == latest_ns else replace(record, now_ns=latest_ns))
        return records


def _with_released_copies(records: Sequence[TraceRecord]) -> list[TraceRecord]:
    """Fill in the due times of held copies, and leave out the `ReleasedRecord`s that supply them.

    A copy whose due time was unknown when it was sent has a code in its place, such as -1000. A later `ReleasedRecord`
    with that code has the time. A copy that was never released has found no route.
    """
    released_ns: dict[int, int] = {}
    found: list[TraceRecord] = []
    # Backwards, so that each copy gets the next release of its code: a restarted node uses the same codes again.
    for record in reversed(records):
        if isinstance(record, ReleasedRecord):
            released_ns[record.code] = record.due_ns
        elif isinstance(record, SentRecord | CarriedRecord | CopiesRecord) and min(record.due_ns, default=0) <= HELD:
            due_ns = [released_ns.pop(each, int(Drop.NO_ROUTE)) if each <= HELD else each for each in record.due_ns]
            found.append(replace(record, due_ns=tuple(due_ns)))  # type: ignore[arg-type]
        else:
            found.append(record)
    return found[::-1]


def with_stops(records: Sequence[TraceRecord], stops_ns: Iterable[int]) -> list[TraceRecord]:
    """Return a node's event `records` with a `StoppedRecord` inserted for each time that the node died.

    `stops_ns` lists the known times of death. A restart without a known death before it also gets such a record.
    """
    unplaced = sorted(stops_ns, reverse=True)  # `pop` takes the earliest
    whole: list[TraceRecord] = []

    def stop(at_ns: int) -> None:
        """Add a stop at `at_ns`, or at the time of the previous record if that is later."""
        previous_ns = whole[-1].now_ns if whole else 0
        whole.append(StoppedRecord(max(at_ns, previous_ns)))

    for record in records:
        if isinstance(record, RestartedRecord):
            while unplaced and unplaced[-1] <= record.now_ns:
                stop(unplaced.pop())
            follows_stop = bool(whole) and isinstance(whole[-1], StoppedRecord)
            if not follows_stop:
                # Nobody noticed this death: date it at the previous record, or at time 0 if there is none.
                stop(0)
        whole.append(record)
    while unplaced:
        stop(unplaced.pop())
    return whole


def cut_trace(records: Sequence[TraceRecord], end_ns: int) -> list[TraceRecord]:
    """Return a node's trace `records` up to the time `end_ns`."""
    kept = [record for record in records if record.now_ns <= end_ns]
    # Deliveries are recorded in batches, so the next batch may begin with deliveries before the end.
    later = next((each for each in records[len(kept) :] if isinstance(each, DeliveredRecord)), None)
    return kept if later is None else [*kept, replace(later, now_ns=end_ns)]


class Undelivered(NamedTuple):
    """Counts of the messages that should have arrived by the end of a run, but that no node reported as delivered."""

    missing: int
    """Messages due at nodes that were up from then to the end, and never handed over."""
    down: int
    """Messages due at nodes that were down."""


def undelivered(traces: Mapping[ReplicaId, Sequence[TraceRecord]], end_ns: int) -> Undelivered:
    """Count the messages that were due by `end_ns` but that their receivers did not report as delivered.

    Messages that were due while their receiver was down are counted separately from those that went missing.
    """
    messages_ns, control_ns = _due_times(traces, end_ns)
    missing = down = 0
    for replica, records in traces.items():
        due_ns = np.array(messages_ns[replica], dtype=np.int64)
        up_since_ns = 0
        for stopped_ns, restarted_ns in downtimes(records):
            up_since_ns = end_ns + 1 if restarted_ns is None else restarted_ns
            is_due_while_down = (stopped_ns <= due_ns) & (due_ns < up_since_ns)
            down += int(is_due_while_down.sum())
        # Announcements and requests of gossip can go missing, but a replica that is down loses no message with them.
        all_due_ns = np.append(due_ns, np.array(control_ns[replica], dtype=np.int64))
        # Count from the last restart only, because a crash can lose the records of earlier deliveries.
        expected = int((all_due_ns >= up_since_ns).sum())
        delivered = sum(
            len(record.lateness_us) for record in _records_since_restart(records) if isinstance(record, DeliveredRecord)
        )
        missing += max(0, expected - delivered)
    return Undelivered(missing=missing, down=down)


def _due_times(
    traces: Mapping[ReplicaId, Sequence[TraceRecord]], end_ns: int
) -> tuple[dict[int, list[int]], dict[int, list[int]]]:
    """Return the due times up to `end_ns` by receiver: of messages, and of gossip's announcements and requests."""
    directions = Directions(len(traces))
    messages_ns: dict[int, list[int]] = {replica: [] for replica in traces}
    control_ns: dict[int, list[int]] = {replica: [] for replica in traces}
    for sender, records in traces.items():
        for record in records:
            if not isinstance(record, SentRecord | CarriedRecord | CopiesRecord):
                continue
            is_control = isinstance(record, CopiesRecord) and not record.full
            by_receiver = control_ns if is_control else messages_ns
            for target, due_ns in zip(_targets(record, sender, directions), record.due_ns, strict=True):
                if 0 <= due_ns <= end_ns:  # a dropped copy has a negative time
                    by_receiver[target].append(due_ns)
    return messages_ns, control_ns


def _targets(
    record: SentRecord[Message] | CarriedRecord | CopiesRecord, sender: int, directions: Directions
) -> Sequence[int]:
    """Return the receivers of the sent message in `record`, expanding a broadcast into a list of replicas."""
    if isinstance(record, CopiesRecord):
        return record.targets
    if isinstance(record, SentRecord) and record.targets:
        return record.targets
    targets: list[int] = directions.targets(sender, record.to).tolist()
    return targets


def downtimes(records: Sequence[TraceRecord]) -> Iterator[tuple[int, int | None]]:
    """Yield (stop time, restart time) in ns for each period in which a node was down, given its trace `records`.

    If the node stayed down to the end, the restart time is None.
    """
    stopped_ns: int | None = None
    for record in records:
        if isinstance(record, StoppedRecord):
            if stopped_ns is None:  # of several stops in a row, the first counts
                stopped_ns = record.now_ns
        elif isinstance(record, RestartedRecord) and stopped_ns is not None:
            yield stopped_ns, record.now_ns
            stopped_ns = None
    if stopped_ns is not None:
        yield stopped_ns, None


def _records_since_restart(records: Sequence[TraceRecord]) -> Iterator[TraceRecord]:
    """Yield a node's records since its last stop or restart, latest first."""
    return takewhile(lambda record: not isinstance(record, StoppedRecord | RestartedRecord), reversed(records))


def replay(
    traces: Mapping[ReplicaId, Sequence[TraceRecord]],
    trace: Trace,
    count_copies: Callable[[ReplicaId, CopiesRecord], None] = lambda sender, record: None,
    lanes: Lanes | None = None,
) -> None:
    """Merge the nodes' event logs (`traces`) in time order, and pass each event to the observers in `trace`.

    Records of gossip transmissions go to the callback `count_copies` instead. Transactions that replicas received from
    their peers are noted in the mempools, `lanes`.
    """
    ordered = sorted(
        (record.now_ns, _precedence(record), replica, number)
        for replica, records in traces.items()
        for number, record in enumerate(records)
    )
    # Observers recognise an arriving message by its envelope. The key is (sender, signature, receiver), where the
    # receiver None stands for any.
    envelopes: dict[tuple[ReplicaId, bytes, ReplicaId | None], Envelope] = {}
    for _, _, replica, number in ordered:
        record = traces[replica][number]
        if isinstance(record, CopiesRecord):
            count_copies(replica, record)
        elif isinstance(record, SharedRecord) and lanes is not None:
            for lane, first, end in record.batches:
                lanes.known(replica, lane).add(first, end)
        elif isinstance(record, SentRecord) and trace.observes_received:
            signature = record.message.signature
            sent = record.replay_envelope(trace, replica)
            envelopes[replica, signature, record.to] = sent
            # Gossip takes an attacker's proposal to replicas to which it was not addressed.
            envelopes.setdefault((replica, signature, None), sent)
        elif isinstance(record, ReceivedRecord):
            arrived = envelopes.get((record.sender, record.signature, replica))
            if arrived is None:
                arrived = envelopes.get((record.sender, record.signature, None))
            if arrived is not None:
                trace.received(record.due_ns, replica, arrived)
        else:
            record.replay(trace, replica)


def block_log_so_far(blocks: Sequence[Sequence[bytes]], decode: Callable[[bytes], TraceRecord]) -> BlockLog:
    """Build the `BlockLog` of a run in progress, from the encoded block events that each replica has reported."""
    # Nodes report at different times, so records about a block are skipped until its proposal has been reported.
    traces = {ReplicaId(replica): list(map(decode, tuple(records))) for replica, records in enumerate(blocks)}
    proposed = {each.block.id for records in traces.values() for each in records if isinstance(each, ProposedRecord)}
    known = {
        replica: [
            each
            for each in records
            if isinstance(each, ProposedRecord | HeldRecord | CommittedRecord) and each.block.id in proposed
        ]
        for replica, records in traces.items()
    }
    block_log = BlockLog(len(blocks))
    replay(known, Trace([block_log]))
    return block_log


def _precedence(record: TraceRecord) -> tuple[int, int]:
    """Return the sort key for simultaneous records: restarts first, then proposals by height, then all others."""
    if isinstance(record, RestartedRecord):
        return 0, 0
    if isinstance(record, ProposedRecord):
        return 1, record.block.height
    return 2, 0
