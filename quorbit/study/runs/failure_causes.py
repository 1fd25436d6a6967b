"""Tells a run's own failure, which a study keeps, from one that resuming the study must repeat."""

from collections.abc import Iterator
from typing import Final

from quorbit.launch import LaunchError
from quorbit.node.contract import ProtocolError
from quorbit.node.external.process import KilledError, ProgramError, StartError
from quorbit.node.handler_timeout import is_overdue
from quorbit.node.protocol_registry import BUILT_IN
from quorbit.scenario import Scenario, ScenarioError
from quorbit.scenario.checks.protocol import attacks_of
from quorbit.world.resource_estimate import NoMemoryError

_OF_THE_MACHINE: Final = (
    MemoryError,
    NoMemoryError,
    OSError,
    ImportError,
    SystemError,
    StartError,
    KilledError,
    LaunchError,
)
"""Errors that depend on what a run's key does not cover: memory, disks, files, libraries, the interpreter and
the nodes' processes. That holds also if they arise in a protocol's handler."""


def is_outside(error: BaseException, scenario: Scenario) -> bool:
    """Return True if the machine or Quorbit caused an error, rather than the scenario or the user's code."""
    if is_overdue(error):  # the limit is in wall time, which a faster machine or `QUORBIT_PATIENCE_S` may meet
        return True
    for each in _with_causes(error):
        if isinstance(each, _OF_THE_MACHINE):
            return True
        if isinstance(each, ProtocolError) and runs_only_our_code(scenario):
            return True
        if isinstance(each, ScenarioError) and isinstance(each.__cause__, LookupError):
            return True  # the user's code cannot be loaded, but it could when the study was planned
        if isinstance(each, ProgramError):
            break  # a broken pipe is only how the program's own exit was noticed
    return False


def runs_only_our_code(scenario: Scenario) -> bool:
    has_other_code = scenario.application is not None or bool(attacks_of(scenario))
    return scenario.consensus.protocol in BUILT_IN and not has_other_code


def _with_causes(error: BaseException | None) -> Iterator[BaseException]:
    while error is not None:
        yield error
        error = error.__cause__ or error.__context__
