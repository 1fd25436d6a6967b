"""Gets clients' transactions to the hosts that can propose them, in runs where only some hosts vote in each epoch.

A replica shares new transactions with the voters of the currently scheduled epoch. When it commits an epoch's last
block, it hands its uncommitted transactions over to the next committee:

- Transactions from its own clients go to all new voters.
- Transactions from its peers go to its successor, the voter with the same index in the new committee.
- Every voter of the next epoch gets a list of both kinds, and asks the old voters in turn for any that it lacks.

Messages may be lost, a transaction may arrive after the handover, and a voter may never see its epoch's last block. A
host that does not vote therefore keeps offering its waiting transactions to the scheduled voters, until more than a
third of them reply that these are committed.
"""

from collections import defaultdict
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

import numpy as np

from quorbit.consensus.membership import Membership, epoch_of
from quorbit.consensus.messages import Block
from quorbit.consensus.types import ReplicaId
from quorbit.network.arrays import IntArray
from quorbit.network.bus import Multicasts
from quorbit.node.transactions.client_intake import BATCH_BYTES, REQUEST_BYTES, Batch, Intake
from quorbit.node.wire import Envelope

HANDOVER: Final = "transaction_handover"
"""The kind of message that carries waiting transactions to the next committee."""


class PendingTransactions(NamedTuple):
    """A message that passes uncommitted transactions from a voter of one epoch to a voter of the next."""

    # Each batch starts at the first uncommitted transaction of its lane: all earlier ones are committed.

    batches: tuple[Batch, ...]


class Offer(NamedTuple):
    """A message that tells a voter of the next epoch which uncommitted transactions `sender` can supply.

    Several senders may offer the same transactions. To avoid asking them all at once, the receiver delays its request
    by `turn` times the retry timeout.
    """

    batches: tuple[Batch, ...]
    sender: int
    receiver: int
    turn: int


class Pull(NamedTuple):
    """A new voter's reply to an `offer` of uncommitted transactions. `batches` lists those that it still needs.

    `committed` is True if the new voter has committed all offered transactions.
    """

    batches: tuple[Batch, ...]
    offer: Offer
    committed: bool


_PARCELS: Final = (PendingTransactions, Offer, Pull)


def offer_interval_ns(voters: int, retry_timeout_ns: int) -> int:
    """Return the time between two offers of a host's waiting transactions, in which each voter gets a turn to reply."""
    return (voters + 2) * retry_timeout_ns


