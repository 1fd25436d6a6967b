"""Finds what limits a run: it lifts one limit at a time, and repeats the first blocks."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import inf
from typing import TYPE_CHECKING, Final

import numpy as np

from quorbit.diagnosis.cross_check import FINALITY, NOTABLE_RATIO
from quorbit.diagnosis.limit_search import LimitSearch
from quorbit.diagnosis.run_length import ENOUGH_BLOCKS
from quorbit.diagnosis.timeout_advice import DROPS_OF_FAULTS
from quorbit.measure.result_structs import flat_numbers
from quorbit.measure.stalls import Period
from quorbit.result.median_bound import median_bound_ms
from quorbit.result.run_stalls import find_harmful_faults, find_stalling_faults
from quorbit.scenario import Scenario, ScenarioError
from quorbit.scenario.assumptions.limits import PACING, Changes, as_settings
from quorbit.scenario.checks.protocol import load_scenario_protocol
from quorbit.scenario.checks.timeline import needs_timeline
from quorbit.scenario.load import changed_scenario
from quorbit.virtual.reruns.cross_check_plan import (
    TYPICAL_RATIO,
    block_metric_of,
    is_typical,
    too_costly,
    why_no_reruns,
)
from quorbit.virtual.reruns.lifted_reruns import LiftedBlocks, LiftedReruns, OverBudgetError
from quorbit.virtual.reruns.limit_suspects import rank_limits

if TYPE_CHECKING:
    from quorbit.result.model import Result

NEAR_BOUND: Final = 1.5
"""A run within this multiple of its lower bound needs no explanation."""


def search_limit(result: Result, *, forced: bool) -> LimitSearch | None:
    """Search for the limit of a run; None if it needs no search. `forced` ignores the cost."""
    if result.partial or result.invalid or not result.consensus.proposed_blocks:
        return None
    metric, numbers = block_metric_of(result.scenario), dict(flat_numbers(result.to_dict()))
    time_ms = _time_to_explain_ms(result, numbers.get(metric))
    bound_ms = (median_bound_ms(result) if metric == FINALITY else None) or 0.0
    if time_ms is None or time_ms <= NEAR_BOUND * bound_ms:
        return None
    if reason := why_no_reruns(result.scenario):
        return LimitSearch(metric=metric, skipped=reason)
    try:
        network = result.scenario.network
        if network.delay_file is not None and network.matrix_reader(network.delay_file).changes:
            return LimitSearch(metric=metric, skipped="a few blocks cannot stand for a table whose delays change")
        protocol = load_scenario_protocol(result.scenario)
        lifts = rank_limits(result, protocol, numbers, min(time_ms, 1e3 * result.engine.virtual_s))
        if not lifts:
            return LimitSearch(metric=metric)
        reruns = LiftedReruns(result, protocol, numbers, 1 + len(lifts), forced=forced)
        return _Search(result, reruns, lifts, time_ms, bound_ms).run()
    except Exception as error:  # whatever it is, it must not cost the user a finished run
        return LimitSearch(metric=metric, skipped=f"a rerun failed with {type(error).__name__}")


def _time_to_explain_ms(result: Result, median_ms: float | None) -> float | None:
    """Return the run's median time, or inf if it stopped and its blocks may have been too slow for the timeouts."""
    violation, outcome = result.safety.first_violation, result.outcome
    if violation is not None and violation.at_s is not None:
        return None
    if not outcome.is_interrupted and median_ms is not None:
        return median_ms
    if result.active_faults and outcome.detail:
        return None
    may_hide_late_blocks = result.active_faults and outcome.ends_in_pause and result.consensus.view_changes
    return inf if outcome.needed_timeout_ms or may_hide_late_blocks else None


