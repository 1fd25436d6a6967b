"""The `full` model sends a large message over fast links in fewer bursts than `links`, with nearly the same times."""

import pytest

from tests.network.test_light_messages import MS, Run

pytestmark = pytest.mark.validate

TUNED = "network.transport.restart_after_idle=false", "network.transport.buffer_mb=64"


@pytest.mark.parametrize(("rate_gbps", "size_bytes"), [(1, 8_000_000), (10, 16_000_000)])
def test_many_senders_share_a_saturated_link_as_with_small_bursts(rate_gbps, size_bytes):
    blocks = [(0, source, [0], size_bytes) for source in range(1, 45)]
    votes = [(100 * MS, source, [0], 200) for source in range(45, 50)]
    settings = *TUNED, "committee.0.count=50", f"network.isl_rate_gbps={rate_gbps}"
    full, exact = (Run(model, blocks + votes, *settings) for model in ("full", "links"))
    busy_ns = max(use.bytes for use in exact.usage.links.values()) * 8 / rate_gbps
    assert busy_ns > 0.9 * max(exact.arrived_ns.values())
    assert full.usage.bursts < exact.usage.bursts / 2
    assert full.arrived_ns == pytest.approx(exact.arrived_ns, rel=0.05)


@pytest.mark.parametrize(
    ("size_bytes", "settings"),
    [
        (2**21, ["network.isl_rate_gbps=1"]),
        (8_000_000, ["network.isl_rate_gbps=0.05"]),
        (8_000_000, ["network.isl_rate_gbps=1", "network.isl_buffer_mb=30"]),
    ],
    ids=["small message", "slow link", "small buffer"],
)
def test_bursts_stay_small(size_bytes, settings):
    full, exact = (Run(model, [(0, 1, [0], size_bytes)], *TUNED, *settings) for model in ("full", "links"))
    assert full.usage.bursts == exact.usage.bursts > 0
