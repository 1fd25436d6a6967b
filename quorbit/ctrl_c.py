"""Ctrl-C handling, so that every command ends with one message instead of a traceback.

Python can raise KeyboardInterrupt anywhere. During an import it may turn into another exception, and in a callback it
is swallowed.
"""

import signal
import sys
from _thread import interrupt_main
from threading import Timer
from typing import Final

EXIT_CODE: Final = 130
"""The exit code of a command that Ctrl-C has ended."""
_RETRY_S: Final = 0.01
"""Delay before a swallowed KeyboardInterrupt is raised again."""


def stopped(error: BaseException) -> bool:
    """If Ctrl-C caused `error`, print that nothing was written, ignore further interrupts, and return True."""
    origin: BaseException | None = error
    while origin is not None and not isinstance(origin, KeyboardInterrupt):
        origin = origin.__cause__ or origin.__context__
    if origin is None:
        return False
    ignore()
    print("quorbit: stopped by Ctrl-C; nothing was written", file=sys.stderr, flush=True)
    return True


def ignore() -> None:
    """Ignore Ctrl-C from now on, so that a finished command can exit cleanly."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)


def install_interrupt_hook() -> None:
    """Make sure that a Ctrl-C is not lost if it arrives during a callback, where Python ignores exceptions.

    The hook raises the lost KeyboardInterrupt again in the main thread.
    """
    print_it = sys.unraisablehook

    def hook(lost: sys.UnraisableHookArgs) -> None:
        if issubclass(lost.exc_type, KeyboardInterrupt):
            again = Timer(_RETRY_S, interrupt_main)
            again.daemon = True
            again.start()
        else:
            print_it(lost)

    sys.unraisablehook = hook
