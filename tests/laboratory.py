"""Runs without satellites, for tests: a protocol on a matrix of delays."""

from bisect import bisect_right
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any

import numpy as np

from quorbit.network.arrays import IntArray
from quorbit.network.delay_map import DelayMap, MatrixDelays, Snapshot
from quorbit.result.model import Result
from quorbit.scenario import Scenario
from quorbit.virtual.simulation import simulate
from quorbit.world.fault_targets import Directory
from quorbit.world.fault_windows import episodes_of
from quorbit.world.network_objects import network_model_of
from tests.ideal import make_scenario

MS = 1_000_000
ZERO_LOAD = {
    "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
    "workload": {"transactions_per_s": 0},
}


def constant(n: int, delay_ms: float) -> IntArray:
    """int64[n, n]: the same delay between all."""
    delay_ns = np.full((n, n), round(delay_ms * MS), dtype=np.int64)
    np.fill_diagonal(delay_ns, 0)
    return delay_ns


class Stepping(DelayMap):
    """A plan that goes from matrix to matrix at given times."""

    constant = False

    def __init__(self, begins_ns: Sequence[int], matrices_ns: Sequence[IntArray]) -> None:
        self.endpoints = tuple(f"lab/{i}" for i in range(len(matrices_ns[0])))
        self._begins_ns = begins_ns
        self._snapshots = [MatrixDelays(self.endpoints, delay_ns).at(0) for delay_ns in matrices_ns]

    def at(self, now_ns: int) -> Snapshot:
        return self._snapshots[bisect_right(self._begins_ns, now_ns) - 1]

    def changes_ns(self, until_ns: int) -> list[int]:
        return [at_ns for at_ns in self._begins_ns if 0 < at_ns <= until_ns]


def world_over(plan: DelayMap, scenario: Scenario) -> Any:
    """A world around any plan, whose members are named by replica numbers in faults."""

    directory = Directory(plan.endpoints)
    return SimpleNamespace(
        scenario=scenario,
        delays=plan,
        all_delays=plan,
        network=network_model_of(scenario, plan),
        weights=tuple(block.weight for block in scenario.committee for _ in range(block.count or 0)),
        warnings=(),
        target=directory.resolve,
        episodes=episodes_of(scenario, directory),
        outage_effect=lambda number: 0,
        directory=directory,
        constellation=None,
        membership=None,
        groups=tuple(number for number, block in enumerate(scenario.committee) for _ in range(block.count or 0)),
        hosts=plan.endpoints,
        leaders={},
        topology=None,
        without_outages=lambda: world_over(plan, scenario),
        faults=scenario.fault,
    )


def run_matrix(
    protocol: str, delay_ns: IntArray, duration_s: float, *, protocol_class: Any = None, observers=(), **tables: Any
) -> Result:
    """Run at zero load unless `tables` (in the layout of a scenario file) say otherwise."""
    n = len(delay_ns)
    scenario = {
        "duration_s": duration_s,
        "committee": [{"on": "laboratory", "count": n}],
        "network": {"model": "fixed", "delay_ms": 1.0},
        **ZERO_LOAD,
        **tables,
    }
    scenario["consensus"] = {"protocol": protocol, **tables.get("consensus", {})}
    plan = MatrixDelays([f"lab/{i}" for i in range(n)], delay_ns)
    made = make_scenario(scenario)
    return simulate(made, sky=world_over(plan, made), protocol=protocol_class, observers=observers)
