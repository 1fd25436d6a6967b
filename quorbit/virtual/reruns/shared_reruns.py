"""Lets the cross-check take over what the search for the limit has measured, so that no rerun is made twice.

Both compare a run's first blocks with and without slow start after idle. The search goes first. Its two reruns serve
the cross-check if no view has timed out in them, which would call for a longer Δ. Longer reruns are made only for what
short ones leave open: the clients' wait, or a gain that the median of a few blocks does not show.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from quorbit.diagnosis.cross_check import NOTABLE_RATIO, CrossCheck, ScaledTime
from quorbit.scenario.assumptions.limits import SLOW_START
from quorbit.scenario.assumptions.network import NO_RESTART
from quorbit.virtual.reruns.cross_check_plan import FEWEST_TYPICAL, LENGTHS, CrossCheckPlan
from quorbit.virtual.reruns.first_blocks import FirstBlocks, block_times_ns

if TYPE_CHECKING:
    from quorbit.diagnosis.limit_search import LimitSearch

_PAIR: Final = ((), (NO_RESTART,))
"""The settings of the reruns that both need."""


class SharedReruns:
    """The search's reruns that the cross-check can use. No other is kept, since each holds a whole simulation."""

    def __init__(self, plan: CrossCheckPlan | None) -> None:
        self._plan = plan
        self.runs: dict[tuple[str, ...], FirstBlocks] = {}
        """The reruns by their settings."""
        self.blocks = 0 if plan is None else plan.blocks
        """The number of blocks that all of them have finished, up to the planned one."""

    def offer(self, settings: Sequence[str], run: FirstBlocks) -> None:
        plan = self._plan
        if plan is None or "tuned" not in plan.parts or tuple(settings) not in _PAIR:
            return
        finished = len(block_times_ns(run.block_log, plan.block_metric))
        if finished >= _fewest_blocks(plan, gains=True) and not run.block_log.view_changes_ns:
            self.runs[tuple(settings)] = run
            self.blocks = min(self.blocks, finished)

    def keep_if_enough(self, limit: LimitSearch | None) -> None:
        """Drop the reruns unless they can replace those of the cross-check, after a search with this outcome."""
        plan, gains = self._plan, gains_without_slow_start(limit)
        if plan is None or len(self.runs) < len(_PAIR) or self.blocks < _fewest_blocks(plan, gains=bool(gains)):
            self.runs.clear()


def gains_without_slow_start(limit: LimitSearch | None) -> bool | None:
    """Return whether the search's blocks were notably faster without slow start; None if it has not tried that."""
    tried_ms = {} if limit is None else limit.tried_ms
    if not tried_ms.keys() >= {"none", SLOW_START.name}:
        return None
    return tried_ms["none"] > NOTABLE_RATIO * tried_ms[SLOW_START.name]


def _fewest_blocks(plan: CrossCheckPlan, *, gains: bool) -> int:
    """Return the length of a rerun that suffices. A median needs fewer blocks than a clients' wait or a mean delay."""
    if gains and not plan.client_metric:
        return plan.width * 2  # only the later half counts
    for_median = plan.width * 2 * FEWEST_TYPICAL
    if not (plan.client_metric or plan.forks):
        return for_median
    as_planned = min(plan.width * LENGTHS[-1], int(plan.numbers["consensus.proposed_blocks"]))  # or the whole run
    return max(for_median, as_planned)


def with_estimate_of(limit: LimitSearch | None, check: CrossCheck, plan: CrossCheckPlan) -> CrossCheck:
    """Give tuned TCP the estimate that the answer has for the same option, so that one option has one estimate."""
    tuned = check.tuned
    if tuned is None or limit is None or limit.estimate_ms is None or list(limit.settings) != list(tuned.settings):
        return check
    ratio = round(limit.estimate_ms / plan.numbers[limit.metric], 4)
    block = ScaledTime(metric=limit.metric, ratio=ratio, estimate_ms=limit.estimate_ms)
    return replace(check, tuned=replace(tuned, block=block))
