"""Decides whether runs in one process may share the state of the user's modules.

In a command and in a study's worker they may not. In the user's own process they do, because its script holds classes
and objects of those modules.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

_ISOLATING: Final = ContextVar("runs share no state", default=False)


@contextmanager
def isolating_runs() -> Iterator[None]:
    """Make `isolated_run` take effect, inside the `with` block or the decorated function."""
    before = _ISOLATING.set(True)
    try:
        yield
    finally:
        _ISOLATING.reset(before)


def is_isolating() -> bool:
    return _ISOLATING.get()


@contextmanager
def isolated_run() -> Iterator[None]:
    """Give the run in the `with` block its own import of the user's modules, if runs are being isolated."""
    if not is_isolating():
        yield
        return
    from quorbit.node.fresh_modules import fresh_modules  # every command imports this module, even for `--help`

    with fresh_modules():
        yield
