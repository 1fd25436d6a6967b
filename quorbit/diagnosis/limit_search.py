"""What the search for a run's limit has measured. `virtual/reruns/` makes the reruns."""

from collections.abc import Mapping, Sequence
from typing import Annotated

from quorbit.measure.result_structs import ReportPart, Unit


class LimitSearch(ReportPart, frozen=True, kw_only=True):
    """A few blocks without each of a run's limits, compared with the same blocks under all of them."""

    metric: str
    """Key of the run's time: finality, or propagation for mining and Gasper."""
    names: Sequence[str] = ()
    """The limit whose lifting gains most, or two that only gain together: loss, uplinks, link_rates, processors,
    slow_start, relaying, pacing or faults. Empty if none gains over a quarter."""
    estimate_ms: Annotated[float | None, Unit("ms")] = None
    """Estimate of `metric` without these limits; only if there are any."""
    settings: Sequence[str] = ()
    """The settings for a whole run without them, as after `--set`. Empty if no override reaches their keys, as for the
    columns of a file of stations."""
    tried_ms: Annotated[Mapping[str, float], Unit("ms")] = {}
    """The median time of the blocks without each limit that was tried, and under `none` with all limits."""
    harmless_faults: Sequence[int] = ()
    """Numbers of the faults without which the chain broke down all the same: as many views timed out, and no more
    blocks became final. Of these, the answer names only crashes for a stall."""
    skipped: str | None = None
    """Reason why the search was left out or cut short; only if it was."""
