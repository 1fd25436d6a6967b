"""Follows the chain where Byzantine voters alone can prove a block final, as a single one can under Raft.

Byzantine hosts report no commits. But their proof lets hosts follow the chain, and start the next epoch, before any
honest voter has committed the block. The checks and the metrics must know the chain by then.
"""

from collections import defaultdict
from collections.abc import Sequence

from quorbit.checks.chain_of_epochs import OneChain
from quorbit.consensus.epochs.messages import Attestation, extend_digest
from quorbit.consensus.membership import Membership, epoch_of
from quorbit.consensus.messages import GENESIS, Block, Message
from quorbit.consensus.types import BlockId, Committee, ReplicaId
from quorbit.network.arrays import IntArray
from quorbit.node.trace_observers import Observer
from quorbit.node.wire import Envelope


def can_attackers_prove(membership: Membership, committee: Committee, honest: frozenset[int]) -> bool:
    """Return True if the Byzantine voters of any epoch have more than f votes."""
    return any(
        committee.votes([seat for host, seat in seats.items() if host not in honest]) > committee.f
        for seats in membership.seats
    )


class AttackersProofs(Observer):
    """An observer that adds a block and its ancestors to `chain`, once Byzantine voters have attested it enough."""

    def __init__(
        self,
        membership: Membership,
        committee: Committee,
        honest: frozenset[int],
        chain: OneChain,
        others: Sequence[Observer],
    ) -> None:
        """Create the observer. The `others` count the chain's positions too, and get such blocks as commits."""
        self._membership, self._committee, self._honest, self._chain = membership, committee, honest, chain
        self._others = others
        self._digests: dict[BlockId, bytes] = {GENESIS.id: b""}
        """For each proposed block, the digest of the chain that would end with it."""
        self._blocks: dict[bytes, Block] = {}
        """The proposed blocks, by that digest."""
        self._signers: defaultdict[bytes, set[ReplicaId]] = defaultdict(set)
        """The seats of the Byzantine voters that have attested each digest."""

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        if (before := self._digests.get(self._parent_of(block))) is not None:
            digest = self._digests[block.id] = extend_digest(before, block)
            self._blocks[digest] = block

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        attestation, sender = envelope.message, envelope.sender
        if type(attestation) is not Attestation or sender in self._honest:
            return
        block = self._blocks.get(attestation.digest)
        if block is None or (seat := self._membership.seats[epoch_of(block)].get(sender)) is None:
            return
        signers = self._signers[attestation.digest]
        signers.add(seat)
        if self._committee.votes(signers) > self._committee.f:
            for each in self._branch_to(block):
                self._chain.extend(now_ns, sender, each)
                for other in self._others:
                    other.committed(now_ns, sender, each)

    def _parent_of(self, block: Block) -> BlockId:
        """Return the block before `block` in the whole chain. For an epoch's first, it is the previous epoch's last."""
        epoch, anchors = epoch_of(block), self._chain.anchors
        return anchors[epoch][1].id if block.parent == GENESIS.id and 0 <= epoch < len(anchors) else block.parent

    def _branch_to(self, block: Block) -> list[Block]:
        """Return the blocks after the chain's tip, up to `block`; none if `block` does not descend from that tip."""
        branch, current = [], block.id
        while not self._chain.has(current):
            branch.append(self._blocks[self._digests[current]])
            current = self._parent_of(branch[-1])
        return branch[::-1] if current == self._chain.tip else []