class CommitteeIntake(Intake):
    """Delivers transactions to mempools in a run where only some hosts vote.

    Hosts share transactions only with the current voters. When an epoch ends, its voters pass the uncommitted
    transactions to the next voters.
    """

    def __init__(self, *arguments: Any, membership: Membership, **keywords: Any) -> None:
        """Set up the delivery for the hosts of `membership`. The other arguments are those of `Intake`."""
        super().__init__(*arguments, **keywords)
        self._membership = membership
        self._interval_ns = offer_interval_ns(len(membership.committees[0]), self._retry_timeout_ns)
        self._offering: set[int] = set()
        """The hosts whose timer for the next offer is running."""
        self._confirmations = defaultdict[tuple[int, tuple[Batch, ...]], set[int]](set)
        """For each host and the transactions that it offered, the voters that have reported them as committed."""
        self._lanes.after_commit.append(self._on_commit)

    def _on_commit(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        if self._membership.closes_epoch(block) and replica in self._membership.seats[epoch_of(block)]:
            self._clock.at(now_ns, self._hand_over, (replica, epoch_of(block)))

    def _hand_over(self, voter: tuple[ReplicaId, int], now_ns: int) -> None:
        """Pass a replica's uncommitted transactions to the next voters. `voter` is (replica, epoch that ended)."""
        (replica, epoch), membership = voter, self._membership
        seats, following = membership.seats[epoch], membership.committees[epoch + 1]
        waiting = tuple(Batch(*span) for span in self._lanes.waiting(replica, now_ns))
        own = tuple(batch for batch in waiting if batch.lane == replica)
        others = tuple(batch for batch in waiting if batch.lane != replica)
        for seat, host in enumerate(following):
            if host == replica or not waiting:
                continue
            batches = (*own, *others) if seat == seats[replica] else own
            if batches and host not in seats and self._hosts[replica].up:
                self._send_parcel(replica, host, PendingTransactions(batches), now_ns)
        self._offer(replica, waiting, following, seats[replica], now_ns)

    def _offer(self, host: int, waiting: tuple[Batch, ...], voters: Sequence[int], place: int, now_ns: int) -> None:
        """Send `voters` the list of the transactions that wait at `host`. `place` gives each host its turn."""
        for seat, voter in enumerate(voters):
            if voter != host and waiting and self._hosts[host].up:
                turn = (place - seat) % len(voters) or len(voters)
                self._send_parcel(host, voter, Offer(waiting, host, voter, turn), now_ns)

    def _offer_later(self, host: int, now_ns: int) -> None:
        """Start the timer for the next offer of `host`. For a voter, the timer runs from the end of its epoch."""
        epoch = self._membership.scheduled_epoch(now_ns)
        from_ns = self._membership.end_ns(epoch) if host in self._membership.seats[epoch] else now_ns
        self._offering.add(host)
        if from_ns is not None:
            self._clock.at(from_ns + self._interval_ns, self._offer_again, host)

    def _offer_again(self, host: int, now_ns: int) -> None:
        """Offer the transactions that wait at `host` to the scheduled voters, unless `host` is one of them.

        The offer is repeated until enough voters have reported the transactions as committed.
        """
        voters = self._membership.committees[self._membership.scheduled_epoch(now_ns)]
        waiting = tuple(Batch(*span) for span in self._lanes.waiting(host, now_ns))
        # A busy CPU may not have added the newest transactions to the mempool yet.
        pending = self._lanes.next_ns(host, self._shared) is not None
        if not pending and (not waiting or 3 * len(self._confirmations.get((host, waiting), ())) > len(voters)):
            self._offering.discard(host)
            return
        if host not in voters:
            self._offer(host, waiting, voters, host, now_ns)
        self._offer_later(host, now_ns)

    def _announce(self, replica: int, now_ns: int) -> None:
        # A host that does not vote may never learn of the commit that ends its announcements. It sends offers instead.
        if replica in self._membership.seats[self._membership.scheduled_epoch(now_ns)]:
            super()._announce(replica, now_ns)

    def _send_parcel(self, source: int, target: int, parcel: PendingTransactions | Offer | Pull, now_ns: int) -> None:
        self._transmit(source, target, HANDOVER, self._size_bytes(parcel), parcel, now_ns)

    def _deliver(self, replica: int, parcel: Any, due_ns: int) -> int | None:
        if replica not in self._offering and type(parcel) is not Envelope:
            self._offer_later(replica, due_ns)
        if type(parcel) not in _PARCELS:
            return super()._deliver(replica, parcel, due_ns)
        now_ns = self._hosts[replica].admit(self._size_bytes(parcel), due_ns)
        if now_ns is None:
            return None
        if isinstance(parcel, Offer):
            self._clock.at(now_ns + parcel.turn * self._retry_timeout_ns, self._pull_missing, parcel)
        elif isinstance(parcel, Pull) and parcel.batches:
            self._send_parcel(replica, parcel.offer.receiver, PendingTransactions(parcel.batches), now_ns)
        elif isinstance(parcel, Pull):
            if parcel.committed:
                self._confirmations[replica, parcel.offer.batches].add(parcel.offer.receiver)
        else:
            for batch in self._lacking(replica, parcel.batches):
                self._lanes.known(replica, batch.lane).add(0, batch.end)
                self._hosts[replica].wake(now_ns)
        return now_ns

    def _pull_missing(self, offer: Offer, now_ns: int) -> None:
        """Answer an offer: request the missing transactions, and say whether all are committed."""
        if self._hosts[offer.receiver].up:
            missing = self._lacking(offer.receiver, offer.batches)
            committed = all(self._lanes.committed_end(offer.receiver, lane) >= end for lane, _, end in offer.batches)
            self._send_parcel(offer.receiver, offer.sender, Pull(missing, offer, committed), now_ns)

    def _lacking(self, replica: int, batches: Sequence[Batch]) -> tuple[Batch, ...]:
        """Return the `batches` that contain a transaction which `replica` has neither received nor committed."""
        others = (batch for batch in batches if batch.lane != replica)
        return tuple(each for each in others if self._lanes.known(replica, each.lane).end_from(each.first) < each.end)

    def _size_bytes(self, parcel: Any) -> int:
        if type(parcel) not in _PARCELS:
            return super()._size_bytes(parcel)
        if not isinstance(parcel, PendingTransactions):
            return REQUEST_BYTES * max(1, len(parcel.batches))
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
        """Send the message `parcel` to each of `targets`, and return the arrival times."""
        assert isinstance(self._bus, Multicasts), "open() comes first"
        due_ns = self._bus.multicast(source, np.array(targets, dtype=np.int64), size_bytes, parcel, now_ns)
        self._trace.carried(now_ns, source, None, kind, size_bytes, due_ns)
        return due_ns
