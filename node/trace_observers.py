"""The trace: the stream of all events of a run, passed in order to each observer.

An observer implements only the methods that it needs. Every metric, every check and the run's digest (a hash that
identifies its outcome) are computed from this stream. No event is stored here, so memory grows only with what the
observers keep.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, ClassVar, Concatenate, NamedTuple

from quorbit.consensus.messages import Block, Message
from quorbit.consensus.types import ReplicaId, View
from quorbit.network.arrays import IntArray
from quorbit.network.delivery.forwarding import UNDER_WAY
from quorbit.node.wire import Envelope

type MaybeNone = Any
"""As in typeshed, `IntArray | MaybeNone` may be None, but lets an observer that never gets None declare `IntArray`."""


class Execution(NamedTuple):
    """The outcome of applying the final block at `position`, where 0 stands for the initial state."""

    position: int
    block: bytes
    """The block's id."""
    root: bytes
    """The application's state root after the block."""
    replies_hash: bytes = b""
    """A hash of the codes and data of the application's replies."""
    codes: tuple[tuple[int, int], ...] = ()
    """(reply code, number of transactions) for each code that occurred."""
    duplicates: int = 0
    """The number of the block's transactions that were skipped because they had been committed before."""
    restored: bool = False
    """True if the application reached this state by restoring a peer's snapshot, so that it gave no replies."""
    queries: int = 0
    """The number of the application's sample queries. They are asked only at checkpoints, and after a restore."""
    answers_hash: bytes = b""
    """A hash of those queries, with the codes and data of their answers; empty at other positions."""


