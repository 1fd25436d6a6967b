"""Starts nodes through fork servers (`node/process/fork_server.py`), which this process keeps for its later runs.

A node inherits its server's hash seed, environment and limits. Python and libraries read many of these only once, so a
server is reused only while all of them are what a new process would get.

`multiprocessing`'s fork server does not fit: a process has only one, its hash seed cannot be chosen, and its children
run the main script again.
"""

import asyncio
import atexit
import os
import pickle
import select
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Mapping
from contextlib import suppress
from tempfile import TemporaryFile
from typing import Final
lazy import resource

from quorbit.launch.deaths import describe_exit
from quorbit.node.process.node_start import STATUS_RECORD, NodeStart, Status
from quorbit.node.process.title import ROOM

HASH_SEEDS: Final = 2
"""The number of hash seeds among a run's nodes. Each needs a server, whose imports take over half a CPU second."""
_EXIT_TIMEOUT_MS: Final = 10_000
"""Time to wait for the report of a killed node's end, which a frozen server would never send."""
_FAILED: Final = 1


class ForkedNode:
    """One node process. The caller must end with `kill`, even if the process has exited.

    If its server dies, nobody could report its exit code, so it is killed.
    """

    def __init__(self, start: NodeStart, environment: Mapping[str, str]) -> None:
        """Ask for the process, without waiting for it. Raises OSError."""
        self.pid: int | None = None
        """None until `poll` has found that the process runs."""
        self._code: int | None = None
        self._log = start.log
        reading_end, writing_end = os.pipe()
        self._status_pipe = open(reading_end, "rb", buffering=0)  # noqa: SIM115
        try:
            with TemporaryFile() as start_file:
                pickle.dump(start, start_file)
                start_file.seek(0)
                self._server = _servers.request(self, environment, [start_file.fileno(), writing_end])
        except BaseException:
            self._status_pipe.close()
            raise
        finally:
            os.close(writing_end)

    def poll(self) -> int | None:
        """Return the exit code, which is negative if a signal ended the process; None if it has not ended."""
        while self._code is None and self._has_status(timeout_ms=0):
            self._read_status()
        return self._code

    async def wait(self) -> int:
        """Wait for the exit code."""
        loop, readable = asyncio.get_running_loop(), asyncio.Event()
        loop.add_reader(self._status_pipe.fileno(), readable.set)
        try:
            while (code := self.poll()) is None:
                await readable.wait()
                readable.clear()
        finally:
            loop.remove_reader(self._status_pipe.fileno())
        return code

    def send_signal(self, number: int) -> None:
        if self.pid is not None and self._code is None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def kill(self) -> None:
        """Kill the process, and wait for its end. One that is not forked yet exits when it finds the pipe closed."""
        if self.poll() is None and self.pid is not None:
            self.send_signal(signal.SIGKILL)
            if self._has_status(_EXIT_TIMEOUT_MS):
                self._read_status()
        if self._code is None:
            self._code = -signal.SIGKILL
        self._status_pipe.close()
        self._server.nodes.discard(self)

    def _has_status(self, timeout_ms: int) -> bool:
        pipes = select.poll()
        pipes.register(self._status_pipe, select.POLLIN)
        return bool(pipes.poll(timeout_ms))

    def _read_status(self) -> None:
        record = self._status_pipe.read(STATUS_RECORD.size)
        if not record:
            self._end_with_server()
            return
        status, number = STATUS_RECORD.unpack(record)
        if status == Status.STARTED:
            self.pid = number
        elif status == Status.NOT_FORKED:
            self._end(_FAILED, f"its process cannot be started: {os.strerror(number)}")
        elif self.pid is None and number == _FAILED:  # it may have had no log yet
            self._end(_FAILED, self._server.last_line())
        else:
            self._code = number

    def _end_with_server(self) -> None:
        self.send_signal(signal.SIGKILL)
        server_code = self._server.process.wait()
        if server_code < 0:
            self._end(-signal.SIGKILL, f"its fork server {describe_exit(server_code)}")
        else:
            self._end(_FAILED, f"its fork server has failed: {self._server.last_line()}")

    def _end(self, code: int, reason: str) -> None:
        """Record an end that the node could not explain in its log itself."""
        self._code = code
        with suppress(OSError), open(self._log, "a", encoding="utf-8") as log:  # the disk may be full
            log.write(reason and f"{reason}\n")


