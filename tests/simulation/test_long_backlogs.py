"""The time to catch up follows from the bytes that a replica missed, and not from the number of blocks."""

import pytest

from tests.simulation.client_runs import run
from tests.simulation.runs import crash, failed

pytestmark = pytest.mark.validate


def recovery(protocol, delay_ms, delta_ms, **parameters):
    """Replica 2 misses the same load of 400 transactions per second for 2 s."""
    result, _ = run(
        [],
        protocol=protocol,
        duration_s=5,
        consensus={"delta_ms": delta_ms, "parameters": parameters},
        network={"model": "fixed", "delay_ms": delay_ms},
        workload={"transactions_per_s": 400},
        fault=[crash(2, 0.5, 2.5)],
    )
    assert not failed(result)
    return result.to_dict()["faults"][0]["recovery"]


@pytest.mark.parametrize("protocol", ["raft", "pbft"])
def test_many_small_blocks_are_fetched_as_fast_as_a_few_large_ones(protocol):
    many, few = (recovery(protocol, 50, 100, window=window, propose_empty=False) for window in (128, 1))
    assert many["missed_blocks"] > 20 * few["missed_blocks"]
    assert many["received_ms"] <= few["received_ms"] + 2 * 100, "the headers may take two more round trips"


@pytest.mark.parametrize("protocol", ["mysticeti", "mahi_mahi"])
def test_a_dag_fetches_more_rounds_with_each_round_trip(protocol):
    """400 rounds of three vertices are 0.4 MB, which four doublings of 32 kB cover; 16 rounds at a time need 25."""
    found = recovery(protocol, 5, 20)
    assert found["missed_blocks"] > 1000
    assert found["received_ms"] < 15 * 10


def test_thousands_of_waiting_messages_do_not_stop_a_restarted_follower():
    result, _ = run(
        [],
        n=3,
        protocol="raft",
        duration_s=7.5,
        consensus={"delta_ms": 1000, "parameters": {"window": 512, "propose_empty": False}},
        network={"model": "fixed", "delay_ms": 50},
        workload={"transactions_per_s": 1000},
        fault=[crash(2, 0.5, 5.5)],
    )
    found = result.to_dict()["faults"][0]["recovery"]
    assert found["missed_blocks"] > 4500
    assert found["level_ms"] < 1000 + 8 * 100, "Δ, and the round trips in which 32 kB double to 1.6 MB"
