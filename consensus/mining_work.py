"""Tells when a miner found a block, and on which parent, although a busy CPU fires the mining timer late.

By the time that the timer fires, the replica has handled every block that was in its CPU's queue. The mining hardware
knew none of them before its check had ended.
"""

from collections import deque

from quorbit.consensus.messages import GENESIS, Block


class MiningWork:
    """The recent past of one miner, back to the time at which it finds its next block."""

    def __init__(self) -> None:
        self.instant_ns: int | None = None
        """The drawn time for which the mining timer is set; None without hash power."""
        self._latest = GENESIS
        """The last block that the miner sent as soon as its timer fired."""
        self._found_ns = 0
        self._mined_ns = 0
        self._signing_ns = 0
        """How long the host took to sign and hash `_latest`."""
        self._signed = GENESIS
        self._signed_ns = 0
        self._replaced_tips: deque[tuple[int, Block]] = deque()
        """The tips that were replaced after `instant_ns`, each with the time of that."""

    def note_replaced_tip(self, tip: Block, now_ns: int) -> None:
        if self.instant_ns is not None and now_ns > self.instant_ns:
            self._replaced_tips.append((now_ns, tip))

    def note_mined(self, block: Block, found_ns: int, now_ns: int) -> None:
        self._latest = block
        self._found_ns = found_ns
        self._mined_ns = now_ns

    def note_signed(self, block: Block, now_ns: int) -> None:
        """Note that the host has returned the miner's own copy of `block`."""
        self._signed = block
        self._signed_ns = now_ns
        if block.id == self._latest.id:
            self._signing_ns = now_ns - self._mined_ns

    def has_waited(self, block: Block) -> bool:
        """Return True if `block` is the miner's latest, and was found while the CPU was busy."""
        return block.id == self._latest.id and self._found_ns < self._mined_ns

    def found_ns(self, now_ns: int) -> int:
        """Return when the mining timer, which fires at `now_ns`, would have fired on an idle CPU."""
        if self.instant_ns is None:
            return now_ns
        # The host starts the timer after it has signed the previous block. That shifts all mining times alike, so
        # they remain a Poisson process.
        due_ns = self.instant_ns + self._signing_ns
        due_ns = max(due_ns, self._found_ns)  # a smaller block shifts less, but must not reorder them
        return min(due_ns, now_ns)

    def parent_at(self, found_ns: int, tip: Block) -> Block:
        """Return the block that the miner was extending at `found_ns`. `tip` is its tip now."""
        replaced = self._replaced_tips
        while replaced and replaced[0][0] <= found_ns:
            replaced.popleft()
        parent = replaced[0][1] if replaced else tip
        if self._signed_ns > found_ns and self._signed.height >= parent.height:
            return self._signed  # a miner builds on its own block at once
        return parent
