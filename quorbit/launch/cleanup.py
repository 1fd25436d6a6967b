"""Starts and controls the cleanup process, a helper that stops a run's processes even if the launcher is killed."""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from types import TracebackType

from quorbit.launch.cleanup_process import EXIT_SUFFIX

BROKER_LOG = "broker.log"
TAIL_LINES = 8
FULL_BYTES = 1 << 20
"""Free space below which a disk counts as full."""


class CleanupProcess:
    """Handle on a process that kills its process group and removes a folder when the launcher stops it or dies.

    Start node processes with `process_group=cleanup.process_group`, so that they are killed too.
    """

    def __init__(self, process: subprocess.Popen[bytes], folder: Path) -> None:
        self._process = process
        self.folder = folder

    @classmethod
    def start(cls, folder: Path) -> CleanupProcess:
        """Start the cleanup process, and create `folder` if it does not exist."""
        # It needs neither the search path nor installed packages, and starts in half the time without them.
        program = [sys.executable, "-I", "-S", str(Path(__file__).with_name("cleanup_process.py"))]
        process = subprocess.Popen(program, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, process_group=0)
        cleanup = cls(process, folder)
        try:
            # In this order, a folder that exists is always known to a process that will remove it.
            cleanup._instruct({"folder": str(folder.absolute())})
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        except BaseException:
            cleanup.stop()
            raise
        return cleanup

    @property
    def process_group(self) -> int:
        """The id of the Unix process group that is killed when the run ends."""
        return self._process.pid

    @property
    def log(self) -> Path:
        """The log file of the broker."""
        return self.folder.absolute() / BROKER_LOG

    def keep_running(self, command: Sequence[str], log: Path | None = None) -> None:
        """Have `command` started, and restarted whenever it exits. Its output goes to `log`, or the broker's."""
        self._instruct({"command": list(command), "log": str(log or self.log)})

    def restart(self, log: Path) -> None:
        """Ask the cleanup process to kill the command whose output goes to `log`, and then to start it again."""
        self._instruct({"restart": str(log)})

    def _instruct(self, instruction: dict[str, object]) -> None:
        assert self._process.stdin is not None
        self._process.stdin.write(json.dumps(instruction).encode() + b"\n")
        self._process.stdin.flush()

    def stop(self, timeout_s: float = 15.0) -> None:
        """Have the cleanup process stop the run's processes and remove its folder. If that fails, do both directly."""
        assert self._process.stdin is not None
        with contextlib.suppress(BrokenPipeError):
            self._process.stdin.close()
        # Closing may not be enough: a child forked from this process may still hold the other end open.
        self._process.terminate()
        try:
            finished = self._process.wait(timeout_s) == 0
        except subprocess.TimeoutExpired:
            finished = False
        if not finished:
            # A group of which only zombies are left does not exist, or on some systems is not ours.
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(self.process_group, signal.SIGKILL)
            self._process.wait()
        shutil.rmtree(self.folder, ignore_errors=True)

    def __enter__(self) -> CleanupProcess:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop()


def last_exit_code(log: Path) -> int | None:
    """Return the last exit code of the supervised command whose output goes to `log`, or None if it has never exited.

    A negative code is the number of the signal that killed the command.
    """
    try:
        return int(Path(f"{log}{EXIT_SUFFIX}").read_text(encoding="ascii"))
    except OSError, ValueError:
        return None


def tail(log: Path) -> str:
    """Return the last lines of a log or, for an empty one, a hint that the disk may be full."""
    try:
        lines = log.read_text(encoding="utf-8", errors="replace").splitlines()
    except OSError:
        lines = []
    if any(lines):
        return "\n".join(lines[-TAIL_LINES:])
    if is_disk_full(log.parent):
        return f"(it has printed nothing: the disk with {log.parent} is full)"
    return "(it has printed nothing)"


def is_disk_full(folder: Path) -> bool:
    return folder.exists() and shutil.disk_usage(folder).free < FULL_BYTES
