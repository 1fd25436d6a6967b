"""The scenario tables `[workload]` and `[[client]]`, which describe the transactions to order."""

from typing import Annotated, Literal

from quorbit.consensus.key_roles import Refines, Varied
from quorbit.scenario.base import Table
from quorbit.scenario.labels import Label, Usual
from quorbit.scenario.quantities import (
    Choice,
    Count,
    DataFile,
    Milliseconds,
    NonNegativeInteger,
    PerSecond,
    Positive,
    Text,
    TimeoutMs,
)
from quorbit.scenario.unused import needs


class Batches(Table):
    """With this table, replicas broadcast transactions in batches, and blocks carry only the batches' digests.

    A replica handles a block once it has all of its batches, and fetches those that it lacks. Without clients,
    transactions enter in turn at the replicas that are up. `block_max_bytes` then limits the digests, 32 bytes each.
    """

    max_bytes: Annotated[Count, Label("Batch size limit")] = 500_000
    """Maximum size in bytes of a batch's transactions. A full batch is sent at once. A larger transaction is sent
    alone."""
    max_delay_ms: Annotated[TimeoutMs, Label("Batch delay limit")] = 100.0
    """Time in ms after its previous batch at which a replica sends one that is not full."""
    acknowledged_by: Annotated[Literal["quorum", "none"], Choice(), Label("Batch acknowledgements")] = "quorum"
    """Acknowledgements that a replica needs before it uses its own batch. quorum: those of a quorum, itself included.
    none: it uses the batch at once. Other replicas always use a batch as soon as they receive it."""


class Workload(Table):
    """Rate and size of transactions, and limits on blocks and mempools."""

    transactions_per_s: Annotated[PerSecond | None, Usual("50"), Label("Offered load"), Varied("Block size")] = None
    """Mean arrival rate of transactions per second (TPS), as a Poisson process. Every replica knows a transaction as
    soon as it arrives. With `[[client]]` tables each client has a rate of its own instead. Without either, or
    `block_bytes`, blocks are empty."""
    transaction_bytes: Annotated[
        Count, Usual("250"), Label("Transaction size"), Refines("Block size"), needs.TRANSACTIONS
    ] = 250
    """Size in bytes of each transaction, the payload of one request."""
    block_max_bytes: Annotated[
        NonNegativeInteger,
        Usual("1000000"),
        Label("Block size limit"),
        Refines("Block size"),
        needs.TRANSACTIONS,
    ] = 1_000_000
    """Maximum size in bytes of a block's transactions. A batch size in transactions is this divided by
    `transaction_bytes`. The time between blocks is a parameter of the protocol:
    `consensus.parameters.block_interval_ms`, or block_interval_s for longest_chain."""
    block_bytes: Annotated[
        Count | None,
        Usual("1000000"),
        Label("Block size"),
        Varied("Block size"),
    ] = None
    """Exact size in bytes of every block's transactions, in place of `transactions_per_s` and `block_max_bytes`. Each
    proposer fills its block with new transactions, so none waits, and no transaction latency is reported."""
    block_bytes_of: Annotated[
        Literal["block", "round", "replica"] | None,
        Choice(),
        Label("Scope of the block size"),
        Refines("Block size"),
        needs.FULL_BLOCKS,
    ] = None
    """What `block_bytes` is the size of. block: each block. round: all blocks of one round together, so that replicas
    which propose at once, as in mysticeti, share it. replica: each replica's part of a round, so that a single proposer
    has that of all. When left out, it is "block", unless a real chain's protocol is swapped: then it is the value that
    keeps the chain's load."""
    mempool_max_bytes: Annotated[Count | None, Label("Mempool size"), Refines("Block size")] = None
    """Size in bytes of a replica's mempool, which keeps transactions from its clients until they are committed.
    Transactions that arrive when it is full are dropped. When left out, there is no limit, or one of 64 MB with an
    `[application]`."""
    share: Annotated[Literal["none", "all"], Choice(), Label("Transaction sharing"), Refines("Broadcasts")] = "all"
    """Forwarding of a client's transactions. all: the replica that receives them forwards them to all others, so that
    any leader can propose them. none: only that replica proposes them, when it leads. This is always so in protocols in
    which all propose at once, such as mysticeti."""
    share_interval_ms: Annotated[
        Milliseconds,
        Label("Sharing interval"),
        Refines("Broadcasts"),
        needs.CLIENTS,
        needs.ONE_PROPOSER,
        needs.choice("workload.share", "all"),
    ] = 50.0
    """share = "all": Time in ms for which a replica collects transactions before it passes them on together. The
    default is that of Diem's shared mempool. A value that is inherited from a preset follows the block interval."""
    batches: Annotated[Batches | None, Refines("Broadcasts"), needs.TRANSACTIONS] = None
    """Settings for broadcasting transactions in batches, separately from blocks. When left out, blocks carry their
    transactions."""

    def block_limit_bytes(self, replicas: int, *, all_propose: bool) -> int:
        """Return the maximum size of one block's transactions, which with `block_bytes` is their exact size."""
        if self.block_bytes is not None and self.block_bytes_of == "round" and all_propose:
            return max(1, round(self.block_bytes / replicas))
        if self.block_bytes is not None and self.block_bytes_of == "replica" and not all_propose:
            return self.block_bytes * replicas
        return self.block_max_bytes


class Client(Table):
    """A client that submits transactions to a replica from its own endpoint."""

    at: Annotated[Text, Usual('"gs/Tokyo"'), Label("Client location")]
    """Endpoint of the client: sat/SHELL/PLANE/INDEX, gs/NAME, net/NAME, or in a laboratory the endpoint of a replica,
    such as lab/0 or its name in `network.file`. Without any satellite, gs/NAME means net/NAME."""
    to: Annotated[Text, Usual('"replica/3"'), Label("Client's replica")] = "nearest"
    """Replica that the client submits to, such as replica/3 or only its number. nearest is the replica with the least
    delay when a transaction is sent, whether it is up or not."""
    transactions_per_s: Annotated[
        Positive | None,
        Usual("10"),
        Label("Client load"),
        Varied("Block size"),
    ] = None
    """Mean number of transactions per second, as a Poisson process. A client needs this or a `trace`."""
    trace: Annotated[DataFile | None, Label("Transaction file")] = None
    """CSV of transactions to submit instead, one on each line: a column at_s or timestamp and, if wanted, a column
    bytes. Dates and Unix times count from the earliest."""

    @property
    def replica(self) -> int | None:
        """The replica that the client submits to; None for the nearest."""
        return None if self.to == "nearest" else int(self.to.removeprefix("replica/"))
