"""Gasper's messages. Each names the signatures inside it, so the receiving host verifies all votes and blocks."""

from collections.abc import Iterator, Sequence
from functools import lru_cache

import msgspec

from quorbit.consensus.checkpoints import Attestation
from quorbit.consensus.messages import Ancestors, Block, Evidence, Message, body_of
from quorbit.consensus.types import ReplicaId


class SignedVotes(msgspec.Struct, frozen=True, array_like=True):
    """The signatures of several hosts for one `vote`. Each host signs for its validators on that slot's committee."""

    vote: Attestation
    signers: tuple[ReplicaId, ...]
    signatures: tuple[bytes, ...]

    def __post_init__(self) -> None:
        if len(self.signers) != len(self.signatures) or self.vote.signature:
            raise ValueError("votes need one signature per signer, and none in the vote itself")

    def evidence(self) -> Iterator[Evidence]:
        for signer, signature in zip(self.signers, self.signatures, strict=True):
            yield signer, self.vote, signature


_DECODER = msgspec.msgpack.Decoder(tuple[SignedVotes, ...])


def encode_votes(votes: Sequence[SignedVotes]) -> bytes:
    return msgspec.msgpack.encode(votes)


@lru_cache(maxsize=256)  # all hosts of a process receive the same bodies
def decode_votes(body: bytes) -> tuple[SignedVotes, ...] | None:
    """Return the votes in a block's body, or None if it is malformed."""
    try:
        return _DECODER.decode(body) if body else ()
    except msgspec.DecodeError, UnicodeDecodeError:
        return None


class BeaconBlock(Message, frozen=True, array_like=True, tag=True):
    """A proposer's block for the slot `block.view`. Its body holds votes of earlier slots."""

    block: Block

    @property
    def kind(self) -> str:
        return "proposal"

    def proposes(self) -> Block:
        return self.block

    def evidence(self) -> Iterator[Evidence]:
        for votes in decode_votes(body_of(self.block)) or ():
            yield from votes.evidence()


class Aggregates(Message, frozen=True, array_like=True, tag=True):
    """The votes that an aggregator has collected in one slot."""

    collected: tuple[SignedVotes, ...]

    def evidence(self) -> Iterator[Evidence]:
        for votes in self.collected:
            yield from votes.evidence()


class SignedAncestors(Ancestors, frozen=True, array_like=True, tag=True):
    """The answer to a `Fetch`, with the signature of each block's proposer."""

    proposer_signatures: tuple[bytes, ...]

    @property
    def kind(self) -> str:
        return "ancestors"

    def evidence(self) -> Iterator[Evidence]:
        # The replica rejects an answer that has too few signatures.
        for block, signature in zip(self.blocks, self.proposer_signatures, strict=False):
            proposal = BeaconBlock(block)
            yield block.proposer, proposal, signature
            yield from proposal.evidence()
