"""The main loop of a stepped node: it greets the engine, and then answers its orders until it is killed."""

import math
import os
import time
from collections import Counter, deque
from copy import replace
from functools import partial
from typing import Final, NoReturn

import msgspec

from quorbit.network.mqtt.mailbox import Mailbox
from quorbit.node.capacity import peak_memory_bytes
from quorbit.node.contract import ProtocolError, format_protocol_error
from quorbit.node.process import topics
from quorbit.node.process.frame_types import LAUNCHER, Refused, RetainedRequest, open_node_config
from quorbit.node.process.lifecycle import NodeAssignment, shorten_collection_pauses
from quorbit.node.process.machine_errors import is_of_machine
from quorbit.node.stepped.orders import (
    BATCH_BYTES,
    Failed,
    Handled,
    Order,
    PredictedAnswers,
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
from quorbit.node.user_files.opened_files import OpenedOnNode
from quorbit.node.watchdog import give_up, watched

_REPORT_INTERVAL_S: Final = 0.5
"""A node reports after this much work, so that the engine can use the first replies of a long batch."""
_decode_batch = msgspec.msgpack.Decoder(list[tuple[Order, PredictedAnswers]]).decode


class SteppedNode:
    """A node that has the number and the key of its first replica. The others' stores lie beside that replica's."""

    def __init__(self, assignment: NodeAssignment) -> None:
        first = assignment.replicas[0]
        self._run = assignment.run
        self._number = first.replica
        self._folder = first.store.parent
        incoming = topics.node_config(self._run, self._number)
        outgoing = topics.outgoing(self._run, self._number, LAUNCHER)
        # If the engine dies or gives up, its cleanup process ends this one.
        self._mailbox = Mailbox(assignment.broker, topics=[incoming], receive=self._accept, patience_s=math.inf)
        self._session = Session(
            self._run,
            me=self._number,
            peer=LAUNCHER,
            incarnation=time.monotonic_ns(),  # greater at each start, as the engine requires
            key=first.key,
            publish=partial(self._mailbox.link.publish, outgoing),
        )
        self._engine_key: bytes | None = None
        self._refused = Counter[str]()
        self._replies: list[Reply] = []
        self._replies_bytes = 0
        self._answers: PredictedAnswers = {}
        """The predicted answers that the present handler has not used yet."""
        self._opened = OpenedOnNode()

    def run(self) -> NoReturn:
        self._session.greet(RetainedRequest({}))
        config = msgspec.msgpack.decode(self._receive(), type=SteppedConfig)
        self._session.piece_bytes = config.piece_bytes
        replicas = SteppedReplicas(config, self._folder, self._ask)
        shorten_collection_pauses(served=False)
        try:
            with watched(replicas.current, config.patience_s, give_up):
                self._serve(replicas, interval_s=min(_REPORT_INTERVAL_S, config.patience_s))
        except ProtocolError as error:
            self._replies.append(Failed(format_protocol_error(error, os.environ), is_of_machine(error)))
            self._report()
            raise

    def _serve(self, replicas: SteppedReplicas, interval_s: float) -> NoReturn:
        """Report to the engine, which answers with a batch of orders, and work on these until the next report."""
        orders: deque[tuple[Order, PredictedAnswers]] = deque()
        while True:
            batch = self._report()
            orders += _decode_batch(batch)
            report_at_s = time.monotonic() + interval_s
            while orders:
                order, self._answers = orders[0]
                if self._replies:
                    is_report_due = time.monotonic() > report_at_s or self._replies_bytes >= BATCH_BYTES
                    if is_report_due or _is_restart(order):
                        break
                orders.popleft()
                if order.writes:
                    replicas.write(order.writes)
                if order.step is None:
                    self._replies.append(Handled(effects=[], misbehaviours={}))
                else:
                    handled = replicas.handle(order.step, order.clock_ns)
                    self._replies.append(handled)
                    self._replies_bytes += sum(len(data) for _, data in handled.effects)

    def _ask(self, question: Question) -> bytes:
        """Return the predicted answer to `question`, or else wait for the engine's."""
        predicted = self._answers.get(question.key())
        if not predicted:
            self._replies.append(question)
            return self._report()
        answer = predicted.pop(0)
        self._replies.append(replace(question, assumed=answer))
        self._replies_bytes += len(question.arguments) + len(answer)
        return answer

    def _report(self) -> bytes:
        """Send the replies so far, and return the engine's next message."""
        peak_bytes = peak_memory_bytes() or 0
        usage = Usage(cpu_s=time.process_time(), peak_rss_mb=peak_bytes / 1e6, refused=dict(self._refused))
        self._session.send(encode(Report(self._replies, usage, self._opened.take_news())))
        self._replies.clear()
        self._replies_bytes = 0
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
    """Return True if `order` restarts a replica. The node must then report its earlier replies first.

    A restart may take several handler timeouts, which the engine allows only while it waits for that very order.
    """
    return isinstance(order.step, Start) and order.step.now_ns > 0
