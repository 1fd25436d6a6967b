"""The messages of Autobahn: those of the lanes, and those of the agreement on cuts."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cached_property
from hashlib import blake2b

import msgspec

from quorbit.consensus.messages import (
    GENESIS,
    MIN_ANSWER_BYTES,
    Block,
    CastVote,
    Certificate,
    Evidence,
    Message,
    QuorumCertificate,
)
from quorbit.consensus.types import BlockId, Height, ReplicaId, View

PREPARE, CONFIRM = "prepare", "confirm"
_encode = msgspec.msgpack.Encoder().encode


# Lanes


class Tip(msgspec.Struct, frozen=True, array_like=True):
    """A batch of some lane, which stands for all that lies below it."""

    height: Height
    block: BlockId


EMPTY = Tip(GENESIS.height, GENESIS.id)
"""The tip of a lane without batches."""


class Acknowledge(Message, frozen=True, array_like=True, tag=True):
    """I hold this batch of a member's lane, and all below it."""

    lane: ReplicaId
    tip: Tip

    def votes(self) -> Iterator[CastVote]:
        yield f"acknowledgement in lane {self.lane}", View(self.tip.height), self.tip.height, self.tip.block


class Availability(msgspec.Struct, frozen=True, array_like=True):
    """The acknowledgements of f+1 members, one of which at least is honest: a batch can be had."""

    tip: Tip
    signers: tuple[ReplicaId, ...]
    signatures: tuple[bytes, ...]

    def __post_init__(self) -> None:
        if len(self.signers) != len(self.signatures):
            raise ValueError("a proof of availability needs one signature per signer")

    def evidence(self, lane: ReplicaId) -> Iterator[Evidence]:
        """Each signature with the statement it covers."""
        for signer, signature in zip(self.signers, self.signatures, strict=True):
            yield signer, Acknowledge(lane, self.tip), signature


class Car(Message, frozen=True, array_like=True, tag=True):
    """A member's next batch, and the proof that the one before it can be had; the first one needs none."""

    block: Block
    before: Availability | None = None

    def proposes(self) -> Block:
        return self.block

    def votes(self) -> Iterator[CastVote]:
        """An honest replica makes one batch for each height of its lane."""
        yield "batch", self.block.view, self.block.height, self.block.id

    def evidence(self) -> Iterator[Evidence]:
        if self.before is not None:
            yield from self.before.evidence(self.block.proposer)

    @property
    def payload_bytes(self) -> int:
        return self.block.payload.size_bytes


class FetchBatches(Message, frozen=True, array_like=True, tag=True):
    """Please send this batch, and those below it in its lane that are higher than `above`, up to `max_bytes`."""

    tip: Tip
    above: Height
    max_bytes: int = MIN_ANSWER_BYTES


class Batches(Message, frozen=True, array_like=True, tag=True):
    """The answer to a `FetchBatches`: a piece of a lane, highest batch first, and the highest one's car if it is there.

    Who asks knows the name of the highest; it proves the others. The car proves that a member has sent it.
    """

    blocks: tuple[Block, ...]
    car: Car | None = None

    def evidence(self) -> Iterator[Evidence]:
        if self.car is not None:
            yield self.car.block.proposer, self.car.statement(), self.car.signature
            yield from self.car.evidence()

    @property
    def payload_bytes(self) -> int:
        return sum(block.payload.size_bytes for block in self.blocks)

    @property
    def payload_count(self) -> int:
        return sum(block.payload.count for block in self.blocks)


# Slots


class LaneCut(msgspec.Struct, frozen=True, array_like=True, dict=True):
    """One batch of each lane."""

    slot: Height
    before: BlockId
    """The name of the cut that was decided `parallel_slots` before; that of genesis for the first ones."""
    tips: tuple[Tip, ...]

    @cached_property
    def name(self) -> BlockId:
        """32 bytes of BLAKE2b over all fields."""
        return BlockId(blake2b(_encode(self), digest_size=32).digest())


class Proven(msgspec.Struct, frozen=True, array_like=True):
    """A cut, and the votes that prove something of it. A decision needs none if a later one names it."""

    cut: LaneCut
    certificate: QuorumCertificate | None = None


class GiveUp(Message, frozen=True, array_like=True, tag=True):
    """`replica` votes no more in this view of a slot, nor in those before; and what may be decided there."""

    view: View
    replica: ReplicaId
    seen: Proven | None
    """The newest cut that a quorum has voted for, as far as it has been shown."""
    voted: LaneCut | None
    voted_in: View

    @property
    def kind(self) -> str:
        return "give_up"

    def certificates(self) -> Iterator[Certificate]:
        if self.seen is not None and self.seen.certificate is not None:
            yield self.seen.certificate


class Prepare(Message, frozen=True, array_like=True, tag=True):
    """A leader proposes a cut. In a slot's later views it shows that a quorum has given up the one before."""

    view: View
    cut: LaneCut
    given_up: tuple[GiveUp, ...] = ()

    @property
    def kind(self) -> str:
        return "proposal"

    def certificates(self) -> Iterator[Certificate]:
        for each in self.given_up:
            yield from each.certificates()

    def evidence(self) -> Iterator[Evidence]:
        yield from super().evidence()
        for each in self.given_up:
            yield each.replica, each.statement(), each.signature


class Confirm(Message, frozen=True, array_like=True, tag=True):
    """The leader shows that a quorum has voted for its cut."""

    cut: LaneCut
    certificate: QuorumCertificate

    def certificates(self) -> Iterator[Certificate]:
        yield self.certificate


class Commit(Message, frozen=True, array_like=True, tag=True):
    """A cut is decided, and this proves it."""

    cut: LaneCut
    certificate: QuorumCertificate

    def certificates(self) -> Iterator[Certificate]:
        yield self.certificate


class FetchCuts(Message, frozen=True, array_like=True, tag=True):
    """Please send what was decided after a slot, up to the one before `below` or to the latest, up to `max_bytes`."""

    above: Height
    below: Height | None
    max_bytes: int = MIN_ANSWER_BYTES


class Cuts(Message, frozen=True, array_like=True, tag=True):
    """The answer to a `FetchCuts`, latest slot first; the latest ones carry their proofs."""

    decisions: tuple[Proven, ...]

    def certificates(self) -> Iterator[Certificate]:
        for each in self.decisions:
            if each.certificate is not None:
                yield each.certificate
