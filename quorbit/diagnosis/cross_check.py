"""What a cross-check has measured, and the caveats that follow from it. `virtual/reruns/` makes the reruns."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Annotated, Final

import msgspec

from quorbit.diagnosis.caveats import NETWORK_KINDS, QUEUED_COPIES, RunCaveat
from quorbit.escaping import command_line
from quorbit.measure.result_structs import NEITHER, ReportPart, Unit
from quorbit.measure.stale_shares import MOST_STALE
from quorbit.scenario.assumptions.network import NO_RESTART
from quorbit.time_units import format_duration

NOTABLE_RATIO: Final = 1.25
"""A simplification is reported if it changes a time by more than this factor, either way."""
FINALITY: Final = "running.finality_ms.p50"
CONFIRMATION: Final = "running.confirmation_ms.p50"
TRANSACTION_LATENCY: Final = "running.transaction_latency_ms.p50"
PROPAGATION_TO_50: Final = "propagation.t50_ms.p50"
PROPAGATION_TO_90: Final = "propagation.t90_ms.p50"
MEAN_DELAY: Final = "propagation.mean_weighted_ms"
MOST_LOSSES: Final = 3
"""Number of host groups whose changed losses a sentence gives."""
SLOW_START: Final = RunCaveat(
    kind="slow_start",
    summary="TCP's slow start after idle delays large messages",
    detail="",
    remedy=f"to turn it off, add {command_line('--set', NO_RESTART)}",
)
"""The caveat of a run that often restarted in slow start, if a rerun would cost too much."""
_EVENTS: Final = {
    FINALITY: "a block is final",
    CONFIRMATION: "a client has its confirmation",
    TRANSACTION_LATENCY: "a transaction is final",
    PROPAGATION_TO_50: "a block reaches 50 % of the replicas",
    PROPAGATION_TO_90: "a block reaches 90 % of the replicas",
}
_MEDIANS: Final = {
    FINALITY: "median finality",
    CONFIRMATION: "median confirmation time",
    TRANSACTION_LATENCY: "median transaction latency",
    PROPAGATION_TO_50: "median propagation time to 50 % of the replicas",
    PROPAGATION_TO_90: "median propagation time to 90 % of the replicas",
}


class ScaledTime(ReportPart, frozen=True, kw_only=True):
    """One of a run's times, and its estimate under a fuller model."""

    metric: str
    """Key of the run's time."""
    ratio: float
    """That time in a rerun under the fuller model, divided by that in a rerun under the scenario's own."""
    estimate_ms: Annotated[float, Unit("ms")]
    """The run's time, multiplied by `ratio`."""

    @property
    def moves(self) -> bool:
        return is_notable(self.ratio)

    @property
    def estimate(self) -> str:
        return _rounded(self.estimate_ms)

    @property
    def before(self) -> str:
        return _rounded(self.estimate_ms / self.ratio)

    @property
    def finding(self) -> str:
        """A clause such as "a block is final after about 1.1 s"."""
        return f"{_EVENTS.get(self.metric, self.metric)} after about {self.estimate}"

    @property
    def prospect(self) -> str:
        """A clause such as "median finality would be about 1.1 s"."""
        return describe_prospect(self.metric, self.estimate_ms)


