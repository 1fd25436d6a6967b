"""A `[[committee]]` table's name, cities, weights and own parameters."""

from collections import Counter

import pytest

from quorbit import make_scenario, simulate
from quorbit.scenario import ScenarioError
from quorbit.scenario.host_sites import apportion
from quorbit.world.build import build_world
from tests.laboratory import ZERO_LOAD

LABORATORY = {"duration_s": 20, "network": {"model": "fixed", "delay_ms": 10}, **ZERO_LOAD}
MINING = {"protocol": "longest_chain", "parameters": {"block_interval_s": 0.5}}


def in_laboratory(consensus, *tables, **more):
    committee = [{"on": "laboratory", **table} for table in tables]
    return make_scenario(LABORATORY | {"consensus": consensus, "committee": committee} | more)


def test_cities_get_replicas_in_proportion_from_the_first_on():
    chosen = list(apportion({"a": 6, "b": 3, "c": 1}, 100))
    assert Counter(chosen) == {"a": 60, "b": 30, "c": 10}
    assert Counter(chosen[:10]) == {"a": 6, "b": 3, "c": 1}


def test_each_replica_in_a_city_has_a_site_of_its_own():
    tables = [{"on": "terrestrial", "cities": {"Tokyo": 2, "Zurich": 1}}, {"on": "terrestrial", "cities": {"Tokyo": 1}}]
    scenario = make_scenario({"committee": tables})
    assert build_world(scenario).hosts == ("net/Tokyo 1", "net/Zurich 1", "net/Tokyo 2", "net/Tokyo 3")
    assert all(station.fibre_only for station in scenario.ground_station)


IN_CITIES = {
    "constellation": "iridium",
    "committee": [{"on": "terrestrial", "cities": {"Tokyo": 3, "Zurich": 1}, "weight": [4, 3, 2, 1]}],
}


@pytest.mark.parametrize(
    ("settings", "kind"),
    [
        (["committee.0.on=orbit"], "sat"),
        (["committee.on=orbit", "committee.select=random"], "sat"),
        (["ground_stations=cities", "committee.0.select=spread"], "net"),
        (["ground_stations=cities", 'committee.0.select=["net/Tokyo","net/Paris","net/London","net/Chicago"]'], "net"),
        (["committee.0.on=ground"], "gs"),
    ],
)
def test_replicas_in_cities_can_be_moved_and_keep_their_number_and_weights(settings, kind):
    world = build_world(make_scenario(IN_CITIES, settings))
    assert [host.partition("/")[0] for host in world.hosts] == [kind] * 4
    assert sorted(world.weights) == [1, 2, 3, 4]


@pytest.mark.parametrize("cities", ["cities={}", "cities={Paris=4}", "cities.Tokyo=2"])
def test_cities_that_are_set_are_not_dropped_by_a_move(cities):
    with pytest.raises(ScenarioError, match="to place the replicas elsewhere, leave cities out"):
        make_scenario(IN_CITIES, ["committee.0.on=orbit", f"committee.0.{cities}"])


def test_weights_follow_a_listed_selection():
    table = {"on": "terrestrial", "select": ["net/Tokyo", "net/London"], "weight": [3, 2]}
    world = build_world(make_scenario({"ground_stations": ["London", "Tokyo"], "committee": [table]}))
    assert dict(zip(world.hosts, world.weights, strict=True)) == {"net/London": 2, "net/Tokyo": 3}


def test_a_miner_without_weight_relays_and_mines_nothing():
    result = simulate(in_laboratory(MINING, {"name": "pools", "count": 2, "weight": [3, 1]}, {"count": 3, "weight": 0}))
    assert set(result.blocks["proposer"].to_pylist()) == {0, 1}
    assert result.consensus.never_committed == []
    assert {name: each.power_share for name, each in result.consensus.by_committee.items()} == {"pools": 1, "1": 0}


def test_one_validator_waits_longer_for_a_proposal_than_the_others():
    """The leader is down, and only the patient validator's nil vote completes the quorum."""
    consensus = {"protocol": "tendermint", "parameters": {"timeout_propose_ms": 1000}}

    def first_block_s(own):
        crash = {"fault": [{"kind": "crash", "target": "replica/1"}], "duration_s": 8}
        result = simulate(in_laboratory(consensus, {"count": 3}, {"count": 1, "parameters": own}, **crash))
        return result.blocks["proposed_ns"][0].as_py() / 1e9

    assert first_block_s({"timeout_propose_ms": 4000}) == pytest.approx(first_block_s({}) + 3)


@pytest.mark.parametrize(
    ("consensus", "table", "text"),
    [
        (MINING, {"parameters": {"block_interval_s": 9}}, "same for all replicas.* may set build_ms"),
        ({"protocol": "streamlet"}, {"parameters": {"block_interval_ms": 9}}, "same for all replicas"),
        ({"protocol": "pbft"}, {"parameters": {"window": 9}}, "same for all replicas"),
        ({"protocol": "tendermint"}, {"parameters": {"timeout_propose": 9}}, 'did you mean "timeout_propose_ms"'),
        ({"protocol": "tendermint"}, {"parameters": {"timeout_propose_ms": 0}}, "greater than 0"),
        ({"protocol": "pbft"}, {"weight": 0}, "only a miner can just relay"),
        (MINING, {"weight": [0, 0, 0, 0]}, "no block is ever mined"),
        (MINING, {"weight": [1, 2]}, "2 entries for 4 replicas"),
        (MINING, {"weight": [1, -2, 1, 1]}, "0 or more"),
        (MINING, {"name": "0"}, "begins with a letter"),
        (MINING, {"cities": {"Tokyo": 1}}, 'needs on = "terrestrial"'),
        (MINING, {"on": "terrestrial", "cities": {"Tokio": 1}}, 'did you mean "tokyo"'),
        (MINING, {"on": "terrestrial", "cities": {"Tokyo": -1}}, "numbers above 0"),
        (MINING, {"on": "terrestrial", "cities": {"Tokyo": 1}, "count": 10**9}, "at most 50,000"),
    ],
)
def test_mistakes_say_what_to_do(consensus, table, text):
    with pytest.raises(ScenarioError, match=text):
        in_laboratory(consensus, {"count": 4, **table})
