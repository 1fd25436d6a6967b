"""Delivery of clients' transactions in runs with epochs or followers, in which only some hosts can propose them.

A replica shares new transactions with the voters of the epoch that the schedule has for that time. When it commits an
epoch's last block, it hands over the transactions that still wait. Those of its own clients go to all new voters. Those
of its peers go to the next holder of its seat, so that they survive if one of the two senders is down.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

import numpy as np

from quorbit.consensus.membership import Membership, epoch_of
from quorbit.consensus.messages import Block
from quorbit.consensus.types import ReplicaId
from quorbit.network.arrays import IntArray
from quorbit.network.bus import Multicasts
from quorbit.node.client_intake import BATCH_BYTES, Batch, Intake

HANDOVER: Final = "transaction_handover"
"""The kind of message that carries waiting transactions to the next committee."""


class Handover(NamedTuple):
    """A message with waiting transactions. All earlier transactions of the batches' lanes are committed."""

    batches: tuple[Batch, ...]


class CommitteeIntake(Intake):
    """An `Intake` that sends transactions only to voters. It hands them over at each epoch's end."""

    def __init__(self, membership: Membership, *arguments: Any, **keywords: Any) -> None:
        """Set up the delivery for the hosts of `membership`. The other arguments are those of `Intake`."""
        super().__init__(*arguments, **keywords)
        self._membership = membership
        self._lanes.after_commit = self._on_commit

    def _on_commit(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        if self._membership.closes_epoch(block) and replica in self._membership.seats[epoch_of(block)]:
            self._clock.at(now_ns, self._hand_over, (replica, epoch_of(block)))

    def _hand_over(self, voter: tuple[ReplicaId, int], now_ns: int) -> None:
        """Send the waiting transactions of a voter, given with its epoch, to the new voters of the next epoch."""
        (replica, epoch), membership = voter, self._membership
        seats, following = membership.seats[epoch], membership.committees[epoch + 1]
        waiting = [Batch(*span) for span in self._lanes.waiting(replica, now_ns)]
        own = tuple(batch for batch in waiting if batch.lane == replica)
        others = tuple(batch for batch in waiting if batch.lane != replica)
        for batches, targets in ((own, following), (others, [following[seats[replica]]])):
            new = [host for host in targets if host not in seats]
            if batches and new and self._hosts[replica].up:
                self._multicast(replica, new, HANDOVER, self._size_bytes(Handover(batches)), Handover(batches), now_ns)

    def _deliver(self, replica: int, parcel: Any, due_ns: int) -> int | None:
        if type(parcel) is not Handover:
            return super()._deliver(replica, parcel, due_ns)
        now_ns = self._hosts[replica].admit(self._size_bytes(parcel), due_ns)
        for batch in () if now_ns is None else parcel.batches:
            if batch.lane != replica:
                self._lanes.known(replica, batch.lane).add(0, batch.end)
        return now_ns

    def _size_bytes(self, parcel: Any) -> int:
        if type(parcel) is not Handover:
            return super()._size_bytes(parcel)
        lanes = self._lanes.lanes
        return sum(BATCH_BYTES + lanes[lane].bytes_of(first, end) for lane, first, end in parcel.batches)

    def _transmit(
        self, source: int, target: int | None, kind: str, size_bytes: int, parcel: object, now_ns: int
    ) -> IntArray:
        if target is not None:
            return super()._transmit(source, target, kind, size_bytes, parcel, now_ns)
        voters = self._membership.committees[self._membership.scheduled_epoch(now_ns)]
        return self._multicast(source, [host for host in voters if host != source], kind, size_bytes, parcel, now_ns)

    def _multicast(
        self, source: int, targets: Sequence[int], kind: str, size_bytes: int, parcel: object, now_ns: int
    ) -> IntArray:
        assert isinstance(self._bus, Multicasts), "clients exist in virtual time only"
        due_ns = self._bus.multicast(source, np.array(targets, dtype=np.int64), size_bytes, parcel, now_ns)
        self._trace.carried(now_ns, source, None, kind, size_bytes, due_ns)
        return due_ns
