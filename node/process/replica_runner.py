"""Runs one replica in real time, and connects its outgoing and incoming messages to an MQTT broker."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

import numpy as np

from quorbit.consensus.messages import Block, Message
from quorbit.consensus.types import ReplicaId, View
from quorbit.network.arrays import IntArray
from quorbit.network.bus import Directions
from quorbit.network.delivery.channel import Channel
from quorbit.network.delivery.channel_stack import channels
from quorbit.network.mqtt.realtime import RealTimeClock
from quorbit.network.transport.connections import Connections
from quorbit.node.connection_lanes import lane_of
from quorbit.node.contract import Contract
from quorbit.node.host import Host
from quorbit.node.keys import Ed25519, Modelled, Notary, SignatureScheme
from quorbit.node.process.frame_types import ALL, UNDECODABLE, Frame, MessageFrame, Refusal, Refused
from quorbit.node.process.inbox import Inbox, ReceivedFrame
from quorbit.node.process.node_config import NodeConfig
from quorbit.node.process.node_counters import Lateness, NodeCounters
from quorbit.node.process.reliable_stream import ReliableStream
from quorbit.node.process.signed_frames import FrameSigner, check_sender
from quorbit.node.process.sqlite_store import SqliteStore
from quorbit.node.process.trace_log import BlockLog, TraceLog
from quorbit.node.random_streams import seed_bytes
from quorbit.node.signing import SigningKey
from quorbit.node.trace_observers import Observer, Trace
from quorbit.node.wire import Envelope, decoder, encode


def domain(run: str) -> bytes:
    """Return the prefix that replicas add to all data that they sign in `run`.

    The prefix contains the run's name, so a signature from one run is invalid in any other.
    """
    return b"quorbit/" + run.encode()


class ReplicaProgress(Observer):
    """An observer that tracks a replica's current view and committed height, for the node's status reports."""

    def __init__(self) -> None:
        self.view = 0
        self.height = 0

    def entered(self, now_ns: int, replica: ReplicaId, view: View, timed_out: bool) -> None:
        self.view = view

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self.height = block.height


class NodeBus:
    """Sends a replica's messages through the MQTT broker, each labelled with its modelled delivery times.

    Messages are queued until `flush`, so that the replica's state can be saved before they leave.
    """

    def __init__(
        self,
        n: int,
        channel: Channel,
        stream: ReliableStream,
        commit: Callable[[], None],
        connections: Connections | None = None,
    ) -> None:
        """Create the sender for one of `n` replicas.

        The callback `commit` must make the replica's persisted state and trace records durable.
        """
        self._channel = channel
        self._connections = connections
        self._stream = stream
        self._commit = commit
        self._directions = Directions(n)
        self._outgoing: list[tuple[int, tuple[int, ...], bytes]] = []

    def broadcast(self, source: int, size_bytes: int, parcel: Envelope, now_ns: int) -> IntArray:
        """Queue the message `parcel` for all other replicas, and return the time at which it is due at each.

        The next `flush` sends the message.
        """
        return self._send(source, None, size_bytes, parcel, now_ns)

    def send(self, source: int, target: int, size_bytes: int, parcel: Envelope, now_ns: int) -> IntArray:
        """Queue the message `parcel` for replica `target`, and return its due time as a one-element array.

        The next `flush` sends the message.
        """
        return self._send(source, target, size_bytes, parcel, now_ns)

    def flush(self) -> None:
        """Make the replica's persisted state durable, and then send all queued messages. Does nothing if none are
        queued."""
        if not self._outgoing:
            return
        self._commit()
        for to, due_ns, message in self._outgoing:
            self._stream.send(to, due_ns, message)
        self._outgoing.clear()

    def _send(self, source: int, target: int | None, size_bytes: int, parcel: Envelope, now_ns: int) -> IntArray:
        targets = self._directions.targets(source, target)
        if not len(targets):
            return targets
        if self._connections is not None and self._connections.rules.lanes == "by_type":
            self._connections.lane = lane_of(parcel)
        due_ns = self._channel.carry(source, targets, size_bytes, now_ns)
        # Receivers learn only that a message was dropped, and the sender's trace also why. It is sent all the same,
        # because its sequence number would be missed.
        stated_ns = tuple(due_ns.clip(min=-1).tolist())
        self._outgoing.append((ALL if target is None else target, stated_ns, encode(parcel.message)))
        return due_ns


class ReplicaRunner:
    """Runs one replica in real time: publishes its messages, and delivers the peers' messages when they are due."""

    def __init__(
        self,
        config: NodeConfig,
        run: str,
        key: SigningKey,
        store: SqliteStore,
        counters: NodeCounters,
        signer: FrameSigner,
        publish: Callable[[int, bytes], None],
    ) -> None:
        """Load the consensus protocol, and set up signing, the network model and reliable messaging.

        Raises `LookupError` if the protocol cannot be loaded.
        """
        me, n = config.replica, config.run.committee.n
        self.members = dict(enumerate(config.members))
        self.progress = ReplicaProgress()
        self.lateness = Lateness()
        self.blocks: list[bytes] = []
        """Encoded block events since the last heartbeat; filled only if the run is watched live."""
        self._watchers = (BlockLog(self.blocks.append),) if config.watched else ()
        self.stream = ReliableStream(
            me, n, incarnation=store.incarnation, sign=signer.sign, publish=publish, now_ns=time.monotonic_ns
        )
        self._config = config.run
        self._protocol = config.run.protocol_class()
        self._decode = decoder(self._protocol.messages).decode
        self._me = me
        self._store = store
        self._counters = counters
        scheme: SignatureScheme = Modelled(n, seed_bytes(config.run.seed, "keys"))
        if config.run.signatures == "ed25519":
            scheme = Ed25519({me: key}, config.members)
        self._notary = Notary(scheme, domain(run))
        stack = channels(config.run.conditions, config.timetable(), self._rng)
        self._network_faults = stack.faults
        self._bus = NodeBus(n, stack.channel, self.stream, self.commit, stack.connections)
        if stack.connections is not None:
            stack.connections.account = counters.transport
        self._trace_log = TraceLog(store.append)
        self._misbehaviours = Counter[int]()
        self._lateness_us: list[int] = []
        """Lateness of the deliveries since the last commit."""
        self._run = run
        self._clock: RealTimeClock | None = None
        self._inbox: Inbox | None = None
        self._host: Host | None = None

    @property
    def up(self) -> bool:
        """True while the replica is running."""
        return self._host is not None and self._host.up

    def start(self, clock: RealTimeClock, boot_ns: int | None) -> Host:
        """Begin accepting messages from peers, and create and return the `Host` that drives the replica.

        The replica starts at `boot_ns`, or never if `boot_ns` is None.
        """
        config, mempool = self._config, self._config.mempool(self._protocol.facts)
        self._clock = clock
        self._inbox = Inbox(clock, self.stream.due_ns, self._accept)
        self._host = Host(
            self._me,
            config.spawner(self._protocol, self._me, mempool.payloads(self._me), self._misbehaviours),
            clock=clock,
            notary=self._notary,
            store=self._store,
            trace=Trace([self._trace_log, self.progress, *self._watchers]),
            cpu=config.cpu,
            contract=Contract(config.protocol, self._protocol, config.committee.n),
        )
        self._host.attach(self._bus)
        self.stream.boot_ns = clock.end_ns + 1 if boot_ns is None else boot_ns
        if boot_ns is not None:
            self._host.power_on(boot_ns)
        return self._host

    def flush(self) -> None:
        """Publish the replica's queued messages, after making its persisted state durable."""
        self._bus.flush()

    def commit(self) -> None:
        """Write the replica's pending state, trace records and delivery lateness to its store in one transaction."""
        if self._lateness_us:
            assert self._clock is not None, "nothing is delivered before start()"
            self._trace_log.delivered(self._clock.now_ns, self._lateness_us)
            self._lateness_us.clear()
        self._store.commit()

    def stop(self) -> None:
        """End the run now."""
        if self._clock is not None:
            self._clock.stop()

    def finish(self) -> None:
        """Verify the received frames that are still queued at the end of the run, so that invalid ones are counted."""
        if self._inbox is not None:
            self._inbox.release()

    def receive(self, topic: str, payload: bytes) -> None:
        """Queue the bytes received from another node for verification and delivery.

        Before `start` is called, the payload is dropped; the node later asks the sender to resend it.
        """
        if self._inbox is not None:
            with self._counting_refusals():
                self._inbox.put(topic, payload)

    def update_counters(self) -> None:
        """Bring the node's counters up to date."""
        counters = self._counters
        counters.verifications = self._notary.verifications
        if self._host is not None and self._clock is not None:
            counters.work = self._host.processor.work(min(self._clock.passed_ns, self._clock.end_ns))
        counters.resent = self.stream.resent
        counters.affected = self._misbehaviours | {
            number: fault.affected for number, fault in self._network_faults.items()
        }

    def _accept(self, received: ReceivedFrame) -> None:
        """Verify a received frame, and schedule the delivery of its message if that message is next in sequence."""
        topic, payload, frame = received
        with self._counting_refusals():
            check_sender(topic, payload, frame, self._run, self._me, self.members)
            message = self.stream.receive(frame)
            if message is not None:
                self._schedule(self._envelope(frame, message), self.stream.due_ns(frame, message))

    def _schedule(self, envelope: Envelope, due_ns: int) -> None:
        assert self._clock is not None, "start() comes first"
        if not self.stream.boot_ns <= due_ns <= self._clock.end_ns:
            return
        # Verify now: the envelope caches the result, so no time is lost when the message is due.
        self._notary.check(envelope)
        self._clock.at(due_ns, self._deliver, envelope)

    def _deliver(self, envelope: Envelope, due_ns: int) -> None:
        assert self._clock is not None, "start() comes first"
        assert self._host is not None, "start() comes first"
        # A replica is not expected to answer while its modelled CPU works.
        late_ns = self._clock.passed_ns - max(due_ns, self._host.processor.busy_until_ns)
        self._lateness_us.append(max(0, late_ns // 1000))
        self.lateness.add(self._lateness_us[-1])
        self._host.deliver(envelope, due_ns)

    def _envelope(self, frame: Frame, body: MessageFrame) -> Envelope:
        message: Message | None = None
        with suppress(*UNDECODABLE):
            message = self._decode(body.message)
        if message is None:
            raise Refused(Refusal.UNREADABLE)
        aggregated = self._config.committee.n if self._config.cpu.verification == "aggregate" else 0
        return Envelope(ReplicaId(frame.sender), message, None if frame.to == ALL else self._me, aggregated=aggregated)

    @contextmanager
    def _counting_refusals(self) -> Iterator[None]:
        try:
            yield
        except Refused as refused:
            self._counters.refuse(refused.reason.name.lower())

    def _rng(self, consumer: str) -> np.random.Generator:
        """Return this node's own random generator for the part of the network model that is named `consumer`."""
        return self._config.rng(f"{consumer}/{self._me}")
