"""Block size against the rate of links, over 24 hops whose every relay has all of the block before it passes it on."""

from pathlib import Path

import pytest

from quorbit import load_scenario, simulate
from quorbit.world.build import build_world

SCENARIO = Path(__file__).parents[2] / "scenarios/papers/block_size_ring.toml"
HOPS = 24
MTU_BYTES = 9000


def beyond_propagation_ms(megabytes: int, gbps: float, *overrides: str) -> float:
    """How much later than light the last satellite has the block."""
    sizes = [f"workload.block_max_bytes={megabytes * 10**6}", f"network.isl_rate_gbps={gbps}"]
    world = build_world(load_scenario(SCENARIO, [*sizes, *overrides]))
    result, antipode = simulate(world.scenario, sky=world), world.delays.at(0)
    assert result.ok, result.to_dict()["safety"]["violations"]
    assert antipode.hops[0, HOPS] == antipode.hops.max() == HOPS
    assert result.to_dict()["propagation"]["t100_ms"]["count"] == 1
    return float(result.to_dict()["propagation"]["t100_ms"]["mean"] - antipode.delay_ns[0, HOPS] / 1e6)


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("megabytes", "gbps", "expected_ms"),
    [(1, 1, 192), (1, 25, 7.68), (1, 100, 1.92), (16, 1, 3072), (16, 25, 122.88), (16, 100, 30.72)],
)
def test_a_block_is_transmitted_24_times(megabytes: int, gbps: float, expected_ms: float) -> None:
    """Within 1 %, from the result of a run; the proposal has 127 bytes beside its transactions."""
    found_ms = beyond_propagation_ms(megabytes, gbps)
    assert found_ms == pytest.approx(expected_ms, rel=0.01)
    assert found_ms == pytest.approx(expected_ms + HOPS * 127 * 8 / gbps / 1e6, abs=1e-3)


def test_packets_that_are_sent_on_as_they_come_are_transmitted_once_and_a_little() -> None:
    """tx(16 MB) + 23 tx(mtu) = 5.19 ms instead of 122.9."""
    expected_ms = (16e6 + (HOPS - 1) * MTU_BYTES) * 8 / 25 / 1e6
    assert beyond_propagation_ms(16, 25, "network.dissemination=multicast") == pytest.approx(expected_ms, rel=0.01)
