"""Lets the cross-check take over what the search for the limit has measured, so that no rerun is made twice.

Both compare a run's first blocks with and without slow start after idle. The search goes first. Its two reruns serve
the cross-check if they are long enough and no view has timed out in them, which would call for a longer Δ.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from quorbit.diagnosis.cross_check import CrossCheck, ScaledTime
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

    @property
    def has_pair(self) -> bool:
        return len(self.runs) == len(_PAIR)

    def offer(self, settings: Sequence[str], run: FirstBlocks) -> None:
        plan = self._plan
        if plan is None or "tuned" not in plan.parts or tuple(settings) not in _PAIR:
            return
        finished = len(block_times_ns(run.block_log, plan.block_metric))
        if finished >= _fewest_blocks(plan) and not run.block_log.view_changes_ns:
            self.runs[tuple(settings)] = run
            self.blocks = min(self.blocks, finished)


def _fewest_blocks(plan: CrossCheckPlan) -> int:
    """Return the length of a rerun that suffices. A median needs fewer blocks than a clients' wait or a mean delay."""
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
