"""The knee of a chain in which each replica sends its own part of the load is that of the slowest queue."""

import pytest

from quorbit.study.saturation.knee import Lengths, _try_load
from tests.study.test_unserved_load import DAG, LAST, find_knee, finish, scenario_of

pytestmark = pytest.mark.validate

ONE_SLOW = {
    "duration_s": 5,
    "committee": [
        {"on": "laboratory", "count": 6, "uplink_mbps": 20},
        {"on": "laboratory", "count": 1, "uplink_mbps": 1},
    ],
    "network": {"model": "fixed", "delay_ms": 50, "transport": {"kind": "tcp"}},
}
CAPACITY = 7 * 1e6 / 8 / 5000 / 6
"""The slow uplink carries a seventh of the load to six others."""
SLOW_DAG = ONE_SLOW | {
    "consensus": {"protocol": "mysticeti"},
    "workload": {"transaction_bytes": 5000, "block_max_bytes": 20_000},
}
SLOW_BATCHES = ONE_SLOW | {
    "consensus": {"protocol": "jolteon", "delta_ms": 1000},
    "workload": {"transaction_bytes": 5000, "transactions_per_s": 10, "batches": {"max_delay_ms": 200}},
}


@pytest.mark.parametrize("tables", [SLOW_DAG, SLOW_BATCHES], ids=["dag", "batches"])
@pytest.mark.ci_cases("batches")
def test_the_slowest_uplink_sets_the_knee(tables):
    assert find_knee(scenario_of(tables)).capacity_per_s == pytest.approx(CAPACITY, rel=0.15)


@pytest.mark.parametrize("longest_s", [40, 200], ids=["against a shorter run", "against a longer run"])
def test_a_growing_queue_is_found_whether_or_not_the_run_may_be_longer(longest_s):
    trial = finish(_try_load(scenario_of(SLOW_DAG), 45, Lengths(40, longest_s)))
    assert trial.has_growing_queue
    assert not trial.is_carried


def test_a_long_wait_that_does_not_grow_is_no_overload():
    outage = {"kind": "partition", **LAST, "window_s": [1, 6]}
    trial = finish(_try_load(scenario_of(DAG, outage), 100, Lengths(24, 400)))
    assert trial.has_long_wait()
    assert trial.is_carried


def test_a_long_wait_that_a_light_load_has_too_is_no_overload():
    tables = {
        "seed": 1,
        "consensus": {"protocol": "mysticeti", "delta_ms": 200},
        "committee": [{"on": "laboratory", "count": 4}],
        "network": {"model": "fixed", "delay_ms": 100},
        "workload": {"transaction_bytes": 1000, "block_max_bytes": 10_000},
    }
    lossy = scenario_of(tables, {"kind": "loss", "rate": 0.3, "target": "replica/3"})
    assert finish(_try_load(lossy, 31.8, Lengths(16, 400))).is_carried
