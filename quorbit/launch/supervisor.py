"""Supervision of one node: start its process, kill it when the scenario crashes it, restart it when it has died."""

import os
import signal
import time
from collections.abc import Callable

from quorbit.launch.deaths import KILLED_FROM_OUTSIDE, Death, describe_exit
from quorbit.launch.node_process import NodeProcess
from quorbit.node.contract import TRACEBACK, ProtocolError
from quorbit.node.process.machine_errors import MachineError
from quorbit.node.process.node_start import OWN_FAILURE

PROTOCOL_ERRORS = frozendict({2: MachineError, OWN_FAILURE: ProtocolError})
"""The errors for a node's exit codes. 2 also means a mistake in the arguments, which the launcher made."""
_SHUT_DOWN = 0
"""The exit code of a node that has handled SIGTERM."""
MAX_DEATHS = 100
"""Number of unplanned deaths after which a node is considered broken."""
MAX_FAILED_STARTS = 10
"""The same for deaths in a row, between which the node has sent no heartbeat."""


class NodeFailedError(Exception):
    """A node's process has ended with an error, keeps dying, or is silent. The message is one line."""


class NodeSupervisor:
    """Keeps one node's process alive until the node has finished.

    A dead process is restarted at once. If the scenario plans a downtime, the new process waits for its end before
    starting the replica.
    """

    def __init__(
        self, number: int, process: NodeProcess, finished: Callable[[], bool], *, restarts_killed: bool = True
    ) -> None:
        """Prepare to run the node `number`. Once `finished()` is True, an exit of `process` is not a crash.

        Without `restarts_killed`, the node has failed if the user or the machine ends it.
        """
        self.number = number
        self.process = process
        self.crashes_ns: list[int] = []
        """The scenario's crashes that killed a process, in ns after the start."""
        self.unplanned: list[Death] = []
        """The deaths that the scenario did not cause, with the Unix times at which they were found."""
        self.failed_starts = 0
        """Number of unplanned deaths since the launcher last set this to 0, which it does at each heartbeat."""
        self.released = False
        """True once the launcher lets the node exit, whether it has finished or not."""
        self.restarts = 0
        self.before_restart: Callable[[], None] = lambda: None
        """A function that is called when the process has died, before it is started again."""
        self._finished = finished
        self._restarts_killed = restarts_killed
        self._crashing = False

    def crash(self, planned_ns: int) -> None:
        """Kill the node's process once its replica has stopped at `planned_ns`. A node may report that repeatedly."""
        if self.process.pid is not None and planned_ns not in self.crashes_ns:
            self.crashes_ns.append(planned_ns)
            self._crashing = True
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
            if code in PROTOCOL_ERRORS:
                raise PROTOCOL_ERRORS[code](await self._error_message())
            if code > 0:
                reason = (await self.process.read_log()).rpartition("\n")[2]
                raise NodeFailedError(f"node {self.number} failed (exit code {code}): {reason}")
            if not self._crashing:
                self._note_unplanned_death(code)
            self._crashing = False
            self.restarts += 1
            self.before_restart()

    def _note_unplanned_death(self, code: int) -> None:
        if not self._restarts_killed and code in (_SHUT_DOWN, *KILLED_FROM_OUTSIDE):
            raise NodeFailedError(f"node {self.number} {describe_exit(code)}, not by the scenario")
        self.unplanned.append(Death(self.number, time.time_ns(), code))
        self.failed_starts += 1
        if self.failed_starts >= MAX_FAILED_STARTS:
            how = f"{describe_exit(code)} {self.failed_starts} times in a row"
            raise NodeFailedError(f"node {self.number} cannot restart: it {how}")
        if len(self.unplanned) > MAX_DEATHS:
            raise NodeFailedError(f"node {self.number} has died {len(self.unplanned)} times")

    @property
    def _may_exit(self) -> bool:
        return self.released or self._finished()

    async def _error_message(self) -> str:
        """Return the last line of the node's log, or the whole log if the user asked for tracebacks."""
        text = (await self.process.read_log(complete=True)).strip()
        return text if os.environ.get(TRACEBACK) else text.rpartition("\n")[2]