class Observer:
    """The base class for receivers of a run's events. Override the methods of the events that you need.

    Times are integer nanoseconds since the start. `due_ns` holds the times at which a message is due at its targets,
    int64[targets], with a negative number for a copy that was dropped. It is None if queues, a transport or relays have
    yet to decide any of these times; `received` then tells when a message arrives.
    """

    _reads_placeholders: ClassVar[bool] = False
    """True if `due_ns` must be an array with `UNDER_WAY` for each unknown time, also where the observer is `added`."""

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray | MaybeNone, taken_ns: int) -> None:
        """Observe a message leaving for other replicas. `taken_ns` is when the host got it from the replica, before
        signing."""

    def received(self, now_ns: int, replica: ReplicaId, envelope: Envelope) -> None:
        """Observe a message arriving at the running host of `replica`, before the host queues and verifies it.

        `now_ns` is the arrival over the links, plus the validation time if gossip or flooding validates messages first.
        A replica's messages to itself are not reported. Real nodes do not log this event, because it would cost a
        record per message, so a trace merged from their logs lacks it.
        """

    def carried(
        self, now_ns: int, source: int, target: int | None, kind: str, size_bytes: int, due_ns: IntArray | MaybeNone
    ) -> None:
        """Observe transactions, or a request for them, leaving for the replica `target`, or for all others if it is
        None.

        `source` may be a client; clients are numbered after the replicas.
        """

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        """Observe `replica` proposing `block`, before its host signs and sends the proposal."""

    def entered(self, now_ns: int, replica: ReplicaId, view: View, timed_out: bool) -> None:
        """Observe `replica` entering `view`. `timed_out` is True if the previous view ended in a timeout."""

    def held(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        """Observe that `replica` has now received `block` and all its ancestors."""

    def adopted(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        """Observe `replica` choosing `block` as the tip on which it would build."""

    def speculated(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        """Observe `block` becoming speculatively final for `replica`: only an equivocation by its proposer can revert
        it."""

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        """Observe `block` becoming final for `replica`."""

    def applied(self, now_ns: int, replica: ReplicaId, execution: Execution) -> None:
        """Observe the application of `replica` executing a final block, or replaying it after a restart."""

    def settled(
        self, now_ns: int, replica: ReplicaId, members: tuple[ReplicaId, ...], group: bytes, block: Block
    ) -> None:
        """Observe `block` becoming final for `replica` on the separate chain of a group of `members`."""

    def rejected(self, now_ns: int, replica: ReplicaId, sender: ReplicaId, reason: str) -> None:
        """Observe `replica`, or its host, rejecting a message from `sender`."""

    def measured(self, now_ns: int, replica: ReplicaId, name: str, value: float) -> None:
        """Observe `replica` reporting a number of its protocol's own."""

    def finished(self, now_ns: int, replica: ReplicaId) -> None:
        """Observe `replica` calling `finish`, in an algorithm without a chain. It may do so more than once."""

    def stopped(self, now_ns: int, replica: ReplicaId) -> None:
        """Observe a crash of the node of `replica`."""

    def restarted(self, now_ns: int, replica: ReplicaId) -> None:
        """Observe `replica` restarting from its persisted state."""


class Trace(Observer):
    """Forwards each event of a run to the observers that handle that kind of event, in the order of the observers."""

    def __init__(self, own: Sequence[Observer], added: Sequence[Observer] = ()) -> None:
        """The run's `own` observers get `UNDER_WAY` for an unknown time. Those that a caller has `added` get None."""
        observers = [*own, *added]
        self._sent = _overriding(Observer.sent, own) + _hiding_placeholders(Observer.sent, added, due_at=2)
        self._received = _overriding(Observer.received, observers)
        self._carried = _overriding(Observer.carried, own) + _hiding_placeholders(Observer.carried, added, due_at=5)
        self._proposed = _overriding(Observer.proposed, observers)
        self._entered = _overriding(Observer.entered, observers)
        self._held = _overriding(Observer.held, observers)
        self._adopted = _overriding(Observer.adopted, observers)
        self._speculated = _overriding(Observer.speculated, observers)
        self._committed = _overriding(Observer.committed, observers)
        self._applied = _overriding(Observer.applied, observers)
        self._settled = _overriding(Observer.settled, observers)
        self._rejected = _overriding(Observer.rejected, observers)
        self._measured = _overriding(Observer.measured, observers)
        self._finished = _overriding(Observer.finished, observers)
        self._stopped = _overriding(Observer.stopped, observers)
        self._restarted = _overriding(Observer.restarted, observers)
        self.observes_received = bool(self._received)
        """True if any observer overrides `received`. If none does, hosts skip that call for each of millions of
        messages."""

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

    def applied(self, now_ns: int, replica: ReplicaId, execution: Execution) -> None:
        for observe in self._applied:
            observe(now_ns, replica, execution)

    def settled(
        self, now_ns: int, replica: ReplicaId, members: tuple[ReplicaId, ...], group: bytes, block: Block
    ) -> None:
        for observe in self._settled:
            observe(now_ns, replica, members, group, block)

    def rejected(self, now_ns: int, replica: ReplicaId, sender: ReplicaId, reason: str) -> None:
        for observe in self._rejected:
            observe(now_ns, replica, sender, reason)

    def measured(self, now_ns: int, replica: ReplicaId, name: str, value: float) -> None:
        for observe in self._measured:
            observe(now_ns, replica, name, value)

    def finished(self, now_ns: int, replica: ReplicaId) -> None:
        for observe in self._finished:
            observe(now_ns, replica)

    def stopped(self, now_ns: int, replica: ReplicaId) -> None:
        for observe in self._stopped:
            observe(now_ns, replica)

    def restarted(self, now_ns: int, replica: ReplicaId) -> None:
        for observe in self._restarted:
            observe(now_ns, replica)


def _overriding[**Details](
    event: Callable[Concatenate[Observer, Details], None], observers: Sequence[Observer]
) -> tuple[Callable[Details, None], ...]:
    """Return the bound methods of those `observers` that override the `Observer` method `event`."""
    name = event.__name__
    return tuple(getattr(observer, name) for observer in observers if getattr(type(observer), name) is not event)


def _hiding_placeholders(
    event: Callable[..., None], observers: Sequence[Observer], due_at: int
) -> tuple[Callable[..., None], ...]:
    """Return the methods that `_overriding` does, wrapped so that they never see the placeholder `UNDER_WAY`.

    `due_at` is the index of `due_ns` among the event's arguments. For example, `[5_000, UNDER_WAY]` there becomes None.
    An observer that sets `_reads_placeholders` is not wrapped.
    """

    def hide(observe: Callable[..., None], *details: Any) -> None:
        due_ns = None if UNDER_WAY in details[due_at] else details[due_at]
        observe(*details[:due_at], due_ns, *details[due_at + 1 :])

    methods = []
    for observer in observers:
        for observe in _overriding(event, [observer]):
            methods.append(observe if observer._reads_placeholders else partial(hide, observe))
    return tuple(methods)
