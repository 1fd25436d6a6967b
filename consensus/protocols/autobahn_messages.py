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
    """A reference to a batch in a lane, which implicitly includes all earlier batches of that lane."""

    height: Height
    block: BlockId


EMPTY = Tip(GENESIS.height, GENESIS.id)
"""The tip of a lane without batches."""


class Acknowledge(Message, frozen=True, array_like=True, tag=True):
    """A replica's confirmation that it has received the batch `tip` of a lane, and all earlier ones."""

    lane: ReplicaId
    tip: Tip

    def votes(self) -> Iterator[CastVote]:
        yield f"acknowledgement in lane {self.lane}", View(self.tip.height), self.tip.height, self.tip.block


class Availability(msgspec.Struct, frozen=True, array_like=True):
    """A proof of availability: f+1 acknowledgements of a batch, so that at least one honest replica can serve it."""

    tip: Tip
    signers: tuple[ReplicaId, ...]
    signatures: tuple[bytes, ...]

    def __post_init__(self) -> None:
        if len(self.signers) != len(self.signatures):
            raise ValueError("a proof of availability needs one signature per signer")

    def evidence(self, lane: ReplicaId) -> Iterator[Evidence]:
        """Yield each signer with the `Acknowledge` for `lane` that it signed, and its signature."""
        for signer, signature in zip(self.signers, self.signatures, strict=True):
            yield signer, Acknowledge(lane, self.tip), signature


class Car(Message, frozen=True, array_like=True, tag=True):
    """A replica's next batch, with the proof that its previous batch is available. A lane's first car has no proof."""

    block: Block
    before: Availability | None = None

    def proposes(self) -> Block:
        return self.block

    def votes(self) -> Iterator[CastVote]:
        """Yield the batch as a vote, because an honest replica makes only one batch for each height of its lane."""
        yield "batch", self.block.view, self.block.height, self.block.id

    def evidence(self) -> Iterator[Evidence]:
        if self.before is not None:
            yield from self.before.evidence(self.block.proposer)

    @property
    def payload_bytes(self) -> int:
        return self.block.payload.size_bytes


class FetchBatches(Message, frozen=True, array_like=True, tag=True):
    """A request for the batch `tip` and the earlier batches of its lane higher than `above`, up to about
    `max_bytes`."""

    tip: Tip
    above: Height
    max_bytes: int = MIN_ANSWER_BYTES


class Batches(Message, frozen=True, array_like=True, tag=True):
    """The answer to a `FetchBatches`: consecutive batches, highest first, with the highest one's car if available.

    The requester knows the id of the highest batch, which authenticates the others. The car proves that the lane's
    owner sent it.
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
    """A cut, the value that one slot decides: the tip of each lane."""

    slot: Height
    before: BlockId
    """The hash of the cut that was decided `parallel_slots` slots earlier; the genesis id for the first slots."""
    tips: tuple[Tip, ...]

    @cached_property
    def name(self) -> BlockId:
        """The cut's hash: 32 bytes of BLAKE2b over all fields."""
        return BlockId(blake2b(_encode(self), digest_size=32).digest())


class Proven(msgspec.Struct, frozen=True, array_like=True):
    """A cut with its prepare or commit certificate. A decided cut needs none if a later decided cut refers to it."""

    cut: LaneCut
    certificate: QuorumCertificate | None = None


class GiveUp(Message, frozen=True, array_like=True, tag=True):
    """A timeout message: `replica` stops voting in this and earlier views of a slot, and reports the cuts that may be
    decided."""

    view: View
    replica: ReplicaId
    seen: Proven | None
    """The newest cut for which the replica has seen a quorum's prepare certificate."""
    voted: LaneCut | None
    voted_in: View

    @property
    def kind(self) -> str:
        return "give_up"

    def certificates(self) -> Iterator[Certificate]:
        if self.seen is not None and self.seen.certificate is not None:
            yield self.seen.certificate


class Prepare(Message, frozen=True, array_like=True, tag=True):
    """A leader's proposal of a cut. After a slot's first view, it carries a quorum's timeouts of the previous view."""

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
    """The leader's proof that a quorum has voted for its cut, which starts the second phase of the slow path."""

    cut: LaneCut
    certificate: QuorumCertificate

    def certificates(self) -> Iterator[Certificate]:
        yield self.certificate


class Commit(Message, frozen=True, array_like=True, tag=True):
    """The announcement of a decided cut, with the certificate that proves the decision."""

    cut: LaneCut
    certificate: QuorumCertificate

    def certificates(self) -> Iterator[Certificate]:
        yield self.certificate


class FetchCuts(Message, frozen=True, array_like=True, tag=True):
    """A request for the decisions of the slots between `above` and `below`, both excluded, up to about `max_bytes`.

    If `below` is None, the range ends with the latest decision.
    """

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
