"""How many runs a sensitivity study makes, and how long they are. Each run uses this to name that cost."""

from typing import Final

from quorbit.result.model import Result
from quorbit.scenario import Scenario
from quorbit.scenario.assumptions import list_assumptions
from quorbit.scenario.checks.protocol import load_scenario_protocol
from quorbit.world.run_settings import scenario_pace

REPEAT: Final = 5
"""The default number of repetitions, unless a study file is given."""
LEAST_BLOCKS, LEAST_MINED, LEAST_LATENCIES = 20, 200, 6
"""A shortened run has this many final blocks, or mined ones, and lasts this many times its median latency."""
PROPAGATION_BLOCKS: Final = 16
"""Each block gives an arrival at every host, so few are enough for the median propagation time."""


def is_steady(scenario: Scenario) -> bool:
    """Return True unless a scenario has events at certain times, or a start-up, that a shorter run would distort."""
    network = scenario.network
    cold = network.transport.kind != "none" and not network.transport.warm
    timed = scenario.fault or scenario.consensus.epochs or any(client.trace for client in scenario.client)
    return not (cold or timed or network.store_and_forward or network.file)


def duration_for_propagation_s(scenario: Scenario) -> float:
    """Return how long runs must be for their propagation alone, in a protocol that has a pace."""
    interval_s = scenario_pace(scenario, load_scenario_protocol(scenario)).interval_s
    return PROPAGATION_BLOCKS * interval_s if is_steady(scenario) else scenario.duration_s


def estimate_runs(result: Result, *, may_shorten: bool) -> float:
    """Estimate the cost of a sensitivity study of a run's scenario, as a multiple of that run's cost."""
    scenario = result.scenario
    consensus = result.consensus
    changes = sum(len(each.alternatives) + bool(each.fitted) for each in list_assumptions(scenario))
    share = 1.0
    if may_shorten and is_steady(scenario) and consensus.finality_ms is not None:
        least_blocks = LEAST_BLOCKS if consensus.reversals is None else LEAST_MINED
        for_latency = LEAST_LATENCIES * consensus.finality_ms.p50 / 1e3 / scenario.duration_s
        share = min(1.0, max(least_blocks / max(1, consensus.committed_blocks), for_latency))
    return REPEAT * (1 + changes) * share
