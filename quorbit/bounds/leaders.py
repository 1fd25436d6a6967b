"""The leaders that lower bounds assume: those whom the protocol chooses, and whom the checks expect."""

from collections.abc import Iterable

import numpy as np

from quorbit.consensus.replica import Chained, leaders_rotate, overrides
from quorbit.consensus.types import Committee, Leaders, ReplicaId, View, round_robin
from quorbit.network.arrays import IntArray
from quorbit.scenario import Scenario
from quorbit.scenario.mistakes import ScenarioError
from quorbit.world.run_settings import Setup, protocol_parameters


def expected_leaders(setup: Setup, epoch: int = 0) -> Leaders:
    """Return the leader of each view of a run. If only one replica may propose in a view, it counts as the leader."""

    def leader(committee: Committee, view: View) -> ReplicaId:
        try:
            allowed = setup.proposers(view, epoch)
            return next(iter(allowed)) if len(allowed) == 1 else setup.terms(epoch).leaders(committee, view)
        except Exception as error:  # a protocol's own code may raise anything
            text = f"protocol {setup.facts.name}, choosing a leader: raised {type(error).__name__}: {error}"
            raise ScenarioError([text]) from error

    return leader


def sampled_leaders(setup: Setup) -> Leaders:
    """Return the leaders of successive turns, for bounds that are computed without a run."""
    parameters = protocol_parameters(setup.scenario, setup.protocol)
    if leaders_rotate(setup.protocol, parameters) and not overrides(setup.protocol, "leader"):
        return round_robin
    lead = expected_leaders(setup)
    # A chained protocol's bound needs the leaders of successive views.
    stride = 1 if isinstance(setup.facts.shape, Chained) else setup.facts.views_per_turn
    return lambda committee, turn: lead(committee, View(turn * stride))


def successive_leaders(
    scenario: Scenario, committee: Committee, lead: Leaders, views: Iterable[int], turns: int
) -> IntArray:
    """Return the leaders of so many `turns` from each of `views` on, as [view, turn], if no view times out."""
    step = 0 if scenario.consensus.keeps_leader else 1
    leaders = [[lead(committee, View(view + step * turn)) for turn in range(turns)] for view in views]
    return np.array(leaders, dtype=np.int64)
