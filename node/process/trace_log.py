"""The records in which a node stores its replica's events, and the code that encodes and decodes them.

Each record type stores the arguments of one `Observer` method. The replica's number is omitted, because each log
belongs to one replica.
"""

from collections.abc import Callable, Collection, Sequence
from copy import replace
from typing import Any

import msgspec
import numpy as np

from quorbit.consensus.epochs.messages import StateSnapshot
from quorbit.consensus.messages import Block, Message, UnsentProposal
from quorbit.consensus.types import ReplicaId, View
from quorbit.network.arrays import IntArray
from quorbit.node.trace_observers import Execution, Observer, Trace
from quorbit.node.transactions.client_mempools import Lanes
from quorbit.node.wire import Envelope


class TraceRecord(msgspec.Struct, frozen=True, array_like=True):
    """One event of one replica's trace, and when it happened."""

    now_ns: int

    def replay(self, trace: Trace, replica: ReplicaId) -> None:
        """Pass the event to the observers of `trace`. Records that only the launcher reads do nothing."""


class SentRecord[SomeMessage: Message](TraceRecord, frozen=True, array_like=True, tag=0):
    """The record of a replica sending a message (`Observer.sent`). `to` is the receiver, or None for a broadcast."""

    taken_ns: int
    to: ReplicaId | None
    due_ns: tuple[int, ...]
    message: SomeMessage
    # True if the sender is the second instance of a Byzantine replica that runs twice.
    second_copy: bool = False
    # The size of the message with its envelope. If a log lacks it, `replay` computes it.
    size_bytes: int | None = None
    # The receivers of a message to several hosts but not to all, such as the voters of an epoch.
    targets: tuple[int, ...] | None = None

    def replay(self, trace: Trace, replica: ReplicaId) -> None:
        self.replay_envelope(trace, replica)

    def replay_envelope(self, trace: Trace, replica: ReplicaId) -> Envelope:
        """Tell `trace` that `replica` sent the recorded message, and return that message in an `Envelope`."""
        envelope = Envelope(replica, self.message, self.to, self.second_copy)
        if self.size_bytes is not None:
            envelope.size_bytes = self.size_bytes
        if self.targets is not None:
            envelope.targets = np.array(self.targets, dtype=np.int64)
        trace.sent(self.now_ns, envelope, np.array(self.due_ns, dtype=np.int64), self.taken_ns)
        return envelope


class ProposedRecord[SomeMessage: Message](TraceRecord, frozen=True, array_like=True, tag=1):
    message: SomeMessage

    def __post_init__(self) -> None:
        if self.message.proposes() is None:
            raise ValueError("a proposal that proposes nothing")

    @property
    def block(self) -> Block:
        block = self.message.proposes()
        assert block is not None, "such a record is not made"
        return block

    def replay(self, trace: Trace, replica: ReplicaId) -> None:
        trace.proposed(self.now_ns, replica, self.block, self.message)


class EnteredRecord(TraceRecord, frozen=True, array_like=True, tag=2):
    view: View
    timed_out: bool

    def replay(self, trace: Trace, replica: ReplicaId) -> None:
        trace.entered(self.now_ns, replica, self.view, self.timed_out)


class HeldRecord(TraceRecord, frozen=True, array_like=True, tag=3):
    """The record of a replica having received a block and all its ancestors (`Observer.held`)."""

    block: Block

    def replay(self, trace: Trace, replica: ReplicaId) -> None:
        trace.held(self.now_ns, replica, self.block)


class AdoptedRecord(TraceRecord, frozen=True, array_like=True, tag=4):
    """The record of a replica choosing `block` as the head of the chain that it would extend (`Observer.adopted`)."""

    block: Block

    def replay(self, trace: Trace, replica: ReplicaId) -> None:
        trace.adopted(self.now_ns, replica, self.block)


class SpeculatedRecord(TraceRecord, frozen=True, array_like=True, tag=10):
    """The record of `Observer.speculated`. Only an equivocation by its proposer can revert the block."""

    block: Block

    def replay(self, trace: Trace, replica: ReplicaId) -> None:
        trace.speculated(self.now_ns, replica, self.block)


class CommittedRecord(TraceRecord, frozen=True, array_like=True, tag=5):
    block: Block

    def replay(self, trace: Trace, replica: ReplicaId) -> None:
        trace.committed(self.now_ns, replica, self.block)


class HiddenCommitRecord(TraceRecord, frozen=True, array_like=True, tag=25):
    """The record of a Byzantine replica's commit, from which it rebuilds its mempool after a restart."""

    block: Block


