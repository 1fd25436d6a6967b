"""The fork server: a process that imports Quorbit once, and forks a node for each request of its launcher.

Its standard input is a Unix socket. A request is one byte with two descriptors: a file with a pickled `NodeStart`, and
a pipe for the node's `Status`. Only the new node reads that file, so the server never holds a run's keys or the user's
code, and has nothing to pass on to other nodes. When the socket closes, the server kills its nodes and exits.

It starts no thread, because a fork would copy the locks that the thread holds.
"""

import gc
import os
import pickle
import select
import signal
import socket
import sys
from contextlib import suppress
from importlib import import_module, invalidate_caches
from typing import Final, NamedTuple, NoReturn

lazy import numpy as np

from quorbit.node.process.node_start import OWN_FAILURE, STATUS_RECORD, NodeStart, Status
from quorbit.node.process.title import ProcessTitle
lazy from quorbit.node.__main__ import main as run_node

_PRELOADED: Final = (
    "quorbit.node.__main__",
    "quorbit.node.process.machine_errors",
    "quorbit.node.stepped.node",
    "quorbit.protocol",
    "concurrent.futures.thread",
    "cryptography.hazmat.primitives.asymmetric.ed25519",
    "cryptography.hazmat.primitives.serialization",
    "encodings.idna",
    "numpy.random",
)
"""What most nodes import, at once or lazily."""


class _Request(NamedTuple):
    """The descriptors of one request."""

    start_file: int
    status_pipe: int


class _Server:
    def __init__(self) -> None:
        self._launcher = socket.socket(fileno=os.dup(0))
        self._status_pipes: dict[int, int] = {}
        """By the process id of each running node."""
        self._wake, self._wake_end = socket.socketpair()
        self._wake_end.setblocking(False)
        signal.set_wakeup_fd(self._wake_end.fileno(), warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda number, frame: None)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGCHLD})

    def serve(self) -> _Request:
        """Fork for each request. This returns only in a new node, with that node's request."""
        while True:
            ready, _, _ = select.select([self._launcher, self._wake], [], [])
            if self._wake in ready:
                self._wake.recv(4096)
                self._report_exits()
            if self._launcher in ready:
                request = self._receive()
                if self._fork(request):
                    self._close_in_node()
                    return request

    def _receive(self) -> _Request:
        message, descriptors, _, _ = socket.recv_fds(self._launcher, 1, len(_Request._fields))
        if not message:
            self._exit()
        return _Request(*descriptors)

    def _fork(self, request: _Request) -> bool:
        """Return True in the new node, and False in the server."""
        try:
            pid = os.fork()
        except OSError as error:
            _report(request.status_pipe, Status.NOT_FORKED, error.errno or 0)
            os.close(request.status_pipe)
        else:
            if pid == 0:
                return True
            self._status_pipes[pid] = request.status_pipe
        os.close(request.start_file)
        return False

    def _report_exits(self) -> None:
        while self._status_pipes:
            pid, wait_status = os.waitpid(-1, os.WNOHANG)
            if pid == 0:
                return
            pipe = self._status_pipes.pop(pid)
            _report(pipe, Status.EXITED, os.waitstatus_to_exitcode(wait_status))
            os.close(pipe)

    def _close_in_node(self) -> None:
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        for each in (self._launcher, self._wake, self._wake_end):
            each.close()
        for pipe in self._status_pipes.values():
            os.close(pipe)

    def _exit(self) -> NoReturn:
        for pid in self._status_pipes:
            os.kill(pid, signal.SIGKILL)
        for pid in self._status_pipes:
            os.waitpid(pid, 0)
        os._exit(0)  # there is nothing to save, and unloading the modules takes time


def _report(pipe: int, status: Status, number: int) -> bool:
    """Return False if the launcher no longer wants the node."""
    try:
        os.write(pipe, STATUS_RECORD.pack(status, number))
    except BrokenPipeError:
        return False
    return True


def _preload() -> None:
    gc.disable()
    for module in _PRELOADED:
        import_module(module)
    with suppress(ImportError):  # it is optional
        import_module("uvloop")
    gc.freeze()  # or a collection in a node would copy the pages that it shares
    gc.enable()


def _redirect_streams(log: str) -> None:
    with open(os.devnull, "rb") as nothing, open(log, "ab") as output:
        os.dup2(nothing.fileno(), 0)
        os.dup2(output.fileno(), 1)
        os.dup2(output.fileno(), 2)


def _become_node(request: _Request, title: ProcessTitle) -> None:
    """Give this new process what it would have if the launcher had started it now, and the launcher's code."""
    with open(request.start_file, "rb") as file:
        start: NodeStart = pickle.load(file)
    _redirect_streams(start.log)
    title.set(" ".join(("quorbit node", *start.arguments)))
    # In this order, a node is always either known to the launcher or in the group that the run's cleanup kills.
    os.setpgid(0, start.process_group)
    if not _report(request.status_pipe, Status.STARTED, os.getpid()):
        sys.exit()
    os.close(request.status_pipe)

    os.chdir(start.working_directory)
    sys.argv[1:] = start.arguments
    sys.path[:] = start.search_path
    invalidate_caches()
    np.random.seed()  # Python reseeds only its own `random` after a fork
    if start.code is not None:
        start.code.install()


def main() -> int:
    """Serve until the launcher ends. This returns only in a node, with its exit code."""
    title = ProcessTitle()
    title.set("quorbit-fork-server")
    _preload()
    os.chdir("/")  # so as not to keep the folder of its first run in use
    request = _Server().serve()
    _become_node(request, title)
    return run_node(own_failure_code=OWN_FAILURE)


if __name__ == "__main__":
    sys.exit(main())
