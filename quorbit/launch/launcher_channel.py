"""The launcher's MQTT channel to the nodes: it publishes configurations and run status, and receives their reports."""

import asyncio
import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from copy import replace
from dataclasses import dataclass
from itertools import accumulate

from quorbit.launch import LaunchError
from quorbit.launch.collect import ReportAssembler
from quorbit.network.mqtt.broker_address import BrokerAddress
from quorbit.network.mqtt.connection import MqttLink
from quorbit.node.process import topics
from quorbit.node.process.frame_types import (
    ALL,
    LAUNCHER,
    MAX_FRAME_BYTES,
    Heartbeat,
    LastWill,
    NodeConfigFrame,
    Piece,
    Refused,
    RetainedRequest,
    RunStatus,
    TraceCopy,
    parse_frame,
)
from quorbit.node.process.hosted_replica import NodeReport
from quorbit.node.process.node_config import NodeConfig, pack
from quorbit.node.process.node_counters import refusal_text
from quorbit.node.process.signed_frames import FrameSigner, check_sender
from quorbit.node.signing import SigningKey

RECONNECT_TIMEOUT_S = 60.0
CLEAR_TIMEOUT_S = 2.0
WILL_REPLY_INTERVAL_S = 2.0
REPUBLISH_INTERVAL_S = 0.5
"""Minimum interval between answers to a node that requests the retained messages again."""
SERVED_RECORDS, SERVED_RECORD_BYTES = 500, 1 << 20
"""Limits on the block records that are kept for each node of a served chain, whose globe shows the latest blocks."""
SILENT_S = 5.0
"""A node that has sent no heartbeat for this long is not shown as alive."""


@dataclass(frozen=True)
class NodeStatus:
    """The state of one node as of its last heartbeat."""

    replica: int
    endpoint: str
    ready: bool = False
    """True once the node has sent a heartbeat."""
    up: bool = False
    """True while its replica is running."""
    view: int = 0
    height: int = 0
    deliveries: int = 0
    lateness_ms: float = 0.0
    """The 99th percentile of lateness, in emulated time."""
    heard_s: float = float("-inf")
    """Time of the last heartbeat, by the monotonic clock."""
    pid: int | None = None
    """The node's process, if the launcher started it."""
    restarts: int = 0
    finished_ns: int | None = None
    """The time at which its replica first called `finish`."""

    @property
    def alive(self) -> bool:
        """True if the last heartbeat is recent."""
        return time.monotonic() - self.heard_s < SILENT_S


