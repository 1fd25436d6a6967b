"""Determines which replicas may propose each block, for the validity check."""

from collections.abc import Callable, Collection, Iterator
from functools import partial

from quorbit.consensus.messages import GENESIS, Block, Message, Proposal
from quorbit.consensus.recent_voters import Elect
from quorbit.consensus.types import BlockId, ReplicaId
from quorbit.world.run_settings import Setup

ProposerRule = Callable[[Block, Message], Collection[ReplicaId]]
"""A function `(block, proposing message)` that returns the replicas allowed to propose the block. It must be called for
every proposal, in order."""


def proposer_rule(setup: Setup, epoch: int) -> ProposerRule:
    """Return the function that says which replicas may propose a block in an epoch of this run."""
    elect, in_turn = setup.config.elect, partial(setup.proposers, epoch=epoch)
    if elect is None:
        return lambda block, _: in_turn(block.view)
    return RecentVoterProposers(elect, in_turn, needs_voters=not setup.config.keeps_leader)


class RecentVoterProposers:
    """Returns the replicas that may propose a block, where each block's proposal elects the next leader."""

    # The voters come from the certificate in the previous proposal. Several replicas may be allowed, because the
    # previous leader may have sent the same block with different certificates.

    def __init__(
        self, elect: Elect, in_turn: Callable[[int], Collection[ReplicaId]], *, needs_voters: bool = True
    ) -> None:
        self._elect = elect
        self._needs_voters = needs_voters
        self._in_turn = in_turn
        self._blocks: dict[BlockId, Block] = {GENESIS.id: GENESIS}
        self._after: dict[BlockId, set[ReplicaId]] = {}

    def __call__(self, block: Block, message: Message) -> Collection[ReplicaId]:
        parent = self._blocks.get(block.parent, GENESIS)
        follows = parent.view == block.view - 1
        if isinstance(message, Proposal):
            self._blocks[block.id] = block
            after = self._after.setdefault(block.id, set())
            if (follows and message.justify.signers) or not self._needs_voters:
                after.add(self._elect(block, message.justify.signers, self._ancestors(block)))
            else:
                after.update(self._in_turn(block.view + 1))
        return self._after[parent.id] if follows and parent is not GENESIS else self._in_turn(block.view)

    def _ancestors(self, block: Block) -> Iterator[Block]:
        while (parent := self._blocks.get(block.parent, GENESIS)) is not GENESIS:
            yield parent
            block = parent
