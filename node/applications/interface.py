"""The interface of an application: a deterministic state machine to which each replica applies the final blocks."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import sha256
from random import Random
from typing import Any, ClassVar

import msgspec


class Reply(msgspec.Struct, frozen=True, array_like=True):
    """An application's answer to a transaction or a query. `Reply()` means success."""

    code: int = 0
    """0 for success; any other number is an error code of the application."""
    log: str = ""
    """An explanation for people. It may differ between replicas."""
    data: bytes = b""
    """The value that the transaction or the query returns."""
    abci: bytes = b""
    """The encoded response of an ABCI application, from which the RPC takes events and gas. Others leave it empty."""


class FinalBlock(msgspec.Struct, frozen=True, array_like=True):
    """A committed block, as an application receives it."""

    position: int
    """The block's number in the order of commits, from 1. In a chain this is the block's height."""
    time_ns: int
    """The time of the block's proposal, in ns since the start of the run. It strictly increases with the position."""
    transactions: tuple[bytes, ...]
    """The block's transactions, without those that were committed before."""
    id: bytes = b""
    """The hash of the block."""
    proposer: int = 0
    """The replica that proposed the block."""


@dataclass(frozen=True, slots=True)
class Context:
    """The arguments with which an application is created."""

    parameters: Any
    """The scenario's `[application] parameters`, as the application's `Parameters`."""
    clients: int = 0
    """The number of `[[client]]` tables in the scenario."""
    replica: int = 0
    """The replica that runs this instance. The state must not depend on it."""


class NoParameters(msgspec.Struct, frozen=True):
    """The empty parameter struct of an application that takes no parameters."""


class Application(ABC):
    """The base class of all applications. Each replica has its own instance, and gets a new one when it restarts.

    A subclass must define `apply` and `state_root`. Its state must depend only on the blocks that it has applied.
    Methods are called from one thread. An exception from any of them, except `query`, ends the run.
    """

    Parameters: ClassVar[type[msgspec.Struct]] = NoParameters
    """Declares the scenario's `[application] parameters`."""

    def __init__(self, context: Context) -> None:
        self.context = context
        """The arguments with which this instance was created."""

    def check(self, transaction: bytes) -> Reply:
        """Decide whether a client's transaction may enter the mempool, without changing the state.

        Only the replica that receives the transaction from the client checks it.
        """
        return Reply()

    @abstractmethod
    def apply(self, block: FinalBlock) -> Sequence[Reply]:
        """Execute the transactions of a final block in order, and return one reply for each.

        A Byzantine proposer can include any bytes, so an invalid transaction must get an error code, not an exception.
        """

    @abstractmethod
    def state_root(self) -> bytes:
        """Return a hash of the application's current state."""

    def query(self, path: str, data: bytes) -> Reply:
        """Answer a read-only request about the current state. The application defines `path` and `data`."""
        return Reply(1, "this application answers no queries")

    @classmethod
    def generate(cls, parameters: Any, client: int, number: int, size_bytes: int, rng: Random) -> bytes:
        """Build a transaction for a simulated client. By default it consists of random bytes.

        `client` counts the scenario's `[[client]]` tables and `number` that client's transactions, both from 0.
        `size_bytes` is the size that the scenario asks for. All randomness must come from `rng`.
        """
        return rng.randbytes(size_bytes)

    def last_position(self) -> int:
        """Return the chain position of the last block that the application had applied before it was started.

        The replica replays all later blocks. Override this only if the application stores its own state.
        """
        return 0

    def commit(self) -> None:  # noqa: B027 - optional
        """Make the state durable. The replica calls this after each `apply`, once it has stored the block's replies."""

    def snapshot(self) -> bytes | None:
        """Serialise the current state for a new voter. Only runs with epochs need this method and `restore`."""
        return None

    def restore(self, snapshot: bytes, position: int) -> None:
        """Replace the entire state with `snapshot`, which another replica took after the block at `position`.

        If `state_root` then gives the root that the voters have signed, the replica calls `commit` and applies the
        blocks that follow. If it gives another, or if this method raises, the replica restores its own snapshot.
        """
        raise NotImplementedError

    def sample_queries(self) -> Sequence[tuple[str, bytes]]:
        """Return (path, data) pairs for `query` that read the current state or a sample of it, in any order.

        The check "restored states" compares them and their answers between a replica that has restored a snapshot and
        one that has applied the blocks. They are asked before `commit`, at each checkpoint of a run with epochs.
        """
        return ()

    def close(self) -> None:  # noqa: B027 - optional
        """Release files and connections, because the replica has crashed or the run has ended."""


def transaction_hash(transaction: bytes) -> bytes:
    """Return the SHA-256 hash that identifies a transaction, as in CometBFT."""
    return sha256(transaction).digest()
