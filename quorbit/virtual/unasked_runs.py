"""Keeps the runs that the user has not asked for, such as reruns and trials, from the files of the user's code."""

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

from quorbit.node.fresh_modules import SecondImportError
from quorbit.node.user_files.file_use import RefusedWriteError, refusing_writes
from quorbit.run_warnings import Kind, RunWarning
from quorbit.scenario.files.code_files import CodeFiles

NO_RERUNS: Final = "no reruns were made"
_ASKED: Final = ContextVar("the user has asked for reruns", default=False)


@contextmanager
def reruns_asked(is_asked: bool) -> Iterator[None]:
    """Let the reruns of the `with` block write the user's files, if `is_asked`."""
    before = _ASKED.set(is_asked)
    try:
        yield
    finally:
        _ASKED.reset(before)


def are_reruns_asked() -> bool:
    return _ASKED.get()


@contextmanager
def only_reading(code: CodeFiles) -> Iterator[None]:
    """Raise `RefusedWriteError` if `code` has written a file, or is about to, unless the user has asked for reruns."""
    if _ASKED.get() or code.is_empty:
        yield
        return
    if (written := code.find_written(code.loaded_ns)) is not None:
        raise RefusedWriteError(written)
    with refusing_writes(code.modules):
        yield


@contextmanager
def leaving_no_trace(code: CodeFiles, *, shares_modules: bool) -> Iterator[None]:
    """Raise `RefusedWriteError` if the trial run of the `with` block writes, unless the user has asked for reruns.

    What earlier runs wrote does not count: a trial ends early, and must not work only once.
    """
    if _ASKED.get() or code.is_empty:
        yield
        return
    if shares_modules and (log := code.find_open_log()) is not None:
        raise RefusedWriteError(log)
    began_ns = time.time_ns()
    with refusing_writes(code.modules):
        yield
    if (written := code.find_unseen_write(began_ns)) is not None:
        raise RefusedWriteError(written, is_too_late=True)


def describe_write(path: str) -> str:
    return f"your code writes {short_path(path)}"


def explain_skipped_reruns(purpose: str, error: RefusedWriteError | SecondImportError) -> RunWarning:
    """Say in one line that the reruns of a cross-check were not made, why, and how to get them."""
    skipped = f"{NO_RERUNS} to {purpose}"
    if isinstance(error, RefusedWriteError):
        remedy = "--cross-check makes them, and they write it too"
        return RunWarning(Kind.NO_RERUNS, error.path, f"{skipped}, because {describe_write(error.path)}; {remedy}")
    why = f"{error.module} cannot be imported a second time ({error.why}), so they would share its state"
    remedy = "make its top level skip what an earlier import has done"
    return RunWarning(Kind.NO_RERUNS, error.module, f"{skipped}, because {why}; {remedy}")


def short_path(path: str) -> str:
    return path.removeprefix(os.getcwd() + os.sep)
