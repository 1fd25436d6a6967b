"""What a rerun without some of a run's faults has measured. `virtual/reruns/` makes the reruns."""

from collections.abc import Mapping, Sequence

from quorbit.measure.result_structs import ReportPart


class FaultCost(ReportPart, frozen=True, kw_only=True):
    """The figures of a whole run with the same seed, but without some faults."""

    without: Sequence[int]
    """Numbers of the faults that the rerun lacks, as with `--set fault.N.count=0`. Without any, the network has
    other random numbers, to show how much these move the figures."""
    figures: Mapping[str, float]
    """The figures that the answer compares, by their keys in a result; empty if the rerun failed. `stalled_ms` is the
    length of all stalls. `safe`, `started`, `goes_on` and `passes_checks` are 1 or 0."""
