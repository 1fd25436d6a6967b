"""Finds the messages of a user's protocol that have blocks, if no message pays for their transactions."""

from collections.abc import Collection, Set

from quorbit.consensus.epochs.messages import InEpoch
from quorbit.consensus.groups import Within
from quorbit.consensus.messages import Ancestors, Message, nested_blocks
from quorbit.measure.metrics import BlockMetrics
from quorbit.network.arrays import IntArray
from quorbit.node.protocol_source import is_ours
from quorbit.node.trace_observers import Observer
from quorbit.node.wire import Envelope


class UndeclaredParts(Observer):
    """Observes the messages of honest replicas, until one has paid for transactions."""

    def __init__(self, messages: Collection[type[Message]], honest: Set[int]) -> None:
        self._with_blocks: set[str] = set()
        """The names of the types that had a block with transactions."""
        self._sends_transactions = False
        self._fetched_bytes = 0
        self._messages, self._honest = frozenset(messages), honest

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        if self._sends_transactions:
            return
        message = envelope.message.message if isinstance(envelope.message, InEpoch) else envelope.message
        if type(message) not in self._messages:
            return  # it serves followers, or hands over to the next epoch
        payload_bytes = message.payload_bytes
        while isinstance(message, Within):
            message = message.message
        if isinstance(message, Ancestors):
            self._fetched_bytes += payload_bytes * len(due_ns)
        elif payload_bytes:
            self._sends_transactions = True
        elif envelope.sender in self._honest and not is_ours(message.__module__):
            blocks = nested_blocks(message)
            self._with_blocks.update(type(message).__name__ for block in blocks if block.payload.size_bytes)

    def with_free_blocks(self, metrics: BlockMetrics, n: int) -> Set[str] | None:
        """Return the types that lack `payload_bytes`; None if the final transactions were sent among the `n` replicas.

        A protocol that sends headers first has each block fetched by most replicas. In others, only faulty ones fetch.
        """
        final_bytes = sum(metrics.block_log.blocks[row].payload.size_bytes for row in metrics.chain.rows.tolist())
        copies = (n - 1) / 3
        were_sent = self._sends_transactions or self._fetched_bytes >= copies * final_bytes
        return None if were_sent else self._with_blocks


def watch_own_messages(messages: Collection[type[Message]], honest: Set[int]) -> UndeclaredParts | None:
    """Create the observer, unless all of a protocol's `messages` are built in."""
    return None if all(is_ours(each.__module__) for each in messages) else UndeclaredParts(messages, honest)
