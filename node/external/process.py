"""The process of a replica program: starting it, exchanging lines with it, and ending it with all its children."""

import os
import select
import signal
import subprocess
import sys
import threading
import time
import weakref
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Final, NoReturn
lazy import fcntl  # Unix only, like programs
lazy import termios

import msgspec

from quorbit.node.contract import BreachError
from quorbit.node.external.command import Command
from quorbit.node.external.lines import FORMAT, HelloEvent
from quorbit.node.handler_timeout import TIMEOUT_VARIABLE, OverdueError, patience_s

MAX_LINE_BYTES: Final = 16 * 2**20
START_TIMEOUTS: Final = 12
"""The time allowed for the first answer, in handler timeouts. The command may have to compile the program first."""
MAX_PROCESSES: Final = 4
"""The number of different programs that each thread keeps running between runs."""
HELLO: Final = msgspec.json.encode(HelloEvent(format=FORMAT)) + b"\n"
_READ_BYTES: Final = 2**16
_STDERR_BYTES: Final = 8192
_STDERR_SHOWN: Final = 600
_POLL_MS: Final = 250
_EXIT_WAIT_S: Final = 1.0
FLUSH_HINT_S = 3.0
"""Time after which the user is told of a program that has read its first line and not answered."""
_GUARD: Final = ("/bin/sh", "-c", "read line; kill -s KILL 0")
"""A process that kills its process group once its input closes, which happens however Quorbit ends."""

Recorder = Callable[[bytes, bool], object]
"""A function that receives each exchanged line, and True if the program wrote that line."""


class ProgramError(BreachError):
    """A replica program has failed or has broken the format. The text is a clause that begins with "the program"."""


class StartError(ProgramError):
    """A replica program could not be started, for a reason that does not depend on the scenario."""


class KilledError(ProgramError):
    """A replica program was ended from outside, as by a kernel that is out of memory."""


