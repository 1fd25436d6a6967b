"""Messages between replicas, and the blocks and certificates inside them.

A protocol may define further messages by subclassing `Message`; these are the ones several protocols share. The
host signs what a replica emits (`statement`), checks what it receives (`evidence`), and asks four questions of
any message without knowing its protocol: which block it proposes, which votes it casts, which certificates it carries,
and how many payload bytes travel with it beyond its encoding.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from hashlib import blake2b
from typing import Any

import msgspec

from quorbit.consensus.types import BlockId, Height, ReplicaId, View

_encode = msgspec.msgpack.Encoder().encode


Span = tuple[int, int, int]
"""(lane, first, count): transactions `first` .. `first + count - 1` of a lane.

Lane r has those that entered at replica r. Clients whom a censor singles out have lanes of their own: among n replicas,
lane k·n + r has what entered at replica r from client k. Clients are numbered after the replicas."""


class Payload(msgspec.Struct, frozen=True, array_like=True):
    """Transactions `first` .. `first + count - 1` of the workload, `size_bytes` long together."""

    first: int
    count: int
    size_bytes: int

    @property
    def end(self) -> int:
        """The first transaction that is not in this payload."""
        return self.first + self.count

    @property
    def lanes(self) -> tuple[Span, ...]:
        """Empty: the order of arrival is the chain's."""
        return ()

    def emptied(self) -> Payload:
        """A payload for the same place that takes no transactions."""
        return Payload(self.first, 0, 0)


@dataclass(frozen=True, slots=True)
class LanePayload:
    """A payload of transactions that entered at different replicas, `count` of them, `size_bytes` long together.

    `lanes` has a span of every lane that the chain has drawn from so far, by ascending lane, also where this payload
    takes none, so that a child continues where its parent ended, on whatever branch. `first` counts those before it.
    It is no Struct because the encoding of a `Payload`, which other runs are compared by, has no room for a tag.
    """

    first: int
    count: int
    size_bytes: int
    lanes: tuple[Span, ...]

    @property
    def end(self) -> int:
        """The number of transactions in the chain when it ends with this payload."""
        return self.first + self.count

    def emptied(self) -> LanePayload:
        """See `Payload.emptied`."""
        return LanePayload(self.first, 0, 0, tuple((lane, first, 0) for lane, first, _ in self.lanes))


AnyPayload = Payload | LanePayload


class Block(msgspec.Struct, frozen=True, array_like=True, dict=True):
    """A block, named by the hash of its content.

    `view` is the leader's attempt that made it; longest-chain miners number their own blocks with it, which keeps
    two blocks of one miner on one parent apart.
    """

    parent: BlockId
    height: Height
    view: View
    proposer: ReplicaId
    payload: AnyPayload

    @cached_property
    def id(self) -> BlockId:
        """32 bytes of BLAKE2b over the encoding of all fields."""
        return BlockId(blake2b(_encode(self), digest_size=32).digest())


GENESIS = Block(BlockId(b""), Height(0), View(0), ReplicaId(0), Payload(0, 0, 0))

NO_BLOCK = BlockId(b"")
"""What a vote to skip a view names in place of a block."""

CastVote = tuple[str, View, Height, BlockId]
"""(phase, view, height, block): a choice that an honest replica makes only once in that phase and view."""


class Message(msgspec.Struct, frozen=True, array_like=True, kw_only=True, tag=True):
    """Base of all messages. `signature` is the sender's, over `statement()`; the host fills it in."""

    signature: bytes = b""

    @property
    def kind(self) -> str:
        """The name under which this message is counted."""
        return type(self).__name__.lower()

    def statement(self) -> Message:
        """The message that the signature covers: by default this one without the signature."""
        return msgspec.structs.replace(self, signature=b"") if self.signature else self

    def certificates(self) -> Iterator[Certificate]:
        """Certificates carried inside, whose signatures the receiving host checks too."""
        return iter(())

    def evidence(self) -> Iterator[Evidence]:
        """All signatures carried inside, beside the sender's own."""
        for certificate in self.certificates():
            yield from certificate.evidence()

    def votes(self) -> Iterator[CastVote]:
        """Yield the votes that the sender casts with this message. The check "no double vote" compares them."""
        return iter(())

    def proposes(self) -> Block | None:
        """The block this message proposes for the first time, if it is a proposal."""
        return None

    @property
    def payload_bytes(self) -> int:
        """Bytes of transactions that travel with this message beside its encoding."""
        return 0

    @property
    def payload_count(self) -> int:
        """The number of those transactions, each of which a reference can stand for; 0 if they only go as they are."""
        block = self.proposes()
        return 0 if block is None else block.payload.count


Evidence = tuple[ReplicaId, Message, bytes]
"""(signer, statement, signature): proof that a replica has said something."""


class Vote(Message, frozen=True, array_like=True, tag=True):
    """A signed yes to one block in one phase of one view."""

    phase: str
    view: View
    height: Height
    block: BlockId

    @property
    def kind(self) -> str:
        return self.phase

    def votes(self) -> Iterator[CastVote]:
        yield self.phase, self.view, self.height, self.block


