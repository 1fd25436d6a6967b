"""Runs one replica in real time, and connects its outgoing and incoming messages to an MQTT broker."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable

import numpy as np

from quorbit.consensus.messages import Block
from quorbit.consensus.types import ReplicaId, View
from quorbit.network.arrays import IntArray
from quorbit.network.bus import Directions
from quorbit.network.delivery.channel import Channel
from quorbit.network.delivery.channel_stack import channels
from quorbit.network.mqtt.realtime import RealTimeClock
from quorbit.network.transport.connections import Connections
from quorbit.node.connection_lanes import lane_of
from quorbit.node.host import Host
from quorbit.node.process.frame_types import ALL
from quorbit.node.process.node_config import NodeConfig
from quorbit.node.process.node_counters import Lateness, NodeCounters
from quorbit.node.process.reliable_stream import ReliableStream
from quorbit.node.process.shared_parts import SharedParts
from quorbit.node.process.signed_frames import FrameSigner
from quorbit.node.process.sqlite_store import SqliteStore
from quorbit.node.process.trace_log import BlockLog, TraceLog
from quorbit.node.trace_observers import Observer, Trace
from quorbit.node.wire import Envelope, encode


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
        request_flush: Callable[[Callable[[], None]], None] = lambda flush: None,
    ) -> None:
        """Create the sender for one of `n` replicas.

        The callback `commit` must make the replica's persisted state and trace records durable. `request_flush` is
        called with the method `flush` whenever a message is added to the empty queue.
        """
        self._request_flush = request_flush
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
        if not self._outgoing:
            self._request_flush(self.flush)
        self._outgoing.append((ALL if target is None else target, stated_ns, encode(parcel.message)))
        return due_ns


class ReplicaRunner:
    """Runs one replica in real time: publishes its messages, and delivers the peers' messages when they are due."""

    def __init__(
        self,
        config: NodeConfig,
        shared: SharedParts,
        store: SqliteStore,
        counters: NodeCounters,
        signer: FrameSigner,
        publish: Callable[[int, bytes], None],
    ) -> None:
        """Set up the replica's network model and reliable messaging."""
        me, n = config.replica, config.run.committee.n
        self.me = me
        self.progress = ReplicaProgress()
        self.lateness = Lateness()
        self.blocks: list[bytes] = []
        """Encoded block events since the last heartbeat; filled only if the run is watched live."""
        self._watchers = (BlockLog(self.blocks.append),) if config.watched else ()
        self.stream = ReliableStream(
            me, n, incarnation=store.incarnation, sign=signer.sign, publish=self._publish, now_ns=time.monotonic_ns
        )
        self._publish_frame = publish
        self._config = config
        self._shared = shared
        self._store = store
        self._counters = counters
        stack = channels(config.run.conditions, config.timetable(), self._rng)
        self._network_faults = stack.faults
        self._bus = NodeBus(n, stack.channel, self.stream, self.commit, stack.connections, shared.unflushed.append)
        if stack.connections is not None:
            stack.connections.account = counters.transport
        self._trace_log = TraceLog(store.append)
        self._misbehaviours = Counter[int]()
        self._lateness_us: list[int] = []
        """Lateness of the deliveries since the last commit."""
        self._clock: RealTimeClock | None = None
        self._host: Host | None = None

    @property
    def up(self) -> bool:
        """True while the replica is running."""
        return self._host is not None and self._host.up

    def start(self, clock: RealTimeClock) -> Host:
        """Create and return the `Host` that drives the replica, and schedule the replica's start on `clock`."""
        config, shared = self._config.run, self._shared
        boot_ns = self._config.boot_ns(clock.passed_ns)
        self._clock = clock
        self._host = Host(
            self.me,
            config.spawner(shared.protocol, self.me, shared.mempool.payloads(self.me), self._misbehaviours),
            clock=clock,
            notary=shared.notary,
            store=self._store,
            trace=Trace([self._trace_log, self.progress, *self._watchers]),
            cpu=config.cpu,
            contract=shared.contract,
            windows_down=self._config.simulated_windows(boot_ns),
        )
        self._host.attach(self._bus)
        self.stream.boot_ns = clock.end_ns + 1 if boot_ns is None else boot_ns
        if boot_ns is not None:
            self._host.power_on(boot_ns)
        return self._host

    def commit(self) -> None:
        """Write the replica's pending state, trace records and delivery lateness to its store in one transaction."""
        if self._lateness_us:
            assert self._clock is not None, "nothing is delivered before start()"
            self._trace_log.delivered(self._clock.now_ns, self._lateness_us)
            self._lateness_us.clear()
        self._store.commit()

    def update_counters(self) -> None:
        """Bring the node's counters up to date."""
        counters = self._counters
        if self._host is not None and self._clock is not None:
            counters.work = self._host.processor.work(min(self._clock.passed_ns, self._clock.end_ns))
        counters.resent = self.stream.resent
        counters.affected = self._misbehaviours | {
            number: fault.affected for number, fault in self._network_faults.items()
        }

    def schedule(self, envelope: Envelope, due_ns: int) -> None:
        """Schedule the delivery of a peer's message, unless it is due before the replica's start or after the run."""
        assert self._clock is not None, "start() comes first"
        if self.stream.boot_ns <= due_ns <= self._clock.end_ns:
            self._clock.at(due_ns, self._deliver, envelope)

    def _publish(self, to: int, payload: bytes) -> None:
        if to in self._shared.local or (to == ALL and len(self._shared.local) > 1):
            self._shared.expect_own(payload)
        self._publish_frame(to, payload)

    def _deliver(self, envelope: Envelope, due_ns: int) -> None:
        assert self._clock is not None, "start() comes first"
        assert self._host is not None, "start() comes first"
        if self._host.up:
            # A replica is not expected to answer while its modelled CPU works.
            late_ns = self._clock.passed_ns - max(due_ns, self._host.processor.busy_until_ns)
            self._lateness_us.append(max(0, late_ns // 1000))
            self.lateness.add(self._lateness_us[-1])
        self._host.deliver(envelope, due_ns)

    def _rng(self, consumer: str) -> np.random.Generator:
        """Return this node's own random generator for the part of the network model that is named `consumer`."""
        return self._config.run.rng(f"{consumer}/{self.me}")
