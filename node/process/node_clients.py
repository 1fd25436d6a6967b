"""Mempools and transaction sharing for replicas that run as real processes. The simulator's code is reused.

Clients are not processes. The launcher, which coordinates the run, computes in advance when each of their transactions
reaches a replica. Replicas then share transactions through the MQTT broker, like protocol messages.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from struct import Struct
from typing import Any, Final

import msgspec
import numpy as np

from quorbit.consensus.messages import AnyPayload, Block
from quorbit.consensus.types import ReplicaId
from quorbit.network.arrays import IntArray
from quorbit.network.clock import Clock
from quorbit.node.host import Host
from quorbit.node.process.frame_types import Refusal, Refused
from quorbit.node.process.parcels import LaneEntries
from quorbit.node.process.trace_log import (
    CommittedRecord,
    HiddenCommitRecord,
    SharedRecord,
    TraceRecord,
    TransactionRecord,
)
from quorbit.node.trace_observers import Trace
from quorbit.node.transactions.client_intake import Admission, Batch, Intake, Transaction
from quorbit.node.transactions.client_mempools import Lane, Lanes, Ready, continues
from quorbit.node.transactions.mempool_handover import CommitteeIntake, PendingTransactions, Pull

ARRIVAL: Final = Struct("<3q2i")
"""The encoding of a transaction's arrival: its due time, submission time, requested size, client and number."""
_MAX_GAP: Final = 1 << 24
"""The largest number of consecutive transactions of a peer that a restarted process may have missed."""
_RETAINED: Final = 8192
"""The number of a lane's committed transactions whose sizes are kept, for peers that request lost batches."""
_UPDATE_BYTES: Final = 1 << 20
"""The limit on the bytes of transactions in one `LaneEntries`, unless it has a single transaction."""


class ClientConfig(msgspec.Struct, frozen=True):
    """The settings of one replica's mempool, and the transactions that clients send to it."""

    mempool_max_bytes: int | None
    side_by_side: bool
    share_interval_ns: int | None
    retry_timeout_ns: int
    censored_clients: tuple[int, ...]
    arrivals: bytes
    """The arrivals of transactions in order of time, each encoded with `ARRIVAL`."""


