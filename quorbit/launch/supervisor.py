"""Supervision of one node: start its process, kill it when the scenario crashes it, restart it when it has died."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from quorbit.launch.cleanup import tail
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

    def __init__(
        self,
        replica: int,
        command: Sequence[str],
        log: Path,
        process_group: int,
        environment: Mapping[str, str],
        finished: Callable[[], bool],
    ) -> None:
        """Prepare to run `command`. Once `finished()` returns True, an exit of the process is not treated as a
        crash."""
        self.replica = replica
        self.log = log
        self.crashes_ns: list[int] = []
        """The scenario's crashes that killed a process, in ns after the start."""
        self.deaths_ns: list[int] = []
        """Unix times at which a process was found dead."""
        self.released = False
        """True once the launcher lets the node exit, whether it has finished or not."""
        self.restarts = 0
        self._command = command
        self._process_group = process_group
        self._environment = environment
        self._finished = finished
        self._process: asyncio.subprocess.Process | None = None

    @property
    def pid(self) -> int | None:
        """The id of the running process; None if there is none."""
        return None if self._process is None else self._process.pid

    def crash(self, planned_ns: int) -> None:
        """Kill the node's process to carry out the crash that the scenario schedules for `planned_ns`."""
        if self._process is not None:
            self.crashes_ns.append(planned_ns)
            self.kill()

    def kill(self) -> None:
        """Send SIGKILL to the process, if there is one."""
        self._signal(signal.SIGKILL)

    def terminate(self) -> None:
        """Send SIGTERM to the process, if there is one."""
        self._signal(signal.SIGTERM)

    def _signal(self, number: int) -> None:
        if self._process is not None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self._process.pid, number)

    async def run(self) -> None:
        """Run the node's process, restarting it whenever it dies, until the node has finished or `released` is set.

        Raises `ProtocolError` if the protocol ended the process, and `NodeFailedError` for any other error.
        """
        while not self._may_exit:
            code = await self._run_process()
            if self._may_exit:
                return
            if code == MISTAKE:
                raise ProtocolError(self._error_message())
            if code > 0:
                raise NodeFailedError(f"node {self.replica} failed (exit code {code}); its log ends:\n{tail(self.log)}")
            self.deaths_ns.append(time.time_ns())
            self.restarts += 1
            if self.restarts > MAX_DEATHS:
                raise NodeFailedError(
                    f"node {self.replica} died {self.restarts} times; its log ends:\n{tail(self.log)}"
                )

    @property
    def _may_exit(self) -> bool:
        return self.released or self._finished()

    def _error_message(self) -> str:
        """Return the last line of the node's log, or the whole log if the user asked for tracebacks."""
        text = self.log.read_text(encoding="utf-8", errors="replace").strip()
        return text if os.environ.get(TRACEBACK) else text.rpartition("\n")[2]

    async def _run_process(self) -> int:
        """Run the process to its end; returns its exit code, negative if a signal ended it."""
        with self.log.open("ab") as log:
            self._process = process = await asyncio.create_subprocess_exec(
                *self._command,
                stdin=asyncio.subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                process_group=self._process_group,
                env=self._environment,
            )
        try:
            return await process.wait()
        except asyncio.CancelledError:
            self.kill()
            await process.wait()
            raise
        finally:
            self._process = None