class AppliedRecord(TraceRecord, frozen=True, array_like=True, tag=30):
    """The record of a replica's application executing a final block (`Observer.applied`)."""

    execution: Execution

    def replay(self, trace: Trace, replica: ReplicaId) -> None:
        trace.applied(self.now_ns, replica, self.execution)


class SettledRecord(TraceRecord, frozen=True, array_like=True, tag=11):
    """The record of `Observer.settled`: a replica committed `block` on the chain of the group `members`."""

    members: tuple[ReplicaId, ...]
    group: bytes
    block: Block

    def replay(self, trace: Trace, replica: ReplicaId) -> None:
        trace.settled(self.now_ns, replica, self.members, self.group, self.block)


class RejectedRecord(TraceRecord, frozen=True, array_like=True, tag=6):
    sender: ReplicaId
    reason: str

    def replay(self, trace: Trace, replica: ReplicaId) -> None:
        trace.rejected(self.now_ns, replica, self.sender, self.reason)


class MeasuredRecord(TraceRecord, frozen=True, array_like=True, tag=12):
    name: str
    value: float

    def replay(self, trace: Trace, replica: ReplicaId) -> None:
        trace.measured(self.now_ns, replica, self.name, self.value)


class FinishedRecord(TraceRecord, frozen=True, array_like=True, tag=13):
    def replay(self, trace: Trace, replica: ReplicaId) -> None:
        trace.finished(self.now_ns, replica)


class RestartedRecord(TraceRecord, frozen=True, array_like=True, tag=7):
    def replay(self, trace: Trace, replica: ReplicaId) -> None:
        trace.restarted(self.now_ns, replica)


class StoppedRecord(TraceRecord, frozen=True, array_like=True, tag=9):
    """The record of a node's crash (`Observer.stopped`). The launcher adds it, because a killed node cannot."""

    def replay(self, trace: Trace, replica: ReplicaId) -> None:
        trace.stopped(self.now_ns, replica)


class DeliveredRecord(TraceRecord, frozen=True, array_like=True, tag=8):
    """The record of how long after their due times several messages were delivered. Only real-time runs write it."""

    lateness_us: tuple[int, ...]
    """For each message, the time from when it was due until it was delivered, measured by the wall clock."""


class CarriedRecord(TraceRecord, frozen=True, array_like=True, tag=20):
    """The record of a client or a replica sending transactions, or a request for them (`Observer.carried`)."""

    to: int | None
    kind: str
    size_bytes: int
    due_ns: tuple[int, ...]

    def replay(self, trace: Trace, replica: ReplicaId) -> None:
        trace.carried(self.now_ns, replica, self.to, self.kind, self.size_bytes, np.array(self.due_ns, dtype=np.int64))


class ReceivedRecord(TraceRecord, frozen=True, array_like=True, tag=21):
    """The record of a message's arrival at a replica (`Observer.received`).

    Only runs with gossip write it, because there the sender cannot predict arrival times.
    """

    due_ns: int
    sender: ReplicaId
    signature: bytes
    """The message's signature, which identifies it among the `SentRecord`s of `sender`."""


class CopiesRecord(TraceRecord, frozen=True, array_like=True, tag=22):
    """The record of a replica sending gossip to some peers: a full message, an announcement or a request."""

    targets: tuple[int, ...]
    due_ns: tuple[int, ...]
    size_bytes: int
    full: bool
    """True for copies of the message itself, False for announcements and requests."""


class TransactionRecord(TraceRecord, frozen=True, array_like=True, tag=23):
    """The record of a client's transaction reaching a running replica."""

    entered_ns: int
    """The time at which the replica had hashed the transaction."""
    submitted_ns: int
    size_bytes: int
    client: int
    refusal: str | None
    """The reason why the transaction did not enter the mempool; None if it did."""
    content: bytes = b""

    def append_to(self, lanes: Lanes, replica: int, censored_clients: Collection[int]) -> None:
        """Add the transaction to the mempool of `replica`. Those of `censored_clients` go into separate queues."""
        singled_out = self.client if self.client in censored_clients else 0
        lanes.append(
            replica, self.submitted_ns, self.entered_ns, self.size_bytes, singled_out, self.client, self.content
        )


class SharedRecord(TraceRecord, frozen=True, array_like=True, tag=24):
    """The record of a replica receiving transactions from a peer. Only runs with epochs or followers write it."""

    batches: tuple[tuple[int, int, int], ...]
    """For each batch, its mempool queue, its first index, and the index after its last."""


