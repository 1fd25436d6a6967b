"""Autobahn's messages, for spreading transaction batches and for agreeing on their order.

A lane is one replica's chain of batches. A cut is a proposal that names one batch of every lane.
"""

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
    """A reference to a transaction batch by height and id. It also stands for all earlier batches of the same
    author."""

    height: Height
    block: BlockId


EMPTY = Tip(GENESIS.height, GENESIS.id)
"""The tip of a lane without batches."""


class Acknowledge(Message, frozen=True, array_like=True, tag=True):
    """A confirmation that the sender has received a transaction batch and all its predecessors.

    `tip` identifies the batch, and `lane` is the replica that made it.
    """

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
        """Yield (signer, signed message, signature) for each acknowledgement. `lane` made the batch."""
        for signer, signature in zip(self.signers, self.signatures, strict=True):
            yield signer, Acknowledge(lane, self.tip), signature


class Car(Message, frozen=True, array_like=True, tag=True):
    """A message with a replica's next transaction batch, and the proof that its previous batch is available.

    A replica's first batch comes without a proof.
    """

    block: Block
    before: Availability | None = None

    def proposes(self) -> Block:
        return self.block

    def votes(self) -> Iterator[CastVote]:
        """Yield a pseudo-vote for the batch, so that two batches at one height count as a double vote."""
        yield "batch", self.block.view, self.block.height, self.block.id

    def evidence(self) -> Iterator[Evidence]:
        if self.before is not None:
            yield from self.before.evidence(self.block.proposer)


class FetchBatches(Message, frozen=True, array_like=True, tag=True):
    """A request for a missing transaction batch (`tip`) and its predecessors above the height `above`.

    The answer is limited to about `max_bytes`.
    """

    tip: Tip
    above: Height
    max_bytes: int = MIN_ANSWER_BYTES


class Batches(Message, frozen=True, array_like=True, tag=True):
    """The answer to a `FetchBatches` request: consecutive batches of one replica, highest first.

    `car`, if present, is the signed message that first carried the highest batch. It proves who made that batch.
    """

    # The requester knows the hash of the highest batch, which authenticates the others.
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
    """A proposal for one consensus slot. For each replica, it names the latest transaction batch to commit."""

    slot: Height
    before: BlockId
    """The hash of the cut that was decided `parallel_slots` slots earlier; the genesis id for the first slots."""
    tips: tuple[Tip, ...]

    @cached_property
    def name(self) -> BlockId:
        """The id of this proposal: a 32-byte BLAKE2b hash of all its fields."""
        return BlockId(blake2b(_encode(self), digest_size=32).digest())


class Proven(msgspec.Struct, frozen=True, array_like=True):
    """A proposal (`cut`) and the quorum certificate that shows it was prepared or committed.

    An old decision needs no certificate, because later decisions build on it. Its `certificate` may be None.
    """

    cut: LaneCut
    certificate: QuorumCertificate | None = None


class GiveUp(Message, frozen=True, array_like=True, tag=True):
    """A timeout message: `replica` will no longer vote in this view of a consensus slot, or in earlier views.

    It reports the replica's last vote and newest certificate. From these, the next leader learns what may already be
    decided.
    """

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
    """A leader's proposal for a slot, which names one batch of each replica.

    In any view but the slot's first, it also carries a quorum's timeout messages of the previous view.
    """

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
    """The leader's proof that a quorum has voted for its proposal. It starts the second round of votes (the
    slow path)."""

    cut: LaneCut
    certificate: QuorumCertificate

    def certificates(self) -> Iterator[Certificate]:
        yield self.certificate


class Commit(Message, frozen=True, array_like=True, tag=True):
    """The announcement of a slot's decision, with the certificate that proves it."""

    cut: LaneCut
    certificate: QuorumCertificate

    _is_relay = True

    def certificates(self) -> Iterator[Certificate]:
        yield self.certificate


class FetchCuts(Message, frozen=True, array_like=True, tag=True):
    """A lagging replica's request for the decided proposals with slot numbers between `above` and `below`.

    Both limits are exclusive, and `below` may be None for no limit. The answer is limited to about `max_bytes`.
    """

    above: Height
    below: Height | None
    max_bytes: int = MIN_ANSWER_BYTES


class Cuts(Message, frozen=True, array_like=True, tag=True):
    """A message that sends decided proposals to a lagging replica, newest first.

    It answers a `FetchCuts` request. Older proposals may come without their certificates.
    """

    decisions: tuple[Proven, ...]

    _is_relay = True

    def certificates(self) -> Iterator[Certificate]:
        for each in self.decisions:
            if each.certificate is not None:
                yield each.certificate
