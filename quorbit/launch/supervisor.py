"""Supervision of one node: start its process, kill it when the scenario crashes it, restart it when it has died."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable

from quorbit.launch.node_process import NodeProcess
from quorbit.node.contract import TRACEBACK, ProtocolError

MISTAKE = 2
"""A node's exit code for a mistake in its arguments or in its protocol. The launcher made the arguments, so here it
means the protocol."""
MAX_DEATHS = 100
"""Number of restarts after which a node is considered broken, and the run fails."""


class NodeFailedError(Exception):
    """A node's process ended with an error. The message includes the last lines of the node's log."""


class NodeSupervisor:
    """Keeps one node's process alive until the node has finished.

    A dead process is restarted at once. If the scenario plans a downtime, the new process waits for its end before
    starting the replica.
    """

    def __init__(self, number: int, process: NodeProcess, finished: Callable[[], bool]) -> None:
        """Prepare to run the node `number`. Once `finished()` is True, an exit of `process` is not a crash."""
        self.number = number
        self.process = process
        self.crashes_ns: list[int] = []
        """The scenario's crashes that killed a process, in ns after the start."""
        self.deaths_ns: list[int] = []
        """Unix times at which a process was found dead."""
        self.released = False
        """True once the launcher lets the node exit, whether it has finished or not."""
        self.restarts = 0
        self.before_restart: Callable[[], None] = lambda: None
        """A function that is called when the process has died, before it is started again."""
        self._finished = finished

    def crash(self, planned_ns: int) -> None:
        """Kill the node's process to carry out the crash that the scenario schedules for `planned_ns`."""
        if self.process.pid is not None:
            self.crashes_ns.append(planned_ns)
            self.kill()

    def kill(self) -> None:
        self.process.send_signal(signal.SIGKILL)

    def terminate(self) -> None:
        self.process.send_signal(signal.SIGTERM)

    async def run(self) -> None:
        """Run the node's process, restarting it whenever it dies, until the node has finished or `released` is set.

        Raises `ProtocolError` if the protocol ended the process, and `NodeFailedError` for any other error.
        """
        while not self._may_exit:
            code = await self.process.run()
            if self._may_exit:
                return
            if code == MISTAKE:
                raise ProtocolError(await self._error_message())
            if code > 0:
                raise await self._failure(f"failed (exit code {code})")
            self.deaths_ns.append(time.time_ns())
            self.restarts += 1
            if self.restarts > MAX_DEATHS:
                raise await self._failure(f"died {self.restarts} times")
            self.before_restart()

    @property
    def _may_exit(self) -> bool:
        return self.released or self._finished()

    async def _failure(self, what: str) -> NodeFailedError:
        return NodeFailedError(f"node {self.number} {what}; its log ends:\n{await self.process.read_log()}")

    async def _error_message(self) -> str:
        """Return the last line of the node's log, or the whole log if the user asked for tracebacks."""
        text = (await self.process.read_log(complete=True)).strip()
        return text if os.environ.get(TRACEBACK) else text.rpartition("\n")[2]
