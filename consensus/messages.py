"""The messages that several protocols share, and the blocks and certificates inside them.

A protocol defines further messages by subclassing `Message`. The methods of that class let the runtime handle a message
without knowing its protocol. They give:

- the data to sign (`statement`) and the signatures to verify (`evidence`)
- the block that the message proposes, the votes that it casts and the certificates that it carries
- the size of the transactions that travel with it, in addition to its encoding
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from copy import replace
from dataclasses import dataclass, field
from functools import cached_property
from hashlib import blake2b
from typing import Any

import msgspec

from quorbit.consensus.message_parts import compound_parts, is_collection, parts_of
from quorbit.consensus.types import BlockId, Height, ReplicaId, View

_encode = msgspec.msgpack.Encoder().encode


Span = tuple[int, int, int]
"""(lane, first, count): transactions `first` .. `first + count - 1` of a lane.

Lane r holds the transactions that entered at replica r. Clients that a censor targets have lanes of their own: among n
replicas, lane k·n + r holds those that entered at replica r from client k. Clients are numbered after the replicas."""


class Payload(msgspec.Struct, frozen=True, array_like=True):
    """A block's transactions, given as a range: `count` consecutively numbered transactions, starting at `first`.

    `size_bytes` is their total size.
    """

    first: int
    count: int
    size_bytes: int

    @property
    def end(self) -> int:
        """The number of the first transaction after this payload."""
        return self.first + self.count

    @property
    def lanes(self) -> tuple[Span, ...]:
        """Always empty. It exists only to match `LanePayload`, which takes transactions from several queues."""
        return ()

    def emptied(self) -> Payload:
        """Return a payload that starts at the same position but contains no transactions."""
        return Payload(self.first, 0, 0)


class Content(msgspec.Struct, frozen=True, array_like=True):
    """The transactions of a block as bytes, and the time at which its proposer selected them."""

    time_ns: int
    transactions: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class LanePayload:
    """The transactions of a block, taken from several mempool queues (lanes).

    `count` is their number, and `size_bytes` is their total size. `first` is the number of transactions in all earlier
    blocks.
    """

    # Not a `Struct`: a union with `Payload` would then need a tag, which would change its encoding and all digests.
    first: int
    count: int
    size_bytes: int
    # One (lane, first transaction, count) triple per lane. Every lane that the chain has used so far is listed, in
    # ascending order, even if its count is 0. A child block can therefore continue each lane where its parent ended.
    lanes: tuple[Span, ...]
    # Only in runs with an application. An unset field is not encoded, so other runs keep their block ids.
    content: Content | msgspec.UnsetType = field(default=msgspec.UNSET, repr=False)
    # Only in runs with epochs: the block's epoch, and the time in ns at which its proposer built it.
    stamp: tuple[int, int] | msgspec.UnsetType = field(default=msgspec.UNSET, repr=False)
    # The protocol's own data. It is not a field of `Block`, whose encoding cannot leave out an unset field.
    body: bytes | msgspec.UnsetType = field(default=msgspec.UNSET, repr=False)

    @property
    def end(self) -> int:
        """The total number of transactions in this block and all earlier blocks."""
        return self.first + self.count

    def emptied(self) -> LanePayload:
        """Return a payload without transactions that starts at the same position in every transaction queue (lane)."""
        content = Content(self.content.time_ns, ()) if isinstance(self.content, Content) else msgspec.UNSET
        lanes = tuple((lane, first, 0) for lane, first, _ in self.lanes)
        return LanePayload(self.first, 0, 0, lanes, content, self.stamp, self.body)


AnyPayload = Payload | LanePayload
"""A block's transactions: a `Payload`, or a `LanePayload` if they come from several queues or have a body."""
_NO_CONTENT = Content(0, ())


def content_of(payload: AnyPayload) -> Content:
    """Return the bytes of the transactions in `payload`; empty in runs that model only their sizes."""
    return payload.content if isinstance(payload, LanePayload) and isinstance(payload.content, Content) else _NO_CONTENT


class Block(msgspec.Struct, frozen=True, array_like=True, dict=True):
    """A block, identified by the hash of its content.

    `view` is the view in which the block was first proposed. Mining has no views, so a miner stores a serial number
    there.
    """

    # The serial number makes two blocks of one miner on one parent differ.

    parent: BlockId
    height: Height
    view: View
    proposer: ReplicaId
    payload: AnyPayload

    @cached_property
    def id(self) -> BlockId:
        """32 bytes of BLAKE2b over the encoding of all fields."""
        return BlockId(blake2b(_encode(self), digest_size=32).digest())


