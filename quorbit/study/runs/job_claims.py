"""Lets several local workers take jobs from one group, so that none of them idles while a job waits."""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import accumulate
from multiprocessing.context import BaseContext
from typing import Final

from quorbit.study.runs.row import Job

_WAITING: Final = 0
_RUNNING: Final = 1
_DONE: Final = 2


class JobClaims:
    """The state of each job of a pool, in memory that all its processes share."""

    # The parent only reads, and without the lock, which a killed worker may still hold.
    def __init__(self, groups: Sequence[Sequence[Job]], context: BaseContext) -> None:
        self._starts = list(accumulate(map(len, groups), initial=0))
        """The index of each group's first job, followed by the number of all jobs."""
        self._states = context.RawArray("b", self._starts[-1])
        self._lock = context.Lock()

    def take(self, number: int, group: Sequence[Job], *, backwards: bool) -> Iterator[Job]:
        """Yield the jobs of the group `number` that no other worker has. Asking for the next one marks a job done."""
        places = list(enumerate(group, self._starts[number]))
        for index, job in reversed(places) if backwards else places:
            with self._lock:
                if self._states[index] != _WAITING:
                    continue
                self._states[index] = _RUNNING
            yield job
            self._states[index] = _DONE

    def first_waiting_group(self) -> int | None:
        """Return the number of the first group with a job that has not begun."""
        index = bytes(self._states).find(_WAITING)
        return None if index < 0 else bisect_right(self._starts, index) - 1

    def unfinished(self, groups: Sequence[Sequence[Job]]) -> list[Sequence[Job]]:
        """Return each job in progress as a group of its own, followed by what has not begun of each group."""
        running: list[Sequence[Job]] = []
        waiting: list[Sequence[Job]] = []
        for start, group in zip(self._starts, groups, strict=False):
            states = [(job, self._states[index]) for index, job in enumerate(group, start)]
            running += ([job] for job, state in states if state == _RUNNING)
            waiting.append([job for job, state in states if state == _WAITING])
        return [*running, *filter(None, waiting)]
