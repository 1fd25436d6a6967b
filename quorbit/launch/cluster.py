"""Runs the node processes of a run on the workers of a Dask cluster. This is the launcher's side.

All calls go through the scheduler, so the launcher need not reach the workers. They run on the Dask client's event
loop, which has its own thread: a launcher that is busy still renews its leases.
"""

import asyncio
import os
import secrets
import signal
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from concurrent.futures import Future
from contextlib import suppress
from copy import replace
from typing import Any, Final, cast

from distributed import Client
from distributed.comm.core import CommClosedError

from quorbit.launch import LaunchError
from quorbit.launch.brokers import LOOPBACK
from quorbit.launch.clock_offset import ClockOffset, Probe, estimate_offset
from quorbit.launch.dask_client import connect, no_workers
from quorbit.launch.node_process import NodeSpec
from quorbit.launch.silence import TICK_S, Stopwatch
from quorbit.launch.worker_report import WorkerReport
from quorbit.launch.worker_session import LEASE_S, NodeBundle, RunBundle, WorkerSession, call_session, open_session
from quorbit.network.mqtt.broker_address import BrokerAddress
from quorbit.node.contract import TRACEBACK
from quorbit.node.process.hosted_replica import NodeReport
from quorbit.node.watchdog import TIMEOUT_VARIABLE
from quorbit.scenario import Scenario
from quorbit.scenario.files.bundle_files import Portable

PROBES: Final = 20
"""Number of requests in one measurement of a worker's clock."""
POLL_INTERVAL_S: Final = 1.0
"""Interval at which the launcher copies new trace records from each worker, which also renews the lease."""
OPEN_TIMEOUT_S: Final = 60.0
"""Time that a worker may take to import Quorbit and unpack the scenario."""


class WorkerLostError(LaunchError):
    """A Dask worker has died, failed or stopped answering."""


class Cluster:
    """A Dask cluster on whose workers the node processes of one run are placed. Use it as a context manager."""

    def __init__(self, address: str, scenario: Scenario) -> None:
        """Connect to the scheduler at `address`.

        Raises ValueError if no scheduler answers, if it has no workers, or if a worker has other code.
        """
        environment = {name: os.environ[name] for name in (TRACEBACK, TIMEOUT_VARIABLE) if name in os.environ}
        bundle = RunBundle(Portable.of(scenario, for_other_runs=True), environment)
        self._client = client = connect(address)
        try:
            threads: dict[str, int] = client.nthreads()
            if not threads:  # nodes are placed on named workers, so these must exist first
                raise ValueError(no_workers(address))
            self._workers = [_Worker(client, name, count, bundle) for name, count in sorted(threads.items())]
        except BaseException:
            client.close()
            raise

    def __enter__(self) -> Cluster:
        return self

    def __exit__(self, *_: object) -> None:
        try:
            self._on_each(self._used, _Worker.close).result()
        finally:
            self._client.close()

    @property
    def cores(self) -> int:
        """The number of threads of all workers together."""
        return sum(worker.threads for worker in self._workers)

    @property
    def loss(self) -> str | None:
        """A description of the first worker that is lost; None if all are alive."""
        return next((worker.loss for worker in self._used if worker.loss), None)

    @property
    def _used(self) -> list[_Worker]:
        return [worker for worker in self._workers if worker.copies]

    def is_lost(self, replica: int) -> bool:
        return any(worker.loss and replica in worker.copies for worker in self._workers)

    def place(self, spec: NodeSpec) -> RemoteProcess:
        """Assign a node process to the least loaded Dask worker, and return a handle on the process.

        Load is measured in replicas per thread, including the new ones.
        """
        worker = min(self._workers, key=lambda each: (len(each.copies) + len(spec.keys)) / each.threads)
        worker.copies |= {replica: NodeReport([], []) for replica in spec.keys}
        return RemoteProcess(worker, spec)

    async def prepare(self, broker: BrokerAddress) -> None:
        """Send the scenario to each Dask worker that will run nodes, and measure that worker's clock offset.

        Raises `LaunchError` if a worker fails or cannot reach the MQTT `broker`.
        """
        await asyncio.wrap_future(self._on_each(self._used, lambda worker: worker.open(broker)))

    async def report(self, *, complete: bool) -> list[WorkerReport]:
        """Return an end-of-run report on each Dask worker that ran nodes, including a new measurement of its clock.

        Pass `complete=True` if all nodes' event logs have arrived. No worker is then reported as lost.
        """
        reports = await asyncio.wrap_future(self._on_each(self._used, _Worker.report))
        return [replace(each, loss=None) for each in reports] if complete else reports

    def _on_each[Answer](
        self, workers: Iterable[_Worker], step: Callable[[_Worker], Coroutine[None, None, Answer]]
    ) -> Future[list[Answer]]:
        """Run the coroutine function `step` for all `workers` concurrently, and return a future of the results.

        The future waits for all workers, even if one fails. It then raises the first error.
        """

        async def run_all() -> list[Answer]:
            tasks = [asyncio.create_task(step(worker)) for worker in workers]
            await asyncio.gather(*tasks, return_exceptions=True)
            return [task.result() for task in tasks]

        return asyncio.run_coroutine_threadsafe(run_all(), _event_loop(self._client))


