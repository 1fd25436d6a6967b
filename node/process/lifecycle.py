"""The life cycle of a node: an operating-system process that runs one replica and talks through an MQTT broker.

The node connects, receives its configuration from the launcher (the coordinating process), and reports that it is
ready. It starts its replica once all nodes are ready. At the end of the run it sends its trace and counters to the
launcher. A node that is killed and restarted resumes from its store on disk.
"""

from __future__ import annotations

import asyncio
import contextlib
import sqlite3
import time
import zlib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import msgspec

from quorbit.network.mqtt.broker_address import BrokerAddress
from quorbit.network.mqtt.connection import MqttLink
from quorbit.network.mqtt.realtime import RealTimeClock
from quorbit.node import watchdog
from quorbit.node.process import topics
from quorbit.node.process.frame_types import LAUNCHER, Heartbeat, LastWill, Piece, Refused, RetainedRequest, RunStatus
from quorbit.node.process.node_config import NodeConfig, unpack
from quorbit.node.process.node_counters import NodeCounters, encode_counters, refusal_text
from quorbit.node.process.replica_runner import ReplicaRunner
from quorbit.node.process.signed_frames import FrameSigner, LauncherListener, publisher
from quorbit.node.process.sqlite_store import SqliteStore
from quorbit.node.signing import SigningKey

HEARTBEAT_S = 1.0
PIECE_BYTES = 256 << 10
TIMEOUT_S = 60.0
"""Time that a node waits for the broker, for its configuration, and for the launcher to take its report."""
CONFIG_RETRY_S = 5.0
"""Interval at which a node subscribes again to its configuration topic. A busy NATS broker may fail to deliver a
message that was retained just before the subscription."""
REPORT_RETRY_S = 5.0
"""Interval at which the report is sent again until the launcher confirms it."""
RETAINED_REQUEST_S = 1.0
"""Minimum time between two `RetainedRequest`s, because another client may overwrite the retained messages
repeatedly."""
LAUNCHER_LOST_S = 20.0
"""Time for which a node keeps running after losing its launcher, which may reconnect."""


class NodeError(Exception):
    """A fatal error of a node process, with a one-sentence message for the user."""


@dataclass(frozen=True)
class NodeAssignment:
    """The arguments of a node's process: its replica, its run, and its access to the broker."""

    broker: BrokerAddress
    run: str
    replica: int
    key: SigningKey
    store: Path
    handler_patience_s: float = watchdog.HANDLER_TIMEOUT_S
    """The wall-clock limit for the replica's handling of one event."""


class NodeReport(msgspec.Struct, frozen=True, array_like=True):
    """A node's encoded results: its trace records, and one set of counters for each start of its process."""

    records: list[bytes]
    counters: list[bytes]


