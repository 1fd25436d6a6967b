"""Epochs and followers on real nodes, with a voter's process killed across a handover."""

from __future__ import annotations

import pytest

from quorbit.launch.nodes_result import replay_result
from quorbit.measure.digest import Digest
from tests.realtime.nodes import run_on_nodes

pytestmark = [pytest.mark.validate, pytest.mark.realtime]


def test_real_nodes_hand_over_one_chain():
    epochs = {"length_s": 2, "count": 4, "lead_s": 0.8, "state_bytes": 100_000}
    result = run_on_nodes(
        {
            "duration_s": 7.5,
            "consensus": {
                "protocol": "pbft",
                "delta_ms": 150,
                "parameters": {"block_interval_ms": 250},
                "epochs": epochs,
            },
            "committee": [{"on": "laboratory", "count": 6}],
            "follower": [{"on": "laboratory", "count": 1}],
            "network": {"model": "fixed", "delay_ms": 40},
            "workload": {"transactions_per_s": 20},
            "fault": [{"kind": "crash", "target": "replica/2", "window_s": [1.9, 3]}],
            "mqtt": {"lateness_budget_ms": 1000},
        }
    )
    assert result.ok, result.safety.violations
    assert result.epochs.handovers >= 2
    assert result.followers.received_share > 0.7
    replay_result(result, [Digest(b"")])
