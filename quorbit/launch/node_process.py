"""The interface through which the launcher controls one node process, and its implementation on this machine."""

import os
import secrets
import sqlite3
import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Protocol

from quorbit.launch.access import node_arguments
from quorbit.launch.cleanup import CleanupProcess, tail
from quorbit.launch.forked_nodes import HASH_SEEDS, ForkedNode
from quorbit.network.mqtt.broker_address import CA_FILE, PASSWORD, USER, BrokerAddress
from quorbit.node.fresh_modules import RecordedCode
from quorbit.node.process.hosted_replica import NodeReport
from quorbit.node.process.node_start import NodeStart
from quorbit.node.process.sqlite_store import read_abandoned_trace
from quorbit.node.signing import SigningKey
from quorbit.scenario import Scenario
from quorbit.scenario.files.code_files import own_sources

_RANDOM_HASH_SEED: Final = 1 + secrets.randbelow(2**31)
"""Drawn once, so that this process's runs can share their fork servers."""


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
    hash_seed: int
    """The process's `PYTHONHASHSEED`."""

    @property
    def number(self) -> int:
        """The id of this process in messages and file names. It is the lowest number among the process's replicas."""
        return min(self.keys)


def choose_hash_seed(position: int, *, repeatable: bool) -> int:
    """Return the hash seed of a run's node at `position`. Neighbours order sets differently, as in a deployment.

    Seeds that need not be `repeatable` are random, so that the clients of a served chain cannot make hashes collide.
    """
    first = 1 if repeatable else _RANDOM_HASH_SEED
    return first + position % HASH_SEEDS


def code_for_nodes(scenario: Scenario) -> RecordedCode | None:
    """Return the user's modules as this process has loaded them; None if `scenario` uses none."""
    return RecordedCode.for_nodes() if own_sources(scenario) else None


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

    def __init__(self, spec: NodeSpec, cleanup: CleanupProcess, code: RecordedCode | None) -> None:
        """Prepare the node's arguments, and write its private keys and broker password to files.

        The process is not started until `run` is called. `cleanup` supplies the temporary folder for the files. The
        node imports the user's modules from `code`, or from their files if that is None.
        """
        self._code = code
        self._process_group = cleanup.process_group
        self.log = cleanup.folder / f"{spec.number}.log"
        self.arguments = node_arguments(cleanup.folder, spec.run, spec.keys, spec.broker)
        self.stores = {replica: cleanup.folder / f"{replica}.sqlite" for replica in spec.keys}
        for store in self.stores.values():
            self.arguments += ["--store", str(store)]
        hidden = (USER, PASSWORD, CA_FILE) if spec.own_broker else ()
        self.environment = {name: value for name, value in os.environ.items() if name not in hidden}
        # Otherwise NumPy starts a thread per core, and each spins for a while. A node needs none of them.
        self.environment.setdefault("OPENBLAS_NUM_THREADS", "1")
        self.environment["PYTHONUNBUFFERED"] = "1"  # or a kill would lose what the protocol has printed
        self.environment["PYTHONHASHSEED"] = str(spec.hash_seed)
        self._process: ForkedNode | None = None

    @property
    def pid(self) -> int | None:
        return None if self._process is None else self._process.pid

    def start(self) -> ForkedNode:
        """Start the process for a caller without an event loop, who must also end it."""
        try:
            working_directory = os.getcwd()
        except FileNotFoundError:  # it has been deleted
            working_directory = str(self.log.parent)
        start = NodeStart(
            self.arguments,
            log=str(self.log),
            process_group=self._process_group,
            working_directory=working_directory,
            search_path=sys.path,
            code=self._code,
        )
        return ForkedNode(start, self.environment)

    async def run(self) -> int:
        self._process = process = self.start()
        try:
            return await process.wait()
        finally:
            process.kill()
            self._process = None

    def send_signal(self, number: int) -> None:
        if self._process is not None:
            self._process.send_signal(number)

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
