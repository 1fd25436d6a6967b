"""What a cross-check has measured, and the caveats that follow from it. `virtual/cross_check.py` makes the reruns."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Annotated, Final

from quorbit.checks.caveats import RunCaveat
from quorbit.escaping import command_line
from quorbit.measure.result_structs import NEITHER, ReportPart, Unit
from quorbit.time_units import format_duration

NOTABLE_RATIO: Final = 1.25
"""A simplification is reported if it changes a time by more than this factor, either way."""
FINALITY: Final = "running.finality_ms.p50"
CONFIRMATION: Final = "running.confirmation_ms.p50"
TRANSACTION_LATENCY: Final = "running.transaction_latency_ms.p50"
PROPAGATION_TO_50: Final = "propagation.t50_ms.p50"
PROPAGATION_TO_90: Final = "propagation.t90_ms.p50"
_EVENTS: Final = {
    FINALITY: "a block is final",
    CONFIRMATION: "a client has its confirmation",
    TRANSACTION_LATENCY: "a transaction is final",
    PROPAGATION_TO_50: "a block reaches 50 % of the replicas",
    PROPAGATION_TO_90: "a block reaches 90 % of the replicas",
}


class Rerun(ReportPart, frozen=True, kw_only=True):
    """A few blocks under a fuller model, compared with the same blocks under the scenario's own."""

    name: str
    """What was added, as a phrase that can follow "with"."""
    settings: Sequence[str]
    """The settings for a whole run under that model, as after `--set`."""
    metric: str
    """Key of the run's time that was compared."""
    blocks: Annotated[int, NEITHER]
    """Number of blocks that were compared."""
    ratio: float
    """Median time of these blocks under the fuller model, divided by that under the scenario's own."""
    estimate_ms: Annotated[float, Unit("ms")]
    """The run's value of `metric`, multiplied by `ratio`."""

    @property
    def moves(self) -> bool:
        return not 1 / NOTABLE_RATIO <= self.ratio <= NOTABLE_RATIO

    @property
    def estimate(self) -> str:
        """The estimate with two digits, which is all that a few blocks support."""
        return _rounded(self.estimate_ms)

    @property
    def before(self) -> str:
        return _rounded(self.estimate_ms / self.ratio)

    @property
    def finding(self) -> str:
        """A clause such as "with queues, a block is final after about 1.1 s"."""
        return f"with {self.name}, {_EVENTS.get(self.metric, 'it ends')} after about {self.estimate}"

    @property
    def option(self) -> str:
        return command_line("--set", *self.settings)


class CrossCheck(ReportPart, frozen=True, kw_only=True):
    """The measured effects of a scenario's simplifications."""

    adds_transport: bool = False
    """True if the scenario has no transport, so that `full` has Linux's default TCP."""
    full: Rerun | None = None
    """The effect of a transport and queues at links. Only if the scenario lacks one of them."""
    tuned: Rerun | None = None
    """The same with tuned TCP. Only if `full` adds a transport and moves its time by over a quarter, and if the cost
    allows it."""
    one_antenna: Rerun | None = None
    """The effect of one antenna per station, on the scenario's own model. Only if the scenario chooses no antennas."""
    skipped: str | None = None
    """Reason why a rerun is missing, such as its cost; only if one is."""

    @property
    def notable(self) -> list[Rerun]:
        """The reruns that move a time by over a quarter. `tuned` is only a part of the first."""
        return [each for each in (self.full, self.one_antenna) if each is not None and each.moves]

    def caveats(self) -> Iterator[RunCaveat]:
        """Yield a caveat for each of the `notable` reruns."""
        if self.full is not None and self.full.moves:
            tuned = "" if self.tuned is None else f", or {self.tuned.estimate} with tuned TCP"
            lacking = "a transport" if self.adds_transport else "queues"
            yield RunCaveat(
                kind="no_transport" if self.adds_transport else "overloaded_link",
                summary=f"the lack of {lacking} changes times by over a quarter",
                detail=f"{self.full.finding}{tuned}",
                remedy=f"add {self.full.option}",
            )
        if self.one_antenna is not None and self.one_antenna.moves:
            yield RunCaveat(
                kind="unlimited_antennas",
                summary="unlimited antennas change times by over a quarter",
                detail=self.one_antenna.finding,
                remedy=f"for one antenna, add {self.one_antenna.option}",
            )

    def replaces(self, guess: RunCaveat, *, is_steady: bool) -> bool:
        """Return True if a rerun has measured what a caveat guesses.

        Unless the scenario `is_steady`, a link may be overloaded at a time that a few blocks do not show.
        """
        if guess.kind == "unlimited_antennas":
            return self.one_antenna is not None
        if self.full is None:
            return False
        return guess.kind == "no_transport" or (guess.kind == "overloaded_link" and (is_steady or self.full.moves))


def _rounded(time_ms: float) -> str:
    return format_duration(float(f"{time_ms / 1e3:.2g}"))
