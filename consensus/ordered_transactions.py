"""The rule by which protocols with parallel chains of blocks avoid ordering a transaction twice."""

from quorbit.consensus.messages import Block


class OrderedTransactions:
    """How far each mempool queue (lane) has been ordered.

    A valid block continues its parent, but a Byzantine replica can fork its own chain, or start it again. Several valid
    blocks then have the same transactions. All replicas order the same blocks, so they all skip the same ones.
    """

    def __init__(self) -> None:
        self._ends: dict[int, int] = {}

    def admit(self, block: Block) -> bool:
        """Record the transactions of `block` and return True, or return False if it goes back in one of its lanes.

        The caller then skips the whole block. That loses only transactions which its Byzantine author could have left
        out anyway.
        """
        ends, spans = self._ends, block.payload.lanes
        for lane, first, count in spans:
            if count and first < ends.get(lane, 0):
                return False
        for lane, first, count in spans:
            if count:
                ends[lane] = first + count
        return True
