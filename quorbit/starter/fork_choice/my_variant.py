"""MyVariant: GHOST, which at each fork follows the branch with the most blocks, stale ones included.

Sompolinsky and Zohar, "Secure High-Rate Transaction Processing in Bitcoin", FC 2015.
"""

from collections import Counter
from copy import replace

from quorbit.consensus.protocols.longest_chain import LongestChain
from quorbit.protocol import Block, BlockId, Seat


class MyVariant(LongestChain):
    facts = replace(LongestChain.facts, name="my_variant")

    def __init__(self, seat: Seat) -> None:
        super().__init__(seat)
        self.children: dict[BlockId, list[Block]] = {}

    def choose_tip(self, block: Block) -> Block:
        self.children.setdefault(block.parent, []).append(block)
        if block.parent == self.tip.id:
            return block
        # The new block can change the choice only where its branch leaves the tip's.
        ours, theirs = self.first_blocks_apart(self.tip, block)
        weights = self.count_subtrees(ours, theirs)
        if weights[theirs.id] <= weights[ours.id]:
            return self.tip
        tip = theirs
        while children := self.children_of(tip):
            tip = max(children, key=lambda child: weights[child.id])
        return tip

    def first_blocks_apart(self, one: Block, other: Block) -> tuple[Block, Block]:
        """Return the two siblings with which the branches of `one` and `other` begin."""
        one = self.tree.ancestor(one, other.height)
        other = self.tree.ancestor(other, one.height)
        while one.parent != other.parent:
            one = self.tree.parent(one)
            other = self.tree.parent(other)
        return one, other

    def count_subtrees(self, *roots: Block) -> Counter[BlockId]:
        """Return the size of the subtree of each root, and of each of their descendants."""
        blocks = list(roots)
        for block in blocks:
            blocks.extend(self.children_of(block))
        sizes = Counter[BlockId]()
        for block in reversed(blocks):
            sizes[block.id] += 1
            sizes[block.parent] += sizes[block.id]
        return sizes

    def children_of(self, block: Block) -> list[Block]:
        """Leave out what the tree has evicted, for it keeps only a few thousand stale blocks."""
        return [child for child in self.children.get(block.id, []) if self.tree.get(child.id, child.height)]