def _event_loop(client: Client) -> asyncio.AbstractEventLoop:
    """Return the asyncio loop that a Dask client runs in its own thread."""
    loop: asyncio.AbstractEventLoop = cast("Any", client.loop).asyncio_loop
    return loop


async def _within[Answer](timeout_s: float | None, call: Awaitable[Answer]) -> Answer:
    """Await `call`, or raise TimeoutError. A suspension of this machine does not use up the time."""
    answer, stopwatch = asyncio.ensure_future(call), Stopwatch()
    try:
        while not answer.done():
            if timeout_s is not None and stopwatch.read_s() > timeout_s:
                raise TimeoutError
            await asyncio.wait([answer], timeout=TICK_S)
        return answer.result()
    finally:
        answer.cancel()


class _Worker:
    """The launcher's connection to one Dask worker. Its coroutines must run on the Dask client's event loop."""

    def __init__(self, client: Client, address: str, threads: int, bundle: RunBundle) -> None:
        self.address = address
        self.threads = threads
        self.copies: dict[int, NodeReport] = {}
        """The trace and counters of each replica on this worker, as far as they have been copied."""
        self.clock = ClockOffset(0, 0)
        self.loss: str | None = None
        """A description of how this worker was lost; None while it is alive."""
        self._client = client
        self._bundle = bundle
        self._session = secrets.token_hex(16)
        self._positions: dict[int, int] = {}
        self._copying = asyncio.Lock()
        self._poller: asyncio.Task[None] | None = None

    def submit[Answer](self, coroutine: Coroutine[None, None, Answer]) -> Future[Answer]:
        """Run `coroutine` on the Dask client's event loop. This may be called from any thread."""
        return asyncio.run_coroutine_threadsafe(coroutine, _event_loop(self._client))

    async def call(self, method: Callable[..., Any], *arguments: object, timeout_s: float | None = LEASE_S) -> Any:
        """Call a method of this run's `WorkerSession` on the worker. Raises `WorkerLostError` if that fails."""
        return await self._run(call_session, self._session, method, *arguments, timeout_s=timeout_s)

    async def _run(self, function: Callable[..., Any], *arguments: object, timeout_s: float | None) -> Any:
        if self.loss is None:
            try:
                answers = await _within(timeout_s, self._client.run(function, *arguments, workers=[self.address]))
                return answers[self.address]
            except Exception as error:  # Dask passes on any error of the worker, the scheduler or a connection
                self.loss = self.loss or f"worker {self.address} was lost ({_describe(error)})"
        raise WorkerLostError(self.loss)

    async def open(self, broker: BrokerAddress) -> None:
        """Prepare the Dask worker for a run: send it the scenario, and measure its clock offset.

        Raises `LaunchError` if the worker cannot reach the MQTT `broker`.
        """
        await self._run(open_session, self._session, self._bundle, timeout_s=OPEN_TIMEOUT_S)
        self._poller = asyncio.create_task(self._poll())
        if (why := await self.call(WorkerSession.check_broker, broker.host, broker.port)) is not None:
            remedy = "check the address and any firewall"
            if broker.host in (LOOPBACK, "localhost", "::1"):
                remedy = "name a broker with --broker mqtt://HOST:PORT, or this machine's address with --listen"
            where = f"{broker.host}:{broker.port}"
            raise LaunchError(f"worker {self.address} cannot reach the broker at {where} ({why}): {remedy}")
        self.clock = await self._measure_clock()

    async def _measure_clock(self) -> ClockOffset:
        probes = []
        for _ in range(PROBES):
            sent_ns = time.time_ns()
            probes.append(Probe(sent_ns, await self.call(WorkerSession.read_clock), time.time_ns()))
        return estimate_offset(probes)

    async def _poll(self) -> None:
        with suppress(WorkerLostError):
            while True:
                await asyncio.sleep(POLL_INTERVAL_S)
                await self.copy_traces()

    async def copy_traces(self) -> None:
        """Fetch the newest event records of this worker's replicas into `self.copies`, in case the worker is lost
        later."""
        async with self._copying:
            after = {replica: self._positions.get(replica, 0) for replica in self.copies}
            chunks = await self.call(WorkerSession.read_traces, after)
            if chunks is not None:
                for replica, chunk in chunks.items():
                    self.copies[replica].records.extend(chunk.records)
                    self.copies[replica].counters[:] = chunk.counters
                    self._positions[replica] = chunk.position

    async def report(self) -> WorkerReport:
        """Return this Dask worker's end-of-run report, with a new measurement of its clock offset."""
        # A worker that is lost only now has already delivered its traces.
        loss, clock_at_end = self.loss, None
        with suppress(WorkerLostError):
            clock_at_end = await self._measure_clock()
        return WorkerReport(self.address, sorted(self.copies), self.clock, clock_at_end, loss)

    async def close(self) -> None:
        """End the run's processes on the Dask worker.

        An unreachable worker is ignored, because it ends them itself when it dies or stops hearing from the launcher.
        """
        if self._poller is not None:
            self._poller.cancel()
            with suppress(WorkerLostError):
                await self.call(WorkerSession.close)


