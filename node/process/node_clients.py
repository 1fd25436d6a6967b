"""Runs the mempools and the transaction sharing of virtual time in a node process.

Clients do not react to replicas, so the launcher computes in advance when each of their transactions reaches a replica.
Batches of shared transactions pass through the broker, like protocol messages.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from struct import Struct
from typing import Final

import msgspec

from quorbit.consensus.messages import Block, LanePayload
from quorbit.consensus.types import ReplicaId
from quorbit.network.clock import Clock
from quorbit.node.client_intake import Admission, Intake, Transaction
from quorbit.node.client_mempools import Lane, Lanes, Ready
from quorbit.node.host import Host
from quorbit.node.process.frame_types import Refusal, Refused
from quorbit.node.process.parcels import LaneEntries
from quorbit.node.process.trace_log import CommittedRecord, TraceRecord, TransactionRecord
from quorbit.node.trace_observers import Trace

ARRIVAL: Final = Struct("<4q")
"""The encoding of a transaction's arrival: its due time, submission time, size and client."""
_MAX_GAP: Final = 1 << 24
"""The largest number of consecutive transactions of a peer that a restarted process may have missed."""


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
    """The mempools of the replicas of one process, with copies of the lanes of the replicas in other processes."""

    def __init__(self, n: int, config: ClientConfig) -> None:
        super().__init__(n, config.mempool_max_bytes, side_by_side=config.side_by_side)
        self._complete_from = Counter[int]()
        """For each copied lane, the number of the first transaction from which the copy has no gap."""
        self._published = Counter[int]()
        self._proposing_ns = 0

    def unpublished(self, replica: int) -> Iterator[LaneEntries]:
        """Yield the transactions that `replica` has taken in since the last call, for the other processes."""
        for number in self._lanes_at[replica]:
            lane, first = self.lanes[number], self._published[number]
            if first < len(lane):
                self._published[number] = len(lane)
                entries = [(lane.entered_ns[i], lane.bytes_of(i, i + 1)) for i in range(first, len(lane))]
                yield LaneEntries(number, first, entries)

    def extend_copy(self, update: LaneEntries) -> None:
        """Append the new transactions in `update` to the local copy of a lane of another process.

        Raises `Refused` if the update begins implausibly far beyond the end of the copy.
        """
        lane = self.lanes.setdefault(update.lane, Lane())
        if update.first > len(lane) + _MAX_GAP:
            raise Refused(Refusal.MALFORMED)
        if update.first > len(lane):
            # This process was down when they were published. Placeholders keep the numbering.
            self._complete_from[update.lane] = update.first
            last_ns = lane.entered_ns[-1] if len(lane) else 0
            for _ in range(update.first - len(lane)):
                lane.append(last_ns, last_ns, 0)
        for entered_ns, size_bytes in update.entries[len(lane) - update.first :]:
            lane.append(entered_ns, entered_ns, size_bytes)

    def _payload(self, me: ReplicaId, now_ns: int, max_bytes: int, parent: Block) -> LanePayload:
        self._proposing_ns = now_ns
        return super()._payload(me, now_ns, max_bytes, parent)

    def _oldest(self, ready: Ready, max_bytes: int) -> dict[int, int]:
        """Select the oldest transactions that fit into `max_bytes`, among those whose sizes this process knows."""
        copied = {}
        for number, (first, end) in ready.items():
            # A message that is delivered late can trigger a proposal that is dated before the newest transactions.
            entered = self.lanes[number].entered_by(self._proposing_ns) if number in self.lanes else 0
            if self._complete_from[number] <= first < entered:
                copied[number] = first, min(end, entered)
        return super()._oldest(copied, max_bytes)


class NodeIntake(Intake):
    """Takes the transactions of clients and peers into the mempool of one replica, and records them in its trace."""

    def __init__(
        self,
        config: ClientConfig,
        lanes: Lanes,
        host: Host,
        clock: Clock,
        trace: Trace,
        write: Callable[[TraceRecord], None],
    ) -> None:
        """Set up the intake of the replica of `host`. `write` adds a record to that replica's trace."""
        super().__init__(
            lanes,
            [host] * lanes.n,  # only the entry of this replica is used
            clock,
            trace,
            share_interval_ns=config.share_interval_ns,
            retry_timeout_ns=config.retry_timeout_ns,
            singled_out=config.censored_clients,
        )
        self._me = host.me
        self._write = write
        self._arrivals: Iterator[tuple[int, ...]] = ARRIVAL.iter_unpack(config.arrivals)

    def resume(self, records: Iterable[TraceRecord], boot_ns: int) -> None:
        """Restore the mempool from the replica's trace `records` so far, and admit transactions from `boot_ns` on."""
        for record in records:
            if isinstance(record, TransactionRecord) and record.accepted:
                record.append_to(self._lanes, self._me, self._singled_out)
            elif isinstance(record, CommittedRecord):
                self._lanes.committed(record.now_ns, ReplicaId(self._me), record.block)
        for lane, _, end in self._lanes.unshared(self._me, self._shared, boot_ns):
            self._shared[lane] = end
        self._arrivals = (arrival for arrival in self._arrivals if arrival[0] >= boot_ns)
        self._schedule_arrival()

    def _admit(self, replica: int, transaction: Transaction, now_ns: int) -> Admission:
        admission = super()._admit(replica, transaction, now_ns)
        self._write(TransactionRecord(self._clock.now_ns, now_ns, *transaction[:3], admission.refusal is None))
        return admission

    def lost(self, parcel: object, reason: str, now_ns: int) -> None:
        """Do nothing: the launcher counts each transaction that a replica has not recorded as lost."""

    def _schedule_arrival(self) -> None:
        arrival = next(self._arrivals, None)
        if arrival is not None:
            self._clock.at(arrival[0], self._arrive, Transaction(arrival[1], arrival[2], arrival[3]))

    def _arrive(self, transaction: Transaction, due_ns: int) -> None:
        self.receivers[self._me](transaction, due_ns)
        self._schedule_arrival()
