"""The main loop of a stepped node: it greets the engine, and then answers its orders until it is killed."""

from __future__ import annotations

import gc
import os
import sys
import time
from collections import Counter
from functools import partial
from typing import NoReturn

import msgspec

from quorbit.network.mqtt.blocking import BlockingLink
from quorbit.node.contract import ProtocolError, format_protocol_error
from quorbit.node.process import topics
from quorbit.node.process.frame_types import LAUNCHER, Refused, RetainedRequest, open_node_config
from quorbit.node.process.lifecycle import NodeAssignment
from quorbit.node.stepped.orders import Failed, Order, Reply, SteppedConfig, Usage, encode
from quorbit.node.stepped.replicas import SteppedReplicas
from quorbit.node.stepped.session import Session
from quorbit.node.watchdog import give_up, watched

_decode_order = msgspec.msgpack.Decoder(Order).decode


class SteppedNode:
    """A node that has the number and the key of its first replica. The others' stores lie beside that replica's."""

    def __init__(self, assignment: NodeAssignment) -> None:
        run, first = assignment.run, assignment.replicas[0]
        self._run, self._number, self._folder = run, first.replica, first.store.parent
        self._link = BlockingLink(assignment.broker, [topics.node_config(run, first.replica)])
        publish = partial(self._link.publish, topics.outgoing(run, first.replica, LAUNCHER))
        self._session = Session(run, first.replica, LAUNCHER, time.monotonic_ns(), first.key, publish)
        self._engine_key: bytes | None = None
        self._refused = Counter[str]()

    def run(self) -> NoReturn:
        self._link.connect()
        self._session.greet(RetainedRequest({}))
        config = msgspec.msgpack.decode(self._receive(), type=SteppedConfig)
        replicas = SteppedReplicas(config, self._folder, self._exchange)
        gc.disable()  # as in virtual time: events create no reference cycles
        try:
            with watched(replicas.current, config.patience_s, give_up):
                self._serve(replicas)
        except ProtocolError as error:
            self._exchange(Failed(format_protocol_error(error, os.environ)))
            raise

    def _serve(self, replicas: SteppedReplicas) -> NoReturn:
        order = _decode_order(self._receive())
        while True:
            if order.writes:
                replicas.write(order.writes)
            reply = self._usage() if order.step is None else replicas.handle(order.step, order.clock_ns)
            order = _decode_order(self._exchange(reply))

    def _usage(self) -> Usage:
        import resource  # Windows lacks it, but can import this module

        peak_bytes = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)
        return Usage(time.process_time(), peak_bytes / 1e6, dict(self._refused))

    def _exchange(self, reply: Reply) -> bytes:
        self._session.send(encode(reply))
        return self._receive()

    def _receive(self) -> bytes:
        """Wait for the engine's next message. If the engine dies, its cleanup process ends this one."""
        while not self._session.inbox:
            if (received := self._link.receive()) is None:
                continue
            _, payload = received
            try:
                if self._engine_key is None:
                    self._engine_key = open_node_config(payload, self._run, self._number).launcher_key
                else:
                    self._session.accept(payload, self._engine_key)
            except Refused as refused:
                self._refused[refused.reason.name.lower()] += 1
        return self._session.inbox.popleft()
