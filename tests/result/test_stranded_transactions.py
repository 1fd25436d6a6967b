"""A run says where transactions wait that are no overload, and when they travel for free."""

import pytest

from quorbit.scenario import load_scenario
from quorbit.virtual.simulation import simulate
from tests.simulation.client_runs import run

pytestmark = pytest.mark.validate


def told(result, words):
    return [each for each in result.warnings if words in each]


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
