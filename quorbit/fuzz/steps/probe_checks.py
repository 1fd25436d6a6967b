"""The checks that step scripts have in addition to those of every run."""

from __future__ import annotations

from collections import defaultdict

from quorbit.checks.invariants import Check
from quorbit.consensus.messages import GENESIS, Block, Message
from quorbit.consensus.types import BlockId, ReplicaId


class Ancestry(Check):
    """Checks that a replica holds the ancestors of each block that it adopts. Otherwise it cannot have validated it."""

    name = "ancestors"

    def __init__(self) -> None:
        super().__init__()
        self._blocks: defaultdict[ReplicaId, dict[BlockId, Block]] = defaultdict(dict)
        self._rooted: defaultdict[ReplicaId, set[BlockId]] = defaultdict(lambda: {GENESIS.id})
        """The blocks whose ancestors have been checked, by replica."""
        self._reports_held = False

    def add(self, replica: ReplicaId, block: Block) -> None:
        self._blocks[replica][block.id] = block

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        self.add(replica, block)

    def held(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self._reports_held = True
        self.add(replica, block)

    def adopted(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self.add(replica, block)
        if not self._reports_held:  # a protocol need not report what it holds
            return
        blocks, rooted = self._blocks[replica], self._rooted[replica]
        name, height = block.id, int(block.height)
        while name not in rooted:
            if name not in blocks:
                sentence = f"replica {replica} adopted height {block.height} without its ancestor at height {height}"
                self.violate(sentence, now_ns, [replica], [block.id, name])
                return
            rooted.add(name)
            name, height = blocks[name].parent, height - 1


class NothingFinal(Check):
    """Checks that nothing is committed, in a run in which fewer replicas than a quorum take part."""

    name = "quorum"

    def __init__(self, present: int, n: int, quorum: int) -> None:
        super().__init__()
        self._although = f"only {present} of {n} replicas take part, and a quorum is {quorum}"

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self.violate(f"replica {replica} committed a block, although {self._although}", now_ns, [replica], [block.id])
