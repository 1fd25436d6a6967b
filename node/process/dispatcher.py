"""Distributes the frames that a node process receives to its replicas.

The broker sends a broadcast once to each process. The frame is parsed, authenticated and decoded once, however many of
the process's replicas receive it.
"""

from collections.abc import Hashable, Mapping, Sequence

from quorbit.consensus.types import ReplicaId
from quorbit.network.cache import Cache
from quorbit.network.mqtt.realtime import RealTimeClock
from quorbit.node.process import topics
from quorbit.node.process.frame_types import ALL, UNDECODABLE, Frame, MessageFrame, Refusal, Refused, authenticate
from quorbit.node.process.inbox import Inbox, ReceivedFrame
from quorbit.node.process.node_counters import NodeCounters
from quorbit.node.process.node_gossip import MAX_RUMOURS, NamedRumour
from quorbit.node.process.parcels import BatchParcel, GossipCopy, HandoverParcel, LaneEntries, decode_parcel
from quorbit.node.process.replica_runner import Delivery, ReplicaRunner
from quorbit.node.process.shared_parts import SharedParts
from quorbit.node.process.signed_frames import check_address
from quorbit.node.transactions.client_intake import Batch, Request
from quorbit.node.transactions.mempool_handover import Offer, PendingTransactions, Pull
from quorbit.node.wire import Envelope, decoder


