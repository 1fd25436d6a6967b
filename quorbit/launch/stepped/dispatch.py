"""Sends predicted orders to the nodes in batches, and hands out a reply once the engine gives the very same order.

The engine must also give the very same answers as those that were predicted for the order's handler.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

import msgspec

from quorbit.launch.stepped.prediction import NodeOrder, VirtualRun
from quorbit.launch.stepped.processes import NodeDiedError, NodeHandle, NodePool
from quorbit.network.clock import VirtualClock
from quorbit.node.contract import ProtocolError
from quorbit.node.stepped.orders import BATCH_BYTES, Handled, Question, Reply, describe, encode

_LEAD_EVENTS: Final = 20_000
_LEAD_BYTES: Final = 32_000_000
"""How far the run in virtual time may be ahead. This bounds the memory of the orders and of their replies."""
_BATCH_ORDERS: Final = 250
"""An idle node waits for this many orders, or for `BATCH_BYTES`, because an exchange costs as much as twenty orders."""


class MispredictedError(Exception):
    """The nodes may have handled orders or answers that the engine never gave, so they are of no more use."""


@dataclass
class _Pipeline:
    """The orders and replies of one node that are under way."""

    node: NodeHandle
    unsent: deque[NodeOrder] = field(default_factory=deque)
    unsent_bytes: int = 0
    replies: deque[Reply] = field(default_factory=deque)
    unreplied: int = 0
    """Number of orders that the node has been sent, and has not replied to."""
    wants_orders: bool = False
    """True if the node has reported, and waits for a batch."""
    ends: bool = False
    """True if the last order of the present process has been sent."""

    def add(self, order: NodeOrder) -> None:
        self.unsent.append(order)
        self.unsent_bytes += order.size_bytes

    def update(self, *, more_to_come: bool) -> None:
        """Take the node's report, and then let it work on. While there is `more_to_come`, a batch has to fill first."""
        if (replies := self.node.take_replies()) is not None:
            self.replies += replies
            self.unreplied -= sum(not isinstance(each, Question) for each in replies)
            # After a `Question` the node waits for the answer instead, and after `Failed` it ends.
            self.wants_orders = not replies or isinstance(replies[-1], Handled)
        if not self.wants_orders:
            return
        # A node that has reported in the middle of a batch needs another to go on, even an empty one.
        is_within_batch = self.unreplied > 0
        has_new_orders = bool(self.unsent) and not self.ends
        is_full = len(self.unsent) >= _BATCH_ORDERS or self.unsent_bytes >= BATCH_BYTES
        if is_within_batch or (has_new_orders and (is_full or not more_to_come)):
            self._send_batch()

    def _send_batch(self) -> None:
        batch = []
        size_bytes = 0
        while self.unsent and size_bytes < BATCH_BYTES and not self.ends:
            order = self.unsent.popleft()
            self.ends = order.is_last  # later orders are for the process that replaces this one
            batch.append((msgspec.Raw(order.order), order.answers))
            size_bytes += order.size_bytes
        self.unsent_bytes -= size_bytes
        self.unreplied += len(batch)
        self.wants_orders = False
        self.node.send(encode(batch))


class Dispatcher:
    """Gets the replies to the orders of the engine that has this `clock`. Without `virtual`, orders travel singly."""

    def __init__(self, pool: NodePool, clock: VirtualClock, virtual: VirtualRun | None) -> None:
        self._pool = pool
        self._clock = clock
        self._virtual = virtual
        self._pipelines = {node.replicas[0]: _Pipeline(node) for node in pool.nodes}
        self._predicted: deque[NodeOrder] = deque()
        """The predicted orders of all nodes that the engine has yet to give, in the order in which it should."""
        self._predicted_bytes = 0

    def reply_to(self, order: NodeOrder, answer: Callable[[Question], bytes], timeout_s: float) -> Reply:
        """Wait for the node's reply, and `answer` its questions meanwhile.

        Raises `MispredictedError`, and the errors of `NodePool`.
        """
        pipeline = self._pipelines[order.node]
        predicted = self._confirm(order.order)
        if predicted is None:  # a predicted order is in the pipeline already
            pipeline.add(order)
        has_answers = predicted is not None and bool(predicted.answers)
        while isinstance(reply := self._next_reply(pipeline, timeout_s, has_answers=has_answers), Question):
            actual = answer(reply)
            if reply.assumed is None:
                pipeline.node.send(actual)
            elif reply.assumed != actual:
                question = f"`{reply.name}` during {describe(order.order)}"
                raise MispredictedError(f"the nodes get another answer to {question} than virtual time has")
        if order.is_last:
            # The process is about to be killed. The next one gets orders once it has sent its first report.
            pipeline.ends = False
            pipeline.wants_orders = False
        return reply

    def stop_predicting(self) -> None:
        """Raise `MispredictedError` if virtual time has further orders."""
        self._confirm(None)
        self._virtual = None

    def poll(self) -> None:
        """Keep the nodes busy while the engine has replies to work with."""
        self._update()
        self._pool.poll()
        self._update()

    def _confirm(self, order: bytes | None) -> NodeOrder | None:
        """Return the next predicted order, which must equal `order`, or None if the run goes without predictions.

        An `order` of None stands for the end of the orders. Raises `MispredictedError` if the prediction differs.
        """
        while not self._predicted and self._may_predict():
            self._predict()
        if self._virtual is None:
            return None
        was_cut_short = self._virtual.written is not None  # the user's code would have written a file
        if was_cut_short and not self._predicted:
            return None
        prediction = self._predicted.popleft() if self._predicted else None
        predicted = None if prediction is None else prediction.order
        if predicted != order:
            found = "no further event" if order is None else describe(order)
            expected = "no further event" if predicted is None else describe(predicted)
            raise MispredictedError(f"the nodes get {found}, but virtual time has {expected}")
        if prediction is not None:
            self._predicted_bytes -= prediction.size_bytes
        return prediction

    def _may_predict(self) -> bool:
        virtual = self._virtual
        if virtual is None or not virtual.running:
            return False
        events_ahead = virtual.machine.clock.delivered - self._clock.delivered
        lead = max(len(self._predicted), events_ahead)
        return lead < _LEAD_EVENTS and self._predicted_bytes < _LEAD_BYTES

    def _is_more_to_come(self) -> bool:
        """Return True if the engine would predict further orders before it waits for a node."""
        return self._may_predict() and not self._clock.stopped

    def _predict(self) -> None:
        assert self._virtual is not None
        for each in self._virtual.advance():
            self._pipelines[each.node].add(each)
            self._predicted.append(each)
            self._predicted_bytes += each.size_bytes

    def _next_reply(self, pipeline: _Pipeline, timeout_s: float, *, has_answers: bool) -> Reply:
        """Wait for the next reply to an order, which was sent with predicted answers if it `has_answers`."""

        def has_reply() -> bool:
            self._update()
            return bool(pipeline.replies)

        # The run in virtual time advances while the nodes work.
        while not pipeline.replies and self._is_more_to_come():
            self.poll()
            self._predict()
        try:
            if not pipeline.replies:
                self._pool.wait(pipeline.node, has_reply, timeout_s)
        except (NodeDiedError, ProtocolError) as error:
            if pipeline.unreplied > 1 or has_answers:
                raise MispredictedError(str(error)) from None  # a wrong order or answer may have ended the node
            raise
        return pipeline.replies.popleft()

    def _update(self) -> None:
        more_to_come = self._is_more_to_come()
        for pipeline in self._pipelines.values():
            pipeline.update(more_to_come=more_to_come)
