"""The time limit on a protocol's handlers, and the exception with which the watchdog enforces it."""

from __future__ import annotations

from collections.abc import Mapping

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
