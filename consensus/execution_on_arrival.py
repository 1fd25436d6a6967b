"""Makes a replica execute each block of another proposer before the block joins its tree.

Until then the replica does not build on the block, vote for it or serve it. It goes on handling messages and timers,
and its host has already relayed the block.

The wait is in the replica, and not in front of it, because only the replica knows whether it has a block's parent. So
parents are executed first, and each block once, in whichever messages it came. A block that waits is not fetched again.
A proposer executes its own block while it builds it, for which the protocols have parameters.
"""

from collections.abc import Callable
from functools import lru_cache

import msgspec

from quorbit.consensus.chain import ChainReplica, _Missing, blocks_in
from quorbit.consensus.effects import Execute, Persist
from quorbit.consensus.fetcher import Fetcher
from quorbit.consensus.messages import Block
from quorbit.consensus.replica import Recovered, Replica, Seat
from quorbit.consensus.types import Height, ReplicaId
lazy from quorbit.consensus.protocols.gasper import Gasper
lazy from quorbit.consensus.protocols.longest_chain import LongestChain


class ExecutionMark(msgspec.Struct, frozen=True):
    """Whether a stored block has been executed. Fetched blocks are stored before that."""

    done: bool


def can_execute_on_arrival(protocol: type[Replica]) -> bool:
    """Return True if `protocol` acts on a block only in `on_held`. Others expect it in the tree right after `hold`."""
    return issubclass(protocol, LongestChain | Gasper)


@lru_cache(maxsize=8)  # bounded, because each run of a study has new classes of the user's
def executing_on_arrival(protocol: type[Replica]) -> type[ExecutesOnArrival]:
    """Return a subclass of `protocol` that executes blocks first. Other runs thus pay nothing for the option."""
    return type(protocol.__name__, (ExecutesOnArrival, protocol), {"__module__": protocol.__module__})


class ExecutesOnArrival(ChainReplica):
    """A mixin that postpones a protocol's `hold` until the host has executed the block."""

    def __init__(self, seat: Seat, executing_ns: Callable[[int], int]) -> None:
        """Create the replica. `executing_ns(transactions)` is the time that its host takes for a block."""
        # The names are mangled, because a user's variant shares this object.
        self.__executing_ns = executing_ns
        self.__queued: dict[str, Block] = {}
        """The blocks that the host is to execute, by the name of their timer."""
        super().__init__(seat)

    def hold(self, block: Block) -> None:
        if self.__parent_of(block) is None or self.tree.get(block.id, block.height) is not None:
            super().hold(block)  # which ignores it
        elif self.__cost_ns(block):
            self.__queue(block)
        else:
            self.__hold_executed(block)

    def on_timer(self, timer: str) -> None:
        super().on_timer(timer)  # also after an execution, since Gasper reads its clock there
        if (block := self.__queued.pop(timer, None)) is None:
            return
        if self.__parent_of(block) is None:
            # The branch has left the tree meanwhile. If its orphans stayed, nothing would fetch it again.
            self._forget_missing(block.id)
        else:
            self.emit(Persist(_name_of(block), ExecutionMark(done=True)))
            self.__hold_executed(block)

    def recover_tree(self, recovered: Recovered) -> None:
        """Rebuild the tree from the executed blocks, and resume the execution of the other stored ones."""
        undone = ExecutionMark(done=False)
        waiting = {block.id: block for block in blocks_in(recovered) if recovered.get(_name_of(block)) == undone}
        super().recover_tree({key: value for key, value in recovered.items() if key not in waiting})
        for block in sorted(waiting.values(), key=lambda block: block.height):
            if self.__parent_of(block) is not None:
                self.__queue_if_valid(block)
            elif block.height > self.tree.final.height:
                self.want(block.id, block.height, self.me)
                super()._keep_orphan(self.me, block)

    def _keep_orphan(self, sender: ReplicaId, block: Block) -> None:
        # A block whose branch was dropped from the tree is executed anew if it is fetched again.
        if self.__cost_ns(block):
            self.emit(Persist(_name_of(block), ExecutionMark(done=False)))
        super()._keep_orphan(sender, block)

    def __cost_ns(self, block: Block) -> int:
        return 0 if block.proposer == self.me else self.__executing_ns(max(0, block.payload.count))

    def __parent_of(self, block: Block) -> Block | None:
        return self.tree.get(block.parent, Height(block.height - 1))

    def __queue(self, block: Block) -> None:
        timer = _name_of(block)
        # Messages and children wait for an orphan as for a missing block, but no peer is asked for it.
        if block.id not in self._orphans:
            unasked = _Missing({self.me: block.height}, Fetcher.among(self._seat, self.me, self.now_ns))
            self._orphans[block.id] = self._missing.pop(block.id, unasked)
        if timer not in self.__queued:
            self.__queued[timer] = block
            self.emit(Execute(timer, self.__cost_ns(block)))

    def __queue_if_valid(self, block: Block) -> None:
        parent = self.__parent_of(block)
        if parent is not None and self.has_valid_payload(block, parent):
            self.__queue(block)

    def __hold_executed(self, block: Block) -> None:
        unexecuted = self.__detach_unexecuted(block)
        super().hold(block)
        for descendant in unexecuted:
            self.__queue_if_valid(descendant)

    def __detach_unexecuted(self, block: Block) -> list[Block]:
        """Remove and return the nearest waiting descendants that take time, since `hold` would insert them at once."""
        detached: list[Block] = []
        free = [block]
        while free:
            name = free.pop().id
            if (awaited := self._missing.get(name) or self._orphans.get(name)) is not None:
                detached += [child for child in awaited.children if self.__cost_ns(child)]
                awaited.children = [child for child in awaited.children if not self.__cost_ns(child)]
                free += awaited.children
        return detached


def _name_of(block: Block) -> str:
    """Return the name of a block's timer, which is also the key of its `ExecutionMark`."""
    return f"execution/{block.id.hex()}"
