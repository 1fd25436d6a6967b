"""Real-time nodes say so if their simpler rule for uplinks can matter, and only then."""

import pytest

from quorbit import make_scenario, simulate
from tests.launch.instant_nodes import InstantNodes

pytestmark = pytest.mark.validate

GOSSIP = {
    "duration_s": 3,
    "consensus": {"protocol": "tendermint", "delta_ms": 3000},
    "committee": [{"on": "laboratory", "count": 6, "uplink_mbps": 10}],
    "workload": {"block_bytes": 100_000},
    "compute": {"signatures": "modelled"},
    "network": {
        "model": "fixed",
        "delay_ms": 40,
        "transport": {"kind": "tcp", "warm": True, "restart_after_idle": False},
        "dissemination": "gossip",
        "gossip": {"peers": 3, "push": 0, "lazy": 3},
    },
}
VOTES = {"workload.block_bytes": 1, "committee.0.uplink_mbps": 0.5}
RARE_BLOCKS = {"consensus.parameters.block_interval_ms": 10_000, "duration_s": 25}
CASES = {
    "rare large blocks": (RARE_BLOCKS, True),
    "large blocks": ({}, True),
    "votes on narrow uplinks": (VOTES, True),
    "one narrow uplink": ({"committee.0.uplink_mbps": [10] + [10_000] * 5}, True),
    "wide uplinks": ({"committee.0.uplink_mbps": 10_000}, False),
    "small blocks": ({"workload.block_bytes": 100}, False),
    "direct broadcasts": ({"network.dissemination": "unicast"}, True),
    "no uplinks": ({"committee": [{"on": "laboratory", "count": 6}]}, False),
}


def caveats_of(result):
    return [each for each in result.caveats if each.kind == "real_time_uplinks"]


@pytest.mark.parametrize(("settings", "warns"), CASES.values(), ids=CASES)
@pytest.mark.ci_cases("rare large blocks", "votes on narrow uplinks", "wide uplinks", "direct broadcasts")
async def test_nodes_warn_of_their_uplinks_or_agree_with_the_simulation(settings, warns):
    scenario = make_scenario(GOSSIP, set=settings)
    real, ideal = InstantNodes(scenario, [tuple(range(6))]).run(), simulate(scenario)
    assert real.consensus.committed_blocks >= 2
    assert caveats_of(ideal) == []
    assert len(caveats_of(real)) == sum("--clock stepped" in each for each in real.warnings) == warns
    if not warns:
        assert real.propagation.t90_ms.mean == pytest.approx(ideal.propagation.t90_ms.mean, rel=0.05)
        assert real.consensus.finality_ms.mean == pytest.approx(ideal.consensus.finality_ms.mean, rel=0.05)