class RemoteProcess:
    """A handle on a node process that runs on a Dask worker."""

    def __init__(self, worker: _Worker, spec: NodeSpec) -> None:
        self._worker = worker
        self._spec = spec
        self._pid: int | None = None

    @property
    def pid(self) -> int | None:
        return None if self._worker.loss else self._pid

    async def run(self) -> int:
        spec, worker = self._spec, self._worker
        keys = {replica: key.pem() for replica, key in spec.keys.items()}
        authority = None if spec.broker.ca_file is None else spec.broker.ca_file.read_bytes()
        bundle = NodeBundle(spec.run, keys, spec.broker, authority, worker.clock.offset_ns, spec.hash_seed)
        try:
            with suppress(WorkerLostError):
                self._pid = await self._call(WorkerSession.start, bundle)
                code: int = await self._call(WorkerSession.wait, spec.number, timeout_s=None)
                return code
            # An exit code would cause a restart. The launcher notices the loss, ends the run and cancels this task.
            never: asyncio.Future[int] = asyncio.Future()
            return await never
        except asyncio.CancelledError:
            self.send_signal(signal.SIGKILL)
            raise
        finally:
            self._pid = None

    def send_signal(self, number: int) -> None:
        if self.pid is not None:
            self._worker.submit(self._worker.call(WorkerSession.send_signal, self._spec.number, int(number)))

    async def read_cpu_ns(self) -> int | None:
        with suppress(WorkerLostError):
            cpu_ns: int | None = await self._call(WorkerSession.read_cpu_ns, self._spec.number)
            return cpu_ns
        return None

    async def read_log(self, *, complete: bool = False) -> str:
        with suppress(WorkerLostError):
            return str(await self._call(WorkerSession.read_log, self._spec.number, complete))
        return ""

    async def read_report(self, replica: int) -> NodeReport | None:
        with suppress(WorkerLostError):
            await asyncio.wrap_future(self._worker.submit(self._worker.copy_traces()))
        return self._worker.copies[replica]

    async def _call(self, method: Callable[..., Any], *arguments: object, timeout_s: float | None = LEASE_S) -> Any:
        call = self._worker.call(method, *arguments, timeout_s=timeout_s)
        return await asyncio.wrap_future(self._worker.submit(call))


def _describe(error: Exception) -> str:
    """Describe in a few words why a call to a worker has failed."""
    if isinstance(error, TimeoutError):
        return "it does not answer"
    if isinstance(error, CommClosedError):
        return "its connection, or that of the scheduler, was closed"
    return " ".join(str(error).split()) or type(error).__name__
