"""Starts, signals and observes node processes on a Dask worker, for runs that span several machines.

The launcher, which coordinates the run, calls these functions remotely. They run on the worker's event loop, so they
take no task slot and must not block.

Nodes are never left running. A separate cleanup process ends them if the worker dies. The worker ends them if the
launcher stops calling.
"""

import asyncio
import inspect
import sqlite3
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from typing import Any, Final

from quorbit.atomic_files import scratch_folder
from quorbit.launch.cleanup import CleanupProcess
from quorbit.launch.forked_nodes import stop_idle_servers
from quorbit.launch.node_process import LocalProcess, NodeSpec
from quorbit.launch.silence import TICK_S, Stopwatch
from quorbit.network.mqtt.broker_address import CA_FILE, BrokerAddress
from quorbit.node.process.sqlite_store import TraceChunk, read_trace
from quorbit.node.signing import SigningKey
from quorbit.scenario.files.bundle_files import PROTOCOL_FOLDER, Portable

LEASE_S: Final = 15.0
"""Time without a call after which a worker considers the launcher dead, and the launcher a worker."""
BROKER_TIMEOUT_S: Final = 5.0

_SESSIONS: dict[str, WorkerSession] = {}


@dataclass(frozen=True)
class RunBundle:
    """The files and settings that a worker needs for all node processes of a run."""

    scenario: Portable
    environment: Mapping[str, str]
    """Environment variables of the launcher that also apply to nodes."""


@dataclass(frozen=True)
class NodeBundle:
    """The settings for starting one node process, such as its keys and broker address, packed for another machine."""

    run: str
    keys: Mapping[int, bytes]
    """The private key of each replica in PEM format, by replica number."""
    broker: BrokerAddress
    authority: bytes | None
    """The content of the broker's certificate authority file, if it has one."""
    clock_offset_ns: int
    """How far the worker's clock is ahead of the launcher's."""
    hash_seed: int


async def open_session(name: str, bundle: RunBundle) -> None:
    """Create a `WorkerSession` called `name`, which will manage one run's node processes on this Dask worker.

    The session lasts until it is closed, or until the launcher stops calling it.
    """
    _SESSIONS[name] = WorkerSession(name, bundle)


async def call_session(name: str, method: Callable[..., Any], *arguments: object) -> Any:
    """Call `method` on this worker's session `name`, which keeps it from expiring, and return the result."""
    if name not in _SESSIONS:
        raise LookupError(f"it was restarted, or had no call from the launcher for {LEASE_S:g} s")
    _SESSIONS[name].uncalled = Stopwatch()
    answer = method(_SESSIONS[name], *arguments)
    return await answer if inspect.isawaitable(answer) else answer


class WorkerSession:
    """The node processes of one run on one Dask worker, and their private folder."""

    def __init__(self, name: str, bundle: RunBundle) -> None:
        """Prepare this worker for a run: unpack the scenario and protocol files in `bundle` into a temporary folder.

        This also starts a cleanup process, which ends the run's nodes if the worker dies.
        """
        with ExitStack() as stack:
            self._cleanup = stack.enter_context(CleanupProcess.start(stack.enter_context(scratch_folder())))
            self._scenario_folder = bundle.scenario.write(self._cleanup.folder / "scenario").parent
            self._resources = stack.pop_all()
        self.uncalled = Stopwatch()
        """Measures the time since the launcher's latest call."""
        self._name = name
        self._bundle = bundle
        self._processes: dict[int, LocalProcess] = {}
        self._exits: dict[int, asyncio.Task[int]] = {}
        self._closing = asyncio.Event()
        self._lease = asyncio.create_task(self._clean_up_at_end())

    async def _clean_up_at_end(self) -> None:
        """Once the session is closed or the launcher goes silent, end its processes and remove its folder."""
        try:
            while not self._closing.is_set() and self.uncalled.read_s() < LEASE_S:
                with suppress(TimeoutError):
                    await asyncio.wait_for(self._closing.wait(), TICK_S)
        finally:
            del _SESSIONS[self._name]
            await asyncio.to_thread(self._resources.close)
            if self._exits:
                await asyncio.wait(self._exits.values(), timeout=TICK_S)
            stop_idle_servers()  # the worker may live for days, and the next launcher has other hash seeds

    async def close(self) -> None:
        """End all node processes of the session, and remove its folder."""
        self._closing.set()
        await self._lease

    def read_clock(self) -> int:
        """Return the worker's Unix time in ns."""
        return time.time_ns()

    async def check_broker(self, host: str, port: int) -> str | None:
        """Return why this worker cannot open a connection to the broker at `host` and `port`, or None if it can."""
        try:
            _, writer = await asyncio.wait_for(asyncio.open_connection(host, port), BROKER_TIMEOUT_S)
        except OSError as error:
            return str(error) or f"no answer within {BROKER_TIMEOUT_S:g} s"
        writer.close()
        return None

    async def start(self, node: NodeBundle) -> int | None:
        """Start or restart a node process. Returns its process id, or None if it has already ended."""
        number = min(node.keys)
        if number not in self._processes:
            self._processes[number] = self._prepare(node)
        process = self._processes[number]
        self._exits[number] = running = asyncio.create_task(process.run())
        while process.pid is None and not running.done():
            await asyncio.sleep(0.005)
        return process.pid

    def _prepare(self, node: NodeBundle) -> LocalProcess:
        keys = {replica: SigningKey.from_pem(pem) for replica, pem in node.keys.items()}
        # Credentials in the worker's own environment are not meant for this run's broker.
        spec = NodeSpec(node.run, keys, node.broker, own_broker=True, hash_seed=node.hash_seed)
        # The bundle has the launcher's code. What this worker has loaded belongs to other jobs.
        process = LocalProcess(spec, self._cleanup, code=None)
        process.environment |= self._bundle.environment
        process.arguments += ["--shared-store", f"--clock-offset-ms={node.clock_offset_ns / 1e6:.6f}"]
        if self._bundle.scenario.has_protocol:
            process.arguments += ["--protocol-folder", str(self._scenario_folder / PROTOCOL_FOLDER)]
        if node.authority is not None:
            file = self._cleanup.folder / "authority"  # one for all, or each environment would need a fork server
            if not file.exists():
                file.write_bytes(node.authority)
            process.environment[CA_FILE] = str(file)
        return process

    async def wait(self, number: int) -> int:
        """Wait until the node process `number` has ended, and return its exit code."""
        return await self._exits[number]

    def send_signal(self, number: int, signal: int) -> None:
        """Send `signal` to the node process `number`, if it is running."""
        self._processes[number].send_signal(signal)

    async def read_cpu_ns(self, number: int) -> int | None:
        return await self._processes[number].read_cpu_ns()

    async def read_log(self, number: int, complete: bool) -> str:
        """Return the last lines that the node process `number` has printed, or all lines if `complete` is set."""
        process = self._processes.get(number)
        return "" if process is None else await process.read_log(complete=complete)

    async def read_traces(self, after: Mapping[int, int]) -> dict[int, TraceChunk] | None:
        """Return each replica's new event records, or None if some replica's database is not readable yet.

        `after` maps each replica to the position of the last record that was already read.
        """
        stores = {replica: each.stores[replica] for each in self._processes.values() for replica in each.stores}
        try:
            return {replica: await asyncio.to_thread(read_trace, stores[replica], after[replica]) for replica in after}
        except KeyError, sqlite3.Error:
            return None