class ReplicatedLanes(Lanes):
    """The mempools of the replicas in one process.

    The process also keeps a copy of each remote replica's transaction queue (lane), so that it can fill blocks from
    those too.
    """

    def __init__(self, n: int, config: ClientConfig, local: Collection[int], with_content: bool) -> None:
        """Create the mempools of one process. `local` lists which of the run's `n` replicas this process runs."""
        super().__init__(n, config.mempool_max_bytes, side_by_side=config.side_by_side, with_content=with_content)
        self._local = local
        self._retained_from = Counter[int]()
        self._complete_from = Counter[int]()
        """For each copied lane, the number of the first transaction from which the copy has no gap."""
        self._published = Counter[int]()

    def submit(self, now_ns: int) -> None:
        """Do nothing. In a real-time run, the coordinating process counts the submitted transactions afterwards."""

    def lose(self, reason: str, now_ns: int) -> None:
        """Do nothing. In a real-time run, lost transactions are counted by the launcher, from the trace."""

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        """Remove the transactions of the committed `block` from the mempool of `replica`.

        In a run with an application, their memory is freed once all replicas of this process have committed them.
        """
        super().committed(now_ns, replica, block)
        if self.contents is None:
            return
        for number, _, count in block.payload.lanes:
            if count and (lane := self.lanes.get(number)) is not None:
                proposers = [number % self.n] if self._side_by_side else self._local
                end = min(len(lane), *(self.committed_end(each, number) for each in proposers))
                self.contents.forget(number, end)
                if end >= self._retained_from[number] + max(2 * _RETAINED, len(lane) - end):
                    self._retained_from[number] = end - _RETAINED
                    lane.forget(end - _RETAINED)

    def valid(self, payload: AnyPayload, parent: Block, now_ns: int) -> bool:
        """Check only the offsets, because the copies of remote queues lag and are pruned."""
        return continues(payload, parent.payload)

    def _known_end(self, replica: int, lane: int, first: int) -> int:
        return self._known[replica][lane].end_from(first)  # the copy of a remote queue may be shorter than the queue

    def unpublished(self, replica: int) -> Iterator[LaneEntries]:
        """Yield updates that tell the other processes which transactions `replica` has accepted since the last call."""
        for number in self._lanes_at[replica]:
            lane, first = self.lanes[number], self._published[number]
            if self.contents is not None:
                first = max(first, self.contents.forgotten[number])
            self._published[number] = len(lane)
            while first < len(lane):
                end, contents = len(lane), tuple[bytes, ...]()
                if self.contents is not None:
                    end = max(first + 1, lane.end_within(first, _UPDATE_BYTES))
                    contents = self.contents.select([(number, first, end - first)])
                entries = [(lane.entered_ns[i], lane.bytes_of(i, i + 1)) for i in range(first, end)]
                yield LaneEntries(number, first, entries, contents)
                first = end

    def publish_again(self, lane: int, first: int) -> None:
        """Mark the transactions of `lane` from the index `first` for resending to the other processes."""
        self._published[lane] = min(first, self._published[lane])

    def extend_copy(self, update: LaneEntries) -> None:
        """Add the transactions in `update` to this process's copy of a remote replica's transaction queue.

        Raises `Refused` if the update skips implausibly many transactions, or if their bytes are missing.
        """
        lane = self.lanes.setdefault(update.lane, Lane())
        if update.first > len(lane) + _MAX_GAP:
            raise Refused(Refusal.MALFORMED)
        if self.contents is not None:
            if [len(content) for content in update.contents] != [size_bytes for _, size_bytes in update.entries]:
                raise Refused(Refusal.MALFORMED)
            for index, content in enumerate(update.contents, update.first):
                self.contents.put(update.lane, index, content)
        if update.entries and update.first < self._complete_from[update.lane]:
            # The update replaces placeholders, and is followed by all later entries.
            lane = self.lanes[update.lane] = Lane()
            self._complete_from[update.lane] = self._retained_from[update.lane] = 0
        if update.first > len(lane):
            # This process was down when they were published. Placeholders keep the numbering.
            self._complete_from[update.lane] = update.first
            last_ns = lane.entered_ns[-1] if len(lane) else 0
            for _ in range(update.first - len(lane)):
                lane.append(last_ns, last_ns, 0)
        for entered_ns, size_bytes in update.entries[len(lane) - update.first :]:
            lane.append(entered_ns, entered_ns, size_bytes)

    def lacks_entries(self, replica: int, batch: Batch) -> bool:
        """Return True if a restart has cost this process a transaction of `batch` that `replica` has not committed."""
        first = max(batch.first, self.committed_end(replica, batch.lane))
        is_copied = self._complete_from[batch.lane] <= first and batch.end <= len(self.lanes[batch.lane])
        return first < batch.end and not is_copied

    def _oldest(self, ready: Ready, max_bytes: int) -> dict[int, int]:
        """Choose the oldest transactions in `ready` that fit, skipping those whose sizes have not arrived here."""
        copied = {lane: (first, end) for lane, (first, end) in ready.items() if self._complete_from[lane] <= first}
        return super()._oldest(copied, max_bytes)


