"""Tells a run's own failure, which a study keeps, from one that resuming the study must repeat."""

from quorbit.launch import LaunchError
from quorbit.node.contract import ProtocolError
from quorbit.node.process.machine_errors import is_of_machine, with_causes
from quorbit.node.protocol_registry import BUILT_IN
from quorbit.scenario import Scenario, ScenarioError
from quorbit.scenario.checks.protocol import attacks_of
from quorbit.world.resource_estimate import NoMemoryError


def is_outside(error: BaseException, scenario: Scenario) -> bool:
    """Return True if the machine or Quorbit caused an error, rather than the scenario or the user's code."""
    if is_of_machine(error):
        return True
    for each in with_causes(error):
        if isinstance(each, NoMemoryError | LaunchError):
            return True
        if isinstance(each, ProtocolError) and runs_only_our_code(scenario):
            return True
        if isinstance(each, ScenarioError) and isinstance(each.__cause__, LookupError):
            return True  # the user's code cannot be loaded, but it could when the study was planned
    return False


def runs_only_our_code(scenario: Scenario) -> bool:
    has_other_code = scenario.application is not None or bool(attacks_of(scenario))
    return scenario.consensus.protocol in BUILT_IN and not has_other_code
