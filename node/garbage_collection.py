"""The garbage collector's threshold for the user's code, which may leave a reference cycle at every event."""

import gc
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

USERS_THRESHOLD: Final = 10_000
"""The number of new objects that start a collection. The command line's own threshold lets large garbage wait long."""


def collect_often() -> None:
    """Lower the collector's threshold to `USERS_THRESHOLD`. A lower one stays."""
    young, *older = gc.get_threshold()
    gc.set_threshold(min(young, USERS_THRESHOLD), *older)


@contextmanager
def collecting_often() -> Iterator[None]:
    """Apply `collect_often` inside the `with` block."""
    thresholds = gc.get_threshold()
    collect_often()
    try:
        yield
    finally:
        gc.set_threshold(*thresholds)
