"""The life cycle of a node: an operating-system process that runs one or more replicas over one MQTT connection.

The node connects, receives each replica's configuration from the launcher (the coordinating process), and reports that
it is ready. It starts its replicas once all nodes are ready. At the end of the run it sends their traces and counters
to the launcher. A node that is killed and restarted resumes from its replicas' stores on disk.
"""

import asyncio
import contextlib
import gc
import os
import time
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from quorbit.consensus.types import ReplicaId
from quorbit.network.mqtt.broker_address import BrokerAddress
from quorbit.network.mqtt.connection import MqttLink
from quorbit.network.mqtt.probe import SizeCheck
from quorbit.network.mqtt.realtime import RealTimeClock
from quorbit.node import watchdog
from quorbit.node.capacity import peak_memory_bytes
from quorbit.node.garbage_collection import collect_often
from quorbit.node.process import topics
from quorbit.node.process.dispatcher import Dispatcher
from quorbit.node.process.frame_types import LastWill, Refused, RunStatus
from quorbit.node.process.hosted_replica import HostedReplica, NodeError, ReplicaAssignment
from quorbit.node.process.node_config import NodeConfig, unpack
from quorbit.node.process.node_counters import refusal_text
from quorbit.node.process.replica_runner import ReplicaRunner
from quorbit.node.process.shared_parts import SharedParts
from quorbit.node.process.signed_frames import LauncherListener, publisher
from quorbit.node.protocol_source import any_imported
from quorbit.node.user_files.opened_files import OpenedOnNode
lazy from quorbit.node.rpc.service import serve_rpc  # it needs an optional package

HEARTBEAT_S = 1.0
TIMEOUT_S = 60.0
"""Time that a node waits for the broker, for its configuration, and for the launcher to take its report."""
CONFIG_RETRY_S = 5.0
"""Interval at which a node subscribes again to its configuration topic. A busy NATS broker may fail to deliver a
message that was retained just before the subscription."""
REPORT_RETRY_S = 5.0
"""Interval at which the report is sent again until the launcher confirms it."""
LAUNCHER_LOST_S = 20.0
"""Time for which a node keeps running after losing its launcher, which may reconnect."""
_NEVER = 1 << 30


@dataclass(frozen=True)
class NodeAssignment:
    """The arguments of a node's process: its replicas, its run, and its access to the broker."""

    broker: BrokerAddress
    run: str
    replicas: tuple[ReplicaAssignment, ...]
    handler_patience_s: float = watchdog.HANDLER_TIMEOUT_S
    """The wall-clock limit for a replica's handling of one event."""
    clock_offset_ns: int = 0
    """How far this machine's clock is ahead of the launcher's."""
    protocol_folder: Path | None = None
    """The folder with the user's protocol and application; None if it is the same as on the launcher's machine."""


def shorten_collection_pauses(*, served: bool) -> None:
    """Make garbage collections short. Full ones still run for the user's code, or if the node answers RPC requests."""
    # Everything loaded so far lives until the end, so the garbage collector need not scan it.
    gc.freeze()
    # A full collection scans all blocks so far, so its pause would grow. Young cycles are freed without one. But the
    # user's code may leave old cycles behind, and so does each client's connection to a `served` node.
    if any_imported():
        collect_often()
    elif not served:
        gc.set_threshold(*gc.get_threshold()[:2], _NEVER)


