"""The messages of runs with epochs or followers: wrapped protocol messages, proofs of finality, and catching up.

The *position* of a block is its number in the chain across all epochs, from 1. The *digest* at a position is a hash of
the ids of all blocks up to that position, so a signature on one digest covers the entire chain before it.

With an application, the blocks at which a new voter may take over are *checkpoints*. There the voters sign the digest
followed by a hash of the application's state.
"""

import operator
from collections.abc import Iterator
from copy import replace
from functools import cached_property, lru_cache, reduce
from hashlib import blake2b
from itertools import accumulate
from typing import Any, ClassVar, Final, cast

import msgspec

from quorbit.consensus.effects import Effect
from quorbit.consensus.membership import Membership, epoch_of, timestamp_ns
from quorbit.consensus.messages import MIN_ANSWER_BYTES, Block, Evidence, Message, Vote, nested_blocks
from quorbit.consensus.types import ReplicaId

NO_HOST: Final = ReplicaId(-1)
"""The host number of a seat that does not exist. No signature of this host is valid."""
DIGEST_BYTES: Final = 32


class InEpoch(Message, frozen=True, array_like=True, dict=True):
    """A protocol message labelled, under the signature, with its epoch, whose committee numbers its replicas."""

    # `wrapper_type` creates the subclass for one run.

    committees: ClassVar[tuple[tuple[ReplicaId, ...], ...]] = ()
    epoch: int
    message: Any

    @property
    def kind(self) -> str:
        kind: str = self.message.kind
        return kind

    @property
    def _is_relay(self) -> bool:
        is_relay: bool = self.message._is_relay
        return is_relay

    def statement(self) -> Message:
        """Return the data that the sender signs: the epoch, and the signed part of the inner protocol message."""
        return type(self)(self.epoch, self.message.statement())

    def evidence(self) -> Iterator[Evidence]:
        return iter(self._evidence)

    @cached_property
    def _evidence(self) -> tuple[Evidence, ...]:
        voters = self.committees[self.epoch] if 0 <= self.epoch < len(self.committees) else ()
        return tuple(
            (voters[seat] if 0 <= seat < len(voters) else NO_HOST, type(self)(self.epoch, statement), signature)
            for seat, statement, signature in self.message.evidence()
        )

    def proposes(self) -> Block | None:
        block: Block | None = self.message.proposes()
        return block

    @property
    def payload_bytes(self) -> int:
        size_bytes: int = self.message.payload_bytes
        return size_bytes

    @cached_property
    def unwrapped(self) -> Message:
        """The inner protocol message, with this wrapper's signature copied into it."""
        # All receivers in one process share the result.
        message: Message = replace(self.message, signature=self.signature)
        return message

    @cached_property
    def newest_ns(self) -> float:
        """The latest timestamp among the blocks in this message, or 0 if it has no blocks.

        A block from a different epoch than the message counts as infinitely late.
        """
        if type(self.message) is Vote:
            return 0
        stamps = (
            timestamp_ns(block) if epoch_of(block) == self.epoch else float("inf")
            for block in nested_blocks(self.message)
            if block.height
        )
        return max(stamps, default=0)


class Attestation(Message, frozen=True, array_like=True, tag=True):
    """A voter's signed statement that it has committed the chain up to `position`."""

    epoch: int
    position: int
    hashes: bytes
    """The digest, followed at a checkpoint by the hash of the state."""

    @property
    def digest(self) -> bytes:
        return self.hashes[:DIGEST_BYTES]


class FinalityProof(msgspec.Struct, frozen=True, array_like=True):
    """A proof that the chain is final up to `position`: the signatures of several voters on the same chain hash.

    The signers together have more voting power than the f that may be Byzantine, so at least one is honest.
    """

    epoch: int
    position: int
    hashes: bytes
    signers: tuple[ReplicaId, ...]
    signatures: tuple[bytes, ...]

    def __post_init__(self) -> None:
        if len(self.signers) != len(self.signatures):
            raise ValueError("a proof needs one signature per signer")

    @property
    def digest(self) -> bytes:
        return self.hashes[:DIGEST_BYTES]

    @property
    def state_hash(self) -> bytes:
        """The hash of the application's state at `position`; empty unless that is a checkpoint."""
        return self.hashes[DIGEST_BYTES:]


class Proven(Message, frozen=True, array_like=True, tag=True):
    """A message that carries a proof of finality, to tell the receiver how far the sender's chain has grown."""

    proof: FinalityProof

    _is_relay = True

    @property
    def kind(self) -> str:
        return "finality_proof"

    def evidence(self) -> Iterator[Evidence]:
        proof = self.proof
        attestation = Attestation(proof.epoch, proof.position, proof.hashes)
        for signer, signature in zip(proof.signers, proof.signatures, strict=True):
            yield signer, attestation, signature


