"""Application metrics: how many transactions the application executed, with what results, and its final state."""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Annotated

from quorbit.consensus.types import ReplicaId
from quorbit.measure.result_structs import LESS, MORE, NEITHER, ReportPart
from quorbit.node.trace_observers import Execution, Observer
from quorbit.run_warnings import Kind, RunWarning


class ApplicationMetrics(ReportPart, frozen=True, kw_only=True):
    """The application's final state, and how many transactions it executed successfully."""

    position: Annotated[int, NEITHER]
    """Number of blocks that the most advanced honest replica applied. The other keys cover these blocks, apart from
    those of a lead-in."""
    state_root: str
    """The application's state root at that position, in hex."""
    succeeded: Annotated[int, MORE]
    """Number of transactions that the application executed with code 0."""
    failed: Annotated[Mapping[str, int], LESS]
    """Number of committed transactions that the application answered with an error, by error code. Transactions that it
    refused before they entered a mempool are in `workload.dropped`."""
    duplicates: Annotated[int, LESS]
    """Number of transactions that were skipped because they had been committed before."""


class ExecutionCounter(Observer):
    """An observer that counts the transactions that the application executed, by outcome.

    Each block is counted once, when the first honest replica applies it.
    """

    def __init__(self, honest: frozenset[int]) -> None:
        self._honest = honest
        self._last = Execution(-1, b"", b"")
        self._codes = Counter[int]()
        self._duplicates = 0

    def applied(self, now_ns: int, replica: ReplicaId, execution: Execution) -> None:
        if replica in self._honest and execution.position > self._last.position:
            self._last = execution
            self._codes.update(dict(execution.codes))
            self._duplicates += execution.duplicates

    def reset_counts(self) -> None:
        self._codes.clear()
        self._duplicates = 0

    def metrics(self) -> ApplicationMetrics:
        return ApplicationMetrics(
            position=max(0, self._last.position),
            state_root=self._last.root.hex(),
            succeeded=self._codes[0],
            failed={str(code): count for code, count in sorted(self._codes.items()) if code},
            duplicates=self._duplicates,
        )


NO_TRANSACTIONS = RunWarning(
    Kind.APPLICATION,
    "application",
    "the application got no transactions; a [[client]] submits some, or under quorbit serve you do",
)
REFUSALS = {
    "invalid": "the application's check refused them",
    "duplicate": "they repeat earlier transactions",
    "too_large": "they are larger than workload.block_max_bytes",
}
"""The reasons for which a replica refuses a transaction's content, each with its explanation."""


def refusal_warnings(dropped: Mapping[str, int], submitted: int) -> Iterator[RunWarning]:
    """Yield a warning if replicas refused at least 5 % of the `submitted` transactions for one reason.

    `dropped` maps each reason to its number of transactions. Each reason gets its own warning.
    """
    for reason, why in REFUSALS.items():
        if (count := dropped.get(reason, 0)) and 20 * count >= submitted:
            yield RunWarning(
                Kind.LOST_TRANSACTIONS, reason, f"{count:,} of {submitted:,} transactions entered no mempool: {why}"
            )