class _ServerHandle:
    """A fork server's process, and the connection to it."""

    def __init__(self, environment: Mapping[str, str], settings: object) -> None:
        self.settings = settings
        self.nodes: set[ForkedNode] = set()
        self._output = TemporaryFile()  # noqa: SIM115
        self.connection, its_end = socket.socketpair()
        # -P, because the folder in which we run may have a package named quorbit.
        command = [sys.executable, "-P", "-m", "quorbit.node.process.fork_server", ROOM]
        with its_end:
            # In a group of its own, because it must outlast both Ctrl-C and the cleanup of a run.
            self.process = subprocess.Popen(
                command,
                stdin=its_end.fileno(),
                stdout=self._output,
                stderr=self._output,
                env=environment,
                process_group=0,
            )

    def last_line(self) -> str:
        descriptor = self._output.fileno()
        output = os.pread(descriptor, os.fstat(descriptor).st_size, 0)
        return output.decode(errors="replace").strip().rpartition("\n")[2]

    def stop(self) -> None:
        self.process.kill()  # it may be frozen, or still be importing
        self.process.wait()
        self.close()

    def close(self) -> None:
        self.connection.close()
        self._output.close()


class _ServerPool:
    """This process's fork servers. Runs in several threads can share them."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._servers: list[_ServerHandle] = []
        """The most recently used one is last."""

    def request(self, node: ForkedNode, environment: Mapping[str, str], descriptors: list[int]) -> _ServerHandle:
        """Send the request for `node` to a server that has this `environment`, and return that server."""
        with self._lock:
            server = self._take_server(environment)
            self._servers.append(server)
            with suppress(ConnectionError):  # it has just died, which the node's closed pipe will show
                socket.send_fds(server.connection, [b"+"], descriptors)
            server.nodes.add(node)
            self._stop_idle(self._servers[:-HASH_SEEDS])
        return server

    def stop_idle(self) -> None:
        with self._lock:
            self._stop_idle(self._servers.copy())

    def stop(self) -> None:
        while self._servers:
            self._servers.pop().stop()

    def disown(self) -> None:
        """Forget the servers in a forked copy of this process, whose connections would keep them alive."""
        self._lock = threading.Lock()
        while self._servers:
            server = self._servers.pop()
            server.process.poll()  # which finds that it is no child, so that `Popen` does not warn of it
            server.close()

    def _take_server(self, environment: Mapping[str, str]) -> _ServerHandle:
        settings = dict(environment), _inherited_settings()
        for server in self._servers:
            if server.settings == settings and server.process.poll() is None:
                self._servers.remove(server)
                return server
        return _ServerHandle(environment, settings)

    def _stop_idle(self, servers: list[_ServerHandle]) -> None:
        for server in servers:
            if not server.nodes:
                self._servers.remove(server)
                server.stop()


def stop_idle_servers() -> None:
    """Free the memory of this process's fork servers, unless they have nodes."""
    _servers.stop_idle()


def _inherited_settings() -> dict[str, object]:
    """Return what a new process would inherit from this one, apart from the environment and the working directory."""
    umask = os.umask(0o077)  # it can only be read by setting it; a file that another thread creates now is private
    os.umask(umask)
    return {
        "umask": umask,
        "limits": [resource.getrlimit(getattr(resource, name)) for name in dir(resource) if name.startswith("RLIMIT_")],
        "cores": os.sched_getaffinity(0) if hasattr(os, "sched_getaffinity") else None,
        "priority": os.getpriority(os.PRIO_PROCESS, 0),
        "owner": (os.geteuid(), os.getegid()),
        "session": os.getsid(0),  # a node can only join a process group of its own session
    }


_servers: Final = _ServerPool()
atexit.register(_servers.stop)
if hasattr(os, "register_at_fork"):  # Windows has no nodes, but imports this module
    os.register_at_fork(after_in_child=_servers.disown)