class Node:
    """The main object of a replica's process: it connects to the broker, runs the replica, and reports the results."""

    def __init__(self, assignment: NodeAssignment) -> None:
        """Open the node's SQLite store and prepare the connection to the broker.

        An asyncio event loop must be running. Raises `NodeError` if the store cannot be used.
        """
        self._run = assignment.run
        self._me = assignment.replica
        try:
            self._store = SqliteStore(assignment.store, f"{assignment.run}/{assignment.replica}")
        except sqlite3.Error as error:
            raise NodeError(f"the store {assignment.store} cannot be used: {error}") from None
        except ValueError as error:
            raise NodeError(f"the store {assignment.store} {error}") from None
        self._signer = FrameSigner(self._run, self._me, self._store.incarnation, assignment.key)
        self._launcher = LauncherListener(self._run, self._me)
        self._link = MqttLink(assignment.broker, self._receive, patience_s=TIMEOUT_S)
        self._publish = publisher(self._link, self._run, self._me)
        self._key = assignment.key
        self._handler_patience_s = assignment.handler_patience_s
        self._counters = NodeCounters()
        self._config: asyncio.Future[NodeConfig] = asyncio.get_running_loop().create_future()
        self._requested_s = float("-inf")
        self._status = RunStatus()
        self._status_changed = asyncio.Event()
        self._launcher_lost: asyncio.TimerHandle | None = None
        """The timer that shuts the node down unless a new status arrives from the launcher."""
        self._shutdown = asyncio.Event()
        self._runner: ReplicaRunner | None = None

    def shut_down(self) -> None:
        """Request a clean shutdown as soon as possible. This is safe to call from a signal handler."""
        self._shutdown.set()

    async def run(self) -> None:
        """Run the node until the launcher confirms receipt of the node's results, or until `shut_down` is called.

        Raises `BrokerError` if the broker cannot be used. May also raise `NodeError` or `ProtocolError`.
        """
        async with asyncio.TaskGroup() as group:
            link = group.create_task(self._link.run())
            work = group.create_task(self._take_part())
            shutdown = group.create_task(self._shutdown.wait())
            await asyncio.wait((work, shutdown), return_when=asyncio.FIRST_COMPLETED)
            for task in (work, shutdown, link):
                task.cancel()
        self._save_counters()
        self._store.close()

    # From configuration to report

    async def _take_part(self) -> None:
        config = await self._receive_config()
        self._runner = runner = self._make_runner(config)
        await self._link.subscribe(topics.run_status(self._run), topics.last_will(self._run))
        await self._link.subscribe(*topics.incoming(self._run, self._me, config.run.committee.n))
        async with asyncio.TaskGroup() as group:
            heartbeat = group.create_task(self._send_heartbeats(runner))
            await self._until_started()
            clock = RealTimeClock(self._status.start_unix_ns, config.run.duration_ns, config.time_scale)
            host = runner.start(clock, config.boot_ns(clock.passed_ns))
            self._link.on_connect = runner.stream.greet
            if clock.passed_ns > 0:
                # The run has already begun: the greeting makes the peers resend the messages that are not yet due.
                runner.stream.greet()
            self._stop_if_told()
            with watchdog.watched([host], self._handler_patience_s, watchdog.give_up):
                await clock.run(runner.flush)
            runner.finish()
            heartbeat.cancel()
        await self._send_report()

    async def _receive_config(self) -> NodeConfig:
        # The connection has a timeout of its own.
        await self._link.connected.wait()
        try:
            async with asyncio.timeout(TIMEOUT_S):
                while not self._config.done():
                    await self._link.subscribe(topics.node_config(self._run, self._me))
                    await asyncio.wait((self._config,), timeout=CONFIG_RETRY_S)
                return self._config.result()
        except TimeoutError:
            raise NodeError(
                f"replica {self._me} received no configuration within {TIMEOUT_S:g} s"
                f"{refusal_text(self._counters.refused)}: is run {self._run} going on?"
            ) from None

    def _make_runner(self, config: NodeConfig) -> ReplicaRunner:
        if config.replica != self._me or config.members[self._me] != self._key.public:
            raise NodeError(f"the key is not that of replica {self._me} in this run")
        try:
            return ReplicaRunner(config, self._run, self._key, self._store, self._counters, self._signer, self._publish)
        except LookupError as error:
            raise NodeError(str(error)) from None

    async def _until_started(self) -> None:
        """Wait until the launcher announces the start. There is no timeout, because nodes may be started by hand."""
        while not self._status.start_unix_ns:
            if self._status.stopped:
                self._shutdown.set()
            self._status_changed.clear()
            await self._status_changed.wait()

    async def _send_heartbeats(self, runner: ReplicaRunner) -> None:
        # Spread over the second, so that the launcher does not receive all of them at once.
        await asyncio.sleep(HEARTBEAT_S * (self._me % 16) / 16)
        while True:
            self._save_counters()
            heartbeat = Heartbeat(
                up=runner.up,
                view=runner.progress.view,
                height=runner.progress.height,
                deliveries=runner.lateness.count,
                lateness_us=round(runner.lateness.at(0.99)),
                refused=self._counters.refused,
                blocks=tuple(runner.blocks),
            )
            runner.blocks.clear()
            self._publish(LAUNCHER, self._signer.sign(LAUNCHER, heartbeat))
            await asyncio.sleep(HEARTBEAT_S)

    def _save_counters(self) -> None:
        import resource  # Unix only; reports import this module on every system

        usage = resource.getrusage(resource.RUSAGE_SELF)
        counters = self._counters
        counters.cpu_s = usage.ru_utime + usage.ru_stime
        counters.peak_rss_mb = usage.ru_maxrss * 1024 / 1e6
        counters.outages = list(self._link.outages)
        if self._runner is not None:
            self._runner.update_counters()
            self._runner.commit()
        self._store.save_counters(encode_counters(counters))

    async def _send_report(self) -> None:
        """Send the node's trace and counters to the launcher, repeatedly, until the launcher confirms receipt.

        Raises `NodeError` if no confirmation comes within `TIMEOUT_S`.
        """
        self._save_counters()
        pieces = list(_pieces(self._store))
        deadline_s = time.monotonic() + TIMEOUT_S
        while self._me not in self._status.received and time.monotonic() < deadline_s:
            for piece in pieces:
                self._publish(LAUNCHER, self._signer.sign(LAUNCHER, piece))
            await self._link.flushed()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(REPORT_RETRY_S):
                    while self._me not in self._status.received:
                        self._status_changed.clear()
                        await self._status_changed.wait()
        if self._me not in self._status.received:
            raise NodeError(
                f"the launcher has not confirmed the report of replica {self._me}; it is still in its store"
            )

    # Incoming frames

    def _receive(self, topic: str, payload: bytes) -> None:
        try:
            if topic == topics.node_config(self._run, self._me):
                frame = self._launcher.read_config(payload)
                if not self._config.done():
                    self._config.set_result(unpack(frame.config))
            elif topic in (topics.run_status(self._run), topics.last_will(self._run)):
                self._on_status(self._launcher.read_status(payload))
            elif self._runner is not None:
                self._runner.receive(topic, payload)
        except Refused as refused:
            self._counters.refuse(refused.reason.name.lower())
            if topic in (topics.node_config(self._run, self._me), topics.run_status(self._run)):
                self._request_retained()

    def _request_retained(self) -> None:
        """Ask the launcher to publish this node's configuration and the run's status again.

        Both are retained MQTT messages, which any client of an open broker can overwrite. At most one request is sent
        per `RETAINED_REQUEST_S`.
        """
        if time.monotonic() - self._requested_s >= RETAINED_REQUEST_S:
            self._requested_s = time.monotonic()
            self._publish(LAUNCHER, self._signer.sign(LAUNCHER, RetainedRequest(self._counters.refused)))

    def _on_status(self, status: RunStatus | LastWill | None) -> None:
        if status is None:
            return
        if self._launcher_lost is not None:
            self._launcher_lost.cancel()
            self._launcher_lost = None
        if isinstance(status, LastWill):
            self._launcher_lost = asyncio.get_running_loop().call_later(LAUNCHER_LOST_S, self.shut_down)
            return
        self._status = status
        self._status_changed.set()
        self._stop_if_told()

    def _stop_if_told(self) -> None:
        if self._status.stopped and self._runner is not None:
            self._runner.stop()


def report_from(store: SqliteStore) -> NodeReport:
    """Read a node's trace records and counters from `store`, and return them as a report."""
    return NodeReport(list(store.records()), store.counters())


def _pieces(store: SqliteStore) -> Iterator[Piece]:
    data = zlib.compress(msgspec.msgpack.encode(report_from(store)))
    count = -(-len(data) // PIECE_BYTES)
    for index in range(count):
        yield Piece(index, count, data[index * PIECE_BYTES : (index + 1) * PIECE_BYTES])
