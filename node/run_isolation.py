"""Decides whether runs in one process may share the state of the user's modules.

In a command and in a study's worker they may not. In the user's own process they do, because its script holds classes
and objects of those modules.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from enum import Enum, auto
from functools import partial, wraps
from typing import Final, ParamSpec, TypeVar

_ISOLATING: Final = ContextVar("runs share no state", default=False)
_Arguments = ParamSpec("_Arguments")
_Outcome = TypeVar("_Outcome")


class Purpose(Enum):
    """Why a scenario is simulated. That decides what becomes of the files that the user's modules write."""

    RUN = auto()
    """The user has asked for it, so it writes them."""
    TRIAL = auto()
    """It prepares a run, and leaves them to that."""
    RERUN = auto()
    """It explains a finished run, and leaves them as that has written them."""


@contextmanager
def isolating_runs() -> Iterator[None]:
    """Make `isolated` take effect, inside the `with` block or the decorated function."""
    before = _ISOLATING.set(True)
    try:
        yield
    finally:
        _ISOLATING.reset(before)


def is_isolating() -> bool:
    return _ISOLATING.get()


def isolated(purpose: Purpose) -> Callable[[Callable[_Arguments, _Outcome]], Callable[_Arguments, _Outcome]]:
    """Give each call of the decorated function its own import of the user's modules, if runs are being isolated.

    If that import fails, the function is called again with the loaded modules. So it must make what it changes.
    """

    def decorate(run: Callable[_Arguments, _Outcome]) -> Callable[_Arguments, _Outcome]:
        @wraps(run)
        def call(*arguments: _Arguments.args, **options: _Arguments.kwargs) -> _Outcome:
            if not is_isolating():
                return run(*arguments, **options)
            from quorbit.node.isolated_calls import call_isolated  # every command imports this module, even `--help`

            return call_isolated(partial(run, *arguments, **options), purpose)

        return call

    return decorate