def votes_in(message: Message) -> Iterator[CastVote]:
    """Return `message.votes()`. Protocols of 0.2.0 may use that name for a field, or for a method with another meaning:
    such a message is a vote only if it is a `Vote`."""
    if type(message).votes in (Message.votes, Vote.votes):
        return message.votes()
    with suppress(TypeError):  # it cannot be called without arguments, or returns no collection
        cast: list[Any] = list(message.votes())
        if all(isinstance(each, tuple) and len(each) == 4 and isinstance(each[0], str) for each in cast):
            return iter(cast)
    return Vote.votes(message) if isinstance(message, Vote) else iter(())


class Certificate(msgspec.Struct, frozen=True, array_like=True, dict=True):
    """Signatures of distinct replicas, kept together as proof. `signers` ascend and pair with `signatures`."""

    view: View
    signers: tuple[ReplicaId, ...]
    signatures: tuple[bytes, ...]

    def __post_init__(self) -> None:
        if len(self.signers) != len(self.signatures):
            raise ValueError("a certificate needs one signature per signer")

    def proves(self, quorum: int, stakes: Sequence[int] | None = None) -> bool:
        """True if distinct replicas with that many votes signed; the host checks that the signatures are good.

        `stakes` are the votes of each replica, as in `Committee`; without them each has one.
        """
        if stakes is None:
            return self.distinct_signers >= quorum
        return sum(stakes[signer] for signer in set(self.signers)) >= quorum

    @cached_property
    def distinct_signers(self) -> int:
        """The number of different replicas that signed. All receivers in one process share a certificate: it is counted
        once."""
        return len(set(self.signers))

    def evidence(self) -> Iterator[Evidence]:
        """Each signature with the statement it covers."""
        raise TypeError(f"{type(self).__name__} does not say what its signers signed")


class QuorumCertificate(Certificate, frozen=True, array_like=True):
    """A quorum's votes for one block in one phase of one view."""

    phase: str
    height: Height
    block: BlockId

    def evidence(self) -> Iterator[Evidence]:
        vote = Vote(self.phase, self.view, self.height, self.block)
        for signer, signature in zip(self.signers, self.signatures, strict=True):
            yield signer, vote, signature


def genesis_certificate(phase: str) -> QuorumCertificate:
    """The certificate of the genesis block, which everybody holds: it has no votes, because none are needed."""
    return QuorumCertificate(View(0), (), (), phase, Height(0), GENESIS.id)


class Proposal(Message, frozen=True, array_like=True, tag=True):
    """A leader's new block, why it may extend its parent, and why this view may begin."""

    block: Block
    justify: QuorumCertificate
    timeout_certificate: TimeoutCertificate | None = None

    def certificates(self) -> Iterator[Certificate]:
        yield self.justify
        if self.timeout_certificate is not None:
            yield self.timeout_certificate

    def proposes(self) -> Block:
        return self.block

    @property
    def payload_bytes(self) -> int:
        return self.block.payload.size_bytes


class TimeoutVote(Message, frozen=True, array_like=True, tag=True):
    """The statement that a `Timeout` signs: "I gave up `view`; the highest certificate I held was of `high_view`"."""

    view: View
    high_view: View


class TimeoutCertificate(Certificate, frozen=True, array_like=True):
    """A quorum gave up one view (DiemBFT v4, section 3.1). `high_views` pair with `signers`."""

    high_views: tuple[View, ...]

    def __post_init__(self) -> None:
        super().__post_init__()
        if len(self.signers) != len(self.high_views):
            raise ValueError("a timeout certificate needs one view per signer")

    def evidence(self) -> Iterator[Evidence]:
        for signer, high_view, signature in zip(self.signers, self.high_views, self.signatures, strict=True):
            yield signer, TimeoutVote(self.view, high_view), signature


class Timeout(Message, frozen=True, array_like=True, tag=True):
    """A replica gives up `view`. It carries what a lagging receiver needs to arrive in that view too."""

    view: View
    high_certificate: QuorumCertificate
    timeout_certificate: TimeoutCertificate | None = None

    def statement(self) -> Message:
        return TimeoutVote(self.view, self.high_certificate.view)

    @staticmethod
    def certified(timeouts: Mapping[ReplicaId, Timeout]) -> TimeoutCertificate:
        """The certificate that a quorum's timeouts of one view make; they are given by ascending replica."""
        given = timeouts.values()
        signatures, high_views = (
            tuple(each.signature for each in given),
            tuple(each.high_certificate.view for each in given),
        )
        return TimeoutCertificate(next(iter(given)).view, tuple(timeouts), signatures, high_views)

    def certificates(self) -> Iterator[Certificate]:
        yield self.high_certificate
        if self.timeout_certificate is not None:
            yield self.timeout_certificate


MIN_ANSWER_BYTES = 32_000
"""The size of the first answer that a replica asks a peer for: 26 ms on a link of 10 Mbit/s."""


class Fetch(Message, frozen=True, array_like=True, tag=True):
    """Please send `block` and those of its ancestors that are higher than `above`, until they reach `max_bytes`."""

    block: BlockId
    height: Height
    above: Height
    max_bytes: int = MIN_ANSWER_BYTES


class Ancestors(Message, frozen=True, array_like=True, tag=True):
    """The answer to a `Fetch`: a piece of one chain, highest block first."""

    blocks: tuple[Block, ...]

    @property
    def payload_bytes(self) -> int:
        return sum(block.payload.size_bytes for block in self.blocks)

    @property
    def payload_count(self) -> int:
        return sum(block.payload.count for block in self.blocks)
