"""The encoding of what replicas exchange besides direct protocol messages: gossip and shared transactions."""

from typing import Annotated

import msgspec

Index = Annotated[int, msgspec.Meta(ge=0, lt=1 << 40)]
Span = tuple[Index, Index, Index]
"""A mempool queue, the index of the first transaction of a batch, and the index after its last."""
_ANNOUNCEMENT, _REQUEST = 1, 2


class BatchParcel(msgspec.Struct, frozen=True, array_like=True, tag=0):
    """A message between processes that shares or requests the transactions `first` to `end - 1` of `lane`."""

    lane: Index
    first: Index
    end: Index
    requested: bool = False


class GossipCopy(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """A gossip message between processes: a full copy of a broadcast, an announcement of it, or a request for it."""

    # All kinds really contain the whole broadcast, so that the receiver can handle each on its own. Delays depend
    # on the modelled size only.

    step: Annotated[int, msgspec.Meta(ge=0, le=3)]
    """The index of the receiver's handler in `NodeGossip.handlers`."""
    origin: Index
    """The replica that began the broadcast."""
    number: int
    """A number that is unique among the broadcasts of `origin`."""
    size_bytes: Index
    content: bytes | BatchParcel
    """An encoded protocol message, or a batch of transactions."""

    @property
    def is_full(self) -> bool:
        """False for an announcement or a request."""
        return self.step not in (_ANNOUNCEMENT, _REQUEST)


class GossipReceipt(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """A bookkeeping message that tells other processes that a replica has received a gossiped broadcast.

    It bypasses the simulated network, and does not count as traffic.
    """

    origin: Index
    number: int


class LaneEntries(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """A bookkeeping message with the arrival times and sizes of new transactions in one replica's mempool queue.

    Other processes need this data to build blocks. The message bypasses the simulated network, and does not count as
    traffic.
    """

    # Blocks and batches name transactions by index only. `entries` starts at the index `first` of the queue `lane`.

    lane: Index
    first: Index
    entries: list[tuple[Annotated[int, msgspec.Meta(ge=0)], Index]]
    contents: tuple[bytes, ...] = ()
    """The bytes of each entry's transaction; empty in a run without an application."""


class HandoverParcel(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """A message between processes that offers, requests or passes on waiting transactions when an epoch ends.

    An offer has only `offered`, a request has both lists, and the transactions themselves have only `batches`.
    """

    batches: tuple[Span, ...] | None
    offered: tuple[Span, ...] | None = None
    turn: Index = 0
    """The number of retry timeouts for which the receiver of the offer waits before it answers."""
    committed: bool = False
    """True in a request if its sender has committed all offered transactions."""


Parcel = BatchParcel | GossipCopy | GossipReceipt | LaneEntries | HandoverParcel

encode_parcel = msgspec.msgpack.Encoder().encode
decode_parcel = msgspec.msgpack.Decoder(Parcel).decode
