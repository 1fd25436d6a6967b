"""The comparisons with fuller network models that releases 1.3.0 to 1.10.0 stored. They are only read, as data."""

from collections.abc import Sequence
from typing import Annotated

from quorbit.measure.result_structs import NEITHER, ReportPart, Unit


class ScaledTime(ReportPart, frozen=True, kw_only=True):
    """One of a run's times, and its estimate under a fuller model."""

    metric: str
    """Key of the run's time."""
    ratio: float
    """That time in a rerun under the fuller model, divided by that in a rerun under the scenario's own."""
    estimate_ms: Annotated[float, Unit("ms")]
    """The run's time, multiplied by `ratio`."""


class ScaledLoss(ReportPart, frozen=True, kw_only=True):
    """The change of one host group's predicted stale rate under a fuller model."""

    table: str
    """The host group's key in `consensus.by_committee`."""
    ratio: float
    """Its rate under the fuller model, divided by that under the scenario's own, from a few sample blocks."""
    estimate: float
    """The run's predicted rate, multiplied by `ratio`. Above 0.1, that product is too rough to quote."""


class Rerun(ReportPart, frozen=True, kw_only=True):
    """A few blocks under a fuller model, compared with the same blocks under the scenario's own."""

    name: str
    """What was added, as a phrase that can follow "with"."""
    settings: Sequence[str]
    """The settings for a whole run under that model, as after `--set`."""
    blocks: Annotated[int, NEITHER]
    """Number of blocks in the sample. `block` compares those of them that resemble the run's median block."""
    block: ScaledTime
    """Finality, or propagation for mining and Gasper."""
    client: ScaledTime | None = None
    """The time that clients wait. Only if some of their transactions finished in both reruns."""
    mean_delay_ratio: float | None = None
    """The factor on `propagation.mean_weighted_ms`; only for mining and Gasper. Forks also depend on the blocks of a
    slow minority, which a median hides."""
    losses: Sequence[ScaledLoss] = ()
    """Each host group's stale rate, first the one that changes by the most percentage points. Empty unless the run
    predicts those of several, and has no faults or gaps in contact."""
    varied: str | None = None
    """A key of `settings` in which a study's variants differ, so that no whole run can take them. Only in such a
    study."""


class CrossCheck(ReportPart, frozen=True, kw_only=True):
    """The measured effects of a scenario's simplifications."""

    adds_transport: bool = False
    """True if the scenario has no transport, so that `full` has Linux's default TCP."""
    full: Rerun | None = None
    """The effect of a transport and queues at links. Only if the scenario lacks one of them."""
    tuned: Rerun | None = None
    """The effect of tuned TCP, if the cost allows it. With `adds_transport`, it includes that of `full`, and is there
    only if that moves a time by over a quarter. Otherwise it is on the scenario's own model, and only if the run has
    `network.transport.restarted_messages` and little random loss. If `limit` has the same settings, `block` has its
    estimate."""
    restarts_often: bool = False
    """True if so many messages restarted in slow start that this may have decided the run's times."""
    one_antenna: Rerun | None = None
    """The effect of one antenna per station, on the scenario's own model. Only if the scenario chooses no antennas."""
    skipped: str | None = None
    """Reason why a rerun is missing, such as its cost; only if one is."""
    too_costly: bool = False
    """True if a rerun is missing for its cost, so that `--cross-check` would make it."""
    untested: str | None = None
    """The figures of the run that `full` could not compare, such as "the clients' wait"; only if there are any."""
    repetition: Annotated[int | None, NEITHER] = None
    """In a study, the repetition that was checked."""
