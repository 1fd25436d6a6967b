"""A replica asks for all shared transactions that it lacks."""

import pytest

from tests.simulation.client_runs import run

pytestmark = pytest.mark.validate
CLIENT = {"at": "lab/3", "to": "replica/3", "transactions_per_s": 100}


@pytest.mark.parametrize("protocol", ["raft", "pbft"])
@pytest.mark.parametrize(("kind", "rate", "delta_ms"), [("outgoing_loss", 0.1, 2000), ("loss", 0.3, 100)])
def test_a_leader_gets_a_followers_transactions_over_a_lossy_link(protocol, kind, rate, delta_ms):
    """The other three replicas are a quorum, so the loss holds up only the sharing, and not the chain."""
    consensus = {"delta_ms": delta_ms, "parameters": {"block_interval_ms": 100}}
    fault = {"kind": kind, "target": "replica/3", "rate": rate, "window_s": [0, 8]}
    lossy, intact = (
        run([CLIENT], protocol=protocol, duration_s=10, consensus=consensus, fault=faults)[0]
        for faults in ([fault], [])
    )
    assert intact.workload.final > 900
    assert lossy.workload.final + sum(lossy.workload.dropped.values()) >= 0.98 * intact.workload.final


def test_requests_do_not_pile_up_at_a_replica_that_nobody_hears():
    faults = [
        {"kind": "one_way_partition", "target": "replica/2"},
        {"kind": "incoming_loss", "target": "replica/2", "rate": 0.3},
    ]
    _, diary = run([CLIENT], duration_s=10, fault=faults, consensus={"parameters": {"block_interval_ms": 100}})
    batches, repetitions = len(diary.of_kind("batch")), 10 / (2 * 0.05)
    assert repetitions / 2 < len(diary.of_kind("batch_request")) <= 0.3 * batches + repetitions


def test_a_lost_request_is_repeated_once_a_later_one_is_answered():
    """A tenth of the requests or answers is lost, so the timeout of 2Δ alone would hold up most transactions."""
    consensus = {"delta_ms": 2000, "parameters": {"block_interval_ms": 100}}
    fault = {"kind": "outgoing_loss", "target": "replica/3", "rate": 0.1}
    result, _ = run([CLIENT], protocol="raft", duration_s=20, consensus=consensus, fault=[fault])
    assert result.workload.final > 1500
    assert result.consensus.transaction_latency_ms.p90 < 2000