def with_body(payload: AnyPayload, body: bytes) -> LanePayload:
    """Return `payload` with a protocol's own data, such as encoded votes.

    The block's id covers the data. It is sent, stored and fetched with the block, and counts in the size of messages.
    """
    if isinstance(payload, LanePayload):
        return replace(payload, body=body)
    return LanePayload(payload.first, payload.count, payload.size_bytes, (), body=body)


def body_of(block: Block) -> bytes:
    """Return the data that `with_body` added to the payload of `block`; empty if there is none."""
    payload = block.payload
    return payload.body if isinstance(payload, LanePayload) and isinstance(payload.body, bytes) else b""


GENESIS = Block(BlockId(b""), Height(0), View(0), ReplicaId(0), Payload(0, 0, 0))
"""The block at height 0, with which every chain begins."""

NO_BLOCK = BlockId(b"")
"""The block id in a vote to skip a view."""

CastVote = tuple[str, View, Height, BlockId]
"""(phase, view, height, block): a choice that an honest replica makes only once in that phase and view."""


class Message(msgspec.Struct, frozen=True, array_like=True, kw_only=True, tag=True):
    """Base of all messages. `signature` is the sender's, over `statement()`; the host fills it in."""

    signature: bytes = b""

    def __init_subclass__(cls, **options: Any) -> None:
        """Keep a subclass of a relay from inheriting that mark, because it may add a statement of its sender."""
        super().__init_subclass__(**options)
        if getattr(cls, "_is_relay") is True and "_is_relay" not in vars(cls):  # noqa: B009
            setattr(cls, "_is_relay", False)  # noqa: B010

    @property
    def kind(self) -> str:
        """The lower-case name of this message's type, such as "proposal". Traffic statistics are grouped by it."""
        return type(self).__name__.lower()

    @property
    def _is_relay(self) -> bool:
        """True if the message only passes on certificates, and what they prove, so that anybody could have sent it.

        Real programs do not sign such a message. Its own signature therefore takes no time, and keeps its usual size.
        """
        return False

    def statement(self) -> Message:
        """Return the message that the signature covers: by default, this message without its signature."""
        return replace(self, signature=b"") if self.signature else self

    def certificates(self) -> Iterator[Certificate]:
        """Yield the certificates in this message. The receiving host drops it if one of their signatures is invalid."""
        return iter(())

    def evidence(self) -> Iterator[Evidence]:
        """Yield (signer, signed message, signature) for each signature to verify, apart from the sender's own."""
        for certificate in self.certificates():
            yield from certificate.evidence()

    def votes(self) -> Iterator[CastVote]:
        """Yield the votes that the sender casts with this message. The check "no double vote" compares them."""
        return iter(())

    def proposes(self) -> Block | None:
        """Return the new block that this message proposes, or that a miner relays with it; otherwise None."""
        return None

    @property
    def payload_bytes(self) -> int:
        """The size in bytes of the transactions that this message carries, which adds to the message's encoded size.

        By default, they are those of the block that it proposes.
        """
        block = self.proposes()
        return 0 if block is None else block.payload.size_bytes

    @property
    def payload_count(self) -> int:
        """The number of transactions in the block that this message proposes, or 0 if it proposes none.

        A compact encoding may replace each of these transactions with a short reference.
        """
        block = self.proposes()
        return 0 if block is None else block.payload.count


Evidence = tuple[ReplicaId, Message, bytes]
"""(signer, statement, signature): proof that a replica signed a message."""


class Vote(Message, frozen=True, array_like=True, tag=True):
    """A signed vote for one block in one phase of one view."""

    phase: str
    view: View
    height: Height
    block: BlockId

    @property
    def kind(self) -> str:
        return self.phase

    def votes(self) -> Iterator[CastVote]:
        yield self.phase, self.view, self.height, self.block


def blocks_in(message: Message) -> list[Block]:
    """Return the blocks in the field `blocks`. A user's message may have anything else under that name."""
    value = getattr(message, "blocks", None)
    return [each for each in parts_of(value) if isinstance(each, Block)] if is_collection(value) else []


def nested_blocks(value: object) -> Iterator[Block]:
    """Yield every block in a message or a part of one, however deeply it is nested."""
    if isinstance(value, Block):
        yield value
    else:
        for part in compound_parts(value):
            yield from nested_blocks(part)


def number_in(message: Message, field: str) -> int | None:
    """Return a field such as `view` if it holds a 64-bit integer. In a user's message it may hold anything."""
    value = getattr(message, field, None)
    return value if type(value) is int and value.bit_length() < 64 else None


