"""Turns Ctrl-C and similar signals into a request to stop, so that a run can still keep its result."""

import multiprocessing
import os
import select
import signal
import threading
from collections.abc import Callable


class Interruption:
    """A context in which SIGINT, SIGTERM and SIGHUP do nothing but set `requested` and call `on_request`.

    After SIGHUP, output to a closed terminal or pipe is discarded, so that printing cannot lose the result.
    """

    def __init__(self, on_request: Callable[[], None] = lambda: None) -> None:
        self._on_request = on_request
        self.requested = self._hung_up = False

    def __enter__(self) -> Interruption:
        # Python lets only the main thread handle signals. A study's worker must end when its parent terminates it.
        main = threading.current_thread() is threading.main_thread() and multiprocessing.parent_process() is None
        numbers = [signal.SIGINT, signal.SIGTERM] if main else []
        if main and signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # nohup ignores it
            numbers.append(signal.SIGHUP)
        self._before = {number: signal.signal(number, self._request) for number in numbers}
        return self

    def __exit__(self, *_: object) -> None:
        for number, handler in self._before.items():
            signal.signal(number, handler)
        if self._hung_up:
            _discard_closed_output()

    def _request(self, number: int, frame: object) -> None:
        self.requested = True
        self._on_request()
        if number == signal.SIGHUP:
            self._hung_up = True
            _discard_closed_output()


def _discard_closed_output() -> None:
    """Redirect stdout and stderr to the null device if their other end is closed."""
    outputs = select.poll()
    for descriptor in (1, 2):
        outputs.register(descriptor, select.POLLHUP | select.POLLERR)
    with open(os.devnull, "wb") as null:
        for descriptor, _ in outputs.poll(0):
            os.dup2(null.fileno(), descriptor)
