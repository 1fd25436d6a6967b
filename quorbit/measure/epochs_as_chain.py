"""Presents the blocks of all epochs as one chain, so that metrics can treat it like any other."""

from collections.abc import Sequence
from typing import Final

from quorbit.consensus.membership import Membership
from quorbit.consensus.messages import GENESIS, Block, Message
from quorbit.consensus.types import BlockId, Height, ReplicaId, View
from quorbit.measure.block_log import BlockLog
from quorbit.measure.dag_as_chain import reparent
from quorbit.network.arrays import IntArray
from quorbit.node.trace_observers import Observer
from quorbit.node.wire import Envelope

VIEW_BITS: Final = 64
"""Shift that makes the views of different epochs distinct."""


class EpochInChain(Observer):
    """An observer that adds one epoch's blocks to the record of the whole run, so that all epochs form a single chain.

    Each epoch numbers its blocks from genesis. Here they are renumbered to follow the previous epoch's last block.
    """

    # Blocks proposed beyond the epoch's end get height 0, so that they count as neither final nor stale.

    def __init__(
        self, block_log: BlockLog, membership: Membership, epoch: int, anchors: Sequence[tuple[int, Block]]
    ) -> None:
        """Prepare to add the blocks of `epoch` to `block_log`, the record of the whole run.

        `anchors` has one (height, block) pair per epoch: the last block before that epoch, on which it builds.
        """
        self._block_log, self._membership, self._epoch, self._anchors = block_log, membership, epoch, anchors
        self._ending: set[BlockId] = set()
        """The blocks that would end the epoch, and their descendants."""

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        base, anchor = self._anchors[min(self._epoch, len(self._anchors) - 1)]
        discarded = block.parent in self._ending
        if discarded or self._membership.closes_epoch(block):
            self._ending.add(block.id)
        parent = anchor.id if block.parent == GENESIS.id else block.parent
        linked = reparent(block, parent, Height(0 if discarded else base + block.height))
        self._block_log.proposed(now_ns, replica, linked, message)

    def held(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self._block_log.held(now_ns, replica, block)

    def speculated(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self._block_log.speculated(now_ns, replica, block)

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self._block_log.committed(now_ns, replica, block)

    def entered(self, now_ns: int, replica: ReplicaId, view: View, timed_out: bool) -> None:
        self._block_log.entered(now_ns, replica, View(self._epoch << VIEW_BITS | view), timed_out)

    def sent(self, now_ns: int, envelope: Envelope, due_ns: IntArray, taken_ns: int) -> None:
        self._block_log.sent(now_ns, envelope, due_ns, taken_ns)