class FinalBlocks(Proven, frozen=True, array_like=True, tag=True, dict=True):
    """Consecutive committed blocks of one epoch, oldest first, with a proof of finality for the last one."""

    before: bytes
    """The digest of the chain before the first block."""
    blocks: tuple[Block, ...]
    more: bool = False
    """True if the sender has further proven blocks."""

    _is_relay = True

    @property
    def kind(self) -> str:
        return "final_blocks"

    @property
    def payload_bytes(self) -> int:
        return sum(block.payload.size_bytes for block in self.blocks)

    @cached_property
    def digests(self) -> tuple[bytes, ...]:
        """One running hash per block in this message. Each hash covers that block and the whole chain before it.

        The tuple is empty if the blocks do not match the message's proof of finality.
        """
        digests = chain_digests(self.before, self.blocks)
        return digests if digests[-1:] == (self.proof.digest,) else ()

    @cached_property
    def follower_effects(self) -> list[Effect]:
        """A cache of the effects with which a follower commits this message's only block; empty until one has."""
        return []


class BlockRange(Proven, frozen=True, array_like=True, tag=True):
    """The newest of the requested blocks, oldest first, if they do not all fit into one answer.

    The blocks end at the proof of finality, or where the receiver has asked them to end.
    """

    before: bytes
    """The digest of the chain before the first block."""
    blocks: tuple[Block, ...]

    _is_relay = True

    @property
    def kind(self) -> str:
        return "final_blocks"

    @property
    def payload_bytes(self) -> int:
        return sum(block.payload.size_bytes for block in self.blocks)


class StateSnapshot(FinalBlocks, frozen=True, array_like=True, tag=True, dict=True):
    """A message with the state after one final block, which lets the receiver skip all earlier blocks.

    If `more` is True, it has only the first part of the state.
    """

    state_bytes: int = 0
    """The size of this part of the state on the modelled network."""
    state: bytes = b""
    """This part of the application's encoded state; empty without an application."""

    _is_relay = True

    @property
    def kind(self) -> str:
        return "state_snapshot"

    @property
    def payload_bytes(self) -> int:
        return self.state_bytes - len(self.state)  # the encoded message already counts `state`


class StatePart(Message, frozen=True, array_like=True, tag=True):
    """A further part of the state at `position`. `offset` and `state_bytes` count bytes on the modelled network."""

    position: int
    offset: int
    more: bool
    state_bytes: int
    state: bytes

    @property
    def kind(self) -> str:
        return "state_snapshot"

    @property
    def payload_bytes(self) -> int:
        return self.state_bytes - len(self.state)


class SyncRequest(Message, frozen=True, array_like=True, tag=True):
    """A host's request for help in catching up. The host's final chain ends at `position`.

    `wants` is one of:

    - "blocks": send the later blocks, and keep sending new ones.
    - "overdue": like "blocks", but only if the host should have received those blocks long ago.
    - "proof": send the newest proof of finality.
    - "state": send a state snapshot.
    - "part": send the next part of the snapshot at `position`, of which the host has the bytes `until` an offset.
    - "nothing": stop sending new blocks.
    """

    position: int
    wants: str
    max_bytes: int = MIN_ANSWER_BYTES
    """Limit on the size of the blocks in the answer. A single block may exceed it."""
    until: int = 0
    """The position of the newest block that the host lacks, if it has collected the following ones; otherwise 0."""

    @property
    def kind(self) -> str:
        return "sync_request"


def extend_digest(digest: bytes, block: Block) -> bytes:
    """Return the hash of a chain after `block` is appended. `digest` is the hash of the chain before that."""
    return blake2b(digest + block.id, digest_size=DIGEST_BYTES).digest()


def chain_digests(before: bytes, blocks: tuple[Block, ...]) -> tuple[bytes, ...]:
    """Return the hash of a chain after each of `blocks`. `before` is its hash before the first of them."""
    return tuple(accumulate(blocks, extend_digest, initial=before))[1:]


@lru_cache(maxsize=8)  # bounded, because each run of a study has new classes of the user's
def wrapper_type(inner: tuple[type[Message], ...], committees: tuple[tuple[ReplicaId, ...], ...]) -> type[InEpoch]:
    """Create the message class that labels a protocol's messages with their epoch."""
    wrapper: Any = msgspec.defstruct(
        "InEpoch",
        [("message", reduce(operator.or_, inner))],
        bases=(InEpoch,),
        namespace={"committees": committees},
        tag="E",  # short, because every message of the protocol carries it
    )
    return cast("type[InEpoch]", wrapper)


def wire_messages(inner: tuple[type[Message], ...], membership: Membership | None) -> tuple[type[Message], ...]:
    """Return all message types that hosts send in a run, given the protocol's own message types `inner`.

    A run with epochs or followers wraps those messages, and adds types for catching up. In other runs, `membership` is
    None.
    """
    if membership is None:
        return inner
    wrapper = wrapper_type(inner, membership.committees)
    return wrapper, Attestation, Proven, FinalBlocks, BlockRange, StateSnapshot, StatePart, SyncRequest