class ScaledLoss(ReportPart, frozen=True, kw_only=True):
    """The change of one host group's predicted stale rate under a fuller model."""

    table: str
    """The host group's key in `consensus.by_committee`."""
    ratio: float
    """Its rate under the fuller model, divided by that under the scenario's own, from a few sample blocks."""
    estimate: float
    """The run's predicted rate, multiplied by `ratio`. Above 0.1, that product is too rough to quote."""

    @property
    def in_range(self) -> bool:
        return self.estimate <= MOST_STALE

    @property
    def finding(self) -> str:
        return f'host group "{self.table}" loses {self._change}'

    @property
    def prospect(self) -> str:
        return f'host group "{self.table}" would lose {self._change}'

    @property
    def _change(self) -> str:
        after = f"about {format_factor(100 * self.estimate)}" if self.in_range else f"over {100 * MOST_STALE:g}"
        before = format_factor(100 * self.estimate / self.ratio)
        return f"{after} % of its blocks instead of {before} %"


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

    @property
    def times(self) -> list[ScaledTime]:
        """The compared times, first the one that a run's headline gives."""
        return [each for each in (self.client, self.block) if each is not None]

    @property
    def moves_median(self) -> bool:
        return any(each.moves for each in self.times)

    @property
    def moves_delays(self) -> bool:
        return self.moves_median or is_notable(self.mean_delay_ratio or 1.0)

    @property
    def moved_losses(self) -> list[ScaledLoss]:
        return [each for each in self.losses if is_notable(each.ratio)]

    @property
    def moves(self) -> bool:
        return self.moves_delays or bool(self.moved_losses)

    @property
    def is_slower(self) -> bool:
        """True if a delay has risen by over a quarter."""
        ratios = [self.mean_delay_ratio or 1.0, *(each.ratio for each in self.times)]
        return max(ratios) > NOTABLE_RATIO

    @property
    def lengthens_delta(self) -> bool:
        return any(each.startswith("consensus.delta_ms=") for each in self.settings)

    @property
    def factor(self) -> float:
        """The largest factor by which a compared figure has risen or fallen."""
        ratios = [self.mean_delay_ratio, *(each.ratio for each in self.times), *(each.ratio for each in self.losses)]
        return max(max(ratio, 1 / ratio) for ratio in ratios if ratio)

    @property
    def remedy(self) -> str:
        return f"for a whole run, add {self.option}"

    @property
    def option(self) -> str:
        return command_line("--set", *self.settings)

    def describe(self) -> str:
        findings = [each.finding for each in self.times]
        if self.mean_delay_ratio is not None and is_notable(self.mean_delay_ratio):
            findings.append(f"the mean delay is {format_factor(self.mean_delay_ratio)} times as long")
        findings += (each.finding for each in self.moved_losses[:MOST_LOSSES])
        return f"with {self.name}, {', and '.join(findings)}"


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

    @property
    def notable(self) -> list[Rerun]:
        """The reruns under a fuller model that move a time or a loss by over a quarter."""
        return [each for each in (self.full, self.one_antenna) if each is not None and each.moves]

    @property
    def without_slow_start(self) -> Rerun | None:
        """The rerun that tunes the scenario's own TCP, if that alone gains over a quarter."""
        tuned = self.tuned
        if tuned is None or self.adds_transport or tuned.lengthens_delta or tuned.is_slower:
            return None
        return tuned if tuned.moves else None

    @property
    def estimates(self) -> list[Rerun]:
        """The reruns that a run's answer gives, each with its option."""
        return [*self.notable, *filter(None, [self.without_slow_start])]

    @property
    def slow_start(self) -> RunCaveat | None:
        """The caveat on slow start after idle: measured, or with the option alone if its rerun cost too much."""
        if (rerun := self.without_slow_start) is not None:
            return msgspec.structs.replace(SLOW_START, detail=rerun.describe(), remedy=rerun.remedy)
        return SLOW_START if self.restarts_often and self.too_costly and self.tuned is None else None

    def caveats(self) -> Iterator[RunCaveat]:
        """Yield a caveat for each of the `notable` reruns."""
        for rerun in self.notable:
            kind, cause = "unlimited_antennas", "unlimited antennas change"
            if rerun is self.full and self.adds_transport:
                kind, cause = "no_transport", "the lack of a transport changes"
            elif rerun is self.full:
                kind, cause = "overloaded_link", "the lack of queues changes"
            changed = "times" if rerun.moves_delays else "a host group's losses"
            summary = f"{cause} {changed} by over a quarter"
            yield RunCaveat(kind=kind, summary=summary, detail=rerun.describe(), remedy=rerun.remedy)

    def revise(self, caveats: Iterable[RunCaveat]) -> list[RunCaveat]:
        """Return a run's caveats with the measured ones in place of the guesses that the reruns have tested."""
        kept = [each for each in caveats if not self.replaces(each)]
        measured = [*self.caveats(), *filter(None, [self.slow_start])]
        return [*measured, *(self.with_outcome(each) if each.kind in NETWORK_KINDS else each for each in kept)]

    def replaces(self, caveat: RunCaveat) -> bool:
        if caveat.kind == "unlimited_antennas":
            return self.one_antenna is not None
        if caveat.kind == "warm_connections":
            return self.slow_start is not None
        if self.full is None or (self.untested and not self.full.moves):
            return False
        # An overload over the whole run stays: it may delay only a follower, or show long after the first blocks.
        return caveat.kind == "no_transport" or caveat.summary == QUEUED_COPIES

    def with_outcome(self, guess: RunCaveat) -> RunCaveat:
        """Add to a guess why this check has not settled it, or make it a part of the measured note."""
        remedy = guess.remedy
        if self.full is None:
            remedy += f"; the cross-check was skipped, because {self.skipped}"
        elif self.full.moves:
            remedy = self.full.remedy
        elif self.untested:
            remedy += f"; the cross-check found similar times, but could not compare {self.untested}"
        return msgspec.structs.replace(guess, remedy=remedy)


def describe_prospect(metric: str, estimate_ms: float) -> str:
    return f"{_MEDIANS.get(metric, metric)} would be about {_rounded(estimate_ms)}"


def is_notable(ratio: float) -> bool:
    return not 1 / NOTABLE_RATIO <= ratio <= NOTABLE_RATIO


def format_factor(ratio: float) -> str:
    """Format a ratio with two digits, which is all that a few blocks support."""
    return f"{float(f'{ratio:.2g}'):g}"


def _rounded(time_ms: float) -> str:
    """Format a time with two digits."""
    rounded_ms = float(f"{time_ms:.2g}")
    return f"{rounded_ms:g} ms" if rounded_ms < 1000 else format_duration(rounded_ms / 1e3)
