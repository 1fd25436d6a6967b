"""The cleanup process: it outlives its launcher, keeps the broker running, and leaves nothing behind.

A launcher can be killed so that it cannot clean up after itself. So it starts this process first and holds the other
end of its standard input, which the operating system closes however the launcher ends. Then, or on SIGTERM, this
process ends every other process of its group, into which the launcher puts its nodes, and removes the run's folder.

It reads one JSON object per line: {"folder": PATH} names the folder to remove, {"command": [...], "log": PATH} names a
command to keep running, and {"restart": PATH} restarts the command with that log. It is started by its path and imports
only the standard library, to be ready at once.
"""

import contextlib
import json
import os
import select
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

EXIT_SUFFIX = ".exit"
"""Added to the path of a command's log, this names the file that has the command's last exit code."""
FIRST_PAUSE_S = 0.3
LONGEST_PAUSE_S = 5.0
STABLE_S = 5.0
"""Uptime after which a command counts as stable, which resets its restart backoff."""
TERMINATION_S = 2.0
"""Time that a process has between SIGTERM and SIGKILL."""
GIVE_UP_S = 10.0
"""Time after which to stop waiting for processes that survive SIGKILL."""


class RestartedCommand:
    """A command that is started again when it ends, after a pause that doubles while it keeps ending early."""

    def __init__(self, command: list[str], log: str) -> None:
        self._command = command
        self.log = log
        self._process: subprocess.Popen[bytes] | None = None
        self._pause_s = FIRST_PAUSE_S
        self._started_s = self._due_s = time.monotonic()

    def start_if_due(self) -> float | None:
        """Start the command if it is not running and its restart delay has passed.

        Returns the seconds until the next attempt, or None if the command is now running.
        """
        now_s = time.monotonic()
        if self._process is not None and self._process.poll() is None:
            return None
        if self._process is not None:
            with contextlib.suppress(OSError):  # the disk may be full
                Path(self.log + EXIT_SUFFIX).write_text(str(self._process.returncode), encoding="ascii")
            self._process = None
            self._pause(now_s)
        if now_s >= self._due_s:
            self._start(now_s)
        return None if self._process is not None else max(0.0, self._due_s - now_s)

    def kill(self) -> None:
        """Send SIGKILL to the command's process, if it runs."""
        if self._process is not None:
            self._process.kill()

    def _start(self, now_s: float) -> None:
        self._started_s = now_s
        with open(os.open(self.log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600), "ab") as log:
            try:
                self._process = subprocess.Popen(
                    self._command, stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT
                )
            except OSError as error:
                log.write(f"{self._command[0]} did not start: {error}\n".encode())
                self._pause(now_s)

    def _pause(self, now_s: float) -> None:
        if now_s - self._started_s >= STABLE_S:
            self._pause_s = FIRST_PAUSE_S
        self._due_s = now_s + self._pause_s
        self._pause_s = min(2 * self._pause_s, LONGEST_PAUSE_S)


class Instructions:
    """What the launcher has told this process over standard input: commands to keep running, and a folder to remove."""

    def __init__(self) -> None:
        self.folder: str | None = None
        self.commands: list[RestartedCommand] = []
        self._unread = b""

    def read(self) -> bool:
        """Read pending instructions from standard input. Returns False once the launcher has closed the pipe."""
        arrived = os.read(0, 65_536)
        *lines, self._unread = (self._unread + arrived).split(b"\n")
        for line in lines:
            instruction = json.loads(line)
            self.folder = instruction.get("folder", self.folder)
            if instruction.get("command"):
                self.commands.append(RestartedCommand(instruction["command"], instruction["log"]))
            for command in self.commands:
                if command.log == instruction.get("restart"):
                    command.kill()
        return arrived != b""


def watch(instructions: Instructions) -> None:
    """Keep the commands in `instructions` running until the launcher is gone or SIGTERM arrives."""
    terminated: list[int] = []
    wake, wake_end = os.pipe()
    os.set_blocking(wake, False)
    os.set_blocking(wake_end, False)
    signal.set_wakeup_fd(wake_end, warn_on_full_buffer=False)
    signal.signal(signal.SIGTERM, lambda number, frame: terminated.append(number))
    # Use no-op handlers, because child processes would inherit SIG_IGN.
    for harmless in (signal.SIGINT, signal.SIGHUP, signal.SIGCHLD):
        signal.signal(harmless, lambda number, frame: None)
    while not terminated:
        pauses_s = [command.start_if_due() for command in instructions.commands]
        pause_s = min((each for each in pauses_s if each is not None), default=None)
        ready, _, _ = select.select([0, wake], [], [], pause_s)
        if wake in ready:
            os.read(wake, 4096)
        if 0 in ready and not instructions.read():
            return


def other_processes() -> list[int]:
    """Return the ids of the other running processes in this process group, excluding zombies."""
    group, myself = os.getpgrp(), os.getpid()
    return [
        pid for pid, its_group, state in list_processes() if its_group == group and pid != myself and state not in "ZX"
    ]


def list_processes(proc: Path = Path("/proc")) -> Iterator[tuple[int, int, str]]:
    """Yield (process id, group id, state letter) for every process, from /proc or else from `ps`."""
    return _processes_of_proc(proc) if (proc / "self" / "stat").exists() else _processes_of_ps()


def _processes_of_proc(proc: Path) -> Iterator[tuple[int, int, str]]:
    for entry in os.listdir(proc):
        if entry.isdigit():
            try:
                text = Path(proc, entry, "stat").read_text(encoding="utf-8", errors="replace")
            except OSError:
                continue
            # The name of a program may hold spaces and parentheses; what follows its last parenthesis does not.
            state, _, group = text.rpartition(")")[2].split()[:3]
            yield int(entry), int(group), state


def _processes_of_ps() -> Iterator[tuple[int, int, str]]:
    # In a group of its own, or it would list itself.
    listing = subprocess.run(
        ["ps", "-A", "-o", "pid=,pgid=,stat="], capture_output=True, text=True, process_group=0, check=False
    )
    for line in listing.stdout.splitlines():
        pid, group, state = line.split()[:3]
        yield int(pid), int(group), state[0]


def end_others() -> None:
    """End all other processes of the group: first with SIGTERM, a little later with SIGKILL."""
    group = os.getpgrp()
    os.killpg(group, signal.SIGTERM)
    # A stopped process handles SIGTERM only once it continues.
    os.killpg(group, signal.SIGCONT)
    began_s = time.monotonic()
    while (alive := other_processes()) and time.monotonic() < began_s + GIVE_UP_S:
        if time.monotonic() >= began_s + TERMINATION_S:
            for pid in alive:
                try:
                    os.kill(pid, signal.SIGKILL)
                except ProcessLookupError:
                    continue
        time.sleep(0.02)


def main() -> None:
    """Supervise the broker until the launcher is gone, then clean up, even after an error."""
    if os.getpgrp() != os.getpid():
        # Started by hand, it would otherwise end the shell that started it.
        os.setpgid(0, 0)
    instructions = Instructions()
    try:
        watch(instructions)
    finally:
        end_others()
        if instructions.folder is not None:
            shutil.rmtree(instructions.folder, ignore_errors=True)


if __name__ == "__main__":
    main()
