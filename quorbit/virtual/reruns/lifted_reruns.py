"""Repeats a run's first blocks without some of its limits, within a budget, and with the cross-check's shortcuts."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import redirect_stdout
from io import StringIO
from math import inf
from typing import TYPE_CHECKING, Final, NamedTuple

import numpy as np

from quorbit.consensus.pace import blocks_in_flight
from quorbit.consensus.replica import Dag, Replica
from quorbit.diagnosis.cross_check import NOTABLE_RATIO, is_notable
from quorbit.measure.statistics import MS
from quorbit.scenario.assumptions.limits import Changes, with_changes
from quorbit.scenario.merge.origin import FIRST_LEADER
from quorbit.virtual.reruns.cross_check_plan import OVERRUN, SHORT_EVENTS, block_metric_of, estimate_costs, spent_events
from quorbit.virtual.reruns.first_blocks import block_times_ns, held_steady, rerun_blocks
from quorbit.virtual.reruns.limit_suspects import blocks_in_series, find_lasting_faults
from quorbit.world.build import World, build_world
from quorbit.world.run_settings import protocol_parameters

if TYPE_CHECKING:
    from quorbit.measure.block_log import BlockLog
    from quorbit.result.model import Result

FEW_SECONDS: Final = 3 * SHORT_EVENTS
"""The events that the reruns may cost after a cheaper run."""
FEWEST_ROUNDS, MOST_ROUNDS = 4, 24
"""The length of a rerun. A round is a block, or those that are made side by side, as in a DAG."""
FEWEST_MINED: Final = 2
"""The shortest rerun of a chain that forks, all of whose blocks count."""
PATIENCE: Final = 2
"""A rerun ends when it has proposed this multiple of the blocks that it should need."""


class OverBudgetError(Exception):
    """The budget does not allow a rerun."""


class LiftedBlocks(NamedTuple):
    finished: int
    """The number of blocks that finished, up to the wanted one."""
    median_ms: float
    grows: bool
    """True if the blocks became notably slower, or some never finished."""
    timeouts: int
    """The number of views that timed out."""


class LiftedReruns:
    """Reruns of equal length. Costs are estimated in events, so that the outcome is the same on every machine."""

    def __init__(
        self, result: Result, protocol: type[Replica], numbers: Mapping[str, float], count: int, *, forced: bool
    ) -> None:
        """Choose the length with which `count` reruns fit into the budget. `forced` lets them exceed it."""
        self._result, self._forks = result, protocol.facts.forks
        self._world: World | None = None
        self.lasting_faults = find_lasting_faults(result)
        self.metric = block_metric_of(result.scenario)
        self._costs = costs = estimate_costs(result.scenario, numbers, suspect=True)
        budget = max(FEW_SECONDS, self._cost_of_run())
        self._left = inf if forced else budget
        self._events_left = OVERRUN * self._left
        width = blocks_in_flight(protocol, protocol_parameters(result.scenario, protocol))
        if isinstance(protocol.facts.shape, Dag):
            width = result.committee_size
        later = blocks_in_series(result.scenario, protocol) - 1
        affordable = (budget / count - costs.start) / max(1.0, width * costs.own_block) - later
        rounds = int(np.clip(affordable, FEWEST_MINED if self._forks else FEWEST_ROUNDS, MOST_ROUNDS))
        self.blocks = width * rounds
        has_one_proposer = not (self._forks or isinstance(protocol.facts.shape, Dag))
        turns = _turns_before_typical(result, self.blocks) if has_one_proposer else 0
        self._start: Changes = {FIRST_LEADER: result.scenario.consensus.first_leader + turns}
        for number in self.lasting_faults:
            fault = result.scenario.fault[number]  # `held_steady` does not move one that repeats
            self._start["fault", number, "window_s"] = tuple(at_s - fault.begin_s for at_s in fault.window_s)
        self._proposals = width * (rounds + later)
        self.cost_of_each = costs.start + min(self._proposals, len(result.blocks)) * costs.own_block

    def _cost_of_run(self) -> float:
        engine = self._result.engine
        if self._forks and engine.is_batched:  # a rerun cannot use that engine
            return self._costs.start + spent_events(engine.deliveries, batched=True)
        return self._costs.start + len(self._result.blocks) * self._costs.own_block

    def can_afford(self, count: int) -> bool:
        """Return True if the last of `count` more reruns would begin within the budget."""
        return (count - 1) * self.cost_of_each <= self._left and self._events_left > 0

    def measure(self, changes: Changes) -> LiftedBlocks:
        """Rerun the first blocks with `changes`. Raises `OverBudgetError`, and what `simulate` raises."""
        if not self.can_afford(1):
            raise OverBudgetError
        run_s = self._result.engine.virtual_s
        scenario = held_steady(with_changes(self._result.scenario, self._start | changes), run_s, self.lasting_faults)
        self._world = build_world(scenario, before=self._world, to_run=False, warn=False)
        with redirect_stdout(StringIO()):  # the run itself has shown what a protocol prints
            run = rerun_blocks(self._world, self._is_over, self._events_left)
        self._left -= self.cost_of_each
        self._events_left -= run.events
        if self._events_left < 0:
            raise OverBudgetError
        times_ns = block_times_ns(run.block_log, self.metric)[: self.blocks]
        timeouts = len(run.block_log.view_changes_ns)
        if not len(times_ns):
            return LiftedBlocks(0, inf, grows=True, timeouts=timeouts)
        earlier_ns, later_ns = np.split(times_ns, [len(times_ns) // 2])
        grows = len(times_ns) < self.blocks or np.median(later_ns) > NOTABLE_RATIO * np.median(earlier_ns)
        # The first blocks of a BFT chain have no load yet, and meet idle links and processors.
        median_ns = np.median(times_ns if self._forks else later_ns)
        return LiftedBlocks(len(times_ns), float(median_ns) / MS, bool(grows), timeouts)

    def _is_over(self, block_log: BlockLog) -> bool:
        proposed = len(block_log.blocks)
        if proposed > PATIENCE * self._proposals:
            return True
        return proposed >= self.blocks and len(block_times_ns(block_log, self.metric)) >= self.blocks


def _turns_before_typical(result: Result, blocks: int) -> int:
    """Count the leaders before the first stretch of a run's blocks that resembles its median; 0 if none does.

    Host groups lead one after the other, so the first blocks may all come from a minority.
    """
    if result.running.finality_ms is None:
        return 0
    final = result.blocks.filter(result.blocks["finality_ns"].is_valid())
    ratios = final["finality_ns"].to_numpy() / MS / result.running.finality_ms.p50
    half = blocks // 2

    def is_usual(first: int, end: int) -> bool:
        return not is_notable(np.median(ratios[first:end]))

    firsts = [first for first in range(0, len(ratios) - blocks + 1, half) if is_usual(first + half, first + blocks)]
    # Only the second half is measured. But if the first differs, its leader may have gone with a passing fault.
    first = min(firsts, key=lambda first: not is_usual(first, first + half), default=0)
    return int(np.count_nonzero(np.diff(final["proposer"].to_numpy()[: first + 1])))
