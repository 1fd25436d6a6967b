"""Quorbit: a testbed for blockchain consensus on satellite networks.

This package loads scenarios, runs them and measures the results. It may import `consensus`, `network` and `node`, which
never import it. A run is a pipeline:

Scenario -> World -> {Clock, Bus, Hosts} -> Trace -> {Checks, Metrics, Bounds} -> Result -> Report

    from quorbit import simulate
    result = simulate("smoke")  # an example by its name, or a file
    result.blocks
"""

import os
import sys

# `python -m quorbit` puts the working directory first on the path, where a file such as `typer.py` in a run's folder
# would replace a library. This comes before any other import. The folder stays if Quorbit itself was found there.
if sys.argv[:1] == ["-m"] and not sys.flags.safe_path:
    _main = sys.orig_argv[-len(sys.argv)].removeprefix("-m")
    if _main.partition(".")[0] == __name__ and sys.path[0] != os.path.dirname(__path__[0]):
        del sys.path[0]

# Lazy, so that quick commands do not have to load numpy and pydantic.
lazy from importlib import import_module

lazy from quorbit.network.clock import TimeStandsStillError
lazy from quorbit.node.contract import ProtocolError
lazy from quorbit.node.trace_observers import Observer
lazy from quorbit.result.model import Result
lazy from quorbit.scenario import Scenario, ScenarioError, load_scenario, make_scenario
lazy from quorbit.study.study_result import StudyResult, load_study, run_study
lazy from quorbit.virtual.simulation import simulate

TYPE_CHECKING = False  # for type checkers it is True; `typing` takes longer to load than all the rest of this

if TYPE_CHECKING:
    from quorbit import protocol as protocol

    __version__: str

__all__ = [
    "Observer",
    "ProtocolError",
    "Result",
    "Scenario",
    "ScenarioError",
    "StudyResult",
    "TimeStandsStillError",
    "__version__",
    "load_scenario",
    "load_study",
    "make_scenario",
    "run_study",
    "simulate",
]


if not TYPE_CHECKING:  # checkers must still see a misspelt name as an error

    def __getattr__(name: str) -> object:
        """Find the subpackage and the version on first use."""
        if name == "protocol":
            return import_module("quorbit.protocol")
        if name == "__version__":
            return import_module("importlib.metadata").version("quorbit")
        raise AttributeError(f"module 'quorbit' has no attribute {name!r}")


def __dir__() -> list[str]:
    """List the public names for tab completion."""
    return [*__all__, "protocol"]
