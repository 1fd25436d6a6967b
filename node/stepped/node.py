"""The main loop of a stepped node: it greets the engine, and then answers its orders until it is killed."""

import math
import os
import time
from collections import Counter, deque
from functools import partial
from typing import Final, NoReturn

import msgspec

from quorbit.network.mqtt.mailbox import Mailbox
from quorbit.node.capacity import peak_memory_bytes
from quorbit.node.contract import ProtocolError, format_protocol_error
from quorbit.node.process import topics
from quorbit.node.process.frame_types import LAUNCHER, Refused, RetainedRequest, open_node_config
from quorbit.node.process.lifecycle import NodeAssignment, shorten_collection_pauses
from quorbit.node.stepped.orders import (
    Failed,
    Handled,
    Order,
    Question,
    Reply,
    Report,
    Start,
    SteppedConfig,
    Usage,
    encode,
)
from quorbit.node.stepped.replicas import SteppedReplicas
from quorbit.node.stepped.session import REPEAT_S, Session
from quorbit.node.watchdog import give_up, watched

_REPORT_INTERVAL_S: Final = 0.1
"""A node reports after this much work, so that the engine can use the first replies of a long batch."""
_decode_orders = msgspec.msgpack.Decoder(list[Order]).decode


class SteppedNode:
    """A node that has the number and the key of its first replica. The others' stores lie beside that replica's."""

    def __init__(self, assignment: NodeAssignment) -> None:
        run, first = assignment.run, assignment.replicas[0]
        self._run, self._number, self._folder = run, first.replica, first.store.parent
        # If the engine dies or gives up, its cleanup process ends this one.
        self._mailbox = Mailbox(assignment.broker, [topics.node_config(run, first.replica)], self._accept, math.inf)
        publish = partial(self._mailbox.link.publish, topics.outgoing(run, first.replica, LAUNCHER))
        self._session = Session(run, first.replica, LAUNCHER, time.monotonic_ns(), first.key, publish)
        self._engine_key: bytes | None = None
        self._refused = Counter[str]()
        self._replies: list[Reply] = []

    def run(self) -> NoReturn:
        self._session.greet(RetainedRequest({}))
        config = msgspec.msgpack.decode(self._receive(), type=SteppedConfig)
        self._session.piece_bytes = config.piece_bytes
        replicas = SteppedReplicas(config, self._folder, self._ask)
        shorten_collection_pauses(served=False)
        try:
            with watched(replicas.current, config.patience_s, give_up):
                self._serve(replicas)
        except ProtocolError as error:
            self._replies.append(Failed(format_protocol_error(error, os.environ)))
            self._report()
            raise

    def _serve(self, replicas: SteppedReplicas) -> NoReturn:
        orders: deque[Order] = deque()
        while True:
            orders += _decode_orders(self._report())
            report_at_s = time.monotonic() + _REPORT_INTERVAL_S
            while orders and not (self._replies and (time.monotonic() > report_at_s or _is_restart(orders[0]))):
                order = orders.popleft()
                if order.writes:
                    replicas.write(order.writes)
                reply = Handled([], {}) if order.step is None else replicas.handle(order.step, order.clock_ns)
                self._replies.append(reply)

    def _ask(self, question: Question) -> bytes:
        self._replies.append(question)
        return self._report()

    def _report(self) -> bytes:
        """Send the replies so far, and return the engine's next message."""
        usage = Usage(time.process_time(), (peak_memory_bytes() or 0) / 1e6, dict(self._refused))
        self._session.send(encode(Report(self._replies, usage)))
        self._replies.clear()
        return self._receive()

    def _receive(self) -> bytes:
        session = self._session
        while not session.inbox:
            self._mailbox.wait(lambda: session.inbox or session.asked_again, REPEAT_S)
            # Only the greeting is repeated unasked, because the engine does not know of this process before.
            if session.asked_again or self._engine_key is None:
                session.repeat()
        return session.inbox.popleft()

    def _accept(self, _: str, payload: bytes) -> None:
        try:
            if self._engine_key is None:
                self._engine_key = open_node_config(payload, self._run, self._number).launcher_key
            else:
                self._session.accept(payload, self._engine_key)
        except Refused as refused:
            self._refused[refused.reason.name.lower()] += 1


def _is_restart(order: Order) -> bool:
    """A restart may take several handler timeouts, which the engine allows only while it waits for that order."""
    return isinstance(order.step, Start) and order.step.now_ns > 0
