"""The checks that step scripts have in addition to those of every run."""

from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from quorbit.checks.invariants import Check
from quorbit.consensus.messages import GENESIS, Block, Message
from quorbit.consensus.types import BlockId, ReplicaId, View

FAR_VIEWS: Final = 1000
"""Honest replicas do not advance by this many views in one run."""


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


class LaterViews(Check):
    """Checks that the Byzantine replica's messages for later views move no honest replica.

    No replica may leave its view when it receives one. Once honest replicas time out, such a message may rightly count
    as one more timeout. So for a view that is `FAR_VIEWS` ahead, the rule is only that no replica ever gets there.
    """

    name = "later views"

    def __init__(self, name_of: Callable[[View], str]) -> None:
        super().__init__()
        self._name_of = name_of
        self._far: set[int] = set()
        self._arriving: View | None = None

    @contextmanager
    def arrival(self, view: View, ahead: int) -> Iterator[None]:
        """Watch the delivery of a message for `view`, which is `ahead` views later than the true message's."""
        if ahead >= FAR_VIEWS:
            self._far.add(view)
        else:
            self._arriving = view
        yield
        self._arriving = None

    def entered(self, now_ns: int, replica: ReplicaId, view: View, timed_out: bool) -> None:
        # A replica that times out in a view enters the next one.
        claimed = next((each for each in (view, View(view - 1)) if each in self._far), self._arriving)
        if claimed is not None:
            cause = f"the Byzantine replica had sent a message for {self._name_of(claimed)}"
            self.violate(f"replica {replica} entered {self._name_of(view)} after {cause}", now_ns, [replica], [])


class NothingFinal(Check):
    """Checks that nothing is committed, in a run in which fewer replicas than a quorum take part."""

    name = "quorum"

    def __init__(self, present: int, n: int, quorum: int) -> None:
        super().__init__()
        self._although = f"only {present} of {n} replicas take part, and a quorum is {quorum}"

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self.violate(f"replica {replica} committed a block, although {self._although}", now_ns, [replica], [block.id])