class ProgramProcess:
    """A running replica program. It holds any number of replicas, each identified by a seat number."""

    def __init__(self, command: Command, record: Recorder | None = None) -> None:
        """Start an external replica program, and perform the initial handshake. Raises `ProgramError` if that fails.

        The optional callback `record` is passed each line that is exchanged with the program.
        """
        self.failure: str | None = None
        """The error that ended the program; None while it runs."""
        self.free_seats: list[int] = []
        self._seats = 0
        self._record = record
        self._stderr = b""
        self._hinted: set[str] = set()
        with ExitStack() as cleanup:
            self._process = _spawn(command, cleanup)
            self.stop = weakref.finalize(self, cleanup.pop_all().close)
            """End the program and its children. This also happens once the object is unused, and at exit."""
        assert self._process.stdin and self._process.stdout and self._process.stderr  # noqa: PT018
        pipes = self._process.stdin, self._process.stdout, self._process.stderr
        self._input, self._output, self._errors = (pipe.fileno() for pipe in pipes)
        os.set_blocking(self._input, False)
        os.set_blocking(self._errors, False)
        self._poller = select.poll()
        self._poller.register(self._output, select.POLLIN)
        self._poller.register(self._errors, select.POLLIN)
        self.greeting = self.exchange(HELLO, START_TIMEOUTS * handler_timeout_s())
        """The program's answer to `hello`."""

    def take_seat(self) -> int:
        """Reserve a number for one replica in the program. The caller must later append it to `free_seats`."""
        if self.free_seats:
            return self.free_seats.pop()
        self._seats += 1
        return self._seats - 1

    def exchange(self, line: bytes, timeout_s: float | None = None) -> bytes:
        """Write one line to the program, and return the line that it answers. Raises `ProgramError`.

        If `timeout_s` is None, this call has no time limit of its own, so the caller must run a watchdog.
        """
        if self.failure is not None:
            raise ProgramError(self.failure)
        if self._record is not None:
            self._record(line, False)
        try:
            answer = self._write_and_read(line, None if timeout_s is None else time.monotonic() + timeout_s)
        except OverdueError, TimeoutError:
            if self._process.poll() is not None:
                self._fail_at_exit()
            within = "in time" if timeout_s is None else f"within {timeout_s:g} s"
            self.fail(
                f"has not returned a complete line {within}; it must flush stdout ({TIMEOUT_VARIABLE} sets the limit)"
            )
        except BaseException:
            # After an interruption, the next answer would belong to this line.
            self.failure = self.failure or "the program was interrupted"
            self._process.kill()
            self.stop()
            raise
        if self._record is not None:
            self._record(answer, True)
        return answer

    def hint(self, doubt: str) -> None:
        """Tell the user once of a likely mistake, at once, while the run goes on."""
        if doubt not in self._hinted:
            self._hinted.add(doubt)
            print(f"warning: the program {doubt}", file=sys.stderr, flush=True)

    def fail(self, fault: str, kind: type[ProgramError] = ProgramError) -> NoReturn:
        """Kill the program and raise a `ProgramError`: "the program", `fault` and the end of its stderr."""
        self._read_stderr()
        self._process.kill()
        self.stop()
        self.failure = f"the program {fault}; {_describe_stderr(self._stderr)}"
        raise kind(self.failure) from None

    def _write_and_read(self, line: bytes, deadline_s: float | None) -> bytes:
        unsent, answer = self._write(line), b""
        hint_s = FLUSH_HINT_S if line is HELLO else None
        while True:
            # A line that exceeds the pipe's buffer is rare, so the rest is simply retried after a millisecond.
            ready = self._poller.poll(1 if unsent else _POLL_MS)
            if not ready and self._process.poll():  # the program has failed, but a child keeps its stdout open
                self._fail_at_exit(answer)
            if hint_s is not None and not ready and not _unread_bytes(self._input):
                hint_s -= _POLL_MS / 1e3
                if hint_s <= 0:  # not an error: a wrapper such as docker reads its input long before the program does
                    self.hint("has read its first line and not answered yet: it must flush stdout after each line")
            for pipe, _ in ready:
                if pipe == self._errors:
                    self._read_stderr()
                    continue
                part = os.read(pipe, _READ_BYTES)
                answer += part
                if (end := part.find(b"\n")) >= 0:
                    if end + 1 < len(part) or unsent:
                        self.fail(f"printed more than one line in answer, {quote(answer)}, but logs belong on stderr")
                    return answer
                if not part:
                    self._fail_at_exit(answer)
                if len(answer) > MAX_LINE_BYTES:
                    self.fail(f"printed a line of more than {MAX_LINE_BYTES >> 20} MiB, {quote(answer)}")
            if unsent:
                unsent = self._write(unsent)
            if deadline_s is not None and time.monotonic() > deadline_s:
                raise TimeoutError

    def _write(self, data: bytes) -> bytes:
        """Write as much of `data` as the pipe to the program takes now, and return the rest."""
        try:
            return data[os.write(self._input, data) :]
        except BlockingIOError:
            return data
        except BrokenPipeError:
            self._fail_at_exit()

    def _read_stderr(self) -> None:
        """Read any pending stderr output of the program without blocking. Only the most recent bytes are kept."""
        if not self.stop.alive:
            return
        with suppress(BlockingIOError, KeyError):
            if part := os.read(self._errors, 16 * _READ_BYTES):
                self._stderr = (self._stderr + part)[-_STDERR_BYTES:]
            else:
                self._poller.unregister(self._errors)

    def _fail_at_exit(self, unfinished: bytes = b"") -> NoReturn:
        after = f" after the unfinished line {quote(unfinished)}" if unfinished else ""
        try:
            code = self._process.wait(_EXIT_WAIT_S)
        except subprocess.TimeoutExpired:
            self.fail(f"closed its stdin or stdout{after}")
        kind = KilledError if -code in (signal.SIGKILL, signal.SIGTERM) else ProgramError
        self.fail(f"exited with code {code}{after}" if code >= 0 else f"was killed by signal {-code}{after}", kind)


def _unread_bytes(pipe: int) -> int:
    return int.from_bytes(fcntl.ioctl(pipe, termios.FIONREAD, bytes(4)), sys.byteorder)


def handler_timeout_s() -> float:
    """Return the time that a program may take for one answer. Raises `StartError` if the setting is invalid."""
    try:
        return patience_s(os.environ)
    except ValueError as error:
        raise StartError(f"the program was not started: {error}") from None


def quote(line: bytes) -> str:
    """Return the beginning of a program's output in quotes, with control characters escaped."""
    text = line[:400].decode(errors="replace").rstrip("\n")
    return repr(text if len(text) <= 100 else f"{text[:100]}…")


def _describe_stderr(stderr: bytes) -> str:
    """Format the end of a program's stderr as a clause on one line."""
    lines = [line for line in stderr.decode(errors="replace").splitlines() if line.strip()]
    # Indented lines are usually the frames of a stack trace, which would push out its message.
    # Go and Java indent frames with a tab and begin with the innermost, which has the line that failed.
    innermost = next((line for line in lines if line[0] == "\t"), None)
    kept = [line.lstrip() for line in lines if not line[0].isspace() or line is innermost]
    text = " | ".join(kept or lines)
    text = "".join(each if each.isprintable() else " " for each in text)
    return (
        f"its stderr ends: {'…' if len(text) > _STDERR_SHOWN else ''}{text[-_STDERR_SHOWN:]}"
        if text
        else "its stderr is empty"
    )


