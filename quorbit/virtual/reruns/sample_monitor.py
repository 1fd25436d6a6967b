"""Reports the progress of the sample blocks that follow a run, and lets Ctrl-C stop them."""

import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Final, Literal, NamedTuple

SampleStage = Literal["sent", "evaluated"]


class SampleProgress(NamedTuple):
    """How many sample blocks have passed a stage. If they overlap, the sending begins again."""

    stage: SampleStage
    done: int
    planned: int
    wall_s: float
    """The time since this stage began."""


class SamplesStoppedError(Exception):
    """The run was interrupted before its sample blocks gave an estimate."""


@dataclass(frozen=True)
class SampleMonitor:
    """Sample blocks have their own clock, so neither the run's `Monitor` nor stopping the run's clock reaches them."""

    is_interrupted: Callable[[], bool] = lambda: False
    report: Callable[[SampleProgress], None] = lambda progress: None

    def check(self) -> None:
        """Raise `SamplesStoppedError` if the run has been interrupted."""
        if self.is_interrupted():
            raise SamplesStoppedError

    def checking[Step](self, steps: Iterable[Step]) -> Iterator[Step]:
        """Yield the items of `steps`, with a `check` before each."""
        for step in steps:
            self.check()
            yield step

    def begin(self, stage: SampleStage, planned: int) -> Callable[[int], None]:
        """Begin a stage. Return a function that takes the number of samples done, reports a new one, and checks."""
        began_s = time.perf_counter()
        reported: int | None = None

        def advance(done: int) -> None:
            nonlocal reported
            if done != reported:
                reported = done
                self.report(SampleProgress(stage, done, planned, time.perf_counter() - began_s))
            self.check()

        advance(0)
        return advance


UNMONITORED: Final = SampleMonitor()
"""For callers that show no progress, and in which Ctrl-C raises KeyboardInterrupt."""
