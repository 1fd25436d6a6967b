"""Distributes the frames that a node process receives to its replicas.

The broker sends a broadcast once to each process. The frame is parsed, authenticated and decoded once, however many of
the process's replicas receive it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress

from quorbit.consensus.messages import Message
from quorbit.consensus.types import ReplicaId
from quorbit.network.mqtt.realtime import RealTimeClock
from quorbit.node.process import topics
from quorbit.node.process.frame_types import ALL, UNDECODABLE, Frame, MessageFrame, Refusal, Refused, authenticate
from quorbit.node.process.inbox import Inbox, ReceivedFrame
from quorbit.node.process.node_counters import NodeCounters
from quorbit.node.process.replica_runner import ReplicaRunner
from quorbit.node.process.shared_parts import SharedParts
from quorbit.node.process.signed_frames import check_address
from quorbit.node.wire import Envelope, decoder


class Dispatcher:
    """Verifies the frames from other replicas, and passes each to the replicas of this process that it is sent to."""

    def __init__(
        self, shared: SharedParts, runners: Mapping[int, ReplicaRunner], clock: RealTimeClock, counters: NodeCounters
    ) -> None:
        """Prepare to serve `runners`, which are keyed by replica number. Dropped frames are counted in `counters`."""
        self._shared = shared
        self._runners = runners
        self._counters = counters
        self._by_topic_name: dict[str, tuple[int, Sequence[ReplicaRunner]]] = {
            topics.name_of(ALL): (ALL, list(runners.values())),
            **{topics.name_of(number): (number, [runner]) for number, runner in runners.items()},
        }
        self._inbox = Inbox(clock, self._earliest_due_ns, self._accept)
        self._decode = decoder(shared.protocol.messages).decode
        self._n = shared.config.committee.n
        self._aggregated = self._n if shared.config.cpu.verification == "aggregate" else 0

    def receive(self, topic: str, payload: bytes) -> None:
        """Queue the bytes that arrived on `topic` for verification and delivery."""
        try:
            self._inbox.put(topic, payload)
        except Refused as refused:
            self._counters.refuse(refused.reason.name.lower())

    def finish(self) -> None:
        """Verify the frames that are still queued at the end of the run, so that invalid ones are counted."""
        self._inbox.release()

    def _earliest_due_ns(self, frame: Frame, message: MessageFrame) -> int:
        """Return the earliest time at which `message` is due at a replica of this process; 0 if it is due at none."""
        if not 0 <= frame.sender < self._n:
            raise Refused(Refusal.UNKNOWN_SENDER)
        if len(message.due_ns) != (self._n - 1 if frame.to == ALL else 1):
            raise Refused(Refusal.MALFORMED)
        if frame.to != ALL:
            return message.due_ns[0]
        sender, due_ns = frame.sender, message.due_ns
        return min((due_ns[each - (each > sender)] for each in self._runners if each != sender), default=0)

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
        envelope: Envelope | None = None
        for runner in receivers:
            if runner.me == frame.sender:
                continue
            try:
                message = runner.stream.receive(frame)
                if message is not None:
                    envelope = envelope or self._open(frame, message)
                    runner.schedule(envelope, runner.stream.due_ns(frame, message))
            except Refused as refused:
                self._counters.refuse(refused.reason.name.lower())

    def _open(self, frame: Frame, body: MessageFrame) -> Envelope:
        """Decode the replica's message in a frame, and verify its signatures."""
        message: Message | None = None
        with suppress(*UNDECODABLE):
            message = self._decode(body.message)
        if message is None:
            raise Refused(Refusal.UNREADABLE)
        to = None if frame.to == ALL else ReplicaId(frame.to)
        envelope = Envelope(ReplicaId(frame.sender), message, to, aggregated=self._aggregated)
        # The envelope caches the result, so no time is lost when the message is due.
        self._shared.notary.check(envelope)
        return envelope
