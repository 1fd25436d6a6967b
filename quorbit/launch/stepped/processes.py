"""The broker and the node processes of a stepped run: starting them, killing them, and waiting for their messages."""

from __future__ import annotations

import subprocess
import time
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

from quorbit.launch.access import open_broker
from quorbit.launch.brokers import Broker
from quorbit.launch.cleanup import CleanupProcess, tail
from quorbit.launch.launcher import READY_TIMEOUT_S, READY_TIMEOUT_S_PER_NODE
from quorbit.launch.node_process import LocalProcess, NodeSpec
from quorbit.launch.supervisor import MISTAKE, NodeFailedError
from quorbit.network.mqtt.blocking import TICK_S, BlockingLink
from quorbit.network.mqtt.broker_address import BrokerAddress
from quorbit.network.mqtt.connection import BrokerError
from quorbit.node.contract import ProtocolError
from quorbit.node.handler_timeout import TIMEOUT_VARIABLE, unqueued_time_s
from quorbit.node.process import topics
from quorbit.node.process.frame_types import LAUNCHER, NodeConfigFrame, Refusal, Refused, parse_frame, run_name
from quorbit.node.process.signed_frames import check_sender
from quorbit.node.signing import SigningKey
from quorbit.node.stepped.session import Session

_STOPPING_S: Final = 2.0
"""Time that a node gets for its reply after Ctrl-C."""


@dataclass
class NodeHandle:
    """The engine's record of one node."""

    replicas: Sequence[int]
    public_key: bytes
    program: LocalProcess
    child: subprocess.Popen[bytes] | None = None
    session: Session | None = None
    """None until the present process has greeted the engine."""
    incarnation: int = 0
    writes: int = 0
    """The value of `Order.writes` in the node's next order."""

    def start(self) -> None:
        self.child = self.program.start()

    def unqueued_time_s(self) -> float:
        assert self.child is not None, "start() comes first"
        return unqueued_time_s(self.child.pid, self.child.pid)

    def kill(self) -> None:
        if self.child is not None:
            self.child.kill()
            self.child.wait()
        self.child = self.session = None


class NodePool:
    """Exchanges messages with the nodes.

    Its methods raise `BrokerError` or `NodeFailedError` if the broker or a node dies or hangs, and `InterruptedError`
    if a node is slow while `stopping()` is True.
    """

    def __init__(
        self,
        groups: Sequence[Sequence[int]],
        config: bytes,
        broker: Broker | BrokerAddress,
        listen: str,
        cleanup: CleanupProcess,
        stopping: Callable[[], bool],
    ) -> None:
        """Start the broker, and prepare one node for each group of replicas. Each is sent `config` when it starts."""
        self._key = SigningKey.generate()
        self._run = run = run_name(self._key.public)
        self._config = config
        self._stopping = stopping
        access = open_broker(broker, run, [group[:1] for group in groups], cleanup, listen)
        self.broker_name = access.name
        self.refused = Counter[str]()
        self.nodes: list[NodeHandle] = []
        for group, address in zip(groups, access.nodes, strict=True):
            key = SigningKey.generate()
            spec = NodeSpec(run, {group[0]: key}, address, not isinstance(broker, BrokerAddress))
            program = LocalProcess(spec, cleanup)
            program.command.append("--stepped")
            # Sets are ordered differently in each node, as in a deployment, but alike in each repetition of the run.
            program.environment["PYTHONHASHSEED"] = str(group[0] + 1)
            self.nodes.append(NodeHandle(group, key.public, program))
        self._by_topic = {topics.outgoing(run, node.replicas[0], LAUNCHER): node for node in self.nodes}
        self._link = BlockingLink(access.launcher, list(self._by_topic))

    def start(self) -> None:
        self._link.connect()
        for node in self.nodes:
            node.start()
        for node in self.nodes:
            self._await_greeting(node)

    def close(self) -> None:
        for node in self.nodes:
            node.kill()
        self._link.close()

    def exchange(self, node: NodeHandle, message: bytes, timeout_s: float) -> bytes:
        session = node.session or self._await_greeting(node)
        session.send(message)
        self._wait(node, lambda: session.inbox, timeout_s)
        return session.inbox.popleft()

    def _await_greeting(self, node: NodeHandle) -> Session:
        # Ten times what real-time nodes get, because a busy machine is no reason to give up here.
        self._wait(node, lambda: node.session, 10 * (READY_TIMEOUT_S + READY_TIMEOUT_S_PER_NODE * len(self.nodes)))
        assert node.session is not None
        return node.session

    def _wait(self, node: NodeHandle, done: Callable[[], object], timeout_s: float) -> None:
        waited_s, tick_began_s = 0.0, time.monotonic()
        deadline_s = None  # set at the first tick, so that a prompt answer costs no look at the node's clock
        while not done():
            if (received := self._link.receive()) is not None:
                self._accept(*received)
            if done() or time.monotonic() - tick_began_s < TICK_S:
                continue
            waited_s, tick_began_s = waited_s + TICK_S, time.monotonic()
            self._check_alive()
            if waited_s > _STOPPING_S and self._stopping():
                raise InterruptedError
            if deadline_s is None:
                deadline_s = node.unqueued_time_s() + timeout_s
            if waited_s > timeout_s and node.unqueued_time_s() > deadline_s:
                silence = f"has not answered for {timeout_s:g} s"
                if not self._link.broker_answers():
                    raise BrokerError(f"the broker {self.broker_name} {silence}")
                raise NodeFailedError(
                    f"node {node.replicas[0]} {silence}; if it is only slow, raise {TIMEOUT_VARIABLE}"
                )

    def _check_alive(self) -> None:
        for node in self.nodes:
            if node.child is None or (code := node.child.poll()) is None:
                continue
            if code < 0:
                raise NodeFailedError(f"node {node.replicas[0]} was killed by signal {-code}, not by the scenario")
            last_line = tail(node.program.log).rpartition("\n")[2]
            if code == MISTAKE:
                raise ProtocolError(last_line)
            raise NodeFailedError(f"node {node.replicas[0]} failed (exit code {code}): {last_line}")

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
        frame, number = parse_frame(greeting), node.replicas[0]
        check_sender(topic, greeting, frame, self._run, LAUNCHER, {number: node.public_key})
        if frame.incarnation <= node.incarnation:
            raise Refused(Refusal.REPLAYED)
        node.incarnation = frame.incarnation
        publish = partial(self._link.publish, topics.node_config(self._run, number))
        session = Session(self._run, LAUNCHER, number, frame.incarnation, self._key, publish)
        session.greet(NodeConfigFrame(self._key.public, b""))  # the configuration may not fit into one frame
        session.send(self._config)
        return session
