"""The check that a state from a snapshot behaves like the honest one, which an equal root alone does not show."""

from copy import replace

from quorbit.checks.invariants import Check, Verdict
from quorbit.consensus.types import BlockId, ReplicaId
from quorbit.node.trace_observers import Execution


class RestoredStates(Check):
    """Checks that a replica which restores a snapshot answers queries as one that has applied the blocks.

    The queries are those of `Application.sample_queries`. If they depend on the state, they must be the same too.
    """

    name = "restored states"
    subject = "queries of restored states"

    def __init__(self, honest: frozenset[int]) -> None:
        super().__init__()
        self._honest = honest
        self._applied: dict[int, tuple[ReplicaId, Execution]] = {}
        """For each checkpoint, the first replica that reached it by applying a block, and that replica's results."""
        self._restores = 0

    def applied(self, now_ns: int, replica: ReplicaId, execution: Execution) -> None:
        if replica not in self._honest or not execution.answers_hash:
            return
        if not execution.restored:
            self._applied.setdefault(execution.position, (replica, execution))
            return
        if execution.position not in self._applied:  # the check of state roots reports a position that is false
            return
        other, expected = self._applied[execution.position]
        self._restores += 1
        self.seen += max(expected.queries, execution.queries)
        if execution.answers_hash != expected.answers_hash:
            sentence = (
                f"position {execution.position}: replica {replica} restored a snapshot, and answers the sample queries"
                f" differently than replica {other}; state_root() must cover all that queries read, without"
                " ambiguity, and restore() must rebuild it"
            )
            self.violate(sentence, now_ns, [other, replica], [BlockId(expected.block)])

    def verdict(self) -> Verdict:
        verdict = super().verdict()
        if self._restores and not self.seen:
            return replace(verdict, detail="not applicable: the application's sample_queries() gave no queries")
        return verdict
