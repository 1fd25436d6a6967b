"""Compact blocks in whole runs: what a host lacks of a block does not depend on how many copies reach it."""

import numpy as np
import pytest

from quorbit.virtual.simulation import simulate
from tests.ideal import make_scenario

DELAY_MS = 10


@pytest.mark.parametrize(
    ("consensus", "duration_s", "dissemination"),
    [
        ({"protocol": "longest_chain", "parameters": {"block_interval_s": 10}}, 400, "gossip"),
        ({"protocol": "pbft", "delta_ms": 200}, 2, "gossip"),
        ({"protocol": "pbft", "delta_ms": 200}, 2, "unicast"),
    ],
    ids=["mined", "gossiped", "sent to each"],
)
def test_hosts_wait_for_transactions_as_often_as_they_lack_some(consensus, duration_s, dissemination):
    """A request and its reply take two more delays. With gossip, the other peers' copies arrive meanwhile."""
    network = {"model": "fixed", "delay_ms": DELAY_MS, "dissemination": dissemination}
    tables = {
        "duration_s": duration_s,
        "consensus": consensus,
        "committee": [{"on": "laboratory", "count": 7}],
        "network": network | {"compact": {"enabled": True, "misses": 0.6}},
        "workload": {"block_bytes": 10_000},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
    }
    result = simulate(make_scenario(tables))
    held_ns = result.arrivals["held_ns"].to_numpy().reshape(len(result.blocks), -1)
    took_ms = (held_ns - result.blocks["proposed_ns"].to_numpy()[:, None]) / 1e6
    took_ms = took_ms[took_ms > 0]
    assert set(took_ms) == {DELAY_MS, 3 * DELAY_MS}
    assert np.mean(took_ms > DELAY_MS) == pytest.approx(0.6, abs=0.1)
