"""The state that a node process keeps for each of its replicas: key, store, counters and reports to the launcher."""

import asyncio
import sqlite3
import time
import zlib
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import msgspec

from quorbit.node.applications.history import AppliedBlock
from quorbit.node.process.frame_types import (
    LAUNCHER,
    MAX_FRAME_BYTES,
    Body,
    Heartbeat,
    Piece,
    RetainedRequest,
    TraceCopy,
)
from quorbit.node.process.node_config import NodeConfig
from quorbit.node.process.node_counters import NodeCounters, encode_counters
from quorbit.node.process.replica_runner import ReplicaRunner
from quorbit.node.process.signed_frames import FrameSigner
from quorbit.node.process.sqlite_store import SqliteStore
from quorbit.node.signing import SigningKey

PIECE_BYTES = 256 << 10
COPY_BYTES = 100_000
"""The size of records after which a `TraceCopy` takes no more, so that sending it does not make the node late."""
RETAINED_REQUEST_S = 1.0
"""Minimum time between two `RetainedRequest`s, because another client may overwrite the retained messages
repeatedly."""


class NodeError(Exception):
    """A fatal error of a node process, with a one-sentence message for the user."""


@dataclass(frozen=True)
class ReplicaAssignment:
    """One replica that a node process must run: its number, its private key and the file of its store."""

    replica: int
    key: SigningKey
    store: Path
    shared_store: bool = False
    """True if other processes must be able to read the store during the run."""


class NodeReport(msgspec.Struct, frozen=True, array_like=True):
    """A replica's encoded results: its trace records, and one set of counters for each start of its process."""

    records: list[bytes]
    counters: list[bytes]


class HostedReplica:
    """The state that a node process keeps for one replica: signing key, database, configuration and counters."""

    def __init__(self, run: str, assignment: ReplicaAssignment, publish: Callable[[int, bytes], None]) -> None:
        """Open the replica's store. `publish(to, payload)` sends a signed frame in the replica's name.

        An asyncio event loop must be running. Raises `NodeError` if the store cannot be used.
        """
        self.number = assignment.replica
        self.key = assignment.key
        try:
            self.store = SqliteStore(assignment.store, f"{run}/{self.number}", shared=assignment.shared_store)
        except sqlite3.Error as error:
            raise NodeError(f"the store {assignment.store} cannot be used: {error}") from None
        except ValueError as error:
            raise NodeError(f"the store {assignment.store} {error}") from None
        self.signer = FrameSigner(run, self.number, self.store.incarnation, self.key)
        self.publish = publish
        self.counters = NodeCounters()
        self.config: asyncio.Future[NodeConfig] = asyncio.get_running_loop().create_future()
        self.runner: ReplicaRunner | None = None
        """The object that runs the replica; None until the configuration has arrived."""
        self._requested_s = float("-inf")

    def send_heartbeat(self) -> None:
        """Send the replica's view, height and delivery lateness to the launcher."""
        runner = self.runner
        assert runner is not None, "a replica is configured before it reports"
        abci = None if runner.executor is None else runner.executor.abci
        heartbeat = Heartbeat(
            up=runner.up,
            view=runner.progress.view,
            height=runner.progress.height,
            deliveries=runner.lateness.count,
            lateness_us=round(runner.lateness.at(0.99)),
            refused=self.counters.refused,
            blocks=tuple(runner.blocks),
            executions=tuple(runner.progress.executions),
            ignored={} if abci is None else abci.ignored,
            finished_ns=runner.progress.finished_ns,
            crashed_ns=runner.crashed_ns,
        )
        runner.blocks.clear()
        runner.progress.executions.clear()
        runner.forget_old_messages()
        self.tell_launcher(heartbeat)

    def send_trace_copy(self, after: int) -> None:
        """Send the launcher the trace records that follow the position `after`, unless they exceed a frame."""
        chunk = self.store.chunk(after, COPY_BYTES)
        if sum(map(len, chunk.records)) < MAX_FRAME_BYTES - COPY_BYTES:
            self.tell_launcher(TraceCopy(after, *chunk))

    def report_applied(self, applied: AppliedBlock) -> None:
        """Send a heartbeat at once if a block has transactions, so that diverged states are noticed before the next."""
        if applied.block.transactions:
            self.send_heartbeat()

    def request_retained(self) -> None:
        """Ask the launcher to publish this replica's configuration and the run's status again.

        Both are retained MQTT messages, which any client of an open broker can overwrite. At most one request is sent
        per `RETAINED_REQUEST_S`.
        """
        if time.monotonic() - self._requested_s >= RETAINED_REQUEST_S:
            self._requested_s = time.monotonic()
            self.tell_launcher(RetainedRequest(self.counters.refused))

    def tell_launcher(self, body: Body) -> None:
        """Sign `body` with the replica's key and send it to the launcher."""
        self.publish(LAUNCHER, self.signer.sign(LAUNCHER, body))

    def save(self) -> None:
        """Write the replica's counters and pending trace records to its store."""
        if self.runner is not None:
            self.runner.update_counters()
            self.runner.commit()
        self.store.save_counters(encode_counters(self.counters))

    def report_pieces(self) -> list[Piece]:
        """Compress the replica's event log and counters, and split them into chunks for sending over MQTT."""
        data = zlib.compress(msgspec.msgpack.encode(report_from(self.store)))
        count = -(-len(data) // PIECE_BYTES)
        return [Piece(index, count, data[index * PIECE_BYTES : (index + 1) * PIECE_BYTES]) for index in range(count)]


def report_from(store: SqliteStore) -> NodeReport:
    """Read a replica's trace records and counters from `store`, and return them as a report."""
    return NodeReport(list(store.records()), store.counters())
