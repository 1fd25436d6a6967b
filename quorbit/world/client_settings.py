"""Converts `[[client]]` and `[workload]` into the settings for transaction submission, mempools and batches."""

from dataclasses import dataclass

from quorbit.consensus.replica import Dag, ProtocolFacts
from quorbit.node.applications.registry import ApplicationConfig
from quorbit.node.transactions.batch_exchange import BatchRules
from quorbit.scenario import Scenario
from quorbit.scenario.files.data_files import Transactions, read_transactions
from quorbit.scenario.mistakes import Mistake
from quorbit.scenario.quantities import milliseconds


@dataclass(frozen=True, eq=False)
class Submission:
    """How one client submits transactions: from a recorded file or at a mean rate, and to which replica."""

    recorded: Transactions | None
    """The transactions read from the client's `trace` file, if it has one."""
    rate_per_s: float
    """Mean number of transactions per second, for a client without a `trace` file."""
    replica: int | None
    """The replica that the client submits to; None for the nearest one."""


@dataclass(frozen=True)
class SubmissionRules:
    """The settings of all clients and of the mempools that receive their transactions."""

    clients: tuple[Submission, ...]
    transaction_bytes: int
    mempool_max_bytes: int | None
    side_by_side: bool
    """True if all replicas propose in parallel. Transactions are then not shared, as they would be proposed several
    times."""
    share_interval_ns: int | None
    """Interval at which a replica forwards new transactions to the others; None if it does not forward them."""
    patience_ns: int
    """Retry timeout of a request for a missing batch, the same as for a missing block."""
    censored_clients: tuple[int, ...]
    """The clients whose transactions a censor excludes. Clients are numbered after the replicas."""
    batches: BatchRules | None
    """The rules of `[workload.batches]`; None if blocks carry their transactions."""
    with_content: bool = False
    """True if the run has an application, so that transactions consist of bytes."""


def application_config_of(scenario: Scenario) -> ApplicationConfig | None:
    """Convert `[application]` to the settings that each replica gets, or return None without that table."""
    table = scenario.application
    if table is None:
        return None
    folder = None if table.folder is None else str(table.folder)
    return ApplicationConfig(name=table.name, folder=folder, parameters=table.parameters, clients=len(scenario.client))


def refuse_external_application(scenario: Scenario) -> None:
    """Raise `ScenarioError` if the scenario has an ABCI application, which only `quorbit serve` connects."""
    table = scenario.application
    if table is not None and table.is_external:
        key = "abci" if table.command is None else "command"
        raise scenario.error([Mistake(("application", key), "works only with quorbit serve", getattr(table, key))])


def submission_rules_of(
    scenario: Scenario, facts: ProtocolFacts, censored_clients: tuple[int, ...]
) -> SubmissionRules | None:
    """Build the settings for clients, mempools and transaction batches.

    `facts` describes the protocol. Returns None if the scenario has no clients, no batches and no application.
    """
    batches = scenario.workload.batches
    if not scenario.client and batches is None and scenario.application is None:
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
        censored_clients=censored_clients,
        with_content=scenario.application is not None,
        batches=None
        if batches is None
        else BatchRules(batches.max_bytes, milliseconds(batches.max_delay_ms), batches.acknowledged_by == "quorum"),
    )
