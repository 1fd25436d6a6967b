"""Leaders among recent voters: Carousel (Cohen et al., "Be Aware of Your Leaders", FC 2022, arXiv 2110.00960).

A replica whose vote is in a new certificate is alive, so the next leader is drawn from those voters. The last f
distinct proposers are excluded: otherwise a few could hand the lead to each other for ever. After a timeout, or before
the first votes, leaders rotate round robin.

Deviations:

- The paper draws from the certificate that the newest committed block carries. Here it is the one that the newest
  proposed block carries: it is more recent, and that block's voters must know the next leader to send it their votes.
- That certificate travels beside the block and is not part of it. Replicas have different ones if a Byzantine leader
  shows several, and none if a proposal was lost. They then disagree about a leader, which may cost a view and never
  safety: a replica votes only for the leader that follows from its own copy of the certificate.
- Where replicas have different stakes, f counts votes, and a replica with more of them is drawn more often.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterable
from functools import lru_cache
from itertools import accumulate, chain
from random import Random

from quorbit.consensus.bounded_dict import BoundedDict
from quorbit.consensus.messages import Block
from quorbit.consensus.types import BlockId, Committee, ReplicaId

Elect = Callable[[Block, tuple[ReplicaId, ...], Iterable[Block]], ReplicaId]
"""`elect(block, voters, ancestors)` returns the leader of the view after the block's.

`voters` are the signers of the certificate that the block carries. `ancestors` are the block's, newest first.
"""

_CACHE_SIZE = 64
"""Size of the cache of elected leaders. It can be small, because all replicas of a process ask about the same
blocks."""


def same_leader(block: Block, voters: tuple[ReplicaId, ...], ancestors: Iterable[Block]) -> ReplicaId:
    """Elect the block's proposer again, as the pacemaker of libhotstuff does until a timeout."""
    return block.proposer


@lru_cache(maxsize=4)
def among_recent_voters(committee: Committee, first: int = 0) -> Elect:
    """Return a function that draws the next leader at random from the signers of a recent certificate.

    Replicas that proposed recently are excluded. `first` is an offset to the random seed.
    """
    known: BoundedDict[tuple[BlockId, tuple[ReplicaId, ...]], ReplicaId] = BoundedDict(_CACHE_SIZE)

    def elect(block: Block, voters: tuple[ReplicaId, ...], ancestors: Iterable[Block]) -> ReplicaId:
        leader = known.get((block.id, voters))
        if leader is None:
            led = _recent_proposers(committee, (each.proposer for each in chain((block,), ancestors)))
            # With a quorum smaller than is safe, there may be no other voters.
            candidates = [voter for voter in voters if voter not in led] or voters
            ends = [*accumulate(committee.votes((each,)) for each in candidates)]
            at = Random(block.view + 1 + first).random() * ends[-1]
            leader = known.keep((block.id, voters), candidates[bisect_right(ends, at)])
        return leader

    return elect


def _recent_proposers(committee: Committee, proposers: Iterable[ReplicaId]) -> set[ReplicaId]:
    """Return the replicas that proposed the latest blocks, up to f of them (the number of tolerated faults).

    `proposers` lists each block's proposer, newest block first. With unequal stakes, f limits their total stake
    instead.
    """
    found: set[ReplicaId] = set()
    votes = 0
    for proposer in proposers:
        if proposer not in found:
            votes += committee.votes((proposer,))
            if votes > committee.f:
                break
            found.add(proposer)
    return found
