"""Finds what the messages of a user's protocol carry without declaring it, so that it costs nothing."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Set

from quorbit.consensus.epochs.messages import InEpoch
from quorbit.consensus.groups import Within
from quorbit.consensus.messages import Ancestors, Certificate, Message, nested_blocks, parts_of
from quorbit.measure.metrics import BlockMetrics
from quorbit.network.arrays import IntArray
from quorbit.node.protocol_source import is_ours
from quorbit.node.trace_observers import Observer
from quorbit.node.wire import Envelope


class UndeclaredParts(Observer):
    """Observes the messages of honest replicas. Types of messages are recorded by name."""

    def __init__(self, messages: Collection[type[Message]], honest: Set[int]) -> None:
        self._with_blocks: set[str] = set()
        """The types that had a block with transactions, before any message had `payload_bytes`."""
        self.with_free_signatures: set[str] = set()
        """The types that had signatures which their `evidence()` leaves out."""
        self._sends_transactions = False
        self._fetched_bytes = 0
        self._messages, self._honest = frozenset(messages), honest
        self._last: Message | None = None

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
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
        if message is not self._last and envelope.sender in self._honest:
            self._last = message  # its copies for several receivers follow each other
            self._inspect(message, envelope.signatures)

    def _inspect(self, message: Message, declared: Set[bytes]) -> None:
        name = type(message).__name__
        if is_ours(type(message).__module__) or not parts_of(message):
            return
        if not self._sends_transactions and any(block.payload.size_bytes for block in nested_blocks(message)):
            self._with_blocks.add(name)
        if name not in self.with_free_signatures and not declared >= set(_signatures_in(message)):
            self.with_free_signatures.add(name)

    def with_free_blocks(self, metrics: BlockMetrics, n: int) -> Set[str] | None:
        """Return the types that lack `payload_bytes`; None if the final transactions were sent among the `n` replicas.

        A protocol that sends headers first has each block fetched by most replicas. In others, only faulty ones fetch.
        """
        final_bytes = sum(metrics.block_log.blocks[row].payload.size_bytes for row in metrics.chain.rows.tolist())
        copies = (n - 1) / 3
        were_sent = self._sends_transactions or self._fetched_bytes >= copies * final_bytes
        return None if were_sent else self._with_blocks


def _signatures_in(message: Message) -> Iterator[bytes]:
    """Yield the signatures of the certificates and signed messages in `message`. Plain bytes are not recognised."""
    pending = parts_of(message)
    for part in pending:
        if isinstance(part, Certificate):
            yield from part.signatures
        elif isinstance(part, Message) and part.signature:
            yield part.signature
        pending += parts_of(part)


def watch_own_messages(messages: Collection[type[Message]], honest: Set[int]) -> UndeclaredParts | None:
    """Create the observer, unless all of a protocol's `messages` are built in."""
    return None if all(is_ours(each.__module__) for each in messages) else UndeclaredParts(messages, honest)
