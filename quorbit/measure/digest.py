"""The digest of a run: a hash of its trace, which changes if any event changes."""

from hashlib import blake2b
from struct import Struct

import numpy as np
import numpy.typing as npt

from quorbit.consensus.messages import Block
from quorbit.consensus.types import ReplicaId, View
from quorbit.network.arrays import IntArray
from quorbit.node.trace_observers import Execution, Observer
from quorbit.node.wire import Envelope

_EVENT = Struct("<cqI").pack
_BLOCK_EVENT = Struct("<cqI32s").pack
_TIME_DTYPE = np.dtype("<i8")
_BLOCK_EVENT_DTYPE = np.dtype([("event", "S1"), ("now_ns", "<i8"), ("replica", "<u4"), ("block", "V32")])
"""The record layout of `_BLOCK_EVENT` as a numpy dtype, for hashing many events at once."""
_FLUSH = 8192


def pack_block_events(
    events: npt.NDArray[np.bytes_], now_ns: IntArray, replicas: IntArray, blocks: npt.NDArray[np.void]
) -> npt.NDArray[np.void]:
    """Pack many block events into an array of the binary records from which the run's trace hash is computed.

    Each argument has one entry per event. The codes in `events` are "h" (a replica received the block), "a" (adopted it
    as its chain head) and "c" (committed it).
    """
    records = np.empty(len(events), _BLOCK_EVENT_DTYPE)
    records["event"], records["now_ns"], records["replica"], records["block"] = events, now_ns, replicas, blocks
    return records


class Digest(Observer):
    """An observer that hashes a run's events and their times with BLAKE2b.

    For each sent message, it hashes the signature and the scheduled arrival times.
    """

    # Actual arrivals are not hashed. They are covered by the scheduled times or, if links have queues, by the link
    # counters that are hashed at the end of the run.

    def __init__(self, header: bytes) -> None:
        self._hash = blake2b(header, digest_size=32)
        self._parts: list[bytes] = []

    def hexdigest(self) -> str:
        """Return the digest of all events so far, as 64 hex digits."""
        self._flush()
        return self._hash.hexdigest()

    def add(self, more: bytes) -> None:
        """Hash additional bytes, such as link counters or a batch of packed events."""
        self._parts.append(more)
        if len(more) > _FLUSH:
            self._flush()

    def _flush(self) -> None:
        self._hash.update(b"".join(self._parts))
        self._parts.clear()

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        parts = self._parts
        parts.append(_EVENT(b"s", now_ns, envelope.sender))
        parts.append(envelope.message.signature)
        parts.append(due_ns.astype(_TIME_DTYPE, copy=False).tobytes())
        if len(parts) > _FLUSH:
            self._flush()

    def carried(
        self, now_ns: int, source: int, target: int | None, kind: str, size_bytes: int, due_ns: IntArray
    ) -> None:
        parts = self._parts
        parts.append(_EVENT(b"t", now_ns, source))
        parts.append(due_ns.astype("<i8").tobytes())
        if len(parts) > _FLUSH:
            self._flush()

    def entered(self, now_ns: int, replica: ReplicaId, view: View, timed_out: bool) -> None:
        self._parts.append(_EVENT(b"e", now_ns, replica) + view.to_bytes(8, "little"))

    def held(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        parts = self._parts
        parts.append(_BLOCK_EVENT(b"h", now_ns, replica, block.id))
        if len(parts) > _FLUSH:
            self._flush()

    def adopted(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self._parts.append(_BLOCK_EVENT(b"a", now_ns, replica, block.id))

    def speculated(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self._parts.append(_BLOCK_EVENT(b"p", now_ns, replica, block.id))

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self._parts.append(_BLOCK_EVENT(b"c", now_ns, replica, block.id))

    def applied(self, now_ns: int, replica: ReplicaId, execution: Execution) -> None:
        self._parts.append(_EVENT(b"z", now_ns, replica) + execution.root + execution.replies_hash)

    def settled(
        self, now_ns: int, replica: ReplicaId, members: tuple[ReplicaId, ...], group: bytes, block: Block
    ) -> None:
        self._parts.append(_BLOCK_EVENT(b"s", now_ns, replica, block.id) + group)

    def rejected(self, now_ns: int, replica: ReplicaId, sender: ReplicaId, reason: str) -> None:
        self._parts.append(_EVENT(b"r", now_ns, replica) + reason.encode())

    def finished(self, now_ns: int, replica: ReplicaId) -> None:
        self._parts.append(_EVENT(b"f", now_ns, replica))

    def stopped(self, now_ns: int, replica: ReplicaId) -> None:
        self._parts.append(_EVENT(b"x", now_ns, replica))

    def restarted(self, now_ns: int, replica: ReplicaId) -> None:
        self._parts.append(_EVENT(b"b", now_ns, replica))
