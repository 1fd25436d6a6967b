"""What a scenario with `network.gsl_acquisition_s` does, is told, and is refused."""

import pytest

from quorbit import make_scenario, simulate
from quorbit.analysis import network_statistics
from quorbit.network.arrays import SECOND_NS
from quorbit.scenario import ScenarioError
from quorbit.scenario.unused.keys import unused_keys
from quorbit.world.build import build_world
from quorbit.world.missing_routes import keys_for_waiting
from tests.laws.key_trials.scenarios import FIBRE, GROUND, LAB, ORBIT, PASSES
from tests.laws.key_trials.trial import written

KEY = "network.gsl_acquisition_s"
HANDOVERS = {
    "duration_s": 250,
    "consensus.delta_ms": 5000,
    "consensus.parameters.block_interval_ms": 20_000,
    "workload.transactions_per_s": 0,
    "network.gsl_policy": "best",
    "network.reconfiguration_interval_s": 120,
    "network.update_interval_s": 120,
    KEY: 5,
}
"""Each reconfiguration cuts some station off, and a block falls into each gap."""
OUTAGE = {"kind": "outage", "target": "gs/Paris", "window_s": [0.1, 0.2]}


def scenario_with(changes, tables=GROUND):
    return make_scenario(written(tables, HANDOVERS | changes))


def kinds(result):
    return {each.kind for each in result.caveats}


@pytest.mark.validate
@pytest.mark.parametrize("model", ["latency", "links"])
def test_without_a_transport_messages_are_lost_and_no_replica_counts_as_unreachable(model):
    result = simulate(scenario_with({"network.model": model, "network.transport.kind": "none"}))
    assert result.network.drops["no_route"]
    assert result.warnings == []


@pytest.mark.validate
@pytest.mark.parametrize("changes", [{"network.transport.kind": "tcp"}, {"network.model": "full"}])
def test_a_transport_bridges_the_gaps_which_delay_the_slowest_blocks(changes):
    slow, instant = (simulate(scenario_with(changes | {KEY: gap_s})) for gap_s in (5, 0))
    assert not kinds(slow) & {"unreachable", "undelivered"}
    assert instant.propagation.t100_ms.max < 1000 < slow.propagation.t100_ms.max


@pytest.mark.validate
def test_stations_with_other_links_get_no_advice():
    changes = {"network.gsl_policy": "all", "network.reconfiguration_interval_s": 15, "duration_s": 125}
    result = simulate(scenario_with(changes))
    assert result.network.handovers
    assert not result.warnings


@pytest.mark.validate
def test_a_link_that_is_never_acquired_leaves_its_replica_unreachable():
    changes = {KEY: 3600, "network.reconfiguration_interval_s": 30, "network.transport.kind": "tcp"}
    assert "unreachable" in kinds(simulate(scenario_with(changes)))


@pytest.mark.validate
def test_a_gap_does_not_stand_for_the_time_between_samples(monkeypatch):
    world, until_ns = build_world(scenario_with({})), 1920 * SECOND_NS
    assert not world.delays.at(120 * SECOND_NS).reachable.all()
    assert world.network.has_mean_delay(4, until_ns)
    (exact,) = network_statistics.route_histories(world.delays, [(0, 3)], until_ns)
    monkeypatch.setattr(network_statistics, "MOST_READ", 0)
    (sampled,) = network_statistics.route_histories(world.delays, [(0, 3)], until_ns)
    assert sampled.without_route_s == exact.without_route_s > 0


@pytest.mark.parametrize(
    ("tables", "changes", "is_unused"),
    [
        (GROUND, {}, False),
        (GROUND, {"network.reconfiguration_interval_s": float("inf")}, True),
        (GROUND, {"network.reconfiguration_interval_s": float("inf"), "fault": [OUTAGE]}, False),
        (ORBIT, {}, True),
        (FIBRE, {}, True),
        (LAB, {}, True),
    ],
)
def test_the_key_is_reported_where_no_ground_link_can_be_new(tables, changes, is_unused):
    found = unused_keys(make_scenario(written(tables, {KEY: 1} | changes)))
    assert (tuple(KEY.split(".")) in found) == is_unused


def test_store_and_forward_names_its_own_key_and_is_advised_without_this_one():
    with pytest.raises(ScenarioError, match=r"gsl_acquisition_s.*store_and_forward.*setup_s"):
        make_scenario(written(PASSES, {KEY: 1}))
    assert keys_for_waiting(scenario_with({})) == f"network.store_and_forward = true and {KEY} = 0"