def _spawn(command: Command, cleanup: ExitStack) -> subprocess.Popen[bytes]:
    """Start a program in a new process group, which `cleanup` kills when it is closed. Raises `StartError`."""
    if sys.platform == "win32":
        raise StartError("the program needs Linux or macOS; on Windows, use WSL")
    pipe, nothing = subprocess.PIPE, subprocess.DEVNULL
    try:
        if command.hashed() != command:
            raise StartError(f"the program's files in {command.folder} have changed since the scenario was read")
        guard = subprocess.Popen(_GUARD, stdin=pipe, stdout=nothing, stderr=nothing, process_group=0)
        processes = [guard]
        cleanup.callback(_end_group, processes, os.getpid())
        program = subprocess.Popen(
            command.words, 0, stdin=pipe, stdout=pipe, stderr=pipe, cwd=command.folder, process_group=guard.pid
        )
        processes.append(program)
        cleanup.callback(_await_exit, program)
    except (OSError, ValueError) as error:
        why = getattr(error, "strerror", None) or error
        remedy = _suggest_start_remedy(command)
        raise StartError(f"the program cannot be started in {command.folder} ({why}); {remedy}") from None
    return program


def _await_exit(program: subprocess.Popen[bytes]) -> None:
    """Close a program's input, and wait briefly for the program to exit."""
    # Programs clean up at the end of their input: `go run`, for example, deletes the binary that it has built.
    assert program.stdin
    program.stdin.close()
    with suppress(subprocess.TimeoutExpired):
        program.wait(_EXIT_WAIT_S)  # returns at once in a forked child


def _suggest_start_remedy(command: Command) -> str:
    """Return advice on a command that the operating system has refused to start."""
    first = command.words[0]
    file = os.path.join(command.folder, first)
    if not os.path.isfile(file):
        return "install or build it"
    if os.sep not in first:
        return f'write "./{first}"'
    if not os.access(file, os.X_OK):
        return "make it executable with chmod +x"
    return "a script needs a #! line with an installed interpreter and LF line endings, and a binary this platform"


def _end_group(processes: list[subprocess.Popen[bytes]], owner: int) -> None:
    """Kill a program's process group, and close the pipes to its `processes`. The first of them leads the group.

    `owner` is the id of the process that started the program. In any other process, such as a forked child, only the
    pipes are closed.
    """
    if os.getpid() == owner:
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(processes[0].pid, signal.SIGKILL)
    for process in processes:
        for pipe in filter(None, (process.stdin, process.stdout, process.stderr)):
            pipe.close()
        if os.getpid() == owner:
            process.kill()  # in case it has left the group
        process.wait()  # returns at once in a forked child


class _ThreadState(threading.local):
    """The replica programs that one thread is running, and the callbacks that record their input and output.

    Threads cannot share a program, because their lines would mix.
    """

    def __init__(self) -> None:
        self.running: dict[Command, ProgramProcess] = {}
        """The programs that are kept for the next run, least recently used first."""
        self.recorders: list[Recorder] = []


_thread: Final = _ThreadState()
_started: Final[weakref.WeakSet[ProgramProcess]] = weakref.WeakSet()


def running_process(command: Command) -> ProgramProcess:
    """Return this thread's running process of a program, starting it if necessary. Raises `ProgramError`."""
    running = _thread.running
    process = running.pop(command, None)
    if process is None or process.failure is not None:
        process = ProgramProcess(command, _thread.recorders[-1] if _thread.recorders else None)
        _started.add(process)
    running[command] = process
    if len(running) > MAX_PROCESSES:
        del running[next(iter(running))]
    return process


def stop_programs() -> None:
    """End the programs that this thread keeps between runs. The next run starts its program again."""
    while _thread.running:
        _thread.running.popitem()[1].stop()


@contextmanager
def recording(record: Recorder) -> Iterator[None]:
    """Within this context, run programs in fresh processes, and pass each exchanged line to `record`."""
    stop_programs()
    _thread.recorders.append(record)
    try:
        yield
    finally:
        _thread.recorders.pop()
        stop_programs()


def _release_after_fork() -> None:
    """In a forked child, close the pipes to the parent's programs, which would otherwise outlive the parent."""
    for process in list(_started):
        process.failure = "the program belongs to another process"
        process.stop()
    _thread.running.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_release_after_fork)
