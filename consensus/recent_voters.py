"""Leaders among recent voters: Carousel (Cohen et al., "Be Aware of Your Leaders", FC 2022, arXiv 2110.00960).

A replica whose vote is in a new certificate is awake, so the next leader is drawn from those voters. The proposers of
the last blocks, f replicas, are left out: otherwise a few could hand the lead to each other for ever. Where a view was
given up, or nobody has voted yet, replicas take turns.

Deviations:

- The paper draws from the certificate under the newest committed block. Here it is the one under the newest block of
  all: it is more recent, and votes for that block need to know the next leader, to whom they go.
- That certificate travels beside the block and is no part of it. Replicas hold different ones if a Byzantine leader
  shows several, and none if a proposal was lost. They then disagree about a leader, which may cost a view and never
  safety: a replica votes for no leader that does not follow from the certificate that it holds.
- Where replicas have different stakes, f counts votes, and a replica with more of them is drawn more often.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable
from functools import lru_cache
from itertools import accumulate, chain
from random import Random

from quorbit.consensus.bounded import BoundedDict
from quorbit.consensus.messages import Block
from quorbit.consensus.types import BlockId, Committee, ReplicaId

Elect = Callable[[Block, tuple[ReplicaId, ...], Iterable[Block]], ReplicaId]
"""`elect(block, voters, ancestors)`: the leader of the view after the block's, if a certificate with these voters stood
under the block. The block's ancestors are given newest first."""

_REMEMBERED = 64
"""Number of draws that are remembered: all replicas of a process ask for the same one, and for few others beside it."""


@lru_cache(maxsize=4)
def among_recent_voters(committee: Committee, first: int = 0) -> Elect:
    """The rule of one run; `first` numbers of the draw are left out at the beginning."""
    known: BoundedDict[tuple[BlockId, tuple[ReplicaId, ...]], ReplicaId] = BoundedDict(_REMEMBERED)

    def elect(block: Block, voters: tuple[ReplicaId, ...], ancestors: Iterable[Block]) -> ReplicaId:
        leader = known.get((block.id, voters))
        if leader is None:
            led = _last(committee, (each.proposer for each in chain((block,), ancestors)))
            # With a quorum smaller than is safe, there may be no other voters.
            candidates = [voter for voter in voters if voter not in led] or voters
            ends = [*accumulate(committee.votes((each,)) for each in candidates)]
            at = Random(block.view + 1 + first).random() * ends[-1]
            leader = known.keep((block.id, voters), candidates[bisect_right(ends, at)])
        return leader

    return elect


def _last(committee: Committee, proposers: Iterable[ReplicaId]) -> set[ReplicaId]:
    """The first of these proposers, as many as have f votes at most."""
    found: set[ReplicaId] = set()
    votes = 0
    for proposer in proposers:
        if proposer not in found:
            votes += committee.votes((proposer,))
            if votes > committee.f:
                break
            found.add(proposer)
    return found
