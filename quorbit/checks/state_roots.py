"""The check that all honest replicas' applications reach the same state."""

from quorbit.checks.invariants import Check
from quorbit.consensus.bounded_dict import BoundedDict
from quorbit.consensus.effects import Reason
from quorbit.consensus.messages import Block
from quorbit.consensus.types import BlockId, ReplicaId
from quorbit.node.trace_observers import Execution

_RESTORE = "restore() must rebuild all state, and snapshot() must save it"
_RECENT_POSITIONS = 2000


class StateRoots(Check):
    """Checks that the applications of all honest replicas have the same state hash and replies after each block.

    A replica that replays its blocks after a restart must also match its own earlier results. A replica that
    restores a snapshot must reach the state root of those that applied the blocks, at the chain's position. It must not
    reject the snapshot of an honest replica.
    """

    name = "state roots"
    subject = "comparisons of state roots"

    def __init__(self, honest: frozenset[int]) -> None:
        super().__init__()
        self._honest = honest
        self._first: dict[int, tuple[ReplicaId, Execution]] = {}
        """For each position, the first replica that reached it, and that replica's results."""
        self._lowest_difference: int | None = None
        self._positions: dict[bytes, int] = {}
        """The position of each committed block in the chain."""

    def committed(self, now_ns: int, replica: ReplicaId, block: Block) -> None:
        self._positions.setdefault(block.id, len(self._positions) + 1)

    def rejected(self, now_ns: int, replica: ReplicaId, sender: ReplicaId, reason: str) -> None:
        if reason == Reason.WRONG_STATE.name.lower() and self._honest >= {replica, sender}:
            self.seen += 1
            sentence = f"replica {replica} did not get the root of honest replica {sender} from a snapshot"
            self.violate(f"{sentence}; {_RESTORE}", now_ns, [replica, sender], ())

    def applied(self, now_ns: int, replica: ReplicaId, execution: Execution) -> None:
        if replica not in self._honest:
            return
        position = execution.position
        if execution.restored and position != (in_chain := self._positions.get(execution.block)):
            self.seen += 1
            where = "is not in the chain" if in_chain is None else f"is at position {in_chain} of the chain"
            sentence = f"replica {replica} restored a state at position {position}, but its block {where}"
            self.violate(sentence, now_ns, [replica], ())
            return
        if position not in self._first:
            self._first[position] = replica, execution
            return
        self.seen += 1
        other, expected = self._first[position]
        same_replies = _same_replies(expected, execution)
        if execution.root == expected.root and same_replies:
            return
        if self._lowest_difference is not None and position >= self._lowest_difference:
            self.broken += 1
            return
        # Later differences follow from the lowest one, so only that is described. A slow replica may reveal it last.
        self._lowest_difference, self.violations, self.first = position, [], None
        blocks = [BlockId(block) for block in dict.fromkeys((expected.block, execution.block)) if block]
        sentence = _describe_difference(other, expected, replica, execution)
        self.violate(sentence, now_ns, [*dict.fromkeys((other, replica))], blocks)


class RecentExecutions:
    """Compares honest replicas' blocks, state roots and replies while a chain is served, in bounded memory."""

    def __init__(self, honest: frozenset[int]) -> None:
        self._honest = honest
        self._first = BoundedDict[int, tuple[ReplicaId, Execution]](_RECENT_POSITIONS)

    def difference(self, replica: ReplicaId, found: Execution) -> str | None:
        """Describe how `found` differs from the first outcome at its position, or return None if it does not."""
        if replica in self._honest:
            other, expected = self._first.keep(found.position, (replica, found))
            if expected.block != found.block:
                return f"position {found.position}: replicas {other} and {replica} committed different blocks"
            if expected.root != found.root or not _same_replies(expected, found):
                return _describe_difference(other, expected, replica, found)
        return None


def _same_replies(expected: Execution, found: Execution) -> bool:
    return found.replies_hash == expected.replies_hash or found.restored or expected.restored


def _describe_difference(first: ReplicaId, expected: Execution, second: ReplicaId, found: Execution) -> str:
    """Describe how the results of the replicas `first` and `second` differ at one height, and name the cause."""
    again = "after its restart " if first == second else ""
    difference = f"replica {first} has root {_format_root(expected.root, found.root)}, {again}replica {second} has "
    difference += _format_root(found.root, expected.root)
    if expected.root == found.root:
        difference = f"replica {first} and {again}replica {second} gave different replies"
    if expected.block != found.block:
        return f"position {found.position}: {difference}, because they committed different blocks"
    where = f"position {found.position} (block {found.block.hex()[:8]})" if found.position else "before the first block"
    if found.restored:
        return f"{where}: {difference} from a snapshot; {_RESTORE}"
    return f"{where}: {difference}; the application is not deterministic"


def _format_root(root: bytes, other: bytes) -> str:
    """Format a state hash in hex. Use only 8 digits if that is enough to tell it from the `other` hash."""
    return (root.hex()[:8] if root[:4] != other[:4] else root.hex()[:64]) or "(empty)"