class ReleasedRecord(TraceRecord, frozen=True, array_like=True, tag=26):
    """The record of a served node learning the due time of a copy, for which an earlier record has only a `code`."""

    code: int
    due_ns: int


def record_decoder(
    messages: Sequence[type[Message]], added: type[TraceRecord] | None = None
) -> Callable[[bytes], TraceRecord]:
    """Return a function that decodes one trace record from bytes.

    `messages` lists the protocol's message types, which records may contain. `added` is an optional further record type
    to accept. The function raises `msgspec.DecodeError` for bytes that are not such a record.
    """
    some: Any = messages[0]
    for message in messages[1:]:
        some |= message
    sent: Any = SentRecord
    proposed: Any = ProposedRecord
    records = (
        sent[some]
        | proposed[some | UnsentProposal]
        | EnteredRecord
        | HeldRecord
        | ReleasedRecord
        | AdoptedRecord
        | SpeculatedRecord
        | CommittedRecord
        | HiddenCommitRecord
        | AppliedRecord
        | SettledRecord
        | RejectedRecord
        | MeasuredRecord
        | FinishedRecord
        | RestartedRecord
        | DeliveredRecord
        | CarriedRecord
        | ReceivedRecord
        | CopiesRecord
        | TransactionRecord
        | SharedRecord
    )
    decode: Callable[[bytes], TraceRecord] = msgspec.msgpack.Decoder(records | added if added else records).decode
    return decode


class BlockLog(Observer):
    """An observer that encodes a replica's block events (proposed, received, committed) and passes each to `append`."""

    def __init__(self, append: Callable[[bytes], None]) -> None:
        self._append = append
        self._encode = msgspec.msgpack.Encoder().encode

    def write(self, record: TraceRecord) -> None:
        self._append(self._encode(record))

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        self.write(ProposedRecord(now_ns, message))

    def held(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self.write(HeldRecord(now_ns, block))

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self.write(CommittedRecord(now_ns, block))


class TraceLog(BlockLog):
    """An observer that encodes a replica's events as trace records, and passes each to the callback `append`."""

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        message = envelope.message
        if type(message) is StateSnapshot:  # observers need only its size
            message = replace(message, state=b"")
        self.write(
            SentRecord(
                now_ns,
                taken_ns,
                envelope.to,
                tuple(due_ns.tolist()),
                message,
                envelope.second_copy,
                envelope.size_bytes,
                None if envelope.targets is None else tuple(envelope.targets.tolist()),
            )
        )

    def carried(
        self, now_ns: int, source: int, target: int | None, kind: str, size_bytes: int, due_ns: IntArray
    ) -> None:
        self.write(CarriedRecord(now_ns, target, kind, size_bytes, tuple(due_ns.tolist())))

    def entered(self, now_ns: int, replica: ReplicaId, view: View, timed_out: bool) -> None:
        self.write(EnteredRecord(now_ns, view, timed_out))

    def adopted(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self.write(AdoptedRecord(now_ns, block))

    def speculated(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self.write(SpeculatedRecord(now_ns, block))

    def applied(self, now_ns: int, replica: ReplicaId, execution: Execution) -> None:
        self.write(AppliedRecord(now_ns, execution))

    def settled(
        self, now_ns: int, replica: ReplicaId, members: tuple[ReplicaId, ...], group: bytes, block: Block
    ) -> None:
        self.write(SettledRecord(now_ns, members, group, block))

    def rejected(self, now_ns: int, replica: ReplicaId, sender: ReplicaId, reason: str) -> None:
        self.write(RejectedRecord(now_ns, sender, reason))

    def measured(self, now_ns: int, replica: ReplicaId, name: str, value: float) -> None:
        self.write(MeasuredRecord(now_ns, name, value))

    def finished(self, now_ns: int, replica: ReplicaId) -> None:
        self.write(FinishedRecord(now_ns))

    def restarted(self, now_ns: int, replica: ReplicaId) -> None:
        self.write(RestartedRecord(now_ns))

    def delivered(self, now_ns: int, lateness_us: Sequence[int]) -> None:
        """Record how late each message since the previous call was delivered."""
        self.write(DeliveredRecord(now_ns, tuple(lateness_us)))


class ArrivalLog(Observer):
    """An observer that passes a `ReceivedRecord` to `write` for each message that arrives at a replica."""

    def __init__(self, write: Callable[[TraceRecord], None]) -> None:
        self._write = write

    def received(self, now_ns: int, replica: ReplicaId, envelope: Envelope) -> None:
        self._write(ReceivedRecord(now_ns, now_ns, envelope.sender, envelope.message.signature))
