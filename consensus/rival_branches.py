"""The block tree of a miner. Its commits are reversible, so a branch that contradicts them can still win.

A miner that had dropped such a branch would have to fetch it again whenever it grew. No depth is safe, because miners
that are cut off go on mining for hours. So rival blocks are limited by their amount, not by their depth. Each miner
has a quota in proportion to its hash power, and its lowest blocks go first. A flood of blocks that nobody has mined
therefore displaces only the blocks in the same miner's name, and what was built on them.
"""

from collections import Counter
from collections.abc import Callable
from typing import Final

from quorbit.consensus.blocktree import BlockTree, FinalChain
from quorbit.consensus.messages import GENESIS, Block, Payload, body_of, content_of
from quorbit.consensus.types import BlockId, Height, ReplicaId

RIVAL_LIMIT = 8192
"""The rival blocks that are kept of all miners together. A branch thus lasts at least about so many block intervals."""
SPARE_BLOCKS = 32
"""What is added to each quota, because a small miner may find several times its share of the blocks."""
BYTES_PER_BLOCK: Final = 64_000
"""A block counts once more for each such amount of data that it really carries. An honest one has only a size."""


def rival_quota(share: float) -> int:
    """Return the number of rival blocks that are kept of a miner with this `share` of the hash power."""
    return SPARE_BLOCKS + int(share * RIVAL_LIMIT)


def _cost(block: Block) -> int:
    if type(block.payload) is Payload:
        return 1
    return 1 + (len(body_of(block)) + sum(map(len, content_of(block.payload).transactions))) // BYTES_PER_BLOCK


class RivalTree(BlockTree):
    """A block tree that keeps the branches which contradict its final chain, within each miner's quota."""

    def __init__(self, final_chain: Callable[[], FinalChain] = list) -> None:
        super().__init__(final_chain)
        self._aside: dict[BlockId, Block] = {}
        """The blocks that `prune` has set aside, so that scans of the open blocks stay short."""
        self._newest = GENESIS
        self._room = SPARE_BLOCKS
        """What may still be inserted before the quotas are checked again, which takes a scan of all rivals."""

    def get(self, block_id: BlockId, height: Height) -> Block | None:
        block = BlockTree.get(self, block_id, height) or self._aside.get(block_id)
        return block if block is not None and block.height == height else None

    def insert(self, block: Block) -> bool:
        inserted = BlockTree.insert(self, block)
        if inserted:
            self._newest = block
            self._room -= _cost(block)
        return inserted

    def prune(self, up_to: int) -> None:
        """Set aside the forks that other trees drop. They stay in the tree."""
        before = self._open
        super().prune(up_to)
        self._aside |= {name: each for name, each in before.items() if not (name in self._open or self.is_final(each))}

    def enforce_quotas(self, tip: Block, quota_of: Callable[[ReplicaId], int]) -> None:
        """Now and then, drop each miner's lowest rival blocks beyond its quota, and their descendants.

        The ancestors of `tip` and of the newest block are kept, because a longer chain may still be arriving.
        """
        if self._room > 0:
            return
        needed = self._above_final_chain(tip) | self._above_final_chain(self._newest)
        others = (each for name, each in (self._aside | self._open).items() if name not in needed)
        rivals = sorted((each for each in others if not self.is_final(each)), key=lambda each: each.height)
        used = Counter[ReplicaId]()
        dropped: set[BlockId] = set()
        for block in reversed(rivals):
            used[block.proposer] += _cost(block)
            if used[block.proposer] > quota_of(block.proposer):
                dropped.add(block.id)
        kept = len(needed)
        for block in rivals:
            if block.id in dropped or block.parent in dropped:
                dropped.add(block.id)
            else:
                kept += _cost(block)
        self._open = {name: each for name, each in self._open.items() if name not in dropped}
        self._aside = {name: each for name, each in self._aside.items() if not (name in dropped or self.is_final(each))}
        self._room = 4 * SPARE_BLOCKS + kept // 2

    def _above_final_chain(self, block: Block) -> set[BlockId]:
        """Return the ids of `block` and of its ancestors that are not final."""
        names = set()
        while not self.is_final(block):
            names.add(block.id)
            block = self.parent(block)
        return names