class Node:
    """The main object of a node process: it connects to the broker, runs its replicas, and reports their results."""

    def __init__(self, assignment: NodeAssignment) -> None:
        """Open the replicas' SQLite stores and prepare the connection to the broker.

        An asyncio event loop must be running. Raises `NodeError` if a store cannot be used.
        """
        self._run = run = assignment.run
        self._link = MqttLink(assignment.broker, self._receive, patience_s=TIMEOUT_S)
        self._replicas = [
            HostedReplica(run, each, publisher(self._link, run, each.replica)) for each in assignment.replicas
        ]
        # The first replica's counters also hold the numbers of the process as a whole.
        self._first = self._replicas[0]
        self._launcher = LauncherListener(run)
        self._by_config_topic = {topics.node_config(run, each.number): each for each in self._replicas}
        self._status_topics = (topics.run_status(run), topics.last_will(run))
        self._handler_patience_s = assignment.handler_patience_s
        self._clock_offset_ns = assignment.clock_offset_ns
        self._protocol_folder = assignment.protocol_folder
        self._status = RunStatus()
        self._status_changed = asyncio.Event()
        self._launcher_lost: asyncio.TimerHandle | None = None
        """The timer that shuts the node down unless a new status arrives from the launcher."""
        self._parent_pid = os.getppid()
        self._shutdown = asyncio.Event()
        self._shared: SharedParts | None = None
        self._runners: dict[int, ReplicaRunner] = {}
        self._clock: RealTimeClock | None = None
        self._dispatcher: Dispatcher | None = None
        self._opened = OpenedOnNode()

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
        for replica in self._replicas:
            self._save(replica)
            replica.store.close()

    # From configuration to report

    async def _take_part(self) -> None:
        await self._receive_configs()
        config, size_check = self._first.config.result(), SizeCheck(self._link)
        async with asyncio.TaskGroup() as group:
            checking = group.create_task(size_check.repeat()) if config.external_broker else None
            await self._run_and_report(config, size_check)
            if checking is not None:
                checking.cancel()

    async def _run_and_report(self, config: NodeConfig, size_check: SizeCheck) -> None:
        self._shared = shared = self._make_runners(config)
        await self._link.subscribe(*self._status_topics)
        await self._link.subscribe(*topics.incoming_at_node(self._run, shared.local, config.run.hosts))
        async with contextlib.AsyncExitStack() as stack, asyncio.TaskGroup() as group:
            if config.rpc is not None:
                for runner in self._runners.values():
                    await stack.enter_async_context(serve_rpc(runner))
            shorten_collection_pauses(served=config.rpc is not None)
            heartbeats = group.create_task(self._send_heartbeats())
            await self._until_started()
            await self._run_replicas(shared, config.time_scale)
            heartbeats.cancel()
        if config.external_broker:
            await size_check.once()  # or a loss near the end would count as lateness
        await self._send_reports()

    async def _receive_configs(self) -> None:
        # The connection has a timeout of its own.
        await self._link.connected.wait()
        deadline_s = time.monotonic() + TIMEOUT_S
        while waiting := [each for each in self._replicas if not each.config.done()]:
            if time.monotonic() >= deadline_s:
                raise NodeError(
                    f"replica {waiting[0].number} received no configuration within {TIMEOUT_S:g} s"
                    f"{refusal_text(self._first.counters.refused)}: is run {self._run} going on?"
                )
            await self._link.subscribe(*(topics.node_config(self._run, each.number) for each in waiting))
            await asyncio.wait([each.config for each in waiting], timeout=min(CONFIG_RETRY_S, TIMEOUT_S))

    def _make_runners(self, common: NodeConfig) -> SharedParts:
        """Create each replica's runner, and return what they share. `common` is the configuration of any of them."""
        for each in self._replicas:
            if each.config.result().replica != each.number or common.members[each.number] != each.key.public:
                raise NodeError(f"the key is not that of replica {each.number} in this run")
        keys = {ReplicaId(each.number): each.key for each in self._replicas}
        try:
            shared = SharedParts(self._run, common, keys)
        except LookupError as error:
            raise NodeError(str(error)) from None
        for each in self._replicas:
            each.runner = self._runners[each.number] = ReplicaRunner(
                each.config.result(), shared, each.store, each.counters, each.signer, each.publish
            )
            each.runner.on_crash = partial(self._save_and_report, each)
            # Not at once, because the records and writes of one event are saved together.
            each.runner.progress.on_finished = partial(
                asyncio.get_running_loop().call_soon, self._save_and_report, each
            )
            if common.rpc is not None and each.runner.executor is not None:
                each.runner.executor.listeners.append(each.report_applied)
        return shared

    async def _until_started(self) -> None:
        """Wait until the launcher announces the start. There is no timeout, because nodes may be started by hand."""
        while not self._status.start_unix_ns:
            if self._status.stopped:
                self._shutdown.set()
            self._status_changed.clear()
            await self._status_changed.wait()

    async def _run_replicas(self, shared: SharedParts, time_scale: float) -> None:
        """Start all replicas on one clock, and run them until the end of the run."""
        start_unix_ns = self._status.start_unix_ns + self._clock_offset_ns
        self._clock = clock = RealTimeClock(start_unix_ns, shared.config.duration_ns, time_scale)
        hosts = [runner.start(clock) for runner in self._runners.values()]
        self._dispatcher = Dispatcher(shared, self._runners, clock, self._first.counters)
        self._link.on_connect = self._greet
        if clock.passed_ns > 0:
            # The run has already begun: the greeting makes the peers resend the messages that are not yet due.
            self._greet()
        self._stop_if_told()
        with watchdog.watched(hosts, self._handler_patience_s, watchdog.give_up):
            await clock.run(shared.flush)
            for host in hosts:
                host.close()
        self._dispatcher.finish()

    def _greet(self) -> None:
        for runner in self._runners.values():
            runner.stream.greet()

    async def _send_heartbeats(self) -> None:
        # Spread over the second, so that neither this process nor the launcher handles all of them at once.
        interval_s = HEARTBEAT_S / len(self._replicas)
        await asyncio.sleep(interval_s * (self._first.number % 16) / 16)
        while True:
            for replica in self._replicas:
                self._save_and_report(replica)
                if (position := self._status.copied.get(replica.number)) is not None:
                    replica.send_trace_copy(position)
                await asyncio.sleep(interval_s)

    def _save_and_report(self, replica: HostedReplica) -> None:
        """Save, and then send a heartbeat. After a planned crash, the launcher answers that by killing the process."""
        self._save(replica)
        replica.send_heartbeat()

    def _save(self, replica: HostedReplica) -> None:
        """Write a replica's counters and trace to its store. Those of the whole process go with the first replica."""
        if replica is self._first:
            counters = replica.counters
            counters.cpu_s = time.process_time()
            counters.peak_rss_mb = (peak_memory_bytes() or 0) / 1e6
            offset_ns = self._clock_offset_ns
            counters.outages = [(begin_ns - offset_ns, end_ns - offset_ns) for begin_ns, end_ns in self._link.outages]
            counters.verifications = 0 if self._shared is None else self._shared.notary.verifications
            counters.opened |= self._opened.take_news()
        if self._clock is not None:
            replica.counters.saved_ns = self._clock.done_ns
        replica.save()

    async def _send_reports(self) -> None:
        """Send each replica's trace and counters to the launcher, repeatedly, until the launcher confirms receipt.

        Raises `NodeError` if no confirmation comes within `TIMEOUT_S`, unless the node is supervised.
        """
        deadline_s = time.monotonic() + TIMEOUT_S
        for replica in self._replicas:
            self._save(replica)
        while unconfirmed := self._unconfirmed():
            if time.monotonic() >= deadline_s and not self._is_supervised:
                raise NodeError(
                    f"the launcher has not confirmed the report of replica {unconfirmed[0].number}; "
                    "it is still in its store"
                )
            for replica in unconfirmed:
                for piece in replica.report_pieces():
                    replica.tell_launcher(piece)
                await self._link.flushed()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(REPORT_RETRY_S):
                    while self._unconfirmed():
                        self._status_changed.clear()
                        await self._status_changed.wait()

    def _unconfirmed(self) -> list[HostedReplica]:
        return [each for each in self._replicas if each.number not in self._status.received]

    # Incoming frames

    def _receive(self, topic: str, payload: bytes) -> None:
        configured = self._by_config_topic.get(topic)
        if configured is None and topic not in self._status_topics:
            # Before the start a peer's frame is dropped; the node later asks the sender to resend it.
            if self._dispatcher is not None:
                self._dispatcher.receive(topic, payload)
            return
        try:
            if configured is None:
                self._on_status(self._launcher.read_status(payload))
            else:
                frame = self._launcher.read_config(payload, configured.number)
                if not configured.config.done():
                    configured.config.set_result(unpack(frame.config).with_code_in(self._protocol_folder))
                elif configured.runner is not None and configured.runner.config.rpc is not None:
                    configured.runner.renew_delays(unpack(frame.config))
        except Refused as refused:
            self._first.counters.refuse(refused.reason.name.lower())
            if topic != topics.last_will(self._run):
                (configured or self._first).request_retained()

    def _on_status(self, status: RunStatus | LastWill | None) -> None:
        if status is None:
            return
        if self._launcher_lost is not None:
            self._launcher_lost.cancel()
            self._launcher_lost = None
        if isinstance(status, LastWill):
            self._launcher_lost = asyncio.get_running_loop().call_later(LAUNCHER_LOST_S, self._give_up_launcher)
            return
        self._status = status
        self._status_changed.set()
        self._stop_if_told()

    @property
    def _is_supervised(self) -> bool:
        """True if a living launcher has started this node, and will end it. It may only be suspended, as by Ctrl-Z."""
        # The parent is the launcher's fork server, which ends with the launcher.
        is_by_hand = self._first.number in self._status.copied
        return bool(self._status.start_unix_ns) and not is_by_hand and os.getppid() == self._parent_pid

    def _give_up_launcher(self) -> None:
        if self._is_supervised:
            self._on_status(LastWill())  # wait again
        else:
            self.shut_down()

    def _stop_if_told(self) -> None:
        for runner in self._runners.values() if self._status.violation else ():
            runner.halt(self._status.violation)
        if self._status.stopped and self._clock is not None:
            self._clock.stop(self._status.end_ns)
