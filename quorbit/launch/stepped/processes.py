"""The broker and the node processes of a stepped run: starting them, killing them, and waiting for their messages."""

import time
from collections import Counter
from collections.abc import Callable, Sequence
from copy import replace
from dataclasses import dataclass, field
from functools import partial
from typing import Final

import msgspec

from quorbit.launch.access import check_permissions, open_broker
from quorbit.launch.brokers import Broker
from quorbit.launch.cleanup import CleanupProcess, is_disk_full, tail
from quorbit.launch.deaths import KILLED_FROM_OUTSIDE
from quorbit.launch.forked_nodes import ForkedNode
from quorbit.launch.launcher import CONNECT_TIMEOUT_S, READY_TIMEOUT_S, READY_TIMEOUT_S_PER_NODE
from quorbit.launch.launcher_channel import RECONNECT_TIMEOUT_S
from quorbit.launch.node_process import LocalProcess, NodeSpec, choose_hash_seed, show_output
from quorbit.launch.silence import describe_silence
from quorbit.launch.supervisor import PROTOCOL_ERRORS, NodeFailedError
from quorbit.network.mqtt.broker_address import BrokerAddress
from quorbit.network.mqtt.connection import RAISE_LIMIT, BrokerError
from quorbit.network.mqtt.mailbox import TICK_S, Mailbox
from quorbit.network.mqtt.probe import passes
from quorbit.node.fresh_modules import RecordedCode
from quorbit.node.handler_timeout import unqueued_time_s
from quorbit.node.process import topics
from quorbit.node.process.frame_types import LAUNCHER, NodeConfigFrame, Refusal, Refused, parse_frame, run_name
from quorbit.node.process.signed_frames import check_sender
from quorbit.node.signing import SigningKey
from quorbit.node.stepped.orders import Reply, Report, SteppedConfig, Usage, encode
from quorbit.node.stepped.session import PIECE_BYTES, REPEAT_S, Session

_STOPPING_S: Final = 2.0
"""Time that a node gets for its reply after Ctrl-C."""
_FRAME_BYTES: Final = 300
"""Room for the signature and the headers of a piece."""
_SMALLEST_PIECE_BYTES: Final = 500
_decode_report = msgspec.msgpack.Decoder(Report).decode


class NodeDiedError(NodeFailedError):
    """A node's process has ended, and the scenario did not kill it."""


@dataclass
class NodeHandle:
    """The engine's record of one node."""

    replicas: Sequence[int]
    public_key: bytes
    program: LocalProcess
    child: ForkedNode | None = None
    session: Session | None = None
    """None until the present process has greeted the engine."""
    incarnation: int = 0
    writes: int = 0
    """The value of `Order.writes` in the node's next order."""
    usages: dict[int, Usage] = field(default_factory=dict)
    """The latest usage of each incarnation."""
    opened: dict[str, str] = field(default_factory=dict)
    """The data files that the user's modules have opened in any incarnation."""
    was_killed_from_outside: bool = False
    """True once `check_alive` has found that the user or the machine has ended the process."""

    def start(self) -> None:
        self.child = self.program.start()

    def send(self, message: bytes) -> None:
        assert self.session is not None, "a message answers a report"
        self.session.send(message)

    def take_replies(self) -> list[Reply] | None:
        """Return the replies of the node's next report, or None if that has not arrived."""
        if self.session is None or not self.session.inbox:
            return None
        report = _decode_report(self.session.inbox.popleft())
        self.usages[self.incarnation] = report.usage
        self.opened |= report.opened
        return report.replies

    def check_alive(self) -> None:
        if self.child is None or (code := self.child.poll()) is None:
            return
        if code < 0:
            self.was_killed_from_outside = code in KILLED_FROM_OUTSIDE
            raise NodeDiedError(f"node {self.replicas[0]} was killed by signal {-code}, not by the scenario")
        last_line = tail(self.program.log).rpartition("\n")[2]
        if code in PROTOCOL_ERRORS:
            raise PROTOCOL_ERRORS[code](last_line)
        # A full disk is not the fault of an order, so a second attempt would only lose what the first has reached.
        error = NodeFailedError if is_disk_full(self.program.log.parent) else NodeDiedError
        raise error(f"node {self.replicas[0]} failed (exit code {code}): {last_line}")

    def unqueued_time_s(self) -> float:
        assert self.child is not None, "start() comes first"
        pid = self.child.pid
        return time.monotonic() if pid is None else unqueued_time_s(pid, pid)

    def kill(self) -> None:
        if self.child is not None:
            self.child.kill()
        self.child = self.session = None


