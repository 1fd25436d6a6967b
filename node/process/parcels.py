"""The encoding of what replicas exchange besides direct protocol messages: gossip and shared transactions."""

from __future__ import annotations

from typing import Annotated

import msgspec

Index = Annotated[int, msgspec.Meta(ge=0, lt=1 << 40)]


class BatchParcel(msgspec.Struct, frozen=True, array_like=True, tag=0):
    """A batch of shared transactions, or a request for one: numbers `first` to `end - 1` of a mempool's lane."""

    lane: Index
    first: Index
    end: Index
    requested: bool = False


class GossipCopy(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """One step in the gossip of a broadcast: its full copy, an announcement of it, or a request for it.

    Each step contains the broadcast, so that the receiver can handle it alone. Delays depend on the modelled size only.
    """

    step: Annotated[int, msgspec.Meta(ge=0, le=2)]
    """The index of the receiver's handler in `NodeGossip.handlers`."""
    origin: Index
    """The replica that began the broadcast."""
    number: int
    """A number that is unique among the broadcasts of `origin`."""
    size_bytes: Index
    content: bytes | BatchParcel
    """An encoded protocol message, or a batch of transactions."""


class GossipReceipt(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """A replica's notice that it has received a gossiped broadcast. It is not part of the modelled traffic."""

    origin: Index
    number: int


class LaneEntries(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """The entry times and sizes of a lane's transactions from number `first` on. It is not modelled as traffic.

    Blocks and batches name transactions by number only, so each process needs these to fill blocks.
    """

    lane: Index
    first: Index
    entries: list[tuple[Annotated[int, msgspec.Meta(ge=0)], Index]]
    contents: tuple[bytes, ...] = ()
    """The bytes of each entry's transaction; empty in a run without an application."""


Parcel = BatchParcel | GossipCopy | GossipReceipt | LaneEntries

encode_parcel = msgspec.msgpack.Encoder().encode
decode_parcel = msgspec.msgpack.Decoder(Parcel).decode
