"""The knee of a chain whose load partly reaches no replica that proposes it."""

import json

import pytest

from quorbit import simulate
from quorbit.study.runs.row import read_row, row_of
from quorbit.study.saturation.knee import Lengths, _try_load, search_knee
from quorbit.study.saturation.loads import with_load
from tests.ideal import make_scenario

CLIENTS = [{"at": f"lab/{number}", "transactions_per_s": 5} for number in range(7)]
PBFT = {"consensus": {"protocol": "pbft"}, "client": CLIENTS, "workload": {"block_max_bytes": 10_000}}
"""A block of 40 transactions takes three delays of 100 ms."""
DAG = {"consensus": {"protocol": "mysticeti"}, "workload": {"block_max_bytes": 1250}}
LAST = {"target": "replica/6"}


def scenario_of(tables, *faults):
    usual = {
        "duration_s": 20,
        "committee": [{"on": "laboratory", "count": 7}],
        "network": {"model": "fixed", "delay_ms": 100},
        "compute": {"signatures": "modelled", "sign_us": 0, "verify_us": 0},
        "fault": list(faults),
    }
    return make_scenario(usual | tables)


def row_for(scenario):
    return row_of(simulate(scenario), "key", "variant", 1)


def find_knee(scenario):
    return finish(search_knee(scenario))


def finish(search):
    row = None
    while True:
        try:
            row = row_for(search.send(row))
        except StopIteration as end:
            return end.value


@pytest.mark.validate
@pytest.mark.parametrize(
    "fault",
    [{"kind": "crash"}, {"kind": "partition"}, {"kind": "crash", "window_s": [5]}],
    ids=["lost", "stranded", "lost from some time on"],
)
def test_an_unserved_client_does_not_lower_the_knee(fault):
    knee = find_knee(scenario_of(PBFT, LAST | fault))
    assert knee.capacity_per_s == pytest.approx(40 / 0.3, rel=0.05)
    assert knee.rate_at(1) == pytest.approx(7 / 6 * 40 / 0.3, rel=0.05)


@pytest.mark.validate
def test_the_knee_of_a_dag_with_a_silent_replica_is_what_the_full_blocks_of_the_others_hold():
    knee = find_knee(scenario_of(DAG, LAST | {"kind": "byzantine", "behaviour": "silent"}))
    assert knee.capacity_per_s == pytest.approx(knee.with_full_blocks, rel=0.1)


@pytest.mark.validate
def test_what_the_full_mempool_of_a_silent_replica_refuses_is_unserved():
    tables = DAG | {"client": CLIENTS, "workload": DAG["workload"] | {"mempool_max_bytes": 5000}}
    row = row_for(scenario_of(tables, LAST | {"kind": "byzantine", "behaviour": "silent"}))
    assert row.numbers["workload.dropped.mempool_full"] > 50
    assert row.unserved_share == row.stranded_share == pytest.approx(1 / 7, rel=0.2)


@pytest.mark.validate
@pytest.mark.parametrize("mempool", [{}, {"mempool_max_bytes": 5000}], ids=["waiting", "refused"])
def test_an_overload_is_not_unserved(mempool):
    clients = [{"at": f"lab/{number}", "transactions_per_s": 60} for number in range(3)]
    tables = PBFT | {"client": clients, "workload": PBFT["workload"] | mempool}
    row = row_for(scenario_of(tables, LAST | {"kind": "crash"}))
    assert row.overloaded
    assert row.unserved_share == 0


@pytest.mark.validate
def test_a_replica_that_only_a_heavy_load_leaves_behind_is_overloaded_despite_a_fault():
    """The narrow uplink sends a seventh of the transactions to six others, and so is full at 233 of 250 B a second."""
    narrow = {
        "duration_s": 10,
        "consensus": DAG["consensus"] | {"delta_ms": 500},
        "committee": [{"on": "laboratory", "count": 6}, {"on": "laboratory", "count": 1, "uplink_mbps": 0.4}],
        "network": {"model": "fixed", "delay_ms": 100, "transport": {"kind": "tcp"}},
        "workload": {"block_max_bytes": 20_000},
    }
    scenario = scenario_of(DAG | narrow, {"kind": "slow", "target": "replica/0", "delay_ms": 1})
    assert row_for(with_load(scenario, 533, 10)).unserved_share == pytest.approx(1 / 7, rel=0.1)
    assert not finish(_try_load(scenario, 533, Lengths(10, 10))).is_carried


def test_a_row_of_format_8_has_no_unserved_load(tmp_path):
    stored = {"schema": "quorbit/row/8", "key": "key", "variant": "variant", "repetition": 1, "ok": True}
    row = read_row(json.dumps(stored).encode(), tmp_path)
    assert (row.unserved_share, row.stranded_share) == (0, 0)
