"""The trace: everything that happens in a run, once, in order, passed on to whoever observes it.

An observer implements only the methods it needs. Each reported number, each check and the digest is a fold over this
stream. Nothing is kept here, so memory grows only with what the observers keep.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Concatenate, ParamSpec

from quorbit.consensus.messages import Block, Message
from quorbit.consensus.types import ReplicaId, View
from quorbit.network.arrays import IntArray
from quorbit.node.wire import Envelope

Details = ParamSpec("Details")


class Observer:
    """One method for each kind of event; each does nothing unless it is overridden.

    Times are integer nanoseconds since the start. `due_ns` holds the times at which a message is due at its targets,
    int64[targets], with a negative number where there is none (see `Forwarding.carry`).
    """

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        """A message left for other replicas; `taken_ns` is when the host took it, before signing."""

    def received(self, now_ns: int, replica: ReplicaId, envelope: Envelope) -> None:
        """A message reached the running host of `replica`, which has still to check it and may be busy until later.

        This is when it arrives over the links; where gossip or flooding validates a message before it hands it over, it
        is after that. Messages to oneself do not travel and are not received. Nodes in real time do not write this
        down, as it would cost a record per message: a trace put together from their logs has no such events.
        """

    def carried(
        self, now_ns: int, source: int, target: int | None, kind: str, size_bytes: int, due_ns: IntArray
    ) -> None:
        """Transactions, or a request for some, left for one replica or (`target` None) for all others.

        Clients are numbered after the replicas.
        """

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        """The host of `replica` took a proposal; before it is signed and sent."""

    def entered(self, now_ns: int, replica: ReplicaId, view: View, timed_out: bool) -> None:
        """The replica is in a new view."""

    def held(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        """The replica holds the block and all its ancestors."""

    def adopted(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        """The replica would build on this block now."""

    def speculated(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        """The block is final for the replica unless its proposer has proposed another one in its place."""

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        """The block is final for the replica."""

    def settled(
        self, now_ns: int, replica: ReplicaId, members: tuple[ReplicaId, ...], group: bytes, block: Block
    ) -> None:
        """The block is final for the replica in one of its groups, which has a chain of its own."""

    def rejected(self, now_ns: int, replica: ReplicaId, sender: ReplicaId, reason: str) -> None:
        """The replica, or its host, rejected a message."""

    def stopped(self, now_ns: int, replica: ReplicaId) -> None:
        """The replica's node crashed."""

    def restarted(self, now_ns: int, replica: ReplicaId) -> None:
        """The replica's node is back, from its store."""


class Trace(Observer):
    """Passes each event on to the observers that override its method, in the order in which they were given."""

    def __init__(self, observers: Sequence[Observer]) -> None:
        self._sent = _overriding(Observer.sent, observers)
        self._received = _overriding(Observer.received, observers)
        self._carried = _overriding(Observer.carried, observers)
        self._proposed = _overriding(Observer.proposed, observers)
        self._entered = _overriding(Observer.entered, observers)
        self._held = _overriding(Observer.held, observers)
        self._adopted = _overriding(Observer.adopted, observers)
        self._speculated = _overriding(Observer.speculated, observers)
        self._committed = _overriding(Observer.committed, observers)
        self._settled = _overriding(Observer.settled, observers)
        self._rejected = _overriding(Observer.rejected, observers)
        self._stopped = _overriding(Observer.stopped, observers)
        self._restarted = _overriding(Observer.restarted, observers)
        self.observes_received = bool(self._received)
        """True if anybody observes `received`: if not, hosts need not report it for each of millions of messages."""

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        for observe in self._sent:
            observe(now_ns, envelope, due_ns, taken_ns)

    def received(self, now_ns: int, replica: ReplicaId, envelope: Envelope) -> None:
        for observe in self._received:
            observe(now_ns, replica, envelope)

    def carried(
        self, now_ns: int, source: int, target: int | None, kind: str, size_bytes: int, due_ns: IntArray
    ) -> None:
        for observe in self._carried:
            observe(now_ns, source, target, kind, size_bytes, due_ns)

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        for observe in self._proposed:
            observe(now_ns, replica, block, message)

    def entered(self, now_ns: int, replica: ReplicaId, view: View, timed_out: bool) -> None:
        for observe in self._entered:
            observe(now_ns, replica, view, timed_out)

    def held(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        for observe in self._held:
            observe(now_ns, replica, block)

    def adopted(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        for observe in self._adopted:
            observe(now_ns, replica, block)

    def speculated(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        for observe in self._speculated:
            observe(now_ns, replica, block)

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        for observe in self._committed:
            observe(now_ns, replica, block)

    def settled(
        self, now_ns: int, replica: ReplicaId, members: tuple[ReplicaId, ...], group: bytes, block: Block
    ) -> None:
        for observe in self._settled:
            observe(now_ns, replica, members, group, block)

    def rejected(self, now_ns: int, replica: ReplicaId, sender: ReplicaId, reason: str) -> None:
        for observe in self._rejected:
            observe(now_ns, replica, sender, reason)

    def stopped(self, now_ns: int, replica: ReplicaId) -> None:
        for observe in self._stopped:
            observe(now_ns, replica)

    def restarted(self, now_ns: int, replica: ReplicaId) -> None:
        for observe in self._restarted:
            observe(now_ns, replica)


def _overriding(
    event: Callable[Concatenate[Observer, Details], None], observers: Sequence[Observer]
) -> tuple[Callable[Details, None], ...]:
    """The methods for `event`, one of `Observer`'s own, of those observers that have another one."""
    name = event.__name__
    return tuple(getattr(observer, name) for observer in observers if getattr(type(observer), name) is not event)
