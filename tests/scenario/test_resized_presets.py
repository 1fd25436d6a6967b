"""A preset keeps its stake at any size, and its capacity under a load."""

import tomllib

import pytest

from quorbit import load_scenario, make_scenario
from quorbit.example_menu import Example, chain_names
from quorbit.scenario.load import load_warnings

ADDED = {"name": "added", "on": "terrestrial", "cities": {"Frankfurt": 1}, "weight": 25}


def resized(chain, count, **keys):
    return make_scenario({"chain": chain, "committee": [{"name": "producers", "count": count, **keys}, ADDED]})


def stake_of(scenario):
    table = scenario.committee[0]
    return sum(table.weight) if isinstance(table.weight, tuple) else table.weight * table.count


def reopened(scenario, *settings):
    return make_scenario(tomllib.loads(scenario.toml()), settings)


@pytest.mark.parametrize("chain", chain_names())
@pytest.mark.parametrize("count", [7, 150])
def test_a_resized_group_keeps_its_stake(chain, count):
    assert stake_of(resized(chain, count)) == pytest.approx(100, rel=1e-3)


def test_one_weight_is_divided_without_a_warning():
    scenario = resized("cardano", 20)
    assert (scenario.committee[0].weight, load_warnings(scenario)) == (5, ())


@pytest.mark.validate
@pytest.mark.parametrize(("keys", "stakes"), [({}, [100, 100, 100]), ({"weight": 1}, [20, 50, 100])])
def test_a_stored_scenario_remembers_who_chose_the_weight(keys, stakes):
    again = reopened(resized("ethereum", 20, **keys))
    changed = [reopened(again, f"committee.producers.count={count}") for count in (50, 100)]
    assert list(map(stake_of, [again, *changed])) == stakes


def test_a_copy_has_the_weight_that_it_shows_until_an_override_resizes_it():
    tables = Example("cardano").tables
    tables["committee"].append(ADDED)
    assert stake_of(make_scenario(tables, ["committee.producers.count=20"])) == 100
    tables["committee"][0]["count"] = 20
    assert stake_of(make_scenario(tables)) == 20


def test_a_run_that_was_stored_without_a_record_of_its_weight_is_repeated():
    tables = tomllib.loads(resized("cardano", 20, weight=1).toml())
    assert not any("weight" in key for key in tables["origin"].get("inherited", {}))
    assert stake_of(make_scenario(tables)) == 20


def test_the_weights_stay_equal_where_no_stake_counts():
    assert load_scenario("cardano", ["committee.producers.count=20"]).committee[0].weight == 1
    tables = {"chain": "cardano", "committee": [{"name": "producers", "count": 8}, ADDED | {"weight": 1}]}
    settings = ["consensus.protocol=pbft", "consensus.epochs={count=4, length_s=100}", "network.dissemination=unicast"]
    with_epochs = make_scenario(tables, settings)
    assert stake_of(with_epochs) == 8


@pytest.mark.parametrize(
    ("name", "settings", "limit"),
    [
        ("bitcoin", [], 1_600_000),
        ("cardano", [], 1_000_000),
        ("cosmos_hub", [], 1_000_000),
        ("ethereum", ["workload.block_bytes=3000000"], 3_000_000),
        ("bitcoin", ["workload.block_max_bytes=500000"], 500_000),
        ("smoke", ["workload.block_bytes=3000000"], 1_000_000),
    ],
)
def test_the_limit_under_a_load(name, settings, limit):
    workload = load_scenario(name, [*settings, "workload.transactions_per_s=4"]).workload
    assert (workload.block_bytes, workload.block_max_bytes) == (None, limit)


@pytest.mark.validate
def test_the_limit_is_the_same_however_the_load_is_given():
    in_file = make_scenario({"chain": "bitcoin", "workload": {"transactions_per_s": 4}})
    on_stored = reopened(load_scenario("bitcoin"), "workload.transactions_per_s=4")
    for scenario in (in_file, on_stored, reopened(in_file, "workload.transactions_per_s=2")):
        assert scenario.workload.block_max_bytes == 1_600_000
