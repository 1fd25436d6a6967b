"""The messages of Mysticeti: vertices, and the requests and answers that fetch them."""

from collections.abc import Iterator
from functools import cached_property
from hashlib import blake2b
from typing import NamedTuple

import msgspec

from quorbit.consensus.messages import Block, CastVote, Evidence, Message
from quorbit.consensus.types import BlockId, ReplicaId, View

VertexId = bytes
_encode = msgspec.msgpack.Encoder().encode


class Reference(msgspec.Struct, frozen=True, array_like=True):
    """A reference to a vertex: its round, its author and its hash."""

    round: View
    author: ReplicaId
    vertex: VertexId


class Outline(NamedTuple):
    """What a replica needs to know of a vertex's references before it has the vertices that they name."""

    well_formed: bool
    """True if all are to earlier rounds, and no two to the same author and round."""
    highest_author: int
    of_last_round: int
    """The number of references to the previous round."""


class Vertex(Message, frozen=True, array_like=True, tag=True, dict=True):
    """A node of the DAG: one replica's block for one round, with references to earlier vertices.

    The first reference is to the author's own previous vertex, whose block is this block's parent.
    """

    # The blocks therefore form n parallel chains.

    block: Block
    references: tuple[Reference, ...]

    def proposes(self) -> Block:
        return self.block

    def votes(self) -> Iterator[CastVote]:
        """Report this vertex as its author's vote, so that two in one round count as a double vote."""
        yield "vertex", self.block.view, self.block.height, BlockId(self.name.vertex)

    @cached_property
    def name(self) -> Reference:
        """The (round, author, hash) by which other vertices refer to this one."""
        digest = blake2b(_encode((self.block, self.references)), digest_size=32).digest()
        return Reference(self.block.view, self.block.proposer, digest)

    @cached_property
    def referenced(self) -> tuple[VertexId, ...]:
        """The ids in `references`. Every replica reads them several times, which sets and `map` do fastest."""
        return tuple(each.vertex for each in self.references)

    @cached_property
    def outline(self) -> Outline:
        """A summary of the references that does not depend on a committee, so that all replicas can share it."""
        number, references = self.block.view, self.references
        distinct = len({(each.round, each.author) for each in references}) == len(references)
        earlier = all(each.round < number and each.author >= 0 for each in references)
        return Outline(
            well_formed=number >= 1 and distinct and earlier,
            highest_author=max((each.author for each in references), default=0),
            of_last_round=sum(each.round == number - 1 for each in references),
        )


class FetchVertices(Message, frozen=True, array_like=True, tag=True):
    """A request for missing DAG vertices, listed by id.

    It also asks for the same authors' earlier vertices, back to but not including round `above`.
    """

    vertices: tuple[VertexId, ...]
    above: View


class FetchRounds(Message, frozen=True, array_like=True, tag=True):
    """A request for whole rounds of DAG vertices, sent by a replica that is far behind.

    For each author, `gaps` has a pair (a, b) that asks for the rounds after a and before b. `max_bytes` roughly limits
    the size of the answer.
    """

    gaps: tuple[tuple[View, View], ...]
    max_bytes: int


class Vertices(Message, frozen=True, array_like=True, tag=True):
    """The answer to a `FetchVertices` or `FetchRounds`, earliest rounds first; each vertex is signed by its author."""

    vertices: tuple[Vertex, ...]
    of_rounds: bool = False
    """True if it answers a `FetchRounds`."""

    def evidence(self) -> Iterator[Evidence]:
        for vertex in self.vertices:
            yield vertex.block.proposer, vertex.statement(), vertex.signature

    @property
    def blocks(self) -> tuple[Block, ...]:
        return tuple(vertex.block for vertex in self.vertices)

    @property
    def payload_bytes(self) -> int:
        return sum(vertex.payload_bytes for vertex in self.vertices)

    @property
    def payload_count(self) -> int:
        return sum(vertex.block.payload.count for vertex in self.vertices)