class NodeIntake(Intake):
    """Takes the transactions of clients and peers into the mempool of one replica, and records them in its trace."""

    def __init__(
        self,
        config: ClientConfig,
        lanes: ReplicatedLanes,
        host: Host,
        clock: Clock,
        trace: Trace,
        write: Callable[[TraceRecord], None],
        **keywords: Any,
    ) -> None:
        """Set up the delivery of transactions to the replica that `host` runs. `write` adds a record to its trace."""
        super().__init__(
            lanes,
            [host] * lanes.n,  # only the entry of this replica is used
            clock,
            trace,
            share_interval_ns=config.share_interval_ns,
            retry_timeout_ns=config.retry_timeout_ns,
            singled_out=config.censored_clients,
            **keywords,
        )
        self._me = host.me
        self._write = write
        self._copies = lanes
        self._entered_ns = 0
        self._arrivals: Iterator[tuple[int, ...]] = ARRIVAL.iter_unpack(config.arrivals)
        host.on_hidden_commit = self._on_hidden_commit

    def _on_hidden_commit(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self._write(HiddenCommitRecord(now_ns, block))
        self._lanes.committed(now_ns, replica, block)

    def resume(self, records: Iterable[TraceRecord], boot_ns: int) -> None:
        """Rebuild the replica's mempool after a restart, and resume accepting clients' transactions.

        `records` is the event log that the replica wrote earlier. Transactions that arrive before its start time,
        `boot_ns`, are not accepted.
        """
        for record in records:
            if isinstance(record, TransactionRecord) and record.refusal is None:
                record.append_to(self._lanes, self._me, self._singled_out)
            elif isinstance(record, CommittedRecord | HiddenCommitRecord):
                self._lanes.committed(record.now_ns, ReplicaId(self._me), record.block)
        for lane, _, end in self._lanes.unshared(self._me, self._shared, boot_ns):
            self._shared[lane] = end
        self._announce_later(self._me, boot_ns)
        self._arrivals = (arrival for arrival in self._arrivals if arrival[0] >= boot_ns)
        self._schedule_arrival()

    def _admit(self, replica: int, transaction: Transaction, now_ns: int) -> Admission:
        # A transaction from outside is dated by the wall clock, and may overtake a client's that was due earlier.
        self._entered_ns = now_ns = max(now_ns, self._entered_ns)
        admission = super()._admit(replica, transaction, now_ns)
        content = transaction.content if admission.refusal is None else b""
        at_ns = max(self._clock.now_ns, transaction.submitted_ns)
        self._write(TransactionRecord(at_ns, now_ns, *transaction[:3], admission.refusal, content))
        return admission

    def _send(self, batch: Batch, target: int | None, now_ns: int) -> None:
        if target is not None:  # the peer has requested the batch, and may have lost its entries in a restart
            self._copies.publish_again(batch.lane, batch.first)
        super()._send(batch, target, now_ns)

    def lost(self, parcel: object, reason: str, now_ns: int) -> None:
        """Do nothing. The launcher finds lost transactions itself: they are missing from the replicas' traces."""

    def _schedule_arrival(self) -> None:
        arrival = next(self._arrivals, None)
        if arrival is not None:
            self._clock.at(arrival[0], self._arrive, arrival)

    def _arrive(self, arrival: tuple[int, ...], due_ns: int) -> None:
        _, submitted_ns, size_bytes, client, number = arrival
        self.receivers[self._me](self._build_transaction(submitted_ns, client, number, size_bytes), due_ns)
        self._schedule_arrival()


class NodeCommitteeIntake(NodeIntake, CommitteeIntake):
    """Takes transactions into one replica's mempool in a run with epochs or followers, and passes them on."""

    _resumed = False

    def resume(self, records: Iterable[TraceRecord], boot_ns: int) -> None:
        # Commits from before a restart cause no second handover. What still waits is offered on the usual timer.
        super().resume(records, boot_ns)
        self._resumed = True
        if len(self._lanes.lanes[self._me]):
            self._offer_later(self._me, boot_ns)

    def _on_commit(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        if self._resumed and replica == self._me:
            super()._on_commit(now_ns, replica, block)

    def _deliver(self, replica: int, parcel: Any, due_ns: int) -> int | None:
        for batch in parcel.batches if type(parcel) is Pull else ():
            if batch.lane == replica:  # the peer may have lost the entries in a restart
                self._copies.publish_again(replica, batch.first)
        now_ns = super()._deliver(replica, parcel, due_ns)
        # The check of stranded transactions reads this.
        if now_ns is not None and type(parcel) in (Batch, PendingTransactions):
            self._write(SharedRecord(now_ns, (parcel,) if type(parcel) is Batch else parcel.batches))
        return now_ns

    def _lacking(self, replica: int, batches: Sequence[Batch]) -> tuple[Batch, ...]:
        lacking = super()._lacking(replica, batches)
        return tuple(each for each in batches if each in lacking or self._copies.lacks_entries(replica, each))

    def _size_bytes(self, parcel: Any) -> int:
        if type(parcel) is PendingTransactions:  # transactions whose entries were lost in a restart count as empty
            spans = ((lane, first, end, len(self._lanes.lanes[lane])) for lane, first, end in parcel.batches)
            parcel = PendingTransactions(
                tuple(Batch(lane, min(first, known), min(end, known)) for lane, first, end, known in spans)
            )
        return super()._size_bytes(parcel)

    def _multicast(
        self, source: int, targets: Sequence[int], kind: str, size_bytes: int, parcel: object, now_ns: int
    ) -> IntArray:
        # A trace record names either one receiver or all hosts.
        return np.concatenate([self._transmit(source, host, kind, size_bytes, parcel, now_ns) for host in targets])
