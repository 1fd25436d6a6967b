"""The time limit on a protocol's handlers, and the exception with which the watchdog enforces it."""

import time
from collections.abc import Mapping
from pathlib import Path

TIMEOUT_VARIABLE = "QUORBIT_PATIENCE_S"
"""Name of the environment variable that sets how long a handler may take, in seconds."""
HANDLER_TIMEOUT_S = 10.0


class OverdueError(BaseException):
    """Raised inside a handler that does not return. As a `BaseException`, it bypasses `except Exception`."""


def is_overdue(error: BaseException | None) -> bool:
    """Return True if `error` arose because a handler, or a replica's program, did not answer in time."""
    while error is not None and not isinstance(error, OverdueError | TimeoutError):
        error = error.__cause__ or error.__context__
    return error is not None


def unqueued_time_s(process: int, native_thread: int) -> float:
    """Return the monotonic time, minus the time that a thread has waited for a CPU. Only Linux reports the latter.

    A limit on this clock catches both a loop and a sleep, but not a thread that a busy machine holds back.
    """
    try:
        _, queued_ns, *_ = Path(f"/proc/{process}/task/{native_thread}/schedstat").read_bytes().split()
        return time.monotonic() - int(queued_ns) / 1e9
    except OSError, ValueError:
        return time.monotonic()


def patience_s(environment: Mapping[str, str]) -> float:
    """Return one handler's wall-clock limit, `QUORBIT_PATIENCE_S`. Raises `ValueError` unless it is positive."""
    text = environment.get(TIMEOUT_VARIABLE, str(HANDLER_TIMEOUT_S))
    try:
        patience = float(text)
    except ValueError:
        patience = 0.0
    if not patience > 0:
        raise ValueError(f"{TIMEOUT_VARIABLE}={text}: must be a number of seconds, more than 0")
    return patience
