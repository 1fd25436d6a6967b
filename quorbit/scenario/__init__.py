"""Scenario files: one TOML file describes everything that a run depends on.

This package parses a file into a frozen `Scenario`, or reports one error message per mistake. It must not build
networks, run protocols or print.
"""

from quorbit.scenario.compute import Compute
from quorbit.scenario.load import load_scenario, make_scenario, stored_scenario
from quorbit.scenario.mistakes import ScenarioError
from quorbit.scenario.models import (
    CommitteeTable,
    Consensus,
    Expect,
    Fault,
    Mqtt,
    Scenario,
)
from quorbit.scenario.network_keys import (
    Elements,
    GroundStationTable,
    GslRate,
    Network,
    Shell,
    Walker,
    WalkerDelta,
    WalkerStar,
)
from quorbit.scenario.programs import Program
from quorbit.scenario.workload import Client, Workload

__all__ = [
    "Client",
    "CommitteeTable",
    "Compute",
    "Consensus",
    "Elements",
    "Expect",
    "Fault",
    "GroundStationTable",
    "GslRate",
    "Mqtt",
    "Network",
    "Program",
    "Scenario",
    "ScenarioError",
    "Shell",
    "Walker",
    "WalkerDelta",
    "WalkerStar",
    "Workload",
    "load_scenario",
    "make_scenario",
    "stored_scenario",
]
