"""Makes a run with its own import of the user's modules."""

import gc
import io
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from quorbit.node.fresh_modules import SecondImportError, fresh_modules
from quorbit.node.log_handlers import logging_once
from quorbit.node.protocol_source import repeatable_files
from quorbit.node.run_isolation import is_isolating
from quorbit.node.user_files.file_use import use_of


@contextmanager
def isolated() -> Iterator[None]:
    """Give the `with` block its own import of the user's modules, if runs are being isolated.

    Raises `SecondImportError` if one of them allows only one import in a process.
    """
    if not is_isolating() or not repeatable_files():
        yield
        return
    flush_logs()  # what the new modules append must follow the lines of the loaded ones
    with logging_once(), fresh_modules():
        try:
            yield
        finally:
            flush_logs()


def call_isolated_if_possible[Outcome](run: Callable[[], Outcome]) -> Outcome:
    """Return `run()`, with the loaded modules if they allow no other import. The caller must check the run's digest."""
    with suppress(SecondImportError), isolated():
        return run()
    return run()


def flush_logs() -> None:
    """Write out the modules' buffers, which the garbage collector would write during a later run, or never."""
    if not use_of([str(file) for file, _ in repeatable_files().values()]).written:
        return
    for stream in gc.get_objects():
        if type(stream) in (io.TextIOWrapper, io.BufferedWriter):
            with suppress(OSError, ValueError, RuntimeError):  # it may be closed, or in use
                stream.flush()