class NodePool:
    """Carries messages to the nodes and back.

    Its methods raise `BrokerError` or `NodeFailedError` if the broker or a node dies or hangs, and `InterruptedError`
    if a node is slow while `stopping()` is True.
    """

    def __init__(
        self,
        groups: Sequence[Sequence[int]],
        config: SteppedConfig,
        code: RecordedCode | None,
        broker: Broker | BrokerAddress,
        listen: str,
        cleanup: CleanupProcess,
        stopping: Callable[[], bool],
    ) -> None:
        """Start the broker, and prepare one node for each group of replicas. Each starts with `config` and `code`."""
        self._key = SigningKey.generate()
        self._run = run_name(self._key.public)
        self._config = config
        self._code = code
        self._stopping = stopping
        self._checked_outages = 0
        first_replicas = [group[:1] for group in groups]  # a node has the number and the key of its first replica
        self._access = open_broker(broker, self._run, first_replicas, cleanup, listen)
        self.broker_name = self._access.name
        self.refused = Counter[str]()
        own_broker = not isinstance(broker, BrokerAddress)
        self.nodes = [
            self._prepare_node(position, group, cleanup, own_broker=own_broker) for position, group in enumerate(groups)
        ]
        self._by_topic = {topics.outgoing(self._run, node.replicas[0], LAUNCHER): node for node in self.nodes}
        self._mailbox = Mailbox(
            self._access.launcher, topics=list(self._by_topic), receive=self._accept, patience_s=RECONNECT_TIMEOUT_S
        )

    def start(self) -> None:
        is_external = self._access.launcher in self._access.nodes  # ours may be slow to start on a busy machine
        self._check_permissions(CONNECT_TIMEOUT_S if is_external else RECONNECT_TIMEOUT_S)
        self._config = replace(self._config, piece_bytes=self._find_piece_bytes())
        for node in self.nodes:
            node.start()
        for node in self.nodes:
            self._await_greeting(node)

    def close(self) -> None:
        for node in self.nodes:
            node.kill()
        self._mailbox.close()

    def show_output(self, tell: Callable[[str], None], reported: str = "") -> None:
        for node in self.nodes:
            show_output(node.replicas[0], node.program.whole_log(), tell, reported)

    def poll(self) -> None:
        self._mailbox.poll()

    def wait(self, node: NodeHandle, done: Callable[[], object], timeout_s: float) -> None:
        """Wait until `done()`, which needs a message of `node`."""
        self._await_greeting(node)
        self._wait(node, done, timeout_s)

    def _prepare_node(
        self, position: int, replicas: Sequence[int], cleanup: CleanupProcess, *, own_broker: bool
    ) -> NodeHandle:
        number = replicas[0]
        key = SigningKey.generate()
        spec = NodeSpec(
            self._run,
            keys={number: key},
            broker=self._access.nodes[position],
            own_broker=own_broker,
            hash_seed=choose_hash_seed(position, repeatable=True),
        )
        program = LocalProcess(spec, cleanup, self._code)
        program.arguments.append("--stepped")
        return NodeHandle(replicas, key.public, program)

    def _check_permissions(self, patience_s: float) -> None:
        self._checked_outages = len(self._mailbox.link.outages)
        self._mailbox.run(check_permissions(self._access, self._run, patience_s))

    def _find_piece_bytes(self) -> int:
        piece_bytes = PIECE_BYTES
        while not self._passes(piece_bytes + _FRAME_BYTES):
            if piece_bytes < _SMALLEST_PIECE_BYTES:
                size = f"{piece_bytes + _FRAME_BYTES} bytes"
                raise BrokerError(f"the broker {self.broker_name} drops messages of {size}: {RAISE_LIMIT}")
            piece_bytes //= 2
        return piece_bytes

    def _passes(self, size_bytes: int) -> bool:
        return self._mailbox.run(passes(self._access.launcher, topics.probe_at_launcher(self._run), size_bytes))

    def _await_greeting(self, node: NodeHandle) -> None:
        # Ten times what real-time nodes get, because a busy machine is no reason to give up here.
        timeout_s = 10 * (READY_TIMEOUT_S + READY_TIMEOUT_S_PER_NODE * len(self.nodes))
        self._wait(node, lambda: node.session is not None, timeout_s)

    def _wait(self, node: NodeHandle, done: Callable[[], object], timeout_s: float) -> None:
        """Wait until `done()`, and meanwhile repeat what `node` has not answered.

        The node has timed out once `timeout_s` have passed, not counting the time for which it waited for a CPU.
        """
        ticks = 0
        deadline_s = None  # set at the first tick, so that a prompt answer costs no look at the node's clock
        while not self._mailbox.wait(done):
            node.check_alive()
            ticks += 1
            waited_s = ticks * TICK_S
            if waited_s > _STOPPING_S and self._stopping():
                raise InterruptedError
            if not self._mailbox.link.connected.is_set():
                deadline_s = None  # an outage is not the node's fault, and the link has a timeout of its own
                continue
            is_time_to_repeat = ticks % round(REPEAT_S / TICK_S) == 0
            if node.session is not None and is_time_to_repeat:
                had_new_outage = len(self._mailbox.link.outages) > self._checked_outages
                if had_new_outage:  # the broker may be back with other settings
                    self._check_permissions(RECONNECT_TIMEOUT_S)
                node.session.repeat()
            if deadline_s is None:
                deadline_s = node.unqueued_time_s() + timeout_s
            if waited_s > timeout_s and node.unqueued_time_s() > deadline_s:
                error = self._blame_silence(node, timeout_s)
                if not self._mailbox.wait(done, REPEAT_S):  # the broker may just have woken up
                    raise error

    def _blame_silence(self, node: NodeHandle, timeout_s: float) -> BrokerError | NodeFailedError:
        if not self._passes(self._config.piece_bytes + _FRAME_BYTES):
            return BrokerError(f"the broker {self.broker_name} no longer passes on our messages")
        return NodeFailedError(describe_silence(node.replicas, timeout_s))

    def _accept(self, topic: str, payload: bytes) -> None:
        try:
            if (node := self._by_topic.get(topic)) is None:
                raise Refused(Refusal.MISADDRESSED)
            if node.session is None:
                node.session = self._open_session(node, topic, payload)
            else:
                node.session.accept(payload, node.public_key)
        except Refused as refused:
            self.refused[refused.reason.name.lower()] += 1

    def _open_session(self, node: NodeHandle, topic: str, greeting: bytes) -> Session:
        """Answer the greeting of a newly started process, and send it the configuration. Raises `Refused`."""
        frame = parse_frame(greeting)
        number = node.replicas[0]
        check_sender(topic, greeting, frame, self._run, LAUNCHER, {number: node.public_key})
        if frame.incarnation <= node.incarnation:
            raise Refused(Refusal.REPLAYED)
        node.incarnation = frame.incarnation
        publish = partial(self._mailbox.link.publish, topics.node_config(self._run, number))
        session = Session(
            self._run, me=LAUNCHER, peer=number, incarnation=frame.incarnation, key=self._key, publish=publish
        )
        session.piece_bytes = self._config.piece_bytes
        session.greet(NodeConfigFrame(self._key.public, b""))  # the configuration may not fit into one frame
        session.send(encode(self._config))
        return session
