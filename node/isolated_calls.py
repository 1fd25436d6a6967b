"""Makes a run with its own import of the user's modules, or with their first import if they allow no other."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, redirect_stdout, suppress
from enum import Enum, auto
from functools import partial, wraps
from io import StringIO
from typing import Final, ParamSpec, TypeVar

from quorbit.node.fresh_modules import SecondImportError, fresh_modules, is_shared, keep_first_import
from quorbit.node.log_handlers import logging_once, muting_handlers
from quorbit.node.protocol_source import import_protocol, pinned_copies, repeatable_files
from quorbit.node.run_isolation import is_isolating
from quorbit.node.written_files import DivertedFiles, WrittenFiles, active_files, intercepting, muting_open_logs

_Arguments = ParamSpec("_Arguments")
_Outcome = TypeVar("_Outcome")
_TRIED: Final[set[tuple[str, bytes]]] = set()
"""The names and texts of the modules that have been imported a second time."""


class Purpose(Enum):
    """Why a scenario is simulated. That decides what becomes of the files that the user's modules write."""

    RUN = auto()
    """The user has asked for it, so it writes them."""
    TRIAL = auto()
    """It prepares a run, and leaves them to that."""
    RERUN = auto()
    """It explains a finished run, and leaves them as that has written them."""


def isolated(purpose: Purpose) -> Callable[[Callable[_Arguments, _Outcome]], Callable[_Arguments, _Outcome]]:
    """Give each call of the decorated function its own import of the user's modules, if runs are being isolated.

    If that import fails, the function is called again with the loaded modules. So it must not change its arguments.
    """

    def decorate(run: Callable[_Arguments, _Outcome]) -> Callable[_Arguments, _Outcome]:
        @wraps(run)
        def call(*arguments: _Arguments.args, **options: _Arguments.kwargs) -> _Outcome:
            if not is_isolating() or not repeatable_files():
                return run(*arguments, **options)
            return _call_isolated(partial(run, *arguments, **options), purpose)

        return call

    return decorate


def _call_isolated(run: Callable[[], _Outcome], purpose: Purpose) -> _Outcome:
    """Return `run()`, with new modules if possible. If their import fails, `run` begins again with the loaded ones."""
    if purpose is Purpose.RUN:
        _try_second_import()  # an import that fails halfway must not have emptied the first one's files
    if not is_shared():
        with _falling_back(), _handling_output(purpose), fresh_modules() as earlier:
            try:
                return run()
            finally:
                # A function may have made a module's first import, which would be gone with the block.
                if any(name not in earlier for name in _list_untried()):
                    _try_second_import()
    with _handling_shared_output(purpose):
        return run()


def overwrite_warnings() -> list[str]:
    """Return a warning if the import for the current run has discarded the content of files; otherwise none."""
    if (files := active_files()) is None or not (overwritten := files.list_overwritten()):
        return []
    names = ", ".join(path.removeprefix(os.getcwd() + os.sep) for path in overwritten)
    found = f"each run imports your modules anew, and so overwrites {names}"
    return [f'{found}; to keep the lines of all runs, only append, with mode "a"']


def _list_untried() -> dict[str, bytes]:
    files = repeatable_files().items()
    return {name: text for name, (_, text) in files if name in sys.modules and (name, text) not in _TRIED}


def _try_second_import() -> None:
    """Import the loaded modules once more, without effect on files, so that `is_shared` knows whether that works."""
    if is_shared() or not (untried := _list_untried()):
        return
    # Those that the scenario names come first, because a circular import may work from only one side.
    named = [name for name in pinned_copies() if name in sys.modules and name in repeatable_files()]
    with _falling_back(), _handling_output(Purpose.RERUN), redirect_stdout(StringIO()), fresh_modules():
        for name in dict.fromkeys([*named, *untried]):
            import_protocol(name, None)
        _TRIED.update(untried.items())


@contextmanager
def _falling_back() -> Iterator[None]:
    """End the `with` block at a second import that fails, and keep the modules that were loaded before it."""
    try:
        yield
    except SecondImportError as error:
        if error.module not in sys.modules:
            raise  # an enclosing block has set its first import aside
        keep_first_import(error)


@contextmanager
def _handling_output(purpose: Purpose) -> Iterator[None]:
    """Let new modules write a run's files and logs once, and keep them from those of the run for any other purpose."""
    modules = repeatable_files().keys()
    if purpose is Purpose.RUN:
        with intercepting(WrittenFiles(modules)), logging_once(is_shared):
            yield
    elif isinstance(active_files(), DivertedFiles):
        with muting_handlers(is_shared):
            yield
    else:
        with ExitStack() as cleanup:
            files = DivertedFiles(modules, cleanup, before_run=purpose is Purpose.TRIAL)
            with intercepting(files), muting_handlers(is_shared):
                yield
            if purpose is Purpose.TRIAL and is_shared():
                with suppress(OSError):
                    files.reconnect()


@contextmanager
def _handling_shared_output(purpose: Purpose) -> Iterator[None]:
    """Keep a rerun with shared modules from the run's files. A trial may open files for the run, so it writes them."""
    with ExitStack() as stack:
        if purpose is Purpose.RERUN:
            stack.enter_context(muting_open_logs())
            stack.enter_context(_handling_output(purpose))
        yield
