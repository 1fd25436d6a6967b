"""Makes a run with its own import of the user's modules, or with their first import if they allow no other."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, redirect_stdout
from enum import Enum, auto
from functools import partial, wraps
from io import StringIO
from typing import Final, ParamSpec, TypeVar

from quorbit.node.fresh_modules import (
    SecondImportError,
    executes_again,
    fresh_modules,
    is_shared,
    keep_first_import,
    modules_set_aside,
)
from quorbit.node.log_handlers import logging_once, muting_handlers
from quorbit.node.open_files import muting_open_logs
from quorbit.node.protocol_source import import_protocol, pinned_copies, repeatable_files
from quorbit.node.run_isolation import is_isolating
from quorbit.node.written_files import RestoredFiles, WrittenFiles, active_files, watching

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
    """It explains a finished run, whose logs it leaves as they are."""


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
    if purpose is Purpose.RUN and any(name in _list_untried() for name in _list_named()):
        _try_second_import()  # an import that fails halfway must not have emptied the first one's files
    if not is_shared():
        with _falling_back(), _handling_output(purpose), fresh_modules() as earlier:
            try:
                return run()
            finally:
                _try_late_imports([name for name in _list_untried() if name not in earlier])
    with _handling_shared_output(purpose):
        return run()


def overwrite_warnings() -> list[str]:
    """Return a warning if the import for the current run has discarded the content of files; otherwise none."""
    if (files := active_files()) is None or not (overwritten := files.list_overwritten()):
        return []
    names = ", ".join(path.removeprefix(os.getcwd() + os.sep) for path in overwritten)
    found = f"each run imports your modules anew, and so overwrites {names}"
    return [f'{found}; to keep a log of all runs, only append, with mode "a"']


def _list_untried() -> dict[str, bytes]:
    files = repeatable_files().items()
    return {name: text for name, (_, text) in files if name in sys.modules and (name, text) not in _TRIED}


def _list_named() -> list[str]:
    """List the loaded modules that a scenario or a metric names. They import the others, at once or in a function."""
    return [name for name in pinned_copies() if name in sys.modules and name in repeatable_files()]


def _try_second_import(late: Sequence[str] = ()) -> None:
    """Import the named and the `late` modules once more, so that `is_shared` knows whether that works."""
    if is_shared():
        return
    names = [*_list_named(), *late]
    with _falling_back(), _handling_output(Purpose.RERUN), redirect_stdout(StringIO()), fresh_modules():
        for name in names:
            import_protocol(name, None)
        _TRIED.update(_list_untried().items())


def _try_late_imports(names: Sequence[str]) -> None:
    """Find out if modules that a run was the first to import allow another import. Afterwards they would be gone."""
    if not names or is_shared():
        return
    untried = _list_untried()
    # Such a module may need what the run has set up, or else fresh modules. It cannot be imported if neither helps.
    with _handling_output(Purpose.RERUN), redirect_stdout(StringIO()):
        failing = [name for name in names if not executes_again(name)]
    if failing:
        _try_second_import(failing)
    _TRIED.update((name, untried[name]) for name in names if not is_shared())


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
    """Let new modules write a run's files and logs once, and put back the logs that they overwrite otherwise."""
    modules = repeatable_files().keys()
    with ExitStack() as afterwards:
        if purpose is Purpose.RUN:
            files = WrittenFiles(modules)
        else:
            # What a module's first import does must stay, such as a cache that it rebuilds.
            files = restored = RestoredFiles(modules & (sys.modules.keys() | modules_set_aside()))
            afterwards.enter_context(watching(None))
            afterwards.callback(restored.restore)
        afterwards.callback(files.finish)
        with watching(files), (logging_once if purpose is Purpose.RUN else muting_handlers)(is_shared):
            yield
        if purpose is Purpose.TRIAL and is_shared():
            restored.keep_changes()


@contextmanager
def _handling_shared_output(purpose: Purpose) -> Iterator[None]:
    """Keep a rerun with shared modules from the run's files. A trial may open files for the run, so it writes them."""
    with ExitStack() as stack:
        if purpose is Purpose.RERUN:
            stack.enter_context(muting_open_logs())
            stack.enter_context(_handling_output(purpose))
        yield