class LauncherChannel:
    """Publishes the nodes' configurations and the state of the run, and collects heartbeats and reports."""

    def __init__(self, address: BrokerAddress, run: str, key: SigningKey, configs: Sequence[NodeConfig]) -> None:
        """Prepare the channel of the run named `run`. `configs` holds each node's configuration, in replica order."""
        self.run = run
        self.nodes = [NodeStatus(replica, config.endpoint) for replica, config in enumerate(configs)]
        self.collections = [ReportAssembler() for _ in configs]
        self.blocks: list[list[bytes]] = [[] for _ in configs]
        """The block records that each node has sent with its heartbeats. Empty unless the run is watched live."""
        self.refused: Counter[str] = Counter()
        """Number of frames that the launcher has dropped, by reason."""
        self.refused_by: dict[int, Mapping[str, int]] = {}
        """Frames that each node has dropped, by reason."""
        self.heard_unix_ns = [0] * len(configs)
        """The time at which the latest frame of each replica has arrived."""
        self.on_heartbeat: Callable[[int, Heartbeat], None] = lambda replica, heartbeat: None
        self._members = dict(enumerate(configs[0].members))
        self._signer = FrameSigner(run, LAUNCHER, time.time_ns(), key)
        self._status = RunStatus()
        self._will_answered_s = float("-inf")
        self._republished_s = [float("-inf")] * len(configs)
        self.link = MqttLink(address, self._receive, will=self._last_will, patience_s=RECONNECT_TIMEOUT_S)
        self.link.on_connect = self._publish_all
        self._public_key = key.public
        self._configs = self._sign_configs(configs)
        self._served = configs[0].rpc is not None
        for replica, payload in enumerate(self._configs):
            if len(payload) > MAX_FRAME_BYTES:
                raise LaunchError(
                    f"the delays and client transactions of replica {replica} take {len(payload) / 1e6:.0f} MB, and "
                    f"a node accepts {MAX_FRAME_BYTES / 1e6:.0f} MB: lower duration_s or client.transactions_per_s"
                )

    async def subscribe(self) -> None:
        """Subscribe to the MQTT topics on which nodes write to the launcher, and to the launcher's last-will topic."""
        await self.link.subscribe(topics.last_will(self.run), *topics.incoming_at_launcher(self.run, len(self.nodes)))

    @property
    def start_unix_ns(self) -> int:
        """The run's start as a Unix time in ns, or 0 until it has been set."""
        return self._status.start_unix_ns

    @property
    def refusals(self) -> str:
        """A clause for error messages that counts the MQTT messages refused by the nodes and the launcher; "" if none
        were."""
        return refusal_text(sum(map(Counter, self.refused_by.values()), self.refused))

    def has_report(self, replica: int) -> bool:
        return self.collections[replica].node_report is not None

    def add_report(self, replica: int, report: NodeReport) -> None:
        """Add a report that the launcher read from a node's storage on disk, because the node could not send it."""
        self.collections[replica].node_report = report
        self._confirm_report(replica)

    def start(self, start_unix_ns: int, copied: Iterable[int] = ()) -> None:
        """Tell all nodes when the run starts. The replicas in `copied` are to send their traces during the run."""
        positions = dict.fromkeys(copied, 0)
        self._update(replace(self._status, start_unix_ns=start_unix_ns, copied=positions))

    def stop(self, end_ns: int | None = None) -> None:
        """Tell all nodes to end the run at `end_ns` after its start, or now if that is None."""
        self._update(replace(self._status, stopped=True, end_ns=end_ns))

    def halt(self, violation: str) -> None:
        """Tell the nodes of a served chain to confirm no more transactions, because of a safety `violation`."""
        self._update(replace(self._status, violation=violation))

    def reconfigure(self, configs: Sequence[NodeConfig]) -> None:
        """Publish new configurations for the nodes. A long run uses this to send them the upcoming network delays."""
        self._configs = self._sign_configs(configs)
        self._publish_all()

    async def clear(self) -> None:
        """Delete this run's retained messages from the broker."""
        configs = (topics.node_config(self.run, replica) for replica in range(len(self.nodes)))
        for topic in (*configs, topics.run_status(self.run)):
            self.link.publish(topic, b"", retain=True)
        with suppress(TimeoutError):
            async with asyncio.timeout(CLEAR_TIMEOUT_S):
                await self.link.flushed()

    # Outgoing frames

    def _sign_configs(self, configs: Sequence[NodeConfig]) -> list[bytes]:
        return [self._signer.sign(each.replica, NodeConfigFrame(self._public_key, pack(each))) for each in configs]

    def _publish_all(self) -> None:
        """Publish the nodes' configurations and the run status as retained messages.

        This is repeated on every connection, because a restarted broker may have lost them.
        """
        for replica, payload in enumerate(self._configs):
            self.link.publish(topics.node_config(self.run, replica), payload, retain=True)
        self._publish_status()

    def _update(self, status: RunStatus) -> None:
        self._status = status
        self._publish_status()

    def _publish_status(self) -> None:
        payload = self._signer.sign(ALL, self._status)
        self.link.publish(topics.run_status(self.run), payload, retain=True)

    def _confirm_report(self, replica: int) -> None:
        self._update(replace(self._status, received=(*self._status.received, replica)))

    def _last_will(self) -> tuple[str, bytes]:
        return topics.last_will(self.run), self._signer.sign(ALL, LastWill())

    # Incoming frames

    def _receive(self, topic: str, payload: bytes) -> None:
        if topic == topics.last_will(self.run):
            self._answer_last_will()
            return
        try:
            frame = parse_frame(payload)
            check_sender(topic, payload, frame, self.run, LAUNCHER, self._members)
        except Refused as refused:
            self.refused[refused.reason.name.lower()] += 1
            return
        self.heard_unix_ns[frame.sender] = time.time_ns()
        if isinstance(frame.body, Heartbeat):
            self._on_heartbeat(frame.sender, frame.body)
        elif isinstance(frame.body, RetainedRequest):
            self._publish_again(frame.sender, frame.body)
        elif isinstance(frame.body, TraceCopy):
            self._on_trace_copy(frame.sender, frame.body)
        elif isinstance(frame.body, Piece) and self.collections[frame.sender].add(frame.body):
            self._confirm_report(frame.sender)

    def _answer_last_will(self) -> None:
        """Republish the run status, to refute a last will that claims that the launcher has disconnected."""
        # Any client of the broker can trigger this call, so the replies are rate-limited.
        if time.monotonic() - self._will_answered_s > WILL_REPLY_INTERVAL_S:
            self._will_answered_s = time.monotonic()
            self._publish_status()

    def _publish_again(self, replica: int, request: RetainedRequest) -> None:
        self.refused_by[replica] = request.refused
        if time.monotonic() - self._republished_s[replica] > REPUBLISH_INTERVAL_S:
            self._republished_s[replica] = time.monotonic()
            self.link.publish(topics.node_config(self.run, replica), self._configs[replica], retain=True)
            self._publish_status()

    def _on_trace_copy(self, replica: int, copy: TraceCopy) -> None:
        # After a lost frame or a lost confirmation, the node begins again at the position in the latest status.
        if copy.after == self._status.copied.get(replica):
            self.collections[replica].add_copy(copy)
            self._update(replace(self._status, copied=self._status.copied | {replica: copy.position}))

    def _on_heartbeat(self, replica: int, heartbeat: Heartbeat) -> None:
        self.on_heartbeat(replica, heartbeat)
        self.refused_by[replica] = heartbeat.refused
        self.blocks[replica] += heartbeat.blocks
        if self._served:
            self.blocks[replica] = _latest_records(self.blocks[replica])
        finished_ns = self.nodes[replica].finished_ns  # a restarted node has forgotten it
        self.nodes[replica] = replace(
            self.nodes[replica],
            ready=True,
            up=heartbeat.up,
            view=heartbeat.view,
            height=heartbeat.height,
            deliveries=heartbeat.deliveries,
            lateness_ms=heartbeat.lateness_us / 1e3,
            heard_s=time.monotonic(),
            finished_ns=heartbeat.finished_ns if finished_ns is None else finished_ns,
        )


def _latest_records(records: list[bytes]) -> list[bytes]:
    """Return a node's newest block records, limited in number and total size so that an endless run stays bounded."""
    latest = records[-SERVED_RECORDS:]
    count = sum(size <= SERVED_RECORD_BYTES for size in accumulate(map(len, reversed(latest))))
    return latest[len(latest) - count :]
