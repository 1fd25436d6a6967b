"""A node in real time that will be killed stops at the planned time, however far ahead its modelled CPU is."""

import pytest

from quorbit import simulate
from tests.ideal import make_scenario
from tests.launch.instant_nodes import InstantNodes

CRASH_WHILE_BUSY = {
    "duration_s": 5,
    "consensus": {"protocol": "jolteon", "delta_ms": 1000},
    "committee": [{"on": "laboratory", "count": 4}],
    "workload": {"block_bytes": 500_000},
    "compute": {"execute_us": 400},
    "network": {"model": "fixed", "delay_ms": 200},
    "mqtt": {"lateness_budget_ms": 150},
    "fault": [{"kind": "crash", "target": "replica/0", "window_s": [1.5, 4.9]}],
}


@pytest.mark.parametrize("windows_s", [[[1.5, 4.9]], [[1.5, 2.5], [2.6, 3], [4, 5]]], ids=["once", "thrice"])
async def test_a_busy_node_does_nothing_after_its_crash(windows_s):
    faults = [{"kind": "crash", "target": "replica/0", "window_s": each} for each in windows_s]
    scenario = make_scenario(CRASH_WHILE_BUSY | {"fault": faults})
    real, simulated = InstantNodes(scenario, [(0,), (1, 2, 3)], killed={0}).run(), simulate(scenario)
    assert real.blocks.num_rows == simulated.blocks.num_rows
    assert real.consensus.committed_blocks == simulated.consensus.committed_blocks
    assert real.network.drops == simulated.network.drops
    crashes_ns = [row["at_ns"] for row in real.events.to_pylist() if row["event"] == "crash"]
    assert crashes_ns == [round(each[0] * 1e9) for each in windows_s]
