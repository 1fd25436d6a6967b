"""Measures the wall time of this process's route searches. Only the forecast of a run's cost reads it."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

_RECENT_TREES: Final = 100


class SearchMeter:
    def __init__(self) -> None:
        self.wall_s = 0.0
        """The time of all searches so far."""
        self.trees = 0
        """The number of trees that they have found."""
        self.tree_s = 0.0
        """The recent mean time for the routes of one sender, or to one receiver."""

    @contextmanager
    def measure(self, trees: int) -> Iterator[None]:
        began_s = time.perf_counter()
        yield
        taken_s = time.perf_counter() - began_s
        self.wall_s += taken_s
        self.trees += trees
        self.tree_s += (taken_s - trees * self.tree_s) / max(trees, _RECENT_TREES)


SEARCHES: Final = SearchMeter()
