"""How often a study of sensitivity repeats its runs, and how far it may shorten them."""

from typing import Final

from quorbit.scenario import Scenario

REPEAT: Final = 5
"""The default number of repetitions, unless a study file is given."""
LEAST_BLOCKS, LEAST_MINED, LEAST_LATENCIES = 20, 200, 6
"""A shortened run has this many final blocks, or mined ones, and lasts this many times its median latency."""


def is_steady(scenario: Scenario) -> bool:
    """Return True unless a scenario has events at certain times, or a start-up, that a shorter run would distort."""
    network = scenario.network
    cold = network.transport.kind != "none" and not network.transport.warm
    timed = scenario.fault or scenario.consensus.epochs or any(client.trace for client in scenario.client)
    return not (cold or timed or network.store_and_forward or network.file)
