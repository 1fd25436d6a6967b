"""The interface through which the launcher controls one node process, and its implementation on this machine."""

import asyncio
import contextlib
import os
import sqlite3
import subprocess
import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from quorbit.launch.access import node_arguments
from quorbit.launch.cleanup import CleanupProcess, tail
from quorbit.network.mqtt.broker_address import CA_FILE, PASSWORD, USER, BrokerAddress
from quorbit.node.process.hosted_replica import NodeReport
from quorbit.node.process.sqlite_store import read_abandoned_trace
from quorbit.node.signing import SigningKey


@dataclass(frozen=True)
class NodeSpec:
    """Everything that is needed to start one node process."""

    run: str
    keys: Mapping[int, SigningKey]
    """The private key of each replica that the process runs, by replica number."""
    broker: BrokerAddress
    """The broker's address, with the credentials of this process."""
    own_broker: bool
    """True if Quorbit started the broker, so that credentials in the environment are not meant for it."""

    @property
    def number(self) -> int:
        """The id of this process in messages and file names. It is the lowest number among the process's replicas."""
        return min(self.keys)


class NodeProcess(Protocol):
    """The interface to a local or remote process that runs replicas. Their databases survive its restarts."""

    @property
    def pid(self) -> int | None:
        """The id of the running process on its machine; None if it is not running."""

    async def run(self) -> int:
        """Start the process and wait for its exit code, which is negative if a signal ended it.

        Cancellation kills the process.
        """

    def send_signal(self, number: int) -> None:
        """Send the signal `number` to the process, if it is running."""

    async def read_cpu_ns(self) -> int | None:
        """Return the CPU time of the process's main thread; None if it is not running. Only Linux reports it."""

    async def read_log(self, *, complete: bool = False) -> str:
        """Return the last lines that the process has printed, or all lines if `complete` is set."""

    async def read_report(self, replica: int) -> NodeReport | None:
        """Read the report of `replica` from its store, after the process has ended; None if it is unreadable."""


def show_output(node: int, log: str, tell: Callable[[str], None], reported: str = "") -> None:
    """Show what a node has printed, without the lines that the error message `reported` has."""
    known = reported.splitlines()
    for line in log.splitlines():
        if not any(each == line or each.endswith(f": {line}") for each in known):
            tell(f"node {node}: {line}")


class LocalProcess:
    """A node process that runs on this machine. Its keys, databases and log are kept in a temporary folder."""

    def __init__(self, spec: NodeSpec, cleanup: CleanupProcess) -> None:
        """Prepare the node's command line, and write its private keys and broker password to files.

        The process is not started until `run` is called. `cleanup` supplies the temporary folder for the files.
        """
        self._process_group = cleanup.process_group
        self.log = cleanup.folder / f"{spec.number}.log"
        # -P, because the folder in which we run may have a package named quorbit.
        self.command = [sys.executable, "-P", "-m", "quorbit.node"]
        self.command += node_arguments(cleanup.folder, spec.run, spec.keys, spec.broker)
        self.stores = {replica: cleanup.folder / f"{replica}.sqlite" for replica in spec.keys}
        for store in self.stores.values():
            self.command += ["--store", str(store)]
        hidden = (USER, PASSWORD, CA_FILE) if spec.own_broker else ()
        self.environment = {name: value for name, value in os.environ.items() if name not in hidden}
        # Otherwise NumPy starts a thread per core, and each spins for a while. A node needs none of them.
        self.environment.setdefault("OPENBLAS_NUM_THREADS", "1")
        self.environment["PYTHONUNBUFFERED"] = "1"  # or a kill would lose what the protocol has printed
        self._process: asyncio.subprocess.Process | None = None

    @property
    def pid(self) -> int | None:
        return None if self._process is None else self._process.pid

    def start(self) -> subprocess.Popen[bytes]:
        """Start the process for a caller without an event loop, who must also end it."""
        with self.log.open("ab") as log:
            return subprocess.Popen(
                self.command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                process_group=self._process_group,
                env=self.environment,
            )

    async def run(self) -> int:
        with self.log.open("ab") as log:
            self._process = process = await asyncio.create_subprocess_exec(
                *self.command,
                stdin=asyncio.subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                process_group=self._process_group,
                env=self.environment,
            )
        try:
            return await process.wait()
        except asyncio.CancelledError:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.wait()
            raise
        finally:
            self._process = None

    def send_signal(self, number: int) -> None:
        if self._process is not None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self._process.pid, number)

    async def read_cpu_ns(self) -> int | None:
        try:
            return int(Path(f"/proc/{self.pid}/schedstat").read_bytes().split()[0])
        except OSError, IndexError:
            return None

    async def read_log(self, *, complete: bool = False) -> str:
        return self.whole_log() if complete else tail(self.log)

    def whole_log(self) -> str:
        return self.log.read_text(encoding="utf-8", errors="replace") if self.log.exists() else ""

    async def read_report(self, replica: int) -> NodeReport | None:
        try:
            chunk = read_abandoned_trace(self.stores[replica])
        except sqlite3.Error:
            return None
        return NodeReport(chunk.records, chunk.counters)
