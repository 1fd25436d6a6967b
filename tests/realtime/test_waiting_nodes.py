"""Real nodes whose messages wait for contacts: hours pass in seconds, and blocks are as old as in virtual time."""

from typing import Any

import pytest

from quorbit.virtual.simulation import simulate
from tests.few_satellites import five_satellites
from tests.realtime.nodes import needs_broker, run_on_nodes

pytestmark = [pytest.mark.validate, pytest.mark.realtime]
CRASH = {"kind": "crash", "target": "replica/2", "window_s": (3600.0, 10_800.0)}


@pytest.mark.parametrize("faults", [[], [CRASH]], ids=["all up", "one down for two hours"])
def test_six_hours_pass_in_twenty_seconds(faults: list[dict[str, Any]]) -> None:
    needs_broker("mosquitto")
    scenario = five_satellites(
        duration_s=21_600, network={"hybrid": True}, mqtt={"time_scale": 0.001, "broker": "mosquitto"}, fault=faults
    )
    on_nodes, expected = run_on_nodes(scenario), simulate(scenario)
    assert on_nodes.ok, on_nodes.engine.invalid
    assert on_nodes.consensus.committed_blocks == expected.consensus.committed_blocks > 1
    ours, theirs = on_nodes.consensus.finality_quorum_ms, expected.consensus.finality_quorum_ms
    assert ours is not None
    assert theirs is not None
    assert ours.p50 == pytest.approx(theirs.p50, rel=0.01)
    assert on_nodes.network.storage is not None
    assert on_nodes.network.link_bytes == pytest.approx(expected.network.link_bytes, rel=0.01)
