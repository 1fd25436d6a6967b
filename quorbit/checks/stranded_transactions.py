"""Finds transactions that a change of committee has left behind in the mempool of a host that no longer votes."""

from collections.abc import Iterator
from typing import Final

from quorbit.consensus.membership import Membership, epoch_of
from quorbit.consensus.messages import Block
from quorbit.consensus.types import ReplicaId
from quorbit.network.arrays import IntArray
from quorbit.node.trace_observers import Observer
from quorbit.node.transactions.client_mempools import Lanes, end_of
from quorbit.node.transactions.mempool_handover import HANDOVER, offer_interval_ns

ALLOWED_INTERVALS: Final = 3
"""Number of intervals between offers after which a transaction must have reached a voter. One passes before the offer,
one before the reply, and the third leaves time for the transfer."""


class StrandedTransactions(Observer):
    """An observer that finds stranded transactions: an honest host has them, but no current voter can propose them.

    A transaction counts only if that lasts long, while the chain grows and its host is up. The wait restarts whenever
    the network loses or delays the host's attempt to pass transactions on.
    """

    def __init__(self, membership: Membership, lanes: Lanes, honest: frozenset[int], retry_timeout_ns: int) -> None:
        self._membership, self._lanes, self._honest = membership, lanes, honest
        self._retry_timeout_ns = retry_timeout_ns
        self._interval_ns = offer_interval_ns(len(membership.committees[0]), retry_timeout_ns)
        self._down: set[int] = set()
        self._hindered_ns: dict[int, int] = {}
        """For each host, the latest time at which a crash or the network kept it from passing on transactions."""
        self._since_ns: dict[tuple[int, int, int], int] = {}
        """For each host, mempool queue and index, the time since which that transaction has been out of reach."""
        self._next_search_ns = 0

    def stopped(self, now_ns: int, replica: ReplicaId) -> None:
        self._down.add(replica)

    def restarted(self, now_ns: int, replica: ReplicaId) -> None:
        self._down.discard(replica)
        self._hindered_ns[replica] = now_ns

    def carried(
        self, now_ns: int, source: int, target: int | None, kind: str, size_bytes: int, due_ns: IntArray
    ) -> None:
        if kind != HANDOVER or target is None:
            return
        # A negative time stands for a lost message, or for one whose arrival is not known yet.
        if target in self._down or not now_ns <= due_ns[0] <= now_ns + self._retry_timeout_ns:
            for host in (source, target):
                self._hindered_ns[host] = max(self._hindered_ns.get(host, 0), now_ns, int(due_ns[0]))

    def search(self, now_ns: int, block: Block) -> Iterator[tuple[ReplicaId, str]]:
        """Yield (host, description) for each transaction that has been stuck too long at a host that does not vote.

        `block` is the newest block of the chain. A call that comes soon after the previous search yields nothing.
        """
        if now_ns < self._next_search_ns:
            return
        self._next_search_ns = now_ns + self._interval_ns
        self._since_ns = {key: self._since_ns.get(key, now_ns) for key in self._find_out_of_reach(now_ns, block)}
        for (host, lane, index), since_ns in self._since_ns.items():
            if now_ns > max(since_ns, self._hindered_ns.get(host, 0)) + ALLOWED_INTERVALS * self._interval_ns:
                submitted_s = self._lanes.lanes[lane].submitted_ns[index] / 1e9
                yield (
                    ReplicaId(host),
                    f"the transaction that was submitted at {submitted_s:.3f} s is stranded at replica {host},"
                    f" which has not passed it to the voters of epoch {epoch_of(block)}",
                )

    def _find_out_of_reach(self, now_ns: int, block: Block) -> Iterator[tuple[int, int, int]]:
        """Yield (host, mempool queue, index) for each transaction that should be proposed next, but that no voter has.

        `block` is the newest block of the chain. Only the mempools of honest, running hosts are searched.
        """
        membership, lanes = self._membership, self._lanes
        # If the chain is behind its schedule, transactions wait at the voters of the later epochs.
        epochs = membership.committees[epoch_of(block) : membership.scheduled_epoch(now_ns) + 1]
        voters = self._honest & {*committee for committee in epochs}
        for host in sorted((self._honest & membership.terms.keys()) - voters - self._down):
            for lane, first, end in lanes.waiting(host, now_ns):
                index = end_of(block.payload, lane)
                if first <= index < end and not any(lanes.has_at(voter, lane, index) for voter in voters):
                    yield host, lane, index
