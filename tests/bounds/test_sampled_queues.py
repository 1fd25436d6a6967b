"""Sample blocks ignore the links' queues only where that leaves their estimate as it is."""

from unittest.mock import Mock

import pytest

from quorbit import simulate
from quorbit.scenario import make_scenario
from quorbit.virtual.reruns import sample_blocks

pytestmark = pytest.mark.validate
OUTAGE = {"kind": "outage", "target": "replica/2", "window_s": [5, 15], "every_s": 40}
TUNED = {"restart_after_idle": False}


def mine(monkeypatch, network=None, block_bytes=300_000, committee=None, **more):
    """Return the estimated stale rate, and the network model of the sample blocks."""
    tables = {
        "constellation": "iridium",
        "duration_s": 90,
        "consensus": {"protocol": "longest_chain", "delta_ms": 2000, "parameters": {"block_interval_s": 10}},
        "committee": [{"name": "all", "on": "orbit", "count": 6} | (committee or {})],
        "network": {"dissemination": "gossip", "gossip": {"peers": 4}} | (network or {}),
        "workload": {"block_bytes": block_bytes},
    }
    spy = Mock(wraps=sample_blocks._send_samples)
    with monkeypatch.context() as patch:
        patch.setattr(sample_blocks, "_send_samples", spy)
        result = simulate(make_scenario(tables | more))
    return result.consensus.stale_rate.estimated, spy.call_args.args[0].scenario.network.model


WITHOUT_QUEUES = {
    "narrow": {"network": {"isl_rate_gbps": 5}},
    "narrow_and_tuned": {"network": {"isl_rate_gbps": 45, "transport": TUNED}},
    "large_blocks": {"block_bytes": 8_000_000, "network": {"isl_rate_gbps": 60}},
    "quic": {"network": {"isl_rate_gbps": 25, "transport": {"kind": "quic"}}},
    "small_buffers": {"network": {"isl_buffer_mb": 2}},
    "background_load": {"network": {"isl_busy": 0.8}},
    "outage": {"fault": [OUTAGE]},
    "partition": {"fault": [OUTAGE | {"kind": "partition"}]},
    "loss": {"block_bytes": 100_000, "fault": [{"kind": "loss", "target": "all", "rate": 0.01}]},
    "slow": {"fault": [OUTAGE | {"kind": "slow", "delay_ms": 200}]},
}
WITH_QUEUES = {
    "narrow": {"network": {"isl_rate_gbps": 4}},
    "large_blocks": {"block_bytes": 1_000_000, "network": {"isl_rate_gbps": 6}},
    "small_buffers": {"network": {"isl_buffer_mb": 1}},
    "uplinks": {"committee": {"uplink_mbps": 50}},
    "blackhole": {"fault": [OUTAGE | {"kind": "blackhole", "target": "plane/s1/1"}]},
    "ground_relays": {"ground_stations": ["London", "Tokyo"], "network": {"ground_relay": True, "access_jitter_ms": 0}},
    "hosts_on_the_ground": {
        "constellation": "starlink_shell1",
        "ground_stations": ["London", "Tokyo", "Cairo"],
        "committee": {"on": "ground", "count": 3},
        "network": {"gossip": {"peers": 2}, "access_jitter_ms": 0},
    },
}


@pytest.mark.parametrize("case", WITHOUT_QUEUES)
@pytest.mark.ci_cases("narrow", "quic")
def test_samples_without_queues_give_the_estimate_of_those_with_queues(monkeypatch, case):
    estimate, model = mine(monkeypatch, **WITHOUT_QUEUES[case])
    monkeypatch.setattr(sample_blocks, "leaves_queues_empty", lambda *_: False)
    general, general_model = mine(monkeypatch, **WITHOUT_QUEUES[case])
    assert (model, general_model) == ("latency", "full")
    assert estimate == pytest.approx(general, rel=0.02)


@pytest.mark.parametrize("case", WITH_QUEUES)
def test_samples_keep_the_queues_that_could_matter(monkeypatch, case):
    assert mine(monkeypatch, **WITH_QUEUES[case])[1] == "full"


def test_a_written_model_of_links_stays_exact(monkeypatch):
    assert mine(monkeypatch, {"model": "links"}, block_bytes=1000)[1] == "links"