class Dispatcher:
    """Verifies the frames from other replicas, and passes each to the replicas of this process that it is sent to."""

    def __init__(
        self, shared: SharedParts, runners: Mapping[int, ReplicaRunner], clock: RealTimeClock, counters: NodeCounters
    ) -> None:
        """Set up delivery to `runners`, given by replica. Dropped frames are counted in `counters`."""
        self._shared = shared
        self._runners = runners
        self._first = next(iter(runners.values()))
        self._counters = counters
        self._by_topic_name: dict[str, tuple[int, Sequence[ReplicaRunner]]] = {
            topics.name_of(ALL): (ALL, list(runners.values())),
            **{topics.name_of(number): (number, [runner]) for number, runner in runners.items()},
        }
        self._inbox = Inbox(clock, self._needed_ns, self._accept)
        self._decode = decoder(shared.config.wire_messages(shared.protocol)).decode
        self._early_receipts: Cache[tuple[int, int], set[int]] = Cache(limit=MAX_RUMOURS)
        """For each gossiped broadcast that this process has not seen yet, the replicas that have received it."""
        self._n = shared.config.hosts
        self._sizing = shared.config.cpu.sizing(shared.contract.voters)

    def receive(self, topic: str, payload: bytes) -> None:
        """Queue the bytes that arrived on `topic` for verification and delivery."""
        try:
            self._inbox.put(topic, payload)
        except Refused as refused:
            self._counters.refuse(refused.reason.name.lower())

    def finish(self) -> None:
        """Verify the frames that are still queued at the end of the run, so that invalid ones are counted."""
        self._inbox.release()

    def _needed_ns(self, frame: Frame, message: MessageFrame) -> int:
        """Return the time by which a message must be verified. Raises `Refused` if its times are malformed."""
        due_ns = self._first.stream.due_ns(frame, message)
        # Waiting spreads the work of many small processes. A large process would only be woken more often.
        return due_ns if len(self._runners) == 1 else 0

    def _accept(self, received: ReceivedFrame) -> None:
        """Authenticate a received frame, and pass it to each local replica that its topic names."""
        topic, payload, frame = received
        try:
            if not self._shared.is_own(payload):
                authenticate(frame, payload, self._shared.run, self._shared.members)
            addressee, receivers = self._by_topic_name[topics.receiver_of(topic)]
            check_address(topic, frame, addressee)
        except Refused as refused:
            self._counters.refuse(refused.reason.name.lower())
            return
        delivery: Delivery | None = None
        opened = False
        for runner in receivers:
            if runner.me == frame.sender:
                continue
            try:
                message = runner.stream.receive(frame)
                if message is not None and not opened:
                    opened, delivery = True, self._open(frame, message)
                if message is not None and delivery is not None:
                    runner.schedule(delivery, runner.stream.due_ns(frame, message))
            except Refused as refused:
                self._counters.refuse(refused.reason.name.lower())

    def _open(self, frame: Frame, body: MessageFrame) -> Delivery | None:
        """Decode a frame (a signed MQTT message) from another replica, and return the message to deliver.

        Returns None if the frame holds only bookkeeping data about gossip or transactions. That data is applied at
        once.
        """
        try:
            if not body.is_parcel:
                return 0, self._open_message(frame.sender, body.message, None if frame.to == ALL else frame.to)
            parcel = decode_parcel(body.message)
            if isinstance(parcel, GossipCopy):
                return 1 + parcel.step, (self._open_rumour(parcel), frame.sender)
        except UNDECODABLE:
            raise Refused(Refusal.UNREADABLE) from None
        if isinstance(parcel, BatchParcel):
            return 0, self._open_batch(frame.sender, parcel, frame.to)
        if isinstance(parcel, HandoverParcel):
            return 0, self._open_handover(frame.sender, parcel, frame.to)
        if isinstance(parcel, LaneEntries):
            self._extend_lane(frame.sender, parcel)
        elif (rumours := self._shared.rumours) and (rumour := rumours.get((parcel.origin, parcel.number))) is not None:
            rumour.have[frame.sender] = True
        else:
            self._early_receipts.get_or_put((parcel.origin, parcel.number), set()).add(frame.sender)
        return None

    def _open_message(self, sender: int, encoded: bytes, to: int | None) -> Envelope:
        """Decode a protocol message of `sender`, and verify its signatures."""
        receiver = None if to is None else ReplicaId(to)
        envelope = Envelope(ReplicaId(sender), self._decode(encoded), receiver, False, *self._sizing)
        # The envelope caches the result, so no time is lost when the message is due.
        self._shared.notary.check(envelope)
        return envelope

    def _open_rumour(self, copy: GossipCopy) -> NamedRumour:
        """Return the record of the broadcast to which `copy` belongs. A new one is decoded first."""
        rumours, content = self._shared.rumours, copy.content
        if rumours is None or copy.origin >= self._n:
            raise Refused(Refusal.UNREADABLE)
        name: Hashable = copy.origin, copy.number
        rumour = rumours.get(name)
        if rumour is not None and rumour.content != content:
            # Only the relay has signed the name. A copy that misuses it must not replace the origin's broadcast.
            rumour = rumours.get(name := (name, content))
        if rumour is None:
            parcel = (
                self._open_message(copy.origin, content, None)
                if isinstance(content, bytes)
                else self._open_batch(copy.origin, content, ALL)
            )
            rumour = NamedRumour(parcel, copy.size_bytes, self._n, copy.origin, copy.number)
            rumour.have[copy.origin] = rumour.asked[copy.origin] = True
            for replica in self._early_receipts.pop((copy.origin, copy.number), ()):
                rumour.have[replica] = True
            rumours.put(name, rumour)
        return rumour

    def _open_batch(self, sender: int, parcel: BatchParcel, to: int) -> Batch | Request:
        """Convert `parcel` into a batch or a request for one. Raises `Refused` if it is invalid or misaddressed."""
        batch, lanes = Batch(parcel.lane, parcel.first, parcel.end), self._shared.lanes
        if lanes is None or batch.first > batch.end:
            raise Refused(Refusal.UNREADABLE)
        if not parcel.requested:
            self._extend_lane(sender, LaneEntries(batch.lane, batch.end, []))
        elif batch.lane % self._n != to:
            raise Refused(Refusal.MISADDRESSED)
        if batch.end > len(lanes.lanes.get(batch.lane, ())):
            raise Refused(Refusal.UNREADABLE)
        return Request(batch, sender) if parcel.requested else batch

    def _open_handover(self, sender: int, parcel: HandoverParcel, to: int) -> PendingTransactions | Offer | Pull:
        """Convert `parcel` into a handover message. Raises `Refused` if it is invalid or the run has none."""
        batches, offered = (tuple(Batch(*span) for span in spans or ()) for spans in (parcel.batches, parcel.offered))
        invalid = any(lane >= self._n or first > end for lane, first, end in (*batches, *offered))
        if invalid or to == ALL or self._shared.lanes is None or self._shared.config.membership is None:
            raise Refused(Refusal.UNREADABLE)
        if parcel.offered is None:
            return PendingTransactions(batches)
        if parcel.batches is None:
            return Offer(offered, sender, to, parcel.turn)
        return Pull(batches, Offer(offered, to, sender, parcel.turn), parcel.committed)

    def _extend_lane(self, sender: int, update: LaneEntries) -> None:
        if self._shared.lanes is None or update.lane % self._n != sender:
            raise Refused(Refusal.UNREADABLE)
        if sender not in self._shared.local:
            self._shared.lanes.extend_copy(update)
