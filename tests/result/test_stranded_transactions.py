"""A run says where transactions wait that are no overload, and when they travel for free."""

import re

import pytest

from quorbit.report.run_tables import is_overloaded
from quorbit.scenario import load_scenario
from quorbit.virtual.simulation import simulate
from tests.simulation.client_runs import run
from tests.simulation.runs import crash, partition

pytestmark = pytest.mark.validate
BATCHES = {"batches": {"max_delay_ms": 100}}
DEALING = [("mysticeti", {}), ("mahi_mahi", {}), ("autobahn", {}), ("pbft", BATCHES)]
CUT = partition([3], 1, 5)


def loaded(protocol, workload, *faults, clients=(), **tables):
    load = workload if clients else {"transactions_per_s": 100, **workload}
    tables |= {"network": {"model": "fixed", "delay_ms": 40}, "consensus": {"delta_ms": 100}}
    return run(clients, protocol=protocol, duration_s=8, workload=load, fault=list(faults), **tables)[0]


def told(result, words="waited at cut-off replicas"):
    return [each for each in result.warnings if words in each]


@pytest.mark.parametrize(("protocol", "workload"), DEALING)
def test_a_load_at_a_replica_that_stays_cut_off_is_no_overload(protocol, workload):
    result = loaded(protocol, workload, partition([3], 0))
    assert result.workload.stable is False
    (warning,) = told(result)
    assert not is_overloaded(result)
    assert "[[client]]" in warning
    assert not told(result, "cannot keep up")
    count = int(re.search(r"(\d+) transactions at replica/3,", warning)[1])
    assert count == pytest.approx(result.workload.submitted / 4, abs=1)


@pytest.mark.parametrize(
    "fault", [CUT, CUT | {"kind": "one_way_partition"}, CUT | {"kind": "outage"}, CUT | {"kind": "loss", "rate": 1}]
)
def test_the_factor_of_a_passing_cut_is_that_over_a_crash(fault):
    cut, crashed = (loaded("pbft", BATCHES, each) for each in (fault, crash(3, 1, 5)))
    (warning,) = told(cut)
    factor = float(re.search(r"latency is ([\d.]+) times", warning)[1])
    means_ms = [each.consensus.transaction_latency_ms.mean for each in (cut, crashed)]
    assert factor == pytest.approx(means_ms[0] / means_ms[1], rel=0.15)
    assert not told(crashed)


def test_the_side_with_the_stake_is_not_called_cut_off():
    committee = [{"on": "laboratory", "count": 5, "weight": [10, 10, 10, 1, 1]}]
    (warning,) = told(loaded("mysticeti", {}, partition([0, 1, 2], 1, 5), committee=committee))
    assert "at replica/3, replica/4, and" in warning


@pytest.mark.parametrize(
    ("protocol", "faults", "clients"),
    [
        ("pbft", [CUT], ()),
        ("mysticeti", [CUT], [{"at": "lab/0", "transactions_per_s": 100}]),
        ("mysticeti", [partition([2, 3], 1, 5)], ()),
        ("mysticeti", [CUT | {"kind": "loss", "rate": 0.2}], ()),
        ("mysticeti", [CUT, {"kind": "byzantine", "behaviour": "silent", "target": "replica/3"}], ()),
    ],
    ids=["no dealing", "clients", "the whole chain stalls", "some loss", "attacker"],
)
def test_other_waits_are_not_blamed_on_a_cut(protocol, faults, clients):
    result = loaded(protocol, {}, *faults, clients=clients)
    assert result.workload.final > 400
    assert not told(result)


def test_an_overload_beside_a_cut_is_still_named():
    result = loaded("mysticeti", {"transactions_per_s": 1000, "block_max_bytes": 1000}, partition([3], 1, 2))
    assert told(result, "cannot keep up")
    assert is_overloaded(result)


@pytest.mark.parametrize("protocol", ["mysticeti", "autobahn"])
def test_a_cut_that_heals_just_before_the_end_is_no_overload(protocol):
    result = loaded(protocol, {}, partition([3], 1, 7.3))
    assert result.workload.stable is False
    assert told(result)
    assert not is_overloaded(result)


def test_a_mild_overload_is_not_hidden_by_a_larger_stranded_share():
    """A quarter of the load is stranded. The others get 15 % more than their blocks can hold."""
    capacity = loaded("mysticeti", {"transactions_per_s": 5000, "block_max_bytes": 2500}, partition([3], 0))
    rate = 1.15 * capacity.consensus.transactions_per_s / 0.75
    result = loaded("mysticeti", {"transactions_per_s": rate, "block_max_bytes": 2500}, partition([3], 0))
    assert is_overloaded(result)
    assert not told(result)


@pytest.mark.parametrize("more", [[], [crash(1, 3, 3.1)]], ids=["alone", "with a brief crash"])
def test_replicas_that_wait_for_a_cut_off_leader_are_not_called_cut_off(more):
    committee = [{"on": "laboratory", "count": 7}]
    (warning,) = told(loaded("mysticeti", {}, partition([1], 1, 6), *more, committee=committee))
    assert " transactions at replica/1, and " in warning


@pytest.mark.parametrize(
    ("protocol", "workload", "compact", "warns"),
    [
        ("mysticeti", {}, {}, True),
        ("autobahn", {}, {}, True),
        ("pbft", {"share": "none"}, {}, True),
        ("pbft", {"share": "all"}, {}, False),
        ("mysticeti", {}, {"enabled": False}, False),
        ("mysticeti", {}, {"misses": 1.0, "missing": [1.0]}, False),
    ],
)
def test_compact_blocks_are_named_exactly_if_the_clients_bytes_cross_no_link(protocol, workload, compact, warns):
    result, _ = run(
        [{"at": "lab/0", "to": "replica/0", "transactions_per_s": 100}],
        protocol=protocol,
        duration_s=2,
        workload={"transaction_bytes": 20_000, **workload},
        network={"model": "fixed", "delay_ms": 20, "compact": {"enabled": True, **compact}},
    )
    assert result.workload.final > 100
    assert (result.to_dict()["network"]["sent_bytes"] < 3 * 20_000 * result.workload.final) == warns
    assert bool(told(result, "compact blocks with misses = 0")) == warns


@pytest.mark.parametrize(("to", "suspected"), [([], True), (["client.0.to=replica/0"], False)])
def test_transactions_may_lie_at_a_crashed_satellite(to, suspected):
    crashes = 'fault=[{kind="crash", target=["replica/2", "replica/5", "replica/9"]}]'
    result = simulate(load_scenario("booked_passes", [crashes, *to]))
    assert result.workload.final
    assert bool(told(result, "they wait for a route; they may also lie at a crashed replica")) == suspected
