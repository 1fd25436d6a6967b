"""Splits the event trace of a run with changing committees or non-voting followers into one trace per epoch.

Each epoch's observers see what looks like an ordinary run, with replicas numbered by their position in the committee.
Their cost therefore depends on the size of the committee, not on the number of hosts.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Final, cast

import numpy as np

from quorbit.checks.chain_of_epochs import InEachEpoch, OneChain
from quorbit.checks.invariants import Check
from quorbit.consensus.epochs.messages import InEpoch, SyncRequest, wrapper_type
from quorbit.consensus.membership import Membership, epoch_of
from quorbit.consensus.messages import AnyPayload, Block, Evidence, Message
from quorbit.consensus.replica import Dag
from quorbit.consensus.types import ReplicaId, View
from quorbit.measure.block_log import BlockLog
from quorbit.measure.dag_as_chain import DagAsChain
from quorbit.measure.epochs_as_chain import EpochInChain
from quorbit.measure.message_recorder import Recorder, SeatedEnvelope
from quorbit.network.arrays import IntArray
from quorbit.network.cache import Cache
from quorbit.node.keys import Notary
from quorbit.node.trace_observers import Observer, Trace
from quorbit.node.transactions.mempool import Pool
from quorbit.node.wire import Envelope
from quorbit.world.run_settings import Setup

MakeChecks = Callable[[int, frozenset[int], Pool, Notary], list[Check]]
"""`make(epoch, honest, pool, notary)` creates the checks of one instance of the protocol."""
CHECKED_EPOCHS: Final = 3
"""Number of the newest epochs whose protocol is still checked. The checks across epochs cover later stragglers."""


class _EpochNotary:
    """Verifies signatures for the checks of one epoch.

    Those checks see messages without their epoch tag, and number replicas by committee position. This class restores
    the form that was signed.
    """

    def __init__(self, notary: Notary, wrap: type[InEpoch], epoch: int) -> None:
        self._notary, self._wrap, self._epoch = notary, wrap, epoch

    def check(self, envelope: SeatedEnvelope) -> bool:
        """Return True if all signatures are valid on the original message, which names its epoch."""
        return self._notary.check(envelope.wrapped)

    def vouches(self, evidence: Iterable[Evidence]) -> bool:
        """Return True if every (position in the committee, statement, signature) is valid for this epoch."""
        voters, epoch = self._wrap.committees[self._epoch], self._epoch
        return self._notary.vouches((voters[seat], self._wrap(epoch, said), proof) for seat, said, proof in evidence)


class _EpochPool:
    """Checks that the blocks of one epoch contain valid transactions.

    The epoch's first block must continue where the previous epoch's last block ended.
    """

    def __init__(self, pool: Pool, chain: OneChain, epoch: int) -> None:
        self._pool, self._anchors, self._epoch = pool, chain.anchors, epoch

    def valid(self, payload: AnyPayload, parent: Block, now_ns: int) -> bool:
        """Return True if the transactions were submitted by `now_ns` and directly follow those of `parent`."""
        if not parent.height and self._epoch < len(self._anchors):
            _, parent = self._anchors[self._epoch]
        return self._pool.valid(payload, parent, now_ns)


@dataclass(eq=False)
class _Epoch:
    """The observers that record and check the events of one epoch, the term of office of one committee."""

    block_log: BlockLog
    """The times of the epoch's blocks, as the protocol numbers them."""
    measures: list[Observer]
    trace: Trace
    voters: IntArray