class _Search:
    def __init__(
        self, result: Result, reruns: LiftedReruns, lifts: Mapping[str, Changes], time_ms: float, bound_ms: float
    ) -> None:
        self._result, self._reruns, self._lifts = result, reruns, lifts
        self._time_ms, self._bound_ms = time_ms, bound_ms
        self._tried: dict[tuple[str, ...], LiftedBlocks] = {}
        """The reruns, by the names of their lifted limits."""

    def run(self) -> LimitSearch:
        try:
            skipped = self._try_limits()
        except OverBudgetError:
            skipped = too_costly((1 + len(self._lifts)) * self._reruns.cost_of_each).skipped
        names = self._find_best()
        tried_ms = {"+".join(lifted) or "none": each.median_ms for lifted, each in self._tried.items() if each.finished}
        return LimitSearch(
            metric=self._reruns.metric,
            names=names,
            estimate_ms=round(self._estimate_ms(names), 3) if names else None,
            settings=_settings_for(self._result.scenario, names, self._changes(names)) if names else (),
            tried_ms={name: round(time_ms, 3) for name, time_ms in tried_ms.items()},
            harmless_faults=self._find_harmless_faults(),
            skipped=skipped,
        )

    def _try_limits(self) -> str | None:
        """Make the reruns. Return the reason if they cannot stand for the run."""
        if not self._reruns.can_afford(2):
            raise OverBudgetError
        own_ms = self._try(())
        # A growing queue also sets the later blocks apart, but it ends with the limit.
        known = [*self._reruns.lasting_faults, *self._find_harmless_faults()]
        has_queue = self._tried[()].grows and not _is_disturbed(self._result, known)
        if not (has_queue or is_typical(own_ms, self._time_ms)):
            return "the first blocks are not typical of the run"
        for name in self._lifts:
            if self._try((name,)) <= NOTABLE_RATIO * self._bound_ms and self._find_best():
                return None  # no other limit can gain notably more
        if not self._find_best() and len(self._lifts) > 1:  # two limits can hide each other
            ranked = sorted(self._lifts, key=lambda name: self._tried[name,].median_ms)
            self._try(tuple(ranked[:2]))
        return None

    def _find_harmless_faults(self) -> list[int]:
        """Return the numbers of the faults that the reruns leave out, if the chain does no better without them."""
        own, run = self._tried.get(()), self._result.consensus
        if own is None or not 0 < run.view_changes <= own.timeouts:
            return []
        if not own.finished <= run.committed_blocks < self._reruns.blocks:  # a rerun ends once it has its blocks
            return []
        single = (number for number, fault in enumerate(self._result.scenario.fault) if fault.every_s is None)
        return [number for number in single if number not in self._reruns.lasting_faults]

    def _try(self, names: tuple[str, ...]) -> float:
        self._tried[names] = self._reruns.measure(self._changes(names))
        return self._tried[names].median_ms

    def _changes(self, names: Sequence[str]) -> Changes:
        return {path: value for name in names for path, value in self._lifts[name].items()}

    def _find_best(self) -> tuple[str, ...]:
        return min(filter(self._gains, self._tried), key=self._estimate_ms, default=())

    def _gains(self, names: tuple[str, ...]) -> bool:
        """Return True if lifting these limits gains over a quarter, both on the first blocks and on the run."""
        own, lifted = self._tried[()], self._tried[names]
        if self._time_ms == inf:
            return own.finished < lifted.finished == self._reruns.blocks
        if lifted.finished < max(1, own.finished):  # the few that finished may be the fastest
            return False
        return (
            NOTABLE_RATIO * lifted.median_ms < min(own.median_ms, self._time_ms)
            and NOTABLE_RATIO * self._estimate_ms(names) < self._time_ms
        )

    def _estimate_ms(self, names: tuple[str, ...]) -> float:
        """Correct the lifted blocks' time for how the first blocks differ from the run.

        The more a limit gains, the more of that difference is its own, such as a growing queue, and goes with it.
        """
        own_ms, lifted_ms = self._tried[()].median_ms, self._tried[names].median_ms
        if inf in (own_ms, self._time_ms):
            return lifted_ms
        difference = np.clip(self._time_ms / own_ms, 1 / TYPICAL_RATIO, TYPICAL_RATIO)
        return float(lifted_ms * difference ** (lifted_ms / own_ms))


def _is_disturbed(result: Result, known_faults: Sequence[int]) -> bool:
    """Return True if missing routes, or faults other than the known ones, may have slowed the run's blocks."""
    if result.network.drops.keys() - {"loss", "buffer_full", *DROPS_OF_FAULTS}:
        return True
    last = Period.of_seconds((result.outcome.at_s or 0.0, result.engine.virtual_s))
    if result.outcome.is_interrupted:
        faults = find_stalling_faults(result, last, since_ns=0)
    else:
        faults = find_harmful_faults(result, 0, last.end_ns)
    known = [result.faults[number] for number in known_faults]
    return any(each not in known for each in faults)


def _settings_for(scenario: Scenario, names: Sequence[str], changes: Changes) -> list[str]:
    """Return the settings for a whole run with `changes`; none if they would be refused."""
    settings = list(as_settings(scenario, changes))
    if PACING.name in names:  # the run's length was chosen for its pace
        seconds = f"duration_s={scenario.duration_s:.10g}"
        settings.append(seconds if needs_timeline(scenario) else f"duration_blocks={ENOUGH_BLOCKS}")
    try:
        changed_scenario(scenario, settings)
    except ScenarioError:
        return []
    return settings
