"""The launcher's findings about the Dask workers of a run, and the metrics and warnings that follow from them."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from quorbit.launch.clock_offset import ClockOffset
from quorbit.run_warnings import Kind, RunWarning


@dataclass(frozen=True)
class WorkerReport:
    """An end-of-run report on one Dask worker: the replicas that it ran, its clock offset, and whether it was lost."""

    address: str
    replicas: Sequence[int]
    clock: ClockOffset
    """The measurement before the run, for which the worker's nodes corrected their clocks."""
    clock_at_end: ClockOffset | None
    """The measurement after the run; None if the worker was lost."""
    loss: str | None
    """A description of how the worker was lost; None if it was not."""

    def metrics(self) -> dict[str, object]:
        """Return the worker's entry for `engine.workers` in the result."""
        return {
            "address": self.address,
            "replicas": list(self.replicas),
            "clock_offset_ms": round(self.clock.offset_ns / 1e6, 3),
            "clock_uncertainty_ms": round(self.clock.uncertainty_ns / 1e6, 3),
            "lost": self.loss is not None,
        }


def worker_warnings(workers: Sequence[WorkerReport], budget_ns: float) -> Iterator[RunWarning]:
    """Yield a warning for each Dask worker whose clock drifted, or is more uncertain than `budget_ns`."""
    # `budget_ns` is the limit on how late messages may be, in wall time.
    for each in workers:
        if each.clock.uncertainty_ns > budget_ns:
            yield RunWarning(
                Kind.NODE,
                each.address,
                f"the clock of worker {each.address} is known only to ±{each.clock.uncertainty_ns / 1e6:.1f} ms, and "
                "so is the lateness of its messages: use a larger mqtt.time_scale, or a closer scheduler",
            )
        if each.clock_at_end is not None and not each.clock.agrees_with(each.clock_at_end):
            yield RunWarning(
                Kind.NODE,
                each.address,
                f"the clock offset of worker {each.address} changed by "
                f"{(each.clock_at_end.offset_ns - each.clock.offset_ns) / 1e6:+.1f} ms during the run, which was not "
                "corrected and may distort lateness: synchronise the machines with NTP",
            )
