"""Epochs and followers on real nodes, with a voter's process killed across a handover."""

import pytest

from quorbit import simulate
from quorbit.launch.nodes_result import replay_result
from quorbit.measure.digest import Digest
from tests.ideal import make_scenario
from tests.measure.transaction_sums import assert_transactions_add_up
from tests.realtime.nodes import run_in_time, run_on_nodes

pytestmark = [pytest.mark.validate, pytest.mark.realtime]


@pytest.mark.tolerant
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


@pytest.mark.parametrize("killed", [0, 4], ids=["old voter with the client", "new leader"])
def test_real_nodes_hand_over_transactions_and_state_although_a_voter_is_killed(tmp_path, killed):
    (tmp_path / "voters.csv").write_text("lab/0,lab/1,lab/2,lab/3\n" + "lab/4,lab/5,lab/6,lab/3\n" * 2)
    (tmp_path / "burst.csv").write_text("at_s\n0.5\n1\n" + "2.4\n" * 30 + "3.2\n")
    epochs = {"length_s": 3, "count": 4, "lead_s": 1.5, "select": "file", "file": str(tmp_path / "voters.csv")}
    tables = {
        "duration_s": 8.5,
        "consensus": {"protocol": "pbft", "delta_ms": 150, "parameters": {"block_interval_ms": 250}, "epochs": epochs},
        "committee": [{"on": "laboratory", "count": 7}],
        "follower": [{"on": "laboratory", "count": 1}],
        "network": {"model": "fixed", "delay_ms": 40},
        "application": {},
        "client": [{"at": "lab/0", "trace": str(tmp_path / "burst.csv")}],
        "workload": {"block_max_bytes": 1000},
        "fault": [{"kind": "crash", "target": f"replica/{killed}", "window_s": [2.9, 4]}],
        "mqtt": {"lateness_budget_ms": 100},
    }
    real, ideal = run_in_time(tables), simulate(make_scenario(tables))
    assert real.ok, real.safety.violations
    assert real.engine.node_deaths == 1
    assert real.epochs.handovers == ideal.epochs.handovers == 2
    assert real.epochs.schedule[1].handover.by_kind["transaction_handover"] > 10 * 250
    assert real.workload.final == ideal.workload.final >= 32
    assert_transactions_add_up(real)
    assert real.application.state_root == ideal.application.state_root
    assert real.followers.received_share > 0.7
