"""Signal handlers that apply only inside a `with` block."""

import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FrameType


@contextmanager
def handling(number: int, handler: Callable[[int, FrameType | None], object] | signal.Handlers) -> Iterator[bool]:
    """Install `handler` for the signal `number` inside the `with` block, and yield True.

    Only the main thread can handle signals. Any other thread gets False, and nothing is installed.
    """
    if threading.current_thread() is not threading.main_thread():
        yield False
        return
    before = signal.signal(number, handler)
    try:
        yield True
    finally:
        signal.signal(number, before)