class EpochRouter(Observer):
    """Forwards each replica's events to the checks of its epoch, and to the block log that records the whole chain.

    That log has one column per committee position. A column counts as down while the host in that position is down.
    """

    def __init__(
        self, setup: Setup, chain: OneChain, recorder: Recorder, pool: Pool, notary: Notary, make_checks: MakeChecks
    ) -> None:
        assert setup.config.membership is not None, "other runs need no router"
        self._membership: Membership = setup.config.membership
        self._setup, self._chain, self._recorder, self._block_log = setup, chain, recorder, recorder.block_log
        self._pool, self._notary, self._make_checks = pool, notary, make_checks
        self._wrap = wrapper_type(setup.protocol.messages, self._membership.committees)
        self._stamps = self._membership.length_ns is not None
        self._epochs: dict[int, _Epoch] = {}
        self._checked: list[int] = []
        self._down: set[ReplicaId] = set()
        self._epoch_of_host = [0] * self._membership.hosts
        self._unwrapped: Cache[int, SeatedEnvelope] | None = None
        self.current = 0
        """The epoch that the chain has reached."""
        self.checks: list[InEachEpoch] = []
        self._open(0)

    @property
    def block_logs(self) -> dict[int, BlockLog]:
        """Each epoch's record of block times, by epoch number. Epochs without events have none."""
        return {number: epoch.block_log for number, epoch in sorted(self._epochs.items())}

    def honest_seats(self, epoch: int) -> frozenset[int]:
        """Return the committee positions that honest hosts hold in `epoch`."""
        return frozenset(seat for host, seat in self._membership.seats[epoch].items() if host in self._setup.honest)

    def observers(self) -> list[Observer]:
        """Return the observers to attach to the run: this router and, if needed, one that records message arrivals."""
        if type(self._recorder).received is Observer.received:
            return [self]
        self._unwrapped = Cache(limit=1 << 16)
        return [self, _Arrivals(self._membership, self._unwrapped, self._recorder)]

    def _open(self, number: int) -> _Epoch:
        """Create the observers of the epoch with this `number`, and stop checking epochs that are too old."""
        voters = self._membership.committees[number]
        pool, notary = _EpochPool(self._pool, self._chain, number), _EpochNotary(self._notary, self._wrap, number)
        checks = self._make_checks(number, self.honest_seats(number), cast("Pool", pool), cast("Notary", notary))
        self.checks = self.checks or [InEachEpoch(check, numbered=self._stamps) for check in checks]
        for combined, check in zip(self.checks, checks, strict=True):
            combined.begin(number, check, voters)
        block_log = BlockLog(len(voters)) if self._stamps else self._block_log
        measures: list[Observer] = [block_log]
        if self._stamps:
            measures.append(EpochInChain(self._block_log, self._membership, number, self._chain.anchors))
        trace = (
            DagAsChain(block_log, checks) if isinstance(self._setup.facts.shape, Dag) else Trace([*measures, *checks])
        )
        for host in self._down.intersection(voters):
            trace.stopped(0, self._membership.seats[number][host])
        self._epochs[number] = _Epoch(block_log, measures, trace, np.array(voters, dtype=np.int64))
        self._checked.append(number)
        while min(self._checked) + CHECKED_EPOCHS <= self.current:
            self._checked.remove(oldest := min(self._checked))
            self._epochs[oldest].trace = Trace(self._epochs[oldest].measures)
            for combined in self.checks:
                combined.finish(oldest)
            if not self._checked:
                break
        return self._epochs[number]

    def _route(self, epoch: int, host: ReplicaId) -> tuple[Trace, ReplicaId] | None:
        """Return the observers of `epoch` and the position of `host` in its committee, or None if it has none."""
        seats = self._membership.seats
        seat = seats[epoch].get(host) if 0 <= epoch < len(seats) else None
        return None if seat is None else ((self._epochs.get(epoch) or self._open(epoch)).trace, seat)

    # Messages

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        message = envelope.message
        found = self._route(message.epoch, envelope.sender) if isinstance(message, InEpoch) else None
        if found is None or not isinstance(message, InEpoch):
            self._block_log.sent(now_ns, envelope, due_ns, taken_ns)
            if type(message) is SyncRequest and self._route(self._epoch_of_host[envelope.sender], envelope.sender):
                # Like a fetch, it lets a voter commit without the messages that the lower bound assumes.
                self._epochs[self._epoch_of_host[envelope.sender]].block_log.fetches_ns.append(now_ns)
            return
        (trace, seat), seats = found, self._membership.seats[message.epoch]
        to = None if envelope.to is None else seats.get(envelope.to)
        seated = SeatedEnvelope(envelope, message.unwrapped, seat, to, self._epochs[message.epoch].voters)
        trace.sent(now_ns, seated, due_ns, taken_ns)
        if to is not None or len(due_ns) == len(seats) - 1:
            self._recorder.sent(now_ns, seated, due_ns, taken_ns)
            if self._unwrapped is not None:
                self._unwrapped.put(id(envelope), seated)

    def carried(
        self, now_ns: int, source: int, target: int | None, kind: str, size_bytes: int, due_ns: IntArray
    ) -> None:
        self._block_log.carried(now_ns, source, target, kind, size_bytes, due_ns)

    def rejected(self, now_ns: int, replica: ReplicaId, sender: ReplicaId, reason: str) -> None:
        self._block_log.rejected(now_ns, replica, sender, reason)

    # Blocks and views

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        epoch, own = (message.epoch, message.message) if isinstance(message, InEpoch) else (epoch_of(block), message)
        if found := self._route(epoch, replica):
            found[0].proposed(now_ns, found[1], block, own)

    def entered(self, now_ns: int, replica: ReplicaId, view: View, timed_out: bool) -> None:
        self._recorder.entered(now_ns, replica, view, timed_out)
        if found := self._route(self._epoch_of_host[replica], replica):
            found[0].entered(now_ns, found[1], view, timed_out)

    def held(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        if found := self._route(epoch_of(block), replica):
            found[0].held(now_ns, found[1], block)

    def adopted(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        if found := self._route(epoch_of(block), replica):
            found[0].adopted(now_ns, found[1], block)

    def speculated(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        if found := self._route(epoch_of(block), replica):
            found[0].speculated(now_ns, found[1], block)

    def settled(
        self, now_ns: int, replica: ReplicaId, members: tuple[ReplicaId, ...], group: bytes, block: Block
    ) -> None:
        if found := self._route(self._epoch_of_host[replica], replica):
            found[0].settled(now_ns, found[1], members, group, block)
            self._block_log.groups_settled = True

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        if replica not in self._membership.terms:
            return
        epoch = epoch_of(block)
        if found := self._route(epoch, replica):
            found[0].committed(now_ns, found[1], block)
        if self._stamps:
            # After an epoch's last block, a host reports only views of the next epoch.
            self._epoch_of_host[replica] = epoch + self._membership.closes_epoch(block)
            if len(self._chain.anchors) - 1 > self.current:
                self._hand_over(now_ns)

    def _hand_over(self, now_ns: int) -> None:
        """Switch to the next epoch's committee.

        The record of block times tracks committee positions, so it is told of each position that goes down or comes up
        because its host has changed.
        """
        old, new = self._membership.committees[self.current : self.current + 2]
        self.current += 1
        for seat, (before, after) in enumerate(zip(old, new, strict=True)):
            if (before in self._down) != (after in self._down):
                (self._block_log.stopped if after in self._down else self._block_log.restarted)(now_ns, ReplicaId(seat))

    # Crashes

    def stopped(self, now_ns: int, replica: ReplicaId) -> None:
        self._down.add(replica)
        self._recorder.stopped(now_ns, replica)
        for observer, seat in self._seats_of(replica):
            observer.stopped(now_ns, seat)

    def restarted(self, now_ns: int, replica: ReplicaId) -> None:
        self._down.discard(replica)
        self._recorder.restarted(now_ns, replica)
        for observer, seat in self._seats_of(replica):
            observer.restarted(now_ns, seat)

    def _seats_of(self, host: ReplicaId) -> Sequence[tuple[Observer, ReplicaId]]:
        """Return (observer, position in its committee) for each observer to tell when `host` crashes or restarts."""
        seats, terms = self._membership.seats, self._membership.terms.get(host, ())
        found: list[tuple[Any, ReplicaId]] = [
            (self._epochs[e].trace, seats[e][host]) for e in terms if e in self._epochs
        ]
        if self._stamps and self.current in terms:
            found.append((self._block_log, seats[self.current][host]))
        return found


class _Arrivals(Observer):
    """Passes message arrivals on to the message recorder, with host numbers converted to committee positions."""

    def __init__(self, membership: Membership, unwrapped: Cache[int, SeatedEnvelope], recorder: Recorder) -> None:
        self._seats, self._unwrapped, self._recorder = membership.seats, unwrapped, recorder

    def received(self, now_ns: int, replica: ReplicaId, envelope: Envelope) -> None:
        seated, message = self._unwrapped.get(id(envelope)), envelope.message
        if seated is not None and isinstance(message, InEpoch):
            self._recorder.received(now_ns, self._seats[message.epoch][replica], seated)