def votes_in(message: Message) -> Iterator[CastVote]:
    """Return the votes that `message` casts.

    Unlike `message.votes()`, this also works for protocols whose messages have an unrelated attribute `votes`.
    """
    if type(message).votes in (Message.votes, Vote.votes):
        return message.votes()
    # A message that uses the name for something else casts a vote only if it is an instance of `Vote`.
    with suppress(TypeError):  # it cannot be called without arguments, or returns no collection
        cast: list[Any] = list(message.votes())
        if all(isinstance(each, tuple) and len(each) == 4 and isinstance(each[0], str) for each in cast):
            return iter(cast)
    return Vote.votes(message) if isinstance(message, Vote) else iter(())


class Certificate(msgspec.Struct, frozen=True, array_like=True, dict=True):
    """A proof made of the signatures of several distinct replicas.

    `signers` is sorted, and `signatures[i]` belongs to `signers[i]`.
    """

    view: View
    signers: tuple[ReplicaId, ...]
    signatures: tuple[bytes, ...]

    def __post_init__(self) -> None:
        if len(self.signers) != len(self.signatures):
            raise ValueError("a certificate needs one signature per signer")

    def proves(self, quorum: int, stakes: Sequence[int] | None = None) -> bool:
        """Return True if the distinct signers have a total voting weight of at least `quorum`.

        `stakes` gives each replica's weight; if it is None, each replica counts as 1. The signatures are not checked
        here, because the host verifies them.
        """
        if stakes is None:
            return self.distinct_signers >= quorum
        return sum(stakes[signer] for signer in set(self.signers)) >= quorum

    @cached_property
    def distinct_signers(self) -> int:
        """The number of different replicas that signed this certificate.

        The value is cached, because all receivers in a process share one certificate object.
        """
        return len(set(self.signers))

    def evidence(self) -> Iterator[Evidence]:
        """Yield (signer, statement, signature) for each signature. Every subclass must implement this."""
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
    """Return the certificate of the genesis block for `phase`. It has no signatures and is valid by definition."""
    return QuorumCertificate(View(0), (), (), phase, Height(0), GENESIS.id)


class Proposal(Message, frozen=True, array_like=True, tag=True):
    """A leader's proposal of a new block, with the certificate of the block's parent.

    If the previous view timed out, the proposal also carries the timeout certificate.
    """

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
        # A subclass that forwards the block without proposing it still carries the transactions.
        return self.block.payload.size_bytes


class UnsentProposal(Message, frozen=True, array_like=True, tag=True):
    """A placeholder message for a block that a replica has created but not yet sent.

    It lets a run's metrics and checks record the block like any other proposal. No replica receives it.
    """

    block: Block

    def proposes(self) -> Block:
        return self.block


class TimeoutVote(Message, frozen=True, array_like=True, tag=True):
    """The signed part of a `Timeout`: the view that timed out, and the view of the sender's highest certificate."""

    view: View
    high_view: View


class TimeoutCertificate(Certificate, frozen=True, array_like=True):
    """Proof that a quorum timed out in one view (DiemBFT v4, section 3.1).

    `high_views[i]` is the view of the highest certificate that the replica `signers[i]` reported.
    """

    high_views: tuple[View, ...]

    def __post_init__(self) -> None:
        super().__post_init__()
        if len(self.signers) != len(self.high_views):
            raise ValueError("a timeout certificate needs one view per signer")

    def evidence(self) -> Iterator[Evidence]:
        for signer, high_view, signature in zip(self.signers, self.high_views, self.signatures, strict=True):
            yield signer, TimeoutVote(self.view, high_view), signature


class Timeout(Message, frozen=True, array_like=True, tag=True):
    """A replica's announcement that `view` has timed out.

    It carries the sender's latest certificates, so that a lagging peer can catch up to that view.
    """

    view: View
    high_certificate: QuorumCertificate
    timeout_certificate: TimeoutCertificate | None = None

    def statement(self) -> Message:
        return TimeoutVote(self.view, self.high_certificate.view)

    @staticmethod
    def certified(timeouts: Mapping[ReplicaId, Timeout]) -> TimeoutCertificate:
        """Build a timeout certificate from a quorum's `timeouts` for one view, which must be sorted by replica."""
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


class PeerTip(Message, frozen=True, array_like=True, tag=True):
    """The head that a replica has last `Adopted`. Its host tells a gossip peer when the two connect."""

    block: BlockId
    height: Height


class Fetch(Message, frozen=True, array_like=True, tag=True):
    """A request for a missing `block` and its ancestors above the height `above`.

    The answer is limited to about `max_bytes`.
    """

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
