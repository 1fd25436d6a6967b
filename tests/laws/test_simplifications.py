"""Leaving out the queues of links that are idle changes no time."""

import pytest

from quorbit import simulate
from tests.cases import SEED
from tests.ideal import make_scenario

pytestmark = pytest.mark.validate

SMALL_BLOCKS = {
    "seed": SEED,
    "duration_s": 2,
    "consensus": {"protocol": "tendermint"},
    "shell": [{"planes": 10, "satellites_per_plane": 12, "altitude_km": 1400, "inclination_deg": 52}],
    "committee": [{"on": "s1", "count": 7, "select": "random"}],
    "workload": {"block_bytes": 1000},
}


@pytest.mark.parametrize("transport", ["none", "tcp"])
def test_queues_on_idle_links_change_nothing(transport):
    settings = ["network.isl_rate_gbps=100", "network.transport.warm=true"][: 1 + (transport == "tcp")]
    settings += [f"network.transport.kind={transport}"]
    plain, queued = (
        simulate(make_scenario(SMALL_BLOCKS, [*settings, f"network.model={each}"])) for each in ("latency", "links")
    )
    assert queued.propagation.t90_ms.p50 == pytest.approx(plain.propagation.t90_ms.p50, rel=0.02)
