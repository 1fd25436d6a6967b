"""A replica's block store: the final chain indexed by height, and the blocks above it indexed by id."""

from collections.abc import Callable, Iterator
from typing import Protocol

from quorbit.consensus.messages import GENESIS, Block
from quorbit.consensus.types import BlockId, Height


class FinalChain(Protocol):
    """The interface of a list of final blocks, indexed by height. An implementation may keep old blocks on disk."""

    def __len__(self) -> int: ...

    def __getitem__(self, height: int, /) -> Block: ...

    def append(self, block: Block, /) -> None: ...

    def pop(self) -> Block: ...


class BlockTree:
    """A tree of blocks rooted at genesis. A block is stored only if all its ancestors are.

    The final chain costs one list entry per block. Other branches are pruned once they can no longer become final, so a
    long run with many forks uses little memory.
    """

    def __init__(self, final_chain: Callable[[], FinalChain] = list) -> None:
        self._final = final_chain()
        self._final.append(GENESIS)
        self._open: dict[BlockId, Block] = {}

    @property
    def final(self) -> Block:
        """The highest final block."""
        return self._final[-1]

    def get(self, block_id: BlockId, height: Height) -> Block | None:
        """Return the block with this id and height, or None if it is not in the tree."""
        block = self._open.get(block_id)
        if block is not None:
            # A block that names its parent with a wrong height has no such parent.
            return block if block.height == height else None
        final = self._final
        return final[height] if 0 <= height < len(final) and final[height].id == block_id else None

    def open_heights(self) -> set[Height]:
        """Return the heights of the highest final block and of all blocks that are not final yet."""
        # Blocks that became final since the last `prune` count too, because they are still in `_open`.
        return {self.final.height, *(block.height for block in self._open.values())}

    def parent(self, block: Block) -> Block:
        """Return the parent of `block`. Raises `KeyError` for genesis, or if the parent is not in the tree."""
        parent = self.get(block.parent, Height(block.height - 1))
        if parent is None:
            raise KeyError(f"the parent of height {block.height} is not held")
        return parent

    def insert(self, block: Block) -> bool:
        """Add `block` to the tree. Returns False if its parent is missing or the block is already there."""
        if self.get(block.parent, Height(block.height - 1)) is None or self.get(block.id, block.height) is not None:
            return False
        self._open[block.id] = block
        return True

    def ancestors(self, block: Block, above: int) -> Iterator[Block]:
        """Yield `block` and then its ancestors, highest first, while their height exceeds `above`."""
        while block.height > above:
            yield block
            block = self.parent(block)

    def ancestor(self, block: Block, height: int) -> Block:
        """Return the ancestor of `block` at `height`, or `block` itself if it is not higher than that."""
        opened = self._open
        while block.height > height:
            parent = opened.get(block.parent)
            # Fast path for a non-final parent: longest-chain protocols walk down from every new block.
            if parent is not None and parent.height == block.height - 1:
                block = parent
            elif height >= 0 and self.is_final(block):
                return self._final[height]  # a replica that catches up asks this for thousands of old messages
            else:
                block = self.parent(block)
        return block

    def extends(self, block: Block, ancestor: Block) -> bool:
        """Return True if `ancestor` is `block` or one of its ancestors."""
        return block.height >= ancestor.height and self.ancestor(block, ancestor.height).id == ancestor.id

    def is_final(self, block: Block) -> bool:
        """Return True if `block` is on the final chain."""
        return block.height < len(self._final) and self._final[block.height].id == block.id

    def finalise(self, block: Block) -> list[Block]:
        """Make `block` and its ancestors final. Returns the newly final blocks, lowest first.

        In a longest-chain protocol, a deep reorganisation may contradict final blocks. Those blocks leave the final
        chain but stay in the tree.
        """
        if block.height == len(self._final) and block.parent == self._final[-1].id:
            self._final.append(block)
            return [block]
        fresh = []
        while not self.is_final(block):
            fresh.append(block)
            block = self.parent(block)
        fresh.reverse()
        if fresh:
            undone = [self._final.pop() for _ in range(fresh[0].height, len(self._final))]
            for block in fresh:
                self._final.append(block)
            self._open.update((block.id, block) for block in reversed(undone))
        return fresh

    def prune(self, up_to: int) -> None:
        """Drop abandoned forks: the non-final blocks at or below the height `up_to`, and their descendants."""
        kept: dict[BlockId, Block] = {}
        for block in sorted(self._open.values(), key=lambda block: block.height):
            if self.is_final(block):
                continue
            if block.parent in kept or (block.height > up_to and self._rooted(block)):
                kept[block.id] = block
        self._open = kept

    def _rooted(self, block: Block) -> bool:
        height = block.height - 1
        return height < len(self._final) and self._final[height].id == block.parent
