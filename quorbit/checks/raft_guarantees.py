"""Checks three of Raft's five guarantees (figure 3 of the Raft paper): those about elected leaders.

The other two need no check here. Log Matching holds because blocks name their parents by hash. State Machine Safety is
covered by the `Agreement` check.
"""

from quorbit.checks.invariants import Check
from quorbit.consensus.messages import GENESIS, Block, Message
from quorbit.consensus.replica import ViewNames
from quorbit.consensus.types import BlockId, ReplicaId, View


class Elections(Check):
    """Checks Raft's guarantees about leaders.

    - Election Safety: a view has at most one leader.
    - Leader Append-Only: a leader only appends to its log.
    - Leader Completeness: a leader's log has all blocks that earlier leaders committed.
    """

    name = "elections"
    subject = "proposals"

    def __init__(self, honest: frozenset[int], name_of: ViewNames) -> None:
        super().__init__()
        self._honest = honest
        self._name_of = name_of
        self._known: dict[BlockId, Block] = {GENESIS.id: GENESIS}
        self._views: dict[ReplicaId, View] = {}
        self._leaders: dict[View, ReplicaId] = {}
        self._first: dict[View, Block] = {}
        self._last: dict[View, Block] = {}
        self._final: dict[View, Block] = {}
        """For each view, the highest block that its leader was the first to commit while leading it."""
        self._committed: set[BlockId] = set()

    def entered(self, now_ns: int, replica: ReplicaId, view: View, timed_out: bool) -> None:
        self._views[replica] = view

    def proposed(self, now_ns: int, replica: ReplicaId, block: Block, message: Message) -> None:
        if block.id in self._known:
            return
        self._known[block.id] = block
        if replica not in self._honest:
            return
        self.seen += 1
        view, name = block.view, self._name_of(block.view)
        leader = self._leaders.setdefault(view, replica)
        if leader != replica:
            sentence = f"{name} has two leaders, replicas {leader} and {replica}"
            self.violate(sentence, now_ns, [leader, replica], [self._last[view].id, block.id])
            return
        last = self._last.get(view)
        self._last[view] = block
        if last is None:
            self._first[view] = block
            for earlier, final in self._final.items():
                self._compare(now_ns, earlier, final, view)
        elif block.parent != last.id:
            sentence = f"replica {replica}, the leader of {name}, has dropped height {last.height} of its own log"
            self.violate(sentence, now_ns, [replica], [last.id, block.id])

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        if block.id in self._committed:  # a former leader may fetch final blocks without learning of their term
            return
        self._committed.add(block.id)
        view = self._views.get(replica)
        if view is not None and self._leaders.get(view) == replica:
            self._final[view] = block
            for later in self._first:
                self._compare(now_ns, view, block, later)

    def _compare(self, now_ns: int, earlier: View, final: Block, later: View) -> None:
        """Check Leader Completeness: the leader of the view `later` started with `final`, committed in `earlier`."""
        if later <= earlier:
            return
        block = first = self._first[later]
        while block.height > final.height:
            block = self._known.get(block.parent, GENESIS)
        if block.id != final.id:
            leader, name = self._leaders[later], self._name_of(later)
            sentence = (
                f"replica {leader} leads {name} without height {final.height}, final since {self._name_of(earlier)}"
            )
            self.violate(sentence, now_ns, [leader], [final.id, first.id])
