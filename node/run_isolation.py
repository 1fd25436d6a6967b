"""Decides whether runs in one process may share the state of the user's modules.

In a command and in a study's worker they may not. In the user's own process they do, because its script holds classes
and objects of those modules.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

_ISOLATING: Final = ContextVar("runs share no state", default=False)


@contextmanager
def isolating_runs() -> Iterator[None]:
    """Make `isolated_calls.isolated` take effect, inside the `with` block or the decorated function."""
    before = _ISOLATING.set(True)
    try:
        yield
    finally:
        _ISOLATING.reset(before)


def is_isolating() -> bool:
    return _ISOLATING.get()
