"""Converts between the messages of the JSON line format and the messages that hosts sign and send."""

from collections.abc import Iterator, Mapping
from typing import Final

from quorbit.consensus.messages import (
    Ancestors,
    Block,
    CastVote,
    Certificate,
    Fetch,
    Message,
    Proposal,
    QuorumCertificate,
    Timeout,
    TimeoutCertificate,
    Vote,
)
from quorbit.consensus.storage import GrowingMap, Storage
from quorbit.consensus.types import BlockId, Height, ReplicaId, View
from quorbit.node.external import lines


class Opaque(Message, frozen=True, array_like=True, tag=True):
    """A program's custom message. Quorbit does not decode `body`; other fields list its blocks and votes."""

    name: str
    body: bytes
    block: Block | None = None
    blocks: tuple[Block, ...] = ()
    cast: tuple[Vote, ...] = ()
    proofs: tuple[QuorumCertificate, ...] = ()

    @property
    def kind(self) -> str:
        return self.name

    def proposes(self) -> Block | None:
        return self.block

    def votes(self) -> Iterator[CastVote]:
        for vote in self.cast:
            yield from vote.votes()

    def certificates(self) -> Iterator[Certificate]:
        return iter(self.proofs)

    @property
    def payload_bytes(self) -> int:
        return sum(block.payload.size_bytes for block in carried_blocks(self))

    @property
    def payload_count(self) -> int:
        return sum(block.payload.count for block in carried_blocks(self))


MESSAGE_TYPES: Final[Mapping[str, type[Message]]] = {
    "proposal": Proposal,
    "vote": Vote,
    "timeout": Timeout,
    "fetch": Fetch,
    "ancestors": Ancestors,
    "own": Opaque,
}
"""The message class for each `type` of the line format."""


def carried_blocks(message: Message) -> tuple[Block, ...]:
    """Return the block that `message` proposes, if any, followed by the other blocks that it carries."""
    proposed, others = message.proposes(), getattr(message, "blocks", ())
    return others if proposed is None else (proposed, *others)


def header_of(block: Block) -> lines.BlockHeader:
    return lines.BlockHeader(
        id=block.id.hex(),
        parent=block.parent.hex(),
        height=block.height,
        view=block.view,
        proposer=block.proposer,
        transactions=block.payload.count,
    )


def to_line(message: Message) -> lines.AnyMessage:
    """Convert a received message to the JSON form that is passed to an external replica program."""
    match message:
        case Vote(phase=phase, view=view, height=height, block=name, signature=signature):
            return lines.VoteMessage(phase=phase, view=view, height=height, block_id=name.hex(), signature=signature)
        case Proposal():
            return lines.ProposalMessage(
                block=header_of(message.block),
                certificate=_vote_quorum(message.justify),
                timeout_certificate=_timeout_quorum(message.timeout_certificate),
            )
        case Timeout():
            return lines.TimeoutMessage(
                view=message.view,
                certificate=_vote_quorum(message.high_certificate),
                timeout_certificate=_timeout_quorum(message.timeout_certificate),
                signature=message.signature,
            )
        case Fetch():
            return lines.FetchMessage(block_id=message.block.hex(), height=message.height, above=message.above)
        case Ancestors():
            return lines.AncestorsMessage(blocks=tuple(map(header_of, message.blocks)))
    assert isinstance(message, Opaque), "a program's peers send no other type"
    return lines.OwnMessage(
        name=message.name,
        body=message.body,
        block=None if message.block is None else header_of(message.block),
        blocks=tuple(map(header_of, message.blocks)),
        votes=tuple(
            lines.DeclaredVote(phase=vote.phase, view=vote.view, height=vote.height, block_id=vote.block.hex())
            for vote in message.cast
        ),
        certificates=tuple(map(_vote_quorum, message.proofs)),
    )


def _vote_quorum(proof: QuorumCertificate) -> lines.VoteQuorum:
    return lines.VoteQuorum(
        phase=proof.phase,
        view=proof.view,
        height=proof.height,
        block_id=proof.block.hex(),
        signers=proof.signers,
        signatures=proof.signatures,
    )


def _timeout_quorum(proof: TimeoutCertificate | None) -> lines.TimeoutQuorum | None:
    if proof is None:
        return None
    return lines.TimeoutQuorum(
        view=proof.view, signers=proof.signers, signatures=proof.signatures, high_views=proof.high_views
    )


class LineReader:
    """Converts the JSON output of one replica in an external program into Quorbit's messages and blocks.

    Its methods raise ValueError if the output names an unknown block or replica. The error text is meant for the user.
    """

    def __init__(self, n: int, storage: Storage) -> None:
        self.blocks: GrowingMap[bytes, Block] = storage.create_map(Block)
        """The blocks that the replica has built, received or recovered, by id."""
        self._n = n

    def block(self, name: str) -> Block:
        """Return the block with the hexadecimal id `name`. Raises ValueError if the replica has none."""
        block = self.blocks.get(bytes.fromhex(name))
        if block is None:
            raise ValueError(f"this replica has not built, received or recovered a block {name[:8]!r}")
        return block

    def replica(self, number: int) -> ReplicaId:
        """Convert `number` to a replica id. Raises ValueError if the committee has no such replica."""
        if number >= self._n:
            raise ValueError(f"there is no replica {number}, only 0 to {self._n - 1}")
        return ReplicaId(number)

    def message(self, line: lines.AnyMessage) -> Message:
        """Convert a message from a program's JSON to one of Quorbit's, still unsigned."""
        match line:
            case lines.VoteMessage():
                return _vote(line)
            case lines.ProposalMessage():
                block, timeouts = self._unchanged(line.block), self._timeouts(line.timeout_certificate)
                return Proposal(block, self._votes(line.certificate), timeouts)
            case lines.TimeoutMessage():
                return Timeout(View(line.view), self._votes(line.certificate), self._timeouts(line.timeout_certificate))
            case lines.FetchMessage():
                return Fetch(BlockId(bytes.fromhex(line.block_id)), Height(line.height), Height(line.above))
            case lines.AncestorsMessage():
                return Ancestors(tuple(map(self._unchanged, line.blocks)))
        return Opaque(
            line.name,
            line.body,
            None if line.block is None else self._unchanged(line.block),
            tuple(map(self._unchanged, line.blocks)),
            tuple(map(_vote, line.votes)),
            tuple(map(self._votes, line.certificates)),
        )

    def _unchanged(self, header: lines.BlockHeader) -> Block:
        block = self.block(header.id)
        if header != header_of(block):
            raise ValueError(f"it changed a field of block {header.id[:8]}, and only the question build makes blocks")
        return block

    def _votes(self, line: lines.VoteQuorum) -> QuorumCertificate:
        signers, block = tuple(map(self.replica, line.signers)), BlockId(bytes.fromhex(line.block_id))
        return QuorumCertificate(View(line.view), signers, line.signatures, line.phase, Height(line.height), block)

    def _timeouts(self, line: lines.TimeoutQuorum | None) -> TimeoutCertificate | None:
        if line is None:
            return None
        signers = tuple(map(self.replica, line.signers))
        return TimeoutCertificate(View(line.view), signers, line.signatures, tuple(map(View, line.high_views)))


def _vote(line: lines.VoteMessage | lines.DeclaredVote) -> Vote:
    return Vote(line.phase, View(line.view), Height(line.height), BlockId(bytes.fromhex(line.block_id)))
