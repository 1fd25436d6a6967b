"""A resized preset derives the gossip peers that it has inherited, however it is resized."""

import pytest
import tomli_w

from quorbit import load_scenario, make_scenario
from quorbit.example_menu import Example, chain_names
from quorbit.scenario.load import changed_scenario
from quorbit.scenario.merge.scaled_peers import has_too_few_hosts
from tests.first_format import first_format_tables


def peers_in(scenario):
    return scenario.network.gossip.peers


def cardano(count, **tables):
    return {"chain": "cardano", "committee": [{"name": "producers", "count": count}], **tables}


def store(scenario, folder):
    file = folder / "scenario.toml"
    file.write_text(scenario.toml(), encoding="utf-8")
    return file


def store_in_first_format(scenario, folder):
    tables = first_format_tables(scenario)
    tables["origin"]["inherited"].pop("network.gossip.peers", None)
    file = folder / "scenario.toml"
    file.write_text(tomli_w.dumps(tables), encoding="utf-8")
    return file


@pytest.mark.parametrize("name", chain_names())
def test_a_preset_of_its_own_size_has_its_own_peers(name):
    assert peers_in(load_scenario(name)) == Example(name).tables["network"]["gossip"]["peers"]


@pytest.mark.parametrize(
    ("name", "settings", "peers"),
    [
        ("cardano", ["committee.0.count=20"], 4),
        ("cosmos_hub", ["committee.0.count=180"], 50),
        ("cosmos_hub", ["committee.0.count=200"], 50),  # real nodes have no more
        ("ethereum", ["committee.0.count=16"], 3),
        ("cardano", ["committee.0.count=20", "network.gossip.peers=8"], 8),
        ("papers/zcash_devnet", ["committee.relays.count=10"], 8),
    ],
)
def test_only_inherited_peers_follow_the_number_of_hosts(name, settings, peers):
    assert peers_in(load_scenario(name, settings)) == peers


def test_the_rows_of_a_file_count_as_hosts(tmp_path):
    rows = "".join(f"{number + 1},{2 * number + 1}\n" for number in range(20))
    (tmp_path / "pools.csv").write_text(f"lat,lon\n{rows}", encoding="utf-8")
    tables = {"chain": "cardano", "ground_stations": "pools.csv", "committee": [{"name": "producers", "select": "all"}]}
    assert peers_in(make_scenario(tables, folder=tmp_path)) == 4


def test_a_second_change_of_size_starts_from_the_preset(tmp_path):
    small = make_scenario(cardano(20))
    stored = store(small, tmp_path)
    assert peers_in(small) == peers_in(load_scenario(stored)) == peers_in(load_scenario(stored, seed=2)) == 4
    larger = ["committee.0.count=50"]
    assert peers_in(load_scenario(stored, larger)) == peers_in(changed_scenario(small, larger)) == 6


def test_written_peers_stay_in_a_stored_scenario_even_if_the_preset_has_as_many(tmp_path):
    stored = store(make_scenario({"chain": "cosmos_hub", "network": {"gossip": {"peers": 16}}}), tmp_path)
    assert peers_in(load_scenario(stored, ["committee.0.count=10"])) == 16


def test_a_copy_keeps_the_peers_beside_its_own_count():
    copy = Example("cosmos_hub").tables
    assert peers_in(make_scenario(copy, ["committee.0.count=10"])) == 6
    copy["committee"][0]["count"] = 10
    assert peers_in(make_scenario(copy)) == 16


def test_a_resized_preset_in_the_first_format_keeps_its_peers(tmp_path):
    stored = store_in_first_format(make_scenario(cardano(20), ["network.gossip.peers=8"]), tmp_path)
    assert peers_in(load_scenario(stored)) == peers_in(load_scenario(stored, seed=2)) == 8


@pytest.mark.parametrize(
    ("name", "count", "too_few"), [("ethereum", 16, True), ("ethereum", 60, False), ("cardano", 20, False)]
)
def test_a_preset_has_too_few_hosts_only_if_no_peers_fit(name, count, too_few):
    assert has_too_few_hosts(load_scenario(name, [f"committee.0.count={count}"])) == too_few
