"""A scenario's `[[client]]` tables in plain numbers: what clients submit, and how replicas pass it on."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorbit.consensus.replica import Dag, ProtocolFacts
from quorbit.node.batch_exchange import BatchRules
from quorbit.scenario.quantities import milliseconds
from quorbit.scenario.tables import Transactions, read_transactions

if TYPE_CHECKING:
    from quorbit.scenario import Scenario


@dataclass(frozen=True, eq=False)
class Submission:
    """The transactions of one client."""

    recorded: Transactions | None
    """The transactions of a trace."""
    rate_per_s: float
    """Mean number of transactions in a second, where there is no trace."""
    replica: int | None
    """The replica that gets them; None for the nearest one."""


@dataclass(frozen=True)
class SubmissionRules:
    """All clients, and the mempools that take in what they submit."""

    clients: tuple[Submission, ...]
    transaction_bytes: int
    mempool_max_bytes: int | None
    side_by_side: bool
    """True if all replicas propose at once: what they shared, several would propose."""
    share_interval_ns: int | None
    """Time between two batches that a replica shares with the others; None if it keeps what it gets."""
    patience_ns: int
    """Time between two requests for the same missing batch, as for a missing block."""
    singled_out: tuple[int, ...]
    """Clients at whom a censor is aimed, numbered after the replicas."""
    batches: BatchRules | None
    """The rules of `[workload.batches]`; None if blocks carry their transactions."""


def submission_rules_of(
    scenario: Scenario, facts: ProtocolFacts, singled_out: tuple[int, ...]
) -> SubmissionRules | None:
    """The rules by which clients submit under a protocol with these facts; None without clients and batches."""
    batches = scenario.workload.batches
    if not scenario.client and batches is None:
        return None
    workload, side_by_side = scenario.workload, isinstance(facts.shape, Dag)
    return SubmissionRules(
        clients=tuple(
            Submission(
                None if client.trace is None else read_transactions(client.trace, workload.transaction_bytes),
                client.transactions_per_s or 0.0,
                client.replica,
            )
            for client in scenario.client
        ),
        transaction_bytes=workload.transaction_bytes,
        mempool_max_bytes=workload.mempool_max_bytes,
        side_by_side=side_by_side,
        share_interval_ns=(
            milliseconds(workload.share_interval_ms) if workload.share == "all" and not side_by_side else None
        ),
        patience_ns=2 * milliseconds(scenario.consensus.delta_ms),
        singled_out=singled_out,
        batches=None
        if batches is None
        else BatchRules(batches.max_bytes, milliseconds(batches.max_delay_ms), batches.acknowledged_by == "quorum"),
    )
