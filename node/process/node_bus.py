"""Sends one replica's messages through the MQTT broker, each labelled with its modelled delivery times."""

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from quorbit.network.arrays import IntArray
from quorbit.network.clock import Actions
from quorbit.network.delivery.channel import Channel
from quorbit.network.delivery.forwarding import Forwarding
from quorbit.network.transport.rolling_channel import HELD, RollingChannel
from quorbit.node.process.frame_types import ALL
from quorbit.node.process.node_gossip import NamedRumour
from quorbit.node.process.parcels import BatchParcel, GossipCopy, HandoverParcel, Parcel, encode_parcel
from quorbit.node.process.reliable_stream import ReliableStream
from quorbit.node.process.trace_log import CopiesRecord, TraceRecord
from quorbit.node.transactions.client_intake import Batch, Request
from quorbit.node.transactions.mempool_handover import Offer, PendingTransactions, Pull
from quorbit.node.wire import Envelope, encode

_NOT_DUE: Final = -1
"""The delivery time that a frame states for a receiver that must not deliver it."""


class _Encoded(NamedTuple):
    """An encoded message to one node or to `ALL`, without its delivery times."""

    to: int
    message: bytes
    is_parcel: bool


class NodeBus(Forwarding):
    """Forwards a replica's messages through the broker, at `flush`, so that its state can be saved first."""

    def __init__(
        self,
        n: int,
        channel: Channel,
        stream: ReliableStream,
        commit: Callable[[], None],
        write: Callable[[TraceRecord], None] = lambda record: None,
        request_flush: Callable[[Callable[[], None]], None] = lambda flush: None,
    ) -> None:
        """Create the message sender of one replica, in a run with `n` replicas.

        - `commit()` must make the replica's state and trace durable.
        - `write(record)` adds a record to the trace.
        - `request_flush(flush)` must arrange a later call of `flush`, which sends the queued messages.
        """
        # `request_flush` is called whenever a message is added to the empty queue.
        self.gossip_handlers: Sequence[object] = ()
        """The `actions` that gossip passes with each kind of copy, in the order of `GossipCopy.step`."""
        self._n = n
        self._channel = channel
        self._stream = stream
        self._commit = commit
        self._write = write
        self._request_flush = request_flush
        self._outgoing: list[tuple[int, tuple[int, ...], bytes, bool]] = []
        """The arguments of `ReliableStream.send` for each message that waits for `flush`."""

    def carry[Cargo](
        self, source: int, targets: IntArray, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> IntArray:
        due_ns = self._channel.carry(source, targets, size_bytes, now_ns)
        self._queue_copies(source, targets.tolist(), due_ns.tolist(), size_bytes, parcel, actions, now_ns)
        return due_ns

    def carry_few[Cargo](
        self, source: int, targets: Sequence[int], size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> list[int]:
        due_ns = self._channel.carry_few(source, targets, size_bytes, now_ns)
        self._queue_copies(source, targets, due_ns, size_bytes, parcel, actions, now_ns)
        return due_ns

    def carry_one[Cargo](
        self, source: int, target: int, size_bytes: int, parcel: Cargo, actions: Actions[Cargo], now_ns: int
    ) -> int:
        due_ns = self._channel.carry_one(source, target, size_bytes, now_ns)
        self._queue_copies(source, (target,), (due_ns,), size_bytes, parcel, actions, now_ns)
        return due_ns

    def notify_all(self, parcel: Parcel, now_ns: int) -> None:
        """Queue the bookkeeping message `parcel` for all other processes, ahead of any waiting messages.

        It bypasses the modelled network, so it has no delay and does not count as traffic.
        """
        if self._n > 1:
            due_ns = (now_ns,) * (self._n - 1)
            self._queue(ALL, due_ns, encode_parcel(parcel), is_parcel=True)
            newest = self._outgoing.pop()
            self._outgoing.insert(0, newest)

    def flush(self) -> None:
        """Make the replica's persisted state durable, and then send all queued messages, if there are any."""
        if not self._outgoing:
            return
        self._commit()
        for outgoing in self._outgoing:
            self._stream.send(*outgoing)
        self._outgoing.clear()

    def _queue_copies(
        self,
        source: int,
        targets: Sequence[int],
        due_ns: Sequence[int],
        size_bytes: int,
        parcel: object,
        actions: object,
        now_ns: int,
    ) -> None:
        """Queue the message `parcel` for the replicas `targets`: as one MQTT message, unless it lists its receivers.

        `due_ns` holds the delivery time for each target. For a gossip message, `actions` identifies its kind.
        """
        if not targets:
            return
        if len(targets) > 1 and isinstance(parcel, Envelope) and parcel.to is not None:
            # A message for listed receivers goes to their own topics, so that other processes need not read it.
            for target, at_ns in zip(targets, due_ns, strict=True):
                self._queue_copies(source, (target,), (at_ns,), size_bytes, parcel, actions, now_ns)
            return
        to = targets[0] if len(targets) == 1 else ALL
        if isinstance(parcel, Envelope):
            message = encode(parcel.message)
            is_parcel = False
        else:
            converted = self._to_parcel(parcel, actions)
            if isinstance(converted, GossipCopy):
                self._write(CopiesRecord(now_ns, tuple(targets), tuple(due_ns), size_bytes, converted.is_full))
            message = encode_parcel(converted)
            is_parcel = True
        frame = _Encoded(to, message, is_parcel)
        self._queue_frame(source, targets, due_ns, frame)
        # A held copy has a code in place of its due time. The channel keeps its frame for `send_held`.
        if min(due_ns) <= HELD:
            assert isinstance(self._channel, RollingChannel), "other channels know each arrival time"
            for target, at_ns in zip(targets, due_ns, strict=True):
                if at_ns <= HELD:
                    self._channel.attach(target, frame)

    def send_held(self, source: int, target: int, due_ns: int, frame: object) -> None:
        """Queue a message again, for a `target` whose copy the channel has held until it knew the time `due_ns`."""
        assert isinstance(frame, _Encoded), "nothing else is attached to a held copy"
        self._queue_frame(source, (target,), (due_ns,), frame)

    def _queue_frame(self, source: int, targets: Sequence[int], due_ns: Sequence[int], frame: _Encoded) -> None:
        """Queue `frame` with a delivery time for each process that will receive it."""
        # Receivers learn only that a message was dropped, and the sender's trace also why. It is sent all the same,
        # because its sequence number would be missed.
        if frame.to == ALL:
            stated_ns = [_NOT_DUE] * (self._n - 1)
            for target, at_ns in zip(targets, due_ns, strict=True):
                index = target - 1 if target > source else target  # the list has no entry for the sender
                stated_ns[index] = max(at_ns, _NOT_DUE)
        else:
            stated_ns = [max(due_ns[0], _NOT_DUE)]
        self._queue(frame.to, tuple(stated_ns), frame.message, frame.is_parcel)

    def _to_parcel(self, parcel: object, actions: object) -> Parcel:
        """Convert a message about transactions, or a gossip message, into the struct that is sent to the broker."""
        if isinstance(parcel, Batch):
            return BatchParcel(*parcel)
        if isinstance(parcel, Request):
            return BatchParcel(*parcel.batch, requested=True)
        if isinstance(parcel, PendingTransactions):
            return HandoverParcel(batches=parcel.batches)
        if isinstance(parcel, Offer):
            return HandoverParcel(batches=None, offered=parcel.batches, turn=parcel.turn)
        if isinstance(parcel, Pull):
            return HandoverParcel(
                batches=parcel.batches, offered=parcel.offer.batches, turn=parcel.offer.turn, committed=parcel.committed
            )
        assert isinstance(parcel, tuple), "a copy of gossip is (rumour, sender)"
        rumour: NamedRumour = parcel[0]
        step = next(step for step, handlers in enumerate(self.gossip_handlers) if handlers is actions)
        return GossipCopy(step, rumour.origin, rumour.number, rumour.size_bytes, rumour.content)

    def _queue(self, to: int, due_ns: tuple[int, ...], message: bytes, is_parcel: bool) -> None:
        if not self._outgoing:
            self._request_flush(self.flush)
        self._outgoing.append((to, due_ns, message, is_parcel))
