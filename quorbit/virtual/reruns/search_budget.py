"""Decides how long the reruns of the search for a limit are, and when the search must end.

The search may cost as much as a short run, or a few seconds if that is more. A long run has no more to explain than a
short one, so its share falls to a tenth at a thousand rounds. The reruns get as many blocks as lets all of
them fit. A rerun begins only while some of the budget is left. Since an estimate can be wrong, the reruns are also
given up once their clocks have counted `OVERRUN` times the budget.

Costs are estimated in events, so that the outcome is the same on every machine.
"""

from collections.abc import Mapping
from math import inf
from typing import Final

import numpy as np

from quorbit.consensus.pace import blocks_in_flight
from quorbit.consensus.replica import Dag, Replica
from quorbit.network.arrays import FloatArray
from quorbit.result.model import Result
from quorbit.virtual.reruns.limit_suspects import blocks_in_series
from quorbit.virtual.reruns.rerun_costs import RerunCosts, cost_of_batched, estimate_costs
from quorbit.world.run_settings import protocol_parameters

FEW_SECONDS: Final = 900_000
"""A cheaper run counts as if it had cost this many events."""
SHORT_ROUNDS: Final = 100
"""The search may cost as much as this many of the run's rounds."""
SMALL_SHARE: Final = 0.1
"""The share of its cost that a run of any length allows."""
OVERRUN: Final = 2.0
"""The reruns are given up at this multiple of their budget."""
FEWEST_ROUNDS, MOST_ROUNDS = 4, 24
"""The length of a rerun. A round is a block, or those that are made side by side, as in a DAG."""
FEWEST_MINED: Final = 2
"""The shortest rerun of a chain that forks, all of whose blocks count."""
_WINDOW: Final = 10.0
"""The cost of computing one full window of a connection, and the three that a warm one rehearses for it."""


class OverBudgetError(Exception):
    """The budget does not allow a rerun."""


class SearchBudget:
    """The length of a search's reruns, and what they may still cost."""

    def __init__(
        self, result: Result, protocol: type[Replica], numbers: Mapping[str, float], count: int, *, forced: bool
    ) -> None:
        """Choose the length with which `count` reruns fit into the budget. `forced` lets them exceed it."""
        costs = estimate_costs(result.scenario, numbers)
        width = _blocks_per_round(result, protocol)
        share = share_of_run(len(result.blocks) / width)
        budget = share * max(FEW_SECONDS, _cost_of_run(result, protocol, costs))
        later_rounds = blocks_in_series(result.scenario, protocol) - 1
        windows = float(_cost_of_windows(result).mean())
        affordable = (budget / count - costs.start) / max(1.0, width * (costs.block + windows)) - later_rounds
        rounds = int(np.clip(affordable, FEWEST_MINED if protocol.facts.forks else FEWEST_ROUNDS, MOST_ROUNDS))
        self.blocks = width * rounds
        """The number of blocks that a rerun should finish."""
        self._enough_blocks = 2 * FEWEST_ROUNDS * width
        self.proposals = width * (rounds + later_rounds)
        """The number of blocks that it must propose for that."""
        # Without its limit, a rerun may send every block in full, even if the run got nowhere with its first.
        sending = self.proposals * windows
        self._cost_of_each = costs.start + min(self.proposals, len(result.blocks)) * costs.block + sending
        self.cost_of_all = count * self._cost_of_each
        self._left = inf if forced else budget
        self.events_left = OVERRUN * self._left

    def end_at(self, blocks: int) -> None:
        """End later reruns at the `blocks` that the baseline has finished, if these suffice: more have no match."""
        if blocks >= self._enough_blocks:
            self.blocks = blocks

    def require(self, count: int) -> None:
        """Raise `OverBudgetError` unless the last of `count` more reruns would begin within the budget."""
        if (count - 1) * self._cost_of_each > self._left or self.events_left <= 0:
            raise OverBudgetError

    def charge(self, events: int) -> None:
        """Pay for a rerun whose clock has counted `events`. Raises `OverBudgetError` if it was given up."""
        self._left -= self._cost_of_each
        self.events_left -= events
        if self.events_left < 0:
            raise OverBudgetError


def share_of_run(rounds: float) -> float:
    """Return the share of a run's cost that its search may spend."""
    return float(np.clip(SHORT_ROUNDS / rounds, SMALL_SHARE, 1.0))


def _cost_of_run(result: Result, protocol: type[Replica], costs: RerunCosts) -> float:
    engine = result.engine
    if protocol.facts.forks and engine.is_batched:  # a rerun cannot use that engine
        return costs.start + cost_of_batched(engine.deliveries)
    sending = float(_cost_of_windows(result)[result.blocks["final"].to_numpy()].sum())
    return costs.start + len(result.blocks) * costs.block + sending


def _cost_of_windows(result: Result) -> FloatArray:
    """Return what it costs to send each of the run's blocks to all others, in windows that fill a socket buffer.

    A connection may compute all of them within one event, so the clock can neither count nor interrupt that work.
    """
    transport, size_bytes = result.scenario.network.transport, result.blocks["payload_bytes"].to_numpy()
    window_bytes = inf if transport.rules is None else 1e6 * transport.buffer_mb
    costs: FloatArray = _WINDOW * (result.committee_size - 1) * (size_bytes // window_bytes)
    return costs


def _blocks_per_round(result: Result, protocol: type[Replica]) -> int:
    if isinstance(protocol.facts.shape, Dag):
        return result.committee_size
    return blocks_in_flight(protocol, protocol_parameters(result.scenario, protocol))
